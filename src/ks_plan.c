#include "ks_plan.h"

#include <stdlib.h>
#include <string.h>

#include "ks_record.h"

/* The key of a control record: version i16 | type i16 (ControlRecordType.java). */
enum { CONTROL_KEY_SIZE = 4, CONTROL_TYPE = 2, ABORT_MARKER = 0, COMMIT_MARKER = 1 };

static inline int64_t producer_of(const uint8_t *header) {
    return ks_load64(header + KS_BATCH_PRODUCER_ID);
}

static inline int compare(int64_t a, int64_t b) {
    return (a > b) - (a < b);
}

static inline void raise_to(int64_t *value, int64_t least) {
    if (*value < least)
        *value = least;
}

static inline void lower_to(int64_t *value, int64_t most) {
    if (*value > most)
        *value = most;
}

/* --- producers and transactions --- */

static int compare_with_last(const void *header, const void *entry) {
    return compare(producer_of(header), ((const struct ks_last_batch *)entry)->producer_id);
}

bool ks_is_header_owed(const struct ks_rules *rules, const uint8_t *header) {
    /* Without the last batch of a round, a reader would never reach the end offset. */
    if (ks_batch_last_offset(header) == rules->round_last_offset)
        return true;
    const struct ks_last_batch *last =
        bsearch(header, rules->last, rules->last_count, sizeof *last, compare_with_last);
    if (last == nullptr)
        return false;
    if (last->last_offset >= 0)
        return ks_batch_last_offset(header) == last->last_offset;
    /* Only its marker is left, which has its epoch: that must go on fencing older ones. */
    return ks_batch_has(header, KS_CONTROL) &&
           ks_load16(header + KS_BATCH_PRODUCER_EPOCH) == last->producer_epoch;
}

static int compare_with_aborted(const void *header, const void *entry) {
    const struct ks_aborted *aborted = entry;
    int64_t offset = ks_batch_last_offset(header);
    if (producer_of(header) != aborted->producer_id)
        return compare(producer_of(header), aborted->producer_id);
    return (offset > aborted->last_offset) - (offset < aborted->first_offset);
}

/* The aborted transaction of a batch or marker, or nullptr. */
static struct ks_aborted *find_aborted(const struct ks_rules *rules, const uint8_t *header) {
    return bsearch(header, rules->aborted, rules->aborted_count, sizeof *rules->aborted,
                   compare_with_aborted);
}

/* Notes whether a producer has an open transaction, and returns whether it had one. */
static bool set_open(struct ks_plan *plan, int64_t producer_id, bool is_open) {
    size_t low = 0;
    for (size_t high = plan->open_count; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (plan->open[middle] < producer_id)
            low = middle + 1;
        else
            high = middle;
    }
    int64_t *place = plan->open + low;
    bool was_open = low < plan->open_count && *place == producer_id;
    if (is_open && !was_open) {
        memmove(place + 1, place, (plan->open_count++ - low) * sizeof *place);
        *place = producer_id;
    } else if (was_open && !is_open) {
        memmove(place, place + 1, (--plan->open_count - low) * sizeof *place);
    }
    return was_open;
}

/* --- records --- */

static void mark_batch(struct ks_plan *plan) {
    plan->tally->marked_batches += !ks_is_marked(&plan->marks, plan->batch_number);
    ks_mark(&plan->marks, plan->batch_number);
}

/* Applies the delete horizon to a tombstone or a free marker. True if that removes it.
 *
 * A marker whose header has to stay remains whole, because aiokafka and kafka-python fail at a control
 * batch without a record. A later cleaning removes it. */
static bool expire(struct ks_plan *plan, const uint8_t *header) {
    int64_t horizon = ks_load64(header + KS_BATCH_BASE_TIMESTAMP);
    if (!ks_batch_has(header, KS_DELETE_HORIZON)) {
        horizon = plan->rules.new_horizon;
        if (horizon < 0)
            return false;
        mark_batch(plan);
    } else if (ks_batch_has(header, KS_CONTROL) && ks_is_header_owed(&plan->rules, header)) {
        return false;
    } else if (horizon <= plan->rules.now_ms && plan->offset < plan->rules.expiry_end_offset) {
        ks_mark(&plan->marks, plan->number);
        return true;
    }
    lower_to(&plan->next_horizon, horizon);
    return false;
}

static int64_t plan_control_record(struct ks_plan *plan, const uint8_t *header,
                                   const struct ks_record *record) {
    if (record->key_size < CONTROL_KEY_SIZE)
        return KS_ERECORD;
    int16_t type = ks_load16(record->key + CONTROL_TYPE);
    if (type != ABORT_MARKER && type != COMMIT_MARKER)
        return KS_OK;
    /* A marker of a later part counts as bound, because the batches before that part are not read yet. */
    if (!plan->is_first || set_open(plan, producer_of(header), false)) {
        plan->has_bound_markers = true;
        return KS_OK;
    }
    struct ks_aborted *aborted = find_aborted(&plan->rules, header);
    if (aborted != nullptr && aborted->last_offset == plan->offset)
        aborted->is_free = true;
    expire(plan, header);
    return KS_OK;
}

