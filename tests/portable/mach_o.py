"""Links all native modules for arm64 macOS with zig, against Linux's headers of Python.

The linker takes each symbol from zig's list for libSystem, or from a list of Python's. So it refuses a function that
macOS lacks, unlike a real build with `-undefined dynamic_lookup`.
"""

import os
import platform
import shutil
import subprocess
import sys
import sysconfig
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

MACH_O = bytes.fromhex("cffaedfe")
LINUX_CALL = "int epoll_create1(int); int call(void) { return epoll_create1(0); }"


class Linker:
    def __init__(self, work: Path, source: Path) -> None:
        self._work = work
        self._zig = [sys.executable, "-m", "ziglang", "cc", "-target", "aarch64-macos", "-O0", "-g0"]
        self._environment = os.environ | {"PYTHONPATH": str(work / "tools"), "ZIG_GLOBAL_CACHE_DIR": str(work / "zig")}
        if not (work / "tools/ziglang").exists():
            subprocess.run([sys.executable, "-m", "pip", "install", "-q", "-t", work / "tools", "ziglang"], check=True)
        self._zig += [
            "-DKS_PORTABLE=1",
            "-D_GNU_SOURCE",
            "-fno-sanitize=undefined",
            f"-I{source}",
            f"-I{self._headers()}",
        ]
        self._python = self._list_python()

    def _headers(self) -> Path:
        """Debian's pyconfig.h chooses another file by the architecture."""
        headers = shutil.copytree(sysconfig.get_path("include"), self._work / "include", dirs_exist_ok=True)
        own = Path(f"/usr/include/{platform.machine()}-linux-gnu/python{sysconfig.get_python_version()}/pyconfig.h")
        if own.exists():
            shutil.copy(own, headers)
        return headers

    def _list_python(self) -> Path:
        files = {line.split()[-1] for line in Path("/proc/self/maps").read_text().splitlines() if "libpython" in line}
        listed = subprocess.check_output(["nm", "-D", "--defined-only", "-j", sys.executable, *files], text=True)
        symbols = ", ".join(f"_{name}" for name in listed.split() if name.startswith(("Py", "_Py")))
        stub = self._work / "libpython.tbd"
        stub.write_text(
            "--- !tapi-tbd\ntbd-version: 4\ntargets: [ arm64-macos ]\ninstall-name: 'libpython.dylib'\n"
            f"exports:\n  - targets: [ arm64-macos ]\n    symbols: [ {symbols} ]\n...\n"
        )
        return stub

    def run(self, output: Path, *arguments: str | Path) -> str:
        """The errors. zig leaves an empty file after some, so the output is checked too."""
        output.unlink(missing_ok=True)
        command = [*self._zig, "-o", output, *arguments]
        done = subprocess.run(command, env=self._environment, capture_output=True, text=True)
        is_made = done.returncode == 0 and output.read_bytes().startswith(MACH_O)
        return "" if is_made else f"{output.name}: {done.stderr[-2000:]}"

    def link(self, module: Path, *core: Path) -> str:
        name = f"{module.parent.name}_{module.stem}.dylib"
        return self.run(self._work / name, "-std=gnu23", "-shared", module, *core, self._python)


def link_all(clone: Path, work: Path) -> list[str]:
    """The errors. Cython has translated the modules of the clone."""
    work.mkdir(parents=True, exist_ok=True)
    linker = Linker(work, clone / "src")
    (control := work / "control.c").write_text(LINUX_CALL)
    if "_epoll_create1" not in linker.link(control):
        return ["the linker accepts a function that macOS lacks"]
    core = {source: work / f"{source.stem}.o" for source in sorted(clone.glob("src/*.c"))}
    strict = ["-std=c23", "-Wall", "-Wextra", "-Werror", "-c"]
    if errors := [error for source, output in core.items() if (error := linker.run(output, *strict, source))]:
        return errors
    intel = ["-target", "x86_64-macos", *strict]  # A universal Python builds for both.
    if errors := [error for source in core if (error := linker.run(work / "intel.o", *intel, source))]:
        return errors
    sources = [each.relative_to(clone).with_suffix(".c") for each in sorted(clone.glob("kstore/**/*.pyx"))]
    modules = [clone / "build/cython" / each for each in [*sources, "kstore/_native/_cython_helpers.c"]]
    with ThreadPoolExecutor(os.cpu_count()) as threads:
        errors = list(filter(None, threads.map(lambda module: linker.link(module, *core.values()), modules)))
    print(f"{len(modules) - len(errors)} of {len(modules)} modules link for arm64 macOS", flush=True)
    return errors
