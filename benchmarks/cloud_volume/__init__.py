"""Loads on a model of a small cloud volume. They need root."""
