"""Compiles a regular expression of java.util.regex.Pattern. A construct with another meaning in Python is translated
or refused, because a rule that matches other names would give a client the permissions of another."""

import re
import warnings
from collections.abc import Iterator

QUOTED = re.compile(r"\\Q(.*?)(?:\\E|\Z)|\\.", re.S)
ESCAPE = r"\\p\{\w+\}|\\k<\w+>|\\x[0-9a-fA-F]{2}|\\u[0-9a-fA-F]{4}|\\."
TOKEN = re.compile(ESCAPE + r"|\[\^?\]?|\(\?<(?=[A-Za-z])|\(\?[a-zA-Z-]+[:)]|&&|.", re.S)
LINE_ENDS = r"\n\r\x85\u2028\u2029"
END = rf"(?=(?:\r\n|[{LINE_ENDS}])?\Z)"
OUTSIDE_CLASSES = {".": f"[^{LINE_ENDS}]", "$": END, r"\Z": END, r"\z": r"\Z", "(?<": "(?P<"}
NAMED_CLASSES = {
    r"\h": r" \t\xa0\u1680\u180e\u2000-\u200a\u202f\u205f\u3000",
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
SHORTHANDS = (r"\d", r"\D", r"\s", r"\S", r"\w", r"\W")
FLAGS = re.compile(r"\(\?([a-zA-Z-]+)[:)]")


def compile_java_regex(source: str) -> re.Pattern[str]:
    """Translates a Java regular expression and compiles it. Raises ValueError."""
    if source.startswith("^(?i)"):
        source = "(?i)^" + source.removeprefix("^(?i)")  # Python takes flags only at the start
    source = QUOTED.sub(lambda found: found[0] if found[1] is None else _escape(found[1]), source)
    parts = []
    tokens = iter(TOKEN.findall(source))
    for token in tokens:
        if token.startswith("["):
            parts.append(_translate_class(token, tokens))
        else:
            parts.append(_translate(token, is_in_class=False))
    try:
        with warnings.catch_warnings(action="ignore"):
            return re.compile("".join(parts), re.ASCII)
    except re.error as error:
        raise ValueError(error.msg) from None
    except OverflowError, RecursionError:
        raise ValueError("the expression is too large") from None


def _translate_class(opening: str, tokens: Iterator[str]) -> str:
    """Consumes the tokens of a character class. A hyphen behind a set, as in `[\\w-.]`, is no range in Java."""
    parts = [opening]
    # The last token is a character with which a range may start, or a hyphen that continues one.
    may_start_range, is_in_range = opening.endswith("]"), False
    for token in tokens:
        if token == "]":
            return "".join(parts) + "]"
        is_set = token in NAMED_CLASSES or token in SHORTHANDS
        if is_set and is_in_range:
            raise ValueError(f"a range cannot end with {token}")
        if token == "-" and may_start_range:
            parts.append("-")
            may_start_range, is_in_range = False, True
        else:
            parts.append(r"\-" if token == "-" else _translate(token, is_in_class=True))
            may_start_range, is_in_range = not (is_set or is_in_range), False
    raise ValueError("unterminated character set")


def _translate(token: str, *, is_in_class: bool) -> str:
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


def _escape(text: str) -> str:
    """Uses numbers for ASCII, so that no character becomes a part of the construct before it."""
    return "".join(f"\\x{ord(each):02x}" if each.isascii() else each for each in text)
