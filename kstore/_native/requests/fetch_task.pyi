from kstore._native.codec.client_connection import Requester
from kstore.server.core_context import CoreContext

class FetchTaskCore(Requester):
    def __init__(self, context: CoreContext) -> None: ...
