"""Compiles a regular expression of java.util.regex.Pattern. A construct with another meaning in Python is translated
or refused, because a rule that matches other names would give a client the rights of another."""

import re
import warnings

TOKEN = re.compile(r"\\Q.*?(?:\\E|\Z)|\\p\{\w+\}|\\k<\w+>|\\.|\[\^?\]?|\(\?<(?=[A-Za-z])|\(\?[a-zA-Z-]+[:)]|&&|.", re.S)
LINE_ENDS = r"\n\r\x85\u2028\u2029"
END = rf"(?=(?:\r\n|[{LINE_ENDS}])?\Z)"
OUTSIDE_CLASSES = {".": f"[^{LINE_ENDS}]", "$": END, r"\Z": END, r"\z": r"\Z", "(?<": "(?P<"}
NAMED_CLASSES = {
    r"\p{Alnum}": "a-zA-Z0-9",
    r"\p{Alpha}": "a-zA-Z",
    r"\p{ASCII}": r"\x00-\x7f",
    r"\p{Blank}": r" \t",
    r"\p{Digit}": "0-9",
    r"\p{Graph}": "!-~",
    r"\p{Lower}": "a-z",
    r"\p{Print}": " -~",
    r"\p{Punct}": r"!-/:-@\[-`{-~",
    r"\p{Space}": r"\s",
    r"\p{Upper}": "A-Z",
    r"\p{XDigit}": "0-9a-fA-F",
}
FLAGS = re.compile(r"\(\?([a-zA-Z-]+)[:)]")


def compile_java_regex(source: str) -> re.Pattern[str]:
    """Translates a Java regular expression and compiles it. Raises ValueError."""
    if source.startswith("^(?i)"):
        source = "(?i)^" + source.removeprefix("^(?i)")  # Python takes flags only at the start
    parts = []
    is_in_class = False
    for token in TOKEN.findall(source):
        parts.append(_translate(token, is_in_class=is_in_class))
        is_in_class = token != "]" if is_in_class else token.startswith("[")
    try:
        with warnings.catch_warnings(action="ignore"):
            return re.compile("".join(parts), re.ASCII)
    except re.error as error:
        raise ValueError(error.msg) from None
    except (OverflowError, RecursionError):
        raise ValueError("the expression is too large") from None


def _translate(token: str, *, is_in_class: bool) -> str:
    if token.startswith(r"\Q"):
        return re.escape(token[2:].removesuffix(r"\E"))
    if token in NAMED_CLASSES:
        return NAMED_CLASSES[token] if is_in_class else f"[{NAMED_CLASSES[token]}]"
    if token.startswith((r"\p", r"\v", r"\0")):
        raise ValueError(f"kstore does not support {token}")
    if is_in_class:
        if token.startswith(("[", "&&")):
            raise ValueError("kstore does not support unions and intersections of character classes")
        return token
    if (flags := FLAGS.fullmatch(token)) and flags[1] not in ("i", "-i"):
        raise ValueError(f"kstore supports the flag i only, not {flags[1]}")
    if token.startswith(r"\k<"):
        return f"(?P={token[3:-1]})"
    return OUTSIDE_CLASSES.get(token, token)
