/* Appends to a segment that overwrite zeros at its end (rule zeros-ahead).
 *
 * The file grows by zeros, to a multiple of KS_TAIL_PIECE.
 */
#ifndef KS_TAIL_H
#define KS_TAIL_H

#include "ks_base.h"

enum {
    KS_TAIL_PIECE = 128 * 1024,
    /* The first byte of a batch's length during the write. The batch then seems to end behind the file. */
    KS_TAIL_UNFINISHED = 0x7e
};

/* True if a file whose zeros end at `zeros_end` needs more of them for an append. */
bool ks_tail_needs_zeros(int64_t zeros_end, size_t size, int64_t position);

/* As ks_file_append, for whole batches. `*zeros_end` is the size of a file that ends with zeros, and
 * otherwise 0. If the batches do not fit into the zeros, it adds some with `may_grow`. Without that, or
 * without space for them, it removes the remaining ones and appends as usual. */
int64_t ks_tail_write(int fd, int64_t *zeros_end, bool may_grow, const uint8_t *data, size_t size,
                      int64_t position);

#endif
