"""Finds damage in the fields that no checksum covers: offsets, leader epochs and index entries.

In dependency order: index_check, batch_check, odd_batches, sound_part.
"""
