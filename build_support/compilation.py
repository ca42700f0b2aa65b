"""The command `build_ext`: compiles the C core into a static library, and links each Cython module with it.

All outputs stay in `build/native`, and are copied to where setuptools wants them. So `make`, `pip install .` and
`pip install -e .` use each other's work, and none of them gets a module that was built with other options.
"""

import fcntl
import filecmp
import math
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from setuptools.command.build_ext import build_ext
from setuptools.errors import CompileError, OptionError

from build_support import options
from build_support.jobs import count_jobs, run_jobs
from build_support.outputs import Output
from build_support.prerequisites import check_packages
from build_support.translation import Translation

# The CPU time to translate and compile an average module, on a fast machine and on a small cloud machine.
FAST_SECONDS, SLOW_SECONDS = 1.0, 3.0


class Step(NamedTuple):
    output: Output
    command: list[str]

    def run(self) -> None:
        with self.output.building():
            if status := subprocess.run(self.command).returncode:
                raise CompileError(f"exit status {status} from: {shlex.join(self.command)}")


class BuildNative(build_ext):
    def run(self) -> None:
        check_packages(needs_venv=False)
        if self.define or self.undef or self.debug or self.libraries or self.rpath:
            raise OptionError("kstore's build_ext takes options for the compiler only from CFLAGS and LDFLAGS")
        # CFLAGS replaces the flags with which Python was built. Mere warnings must not have that effect.
        self.warnings = []
        if not options.without_warnings(shlex.split(os.environ.get("CFLAGS", ""))):
            self.warnings = shlex.split(os.environ.pop("CFLAGS", ""))
        self.jobs = self.parallel or count_jobs()
        variant = "-".join([self.plat_name, sys.implementation.cache_tag, *options.VARIANTS])
        self.directory = Path("build/native", variant)
        self.directory.mkdir(parents=True, exist_ok=True)
        lock = os.open(self.directory.parent, os.O_RDONLY)
        try:
            with suppress(OSError):  # NFS cannot lock a directory.
                fcntl.flock(lock, fcntl.LOCK_EX)  # for example, pip in one terminal and `make` in another
            super().run()
            self.remove_stale_files()
        finally:
            os.close(lock)

    def remove_stale_files(self) -> None:
        """setuptools would install the modules that an earlier commit has left, and an old `.so` hides a new `.py`."""
        top = Path("." if self.inplace else self.build_lib).resolve()
        current = {Path(self.get_ext_fullpath(module.name)).resolve() for module in self.extensions}
        suffix = "".join(min(current).suffixes)
        stale = set(top.glob(f"kstore/**/*{suffix}")) - current
        stale |= {file for file in top.glob("kstore/**/*.py") if not file.relative_to(top).exists()}
        for file in stale:
            file.unlink()

    def build_extensions(self) -> None:
        self.compiler_version = subprocess.run([*self.compiler.compiler_so, "--version"], capture_output=True).stdout
        self.is_gcc = b"Free Software Foundation" in self.compiler_version
        modules = [Translation(module) for module in self.extensions]
        untranslated = [module for module in modules if self.is_outdated(module.output())]
        steps = {module: self.plan_module(module) for module in modules if module not in untranslated}
        self.announce_duration(len(untranslated) + sum(self.is_outdated(step.output) for step in steps.values()))

        core = self.build_core()
        if untranslated:
            pool = ProcessPoolExecutor(min(self.jobs, len(untranslated)))
            run_jobs(pool, "translated module", Translation.run, untranslated)
        steps |= {module: self.plan_module(module) for module in untranslated}
        self.compile_modules({module: step for module, step in steps.items() if self.is_outdated(step.output)})

        links = {module.name: self.plan_link(step.output.path, core) for module, step in steps.items()}
        self.run_steps("linked module", list(links.values()))
        for name, link in links.items():
            self.copy_file(link.output.path, self.get_ext_fullpath(name))

    def is_outdated(self, output: Output) -> bool:
        return bool(self.force) or not output.is_current()

    def run_steps(self, verb: str, steps: list[Step]) -> None:
        outdated = [step for step in steps if self.is_outdated(step.output)]
        run_jobs(ThreadPoolExecutor(self.jobs), verb, Step.run, outdated)

    def announce_duration(self, modules: int) -> None:
        if not modules:
            return
        least, most = (math.ceil(modules * seconds / self.jobs / 60) for seconds in (FAST_SECONDS, SLOW_SECONDS))
        duration = f"about {least} to {most} minutes" if most > 1 else "less than a minute"
        message = f"kstore: building {modules} of its native modules, {self.jobs} at a time. This takes {duration}."
        print(message, flush=True)
        is_hidden_by_pip = "setuptools.build_meta" in sys.modules and not sys.stdout.isatty()
        if is_hidden_by_pip and most > 1:
            with suppress(OSError), open("/dev/tty", "w") as terminal:
                print(f"\n{message}", file=terminal)

    def build_core(self) -> Path:
        sources = sorted(Path("src").glob("*.c"))
        steps = [self.plan_object(source, source.stem, options.core_flags()) for source in sources]
        self.run_steps("compiled C file", steps)
        objects, archiver = [step.output.path for step in steps], self.compiler.archiver
        library = Output(self.directory / "libkstore_core.a", archiver, objects)
        if self.is_outdated(library):
            with library.building():
                self.compiler.create_static_lib(list(map(str, objects)), "kstore_core", str(self.directory))
        return library.path

    def compile_modules(self, steps: dict[Translation, Step]) -> None:
        with tempfile.TemporaryDirectory() as scratch:
            if self.is_gcc and steps:
                header = precompile_python_header(scratch, self.compile_command(options.module_flags(is_gcc=True)))
                for step in steps.values():
                    step.command.extend(["-include", str(header)])
            # The largest come first, so that no core is idle at the end.
            largest_first = sorted(steps, key=lambda module: module.path.stat().st_size, reverse=True)
            self.run_steps("compiled module", [steps[module] for module in largest_first])

    def compile_command(self, flags: list[str]) -> list[str]:
        includes = [f"-I{directory}" for directory in self.include_dirs]
        return [*self.compiler.compiler_so, *flags, *self.warnings, *includes]

    def plan_module(self, module: Translation) -> Step:
        return self.plan_object(module.path, module.name, options.module_flags(self.is_gcc, module.name))

    def plan_object(self, source: Path, name: str, flags: list[str]) -> Step:
        # Python's version stands for its headers, because their directories differ between virtual environments.
        settings = (self.compiler_version, sys.version, options.without_warnings([*self.compiler.compiler_so, *flags]))
        output = Output(self.directory / f"{name}.o", settings, with_own_headers(source))
        return Step(output, [*self.compile_command(flags), "-c", str(source), "-o", str(output.path)])

    def plan_link(self, module: Path, core: Path) -> Step:
        linker = [*self.compiler.linker_so, *options.SANITIZERS]
        output = Output(module.with_suffix(".so"), options.without_warnings(linker), [module, core])
        return Step(output, [*linker, str(module), str(core), "-o", str(output.path)])

    def copy_file(self, infile: Any, outfile: Any, *_arguments: Any, **_options: Any) -> tuple[Any, bool]:
        """Compares contents where setuptools compares times. A running broker keeps the module that it has loaded."""
        if os.path.exists(outfile) and filecmp.cmp(infile, outfile, shallow=False):
            return outfile, False
        Path(outfile).parent.mkdir(parents=True, exist_ok=True)
        Path(outfile).unlink(missing_ok=True)
        shutil.copy(infile, outfile)
        return outfile, True


def with_own_headers(source: Path) -> list[Path]:
    """The file, and the headers in `src` that it includes directly or through others."""
    files = [source]
    for file in files:
        for name in re.findall(rb'#include "(.+?)"', file.read_bytes()):
            if (header := Path("src", name.decode())).exists() and header not in files:
                files.append(header)
    return files


def precompile_python_header(scratch: str, command: list[str]) -> Path:
    """Returns a header with the first lines of each module. GCC reads its text if the compiled form is missing."""
    header = Path(scratch, "python_header.h")
    header.write_text("#define PY_SSIZE_T_CLEAN\n#include <Python.h>\n")
    subprocess.run([*command, "-x", "c-header", header, "-o", f"{header}.gch"], check=False)
    return header
