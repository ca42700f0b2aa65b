from kstore.coordinator.group.classic.member import Member
from kstore.coordinator.group.rows import DescribedMember

def described_members(members: dict[str, Member], protocol: str | None) -> list[DescribedMember]: ...
