"""All logs of a broker in its log directories, in dependency order: background_work, space_check,
directory_sync, deleted_partitions, checkpoints, dir_lock, meta_properties, contents, emptiness, mounts, log_dirs,
parallel, strays, lost_list, clean_shutdown, journal_replays, load_dirs, stamp, lineage, incarnation, log_moves,
idle_segments, kept_space, log_table, manager."""
