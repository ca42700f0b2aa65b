/*
 * Many small clients of librdkafka in one process, with its default settings: producers that send few records
 * each, and groups of consumers that read all of them.
 *
 *   crowd key=value...
 *
 * It prints `ready` when each consumer has its partitions. For each line with a number of seconds on its
 * standard input it sends records for so long, waits until every group has read all of them, and prints a
 * line of JSON. It ends with its standard input.
 *
 * With groups=0 a run ends when all records are acknowledged, and has no latencies.
 *
 * A record begins with its number and the time at which it was due, so that a latency is that from the
 * schedule of the producer to the application of the consumer, and a slow broker does not hide its delays.
 */

#include <librdkafka/rdkafka.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "measure.h"

enum { MOST_CLIENTS = 4096, MOST_GROUPS = 16, MOST_RECORDS = 1 << 24, PATIENCE_S = 60 };

struct options {
    const char *topic;
    const char *group; /* the groups are called GROUP-0, GROUP-1 ... */
    int64_t producers;
    int64_t groups;
    int64_t consumers; /* in each group */
    int64_t partitions;
    int64_t rate; /* records a second of all producers together */
    int64_t size;
};

struct head {
    int64_t number;
    int64_t due_us;
};

struct group {
    rd_kafka_t *members[MOST_CLIENTS];
    rd_kafka_queue_t *queue; /* of all its members */
    unsigned char *seen;     /* by the number of the record */
    pthread_mutex_t lock;    /* of `latency` */
    struct histogram latency;
    _Atomic int64_t records;
    _Atomic int64_t duplicates;
};

static struct options options = {.topic = "crowd",
                                 .group = "crowd",
                                 .producers = 100,
                                 .groups = 5,
                                 .consumers = 20,
                                 .partitions = 20,
                                 .rate = 2000,
                                 .size = 200};
static rd_kafka_t *producers[MOST_CLIENTS];
static struct group groups[MOST_GROUPS];

static void fail(const char *what, const char *detail) {
    fprintf(stderr, "crowd: %s: %s\n", what, detail);
    exit(1);
}

static rd_kafka_t *make_client(const rd_kafka_conf_t *config, rd_kafka_type_t type) {
    char error[512];
    rd_kafka_t *client = rd_kafka_new(type, rd_kafka_conf_dup(config), error, sizeof error);
    if (client == NULL)
        fail("client", error);
    return client;
}

static void on_record(struct group *group, const rd_kafka_message_t *message) {
    struct head head;
    if (message->err)
        fail("consumer", rd_kafka_message_errstr(message));
    if (message->len < sizeof head)
        fail("consumer", "a record of another producer");
    memcpy(&head, message->payload, sizeof head);
    if (head.number < 0 || head.number >= MOST_RECORDS)
        fail("consumer", "a record of another producer");
    if (group->seen[head.number]) {
        group->duplicates++;
        return;
    }
    group->seen[head.number] = 1;
    pthread_mutex_lock(&group->lock);
    add_latency(&group->latency, now_us() - head.due_us);
    pthread_mutex_unlock(&group->lock);
    group->records++;
}

static void *consume(void *argument) {
    struct group *group = argument;
    for (;;) {
        rd_kafka_message_t *message = rd_kafka_consume_queue(group->queue, 1000);
        if (message == NULL)
            continue;
        on_record(group, message);
        rd_kafka_message_destroy(message);
    }
    return NULL;
}

