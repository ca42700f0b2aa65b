/* Appends to a segment that overwrite zeros at its end (rule zeros-ahead), either with pwrite or by a copy
 * into a mapping (rule mapped-append).
 *
 * The file grows by zeros, to a multiple of KS_TAIL_PIECE. The mapping is the only part of the core with
 * state: the handler of SIGBUS. So only one Cython module may call its functions.
 */
#ifndef KS_TAIL_H
#define KS_TAIL_H

#include <stdbool.h>

#include "ks_base.h"

enum {
    KS_TAIL_PIECE = 128 * 1024,
    /* The first byte of a batch's length during the copy. The batch then seems to end behind the file. */
    KS_TAIL_UNFINISHED = 0x7e
};

/* True if a file whose zeros end at `zeros_end` needs more of them for an append. */
bool ks_tail_needs_zeros(int64_t zeros_end, size_t size, int64_t position);

/* As ks_file_append, for whole batches. `*zeros_end` is the size of a file that ends with zeros, and
 * otherwise 0. If the batches do not fit into the zeros, it adds some with `may_grow`. Without that, or
 * without space for them, it removes the remaining ones and appends as usual. */
int64_t ks_tail_write(int fd, int64_t *zeros_end, bool may_grow, const uint8_t *data, size_t size,
                      int64_t position);

/* A mapping. All zero at first. */
typedef struct {
    uint8_t *window; /* the bytes of the file from `start` to `end`, or NULL */
    int64_t start;
    int64_t end;
} ks_tail;

/* Prepares the process and the descriptor for `ks_tail_append`. Not for several threads at once. */
int64_t ks_tail_prepare(int fd);

/* As ks_file_append, for whole batches. After a fault in the mapping it tries pwrite. */
int64_t ks_tail_append(ks_tail *tail, int fd, const uint8_t *data, size_t size, int64_t position);

/* Leaves the file as it is. */
void ks_tail_unmap(ks_tail *tail);

#endif
