"""Definition of a configuration key: type, default, valid values, parsing and formatting.

The rules are those of Kafka's ConfigDef: values are trimmed, numbers have Java's format, booleans are `true` or `false`
in any case, lists are separated by commas. The text in `valid` has this syntax:

    1..          1 or more           0..1     from 0 to 1         -1|1..9   -1, or from 1 to 9
    gzip|lz4     one of these words (each element of a list)      i:A|B     the same in any case
    @version     a version of Kafka such as 3.9-IV0 or 3.9        @nonempty not empty
    @release     @version or any later release, for a key that has no effect
    @throttled   `*`, or partition:broker pairs separated by commas
"""

import re
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache
from string import whitespace
from typing import Any, NamedTuple, cast

from kstore.common.late_imports import load
from kstore.errors import InvalidConfigError
from kstore.errors.kafka_words import worded

type ConfigValue = str | int | float | bool | list[str] | None
# The value of a known key. The key fixes its type, which type checkers cannot see.
type KeyValue = Any

# The characters that Java's String.trim removes: all up to U+0020. Python's strip would also remove the spaces of other
# scripts.
SPACES = "".join(map(chr, range(0x21)))

INTEGER_BITS = {"short": 16, "int": 32, "long": 64}
NUMBER_CHARACTERS = frozenset("0123456789+-.eE")


# The releases of MetadataVersion.java in 3.9, with the number of the last IV of each that has one.
RELEASES = (
    "0.8.0 0.8.1 0.8.2 0.9.0 0.10.0:1 0.10.1:2 0.10.2:0 0.11.0:2 1.0:0 1.1:0 2.0:1 2.1:2 2.2:1 2.3:1 2.4:1 2.5:0 2.6:0"
    " 2.7:2 2.8:1 3.0:1 3.1:0 3.2:0 3.3:3 3.4:0 3.5:2 3.6:2 3.7:4 3.8:0 3.9:0 4.0:1"
)
LAST_IV = {release: int(last or -1) for release, _, last in (each.partition(":") for each in RELEASES.split())}
UNRELEASED = "4.0"
LATER_RELEASE = r"[0-9]+\.[0-9]+(\.[0-9]+)?(-IV[0-9]+)?"


