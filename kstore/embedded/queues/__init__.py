"""Queues over a log. In dependency order: settings, stored_queue, error_file, queue_file, job_reader,
counting, poison_jobs, damaged_jobs, resetting, dispenser, queue, queue_source, finished."""
