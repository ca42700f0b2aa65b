"""Reading a `server.properties` with the line of each key, so that an error can point at it.

The format is java.util.Properties': Latin-1, backslash escapes, continued lines; the last of two equal keys
wins. A file with a byte-order mark is read as UTF-8.
"""

import io
import re
from typing import NamedTuple

from kstore.errors import ConfigError


class Property(NamedTuple):
    key: str
    value: str
    origin: str  # file and line, or the argument that it came from

    def __repr__(self) -> str:
        """Shows the property without its value, which may be a password."""
        return f"Property({self.key!r}, origin={self.origin!r})"


def read_properties(path: str, encoding: str = "latin-1") -> list[Property]:
    """The keys and values of the file at `path`, in order. Raises ConfigError."""
    # Imported here, because a start without a configuration file does not need them.
    import javaproperties

    from kstore.common.text_file import EncodingError, decode_text

    properties: list[Property] = []
    line = 1
    try:
        with open(path, "rb") as file:
            text = decode_text(file.read(), encoding)
        for entry in javaproperties.parse(io.StringIO(text, newline="")):
            if isinstance(entry, javaproperties.KeyValue):
                properties.append(Property(entry.key, entry.value, f"{path}:{line}"))
            # A continued line, and the comments between, count as they stand in the file.
            # Count bytes, because str.splitlines also splits at 0x85, which is a part of many characters in UTF-8.
            line += max(1, len(entry.source.encode(errors="replace").splitlines()))
    except OSError as error:
        raise ConfigError(f"{path}: cannot be read: {error.strerror}") from error
    except EncodingError as error:
        raise ConfigError(f"{path}: {error}") from error
    except javaproperties.InvalidUEscapeError as error:
        raise ConfigError(f"{path}:{line}: {error}") from error
    return properties


def parse_overrides(overrides: list[str] | tuple[str, ...]) -> list[Property]:
    """The `key=value` arguments of `--override`. Raises ConfigError."""
    properties = []
    for override in overrides:
        key, separator, value = override.partition("=")
        if not separator or not key.strip():
            raise ConfigError(f"--override {override}: is not of the form key=value")
        properties.append(Property(key.strip(), value.strip(), "--override"))
    return properties


def unescaped(entry: Property) -> Property:
    """Joins the continued lines of a value and replaces its escapes, as in a file. Raises ConfigError."""
    if "\\" not in entry.value:
        return entry
    import javaproperties

    joined = re.sub(r"(\\\\)|\\(?:\r?\n[ \t]*|\Z)", r"\1", entry.value)
    try:
        return entry._replace(value=javaproperties.unescape(joined))
    except javaproperties.InvalidUEscapeError:
        raise ConfigError(rf"{entry.origin}: has \u without four hex digits; a backslash is written as \\") from None
