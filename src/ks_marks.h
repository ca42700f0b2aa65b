/* The result of a plan of compaction: one bit for each batch and each record.
 *
 * Bits are indexed by number, because offsets can be very sparse. A batch has one number, and its records
 * have the following ones. A marked record is removed. A marked batch gets a delete horizon, or is removed if
 * it is an empty header. So a segment without a mark does not change.
 */
#ifndef KS_MARKS_H
#define KS_MARKS_H

#include "ks_base.h"

struct ks_marks {
    uint64_t *words;
    uint64_t room; /* in bits */
};

static inline void ks_mark(struct ks_marks *marks, uint64_t number) {
    marks->words[number / 64] |= UINT64_C(1) << number % 64;
}

static inline bool ks_is_marked(const struct ks_marks *marks, uint64_t number) {
    return marks->words[number / 64] >> number % 64 & 1;
}

static inline uint64_t ks_count_marks(const struct ks_marks *marks, uint64_t start, uint64_t end) {
    uint64_t count = 0;
    for (; start < end; start += 64 - start % 64) {
        uint64_t word = marks->words[start / 64] >> start % 64;
        if (end - start < 64)
            word &= (UINT64_C(1) << (end - start)) - 1;
        count += (uint64_t)__builtin_popcountll(word);
    }
    return count;
}

#endif
