class TopicTraffic:
    messages_in: int
    bytes_in: int
    bytes_out: int
    produces: int
    failed_produces: int
    fetches: int
    failed_fetches: int
