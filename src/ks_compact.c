#include "ks_compact.h"

#include <string.h>

#include "ks_crc32c.h"
#include "ks_record.h"
#include "ks_varint.h"

static_assert(KS_RECORD_GROWTH == KS_VARINT64_MAX - 1 + KS_VARINT32_MAX - 1,
              "a longer time, a longer length");

static int32_t crc_of(const uint8_t *batch, int64_t size) {
    return (int32_t)ks_crc32c(0, batch + KS_BATCH_ATTRIBUTES, (size_t)size - KS_BATCH_ATTRIBUTES);
}

static int32_t count_of(const uint8_t *header) {
    return ks_load32(header + KS_BATCH_COUNT);
}

int64_t ks_check_batches(const uint8_t **p, const uint8_t *limit, int64_t *next_offset, int64_t end_offset) {
    for (;;) {
        int64_t size = ks_batch_size(*p, limit - *p);
        if (size < 0)
            return size == KS_ETRUNCATED ? KS_OK : size;
        int64_t base_offset = ks_load64(*p + KS_BATCH_BASE_OFFSET);
        int64_t last_offset = ks_batch_last_offset(*p);
        if (base_offset < *next_offset || last_offset < base_offset || last_offset >= end_offset ||
            count_of(*p) > last_offset - base_offset + 1 || crc_of(*p, size) != ks_load32(*p + KS_BATCH_CRC))
            return KS_ECORRUPT;
        *next_offset = last_offset + 1;
        *p += size;
    }
}

static int64_t timestamp_of(const uint8_t *header, const struct ks_record *record) {
    if (ks_batch_has(header, KS_LOG_APPEND_TIME))
        return ks_load64(header + KS_BATCH_MAX_TIMESTAMP);
    return ks_add64(ks_load64(header + KS_BATCH_BASE_TIMESTAMP), record->timestamp_delta);
}

static bool is_removed(const struct ks_compaction *c, int32_t index) {
    return ks_is_marked(&c->plan->marks, c->number + 1 + (uint64_t)index);
}

static void advance(struct ks_compaction *c, const uint8_t *header, int64_t written) {
    c->number += 1 + (uint64_t)count_of(header);
    c->out_size += (size_t)written;
}

struct ks_rebuild ks_rebuild_start(const uint8_t *header) {
    return (struct ks_rebuild){
        .header = header,
        .has_horizon = ks_batch_has(header, KS_DELETE_HORIZON),
        .base_timestamp = ks_load64(header + KS_BATCH_BASE_TIMESTAMP),
        .max_timestamp = ks_load64(header + KS_BATCH_MAX_TIMESTAMP),
    };
}

int64_t ks_rebuild_survey(const struct ks_compaction *c, struct ks_rebuild *batch, const uint8_t *p,
                          const uint8_t *limit) {
    bool wants_horizon = ks_is_marked(&c->plan->marks, c->number);
    struct ks_record record;
    for (; p < limit; batch->surveyed++) {
        p = ks_record_read(p, limit, &record);
        if (p == nullptr || batch->surveyed == count_of(batch->header))
            return KS_ERECORD;
        if (is_removed(c, batch->surveyed))
            continue;
        int64_t timestamp = timestamp_of(batch->header, &record);
        if (batch->kept == 0 && !batch->has_horizon)
            batch->base_timestamp = timestamp;
        if (batch->kept == 0 || timestamp > batch->max_timestamp)
            batch->max_timestamp = timestamp;
        bool is_tombstone = record.key != nullptr && record.value == nullptr;
        if (wants_horizon && (is_tombstone || ks_batch_has(batch->header, KS_CONTROL))) {
            batch->has_horizon = true;
            batch->base_timestamp = c->plan->rules.new_horizon;
        }
        batch->kept++;
    }
    return KS_OK;
}

uint8_t *ks_rebuild_copy(const struct ks_compaction *c, struct ks_rebuild *batch, const uint8_t *p,
                         const uint8_t *limit, uint8_t *out) {
    struct ks_record record;
    for (; p < limit; batch->copied++) {
        p = ks_record_read(p, limit, &record);
        if (p == nullptr || batch->copied == batch->surveyed)
            break; /* the survey has read the same records */
        if (is_removed(c, batch->copied))
            continue;
        int64_t delta = ks_sub64(timestamp_of(batch->header, &record), batch->base_timestamp);
        int64_t headers_size = record.end - record.headers;
        int64_t body_size = ks_record_body_size(delta, record.offset_delta, record.key_size,
                                                record.value_size, record.header_count, headers_size);
        out = ks_record_write(out, (int32_t)body_size, delta, record.offset_delta, record.key,
                              record.key_size, record.value, record.value_size, record.header_count);
        memcpy(out, record.headers, (size_t)headers_size);
        out += headers_size;
    }
    return out;
}

