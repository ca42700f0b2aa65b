"""The loops over the members of a classic group."""

from kstore._native.codec.wire cimport SharedRows, new_row

from kstore.coordinator.group import rows

cdef type DescribedMember = rows.DescribedMember


def described_members(dict members not None, protocol):
    """Without a `protocol` the members have neither metadata nor assignments.

    A stable group keeps the result, and with it the bytes for the next response.
    """
    cdef list described = []
    for each in members.values():
        metadata, assignment = (b"", b"") if protocol is None else (each.metadata(protocol), each.assignment)
        values = (each.member_id, each.group_instance_id, each.client_id, each.client_host, metadata, assignment)
        described.append(new_row(DescribedMember, values))
    return SharedRows(described)
