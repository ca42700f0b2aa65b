/* Follows the blocks of the lz4 frames that Java, librdkafka and kstore write, so that the library's block
 * decoder can run without the GIL and without a copy.
 *
 *   frame   04 22 4d 18 60 40 82, blocks, 00 00 00 00
 *   block   uint32 little-endian: the size, with the top bit set if the data is not compressed; the data
 *
 * Each block but the last has KS_LZ4_BLOCK_SIZE bytes of content. A refusal is not a verdict: the caller then
 * asks the library's frame reader, which knows all other frames and names the errors.
 */
#ifndef KS_LZ4_H
#define KS_LZ4_H

#include "ks_check.h"

enum { KS_LZ4_HEADER_SIZE = 7, KS_LZ4_BLOCK_SIZE = 64 * 1024 };

/* LZ4_decompress_safe of the library. */
typedef int (*ks_lz4_decoder)(const char *in, char *out, int size, int capacity);

struct ks_lz4_frame {
    ks_lz4_decoder decode;
    const uint8_t *p; /* the next block */
    const uint8_t *limit;
    int64_t blocks_left;
};

/* False if `decode` is nullptr, or if the header or the sizes of the blocks are not those of such a frame. */
bool ks_lz4_open(struct ks_lz4_frame *frame, ks_lz4_decoder decode, const uint8_t *p, const uint8_t *limit);

/* Decodes `count` of the remaining blocks into `out`, which has KS_LZ4_BLOCK_SIZE bytes for each. Returns the
 * size of their content. After a refusal it returns 0, and the frame is unchanged. */
int64_t ks_lz4_read(struct ks_lz4_frame *frame, uint8_t *out, int64_t count);

/* Feeds the remaining blocks to a walk, through a `buffer` of KS_LZ4_BLOCK_SIZE bytes. False after a refusal,
 * an invalid record or more than `max_bytes`; the walk is then unchanged. */
bool ks_lz4_feed(struct ks_lz4_frame *frame, struct ks_records_walk *walk, uint8_t *buffer,
                 int64_t max_bytes);

/* Why Java's decoder would lose records of a frame that the library reads, or nullptr if it would not. It
 * follows an older version of the format, and stops at the first block without content
 * (Lz4BlockInputStream.java). */
const char *ks_lz4_java_fault(const uint8_t *p, const uint8_t *limit);

#endif
