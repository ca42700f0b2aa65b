"""The stores of tiered storage: a directory or an S3 bucket. All calls block, and any thread may make them.

In dependency order: store, background, patience, directory, s3_errors, s3_profile, s3, opening, initializing, reserve,
mark_files, manifest_cache, archive_files, read_ahead, later_objects, catalog.
"""
