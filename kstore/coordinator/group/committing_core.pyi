from kstore.coordinator.group.decision_context import DecisionContext
from kstore.coordinator.group.group import Group
from kstore.coordinator.group.requests import CommitRequest
from kstore.coordinator.writes import Ticket

def write_offsets(group: Group, request: CommitRequest, context: DecisionContext, ticket: Ticket) -> None: ...
