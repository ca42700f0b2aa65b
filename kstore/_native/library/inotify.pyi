"""The two calls of inotify(7) that the standard library lacks. Both raise OSError."""

def open_inotify() -> int:
    """A descriptor from which events are read."""

def watch_once(fd: int, directory: str) -> int:
    """Asks for an event at the next write to a file of the directory, or change of a name. Returns the watch's id."""
