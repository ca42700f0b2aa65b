"""The formats and decisions of tiered storage, without any I/O. `docs/internals/tiered-storage.md` has its rules.

The older records of a partition are its *archive*: immutable *objects* in a *store*, which one *manifest* lists. The
local log is the *tail*. `client/stores` reads and writes the store, and `server/remote` acts on these decisions.

In dependency order: envelope, names, marks, rows, objects, pieces, producers, time_hints, manifest, claims, expiry,
outline, admission, recovery, restore_notes, rebuilding.
"""
