/*
 * A load generator over librdkafka: one producer or one consumer, and what it saw as one line of JSON.
 *
 *   load produce key=value...    sends `records` records of `size` bytes and waits for every acknowledgement
 *   load fetch key=value...      reads `records` records of `partitions` partitions from their beginning
 *
 * A record is 8 bytes of its number, then a slice of a pool of random bytes, so what is sent can be
 * told from what is read: `sum` adds up a hash of every record and does not depend on the order of
 * partitions. Latencies are those of delivery reports.
 */

#include <librdkafka/rdkafka.h>
#include <stdlib.h>
#include <string.h>

#include "measure.h"

enum { POOL = 1 << 20 };

struct options {
    const char *brokers;
    const char *topic;
    int64_t records;
    int64_t size;
    int64_t partitions;
};

struct tally {
    int64_t delivered;
    int64_t failed;
    const char *last_error;
    struct histogram latency;
};

static unsigned char pool[POOL + (1 << 20) + 64];

static void fail(const char *what, const char *detail) {
    fprintf(stderr, "load: %s: %s\n", what, detail);
    exit(1);
}

static uint64_t mix(uint64_t x) {
    x ^= x >> 30;
    x *= UINT64_C(0xbf58476d1ce4e5b9);
    x ^= x >> 27;
    x *= UINT64_C(0x94d049bb133111eb);
    return x ^ (x >> 31);
}

static void fill_pool(void) {
    uint64_t state = mix(1);
    for (size_t i = 0; i < sizeof pool; i++) {
        if (i % 8 == 0)
            state = mix(state + UINT64_C(0x9e3779b97f4a7c15));
        pool[i] = (unsigned char)(state >> (i % 8 * 8));
    }
}

static const unsigned char *pool_slice(int64_t number) {
    return pool + (size_t)(mix((uint64_t)number) % POOL);
}

/* The sum of a record is made of its number and of a few of its bytes: enough to notice another record. */
static uint64_t record_sum(const unsigned char *data, size_t size) {
    uint64_t sum = size;
    for (size_t i = 0; i + 8 <= size; i += size > 512 ? 128 : 8) {
        uint64_t word;
        memcpy(&word, data + i, 8);
        sum = mix(sum + word);
    }
    return sum;
}

static void on_delivery(rd_kafka_t *client, const rd_kafka_message_t *message, void *opaque) {
    (void)client;
    struct tally *tally = opaque;
    if (message->err) {
        tally->failed++;
        tally->last_error = rd_kafka_err2str(message->err);
        return;
    }
    tally->delivered++;
    add_latency(&tally->latency, now_us() - (int64_t)(intptr_t)message->_private);
}

static void print_result(const char *mode, int64_t records, int64_t bytes, int64_t took_us, double cpu,
                         uint64_t sum) {
    printf("{\"mode\": \"%s\", \"records\": %" PRId64 ", \"bytes\": %" PRId64 ", \"seconds\": %.6f, "
           "\"client_cpu_seconds\": %.6f, \"sum\": \"%016" PRIx64 "\"",
           mode, records, bytes, (double)took_us / 1e6, cpu, sum);
}

/* Returns the sum of the records. */
static uint64_t send_all(rd_kafka_t *client, rd_kafka_topic_t *topic, const struct options *options) {
    uint64_t sum = 0;
    unsigned char *record = malloc((size_t)options->size);
    if (record == NULL)
        fail("memory", "record");
    for (int64_t number = 0; number < options->records; number++) {
        memcpy(record, pool_slice(number), (size_t)options->size);
        memcpy(record, &number, sizeof number);
        sum += record_sum(record, (size_t)options->size);
        int64_t sent_us = now_us();
        int32_t partition = (int32_t)(number % options->partitions);
        while (rd_kafka_produce(topic, partition, RD_KAFKA_MSG_F_COPY, record, (size_t)options->size, NULL, 0,
                                (void *)(intptr_t)sent_us) == -1) {
            if (rd_kafka_last_error() != RD_KAFKA_RESP_ERR__QUEUE_FULL)
                fail("produce", rd_kafka_err2str(rd_kafka_last_error()));
            rd_kafka_poll(client, 10);
        }
        if (number % 64 == 0)
            rd_kafka_poll(client, 0);
    }
    free(record);
    return sum;
}

static void wait_for_all(rd_kafka_t *client) {
    if (rd_kafka_flush(client, 600000) != RD_KAFKA_RESP_ERR_NO_ERROR)
        fail("flush", "records are not acknowledged");
}

