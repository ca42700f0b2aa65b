#include "ks_zstd.h"

#include "ks_base.h"

int64_t ks_zstd_feed(struct ks_zstd_decoder *decoder, const uint8_t *p, const uint8_t *limit,
                     struct ks_records_walk *walk, int64_t max_bytes) {
    struct ks_records_walk own = *walk;
    struct ks_zstd_range in = {p, (size_t)(limit - p), 0};
    size_t result;
    do {
        struct ks_zstd_range out = {decoder->buffer, sizeof decoder->buffer, 0};
        result = decoder->library->decode(decoder->context, &out, &in);
        if (decoder->library->is_error(result) || (result != 0 && out.position == 0))
            return -1;
        if (ks_records_feed(&own, decoder->buffer, decoder->buffer + out.position) != KS_OK)
            return -1;
        if (own.size > max_bytes)
            return own.size;
    } while (result != 0);
    if (in.position < in.size)
        return -1;
    *walk = own;
    return own.size;
}
