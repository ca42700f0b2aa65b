"""Libraries that a broker loads before the C library, to make its disks fail or to shift its clock."""

import os
import subprocess
from pathlib import Path

from tests.judge.home import cache_directory


def library(name: str) -> Path:
    """The path of the compiled `name`.c of this directory. It is compiled again only when the source is newer."""
    source, compiled = Path(__file__).with_name(f"{name}.c"), cache_directory() / f"{name}.so"
    if compiled.exists() and compiled.stat().st_mtime > source.stat().st_mtime:
        return compiled
    compiled.parent.mkdir(parents=True, exist_ok=True)
    staging = compiled.with_name(f"{name}.{os.getpid()}.so")
    subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-o", str(staging), str(source), "-ldl"], check=True, timeout=60)
    staging.rename(compiled)
    return compiled


def with_shifted_clock(environment: dict[str, str], shift_s: int) -> dict[str, str]:
    """The environment of a process whose wall clock is ahead by `shift_s`."""
    libraries = f"{environment.get('LD_PRELOAD', '')} {library('shifted_clock')}"
    return {**environment, "LD_PRELOAD": libraries.strip(), "CLOCK_SHIFT_S": str(shift_s)}
