"""Log directories and the files in them, in dependency order: files, file_checksum, checkpoint_file, disk_space,
scratch_file, directory, cached_file, cleaner_notes, offset_checkpoint, delay, back_pressure, writeback, lost_pages,
reader_files, log_dir, copy_mark, tiered_note."""
