"""Java's String.hashCode, by which Kafka spreads names over partitions."""

def java_hash(text: str) -> int:
    """Java's String.hashCode of a string, in [-2^31, 2^31)."""

def partition_for(key: str, partition_count: int) -> int:
    """The partition that stores a group or a transactional id: the absolute value of its hash, modulo the number of
    partitions. The lowest int counts as 0 (Utils.abs)."""
