"""Remembers what the authorizer has allowed until an ACL changes, so that Produce and Fetch run no Python for it."""

cimport cython

from kstore.server.connections.connection cimport Request

cdef enum:
    # These limit the memory to about 2 MB, because clients choose the names.
    MAX_GRANTS = 4096
    MAX_NAME_LENGTH = 255


@cython.final
cdef class Grants:
    """The grants of one action."""

    def __init__(self, authorizer, action):
        self.authorizer = authorizer
        self.action = action
        self.rules = authorizer.acl_registry().rules if authorizer.is_enabled else None
        self.allowed = set()

    cdef bint allows(self, Request request, str name) except -1:
        """As `Authorizer.allows`."""
        if self.rules is None:
            return True
        cdef long long version = self.rules.version
        if version != self.version or len(self.allowed) >= MAX_GRANTS:
            self.allowed.clear()
            self.version = version
        grant = (request.connection.principal, request.connection.peer[0], name)
        if grant in self.allowed:
            return True
        if not self.authorizer.allows(request, self.action, name):
            return False
        if len(name) <= MAX_NAME_LENGTH:
            self.allowed.add(grant)
        return True
