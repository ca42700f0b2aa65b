/* The number of the last record of each key, 20 bytes a key. A record that is displaced gets a mark.
 *
 *   | hash of the key, 120 bits | number + 1, 40 bits |          0 in the last field: a free slot
 *
 * As Kafka's map (SkimpyOffsetMap.java) it takes equal hashes for equal keys. The hash is SipHash-2-4 with a
 * secret, because collisions of Kafka's MD5 are easy to make: two keys of a hostile producer would count as
 * one. Slots are probed one after the other, because the next ones lie in the same cache line.
 *
 * A full map is written out in pieces by hash. The same piece of all such maps is later merged in one map.
 */
#ifndef KS_KEY_MAP_H
#define KS_KEY_MAP_H

#include "ks_marks.h"

enum { KS_SECRET_SIZE = 16, KS_NUMBER_BITS = 40 };

/* SipHash-2-4 with 128 bits of output (Aumasson and Bernstein), the low half in out[0]. */
void ks_siphash128(const uint8_t *key, const uint8_t *p, size_t size, uint64_t *out);

/* The uses of the words of a hash. They differ, because all keys of a piece have a similar first word. */
enum ks_hash_word { KS_BY_PIECE, KS_BY_MERGE, KS_BY_SHARE };

struct ks_key {
    uint32_t hash[4]; /* the low byte of the last word is the high byte of the number */
    uint32_t number;
};

struct ks_key_map {
    struct ks_key *entries; /* `slots` of them, all zero at first */
    uint32_t slots;
    uint32_t limit; /* how many keys may come in; below `slots`, or a search would not end */
    uint32_t size;
    enum ks_hash_word order; /* the word that chooses the slot */
};

struct ks_key ks_key_of(const uint8_t *secret, const uint8_t *p, size_t size, uint64_t number);

void ks_key_map_prefetch(const struct ks_key_map *map, const struct ks_key *key);

/* Stores a record that is later than all in the map. False, with nothing done, if a new key finds no room. */
bool ks_key_map_put(struct ks_key_map *map, struct ks_marks *marks, const struct ks_key *key);

/* Marks a record that is earlier than all in the map, if the map has its key. */
void ks_key_map_look_up(const struct ks_key_map *map, struct ks_marks *marks, const struct ks_key *key);

/* Copies one of `pieces` pieces of a map in the order KS_BY_PIECE, or only counts it if `out` is nullptr.
 * Returns the number of its keys. */
size_t ks_key_map_piece(const struct ks_key_map *map, uint32_t piece, uint32_t pieces, uint8_t *out);

/* The keys whose word KS_BY_SHARE has `value` in the bits of `mask`, for a piece that is too large. */
struct ks_share {
    uint32_t mask;
    uint32_t value;
};

/* Puts, or looks up, a share of the piece [p, limit). 1, 0 if the map is full, or KS_ECORRUPT. */
int64_t ks_key_map_merge(struct ks_key_map *map, struct ks_marks *marks, const uint8_t *p,
                         const uint8_t *limit, struct ks_share share, bool only_looks_up);

#endif
