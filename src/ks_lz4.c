#include "ks_lz4.h"

#include <string.h>

#include "ks_base.h"

/* The magic, independent blocks without checksums, blocks of 64 KiB, and the checksum of this header. */
static const uint8_t HEADER[KS_LZ4_HEADER_SIZE] = {0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82};
static const uint8_t END_MARK[4] = {0};

enum { FLAGS_POSITION = 4, CONTENT_SIZE_BYTES = 8, CHECKSUM_BYTES = 4 };
enum { HAS_DICTIONARY_ID = 0x01, HAS_CONTENT_SIZE = 0x08, HAS_BLOCK_CHECKSUMS = 0x10 };

struct block {
    const uint8_t *data;
    int size;
    bool is_compressed;
};

static bool starts_with(const uint8_t *p, const uint8_t *limit, const uint8_t *bytes, size_t size) {
    return (size_t)(limit - p) >= size && memcmp(p, bytes, size) == 0;
}

/* The block whose size field is at `p`. Its data may lie beyond the input. */
static struct block block_at(const uint8_t *p) {
    return (struct block){
        .data = p + 4,
        .size = p[0] | p[1] << 8 | p[2] << 16 | (p[3] & 0x7f) << 24,
        .is_compressed = p[3] < 0x80,
    };
}

/* Returns the end of the block at `p`, or nullptr if there is no valid one. */
static const uint8_t *find_block(const uint8_t *p, const uint8_t *limit, struct block *block) {
    if (limit - p < 4)
        return nullptr;
    *block = block_at(p);
    if (block->size == 0 || block->size > KS_LZ4_BLOCK_SIZE || block->size > limit - block->data)
        return nullptr;
    return block->data + block->size;
}

/* Returns the size of the content, which is not positive for damaged data. */
static int decode_block(ks_lz4_decoder decode, const struct block *block, uint8_t *out) {
    if (block->is_compressed)
        return decode((const char *)block->data, (char *)out, block->size, KS_LZ4_BLOCK_SIZE);
    memcpy(out, block->data, (size_t)block->size);
    return block->size;
}

bool ks_lz4_open(struct ks_lz4_frame *frame, ks_lz4_decoder decode, const uint8_t *p, const uint8_t *limit) {
    struct block block;
    if (decode == nullptr || !starts_with(p, limit, HEADER, sizeof HEADER))
        return false;
    p += sizeof HEADER;
    *frame = (struct ks_lz4_frame){.decode = decode, .p = p, .limit = limit};
    for (; !starts_with(p, limit, END_MARK, sizeof END_MARK); frame->blocks_left++)
        if ((p = find_block(p, limit, &block)) == nullptr)
            return false;
    return frame->blocks_left > 0;
}

int64_t ks_lz4_read(struct ks_lz4_frame *frame, uint8_t *out, int64_t count) {
    const uint8_t *p = frame->p;
    int64_t total = 0;
    for (int64_t number = 1; number <= count; number++) {
        struct block block;
        /* Another thread may have changed the buffer since ks_lz4_open. */
        if ((p = find_block(p, frame->limit, &block)) == nullptr)
            return 0;
        int size = decode_block(frame->decode, &block, out + total);
        if (size <= 0 || (size < KS_LZ4_BLOCK_SIZE && number < frame->blocks_left))
            return 0;
        total += size;
    }
    frame->p = p;
    frame->blocks_left -= count;
    return total;
}

bool ks_lz4_feed(struct ks_lz4_frame *frame, struct ks_records_walk *walk, uint8_t *buffer,
                 int64_t max_bytes) {
    struct ks_records_walk own = *walk;
    if ((frame->blocks_left - 1) * KS_LZ4_BLOCK_SIZE >= max_bytes)
        return false;
    while (frame->blocks_left > 0) {
        int64_t size = ks_lz4_read(frame, buffer, 1);
        if (size == 0 || ks_records_feed(&own, buffer, buffer + size) != KS_OK || own.size > max_bytes)
            return false;
    }
    *walk = own;
    return true;
}

const char *ks_lz4_java_fault(const uint8_t *p, const uint8_t *limit) {
    if (limit - p < KS_LZ4_HEADER_SIZE)
        return nullptr;
    uint8_t flags = p[FLAGS_POSITION];
    if (flags & HAS_DICTIONARY_ID)
        return "a dictionary id";
    bool has_java_stopped = false;
    int64_t position = KS_LZ4_HEADER_SIZE + (flags & HAS_CONTENT_SIZE ? CONTENT_SIZE_BYTES : 0);
    while (limit - p - position >= 4 && !starts_with(p + position, limit, END_MARK, sizeof END_MARK)) {
        struct block block = block_at(p + position);
        /* A compressed block without content is a single token. */
        if (block.size == (block.is_compressed ? 1 : 0))
            has_java_stopped = true;
        else if (has_java_stopped)
            return "an empty block before its last data";
        position += 4 + (int64_t)block.size + (flags & HAS_BLOCK_CHECKSUMS ? CHECKSUM_BYTES : 0);
    }
    return nullptr;
}
