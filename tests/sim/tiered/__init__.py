"""Tiered storage in the simulator: `python -m tests.sim --tiered 0:500`.

In dependency order: threads, store (the simulated system); plan, faults (what goes wrong); archives, deletions,
invariants, settling, consumer (the checks); world, scripted.
"""
