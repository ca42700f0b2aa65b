"""Small helpers that several layers share, such as units, text files and rate-limited logging.

In dependency order: late_imports, extras, steps, times, units, rate_argument, local_path, text_file, csv_rows,
config_def, rate_limited_logger, isolation.
"""