static void produce(rd_kafka_conf_t *config, const struct options *options) {
    static struct tally tally;
    char error[512];
    rd_kafka_conf_set_dr_msg_cb(config, on_delivery);
    rd_kafka_conf_set_opaque(config, &tally);
    rd_kafka_t *client = rd_kafka_new(RD_KAFKA_PRODUCER, config, error, sizeof error);
    if (client == NULL)
        fail("producer", error);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(client, options->topic, NULL);
    const struct rd_kafka_metadata *metadata;
    /* Connections and metadata come first: they are no part of the rate. */
    if (rd_kafka_metadata(client, 0, topic, &metadata, 30000) == RD_KAFKA_RESP_ERR_NO_ERROR)
        rd_kafka_metadata_destroy(metadata);
    double cpu = cpu_seconds();
    int64_t started = now_us();
    uint64_t sum = send_all(client, topic, options);
    wait_for_all(client);
    int64_t took = now_us() - started;
    cpu = cpu_seconds() - cpu;
    if (tally.failed > 0)
        fail("delivery", tally.last_error);
    print_result("produce", tally.delivered, tally.delivered * options->size, took, cpu, sum);
    printf(", ");
    print_latencies(&tally.latency);
    printf("}\n");
    rd_kafka_topic_destroy(topic);
    rd_kafka_destroy(client);
}

static void fetch(rd_kafka_conf_t *config, const struct options *options) {
    char error[512];
    rd_kafka_conf_set(config, "group.id", "load", NULL, 0);
    rd_kafka_conf_set(config, "enable.auto.commit", "false", NULL, 0);
    rd_kafka_t *client = rd_kafka_new(RD_KAFKA_CONSUMER, config, error, sizeof error);
    if (client == NULL)
        fail("consumer", error);
    rd_kafka_poll_set_consumer(client);
    rd_kafka_topic_partition_list_t *wanted = rd_kafka_topic_partition_list_new((int)options->partitions);
    for (int32_t partition = 0; partition < options->partitions; partition++)
        rd_kafka_topic_partition_list_add(wanted, options->topic, partition)->offset =
            RD_KAFKA_OFFSET_BEGINNING;
    double cpu = cpu_seconds();
    int64_t started = now_us();
    if (rd_kafka_assign(client, wanted) != RD_KAFKA_RESP_ERR_NO_ERROR)
        fail("assign", options->topic);
    rd_kafka_queue_t *queue = rd_kafka_queue_get_consumer(client);
    rd_kafka_message_t *messages[1000];
    int64_t records = 0, bytes = 0, last = started;
    uint64_t sum = 0;
    while (records < options->records) {
        ssize_t count = rd_kafka_consume_batch_queue(queue, 1000, messages, 1000);
        for (ssize_t i = 0; i < count; i++) {
            if (messages[i]->err == RD_KAFKA_RESP_ERR_NO_ERROR) {
                records++;
                bytes += (int64_t)messages[i]->len;
                sum += record_sum(messages[i]->payload, messages[i]->len);
            } else {
                fail("fetch", rd_kafka_message_errstr(messages[i]));
            }
            rd_kafka_message_destroy(messages[i]);
        }
        if (count > 0)
            last = now_us();
        else if (now_us() - last > 30000000)
            fail("fetch", "no records for 30 seconds");
    }
    cpu = cpu_seconds() - cpu;
    print_result("fetch", records, bytes, now_us() - started, cpu, sum);
    printf("}\n");
    rd_kafka_queue_destroy(queue);
    rd_kafka_topic_partition_list_destroy(wanted);
    rd_kafka_destroy(client);
}

/* key=value: our own words, and everything else is librdkafka's configuration. */
static void read_option(char *word, struct options *options, rd_kafka_conf_t *config) {
    char error[512];
    char *value = strchr(word, '=');
    if (value == NULL)
        fail("not key=value", word);
    *value++ = '\0';
    if (strcmp(word, "topic") == 0)
        options->topic = value;
    else if (strcmp(word, "records") == 0)
        options->records = atoll(value);
    else if (strcmp(word, "size") == 0)
        options->size = atoll(value);
    else if (strcmp(word, "partitions") == 0)
        options->partitions = atoll(value);
    else if (rd_kafka_conf_set(config, word, value, error, sizeof error) != RD_KAFKA_CONF_OK)
        fail("configuration", error);
}

int main(int count, char **words) {
    struct options options = {.topic = "load", .records = 1000, .size = 1000, .partitions = 1};
    rd_kafka_conf_t *config = rd_kafka_conf_new();
    if (count < 2)
        fail("usage", "load produce|fetch key=value...");
    for (int i = 2; i < count; i++)
        read_option(words[i], &options, config);
    if (options.size < 8 || options.size > (1 << 20) || options.partitions < 1)
        fail("size", "from 8 to 1048576 bytes, one partition or more");
    fill_pool();
    if (strcmp(words[1], "produce") == 0)
        produce(config, &options);
    else if (strcmp(words[1], "fetch") == 0)
        fetch(config, &options);
    else
        fail("usage", "load produce|fetch key=value...");
    return 0;
}