static void start_group(struct group *group, int64_t number, const rd_kafka_conf_t *common) {
    char name[256];
    snprintf(name, sizeof name, "%s-%" PRId64, options.group, number);
    rd_kafka_conf_t *config = rd_kafka_conf_dup(common);
    rd_kafka_conf_set(config, "group.id", name, NULL, 0);
    rd_kafka_conf_set(config, "auto.offset.reset", "earliest", NULL, 0);
    /* The application polls one queue for all members, so librdkafka does not see polls of each. */
    rd_kafka_conf_set(config, "max.poll.interval.ms", "3600000", NULL, 0);
    group->seen = calloc(MOST_RECORDS, 1);
    if (group->seen == NULL)
        fail("memory", name);
    pthread_mutex_init(&group->lock, NULL);
    rd_kafka_topic_partition_list_t *topics = rd_kafka_topic_partition_list_new(1);
    rd_kafka_topic_partition_list_add(topics, options.topic, RD_KAFKA_PARTITION_UA);
    for (int64_t i = 0; i < options.consumers; i++) {
        rd_kafka_t *member = group->members[i] = make_client(config, RD_KAFKA_CONSUMER);
        if (group->queue == NULL)
            group->queue = rd_kafka_queue_new(member);
        rd_kafka_poll_set_consumer(member);
        rd_kafka_queue_t *own = rd_kafka_queue_get_consumer(member);
        rd_kafka_queue_forward(own, group->queue);
        rd_kafka_queue_destroy(own);
        if (rd_kafka_subscribe(member, topics) != RD_KAFKA_RESP_ERR_NO_ERROR)
            fail("subscribe", options.topic);
    }
    rd_kafka_topic_partition_list_destroy(topics);
    rd_kafka_conf_destroy(config);
    pthread_t thread;
    if (pthread_create(&thread, NULL, consume, group) != 0)
        fail("thread", name);
}

/* Whether the members have all partitions, and as many as a balanced group gives to each. */
static bool is_balanced(const struct group *group) {
    int64_t assigned = 0, most = (options.partitions + options.consumers - 1) / options.consumers;
    for (int64_t i = 0; i < options.consumers; i++) {
        rd_kafka_topic_partition_list_t *partitions;
        if (rd_kafka_assignment(group->members[i], &partitions) != RD_KAFKA_RESP_ERR_NO_ERROR)
            return false;
        int count = partitions->cnt;
        rd_kafka_topic_partition_list_destroy(partitions);
        if (count > most)
            return false;
        assigned += count;
    }
    return assigned == options.partitions;
}

static void wait_for_groups(void) {
    int64_t deadline = now_us() + PATIENCE_S * INT64_C(1000000);
    for (int64_t i = 0; i < options.groups; i++) {
        while (!is_balanced(&groups[i])) {
            if (now_us() > deadline)
                fail("groups", "not balanced in time");
            usleep(50000);
        }
    }
}

static void send_record(int64_t number, int64_t due) {
    static unsigned char record[1 << 20];
    struct head head = {number, due};
    memcpy(record, &head, sizeof head);
    rd_kafka_resp_err_t error =
        rd_kafka_producev(producers[number % options.producers], RD_KAFKA_V_TOPIC(options.topic),
                          RD_KAFKA_V_VALUE(record, (size_t)options.size),
                          RD_KAFKA_V_MSGFLAGS(RD_KAFKA_MSG_F_COPY), RD_KAFKA_V_END);
    if (error != RD_KAFKA_RESP_ERR_NO_ERROR)
        fail("produce", rd_kafka_err2str(error));
}

/* Returns when every group has read all `wanted` records since the start of the process. */
static void wait_for_records(int64_t wanted) {
    int64_t deadline = now_us() + PATIENCE_S * INT64_C(1000000);
    for (int64_t i = 0; i < options.groups; i++) {
        while (groups[i].records < wanted) {
            if (now_us() > deadline)
                fail("groups", "records are missing");
            usleep(1000);
        }
    }
}

static void on_delivery(rd_kafka_t *client, const rd_kafka_message_t *message, void *opaque) {
    (void)client, (void)opaque;
    if (message->err)
        fail("delivery", rd_kafka_err2str(message->err));
}

static void wait_for_acknowledgements(void) {
    for (int64_t i = 0; i < options.producers; i++) {
        if (rd_kafka_flush(producers[i], PATIENCE_S * 1000) != RD_KAFKA_RESP_ERR_NO_ERROR)
            fail("flush", "records are not acknowledged");
    }
}

static void forget_latencies(void) {
    for (int64_t i = 0; i < options.groups; i++) {
        pthread_mutex_lock(&groups[i].lock);
        memset(&groups[i].latency, 0, sizeof groups[i].latency);
        pthread_mutex_unlock(&groups[i].lock);
    }
}

