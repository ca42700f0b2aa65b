"""The journal of a broker: a second copy of the newest records of a log directory.

One fdatasync of the journal replaces one for each partition. Readers never use it. `docs/internals/journal.md` has the
rules. In dependency order: presence, layout, stored_file, contents, fit, losses, replay, waiting, readers,
journal_file, journal.
"""
