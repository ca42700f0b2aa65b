package org.apache.kafka.common.utils.internals;

/** Lets ToolServer import this package also with a Kafka that does not have it. */
final class NoInternals {}
