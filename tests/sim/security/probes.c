/* Runs the probes and checks their results; see probes.h. */
#include "node/base/assert.h"
#include "node/cluster/cluster.h"
#include "node/session/quota.h"
#include "proto/arena.h"
#include "proto/batch.h"
#include "proto/error.h"
#include "proto/security/base64.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/security/probe_connection.h"
#include "tests/sim/security/probes.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    TIMEOUT_MS = 2500, /* Exceeds LOGIN_READY_WAIT_MS. */
    PAUSE_MIN_MS = 20,
    PAUSE_MAX_MS = 80,
    VISIT_MAX_MS = 4000,
    VALUE_BYTES = 400,
    READ_BYTES = 1 << 20,
    ARENA_BYTES = 1 << 20,
    CLOCK_ERROR_PERCENT = 125, /* Covers the drift of a node's clock. */
};

enum activity { ACTIVITY_LOGIN, ACTIVITY_PRODUCE, ACTIVITY_FETCH, ACTIVITY_SUBSCRIBE };

/* The first two probes use ROLE_GRANTED, so that records are written and read while others lack rights. */
static const enum activity activities[] = {ACTIVITY_PRODUCE, ACTIVITY_FETCH,     ACTIVITY_LOGIN,
                                           ACTIVITY_PRODUCE, ACTIVITY_SUBSCRIBE, ACTIVITY_SUBSCRIBE};
enum { GRANTED_PROBES = 2, PROBES = sizeof(activities) / sizeof(activities[0]) };

/* A record's value starts with its index in `records`. */
struct probe_record {
    const struct target *writer;
    unsigned node;
    uint64_t floors[CLUSTER_MAX_NODES]; /* The floors of all nodes when the record was sent. */
    bool is_denied, is_read;
};

/* The state of one connection. */
struct visit {
    const struct target *target;
    enum activity activity;
    unsigned node; /* Its slot. */
    unsigned password;
    struct credential credential;
    struct sasl_exchange exchange;
    uint64_t end_ms;
    bool is_waiting;         /* True while the connection attempt or a request is pending. */
    uint64_t sent_ms, floor; /* The time and the node's floor when the last request was sent. */
    uint64_t served_ms;      /* The same for the last request that got a response after the login, or 0. */
    uint64_t served_floor;
    uint64_t login_ms, login_floor, lifetime_ms;
    bool is_subscribed;
    uint64_t subscribed_floor;
    uint32_t record; /* The record that is being produced. */
    uint64_t produced_bytes;
};

struct probe {
    struct probes *all;
    struct probe_connection connection;
    uint64_t due_ms; /* The time of the next action or, while waiting, of the timeout. */
    struct visit visit;
};

struct probes {
    struct administrator *administrator;
    struct access_history *access;
    struct history *history;
    struct sim *sim;
    uint8_t topic_id[TOPIC_ID_SIZE];
    unsigned leader;     /* The topic's last known leader, as a slot. */
    int64_t last_offset; /* The offset of the last acknowledged record. */
    struct probe_record *records;
    uint32_t record_count, record_capacity;
    struct arena arena; /* Holds the message that is being handled. */
    struct probe probes[PROBES];
    /* The successes of ROLE_GRANTED. */
    unsigned login_nodes; /* A mask of 1 << slot. */
    bool has_produced, has_read;
    bool expects_success;
};

static uint64_t now_ms(const struct probe *p)
{
    return sim_now_ns(p->all->sim) / NS_PER_MS;
}

static uint64_t draw(const struct probe *p, uint64_t limit)
{
    return sim_random(p->all->sim, limit);
}

static void count(const struct probe *p, const char *name)
{
    counters_add(p->all->history->counters, name, 1);
}

static bool is_granted_target(const struct probe *p)
{
    return p->visit.target == p->all->administrator->targets[ROLE_GRANTED];
}

static void fail(const struct probe *p, uint64_t floor, const char *what)
{
    history_fail(p->all->history, "node %u, at metadata version %" PRIu64 " or later, %s (user %s)",
                 node_of_slot(p->visit.node), floor, what, p->visit.target->name);
}

static void send_request(struct probe *p, uint16_t type, const ProtobufCMessage *message,
                         const struct bytes *payload)
{
    p->visit.is_waiting = true;
    p->visit.sent_ms = now_ms(p);
    p->visit.floor = p->all->access->floors[p->visit.node];
    p->due_ms = now_ms(p) + TIMEOUT_MS;
    probe_connection_send(&p->connection, type, message, payload);
}

