"""ACLs, users and quotas in znodes. In dependency order: change_listener, znode_mirror, access, quotas."""
