"""ACLs, users and quotas in znodes. In dependency order: znode_mirror, access, quotas."""
