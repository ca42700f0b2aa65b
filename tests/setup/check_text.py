"""Part of `make lint`: refuses text that a reader cannot understand by itself.

- A comment that cites a rule by a number: docs/internals/replication.md defines their names.
- A log line with a bare error code: operators search for names, which `kstore.error_names` gives.
- A comment or docstring with a vague subject, such as `somebody` or a leading `What`: name the thing instead.
"""

import ast
import io
import re
import subprocess
import sys
import tokenize
from collections.abc import Iterator
from pathlib import Path

SUFFIXES = (".py", ".pyx", ".pxd", ".c", ".h")
# The words may stand in two lines of a comment.
RULE_NUMBER = re.compile(r"\brules?\s+#?\s*\d+")
LOG_METHODS = {"debug", "info", "warning", "error", "exception", "critical", "log"}
ERROR_CODES = {"code", "error_code"}

VAGUE_WORD = re.compile(r"\b(who|whom|whoever|somebody|nobody|those[\s#*]+that)\b", re.IGNORECASE)
# A capital letter marks the start of a sentence.
VAGUE_START = re.compile(r"\b(What|Of|Where)(?=\s)")
QUOTED_CODE = re.compile(r"`[^`\n]*`")
C_COMMENT = re.compile(r"/\*.*?\*/", re.DOTALL)
STATEMENT_BOUNDARIES = {tokenize.NEWLINE, tokenize.INDENT, tokenize.DEDENT}
PLAIN_DIRECTORIES = ("benchmarks", "deploy", "examples", "kstore", "src", "tests")


def rule_numbers(text: str) -> Iterator[tuple[int, str]]:
    for found in RULE_NUMBER.finditer(text):
        line = text.count("\n", 0, found.start()) + 1
        yield line, f'"{found[0]}": cite the name of the rule in docs/internals/replication.md'


def bare_error_codes(text: str) -> Iterator[tuple[int, str]]:
    """Attributes like `response.error_code` that a logger gets as an argument, outside of any call."""
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and node.func.attr in LOG_METHODS:
            for argument in node.args:
                if isinstance(argument, ast.Attribute) and argument.attr in ERROR_CODES:
                    yield argument.lineno, f"{ast.unparse(argument)}: log error_name({ast.unparse(argument)})"


def python_comments(text: str) -> Iterator[tuple[int, str]]:
    """The comments and docstrings of Python or Cython source, each with its first line.

    Comments in consecutive lines are joined, because a phrase may continue in the next line.
    """
    comments: list[tuple[int, str]] = []
    is_statement_start = True
    for token in tokenize.generate_tokens(io.StringIO(text).readline):
        line = token.start[0]
        if token.type == tokenize.COMMENT:
            if comments and comments[-1][0] + comments[-1][1].count("\n") == line - 1:
                first, earlier = comments.pop()
                comments.append((first, f"{earlier}\n{token.string}"))
            else:
                comments.append((line, token.string))
        elif token.type != tokenize.NL:
            if token.type == tokenize.STRING and is_statement_start:
                yield line, token.string
            is_statement_start = token.type in STATEMENT_BOUNDARIES
    yield from comments


def c_comments(text: str) -> Iterator[tuple[int, str]]:
    for found in C_COMMENT.finditer(text):
        yield text.count("\n", 0, found.start()) + 1, found[0]


def vague_subjects(text: str, suffix: str) -> Iterator[tuple[int, str]]:
    """Vague subjects in the comments and docstrings of a source file. Names in backticks are allowed."""
    for first_line, comment in c_comments(text) if suffix in (".c", ".h") else python_comments(text):
        prose = QUOTED_CODE.sub("``", comment)
        for found in (*VAGUE_WORD.finditer(prose), *VAGUE_START.finditer(prose)):
            line = first_line + prose.count("\n", 0, found.start())
            phrase = " ".join(re.findall(r"\w+", found[0]))
            yield line, f'"{phrase}": name the subject, such as the leader, the request or the file'


def must_be_plain(path: Path) -> bool:
    return path.parts[0] in PLAIN_DIRECTORIES


def main() -> int:
    listed = subprocess.run(["git", "ls-files"], capture_output=True, text=True, check=True).stdout
    faults = 0
    for path in map(Path, listed.splitlines()):
        if path.suffix not in SUFFIXES or path == Path(__file__).relative_to(Path.cwd()) or not path.exists():
            continue
        text = path.read_text()
        found = [*rule_numbers(text), *(bare_error_codes(text) if path.suffix == ".py" else ())]
        if must_be_plain(path):
            found += vague_subjects(text, path.suffix)
        for line, fault in found:
            print(f"{path}:{line}: {fault}")
        faults += len(found)
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
