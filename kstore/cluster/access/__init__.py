"""ACLs and users, and the decisions on them. Files in dependency order: networks, acl, acl_filter, rules, users,
records."""
