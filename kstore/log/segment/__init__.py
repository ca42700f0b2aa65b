"""Segments of a log with their indexes, in dependency order: damaged_range, gap_verdict, health, transaction_index,
segment_files, torn_writes, segment_reader, segment, damaged_end, segments, segment_split, swaps, page_cache_warmup,
cold_ends, used_bytes."""
