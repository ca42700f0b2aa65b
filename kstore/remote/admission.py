"""Decides which clients the leader of a tiered partition serves (rules wait-briefly and keep-producers)."""

from enum import Enum, auto
from typing import NamedTuple


class Admission(Enum):
    # Producers and consumers wait.
    HELD = auto()
    READ_ONLY = auto()
    # A producer waits if only the manifest may have its last batch.
    KNOWN_PRODUCERS = auto()
    OPEN = auto()


class AdmissionFacts(NamedTuple):
    has_resigned: bool = False
    # The archive may have records that the log lacks.
    may_be_behind: bool = False
    # The log continues the stored manifest, but an earlier leader may still extend that (rule read-unclaimed).
    has_compared: bool = False
    # The log is a backup or a copy, whose original may use the next offsets.
    awaits_adoption: bool = False
    # No claim has copied the manifest's producers into this log yet.
    awaits_producers: bool = False

    @property
    def admission(self) -> Admission:
        if self.has_resigned or (self.may_be_behind and not self.has_compared):
            return Admission.HELD
        if self.awaits_adoption or self.may_be_behind:
            return Admission.READ_ONLY
        return Admission.KNOWN_PRODUCERS if self.awaits_producers else Admission.OPEN
