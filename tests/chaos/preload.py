"""Libraries that a broker loads before the C library, to make its disks fail or to shift its clock."""

import atexit
import shutil
import subprocess
import tempfile
from functools import cache
from pathlib import Path


@cache
def library(name: str) -> Path:
    """Compiles `name`.c of this directory. The result is not in the clone, because LD_PRELOAD splits at spaces."""
    directory = Path(tempfile.mkdtemp(prefix="kstore-preload-"))
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    source, compiled = Path(__file__).with_name(f"{name}.c"), directory / f"{name}.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-o", compiled, source, "-ldl"], check=True, timeout=60)
    return compiled


def with_shifted_clock(environment: dict[str, str], shift_s: int) -> dict[str, str]:
    """The environment of a process whose wall clock is ahead by `shift_s`."""
    libraries = f"{environment.get('LD_PRELOAD', '')} {library('shifted_clock')}"
    return {**environment, "LD_PRELOAD": libraries.strip(), "CLOCK_SHIFT_S": str(shift_s)}
