"""Builds the C core (one static library) and the Cython modules that link it.

KSTORE_PORTABLE=1  the form in plain POSIX, which macOS always gets (docs/macos.md)
KSTORE_STRICT=1    warnings are errors in our own C (set by the Makefile, not for users' compilers)
KSTORE_SANITIZE=1  AddressSanitizer and UBSan in C and Cython (`make sanitize`)
KSTORE_PROFILE=1   keep frame pointers, for perf
KSTORE_UNOPTIMIZED=1  -O0, for the fastest build (the simulator's mutants)
"""

import sys

# This comes before the other imports, because they may fail too.
if sys.platform not in ("linux", "darwin"):
    sys.exit(
        "kstore needs Linux or macOS. On Windows, use WSL or the container image: run `docker build -t kstore .` in a "
        "clone, and then `docker run -p 9092:9092 kstore` (docs/container.md)."
    )
if sys.version_info < (3, 11):  # noqa: UP036 - such as the Python that comes with macOS
    sys.exit("kstore needs Python 3.11 or newer, not " + sys.version.split()[0])

import gc
import os
import re
import subprocess
from datetime import UTC, datetime
from itertools import count
from pathlib import Path

from Cython.Build import cythonize
from setuptools import Extension, setup
from setuptools.command.build_clib import build_clib
from setuptools.command.build_ext import build_ext

ROOT = Path(__file__).parent
NATIVE = Path("kstore/_native")

RELEASE = "0.5.0"  # the latest one; CONTRIBUTING.md says how to make the next
UNKNOWN_COMMIT = f"{RELEASE}+unknown"
ARCHIVED_COMMIT = "$Format:%H %ct %f$"  # `git archive` writes the commit here (.gitattributes)
PACKAGED = ("kstore", "src", "setup.py", "pyproject.toml")
VERSION_FILE = ROOT / "kstore/_version.py"

CORES = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
PORTABLE = sys.platform != "linux" or os.environ.get("KSTORE_PORTABLE") == "1"
STRICT = os.environ.get("KSTORE_STRICT") == "1"
SANITIZE = os.environ.get("KSTORE_SANITIZE") == "1"
PROFILE = os.environ.get("KSTORE_PROFILE") == "1"
UNOPTIMIZED = os.environ.get("KSTORE_UNOPTIMIZED") == "1"

# The module with Cython's helpers, which each other module would otherwise compile again. A mutant is built alone.
SHARED_HELPERS = None if UNOPTIMIZED else "kstore._native._cython_helpers"

optimize = ["-O1", "-g", "-fno-omit-frame-pointer"] if SANITIZE else ["-O2", "-g0"]
if UNOPTIMIZED:
    optimize += ["-O0"]
if PROFILE:
    optimize += ["-g", "-fno-omit-frame-pointer"]
sanitizers = ["-fsanitize=address,undefined", "-fno-sanitize-recover=undefined"] if SANITIZE else []
system = ["-D_GNU_SOURCE", f"-DKS_PORTABLE={int(PORTABLE)}"]
core_flags = ["-std=c11", *system, "-fPIC", "-fvisibility=hidden", *optimize, *sanitizers]
if STRICT:
    core_flags += ["-Wall", "-Wextra", "-Wconversion", "-Werror"]
# Most of the time goes into short calls of libpython, which -fno-plt makes direct.
module_flags = [*system, *(["-fno-plt"] if sys.platform == "linux" else []), *optimize, *sanitizers]
# These save the compiler's time and change no code: no garbage collection below 512 MiB, and no analysis for warnings.
QUICK_GCC = ["-pipe", "--param=ggc-min-heapsize=524288", *([] if STRICT else ["-Wno-all"])]

core_sources = sorted(str(path.relative_to(ROOT)) for path in (ROOT / "src").glob("*.c"))
core_headers = sorted(str(path.relative_to(ROOT)) for path in (ROOT / "src").glob("*.h"))
# Everything depends on this file, so that a change of KSTORE_PORTABLE compiles it again.
FORM_FILE = "build/form"
core_headers.append(FORM_FILE)


def git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout


def version_of(commit: str, changed_at: float | None = None) -> str:
    """0.2.0 for the commit "Release 0.2.0", and for example 0.2.0.post20261228180500+g1a2b3c4d5e for a later one.

    The subject and the time of a commit are also known in a clone without history, unlike tags and a number of commits.
    A development version of the next release would do for pip, but the playbooks would sort it above that release.
    """
    commit_id, seconds, subject = commit.split(" ")
    if changed_at is None and subject == f"Release-{RELEASE}":
        return RELEASE
    time = datetime.fromtimestamp(max(int(seconds), changed_at or 0), UTC)
    return f"{RELEASE}.post{time:%Y%m%d%H%M%S}+g{commit_id[:10]}{'' if changed_at is None else '.changed'}"


def version_from_git() -> str:
    commit = git("log", "-1", "--no-show-signature", "--format=format:%H %ct %f")
    changed = git("diff", "--name-only", "HEAD", "--", *PACKAGED).splitlines()
    changed += git("ls-files", "--others", "--exclude-standard", "--", *PACKAGED).splitlines()
    times = [(ROOT / name).stat().st_mtime if (ROOT / name).exists() else 0 for name in changed]
    return version_of(commit, max(times, default=None))


