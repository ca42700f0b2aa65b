"""A build repeats exactly the steps whose inputs have changed. The project here has two C files and one module."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.judge.home import REPOSITORY

pytestmark = pytest.mark.extended

FILES = {
    "kstore/__init__.py": "",
    "kstore/_native/__init__.py": "",
    "kstore/_native/declared.pxd": 'cdef extern from "outer.h":\n    int one()\n',
    "kstore/_native/module.pyx": "from kstore._native.declared cimport one\nvalue = one()\n",
    "src/outer.h": '#include "inner.h"\n',
    "src/inner.h": "int one(void);\n#ifndef VALUE\n#define VALUE 1\n#endif\n",
    "src/one.c": '#include "inner.h"\nint one(void) { return VALUE; }\n',
    "src/two.c": "int two(void) { return 2; }\n",
    "cc": '#!/bin/sh\necho "$@" >> calls\nexec cc "$@"\n',
}
ALL = {"one", "two", "module"}


class Project:
    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def build(self, *arguments: str, **variables: str) -> set[str]:
        """Returns the names of the files that were compiled."""
        (self.directory / "calls").write_text("")
        own = {"PATH": os.environ["PATH"], "CC": "sh cc", "KSTORE_UNOPTIMIZED": "1"}
        command = [sys.executable, "setup.py", "--quiet", *(arguments or ("build_ext", "--inplace"))]
        self.output = subprocess.check_output(command, cwd=self.directory, env=own | variables, text=True)
        return set(re.findall(r" -c \S*/(\w+)\.c ", (self.directory / "calls").read_text()))

    def edit(self, name: str, old: str, new: str) -> None:
        file = self.directory / name
        file.write_text(file.read_text().replace(old, new))
        os.utime(file, (0, 0))

    def value(self, place: str = ".") -> int:
        command = [sys.executable, "-S", "-c", "from kstore._native.module import value; print(value)"]
        return int(subprocess.check_output(command, cwd=self.directory / place))


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    directory = tmp_path_factory.mktemp("built")
    for name, text in FILES.items():
        (directory / name).parent.mkdir(exist_ok=True)
        (directory / name).write_text(text)
    shutil.copy(REPOSITORY / "setup.py", directory)
    shutil.copytree(REPOSITORY / "build_support", directory / "build_support")
    project = Project(directory)
    assert project.build() == ALL
    assert project.output.splitlines()[0].endswith("This takes less than a minute.")
    return directory


@pytest.fixture
def project(built, tmp_path):
    return Project(shutil.copytree(built, tmp_path / "my project", copy_function=shutil.copy))


def test_another_target_and_options_for_warnings_compile_nothing(project):
    assert not project.build("build_ext", "--build-lib=wheel", KSTORE_STRICT="1", CFLAGS="-Wshadow", CPPFLAGS="-w")
    assert (project.output, project.value("wheel")) == ("", 1)


def test_edit_of_a_c_file_compiles_only_that_file(project):
    project.edit("src/one.c", "VALUE", "7")
    assert (project.build(), project.value()) == ({"one"}, 7)


def test_edit_of_a_header_compiles_the_files_that_include_it(project):
    project.edit("src/inner.h", "VALUE 1", "VALUE 3")
    assert (project.build(), project.value()) == ({"one", "module"}, 3)


def test_edit_of_a_declaration_translates_again(project):
    project.edit("kstore/_native/declared.pxd", "int one()", 'int one "-one"()')
    assert (project.build(), project.value()) == ({"module"}, -1)


def test_other_options_compile_everything(project):
    assert (project.build(CPPFLAGS="-DVALUE=5"), project.value()) == (ALL, 5)


def test_another_cython_translates_again(project):
    project.edit("setup.py", "import re\n", "import re, Cython\nCython.__version__ += '.1'\n")
    project.build()
    assert "translated module 1 of 1" in project.output


def test_ordinary_build_replaces_a_newer_profiling_build(project):
    assert (project.build(KSTORE_PROFILE="1", CPPFLAGS="-DVALUE=5"), project.value()) == (ALL, 5)
    assert (project.build(), project.value()) == (set(), 1)


def test_warning_fails_only_a_strict_build(project):
    project.edit("src/two.c", "return", "int unused; return")
    with pytest.raises(subprocess.CalledProcessError):
        project.build(KSTORE_STRICT="1")
    assert project.build() == {"two"}


def test_files_of_an_earlier_commit_are_not_installed(project):
    (module,) = project.directory.glob("build/lib.*/kstore/_native/*.so")
    module.with_name(f"old_{module.name}").touch()
    module.with_name("old.py").touch()
    project.build("build_ext")
    assert list(module.parent.iterdir()) == [module]


def test_emptied_output_is_built_again(project):
    next(project.directory.glob("build/native/*/one.o")).write_text("")
    assert (project.build(), project.value()) == ({"one"}, 1)
