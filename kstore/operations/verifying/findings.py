"""The findings of the checks, and the objects that receive them."""

from collections import Counter
from collections.abc import Callable
from typing import Literal, NamedTuple

# The code of the notice for a file that could not be checked.
CHANGED = "changed"


class Finding(NamedTuple):
    """One result of `verify`, as a named tuple."""

    severity: Literal["damage", "notice"]
    """Damage means that data is unreadable, lost, duplicated or cannot be found. A notice describes something that is
    unusual but harmless, for example a left-over file that the next start removes. The exception is the
    notice "changed", which means that its file could not be checked."""
    code: str
    """The kind of finding, such as "crc". See [the list of codes](../failures/damage.md#codes-of-findings)."""
    file: str
    """The path of the file or directory, or the address of the object in an archive."""
    position: int | None
    """The position in the file in bytes, or None if the finding does not have one."""
    message: str
    """A description for people. Its wording may change."""

    @property
    def is_damage(self) -> bool:
        """True for damage, and False for a notice."""
        return self.severity == "damage"


class Findings:
    """Counts the findings, and the things that were checked. A subclass also keeps or prints each finding."""

    def __init__(self) -> None:
        self.damage = 0
        self.notices = 0
        self.is_complete = True
        self.checked: Counter[str] = Counter()

    def damaged(self, file: str, code: str, message: str, position: int | None = None) -> None:
        self.add(Finding("damage", code, file, position, message))

    def note(self, file: str, code: str, message: str, position: int | None = None) -> None:
        self.add(Finding("notice", code, file, position, message))

    def add(self, finding: Finding) -> None:
        if finding.is_damage:
            self.damage += 1
        else:
            self.notices += 1
        if finding.code == CHANGED:
            self.is_complete = False

    def end_of_file(self, file: str) -> None:
        """Called after the check of a file that can have many findings."""


class BufferedFindings(Findings):
    """Keeps the findings in memory."""

    def __init__(self) -> None:
        super().__init__()
        # A str marks the end of the file with that name.
        self._events: list[Finding | str] = []

    def add(self, finding: Finding) -> None:
        super().add(finding)
        self._events.append(finding)

    def end_of_file(self, file: str) -> None:
        self._events.append(file)

    def as_list(self) -> list[Finding]:
        return [event for event in self._events if isinstance(event, Finding)]

    def pass_to(self, other: Findings, convert: Callable[[Finding], Finding] = lambda finding: finding) -> None:
        other.checked += self.checked
        for event in self._events:
            if isinstance(event, Finding):
                other.add(convert(event))
            else:
                other.end_of_file(event)
