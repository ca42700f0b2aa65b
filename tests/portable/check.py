"""`make test-portable`: all that Linux can show about the build for macOS. The argument is a copy of the clone."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.portable.mach_o import link_all

ROOT = Path(__file__).resolve().parents[2]
# Their numbers on macOS. With them the build here compiles the lines that are for macOS.
FULL_SYNC = ["-DF_GETPATH=50", "-DF_FULLFSYNC=51"]
TESTS = [
    "tests/portable",
    "tests/embedded",
    "tests/operations",
    "tests/testing",
    "tests/docs/test_readme.py",
    "tests/_native/system",
]


def build(clone: Path) -> None:
    variables = {"KSTORE_PORTABLE": "1", "KSTORE_STRICT": "1", "CPPFLAGS": " ".join(FULL_SYNC)}
    command = [sys.executable, "setup.py", "--quiet", "build_ext", "--inplace"]
    subprocess.run(command, cwd=clone, env=os.environ | variables, check=True)


def run_tests(clone: Path, arguments: list[str]) -> int:
    here, rules = clone / "tests/portable", clone / "build/macos.so"
    subprocess.run(["cc", "-shared", "-fPIC", *FULL_SYNC, "-o", rules, here / "macos.c"], check=True)
    shutil.copy(here / "sitecustomize.py", clone)
    variables = {
        "PYTHONPATH": str(clone),
        "PYTHONDONTWRITEBYTECODE": "",
        "LD_PRELOAD": str(rules),
        "KSTORE_ORDINARY": str(ROOT),
    }
    command = [sys.executable, "-m", "pytest", "-q", "-n", "4", "--dist", "worksteal"]
    command += ["-m", "not (slow or kafka or kcat or linux)", "-o", "python_files=test_*.py simulated.py", *arguments]
    return subprocess.run(command, cwd=clone, env=os.environ | variables).returncode


def main() -> int | str:
    clone = Path(sys.argv[1]).resolve()
    build(clone)
    return "\n".join(link_all(clone, clone / "build/macos")) or run_tests(clone, TESTS)


if __name__ == "__main__":
    sys.exit(main())
