machine_min_free_mb: 1024
machine_journal_size: 500M
