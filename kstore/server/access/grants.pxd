from kstore.server.connections.connection cimport Request


cdef class Grants:
    cdef object authorizer
    cdef object action
    # The AccessRules, or None without an authorizer.
    cdef object rules
    # (principal, host, name) of all that was allowed in this version of the rules.
    cdef set allowed
    cdef long long version

    cdef bint allows(self, Request request, str name) except -1
