"""Queues over a log. In dependency order: settings, stored_queue, workers, error_file, queue_file, job_reader,
damaged_jobs, counting, poison_jobs, resetting, recurring, dispenser, queue, finished.
"""
