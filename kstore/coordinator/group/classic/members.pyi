from kstore._native.groups.rows import DescribedMember
from kstore.coordinator.group.classic.member import Member

def described_members(members: dict[str, Member], protocol: str | None) -> list[DescribedMember]: ...
