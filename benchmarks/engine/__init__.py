"""The parts below the broker and the library: batches, codecs, the log, the cleaner and the wire format."""
