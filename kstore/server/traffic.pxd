from cpython.dict cimport PyDict_GetItem
from cpython.object cimport PyObject
from libc.stdint cimport int64_t


cdef class TopicTraffic:
    cdef public int64_t messages_in
    # Size of the batches as they are stored.
    cdef public int64_t bytes_in
    cdef public int64_t bytes_out
    # These count partitions, of which a request may name several.
    cdef public int64_t produces
    cdef public int64_t failed_produces
    cdef public int64_t fetches
    cdef public int64_t failed_fetches


cdef inline TopicTraffic traffic_of(object traffic, object topic):
    """`traffic[topic]` of the broker's Traffic, without a call for a topic that it has."""
    cdef PyObject *found = PyDict_GetItem(traffic, topic)
    return traffic[topic] if found == NULL else <TopicTraffic?>found
