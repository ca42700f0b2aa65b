"""The advice for a missing optional package."""

import os

START_SCRIPT = "/etc/kafka/docker/run"  # of the container image


def how_to_install(extra: str, packages: str) -> str:
    """The container image has no pip."""
    if os.path.exists(START_SCRIPT):
        return f"build the image with {extra} in its argument EXTRAS (docs/reference/container.md)"
    return f"pip install {packages}"
