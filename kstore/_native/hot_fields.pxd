"""The attributes that each produce and each fetch uses. The class named above each struct sets and explains them."""

from libc.stdint cimport int32_t, int64_t


# Segment, log/segment/segment_files.py
cdef class SegmentFields:
    cdef public int64_t base_offset
    cdef public int64_t size
    cdef public int64_t max_timestamp
    cdef public int64_t max_timestamp_offset
    cdef public int64_t bytes_since_index_entry
    cdef public int64_t index_interval_bytes
    cdef public int64_t _last_possible_offset
    cdef public int64_t _segment_bytes
    cdef public int64_t _roll_timestamp
    cdef public int64_t _roll_clock_ms
    cdef public bint _index_full
    cdef public object _records
    cdef public object _offset_index
    cdef public object _time_index


# AppendRules, log/partition/append.py
cdef class AppendRulesFields:
    cdef public int64_t max_message_bytes
    cdef public int64_t timestamp_before_max_ms
    cdef public int64_t timestamp_after_max_ms
    cdef public int target_compression
    cdef public bint compact
    cdef public bint log_append_time


# LeaderEpochCache, log/partition/leader_epoch.py
cdef class LeaderEpochFields:
    cdef public int32_t latest_epoch


# ProducerState, log/producers/producer_state.py
cdef class ProducerStateFields:
    cdef public int64_t map_end_offset
    cdef public dict producers
    cdef public dict ongoing
    cdef public dict unreplicated


# LogDir, log/storage/log_dir.py
cdef class LogDirFields:
    cdef public object failure
    cdef public object recent_records


# PartitionLog, log/partition/log_state.py
cdef class LogFields:
    cdef public int64_t log_start_offset
    cdef public int64_t first_unstable_offset
    cdef public int64_t high_watermark
    cdef public int64_t log_end_offset
    cdef public int64_t _hw_position
    cdef public int64_t _truncations
    cdef public bint _unsynced
    cdef public bint _has_aborted
    cdef public bint flushes_by_time_only
    cdef public object topic_id
    cdef public object topic_partition
    cdef public object _hw_segment
    # Its last small batches (recent_records.pyx), or None.
    cdef public object _tail
    cdef public SegmentFields _active
    cdef public AppendRulesFields _rules
    cdef public LeaderEpochFields leader_epoch_cache
    cdef public ProducerStateFields producer_state
    cdef public LogDirFields log_dir


# Leader, replica/leader.py
cdef class LeaderFields:
    cdef public int32_t epoch
    cdef public tuple replicas


# Partition, replica/partition.py
cdef class PartitionFields:
    cdef public int32_t leader_epoch
    cdef public object topic_partition
    cdef public LogFields log
    cdef public LeaderFields leader


# TopicTraffic, server/topic_stats.py
cdef class TopicTrafficFields:
    cdef public int64_t messages_in
    cdef public int64_t bytes_in
    cdef public int64_t bytes_out
    cdef public int64_t produces
    cdef public int64_t failed_produces
    cdef public int64_t fetches
    cdef public int64_t failed_fetches
