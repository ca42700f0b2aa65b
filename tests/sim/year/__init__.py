"""A cluster that grows a year old, in dependency order: writer, checks, cluster, months."""
