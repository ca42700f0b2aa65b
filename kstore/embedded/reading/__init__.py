"""Reading any log. In dependency order: arguments, reader, seams, cuts, sending, isolation, truncation_watch, piece,
key_condition, read_ahead, lookup, source, progress, cursor_commit, cursor_file, places, missed_tombstones, cursor,
views.
"""
