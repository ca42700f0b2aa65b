"""The stores of tiered storage: a directory or an S3 bucket. All calls block, and any thread may make them.

In dependency order: store, directory, s3, opening, initializing, reserve, mark_files, archive_files, catalog.
"""
