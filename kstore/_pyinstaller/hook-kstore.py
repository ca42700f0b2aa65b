"""Names the imports that PyInstaller cannot see: those of Cython modules, and modules that are loaded by name."""

from PyInstaller.utils.hooks import collect_submodules

# The command line and the fixtures would bring large optional packages. A program that uses them imports them itself.
LEFT_OUT = ("kstore.cli", "kstore.testing", "kstore._pyinstaller")
LIBRARIES = ["crc32c", "json", "lz4.frame", "snappy", "ssl", "zlib", "zlib_ng.zlib_ng", "zstandard"]

hiddenimports = collect_submodules("kstore", lambda name: not name.startswith(LEFT_OUT)) + LIBRARIES
