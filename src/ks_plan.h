/* The plan of a compaction: reads batches, and marks the records to remove (ks_marks.h; Cleaner.java).
 *
 * A record is removed if it lies below the log start, was aborted, or a later record has its key.
 * Unlike in Kafka, a record without a key stays, because nothing has replaced it.
 * A tombstone, and a marker whose transaction has no batch left, first get a delete horizon (KIP-534). A
 * later cleaning removes them.
 *
 * The dirty part is read first, so that the keys of the clean part only need to be looked up. A segment with
 * both parts is read twice, with the same numbers.
 */
#ifndef KS_PLAN_H
#define KS_PLAN_H

#include "ks_batch.h"
#include "ks_key_map.h"

/* The last that a producer wrote; `last_offset` is -1 where only a marker is left of it. */
struct ks_last_batch {
    int64_t producer_id;
    int64_t last_offset;
    int16_t producer_epoch;
};

struct ks_aborted {
    int64_t producer_id;
    int64_t first_offset;
    int64_t last_offset;
    bool is_free; /* a result: no batch of it is left, so readers need no index entry */
};

/* The rules of one cleaning. */
struct ks_rules {
    int64_t log_start_offset;
    int64_t now_ms;
    int64_t new_horizon;        /* -1: none is set */
    int64_t expiry_end_offset;  /* tombstones and markers from here on stay, whatever their horizon is */
    int64_t round_last_offset;  /* the header of the batch that ends here stays */
    struct ks_last_batch *last; /* rising in producer id */
    size_t last_count;
    struct ks_aborted *aborted; /* rising in producer id, then in offset */
    size_t aborted_count;
};

/* The results for one segment. */
struct ks_tally {
    int64_t records;
    int64_t owed_headers; /* batches whose header stays without records */
    int64_t marked_batches;
    int64_t largest_record;    /* in bytes */
    int64_t min_timestamp;     /* of the largest timestamps of the batches; INT64_MAX: none */
    int64_t max_timestamp;     /* -1: none */
    int64_t expired_tombstone; /* the highest offset of one that is removed for its horizon; -1: none */
};

struct ks_plan {
    struct ks_rules rules;
    struct ks_marks marks;
    struct ks_key_map map;
    uint8_t secret[KS_SECRET_SIZE];

    /* The part that is read. Records outside of it are only numbered. */
    int64_t start_offset;
    int64_t end_offset;
    bool is_first;      /* no batch lies before it */
    bool only_looks_up; /* the map has all later keys */
    int64_t *open;      /* the rising ids of the producers with a batch and no marker yet, in a first part */
    size_t open_count;
    size_t open_room;

    /* The current position. */
    struct ks_tally *tally;
    uint64_t number;
    uint64_t batch_number;
    int32_t unread; /* records of the batch */
    bool is_aborted;
    int64_t offset;

    /* The results for the log. */
    int64_t next_horizon;   /* the earliest one of the tombstones and markers that stay; INT64_MAX: none */
    bool has_bound_markers; /* a later cleaning may find them free */
};

enum { KS_MAP_FULL = 1 };

/* Whether the header of a batch stays when all its records are removed. */
bool ks_is_header_owed(const struct ks_rules *rules, const uint8_t *header);

/* Begins a batch, after the caller has made room for its marks and for one more open transaction. Its
 * records must follow if `unread` is not 0 then. KS_OK or KS_ERECORD. */
int64_t ks_plan_batch(struct ks_plan *plan, const uint8_t *header);

/* Plans the next whole records [*p, limit) of the batch, decompressed. KS_OK, KS_ERECORD, or KS_MAP_FULL with
 * *p and `offset` at the record that has to come again. */
int64_t ks_plan_records(struct ks_plan *plan, const uint8_t *header, const uint8_t **p, const uint8_t *limit);

/* Both steps for the batches [*p, limit). Leaves *p at the first one that is compressed or may lack room.
 * KS_OK, or the error of the batch at *p. */
int64_t ks_plan_batches(struct ks_plan *plan, const uint8_t **p, const uint8_t *limit);

#endif
