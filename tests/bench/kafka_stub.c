/* The stub broker. It serves each connection on its own thread and handles only the requests that a consumer
 * needs. */
#include "tests/bench/kafka_stub.h"
#include "proto/kafka/codec.h"
#include "proto/kafka/errors.h"
#include "tests/bench/sample_batch.h"
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    BATCH_BYTES = 256 * 1024,
    FRAME_MAX = 1024 * 1024,
    LENGTH_BYTES = 4,
    OFFSET_BYTES = 8, /* Size of the base offset, which is the first field of a batch. */
    ARENA_BYTES = 4 * 1024 * 1024,
    RESPONSE_BATCHES_MAX = 64,
    GAPS_MAX = 64, /* Maximum number of partitions in a fetch. */
    CHUNKS_MAX = 2 * (RESPONSE_BATCHES_MAX + GAPS_MAX),
    END_WAIT_US = 20000,
    NEWEST_FETCH = 11, /* A version that still identifies topics by name. */
    NEWEST_METADATA = 8,
    NEWEST_FIND_COORDINATOR = 2,
};

/* Read-only state that all connections share. */
struct stub_state {
    int32_t partitions;
    int64_t records, batch_records;
    struct bytes batch;
    int listeners[KAFKA_STUB_BROKERS];
    int32_t ports[KAFKA_STUB_BROKERS];
};

struct connection {
    const struct stub_state *stub_state;
    int fd;
    struct arena arena;
    struct bytes head; /* The encoded response without its records. */
    struct kafka_request_header header;
    const unsigned char *body;
    size_t body_size;
    /* The chunks to send: parts of `head`, interleaved with the records of a fetch. */
    struct iovec chunks[CHUNKS_MAX];
    int chunk_count;
    struct gap {
        int chunk;
        size_t position; /* Position in `head` at which the records are inserted. */
    } gaps[GAPS_MAX];
    unsigned gap_count;
    unsigned char offsets[RESPONSE_BATCHES_MAX][OFFSET_BYTES];
    /* `batches` counts the batches in the response, and `batches_added` those already in `chunks`. */
    unsigned batches, batches_added;
};

static void die(const char *operation)
{
    perror(operation);
    exit(1);
}

/* ---- setup ---- */

static void build_batch(struct stub_state *s)
{
    bytes_init(&s->batch);
    s->batch_records = sample_batch_build(&s->batch, BATCH_BYTES);
    s->records -= s->records % s->batch_records;
}

static void open_listeners(struct stub_state *s)
{
    for (int i = 0; i < KAFKA_STUB_BROKERS; i++) {
        struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
        socklen_t size = sizeof(at);
        s->listeners[i] = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        if (s->listeners[i] < 0 || bind(s->listeners[i], (struct sockaddr *)&at, size) != 0 ||
            listen(s->listeners[i], SOMAXCONN) != 0 ||
            getsockname(s->listeners[i], (struct sockaddr *)&at, &size) != 0)
            die("listen");
        s->ports[i] = ntohs(at.sin_port);
    }
}

/* ---- responses ---- */

static void *alloc_array(struct connection *c, size_t count, size_t size)
{
    void *p = arena_alloc(&c->arena, (count + 1) * size);
    if (p == NULL)
        die("memory");
    return memset(p, 0, (count + 1) * size);
}

static void begin(struct connection *c)
{
    const struct kafka_request_header *h = &c->header;
    bytes_clear(&c->head);
    bytes_put_u32(&c->head, 0);
    kafka_response_header_encode(h->api_key, h->api_version, h->correlation_id, &c->head);
}

static void encode(struct connection *c, const void *response)
{
    begin(c);
    if (kafka_encode(KAFKA_RESPONSE, c->header.api_key, c->header.api_version, response, &c->head) != 0)
        die("encode");
}

static int16_t newest(const struct kafka_api *api)
{
    return api->key == KAFKA_API_FETCH              ? NEWEST_FETCH
           : api->key == KAFKA_API_METADATA         ? NEWEST_METADATA
           : api->key == KAFKA_API_FIND_COORDINATOR ? NEWEST_FIND_COORDINATOR
                                                    : api->newest_version;
}

static void handle_api_versions(struct connection *c)
{
    struct kafka_api_versions_response response = kafka_api_versions_response_default;
    response.api_keys.items = alloc_array(c, kafka_api_count(), sizeof(response.api_keys.items[0]));
    response.api_keys.count = (int32_t)kafka_api_count();
    for (size_t i = 0; i < kafka_api_count(); i++) {
        const struct kafka_api *api = kafka_api_at(i);
        response.api_keys.items[i] =
            (struct kafka_api_versions_response_api_key){api->key, api->oldest_version, newest(api)};
    }
    encode(c, &response);
}

