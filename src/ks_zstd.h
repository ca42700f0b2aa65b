/* Checks the records in a zstd frame through the library's streaming decoder, in one call that needs no GIL.
 *
 * The decoder for whole frames would be faster, but it accepts frames that the streams of consumers refuse.
 */
#ifndef KS_ZSTD_H
#define KS_ZSTD_H

#include "ks_check.h"

enum { KS_ZSTD_BUFFER_SIZE = 64 * 1024 };

/* ZSTD_inBuffer and ZSTD_outBuffer of zstd.h, which are stable since version 1.0. */
struct ks_zstd_range {
    const void *data;
    size_t size;
    size_t position;
};

/* ZSTD_createDCtx, ZSTD_freeDCtx, ZSTD_decompressStream and ZSTD_isError. */
struct ks_zstd_library {
    void *(*create)(void);
    size_t (*destroy)(void *context);
    size_t (*decode)(void *context, struct ks_zstd_range *out, struct ks_zstd_range *in);
    unsigned (*is_error)(size_t result);
};

struct ks_zstd_decoder {
    const struct ks_zstd_library *library;
    void *context;
    uint8_t buffer[KS_ZSTD_BUFFER_SIZE];
};

/* Feeds the frame that fills [p, limit) to a walk, and returns the size of its content. It stops early with a
 * size above `max_bytes`, or with -1 for any fault. The walk is then unchanged, and the context is unusable.
 */
int64_t ks_zstd_feed(struct ks_zstd_decoder *decoder, const uint8_t *p, const uint8_t *limit,
                     struct ks_records_walk *walk, int64_t max_bytes);

#endif
