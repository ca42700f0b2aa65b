/*
 * Sends prepared requests on connections that are open already, one in flight on each, and measures the
 * responses.
 *
 *   wire PLAN SECONDS
 *
 * PLAN is a file of entries, one for each connection (struct entry, then the frame):
 *
 *   descriptor  of a connected socket that this process inherited
 *   error_at    position in the response, after its size, of a 16-bit error code that must be 0
 *   size        of the frame that follows
 *
 * The next request of a connection follows its response. The connection that was idle longest sends first.
 */

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include "measure.h"

enum { HEAD = 64, SCRATCH = 1 << 18, EVENTS = 256, TICK_MS = 5, PATIENCE_S = 60 };

struct entry {
    int32_t descriptor;
    int32_t error_at;
    int32_t size;
};

struct connection {
    const struct entry *entry;
    unsigned char *frame;
    unsigned char head[HEAD]; /* the first bytes of the response */
    int64_t received;
    int64_t sent_us;
    bool is_waiting;
    struct connection *next_idle;
};

struct client {
    struct connection *connections;
    int count;
    struct connection *idle_first, *idle_last;
    int64_t requests;
    int64_t in_flight;
    struct histogram latency;
};

static void fail(const char *what, const char *detail) {
    fprintf(stderr, "wire: %s: %s\n", what, detail);
    exit(1);
}

static void add_idle(struct client *client, struct connection *connection) {
    connection->next_idle = NULL;
    if (client->idle_last != NULL)
        client->idle_last->next_idle = connection;
    else
        client->idle_first = connection;
    client->idle_last = connection;
}

static struct connection *take_idle(struct client *client) {
    struct connection *connection = client->idle_first;
    client->idle_first = connection->next_idle;
    if (client->idle_first == NULL)
        client->idle_last = NULL;
    return connection;
}

static void send_request(struct client *client, struct connection *connection) {
    const struct entry *entry = connection->entry;
    connection->received = 0;
    connection->is_waiting = true;
    connection->sent_us = now_us();
    /* One small request on an empty connection always fits into the socket's buffer. */
    if (send(entry->descriptor, connection->frame, (size_t)entry->size, MSG_NOSIGNAL) != entry->size)
        fail("send", strerror(errno));
    client->in_flight++;
}

static void check_error(const struct connection *connection) {
    int32_t position = connection->entry->error_at;
    int code = (int16_t)(connection->head[4 + position] << 8 | connection->head[5 + position]);
    if (code != 0) {
        char text[32];
        snprintf(text, sizeof text, "%d", code);
        fail("error code", text);
    }
}

/* Whether the response is complete. */
static bool receive(struct connection *connection) {
    static unsigned char scratch[SCRATCH];
    ssize_t count = recv(connection->entry->descriptor, scratch, sizeof scratch, MSG_DONTWAIT);
    if (count < 0 && (errno == EAGAIN || errno == EINTR))
        return false;
    if (count <= 0)
        fail("receive", count == 0 ? "the broker closed the connection" : strerror(errno));
    if (!connection->is_waiting)
        fail("receive", "a response without a request");
    if (connection->received < HEAD) {
        size_t room = (size_t)(HEAD - connection->received);
        memcpy(connection->head + connection->received, scratch, (size_t)count < room ? (size_t)count : room);
    }
    connection->received += count;
    if (connection->received < 4)
        return false;
    uint32_t size;
    memcpy(&size, connection->head, sizeof size);
    return connection->received == 4 + (int64_t)ntohl(size);
}

static void complete(struct client *client, struct connection *connection) {
    check_error(connection);
    connection->is_waiting = false;
    client->requests++;
    client->in_flight--;
    add_latency(&client->latency, now_us() - connection->sent_us);
    add_idle(client, connection);
}

static void read_plan(struct client *client, const char *name, int poller) {
    int file = open(name, O_RDONLY);
    struct stat status;
    if (file < 0 || fstat(file, &status) < 0)
        fail(name, strerror(errno));
    unsigned char *plan = mmap(NULL, (size_t)status.st_size, PROT_READ, MAP_PRIVATE, file, 0);
    if (plan == MAP_FAILED)
        fail(name, strerror(errno));
    int capacity = (int)(status.st_size / (off_t)sizeof(struct entry));
    client->connections = calloc((size_t)capacity, sizeof *client->connections);
    if (client->connections == NULL)
        fail("memory", name);
    for (unsigned char *at = plan; at < plan + status.st_size;) {
        struct connection *connection = &client->connections[client->count];
        const struct entry *entry = (const struct entry *)(void *)at;
        connection->entry = entry;
        connection->frame = at + sizeof *entry;
        at = connection->frame + (entry->size + 3) / 4 * 4;
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = connection};
        if (epoll_ctl(poller, EPOLL_CTL_ADD, entry->descriptor, &event) < 0)
            fail("epoll", strerror(errno));
        add_idle(client, connection);
        client->count++;
    }
}

int main(int count, char **words) {
    static struct client client;
    struct epoll_event events[EVENTS];
    if (count != 3)
        fail("usage", "wire PLAN SECONDS");
    int poller = epoll_create1(0);
    read_plan(&client, words[1], poller);
    double cpu = cpu_seconds();
    int64_t started = now_us(), now = started;
    int64_t end = started + (int64_t)(atof(words[2]) * 1e6);
    while (now < end || client.in_flight > 0) {
        while (now < end && client.idle_first != NULL)
            send_request(&client, take_idle(&client));
        int ready = epoll_wait(poller, events, EVENTS, TICK_MS);
        for (int i = 0; i < ready; i++) {
            if (receive(events[i].data.ptr))
                complete(&client, events[i].data.ptr);
        }
        now = now_us();
        if (now > end + PATIENCE_S * INT64_C(1000000))
            fail("receive", "requests without a response");
    }
    printf("{\"records\": %" PRId64 ", \"seconds\": %.6f, \"client_cpu_seconds\": %.6f, ", client.requests,
           (double)(now - started) / 1e6, cpu_seconds() - cpu);
    print_latencies(&client.latency);
    printf("}\n");
    return 0;
}