void ks_rebuild_finish(struct ks_compaction *c, const struct ks_rebuild *batch, int32_t size_in_bytes) {
    const uint8_t *header = batch->header;
    struct ks_batch_header new = {
        .base_offset = ks_load64(header + KS_BATCH_BASE_OFFSET),
        .base_timestamp = batch->base_timestamp,
        .max_timestamp = batch->max_timestamp,
        .producer_id = ks_load64(header + KS_BATCH_PRODUCER_ID),
        .partition_leader_epoch = ks_load32(header + KS_BATCH_LEADER_EPOCH),
        .last_offset_delta = ks_load32(header + KS_BATCH_LAST_OFFSET_DELTA),
        .base_sequence = ks_load32(header + KS_BATCH_BASE_SEQUENCE),
        .count = batch->kept,
        .attributes = ks_load16(header + KS_BATCH_ATTRIBUTES),
        .producer_epoch = ks_load16(header + KS_BATCH_PRODUCER_EPOCH),
    };
    if (batch->kept == 0) {
        /* Neither codec nor horizon say anything of a batch without records (writeEmptyHeader). */
        new.attributes &= KS_LOG_APPEND_TIME | KS_TRANSACTIONAL | KS_CONTROL;
        new.base_timestamp = -1;
    } else if (batch->has_horizon) {
        new.attributes |= KS_DELETE_HORIZON;
    }
    uint8_t *out = c->out + c->out_size;
    ks_batch_write_header(out, size_in_bytes, &new);
    ks_store32(out + KS_BATCH_CRC, crc_of(out, size_in_bytes));
    advance(c, header, size_in_bytes);
}

static int64_t rebuild(struct ks_compaction *c, const uint8_t *header, int64_t size) {
    struct ks_rebuild batch = ks_rebuild_start(header);
    const uint8_t *records = header + KS_BATCH_HEADER_SIZE;
    if (ks_rebuild_survey(c, &batch, records, header + size) != KS_OK || batch.surveyed != count_of(header))
        return KS_ERECORD;
    if (c->out_room - c->out_size < (size_t)size + (size_t)batch.kept * KS_RECORD_GROWTH)
        return KS_OUTPUT_FULL;
    uint8_t *out = c->out + c->out_size;
    uint8_t *end = ks_rebuild_copy(c, &batch, records, header + size, out + KS_BATCH_HEADER_SIZE);
    ks_rebuild_finish(c, &batch, (int32_t)(end - out));
    return KS_OK;
}

static int64_t compact_batch(struct ks_compaction *c, const uint8_t *header, int64_t size) {
    uint64_t count = (uint64_t)count_of(header);
    if (count >= c->end_number - c->number)
        return KS_ERECORD; /* the plan has seen other batches */
    if (c->out_room - c->out_size < (size_t)size)
        return KS_OUTPUT_FULL;
    uint64_t removed = ks_count_marks(&c->plan->marks, c->number + 1, c->number + 1 + count);
    if (removed == 0 && !ks_is_marked(&c->plan->marks, c->number)) {
        memcpy(c->out + c->out_size, header, (size_t)size);
        advance(c, header, size);
    } else if (removed < count) {
        return ks_batch_has(header, KS_CODEC_MASK) ? KS_NEEDS_CODEC : rebuild(c, header, size);
    } else if (ks_is_header_owed(&c->plan->rules, header)) {
        struct ks_rebuild empty = ks_rebuild_start(header);
        ks_rebuild_finish(c, &empty, KS_BATCH_HEADER_SIZE);
    } else {
        advance(c, header, 0);
    }
    return KS_OK;
}

int64_t ks_compact_batches(struct ks_compaction *c, const uint8_t **p, const uint8_t *limit) {
    while (*p < limit) {
        int64_t size = ks_batch_size(*p, limit - *p);
        int64_t status = size < 0 ? size : compact_batch(c, *p, size);
        if (status != KS_OK)
            return status;
        *p += size;
    }
    return KS_OK;
}
