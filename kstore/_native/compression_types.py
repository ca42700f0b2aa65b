"""The ids of the codecs, as in the attributes of a batch (CompressionType.java)."""

NONE, GZIP, SNAPPY, LZ4, ZSTD = range(5)
COMPRESSION_NAMES = ("none", "gzip", "snappy", "lz4", "zstd")

# A topic with this value keeps the codec of the producer (BrokerCompressionType.java).
PRODUCER_COMPRESSION = -1
