"""StreamsGroupTopologyDescriptionUpdate (93): a member of a streams group sends its topology."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class StreamsGroupTopologyDescriptionUpdateRequest(
    Message, api_key=Api.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE, versions="0", flexible="0+"
):
    TABLE = """
        group_id              string                            0+
        member_id             string                            0+
        topology_epoch        int32                             0+
        topology_description  TopologyDescription               0+
        struct TopologyDescription
            subtopologies     []TopologyDescriptionSubtopology  0+
            global_stores     []TopologyDescriptionGlobalStore  0+
        struct TopologyDescriptionSubtopology
            subtopology_id    string                            0+
            nodes             []TopologyDescriptionNode         0+
        struct TopologyDescriptionNode
            name              string                            0+
            node_type         int8                              0+
            source_topics     []string                          0+
            sink_topic        string                            0+  null 0+ = null
            stores            []string                          0+
            successors        []string                          0+
        struct TopologyDescriptionGlobalStore
            source            TopologyDescriptionNode           0+
            processor         TopologyDescriptionNode           0+
    """


class StreamsGroupTopologyDescriptionUpdateResponse(
    Message, api_key=Api.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE, versions="0", flexible="0+"
):
    TABLE = """
        throttle_time_ms  int32   0+
        error_code        int16   0+
        error_message     string  0+  null 0+ = null
    """
