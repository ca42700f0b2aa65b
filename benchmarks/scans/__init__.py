"""Scans into Arrow, beside Parquet and beside an earlier checkout. In dependency order: loads, figures."""
