"""Translates the Cython modules to C files in `build/cython`, which all Pythons and architectures share."""

import gc
import os
from pathlib import Path

import Cython
from Cython.Build import cythonize
from Cython.Build.Dependencies import create_dependency_tree
from setuptools import Extension

from build_support.options import CYTHON_DIRECTIVES, SHARED_HELPERS
from build_support.outputs import Output

DIRECTORY = "build/cython"


class Translation:
    def __init__(self, module: Extension) -> None:
        self.name = module.name
        (self.source,) = map(str, module.sources)
        self.path = Path(DIRECTORY, self.source).with_suffix(".c")
        # Cython needs seconds to find the files that all modules cimport. That list changes only if one of them does.
        self._list_of_inputs = self.path.with_suffix(".inputs")

    def output(self) -> Output:
        listed = self._list_of_inputs.read_text().splitlines() if self._list_of_inputs.exists() else []
        inputs = {Path(self.source), Path(self.source).with_suffix(".pxd"), *map(Path, listed)}
        return Output(self.path, (Cython.__version__, CYTHON_DIRECTIVES, SHARED_HELPERS), filter(Path.exists, inputs))

    def run(self) -> None:
        # Cython's trees live long, so frequent collections free little.
        gc.set_threshold(200_000)
        if self.name != SHARED_HELPERS:
            inputs = map(os.path.relpath, create_dependency_tree(quiet=True).all_dependencies(self.source))
            self.path.parent.mkdir(parents=True, exist_ok=True)
            self._list_of_inputs.write_text("\n".join(name for name in inputs if name.startswith("kstore/")))
        with self.output().building():
            cythonize(
                [Extension(self.name, [self.source])],
                build_dir=DIRECTORY,
                quiet=True,
                shared_utility_qualified_name=SHARED_HELPERS,
                compiler_directives=CYTHON_DIRECTIVES,
            )
