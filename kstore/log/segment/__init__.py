"""Segments of a log with their indexes, in dependency order: damaged_range, gap_verdict, health, transaction_index,
roll_limits, segment_files, segment_reader, batch_walk, torn_writes, end_verdict, segment, damaged_end, segments,
segment_split, swaps, page_cache_warmup, cold_ends."""
