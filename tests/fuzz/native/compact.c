/* Compaction: the last record of each key stays and no other, whatever the size of the map is. Any bytes
 * are refused or become valid batches.
 *
 * Input: a byte each for the slots of the map, its pieces, the first dirty offset and the mode. Then a pair
 * of (key, flags) for each record. In an odd mode the second half of the pairs are (distance, bits) of
 * damage.
 */
#include "fuzz.h"
#include "ks_compact.h"
#include "ks_crc32c.h"
#include "ks_record.h"

enum { MOST = 512, MOST_PIECES = 4, NOW = 1000, ABORTING_PRODUCER = 3, NO_KEY = 255 };
enum flag { NEW_BATCH = 1, TOMBSTONE = 2, EXPIRED = 4, MARKER = 8, PRODUCER_SHIFT = 6 };

/* `key` is -1 for a marker. `counts` is false for a record that is aborted. */
struct fact {
    int key;
    bool counts, is_expired;
};

struct scratch {
    struct ks_key keys[MOST_PIECES][8 * MOST];
    size_t dirty[MOST_PIECES], all[MOST_PIECES];
    uint32_t pieces;
};

static uint8_t *build(uint8_t *p, const uint8_t *pairs, size_t count, struct fact *facts) {
    for (size_t i = 0; i < count;) {
        int flags = pairs[2 * i + 1], producer = flags >> PRODUCER_SHIFT;
        bool is_marker = producer > 0 && (flags & MARKER);
        struct ks_batch_header header = {.base_offset = (int64_t)i, .producer_id = producer};
        header.attributes = (int16_t)((producer ? KS_TRANSACTIONAL : 0) | (is_marker ? KS_CONTROL : 0) |
                                      (flags & EXPIRED ? KS_DELETE_HORIZON : 0));
        uint8_t *end = p + KS_BATCH_HEADER_SIZE;
        do {
            uint8_t key[9] = {[8] = pairs[2 * i]};
            int32_t key_size = key[8] == NO_KEY && !is_marker ? -1 : 9;
            int32_t value_size = pairs[2 * i + 1] & TOMBSTONE ? -1 : 1;
            int64_t body = ks_record_body_size(0, header.count, key_size, value_size, 0, 0);
            end = ks_record_write(end, (int32_t)body, 0, header.count, key, key_size, key, value_size, 0);
            facts[i++] = (struct fact){is_marker ? -1 : key[8], producer != ABORTING_PRODUCER,
                                       value_size < 0 && (flags & EXPIRED)};
            header.last_offset_delta = header.count++;
        } while (i < count && !is_marker && !(pairs[2 * i + 1] & NEW_BATCH));
        ks_batch_write_header(p, (int32_t)(end - p), &header);
        p = end;
    }
    return p;
}

/* Writes the CRCs after the damage, so that it reaches the code behind their check. */
static void seal(uint8_t *p, const uint8_t *limit) {
    for (int64_t size; (size = ks_batch_size(p, limit - p)) > 0; p += size)
        ks_store32(p + KS_BATCH_CRC,
                   (int32_t)ks_crc32c(0, p + KS_BATCH_ATTRIBUTES, (size_t)size - KS_BATCH_ATTRIBUTES));
}

static bool is_valid(const uint8_t *p, size_t size) {
    const uint8_t *limit = p + size;
    int64_t next_offset = 0;
    return ks_check_batches(&p, limit, &next_offset, INT64_MAX) == KS_OK && p == limit;
}

static void spill(struct ks_key_map *map, struct scratch *scratch) {
    for (uint32_t i = 0; i < scratch->pieces; i++) {
        size_t count =
            ks_key_map_piece(map, i, scratch->pieces, (uint8_t *)&scratch->keys[i][scratch->all[i]]);
        scratch->all[i] += count;
        map->size -= (uint32_t)count;
    }
    PROMISE(map->size == 0);
    memset(map->entries, 0, map->slots * sizeof *map->entries);
}

/* False if a batch is refused. */
static bool read_part(struct ks_plan *plan, struct scratch *scratch, const uint8_t *p, const uint8_t *limit) {
    plan->number = 0;
    while (ks_plan_batches(plan, &p, limit) == KS_OK) {
        if (p == limit) {
            spill(&plan->map, scratch);
            return true;
        }
        const uint8_t *records = p + KS_BATCH_HEADER_SIZE, *end = p + ks_batch_size(p, limit - p);
        if (plan->number + (uint32_t)ks_load32(p + KS_BATCH_COUNT) >= plan->marks.room)
            return false;
        int64_t status = ks_plan_batch(plan, p);
        while (plan->unread > 0 && (status = ks_plan_records(plan, p, &records, end)) == KS_MAP_FULL)
            spill(&plan->map, scratch);
        if (status != KS_OK || plan->unread > 0)
            return false;
        p = end;
    }
    return false;
}

