"""Part of `make lint`: refuses text that a reader cannot understand by itself.

- A comment that cites a rule by a number: docs/internals defines their names.
- A log line with a bare error code: operators search for names, which `kstore.errors.names` gives.
"""

import ast
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

SUFFIXES = (".py", ".pyx", ".pxd", ".c", ".h")
# The words may stand in two lines of a comment.
RULE_NUMBER = re.compile(r"\brules?\s+#?\s*\d+")
LOG_METHODS = {"debug", "info", "warning", "error", "exception", "critical", "log"}
ERROR_CODES = {"code", "error_code"}


def rule_numbers(text: str) -> Iterator[tuple[int, str]]:
    for found in RULE_NUMBER.finditer(text):
        line = text.count("\n", 0, found.start()) + 1
        yield line, f'"{found[0]}": cite the name of the rule in docs/internals'


def bare_error_codes(text: str) -> Iterator[tuple[int, str]]:
    """Attributes like `response.error_code` that a logger gets as an argument, outside of any call."""
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and node.func.attr in LOG_METHODS:
            for argument in node.args:
                if isinstance(argument, ast.Attribute) and argument.attr in ERROR_CODES:
                    yield argument.lineno, f"{ast.unparse(argument)}: log error_name({ast.unparse(argument)})"


def main() -> int:
    listed = subprocess.run(["git", "ls-files"], capture_output=True, text=True, check=True).stdout
    faults = 0
    for path in map(Path, listed.splitlines()):
        if path.suffix not in SUFFIXES or path == Path(__file__).relative_to(Path.cwd()) or not path.exists():
            continue
        text = path.read_text()
        found = [*rule_numbers(text), *(bare_error_codes(text) if path.suffix == ".py" else ())]
        for line, fault in found:
            print(f"{path}:{line}: {fault}")
        faults += len(found)
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
