IS_PORTABLE: bool
NO_SIGNAL: int

def sync(descriptor: int) -> None: ...