def find_version() -> str:
    """The version from git, from `git archive`, or from the file that an sdist contains."""
    if (ROOT / ".git").exists():  # not the repository of a directory above
        try:
            return version_from_git()
        except (OSError, subprocess.CalledProcessError) as error:
            print(f"the version does not name the commit: {error}", file=sys.stderr)
            return UNKNOWN_COMMIT  # the file may be of an earlier commit
    if not ARCHIVED_COMMIT.startswith("$"):
        return version_of(ARCHIVED_COMMIT)
    written = re.search(r'"(.+)"$', VERSION_FILE.read_text()) if VERSION_FILE.exists() else None
    return written[1] if written else UNKNOWN_COMMIT


def write_if_changed(file: Path, text: str) -> None:
    if not file.exists() or file.read_text() != text:
        file.parent.mkdir(exist_ok=True)
        file.write_text(text)


class BuildCore(build_clib):
    def run(self) -> None:
        write_if_changed(ROOT / FORM_FILE, " ".join(system))
        # `ar` would keep the object of a source file that was removed.
        Path(self.build_clib, "libkstore_core.a").unlink(missing_ok=True)
        super().run()


class BuildAfterCore(build_ext):
    """Builds the static library first, so that `setup.py build_ext --inplace` alone is enough.

    Cython runs only here, because an sdist and the metadata need no C files. Both steps use all cores.
    """

    def finalize_options(self) -> None:
        super().finalize_options()
        self.parallel = self.parallel or CORES
        self.finished = count(1)

    def run(self) -> None:
        if self.inplace or self.editable_mode:
            # pip would name a new temporary directory, and so compile unchanged modules again.
            self.build_lib = "build/inplace"
        self.run_command("build_clib")
        show(f"translating {len(modules)} Cython modules, {CORES} at a time")
        translated = {module.name: module.sources for module in to_c(self.extensions)}
        for module in self.extensions:
            module.sources = translated[module.name]
        super().run()

    def build_extensions(self) -> None:
        compiler = self.compiler.compiler_so
        if is_gcc(compiler):
            includes = [f"-I{directory}" for directory in self.include_dirs]
            header = precompile_python_header([*compiler, *includes, *module_flags], Path(self.build_temp))
            for module in self.extensions:
                module.extra_compile_args = [*module_flags, *QUICK_GCC, "-include", str(header)]
        super().build_extensions()

    def build_extension(self, module: Extension) -> None:
        super().build_extension(module)
        show(f"[{next(self.finished)}/{len(self.extensions)}] {module.name}")


def is_gcc(compiler: list[str]) -> bool:
    try:
        return b"Free Software Foundation" in subprocess.run([*compiler, "--version"], capture_output=True).stdout
    except OSError:
        return False  # setuptools reports the missing compiler


def precompile_python_header(command: list[str], directory: Path) -> Path:
    """Returns a header with the first lines of each module. GCC reads its text if the compiled form does not fit."""
    header = directory / "python_header.h"
    directory.mkdir(parents=True, exist_ok=True)
    header.write_text("#define PY_SSIZE_T_CLEAN\n#include <Python.h>\n")
    subprocess.run([*command, "-x", "c-header", str(header), "-o", f"{header}.gch"], check=False)
    return header


def show(progress: str) -> None:
    """Prints progress also with --quiet, which only hides the compiler's command lines."""
    sys.stdout.write(progress + "\n")
    sys.stdout.flush()


def translations(modules: list[Extension]) -> list[Path]:
    """The C files that Cython has made of these modules."""
    files = (Path("build/cython", module.sources[0]).with_suffix(".c") for module in modules)
    return [file for file in files if file.exists()]


def to_c(modules: list[Extension]) -> list[Extension]:
    # Cython's trees live long, so frequent collections free little. Its worker processes inherit the threshold.
    gc.set_threshold(200_000)
    # Cython does not notice that the settings below have changed.
    changed = Path(__file__).stat().st_mtime
    return cythonize(
        modules,
        build_dir="build/cython",
        force=any(file.stat().st_mtime < changed for file in translations(modules)),
        nthreads=CORES,
        quiet=True,
        shared_utility_qualified_name=SHARED_HELPERS,
        compiler_directives={
            "language_level": 3,
            "boundscheck": False,
            "wraparound": False,
            "cdivision": True,
            "initializedcheck": False,
            "embedsignature": True,
            "binding": True,
            "emit_code_comments": STRICT or PROFILE,
            "auto_pickle": False,
            "freethreading_compatible": False,
        },
    )


def extension(source: str) -> Extension:
    return Extension(
        source.rsplit(".", 1)[0].replace("/", "."),
        [source],
        include_dirs=["src"],
        depends=core_headers + core_sources,
        extra_compile_args=module_flags,
        extra_link_args=sanitizers,
    )


modules = [str(path.relative_to(ROOT)) for path in sorted((ROOT / NATIVE).rglob("*.pyx"))]
helpers = [SHARED_HELPERS.replace(".", "/") + ".c"] if SHARED_HELPERS else []  # Cython generates it

# Cython's worker processes may import this file again.
if __name__ == "__main__":
    version = find_version()
    write_if_changed(VERSION_FILE, f'__version__ = "{version}"\n')

    setup(
        version=version,
        cmdclass={"build_clib": BuildCore, "build_ext": BuildAfterCore},
        libraries=[
            (
                "kstore_core",
                {
                    "sources": core_sources,
                    "depends": core_headers,
                    "include_dirs": ["src"],
                    "cflags": core_flags,
                    "obj_deps": {"": core_headers},
                },
            )
        ],
        ext_modules=[extension(source) for source in modules + helpers],
    )
