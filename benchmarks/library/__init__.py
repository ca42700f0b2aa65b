"""The library, compared with embedded databases and with an earlier release."""
