"""The lineage of an incarnation: the part of its id that survives a power cut after which no loss was found.

A reboot always begins a new incarnation, because a restored snapshot looks like a power cut. A broker that had flushed
every record that it acknowledged keeps the first characters of the id. The controller then knows that the broker has
all its records unless its disk is faulty, and earlier releases see only a new incarnation.
"""

# 60 of the 128 bits of the id.
LINEAGE_CHARACTERS = 10


def continue_lineage(incarnation: str, fresh: str) -> str:
    """Returns the new incarnation `fresh` with the lineage of `incarnation`."""
    return incarnation[:LINEAGE_CHARACTERS] + fresh[LINEAGE_CHARACTERS:]


def has_same_lineage(earlier: str, later: str) -> bool:
    """True if the broker has found no loss between two incarnations. An empty one is unknown."""
    return bool(earlier) and earlier[:LINEAGE_CHARACTERS] == later[:LINEAGE_CHARACTERS]
