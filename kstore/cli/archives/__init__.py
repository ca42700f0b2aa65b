"""Changes the store of tiered storage, for `kstore remote` and `kstore cluster import`.

In dependency order: opening, init, copying, restore, rebuild, adopt, close.
"""
