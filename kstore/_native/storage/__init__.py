"""The files of a segment: records, indexes, and their compaction.

In dependency order: file, open_files, scan, file_records, writeback, chunks, plan, compaction, index_file, index.
"""