static const void *unpack(struct probe *p, const ProtobufCMessageDescriptor *type,
                          const struct probe_frame *f)
{
    const void *message =
        protobuf_c_message_unpack(type, arena_allocator(&p->all->arena), f->head.header_length, f->header);
    ASSERT(message != NULL);
    return message;
}

/* Returns the error in `status`. After an error, the visit ends. */
static int take_status(struct probe *p, const Flotilla__Status *status)
{
    if (status == NULL || status->error == 0)
        return 0;
    if (status->leader_id != 0)
        p->all->leader = slot_of_node(status->leader_id);
    probe_connection_close(&p->connection);
    return status->error;
}

/* ---- logging in ---- */

static void on_connected(struct probe_connection *c)
{
    Flotilla__HelloRequest m = FLOTILLA__HELLO_REQUEST__INIT;
    m.min_version = FRAME_PROTOCOL_MIN;
    m.max_version = FRAME_PROTOCOL_MAX;
    send_request(container_of(c, struct probe, connection), FRAME_HELLO, &m.base, NULL);
}

static void send_token(struct probe *p, const char *mechanism, struct sasl_message *token)
{
    Flotilla__AuthenticateRequest m = FLOTILLA__AUTHENTICATE_REQUEST__INIT;
    m.mechanism = (char *)(uintptr_t)mechanism;
    m.token = (ProtobufCBinaryData){token->size, (uint8_t *)token->data};
    send_request(p, FRAME_AUTHENTICATE, &m.base, NULL);
}

static void on_hello(struct probe *p, const Flotilla__HelloResponse *m)
{
    const struct client_security *security = &p->visit.credential.security;
    struct sasl_message token;
    if (take_status(p, m->status) != 0)
        return;
    sasl_begin(&p->visit.exchange, security, security->password, "probe", &token);
    send_token(p, client_security_mechanism(security), &token);
}

/* The challenge for an unknown user has an invented salt, for which no key is cached. The probe therefore
 * always substitutes the shared salt. This changes no valid challenge. */
static void send_proof(struct probe *p, const ProtobufCBinaryData *received)
{
    struct visit *v = &p->visit;
    struct sasl_key_cache key = *v->credential.key;
    struct sasl_message token;
    char salt[BASE64_TEXT_SIZE(SCRAM_SALT_MAX)], challenge[512];
    const uint8_t *nonce_end = memchr(received->data, ',', received->len);
    ASSERT(nonce_end != NULL);
    base64_encode(key.verifier.salt, key.verifier.salt_size, salt);
    snprintf(challenge, sizeof(challenge), "%.*s,s=%s,i=%" PRIu32, (int)(nonce_end - received->data),
             (const char *)received->data, salt, key.verifier.iterations);
    const char *problem = sasl_continue(&v->exchange, &v->credential.security, key.password, &key, challenge,
                                        strlen(challenge), &token);
    ASSERT(problem == NULL);
    send_token(p, "", &token);
}

static void on_authenticate(struct probe *p, const Flotilla__AuthenticateResponse *m)
{
    struct visit *v = &p->visit;
    int status = take_status(p, m->status);
    if (status == ERR_AUTHENTICATION_FAILED) {
        count(p, "probe_logins_rejected");
        if (target_must_have(v->target, ATTRIBUTE_PASSWORD, v->password, v->floor))
            fail(p, v->floor, "rejected a valid password");
    }
    if (status != 0)
        return;
    if (!m->done) {
        send_proof(p, &m->token);
        return;
    }
    count(p, "probe_logins");
    if (!target_may_have(v->target, ATTRIBUTE_PASSWORD, v->password, v->floor))
        fail(p, v->floor, "accepted an invalid password");
    v->login_ms = now_ms(p);
    v->login_floor = v->floor;
    v->lifetime_ms = m->lifetime_ms;
    if (is_granted_target(p))
        p->all->login_nodes |= 1u << v->node;
    if (v->activity == ACTIVITY_LOGIN)
        probe_connection_close(&p->connection);
}

/* ---- checks ---- */

/* Checks the result of an operation that needs `right`. */
static void check_decision(struct probe *p, enum attribute right, int status, uint64_t floor)
{
    bool writes = right == ATTRIBUTE_WRITE;
    if (status == 0 && !target_may_have(p->visit.target, right, 1, floor))
        fail(p, floor, writes ? "allowed a write without the right" : "allowed a read without the right");
    if (status != ERR_TOPIC_DENIED)
        return;
    count(p, writes ? "probe_writes_denied" : "probe_reads_denied");
    if (target_must_have(p->visit.target, right, 1, floor))
        fail(p, floor, writes ? "denied a granted write" : "denied a granted read");
}