static void describe_topic(struct connection *c, struct kafka_string name,
                           struct kafka_metadata_response_topic *topic)
{
    *topic = kafka_metadata_response_topic_default;
    topic->name = name;
    topic->partitions.count = c->stub_state->partitions;
    topic->partitions.items =
        alloc_array(c, (size_t)c->stub_state->partitions, sizeof(struct kafka_metadata_response_partition));
    for (int32_t p = 0; p < c->stub_state->partitions; p++) {
        struct kafka_metadata_response_partition *partition = &topic->partitions.items[p];
        *partition = kafka_metadata_response_partition_default;
        partition->partition_index = p;
        partition->leader_id = p % KAFKA_STUB_BROKERS;
        partition->replica_nodes.items = partition->isr_nodes.items = &partition->leader_id;
        partition->replica_nodes.count = partition->isr_nodes.count = 1;
    }
}

static void handle_metadata(struct connection *c, const struct kafka_metadata_request *m)
{
    struct kafka_metadata_response response = kafka_metadata_response_default;
    struct kafka_metadata_response_broker brokers[KAFKA_STUB_BROKERS];
    for (int32_t i = 0; i < KAFKA_STUB_BROKERS; i++) {
        brokers[i] = kafka_metadata_response_broker_default;
        brokers[i].node_id = i;
        brokers[i].host = kafka_string_of("127.0.0.1");
        brokers[i].port = c->stub_state->ports[i];
    }
    response.brokers.items = brokers;
    response.brokers.count = KAFKA_STUB_BROKERS;
    response.controller_id = 0;
    response.topics.count = m->topics.count > 0 ? m->topics.count : 0;
    response.topics.items =
        alloc_array(c, (size_t)response.topics.count, sizeof(struct kafka_metadata_response_topic));
    for (int32_t i = 0; i < response.topics.count; i++)
        describe_topic(c, m->topics.items[i].name, &response.topics.items[i]);
    encode(c, &response);
}

static void handle_find_coordinator(struct connection *c)
{
    struct kafka_find_coordinator_response response = kafka_find_coordinator_response_default;
    response.node_id = 0;
    response.host = kafka_string_of("127.0.0.1");
    response.port = c->stub_state->ports[0];
    encode(c, &response);
}

static void handle_list_offsets(struct connection *c, const struct kafka_list_offsets_request *m)
{
    struct kafka_list_offsets_response response = kafka_list_offsets_response_default;
    response.topics.count = m->topics.count;
    response.topics.items = alloc_array(c, (size_t)m->topics.count, sizeof(response.topics.items[0]));
    for (int32_t i = 0; i < m->topics.count; i++) {
        const struct kafka_list_offsets_request_topic *requested = &m->topics.items[i];
        struct kafka_list_offsets_response_topic *topic = &response.topics.items[i];
        topic->name = requested->name;
        topic->partitions.count = requested->partitions.count;
        topic->partitions.items =
            alloc_array(c, (size_t)requested->partitions.count, sizeof(topic->partitions.items[0]));
        for (int32_t k = 0; k < requested->partitions.count; k++) {
            struct kafka_list_offsets_response_partition *partition = &topic->partitions.items[k];
            *partition = kafka_list_offsets_response_partition_default;
            partition->partition_index = requested->partitions.items[k].partition_index;
            partition->offset = requested->partitions.items[k].timestamp == -1 ? c->stub_state->records : 0;
        }
    }
    encode(c, &response);
}

/* ---- fetch responses ---- */

static void add_chunk(struct connection *c, const void *data, size_t size)
{
    c->chunks[c->chunk_count++] = (struct iovec){(void *)(uintptr_t)data, size};
}

/* Returns the number of batches to send from the fetch offset, within the partition and response size
 * limits. */
static int64_t available(const struct connection *c, const struct kafka_fetch_request_partition *requested,
                         int32_t max_bytes)
{
    const struct stub_state *s = c->stub_state;
    int64_t left = (s->records - requested->fetch_offset) / s->batch_records;
    int64_t partition_limit = requested->partition_max_bytes / (int64_t)s->batch.size;
    int64_t response_limit = max_bytes / (int64_t)s->batch.size - c->batches;
    if (response_limit > RESPONSE_BATCHES_MAX - c->batches)
        response_limit = RESPONSE_BATCHES_MAX - c->batches;
    int64_t n = left < partition_limit ? left : partition_limit;
    return n < response_limit ? n : response_limit > 0 ? response_limit : 0;
}

