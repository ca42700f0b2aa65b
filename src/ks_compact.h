/* Carries a plan out: the batch that the unmarked records of a batch make (MemoryRecords.filterTo).
 *
 * Base offset, last offset and sequence of a batch stay, so offsets and producers' sequences keep their
 * places. The records are read only if some of them stay and the batch changes.
 */
#ifndef KS_COMPACT_H
#define KS_COMPACT_H

#include "ks_plan.h"

struct ks_compaction {
    const struct ks_plan *plan;
    uint64_t number;     /* of the next batch */
    uint64_t end_number; /* of its segment */
    uint8_t *out;
    size_t out_room;
    size_t out_size;
};

/* A batch that is rebuilt. Its records are walked twice, in one or more runs of whole ones: first with
 * ks_rebuild_survey, then with ks_rebuild_copy. */
struct ks_rebuild {
    const uint8_t *header;
    int32_t surveyed;
    int32_t copied;
    int32_t kept;
    bool has_horizon;
    int64_t base_timestamp;
    int64_t max_timestamp;
};

/* A record's new length and timestamp may take that many bytes more than its old ones. */
enum { KS_RECORD_GROWTH = 13 };

/* The reason why ks_compact_batches has stopped at a batch. */
enum { KS_OUTPUT_FULL = 1, KS_NEEDS_CODEC = 2 };

/* Checks the CRCs of the whole batches in [*p, limit), and that their offsets rise from *next_offset and stay
 * below `end_offset`. Moves *p and *next_offset behind the good ones. KS_OK or the error of the next one. */
int64_t ks_check_batches(const uint8_t **p, const uint8_t *limit, int64_t *next_offset, int64_t end_offset);

/* Appends what stays of the batches [*p, limit) to the output. KS_OK, or for the batch at *p an error,
 * KS_OUTPUT_FULL or KS_NEEDS_CODEC. After the last one the caller rebuilds that batch. */
int64_t ks_compact_batches(struct ks_compaction *c, const uint8_t **p, const uint8_t *limit);

struct ks_rebuild ks_rebuild_start(const uint8_t *header);

/* KS_OK or KS_ERECORD. */
int64_t ks_rebuild_survey(const struct ks_compaction *c, struct ks_rebuild *batch, const uint8_t *p,
                          const uint8_t *limit);

/* `out` has room for the run and KS_RECORD_GROWTH bytes for each of its records. Returns the end. */
uint8_t *ks_rebuild_copy(const struct ks_compaction *c, struct ks_rebuild *batch, const uint8_t *p,
                         const uint8_t *limit, uint8_t *out);

/* Writes header and CRC of the batch at the end of the output, whose records are there. */
void ks_rebuild_finish(struct ks_compaction *c, const struct ks_rebuild *batch, int32_t size_in_bytes);

#endif
