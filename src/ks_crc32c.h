/* CRC32C (Castagnoli; RFC 3720, B.4), the checksum of record batches.
 *
 * `before` is the CRC of the preceding bytes, or 0 if there are none. All functions return the same values as
 * the Python package crc32c.
 */
#ifndef KS_CRC32C_H
#define KS_CRC32C_H

#include <stddef.h>
#include <stdint.h>

/* From this size on the package is the better choice, although it needs a Python call. On x86-64 it is about
 * as fast as ks_crc32c, and releases the GIL. */
#if defined(__x86_64__)
enum { KS_CRC_PACKAGE_SIZE = 32 * 1024 };
#else
enum { KS_CRC_PACKAGE_SIZE = 1024 };
#endif

/* Uses the CRC instructions of x86-64 (SSE 4.2) or arm64 if this CPU has them, and a table otherwise. */
uint32_t ks_crc32c(uint32_t before, const uint8_t *p, size_t size);

bool ks_crc32c_has_instructions(void);

uint32_t ks_crc32c_by_table(uint32_t before, const uint8_t *p, size_t size);

#endif
