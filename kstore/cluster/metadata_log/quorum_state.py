"""The file quorum-state beside the metadata log: the epoch in which its owner last led.

    {"clusterId":"","leaderId":1,"leaderEpoch":2,"votedId":-1,"appliedOffset":0,
     "currentVoters":[{"voterId":1}],"data_version":0}                                 static voters
    {"leaderId":1,"leaderEpoch":2,"votedId":-1,"votedDirectoryId":"AA..","data_version":1}     KIP-853

kstore is the only voter. It leads in a new epoch after each start, and writes that epoch here before the first record,
like Kafka (FileQuorumStateStore.java). The next leader continues with a higher epoch.
"""

from typing import NamedTuple

from kstore.errors import ConfigError
from kstore.log.file_table import QUORUM_STATE
from kstore.log.storage.checkpoint_file import read_file, replace_file
from kstore.model import ZERO_UUID, uuid_to_text


class QuorumState(NamedTuple):
    leader_epoch: int = 0
    leader_id: int = -1
    version: int = 0
    voters: tuple[int, ...] = ()


def read_quorum_state(directory: str) -> QuorumState | None:
    """Reads the file quorum-state.

    None if the file does not exist. Raises ConfigError for an invalid file, and OSError.
    """
    path = f"{directory}/{QUORUM_STATE}"
    content = read_file(path)
    if content is None:
        return None
    import json  # a new directory starts faster without json

    try:
        state = json.loads(content)
        if state["data_version"] not in (0, 1):
            raise ValueError(f"data_version {state['data_version']} is not known")
        voters = tuple(int(voter["voterId"]) for voter in state.get("currentVoters") or ())
        return QuorumState(int(state["leaderEpoch"]), int(state["leaderId"]), state["data_version"], voters)
    except (ValueError, KeyError, TypeError) as error:
        raise ConfigError(f"{path}: {type(error).__name__}: {error}") from error


def write_quorum_state(directory: str, state: QuorumState) -> None:
    """Writes the file durably. Raises OSError."""
    leads = f'"leaderId":{state.leader_id},"leaderEpoch":{state.leader_epoch},"votedId":-1'
    if state.version == 0:
        voters = ",".join(f'{{"voterId":{voter}}}' for voter in state.voters)
        text = f'{{"clusterId":"",{leads},"appliedOffset":0,"currentVoters":[{voters}],"data_version":0}}'
    else:
        text = f'{{{leads},"votedDirectoryId":"{uuid_to_text(ZERO_UUID)}","data_version":1}}'
    replace_file(f"{directory}/{QUORUM_STATE}", text.encode())