/* Runs when a request has succeeded. A node ends sessions and subscriptions shortly after the cause, so the
 * checks use the time and floor of the previous request. */
static void check_still_served(struct probe *p)
{
    struct visit *v = &p->visit;
    if (v->served_ms != 0) {
        if (target_must_have(v->target, ATTRIBUTE_PASSWORD, 0, v->served_floor))
            fail(p, v->served_floor, "still serves the connection of a deleted user");
        if (v->is_subscribed && target_must_have(v->target, ATTRIBUTE_READ, 0, v->served_floor))
            fail(p, v->served_floor, "has not ended a subscription whose right was revoked");
        if (v->lifetime_ms != 0 && v->served_ms - v->login_ms > v->lifetime_ms * CLOCK_ERROR_PERCENT / 100)
            fail(p, v->served_floor, "still serves an expired session");
    }
    v->served_ms = v->sent_ms;
    v->served_floor = v->floor;
}

/* A node delays the request after the one that exceeds the quota, so two records are not counted. */
static void check_quota(struct probe *p)
{
    struct visit *v = &p->visit;
    uint32_t quotas = target_values(v->target, ATTRIBUTE_QUOTA, v->login_floor);
    v->produced_bytes += VALUE_BYTES;
    if ((quotas & 1) != 0)
        return;
    uint64_t bytes_per_s = (uint64_t)(31 - __builtin_clz(quotas)) * QUOTA_STEP_BYTES_PER_S;
    uint64_t window_ms = (now_ms(p) - v->login_ms) * CLOCK_ERROR_PERCENT / 100 + QUOTA_BURST_MS;
    count(p, "probe_quotas_checked");
    if (v->produced_bytes > bytes_per_s * window_ms / 1000 + 2 * VALUE_BYTES)
        fail(p, v->login_floor, "accepted more bytes than the quota allows");
}

static void check_record(struct probe *p, const struct record *record, uint64_t request_floor)
{
    ASSERT(record->value_size == VALUE_BYTES && load_be32(record->value) < p->all->record_count);
    struct probe_record *r = &p->all->records[load_be32(record->value)];
    uint64_t floor = r->floors[p->visit.node] > request_floor ? r->floors[p->visit.node] : request_floor;
    r->is_read = true;
    count(p, "probe_records_read");
    if (r->is_denied || !target_may_have(r->writer, ATTRIBUTE_WRITE, 1, r->floors[r->node]))
        history_fail(p->all->history, "node %u stored a record that %s had no right to write",
                     node_of_slot(r->node), r->writer->name);
    if (!target_may_have(p->visit.target, ATTRIBUTE_READ, 1, floor))
        fail(p, floor, "delivered a record that was produced after the right to read was revoked");
    p->all->has_read |= is_granted_target(p);
}

static void check_records(struct probe *p, const struct probe_frame *f, uint64_t request_floor)
{
    for (size_t at = 0, size = frame_payload_size(&f->head); at < size;) {
        struct batch_reader reader;
        struct record record;
        struct batch_header header;
        int rv = batch_header_decode(f->payload + at, size - at, size - at, &header);
        if (rv == 0)
            rv = batch_reader_init(&reader, f->payload + at, header.size, BATCH_MAX_SIZE);
        ASSERT(rv == 0);
        while (batch_reader_next(&reader, &record) == 1)
            check_record(p, &record, request_floor);
        at += header.size;
        batch_reader_close(&reader);
    }
}

/* ---- producing ---- */

static uint32_t add_record(struct probe *p)
{
    struct probes *all = p->all;
    if (all->record_count == all->record_capacity) {
        all->record_capacity = 2 * all->record_capacity + 256;
        all->records = memory_realloc(all->records, all->record_capacity * sizeof(*all->records));
    }
    struct probe_record *r = &all->records[all->record_count];
    *r = (struct probe_record){.writer = p->visit.target, .node = p->visit.node};
    memcpy(r->floors, all->access->floors, sizeof(r->floors));
    return all->record_count++;
}