static int64_t plan_record(struct ks_plan *plan, const uint8_t *header, const struct ks_record *record,
                           const struct ks_key *key) {
    if (plan->offset < plan->start_offset || plan->offset >= plan->end_offset)
        return KS_OK;
    if (ks_batch_has(header, KS_CONTROL))
        return plan_control_record(plan, header, record);
    if (plan->is_aborted || plan->offset < plan->rules.log_start_offset) {
        ks_mark(&plan->marks, plan->number);
        return KS_OK;
    }
    if (record->key == nullptr)
        return KS_OK;
    if (plan->only_looks_up)
        ks_key_map_look_up(&plan->map, &plan->marks, key);
    else if (!ks_key_map_put(&plan->map, &plan->marks, key))
        return KS_MAP_FULL;
    if (record->value == nullptr && !ks_is_marked(&plan->marks, plan->number) && expire(plan, header))
        plan->tally->expired_tombstone = plan->offset;
    return KS_OK;
}

/* The next records, whose slots are on their way into the cache. A search would mostly wait for memory. */
enum { READ_AHEAD = 16 };
struct read_ahead {
    struct ks_record records[READ_AHEAD];
    struct ks_key keys[READ_AHEAD];
};

/* Returns how many there are, or KS_ERECORD. */
static int read_ahead(const struct ks_plan *plan, const uint8_t *p, const uint8_t *limit,
                      struct read_ahead *next) {
    int count = 0;
    for (; p < limit && count < READ_AHEAD; count++) {
        struct ks_record *record = &next->records[count];
        p = ks_record_read(p, limit, record);
        if (p == nullptr || record->offset_delta < 0 || count == plan->unread)
            return KS_ERECORD;
        if (record->key == nullptr)
            continue;
        uint64_t number = plan->number + (uint64_t)count;
        next->keys[count] = ks_key_of(plan->secret, record->key, (size_t)record->key_size, number);
        ks_key_map_prefetch(&plan->map, &next->keys[count]);
    }
    return count;
}

int64_t ks_plan_records(struct ks_plan *plan, const uint8_t *header, const uint8_t **p,
                        const uint8_t *limit) {
    struct read_ahead next;
    int count;
    while ((count = read_ahead(plan, *p, limit, &next)) > 0) {
        for (int i = 0; i < count; i++, plan->number++, plan->unread--) {
            const struct ks_record *record = &next.records[i];
            plan->offset = ks_add64(ks_load64(header + KS_BATCH_BASE_OFFSET), record->offset_delta);
            raise_to(&plan->tally->largest_record, record->end - *p);
            int64_t status = plan_record(plan, header, record, &next.keys[i]);
            if (status != KS_OK)
                return status;
            *p = record->end;
        }
    }
    return count;
}

/* --- batches --- */

static void count_batch(struct ks_tally *tally, const uint8_t *header, bool is_owed) {
    int64_t timestamp = ks_load64(header + KS_BATCH_MAX_TIMESTAMP);
    tally->records += ks_load32(header + KS_BATCH_COUNT);
    tally->owed_headers += is_owed;
    if (timestamp >= 0) {
        lower_to(&tally->min_timestamp, timestamp);
        raise_to(&tally->max_timestamp, timestamp);
    }
}

int64_t ks_plan_batch(struct ks_plan *plan, const uint8_t *header) {
    int32_t count = ks_load32(header + KS_BATCH_COUNT);
    if (count < 0)
        return KS_ERECORD;
    bool is_owed = ks_is_header_owed(&plan->rules, header);
    count_batch(plan->tally, header, is_owed);
    plan->batch_number = plan->number++;
    plan->unread = count;
    if (ks_batch_last_offset(header) >= plan->start_offset &&
        ks_load64(header + KS_BATCH_BASE_OFFSET) < plan->end_offset) {
        bool is_in_transaction = ks_batch_has(header, KS_TRANSACTIONAL) && !ks_batch_has(header, KS_CONTROL);
        plan->is_aborted = is_in_transaction && find_aborted(&plan->rules, header) != nullptr;
        if (is_in_transaction && plan->is_first)
            set_open(plan, producer_of(header), true);
        if (count == 0 && !is_owed)
            mark_batch(plan);
        return KS_OK;
    }
    raise_to(&plan->tally->largest_record, ks_load32(header + KS_BATCH_LENGTH));
    plan->number += (uint64_t)count;
    plan->unread = 0;
    return KS_OK;
}

static bool has_room_for(const struct ks_plan *plan, const uint8_t *header) {
    uint32_t count = (uint32_t)ks_load32(header + KS_BATCH_COUNT);
    return plan->number + count < plan->marks.room && plan->open_count < plan->open_room &&
           (plan->only_looks_up || count <= plan->map.limit - plan->map.size);
}

int64_t ks_plan_batches(struct ks_plan *plan, const uint8_t **p, const uint8_t *limit) {
    while (*p < limit) {
        int64_t size = ks_batch_size(*p, limit - *p);
        if (size < 0)
            return size;
        if (ks_batch_has(*p, KS_CODEC_MASK) || !has_room_for(plan, *p))
            break;
        const uint8_t *records = *p + KS_BATCH_HEADER_SIZE;
        int64_t status = ks_plan_batch(plan, *p);
        if (status == KS_OK && plan->unread > 0)
            status = ks_plan_records(plan, *p, &records, *p + size);
        if (status != KS_OK || plan->unread > 0)
            return KS_ERECORD;
        *p += size;
    }
    return KS_OK;
}
