"""The partition of a key, by its murmur2 hash, as in Kafka's producers (BuiltInPartitioner.java).

So records with the same key are in the same partition, whether this library or a Java producer writes them.
"""

from kstore.embedded.encoder import bytes_of

SEED = 0x9747B28C
MULTIPLIER = 0x5BD1E995
MASK = 0xFFFFFFFF


def partition_of(key: bytes | str, partitions: int) -> int:
    data = bytes_of("key", key)
    if data is None:
        raise TypeError("key must be bytes or str, not None: a record without a key may go to any partition")
    return (murmur2(data) & 0x7FFFFFFF) % partitions


def murmur2(data: bytes) -> int:
    """MurmurHash2 with 32 bits, as an unsigned number."""
    size = len(data)
    whole = size & ~3
    value = SEED ^ size
    for position in range(0, whole, 4):
        word = int.from_bytes(data[position : position + 4], "little") * MULTIPLIER & MASK
        word = (word ^ word >> 24) * MULTIPLIER & MASK
        value = value * MULTIPLIER & MASK ^ word
    if whole < size:
        value = (value ^ int.from_bytes(data[whole:], "little")) * MULTIPLIER & MASK
    value = (value ^ value >> 13) * MULTIPLIER & MASK
    return value ^ value >> 15