class ConfigKey(NamedTuple):
    name: str
    type: str  # boolean, string, int, short, long, double, list, class, password
    default: str | None
    valid: str = ""
    mode: str = "ro"  # "ro": read-only; "broker": per broker at run time; "cluster": also for all brokers at once
    effect: str = "honoured"  # or the reason why the key has no effect
    internal: bool = False

    @property
    def is_sensitive(self) -> bool:
        return self.type == "password"

    def parse(self, text: str | None) -> ConfigValue:
        """Parses `text`. Raises InvalidConfigError with the expected value."""
        if text is None:
            return None
        text = text.strip(SPACES)
        value = self._parse_type(text)
        if self.valid and not self._is_valid(value):
            raise self._refusal(text, self._words_for(value))
        return value

    def format(self, value: ConfigValue) -> str | None:
        """The text of `value` in Kafka's responses."""
        if isinstance(value, bool):
            return "true" if value else "false"
        if isinstance(value, float):
            return java_double(value)
        return ",".join(value) if isinstance(value, list) else None if value is None else str(value)

    @property
    def expected(self) -> str:
        """A description of the valid values."""
        article = "an" if self.type == "int" else "a"
        words = {"@nonempty": "not empty"}
        words["@version"] = words["@release"] = "a version of Kafka such as 3.9"
        words["@throttled"] = "* or partition:broker pairs separated by commas"
        if self.valid in words:
            return words[self.valid]
        choices = self.valid.removeprefix("i:").split("|")
        if self.type in INTEGER_BITS or self.type == "double":
            return f"{article} {self.type}" + (", " + " or ".join(map(_range_in_words, choices)) if self.valid else "")
        if self.type == "boolean":
            return "true or false"
        if self.valid:
            return f"{'a list of' if self.type == 'list' else 'one of'} {', '.join(choices)}"
        return f"{article} {self.type}"

    def _refusal(self, text: str, words: str | None = None) -> InvalidConfigError:
        """Without Kafka's `words`, the text does not have the type of the key."""
        if self.is_sensitive:
            return InvalidConfigError(f"{self.name}: (hidden) is not {self.expected}")
        is_boolean = self.type == "boolean"
        reason = (
            "Expected value to be either true or false" if is_boolean else f"Not a number of type {self.type.upper()}"
        )
        error = InvalidConfigError(f"{self.name}: {text!r} is not {self.expected}")
        return worded(error, words or self.invalid_value(text, reason))

    def invalid_value(self, value: object, reason: str) -> str:
        """Kafka's words for a refused value (ConfigException.java)."""
        return f"Invalid value {value} for configuration {self.name}: {reason}"

    def _words_for(self, value: ConfigValue) -> str:
        """Kafka's words for a value that has the right type, but is not valid (the validators of ConfigDef.java)."""
        choices = self.valid.removeprefix("i:").split("|")
        if self.valid == "@throttled":
            pairs = "[partitionId]:[brokerId],[partitionId]:[brokerId],..."
            reason = f"{self.name} must be the literal '*' or a list of replicas in the following format: {pairs}"
            return self.invalid_value(f"[{', '.join(cast('list[str]', value))}]", reason)
        if self.valid.startswith("@"):
            return self.invalid_value(value, f"must be {self.expected}")
        if not isinstance(value, int | float):
            wrong = next(each for each in (value if isinstance(value, list) else [value]) if each not in choices)
            return self.invalid_value(wrong, f"String must be one of: {', '.join(choices)}")
        low, _, high = choices[-1].partition("..")
        if len(choices) > 1:
            reason = f"between {low} and {high} or equal to {choices[0]}"
        else:
            reason = f"at least {low}" if value < _number(low) else f"no more than {high or low}"
        return self.invalid_value(self.format(value), f"Value must be {reason}")

    def _parse_type(self, text: str) -> ConfigValue:
        if bits := INTEGER_BITS.get(self.type):
            number = self._parse_number(int, text)
            if not -(1 << bits - 1) <= number < 1 << bits - 1:
                raise self._refusal(text)
            return number
        if self.type == "boolean":
            if text.lower() not in ("true", "false"):
                raise self._refusal(text)
            return text.lower() == "true"
        if self.type == "double":
            return self._parse_number(float, text)
        if self.type == "list":
            return [element.strip(whitespace) for element in text.split(",")] if text else []
        return text

    def _parse_number(self, convert: Callable[[str], float], text: str) -> float:
        """Accepts Java's format. `convert` alone would also accept underscores, digits of other scripts, and "inf"."""
        if NUMBER_CHARACTERS.issuperset(text):
            with suppress(ValueError):
                return convert(text)
        raise self._refusal(text)

    def _is_valid(self, value: ConfigValue) -> bool:
        match self.valid:
            case "@version":
                return is_kafka_version(str(value))
            case "@release":
                return is_kafka_version(str(value)) or bool(re.fullmatch(LATER_RELEASE, str(value)))
            case "@nonempty":
                return value != ""
            case "@throttled":
                return value in ([], ["*"]) or all(re.fullmatch(r"[0-9]+:[0-9]+", pair) for pair in value)  # type: ignore
        if isinstance(value, int | float):
            return any(_is_in_range(value, choice) for choice in self.valid.split("|"))
        if self.valid.startswith("i:"):
            return str(value).upper() in self.valid[2:].upper().split("|")
        choices = self.valid.split("|")
        return all(part in choices for part in (value if isinstance(value, list) else [value]))


def is_kafka_version(text: str) -> bool:
    """True if Kafka 3.9 accepts `text` as a version: 3.9-IV0, 3.9 and 3.9.1 (MetadataVersion.fromVersionString)."""
    parts = text.rstrip(".").split(".")
    size = 3 if text.startswith("0.") else 2
    version = text if len(parts) <= size else ".".join(parts[:size])
    release, _, number = version.partition("-IV")
    if release not in LAST_IV:
        return False
    if release == version:
        return release != UNRELEASED
    return number in map(str, range(LAST_IV[release] + 1))


def _is_in_range(value: float, text: str) -> bool:
    low, dots, high = text.partition("..")
    if not dots:
        return value == float(low)
    # Python compares int and float exactly, so a long near 2**63 is not rounded.
    return value >= _number(low) and (not high or value <= _number(high))


def _range_in_words(text: str) -> str:
    low, dots, high = text.partition("..")
    return f"from {low} to {high}" if high else f"{low} or more" if dots else low


@lru_cache(maxsize=64)
def _number(text: str) -> float:
    return float(text) if "." in text else int(text)


def java_double(value: float) -> str:
    """`value` in the format of Java's Double.toString: 0.5, 1.0E7."""
    if value == 0 or 1e-3 <= abs(value) < 1e7:
        return repr(value)
    load("decimal")
    from decimal import Decimal  # imported here because few processes need it

    sign, digits, exponent = Decimal(repr(value)).normalize().as_tuple()
    text = "".join(map(str, digits))
    return f"{'-' * sign}{text[0]}.{text[1:] or '0'}E{len(text) - 1 + int(exponent)}"