static void sum_latencies(struct histogram *all) {
    memset(all, 0, sizeof *all);
    for (int64_t i = 0; i < options.groups; i++) {
        const struct histogram *one = &groups[i].latency;
        all->count += one->count;
        for (int k = 0; k < BUCKETS; k++)
            all->buckets[k] += one->buckets[k];
        if (one->longest_us > all->longest_us)
            all->longest_us = one->longest_us;
    }
}

static void run(double seconds) {
    static int64_t sent;
    static struct histogram latency;
    int64_t count = (int64_t)(seconds * (double)options.rate), duplicates = 0;
    if (sent + count > MOST_RECORDS)
        fail("run", "too many records for one process");
    forget_latencies();
    double cpu = cpu_seconds();
    int64_t started = now_us();
    for (int64_t i = 0; i < count; i++) {
        int64_t due = started + i * 1000000 / options.rate, wait = due - now_us();
        if (wait > 0)
            usleep((useconds_t)wait);
        send_record(sent++, due);
    }
    if (options.groups == 0)
        wait_for_acknowledgements();
    wait_for_records(sent);
    int64_t took = now_us() - started;
    sum_latencies(&latency);
    for (int64_t i = 0; i < options.groups; i++)
        duplicates += groups[i].duplicates;
    printf("{\"records\": %" PRId64 ", \"bytes\": %" PRId64
           ", \"seconds\": %.6f, \"client_cpu_seconds\": %.6f, "
           "\"duplicates\": %" PRId64,
           count, count * options.size, (double)took / 1e6, cpu_seconds() - cpu, duplicates);
    if (options.groups > 0) {
        printf(", ");
        print_latencies(&latency);
    }
    printf("}\n");
    fflush(stdout);
}

/* key=value: our own words, and everything else is librdkafka's configuration. */
static void read_option(char *word, rd_kafka_conf_t *config) {
    const struct {
        const char *name;
        int64_t *value;
    } numbers[] = {{"producers", &options.producers}, {"groups", &options.groups},
                   {"consumers", &options.consumers}, {"partitions", &options.partitions},
                   {"rate", &options.rate},           {"size", &options.size}};
    char error[512];
    char *value = strchr(word, '=');
    if (value == NULL)
        fail("not key=value", word);
    *value++ = '\0';
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        if (strcmp(word, numbers[i].name) == 0) {
            *numbers[i].value = atoll(value);
            return;
        }
    }
    if (strcmp(word, "topic") == 0)
        options.topic = value;
    else if (strcmp(word, "group") == 0)
        options.group = value;
    else if (rd_kafka_conf_set(config, word, value, error, sizeof error) != RD_KAFKA_CONF_OK)
        fail("configuration", error);
}

int main(int count, char **words) {
    rd_kafka_conf_t *config = rd_kafka_conf_new();
    for (int i = 1; i < count; i++)
        read_option(words[i], config);
    if (options.producers < 1 || options.producers > MOST_CLIENTS || options.consumers < 1 ||
        options.consumers > MOST_CLIENTS || options.groups < 0 || options.groups > MOST_GROUPS)
        fail("options", "too many or too few clients");
    if (options.size < (int64_t)sizeof(struct head) || options.size > 1 << 20 || options.rate < 1)
        fail("options", "size from 16 to 1048576 bytes, rate 1 or more");
    for (int64_t i = 0; i < options.groups; i++)
        start_group(&groups[i], i, config);
    if (options.groups == 0)
        rd_kafka_conf_set_dr_msg_cb(config, on_delivery);
    for (int64_t i = 0; i < options.producers; i++)
        producers[i] = make_client(config, RD_KAFKA_PRODUCER);
    wait_for_groups();
    printf("ready\n");
    fflush(stdout);
    char line[64];
    while (fgets(line, sizeof line, stdin) != NULL)
        run(atof(line));
    /* The process ends as one whose machine is switched off: 200 orderly ends take long and are not measured.
     */
    _exit(0);
}
