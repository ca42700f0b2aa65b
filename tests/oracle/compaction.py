"""A slow reference for the compaction of uncompressed batches (MemoryRecords.filterTo, Cleaner.shouldRetainRecord), and
SipHash from its paper.
"""

from dataclasses import replace

from kstore.log.cleaner.cleaning.sources import Rules
from tests.oracle.record_batch import OracleBatch, OracleRecord, records, write_records

LOG_APPEND_TIME, TRANSACTIONAL, CONTROL, DELETE_HORIZON = 0x08, 0x10, 0x20, 0x40


def is_owed(batch: OracleBatch, rules: Rules) -> bool:
    for producer_id, last_offset, epoch in rules.last_batches:
        is_last_marker = last_offset < 0 and batch.attributes & CONTROL and batch.producer_epoch == epoch
        if producer_id == batch.producer_id and (batch.last_offset == last_offset or is_last_marker):
            return True
    return batch.last_offset == rules.round_last_offset


def is_aborted(batch: OracleBatch, rules: Rules) -> bool:
    return bool(batch.attributes & TRANSACTIONAL) and any(
        txn.producer_id == batch.producer_id and txn.first_offset <= batch.last_offset <= txn.last_offset
        for txn in rules.aborted
    )


def compact(log: list[OracleBatch], rules: Rules, dirty_offset: int, end_offset: int) -> list[OracleBatch]:
    last = {
        record.key: record.offset
        for batch in log
        if not batch.attributes & CONTROL and not is_aborted(batch, rules)
        for record in records(batch, batch.payload)
        if record.offset < end_offset
    }
    result, has_data = [], set()
    for batch in log:
        kept, needs_horizon = [], False
        if batch.attributes & (TRANSACTIONAL | CONTROL) == TRANSACTIONAL:
            has_data.add(batch.producer_id)
        for record in records(batch, batch.payload):
            if record.offset >= end_offset:
                expires = False
            elif batch.attributes & CONTROL:
                expires = not log[0].base_offset < dirty_offset <= record.offset and batch.producer_id not in has_data
                has_data.discard(batch.producer_id)
            elif record.offset < rules.log_start_offset or is_aborted(batch, rules):
                continue
            elif record.key is None:
                expires = False
            elif last.get(record.key) != record.offset:
                continue
            else:
                expires = record.value is None
            if not batch.attributes & DELETE_HORIZON:
                needs_horizon |= expires
            elif batch.attributes & CONTROL and is_owed(batch, rules):
                pass
            elif expires and batch.base_timestamp <= rules.now_ms and record.offset < rules.expiry_end_offset:
                continue
            kept.append(record)
        if kept or is_owed(batch, rules) or batch.base_offset >= end_offset:
            result.append(rebuilt(batch, kept, rules.new_horizon if needs_horizon else None))
    return result


def rebuilt(batch: OracleBatch, kept: list[OracleRecord], horizon: int | None) -> OracleBatch:
    if len(kept) == batch.count and horizon is None:
        return batch
    if not kept:
        attributes = batch.attributes & (LOG_APPEND_TIME | TRANSACTIONAL | CONTROL)
        return replace(batch, attributes=attributes, base_timestamp=-1, count=0, payload=b"").with_right_crc()
    if batch.attributes & DELETE_HORIZON:
        horizon = batch.base_timestamp
    base_timestamp = kept[0].timestamp if horizon is None else horizon
    return replace(
        batch,
        attributes=batch.attributes | (0 if horizon is None else DELETE_HORIZON),
        base_timestamp=base_timestamp,
        max_timestamp=max(record.timestamp for record in kept),
        count=len(kept),
        payload=write_records(batch.base_offset, base_timestamp, kept),
    ).with_right_crc()


def siphash128(key: bytes, data: bytes) -> bytes:
    """SipHash-2-4 with 128 bits of output."""
    mask = 2**64 - 1
    k0, k1 = int.from_bytes(key[:8], "little"), int.from_bytes(key[8:], "little")
    v = [k0 ^ 0x736F6D6570736575, k1 ^ 0x646F72616E646F6D ^ 0xEE, k0 ^ 0x6C7967656E657261, k1 ^ 0x7465646279746573]

    def rotate(x: int, bits: int) -> int:
        return (x << bits | x >> 64 - bits) & mask

    def rounds(count: int) -> None:
        for _ in range(count):
            v[0] = v[0] + v[1] & mask
            v[2] = v[2] + v[3] & mask
            v[1], v[3] = rotate(v[1], 13) ^ v[0], rotate(v[3], 16) ^ v[2]
            v[0] = rotate(v[0], 32)
            v[2] = v[2] + v[1] & mask
            v[0] = v[0] + v[3] & mask
            v[1], v[3] = rotate(v[1], 17) ^ v[2], rotate(v[3], 21) ^ v[0]
            v[2] = rotate(v[2], 32)

    padded = data + bytes(7 - len(data) % 8) + bytes([len(data) & 0xFF])
    for start in range(0, len(padded), 8):
        word = int.from_bytes(padded[start : start + 8], "little")
        v[3] ^= word
        rounds(2)
        v[0] ^= word
    v[2] ^= 0xEE
    rounds(4)
    low = v[0] ^ v[1] ^ v[2] ^ v[3]
    v[1] ^= 0xDD
    rounds(4)
    return low.to_bytes(8, "little") + (v[0] ^ v[1] ^ v[2] ^ v[3]).to_bytes(8, "little")
