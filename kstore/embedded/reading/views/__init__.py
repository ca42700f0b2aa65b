"""A log as a data frame or as a mapping. In dependency order: arrow, scan, table."""
