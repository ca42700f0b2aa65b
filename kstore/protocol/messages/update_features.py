"""UpdateFeatures (57): raises or lowers the levels of finalized features (KIP-584, KIP-778).

From version 2 on the answer has one error for the whole request (KIP-1022).
"""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class UpdateFeaturesRequest(Message, api_key=Api.UPDATE_FEATURES, versions="0-2", flexible="0+"):
    TABLE = """
        timeout_ms             int32               0+  = 60000
        feature_updates        []FeatureUpdateKey  0+
            feature            string              0+
            max_version_level  int16               0+
            allow_downgrade    bool                0
            upgrade_type       int8                1+  = 1
        validate_only          bool                1+
    """


class UpdateFeaturesResponse(Message, api_key=Api.UPDATE_FEATURES, versions="0-2", flexible="0+"):
    TABLE = """
        throttle_time_ms   int32                     0+
        error_code         int16                     0+
        error_message      string                    0+   null 0+
        results            []UpdatableFeatureResult  0-1  ignorable
            feature        string                    0+
            error_code     int16                     0+
            error_message  string                    0+   null 0+
    """
