"""`make promises RELEASE=0.9`: replaces the records of the last release by those of this checkout."""

import json
import os
import subprocess
import sys

from tests.judge.home import REPOSITORY
from tests.promises.commands import CASES
from tests.promises.records import BREAKS_FILE, HERE
from tests.promises.surface import record_of

TESTS = ("test_records.py", "test_programs.py", "test_commands.py")


def main(release: str) -> None:
    """The old records stay unless this checkout keeps their promises."""
    surface, commands = HERE / f"surface-{release}.json", HERE / f"commands-{release}.json"
    tests = [sys.executable, "-m", "pytest", "-q", "-m", "not slow", *(str(HERE / name) for name in TESTS)]
    if subprocess.run(tests, cwd=REPOSITORY, env=os.environ | {"RECORD": release}, check=False).returncode:
        sys.exit(f"The old records stay. Fix each failure, or list it in {BREAKS_FILE.name}.")
    if missing := CASES.keys() - json.loads(commands.read_text()).keys():
        sys.exit(f"The old records stay, because these cases did not run: {sorted(missing)}")
    surface.write_text(record_of(REPOSITORY))
    for file in {*HERE.glob("surface-*.json"), *HERE.glob("commands-*.json")} - {surface, commands}:
        file.unlink()
    BREAKS_FILE.write_text(BREAKS_FILE.read_text().splitlines(keepends=True)[0])


if __name__ == "__main__":
    main(sys.argv[1])