static void read_partition(struct connection *c, const struct kafka_fetch_request *m,
                           const struct kafka_fetch_request_partition *requested,
                           struct kafka_fetch_response_partition *partition)
{
    int64_t n = available(c, requested, m->max_bytes);
    *partition = kafka_fetch_response_partition_default;
    partition->partition_index = requested->partition;
    partition->high_watermark = partition->last_stable_offset = c->stub_state->records;
    partition->log_start_offset = 0;
    partition->records =
        (struct kafka_bytes){c->stub_state->batch.data, (int32_t)(n * (int64_t)c->stub_state->batch.size)};
    for (int64_t i = 0; i < n; i++)
        store_be64(c->offsets[c->batches++],
                   (uint64_t)(requested->fetch_offset + i * c->stub_state->batch_records));
}

/* Adds the chunks for one partition's records. The batches differ only in their base offset, which the CRC
 * does not cover. */
static void on_records(void *data, size_t position, struct kafka_bytes records)
{
    struct connection *c = data;
    const struct bytes *batch = &c->stub_state->batch;
    c->gaps[c->gap_count++] = (struct gap){c->chunk_count, position};
    /* This is a placeholder for add_head_chunks, because `head` may still be reallocated. */
    add_chunk(c, NULL, 0);
    for (int64_t size = records.size; size > 0; size -= (int64_t)batch->size) {
        add_chunk(c, c->offsets[c->batches_added++], OFFSET_BYTES);
        add_chunk(c, batch->data + OFFSET_BYTES, batch->size - OFFSET_BYTES);
    }
}

static void add_head_chunks(struct connection *c)
{
    size_t at = 0;
    for (unsigned i = 0; i < c->gap_count; i++) {
        c->chunks[c->gaps[i].chunk] = (struct iovec){c->head.data + at, c->gaps[i].position - at};
        at = c->gaps[i].position;
    }
    add_chunk(c, c->head.data + at, c->head.size - at);
}

static void handle_fetch(struct connection *c, const struct kafka_fetch_request *m)
{
    struct kafka_fetch_response response = kafka_fetch_response_default;
    response.responses.count = m->topics.count;
    response.responses.items = alloc_array(c, (size_t)m->topics.count, sizeof(response.responses.items[0]));
    for (int32_t i = 0; i < m->topics.count; i++) {
        const struct kafka_fetch_request_topic *requested = &m->topics.items[i];
        struct kafka_fetch_response_topic *topic = &response.responses.items[i];
        topic->topic = requested->topic;
        topic->partitions.count = requested->partitions.count;
        topic->partitions.items =
            alloc_array(c, (size_t)requested->partitions.count, sizeof(topic->partitions.items[0]));
        for (int32_t k = 0; k < requested->partitions.count && k < GAPS_MAX; k++)
            read_partition(c, m, &requested->partitions.items[k], &topic->partitions.items[k]);
    }
    if (c->batches == 0)
        usleep(END_WAIT_US);
    begin(c);
    if (kafka_encode_with_gaps(KAFKA_RESPONSE, KAFKA_API_FETCH, c->header.api_version, &response, &c->head,
                               on_records, c) != 0)
        die("encode");
}

/* ---- connections ---- */

static bool handle_request(struct connection *c)
{
    union {
        struct kafka_metadata_request metadata;
        struct kafka_list_offsets_request list_offsets;
        struct kafka_fetch_request fetch;
        struct kafka_find_coordinator_request find_coordinator;
        struct kafka_api_versions_request api_versions;
    } m;
    int16_t key = c->header.api_key;
    if (key != KAFKA_API_METADATA && key != KAFKA_API_LIST_OFFSETS && key != KAFKA_API_FETCH &&
        key != KAFKA_API_FIND_COORDINATOR && key != KAFKA_API_API_VERSIONS)
        return false;
    if (kafka_decode(KAFKA_REQUEST, key, c->header.api_version, c->body, c->body_size, &c->arena, &m) != 0)
        return false;
    if (key == KAFKA_API_METADATA)
        handle_metadata(c, &m.metadata);
    else if (key == KAFKA_API_LIST_OFFSETS)
        handle_list_offsets(c, &m.list_offsets);
    else if (key == KAFKA_API_FETCH)
        handle_fetch(c, &m.fetch);
    else if (key == KAFKA_API_FIND_COORDINATOR)
        handle_find_coordinator(c);
    else
        handle_api_versions(c);
    return true;
}

