"""Segments of a log with their indexes, in dependency order: hole, transaction_index, segment_files, segment_reader,
segment, damaged_end, segments, segment_split, swaps, page_cache_warmup, used_bytes."""
