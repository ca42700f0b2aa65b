#include "ks_key_map.h"

#include <string.h>

static inline uint64_t load_little_endian(const uint8_t *p) {
    uint64_t x;
    memcpy(&x, p, sizeof x);
#if __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__
    x = __builtin_bswap64(x);
#endif
    return x;
}

static inline uint64_t rotate(uint64_t x, unsigned bits) {
    return x << bits | x >> (64 - bits);
}

static inline void sip_rounds(uint64_t *v, int rounds) {
    for (int i = 0; i < rounds; i++) {
        v[0] += v[1];
        v[1] = rotate(v[1], 13) ^ v[0];
        v[0] = rotate(v[0], 32);
        v[2] += v[3];
        v[3] = rotate(v[3], 16) ^ v[2];
        v[0] += v[3];
        v[3] = rotate(v[3], 21) ^ v[0];
        v[2] += v[1];
        v[1] = rotate(v[1], 17) ^ v[2];
        v[2] = rotate(v[2], 32);
    }
}

void ks_siphash128(const uint8_t *key, const uint8_t *p, size_t size, uint64_t *out) {
    uint64_t k0 = load_little_endian(key);
    uint64_t k1 = load_little_endian(key + 8);
    uint64_t v[4] = {k0 ^ 0x736f6d6570736575, k1 ^ 0x646f72616e646f6d ^ 0xee, k0 ^ 0x6c7967656e657261,
                     k1 ^ 0x7465646279746573};
    const uint8_t *end = p + size / 8 * 8;
    for (; p < end; p += 8) {
        uint64_t word = load_little_endian(p);
        v[3] ^= word;
        sip_rounds(v, 2);
        v[0] ^= word;
    }
    uint64_t last = (uint64_t)size << 56;
    for (size_t i = 0; i < size % 8; i++)
        last |= (uint64_t)p[i] << 8 * i;
    v[3] ^= last;
    sip_rounds(v, 2);
    v[0] ^= last;
    v[2] ^= 0xee;
    sip_rounds(v, 4);
    out[0] = v[0] ^ v[1] ^ v[2] ^ v[3];
    v[1] ^= 0xdd;
    sip_rounds(v, 4);
    out[1] = v[0] ^ v[1] ^ v[2] ^ v[3];
}

struct ks_key ks_key_of(const uint8_t *secret, const uint8_t *p, size_t size, uint64_t number) {
    uint64_t hash[2];
    struct ks_key key;
    ks_siphash128(secret, p, size, hash);
    memcpy(key.hash, hash, sizeof hash);
    key.hash[3] = key.hash[3] << 8 | (uint8_t)((number + 1) >> 32);
    key.number = (uint32_t)(number + 1);
    return key;
}

static inline uint64_t number_of(const struct ks_key *key) {
    return ((uint64_t)(key->hash[3] & 0xff) << 32 | key->number) - 1;
}

static inline bool is_free(const struct ks_key *entry) {
    return number_of(entry) == UINT64_MAX;
}

static inline bool is_same_key(const struct ks_key *a, const struct ks_key *b) {
    return memcmp(a->hash, b->hash, 3 * sizeof a->hash[0]) == 0 && a->hash[3] >> 8 == b->hash[3] >> 8;
}

/* The upper half of a product spreads the words over `count` places in their order, without a division. */
static inline uint32_t spread(uint32_t word, uint32_t count) {
    return (uint32_t)((uint64_t)word * count >> 32);
}

/* The slot of a key, or the free one where it would go. */
static inline struct ks_key *find(const struct ks_key_map *map, const struct ks_key *key) {
    uint32_t slot = spread(key->hash[map->order], map->slots);
    while (!is_free(&map->entries[slot]) && !is_same_key(&map->entries[slot], key))
        slot = slot + 1 == map->slots ? 0 : slot + 1;
    return &map->entries[slot];
}

void ks_key_map_prefetch(const struct ks_key_map *map, const struct ks_key *key) {
    enum { SLOTS_IN_CACHE_LINE = 3 };
    uint32_t slot = spread(key->hash[map->order], map->slots);
    __builtin_prefetch(&map->entries[slot]);
    if (map->slots - slot > SLOTS_IN_CACHE_LINE)
        __builtin_prefetch(&map->entries[slot + SLOTS_IN_CACHE_LINE]);
}

bool ks_key_map_put(struct ks_key_map *map, struct ks_marks *marks, const struct ks_key *key) {
    struct ks_key *entry = find(map, key);
    if (!is_free(entry))
        ks_mark(marks, number_of(entry));
    else if (map->size < map->limit)
        map->size++;
    else
        return false;
    *entry = *key;
    return true;
}

void ks_key_map_look_up(const struct ks_key_map *map, struct ks_marks *marks, const struct ks_key *key) {
    if (!is_free(find(map, key)))
        ks_mark(marks, number_of(key));
}

size_t ks_key_map_piece(const struct ks_key_map *map, uint32_t piece, uint32_t pieces, uint8_t *out) {
    uint64_t first = (uint64_t)piece * map->slots / pieces;
    uint64_t last = ((uint64_t)piece + 1) * map->slots / pieces;
    size_t count = 0;
    for (uint64_t slot = first; slot < first + map->slots; slot++) {
        const struct ks_key *entry = &map->entries[slot < map->slots ? slot : slot - map->slots];
        if (slot >= last && is_free(entry))
            break; /* probing has moved no key of the piece beyond a free slot */
        if (is_free(entry) || spread(entry->hash[KS_BY_PIECE], pieces) != piece)
            continue;
        if (out != nullptr)
            memcpy(out + count * sizeof *entry, entry, sizeof *entry);
        count++;
    }
    return count;
}

int64_t ks_key_map_merge(struct ks_key_map *map, struct ks_marks *marks, const uint8_t *p,
                         const uint8_t *limit, struct ks_share share, bool only_looks_up) {
    enum { PREFETCH_AHEAD = 16 * sizeof(struct ks_key) };
    struct ks_key key;
    if ((size_t)(limit - p) % sizeof key != 0)
        return KS_ECORRUPT;
    for (; p < limit; p += sizeof key) {
        if (limit - p > PREFETCH_AHEAD) {
            memcpy(&key, p + PREFETCH_AHEAD, sizeof key);
            ks_key_map_prefetch(map, &key);
        }
        memcpy(&key, p, sizeof key);
        if (number_of(&key) >= marks->room)
            return KS_ECORRUPT;
        if ((key.hash[KS_BY_SHARE] & share.mask) != share.value)
            continue;
        if (only_looks_up)
            ks_key_map_look_up(map, marks, &key);
        else if (!ks_key_map_put(map, marks, &key))
            return 0;
    }
    return 1;
}