static size_t chunks_size(const struct connection *c)
{
    size_t size = 0;
    for (int i = 0; i < c->chunk_count; i++)
        size += c->chunks[i].iov_len;
    return size;
}

static bool send_response(struct connection *c)
{
    add_head_chunks(c);
    size_t left = chunks_size(c);
    store_be32(c->head.data, (uint32_t)(left - LENGTH_BYTES));
    struct msghdr message = {.msg_iov = c->chunks, .msg_iovlen = (size_t)c->chunk_count};
    while (left > 0) {
        ssize_t n = sendmsg(c->fd, &message, MSG_NOSIGNAL);
        if (n <= 0)
            return false;
        left -= (size_t)n;
        for (size_t sent = (size_t)n; sent > 0;) {
            size_t step = sent < message.msg_iov->iov_len ? sent : message.msg_iov->iov_len;
            message.msg_iov->iov_base = (char *)message.msg_iov->iov_base + step;
            message.msg_iov->iov_len -= step;
            sent -= step;
            if (message.msg_iov->iov_len == 0) {
                message.msg_iov++;
                message.msg_iovlen--;
            }
        }
    }
    return true;
}

static bool serve_one(struct connection *c, unsigned char *frame)
{
    size_t header_size;
    if (recv(c->fd, frame, LENGTH_BYTES, MSG_WAITALL) != LENGTH_BYTES)
        return false;
    size_t size = load_be32(frame);
    if (size > FRAME_MAX || recv(c->fd, frame, size, MSG_WAITALL) != (ssize_t)size ||
        kafka_request_header_decode(frame, size, &c->header, &header_size) != 0 || header_size == 0)
        return false;
    c->body = frame + header_size;
    c->body_size = size - header_size;
    c->chunk_count = 0;
    c->gap_count = c->batches = c->batches_added = 0;
    bool served = handle_request(c) && send_response(c);
    arena_reset(&c->arena);
    return served;
}

static void *serve(void *data)
{
    struct connection *c = data;
    unsigned char *frame = malloc(FRAME_MAX);
    if (frame == NULL)
        die("memory");
    arena_init(&c->arena, ARENA_BYTES);
    bytes_init(&c->head);
    while (serve_one(c, frame))
        ;
    free(frame);
    arena_close(&c->arena);
    bytes_close(&c->head);
    close(c->fd);
    free(c);
    return NULL;
}

struct acceptor {
    const struct stub_state *stub_state;
    int listener;
};

static void *accept_loop(void *data)
{
    const struct acceptor *d = data;
    for (;;) {
        struct connection *c = calloc(1, sizeof(*c));
        pthread_t thread;
        int one = 1;
        if (c == NULL)
            die("memory");
        c->stub_state = d->stub_state;
        c->fd = accept(d->listener, NULL, NULL);
        if (c->fd < 0)
            die("accept");
        (void)setsockopt(c->fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
        if (pthread_create(&thread, NULL, serve, c) != 0)
            die("thread");
        pthread_detach(thread);
    }
    return NULL;
}

static __attribute__((noreturn)) void run(const struct stub_state *s)
{
    struct acceptor acceptors[KAFKA_STUB_BROKERS];
    pthread_t threads[KAFKA_STUB_BROKERS];
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    for (int i = 0; i < KAFKA_STUB_BROKERS; i++) {
        acceptors[i] = (struct acceptor){s, s->listeners[i]};
        if (pthread_create(&threads[i], NULL, accept_loop, &acceptors[i]) != 0)
            die("thread");
    }
    pthread_join(threads[0], NULL);
    _exit(1);
}

void kafka_stub_start(struct kafka_stub *kafka_stub, int32_t partitions, int64_t records)
{
    struct stub_state stub_state = {.partitions = partitions, .records = records};
    build_batch(&stub_state);
    open_listeners(&stub_state);
    kafka_stub->pid = fork();
    if (kafka_stub->pid < 0)
        die("fork");
    if (kafka_stub->pid == 0)
        run(&stub_state);
    int n = 0;
    for (int i = 0; i < KAFKA_STUB_BROKERS; i++) {
        n += snprintf(kafka_stub->bootstrap + n, sizeof(kafka_stub->bootstrap) - (size_t)n, "%s127.0.0.1:%d",
                      i > 0 ? "," : "", stub_state.ports[i]);
        close(stub_state.listeners[i]);
    }
    bytes_close(&stub_state.batch);
}

void kafka_stub_stop(struct kafka_stub *kafka_stub)
{
    kill(kafka_stub->pid, SIGKILL);
    waitpid(kafka_stub->pid, NULL, 0);
}
