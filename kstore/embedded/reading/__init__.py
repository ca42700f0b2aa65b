"""Reading any log. In dependency order: arguments, reader, seams, cuts, sending, isolation, truncation_watch,
key_condition, source, progress, cursor_file, places, missed_tombstones, cursor, views, readable."""
