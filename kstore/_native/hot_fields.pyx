"""Base classes with the attributes that each produce and fetch uses. hot_fields.pxd declares them."""


cdef class SegmentFields:
    pass


cdef class AppendRulesFields:
    pass


cdef class LeaderEpochFields:
    pass


cdef class ProducerStateFields:
    pass


cdef class LogDirFields:
    pass


cdef class LogFields:
    pass


cdef class LeaderFields:
    pass


cdef class PartitionFields:
    pass


cdef class TopicTrafficFields:
    pass
