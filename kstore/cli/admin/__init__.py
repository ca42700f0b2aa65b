"""The administrative requests that commands and the console share: topics, settings, groups, leaders and access.

In dependency order: changes, alter_configs, min_isr, full_disks, existing_topics, open_transactions, elections, acls,
users, offline_users, quotas.
"""
