"""Operations on whole logs and directories. They use the library's logs, and the library does not know them.

In dependency order: forwarding, backups, verifying.
"""
