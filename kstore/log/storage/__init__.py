"""Log directories and the files in them, in dependency order: files, checkpoint_file, directory, offset_checkpoint,
delay, disk_space, log_dir."""
