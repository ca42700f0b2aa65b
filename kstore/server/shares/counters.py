"""The records that share groups have got from this broker, and their fates, for the metrics."""


class ShareCounters:
    def __init__(self) -> None:
        self.acquired = 0
        self.accepted = 0
        self.rejected = 0
        self.expired = 0
        self.dead_letters = 0
        self.dropped = 0  # after the last delivery, or because the dead letter was refused
        self.stops = 0  # of a partition whose window is full
