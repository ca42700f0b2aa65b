"""Queues over a log. In dependency order: settings, queue_file, job_reader, dispenser, queue, queue_source."""
