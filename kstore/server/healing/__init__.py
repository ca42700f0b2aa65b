"""Finds damaged data in the background, and repairs it from other replicas (docs/internals/healing.md).

In dependency order: settings, workers, donors, small_files, history, treatment, case, healer, progress, scrub.
"""
