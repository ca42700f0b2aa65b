"""The actions that requests need. docs/reference/security.md lists them by request."""

from kstore.cluster.access.acl import Action, Operation, ResourceType

READ_TOPIC = Action(Operation.READ, ResourceType.TOPIC)
WRITE_TOPIC = Action(Operation.WRITE, ResourceType.TOPIC)
CREATE_TOPIC = Action(Operation.CREATE, ResourceType.TOPIC)
DELETE_TOPIC = Action(Operation.DELETE, ResourceType.TOPIC)
ALTER_TOPIC = Action(Operation.ALTER, ResourceType.TOPIC)
DESCRIBE_TOPIC = Action(Operation.DESCRIBE, ResourceType.TOPIC)
DESCRIBE_TOPIC_CONFIGS = Action(Operation.DESCRIBE_CONFIGS, ResourceType.TOPIC)
ALTER_TOPIC_CONFIGS = Action(Operation.ALTER_CONFIGS, ResourceType.TOPIC)

READ_GROUP = Action(Operation.READ, ResourceType.GROUP)
DELETE_GROUP = Action(Operation.DELETE, ResourceType.GROUP)
DESCRIBE_GROUP = Action(Operation.DESCRIBE, ResourceType.GROUP)
ALTER_GROUP_CONFIGS = Action(Operation.ALTER_CONFIGS, ResourceType.GROUP)
DESCRIBE_GROUP_CONFIGS = Action(Operation.DESCRIBE_CONFIGS, ResourceType.GROUP)

WRITE_TRANSACTIONAL_ID = Action(Operation.WRITE, ResourceType.TRANSACTIONAL_ID)
DESCRIBE_TRANSACTIONAL_ID = Action(Operation.DESCRIBE, ResourceType.TRANSACTIONAL_ID)

CREATE_ANY_TOPIC = Action(Operation.CREATE, ResourceType.CLUSTER)
DELETE_ANY_TOPIC = Action(Operation.DELETE, ResourceType.CLUSTER)
ALTER_CLUSTER = Action(Operation.ALTER, ResourceType.CLUSTER)
DESCRIBE_CLUSTER = Action(Operation.DESCRIBE, ResourceType.CLUSTER)
DESCRIBE_CLUSTER_CONFIGS = Action(Operation.DESCRIBE_CONFIGS, ResourceType.CLUSTER)
ALTER_CLUSTER_CONFIGS = Action(Operation.ALTER_CONFIGS, ResourceType.CLUSTER)
CLUSTER_ACTION = Action(Operation.CLUSTER_ACTION, ResourceType.CLUSTER)
IDEMPOTENT_WRITE = Action(Operation.IDEMPOTENT_WRITE, ResourceType.CLUSTER)

# The actions that `authorizedOperations` in responses reports (AclEntry.supportedOperations).
TOPIC_ACTIONS = (
    READ_TOPIC,
    WRITE_TOPIC,
    CREATE_TOPIC,
    DELETE_TOPIC,
    ALTER_TOPIC,
    DESCRIBE_TOPIC,
    DESCRIBE_TOPIC_CONFIGS,
    ALTER_TOPIC_CONFIGS,
)
GROUP_ACTIONS = (READ_GROUP, DELETE_GROUP, DESCRIBE_GROUP)
CLUSTER_ACTIONS = (
    CREATE_ANY_TOPIC,
    ALTER_CLUSTER,
    DESCRIBE_CLUSTER,
    DESCRIBE_CLUSTER_CONFIGS,
    ALTER_CLUSTER_CONFIGS,
    CLUSTER_ACTION,
    IDEMPOTENT_WRITE,
)
