"""Finds damaged data in the background, and repairs it from other replicas (docs/failures/damage.md).

In dependency order: settings, workers, reports, peer_replicas, small_files, history, segment_repair, log_repair,
healer, progress, scrub.
"""