static void produce(struct probe *p)
{
    const struct batch_options options = {.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    Flotilla__ProduceRequest m = FLOTILLA__PRODUCE_REQUEST__INIT;
    unsigned char value[VALUE_BYTES] = {0};
    struct batch_builder builder;
    struct bytes batch;
    p->visit.record = add_record(p);
    store_be32(value, p->visit.record);
    bytes_init(&batch);
    batch_builder_init(&builder);
    batch_builder_add(&builder, env_wall_ms(p->all->administrator->client->env), NULL, 0, value,
                      sizeof(value), NULL, 0);
    int rv = batch_builder_finish(&builder, &options, &batch);
    ASSERT(rv == 0);
    m.topic_id = (ProtobufCBinaryData){TOPIC_ID_SIZE, p->all->topic_id};
    m.acks = -1;
    m.timeout_ms = TIMEOUT_MS;
    send_request(p, FRAME_PRODUCE, &m.base, &batch);
    batch_builder_close(&builder);
    bytes_close(&batch);
}

static void on_produced(struct probe *p, const Flotilla__ProduceResponse *m)
{
    struct probe_record *r = &p->all->records[p->visit.record];
    int status = take_status(p, m->status);
    check_decision(p, ATTRIBUTE_WRITE, status, p->visit.floor);
    r->is_denied = status == ERR_TOPIC_DENIED;
    if (r->is_denied && r->is_read)
        fail(p, p->visit.floor, "stored a record although it denied the write");
    if (status != 0)
        return;
    p->all->last_offset = m->base_offset;
    p->all->has_produced |= is_granted_target(p);
    check_quota(p);
    check_still_served(p);
}

/* ---- reading ---- */

static void fetch(struct probe *p)
{
    Flotilla__FetchRequest m = FLOTILLA__FETCH_REQUEST__INIT;
    m.topic_id = (ProtobufCBinaryData){TOPIC_ID_SIZE, p->all->topic_id};
    m.offset = p->all->last_offset + (int64_t)draw(p, 2); /* At the end of the log, the fetch waits. */
    m.max_bytes = READ_BYTES;
    m.min_bytes = 1;
    m.max_wait_ms = 500;
    send_request(p, FRAME_FETCH, &m.base, NULL);
}

static void on_fetched(struct probe *p, const Flotilla__FetchResponse *m, const struct probe_frame *f)
{
    int status = take_status(p, m->status);
    check_decision(p, ATTRIBUTE_READ, status, p->visit.floor);
    check_records(p, f, p->visit.floor);
    if (status == 0)
        check_still_served(p);
}

static void subscribe(struct probe *p)
{
    Flotilla__SubscribeRequest m = FLOTILLA__SUBSCRIBE_REQUEST__INIT;
    m.subscription = 1;
    m.topic_id = (ProtobufCBinaryData){TOPIC_ID_SIZE, p->all->topic_id};
    m.offset = p->all->last_offset;
    m.credit_bytes = READ_BYTES;
    send_request(p, FRAME_SUBSCRIBE, &m.base, NULL);
    p->visit.subscribed_floor = p->visit.floor;
}

static void on_subscribed(struct probe *p, const Flotilla__SubscribeResponse *m)
{
    int status = take_status(p, m->status);
    check_decision(p, ATTRIBUTE_READ, status, p->visit.floor);
    p->visit.is_subscribed = status == 0;
}

static void on_push(struct probe *p, const Flotilla__Push *m, const struct probe_frame *f)
{
    int status = take_status(p, m->status);
    check_records(p, f, p->visit.subscribed_floor);
    if (status != ERR_TOPIC_DENIED)
        return;
    count(p, "probe_subscriptions_revoked");
    check_decision(p, ATTRIBUTE_READ, status, p->visit.subscribed_floor);
}

static void ping(struct probe *p)
{
    Flotilla__PingRequest m = FLOTILLA__PING_REQUEST__INIT;
    send_request(p, FRAME_PING, &m.base, NULL);
}

static void on_pong(struct probe *p, const Flotilla__PingResponse *m)
{
    if (take_status(p, m->status) == 0)
        check_still_served(p);
}

/* ---- the course of a visit ---- */

static uint64_t pause_end_ms(const struct probe *p)
{
    return now_ms(p) + PAUSE_MIN_MS + draw(p, PAUSE_MAX_MS - PAUSE_MIN_MS);
}

static void on_frame(struct probe_connection *c, const struct probe_frame *f)
{
    struct probe *p = container_of(c, struct probe, connection);
    arena_reset(&p->all->arena);
    if (f->head.type == FRAME_PUSH) {
        on_push(p, unpack(p, &flotilla__push__descriptor, f), f);
        return;
    }
    if (f->head.correlation == 0) /* The node explains why it closes the connection. */
        return;
    p->visit.is_waiting = false;
    p->due_ms = pause_end_ms(p);
    if (f->head.type == FRAME_HELLO)
        on_hello(p, unpack(p, &flotilla__hello_response__descriptor, f));
    else if (f->head.type == FRAME_AUTHENTICATE)
        on_authenticate(p, unpack(p, &flotilla__authenticate_response__descriptor, f));
    else if (f->head.type == FRAME_PRODUCE)
        on_produced(p, unpack(p, &flotilla__produce_response__descriptor, f));
    else if (f->head.type == FRAME_FETCH)
        on_fetched(p, unpack(p, &flotilla__fetch_response__descriptor, f), f);
    else if (f->head.type == FRAME_SUBSCRIBE)
        on_subscribed(p, unpack(p, &flotilla__subscribe_response__descriptor, f));
    else
        on_pong(p, unpack(p, &flotilla__ping_response__descriptor, f));
}

static void start_visit(struct probe *p)
{
    struct probes *all = p->all;
    size_t index = (size_t)(p - all->probes);
    const struct sim_cluster *cluster = all->access->cluster;
    struct visit *v = &p->visit;
    *v = (struct visit){.activity = activities[index], .end_ms = now_ms(p) + draw(p, VISIT_MAX_MS)};
    bool is_granted = index < GRANTED_PROBES || all->expects_success;
    v->target = all->administrator->targets[is_granted ? ROLE_GRANTED : draw(p, ROLES)];
    if (v->activity == ACTIVITY_SUBSCRIBE && draw(p, 4) == 0)
        v->activity = ACTIVITY_FETCH;
    v->node =
        v->activity == ACTIVITY_LOGIN || draw(p, 4) == 0 ? (unsigned)draw(p, cluster->count) : all->leader;
    v->password = target_latest(v->target, ATTRIBUTE_PASSWORD);
    if (v->password == 0 || (v->activity == ACTIVITY_LOGIN && !is_granted && draw(p, 2) == 0))
        v->password = 1 + (unsigned)draw(p, PASSWORDS);
    credential_init(&v->credential, v->target->name, v->password, 1 + draw(p, SCRAM_MECHANISMS));
    v->is_waiting = true;
    p->due_ms = now_ms(p) + TIMEOUT_MS;
    probe_connection_open(&p->connection, all->administrator->client->env,
                          sim_host_name(cluster->nodes[v->node].host), core_of_node(node_of_slot(v->node)));
}

static void probe_step(struct probe *p)
{
    struct visit *v = &p->visit;
    if (p->connection.stream == NULL && v->is_waiting) {
        v->is_waiting = false;
        p->due_ms = pause_end_ms(p);
    }
    if (now_ms(p) < p->due_ms)
        return;
    if (p->connection.stream == NULL)
        start_visit(p);
    else if (v->is_waiting || now_ms(p) >= v->end_ms)
        probe_connection_close(&p->connection);
    else if (v->activity == ACTIVITY_PRODUCE)
        produce(p);
    else if (v->activity == ACTIVITY_FETCH)
        fetch(p);
    else if (v->is_subscribed)
        ping(p);
    else
        subscribe(p);
}

void probes_step(struct probes *p)
{
    for (unsigned i = 0; i < PROBES; i++)
        probe_step(&p->probes[i]);
}

void probes_stop(struct probes *p)
{
    for (unsigned i = 0; i < PROBES; i++)
        probe_connection_close(&p->probes[i].connection);
}

void probes_expect_success(struct probes *p)
{
    p->login_nodes = 0;
    p->has_produced = p->has_read = false;
    p->expects_success = true;
}

bool probes_have_succeeded(const struct probes *p, char *why, size_t why_size)
{
    const char *missing = (cluster_members(p->access->cluster) & ~p->login_nodes) != 0
                              ? "log in on every node"
                          : !p->has_produced ? "produce"
                          : !p->has_read     ? "read"
                                             : NULL;
    if (missing != NULL)
        snprintf(why, why_size, "a user with all rights cannot %s", missing);
    return missing == NULL;
}

struct probes *probes_create(struct administrator *administrator, const uint8_t topic_id[TOPIC_ID_SIZE])
{
    struct probes *p = memory_zalloc(sizeof(*p));
    p->administrator = administrator;
    p->access = administrator->history;
    p->history = p->access->history;
    p->sim = p->access->cluster->sim;
    memcpy(p->topic_id, topic_id, TOPIC_ID_SIZE);
    arena_init(&p->arena, ARENA_BYTES);
    for (unsigned i = 0; i < PROBES; i++) {
        p->probes[i] =
            (struct probe){.all = p, .connection = {.connected = on_connected, .received = on_frame}};
        bytes_init(&p->probes[i].connection.input);
    }
    return p;
}