static void merge(struct ks_plan *plan, const struct scratch *scratch, uint32_t i, struct ks_share share) {
    const uint8_t *dirty = (const uint8_t *)scratch->keys[i];
    const uint8_t *clean = dirty + scratch->dirty[i] * sizeof(struct ks_key);
    const uint8_t *end = dirty + scratch->all[i] * sizeof(struct ks_key);
    memset(plan->map.entries, 0, plan->map.slots * sizeof(struct ks_key));
    plan->map.size = 0;
    if (ks_key_map_merge(&plan->map, &plan->marks, dirty, clean, share, false) == 1) {
        PROMISE(ks_key_map_merge(&plan->map, &plan->marks, clean, end, share, true) == 1);
        return;
    }
    merge(plan, scratch, i, (struct ks_share){2 * share.mask + 1, share.value});
    merge(plan, scratch, i, (struct ks_share){2 * share.mask + 1, share.value + share.mask + 1});
}

static bool make_plan(struct ks_plan *plan, uint32_t pieces, const uint8_t *p, const uint8_t *limit) {
    static struct scratch scratch;
    scratch.pieces = pieces;
    memset(scratch.all, 0, sizeof scratch.all);
    if (!read_part(plan, &scratch, p, limit))
        return false;
    memcpy(scratch.dirty, scratch.all, sizeof scratch.all);
    plan->end_offset = plan->start_offset;
    plan->start_offset = 0;
    plan->is_first = true;
    if (!read_part(plan, &scratch, p, limit))
        return false;
    plan->map.order = KS_BY_MERGE;
    for (uint32_t i = 0; i < pieces; i++)
        merge(plan, &scratch, i, (struct ks_share){0, 0});
    return true;
}

/* The output grows in small steps, so that a write beyond its room is seen. */
static int64_t copy(struct ks_compaction *c, const uint8_t *p, const uint8_t *limit) {
    int64_t status;
    do {
        c->out = realloc(c->out, c->out_room += 50 + c->out_room / 4);
        PROMISE(c->out != nullptr);
    } while ((status = ks_compact_batches(c, &p, limit)) == KS_OUTPUT_FULL);
    return status;
}

static void compare(const struct ks_compaction *c, const struct fact *facts, size_t count, size_t dirty) {
    bool is_kept[MOST] = {0};
    size_t last[NO_KEY + 1] = {0};
    for (const uint8_t *p = c->out, *limit = p + c->out_size; p < limit;) {
        const uint8_t *header = p, *end = p + ks_batch_size(p, limit - p);
        struct ks_record record;
        for (p += KS_BATCH_HEADER_SIZE; p < end; p = record.end) {
            PROMISE(ks_record_read(p, end, &record) != nullptr);
            is_kept[ks_load64(header) + record.offset_delta] = true;
        }
    }
    for (size_t i = 0; i < count; i++)
        if (facts[i].key >= 0 && facts[i].counts)
            last[facts[i].key] = i;
    for (size_t i = 0; i < count; i++) {
        if (facts[i].key < 0)
            PROMISE(is_kept[i] || i < dirty);
        else if (facts[i].key == NO_KEY)
            PROMISE(is_kept[i] == facts[i].counts);
        else if (facts[i].counts && last[facts[i].key] == i)
            PROMISE(is_kept[i] == !(facts[i].is_expired && i < dirty));
        else /* a clean part is trusted to have each key once */
            PROMISE(!is_kept[i] || (facts[i].counts && last[facts[i].key] < dirty));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static uint8_t built[MOST * 100];
    if (size < 8 || size > 2 * MOST)
        return 0;
    struct fact facts[MOST];
    size_t pairs = (size - 4) / 2, count = data[3] & 1 ? pairs / 2 : pairs;
    size_t log_size = (size_t)(build(built, data + 4, count, facts) - built);
    for (size_t i = count, place = 0; i < pairs; i++)
        built[(place += data[4 + 2 * i]) % log_size] ^= data[5 + 2 * i];
    uint8_t *log = malloc(log_size);
    PROMISE(log != nullptr);
    memcpy(log, built, log_size);
    seal(log, log + log_size);

    uint64_t words[4 * MOST / 64] = {0};
    int64_t open[2 * MOST];
    struct ks_last_batch last[] = {{1, data[3], 0}, {2, -1, 0}};
    struct ks_aborted aborted = {ABORTING_PRODUCER, 0, (int64_t)count - 1, false};
    struct ks_tally tally = {0};
    uint32_t slots = 3u + data[0];
    struct ks_plan plan = {
        .rules = {0, NOW, INT64_MAX, data[2], (int64_t)count - 1, last, 2, &aborted, 1},
        .marks = {words, 4 * MOST},
        .map = {calloc(slots, sizeof(struct ks_key)), slots, slots - 1, 0, KS_BY_PIECE},
        .start_offset = data[2],
        .end_offset = INT64_MAX,
        .open = open,
        .open_room = 2 * MOST,
        .tally = &tally,
    };
    bool is_planned = make_plan(&plan, 1u + data[1] % MOST_PIECES, log, log + log_size);
    struct ks_compaction c = {.plan = &plan, .end_number = plan.number};
    bool is_copied = is_planned && copy(&c, log, log + log_size) == KS_OK;
    PROMISE(!is_valid(log, log_size) || !is_copied || is_valid(c.out, c.out_size));
    if (count == pairs) {
        PROMISE(is_copied && c.number == c.end_number);
        compare(&c, facts, count, data[2]);
    }
    free(c.out);
    free(plan.map.entries);
    free(log);
    return 0;
}
