"""ACLs and users, and the decisions on them. Files in dependency order: acl, acl_filter, rules, users, records."""
