"""The work of one partition's log for each batch: appending, reading, producer sequences and the high watermark.

A type whose name ends with Core owns the state that this work needs. Its subclass in `kstore/log` has the rare steps,
such as rolling, recovery and truncation.

In dependency order: fields, segment, producers, replay, blocks, append_rules, recent_records, log, appends, flush,
journal.
"""
