"""`kstore log repair`, for damage that no replica can heal.

In dependency order: stored, lost_markers, plan, rewrite, command.
"""
