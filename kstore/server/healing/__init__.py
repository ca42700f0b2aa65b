"""Finds damaged data in the background, and repairs it from other replicas or the archive (docs/failures/damage.md).

In dependency order: settings, workers, reports, archived_copy, peer_replicas, small_files, history, segment_repair,
log_repair, healer, progress, scrub.
"""
