"""A row for each API and form. The wide form names as much as a real client or monitor does on a broker of this size.

row           a row, and the declaration of an API's two forms
members       members of classic, consumer and share groups
state         the topics, groups, transactions, ACLs, quotas and users that both brokers hold
cluster       rows: descriptions of the broker and its topics
records       rows: writing, reading and deleting records
groups        rows: offsets, classic groups, and groups of the consumer protocol
transactions  rows: producer ids and transactions
access        rows: logins, ACLs, quotas and users
shares        rows: share groups
changes       rows: changes of topics and features
catalog       all rows, and the reasons for the APIs that have none
"""
