"""Writes the table and the chart of `docs/performance.md`."""
