"""Mutates a Cython module: builds it again in a scratch directory, and makes a new process import that build."""

import os
import re
import shutil
import subprocess
import sys
import textwrap
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import spec_from_file_location
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[3]
# setup.py builds each .pyx file that it finds, so no other one is copied.
BUILD_INPUTS = ("setup.py", "build_support/*.py", "src/*.[ch]", "kstore/**/__init__.py", "kstore/**/*.px[di]")


def source_file(module: str, root: Path = REPOSITORY) -> Path:
    return root / f"{module.replace('.', '/')}.pyx"


def find_definition(source: str, place: str) -> slice:
    """The lines of `function` or `Class.method` in Cython source. Raises LookupError."""
    start, end = 0, len(source)
    for depth, name in enumerate(place.split(".")):
        indent = " " * 4 * depth
        head = rf"^{indent}(?:(?:cdef )?class {name}\b|(?:async |c|cp)?def (?:[^=\n]*?[ *])?{name}\().*\n"
        # The body has deeper lines, empty lines, and the last line of a long signature.
        body = rf"(?:(?:{indent}[ )].*)?\n)*"
        found = list(re.compile(head + body, re.M).finditer(source, start, end))
        if len(found) != 1:
            raise LookupError(f"{place} is defined {len(found)} times")
        start, end = found[0].span()
    return slice(start, end)


def read_definition(module: str, place: str) -> str:
    """The source of a function without its indentation, as `textwrap.dedent` gives that of a Python function."""
    source = source_file(module).read_text()
    return textwrap.dedent(source[find_definition(source, place)])


def build(module: str, place: str, definition: str, scratch: Path) -> Path:
    """Builds the module with another definition of one function, and returns its library."""
    for file in (file for pattern in BUILD_INPUTS for file in REPOSITORY.glob(pattern)):
        copy = scratch / file.relative_to(REPOSITORY)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, copy)
    source = source_file(module).read_text()
    lines = find_definition(source, place)
    changed = source_file(module, scratch)
    indented = textwrap.indent(definition, " " * 4 * place.count("."))
    changed.write_text(source[: lines.start] + indented + source[lines.stop :])
    command = [sys.executable, "setup.py", "--quiet", "build_ext", "--inplace"]
    # Without optimization, GCC warns that it ignores `#pragma GCC unroll`, so warnings must not be errors.
    environment = {**os.environ, "KSTORE_UNOPTIMIZED": "1", "KSTORE_STRICT": "0"}
    done = subprocess.run(command, cwd=scratch, env=environment, capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(f"the mutant of {module}:{place} does not compile\n{done.stderr}")
    (library,) = changed.parent.glob("*.so")
    return library


class LibraryFinder:
    """An entry of `sys.meta_path` that finds one module in another place."""

    def __init__(self, module: str, library: Path) -> None:
        self._module = module
        self._library = library

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        return spec_from_file_location(name, self._library) if name == self._module else None


def install(module: str, library: Path) -> None:
    """Needs a new process, because other native modules keep pointers into the module that they imported first."""
    sys.meta_path.insert(0, LibraryFinder(module, library))
    assert import_module(module).__file__ == str(library), f"{module} was imported before its mutant"
