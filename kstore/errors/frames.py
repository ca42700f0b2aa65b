"""Frees the frames of an error that is kept as a value.

An exception refers to the frames that it has passed, and so to the buffers of its request. If one of those frames keeps
the exception in a variable, only the garbage collector frees them. But the collector counts objects and not bytes, so
a few hundred refusals of large requests would fill the memory before it runs.
"""


def drop_frames[Error: BaseException](error: Error) -> Error:
    """Returns `error` without its traceback, and without the errors that led to it, which have their own."""
    error.__traceback__ = error.__context__ = error.__cause__ = None
    return error
