"""The files of a segment: records, indexes, and their compaction.

In dependency order: writeback_queue, new_files, file, file_lock, open_files, scan, zeros_ahead, cold_chunks,
file_records, writeback_pace, writeback, chunks, plan, compaction, index_file, index, offset_lines.
"""
