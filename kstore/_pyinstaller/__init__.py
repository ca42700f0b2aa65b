"""PyInstaller finds the hook in this directory through the entry point `pyinstaller40`.

In dependency order: hook-kstore.
"""


def hook_directories() -> list[str]:
    return list(__path__)
