"""The processor architecture of a wheel, and the environment variables that make setuptools build for it.

They replace all flags that CPython recorded when it was built itself. So a wheel has no path of the build machine
(RUNPATH) and no instructions of its processor, wherever the interpreter comes from.
"""

import os
import platform
import shutil
from dataclasses import dataclass
from pathlib import Path

from deploy.interpreters import Interpreter

ARCHITECTURES = ("x86_64", "aarch64")
GLIBC = "2.28"  # the newest that a wheel may need: Debian 10, Ubuntu 20.04, RHEL 8


@dataclass(frozen=True)
class Target:
    architecture: str

    @property
    def is_foreign(self) -> bool:
        return self.architecture != platform.machine()

    def build_variables(self, interpreter: Interpreter, tools: Path, work: Path) -> dict[str, str]:
        compiler, archiver = os.environ.get("CC", "cc"), os.environ.get("AR", "ar")
        if self.is_foreign:
            (zig,) = tools.glob("lib/python*/site-packages/ziglang/zig")
            compiler, archiver = f"{zig} cc -target {self.architecture}-linux-gnu.{GLIBC}", f"{zig} ar"
        return {
            "CC": compiler,
            "CXX": compiler,
            "CFLAGS": "-O2 -g0 -fno-strict-overflow -DNDEBUG",
            "CPPFLAGS": f"-I{self.copy_debian_header(interpreter, work)}" if self.is_foreign else "",
            "LDFLAGS": "",
            "LDSHARED": f"{compiler} -shared",
            "AR": archiver,
            "ARFLAGS": "rcs",
            "SETUPTOOLS_EXT_SUFFIX": f".cpython-{interpreter.tag[2:]}-{self.architecture}-linux-gnu.so",
            "_PYTHON_HOST_PLATFORM": f"linux-{self.architecture}",
            "ZIG_GLOBAL_CACHE_DIR": str(work / "zig"),
        }

    def copy_debian_header(self, interpreter: Interpreter, work: Path) -> Path:
        """Returns an include directory with Debian's pyconfig.h in a subdirectory named after the architecture.

        Its content is right for both, because they have the same sizes of types and the same glibc.
        """
        headers = work / "headers"
        name = f"linux-gnu/python{interpreter.name}/pyconfig.h"
        own = Path("/usr/include") / f"{platform.machine()}-{name}"
        if own.exists():
            copy = headers / f"{self.architecture}-{name}"
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(own, copy)
        return headers
