from kstore.cluster.access.acl import Action
from kstore.server.access.authorizer import Authorizer

class Grants:
    def __init__(self, authorizer: Authorizer, action: Action) -> None: ...
