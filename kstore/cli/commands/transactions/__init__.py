"""`kstore transactions`: transactional ids, and transactions that block readers.

In dependency order: requests, hanging, command.
"""
