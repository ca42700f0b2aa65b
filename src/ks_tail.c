#include "ks_tail.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ks_system.h"

#include "ks_batch.h"
#include "ks_file.h"

/* Readers would take fewer zeros than a header for the start of a batch. */
static int64_t wanted_end_of(size_t size, int64_t position) {
    return position + (int64_t)size + KS_BATCH_HEADER_SIZE;
}

/* Extends a file that ends at `end` to at least `wanted_end`. Returns its new size, or -errno. */
static int64_t add_zeros(int fd, int64_t end, int64_t wanted_end) {
    static uint8_t zeros[KS_TAIL_PIECE];
    while (end < wanted_end) {
        int64_t written = ks_file_append(fd, zeros, (size_t)(KS_TAIL_PIECE - end % KS_TAIL_PIECE), end);
        if (written < 0)
            return written;
        end += written;
    }
    return end;
}

static bool is_shortage(int64_t status) {
    return status == -ENOSPC || status == -EDQUOT || status == -EFBIG || status == -ENOMEM;
}

/* The size of the file, or -errno. */
static int64_t size_of(int fd) {
    struct stat status;
    return ks_file_status(fd, &status) == 0 ? status.st_size : -errno;
}

/* Removes the zeros after `failure`, or with KS_OK. The batches may fit where the zeros did not.
 *
 * A truncation needs space if the last block is shared with a copy, as after `cp` on XFS. The zeros then stay
 * for a later attempt. If they cannot be removed for another reason, the directory fails. */
static int64_t append_without_zeros(int fd, int64_t failure, const uint8_t *data, size_t size,
                                    int64_t position) {
    int64_t status = ks_file_truncate(fd, position);
    if (status != KS_OK)
        return is_shortage(status) ? status : -EIO;
    return failure == KS_OK || is_shortage(failure) ? ks_file_append(fd, data, size, position) : failure;
}

/* A read may overlap a write, and a kill may end a write half-way. So the first write begins with the
 * unfinished length, and the last one ends with the right length. Other processes, and the recovery after a
 * kill, then find zeros, a batch that the file's end cuts, or all. The missing base offset tells an
 * unfinished length from a damaged one, so it follows the data. */
static int64_t overwrite_zeros(int fd, const uint8_t *data, size_t size, int64_t position) {
    uint8_t start[8192];
    size_t copied = size < sizeof start ? size : sizeof start;
    memcpy(start, data, copied);
    start[KS_BATCH_LENGTH] = KS_TAIL_UNFINISHED;
    int64_t status =
        ks_file_append(fd, start + KS_BATCH_LENGTH, copied - KS_BATCH_LENGTH, position + KS_BATCH_LENGTH);
    if (status >= 0)
        status = ks_file_append(fd, data + copied, size - copied, position + (int64_t)copied);
    if (status >= 0)
        status = ks_file_append(fd, data, KS_BATCH_LENGTH + 1, position);
    return status < 0 ? status : (int64_t)size;
}

bool ks_tail_needs_zeros(int64_t zeros_end, size_t size, int64_t position) {
    return wanted_end_of(size, position) > zeros_end;
}

/* As `append_without_zeros`. A failed write may have left a part of its batches behind `position`. So if the
 * file is still longer, only its first zero counts, and the next append writes the others again. */
static int64_t give_up_zeros(int fd, int64_t *zeros_end, int64_t failure, const uint8_t *data, size_t size,
                             int64_t position) {
    int64_t status = append_without_zeros(fd, failure, data, size, position);
    if (is_shortage(status) && size_of(fd) != position)
        *zeros_end = position + 1;
    return status;
}

int64_t ks_tail_write(int fd, int64_t *zeros_end, bool may_grow, const uint8_t *data, size_t size,
                      int64_t position) {
    int64_t end = *zeros_end, wanted_end = wanted_end_of(size, position);
    if (size < KS_BATCH_HEADER_SIZE)
        return -EINVAL;
    *zeros_end = 0;
    if (wanted_end > end) {
        /* Kafka refuses a segment of 2 GiB. */
        if (!may_grow || wanted_end > INT32_MAX - KS_TAIL_PIECE)
            return end ? give_up_zeros(fd, zeros_end, KS_OK, data, size, position)
                       : ks_file_append(fd, data, size, position);
        end = add_zeros(fd, end ? end : position, wanted_end);
    }
    int64_t status = end < 0 ? end : overwrite_zeros(fd, data, size, position);
    if (status < 0)
        return give_up_zeros(fd, zeros_end, status, data, size, position);
    *zeros_end = end;
    return status;
}
