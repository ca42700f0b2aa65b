"""Settings that keep known bugs of librdkafka from failing a test."""

# When librdkafka 2.16 has lost its connections to all brokers, it discards them and starts again from the bootstrap
# servers. If a consumer is validating its position after a leader change at that moment, two of the client's threads
# can deadlock, and it never fetches again (https://github.com/confluentinc/librdkafka/issues/5476).
# A consumer needs this setting if it keeps reading while a test stops one broker after another.
NO_REBOOTSTRAP = {"metadata.recovery.strategy": "none"}
