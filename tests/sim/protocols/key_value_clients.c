/* The clients send what the libraries send for a bucket, except that a marker has a value too. They do not
 * wait for a slow response, so that operations overlap and some outcomes stay unknown. */
#include "proto/security/base64.h"
#include "proto/util/memory.h"
#include "tests/sim/protocols/clients.h"
#include "tests/sim/protocols/key_value_replicas.h"
#include "tests/sim/protocols/nats_connection.h"
#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#define KEY_FORMAT    "$KV.settings.k%u"
#define CAPPED_STREAM "capped"

enum { CLIENTS = 5, GAP_MS = 40, PATIENCE_MS = 250, SET_UP_MS = 100, STREAMS = 2, VALUE_MAX = 600 };
enum { HOT_KEYS = 3, OPERATIONS_PER_KEY = 64, DEPTH_MAX = 3, CAP_MAX = 20 };
enum { WRONG_LAST_SEQUENCE = 10071, NO_MESSAGE = 10037, NOT_FOUND = 404 };

/* Marks a revision that a restore has lost. The client still uses its sequence, which must match nothing. */
static const uint64_t LOST = UINT64_C(1) << 63;

struct client {
    struct key_value_clients *all;
    struct nats_connection connection;
    uint64_t request_ms;
    uint64_t seen[KV_KEYS]; /* The revisions that this client has last seen. */
};

struct key_value_clients {
    struct message_history *shared;
    unsigned replicas, cap;
    unsigned set_up; /* The number of streams that exist. */
    /* Operations from this one on have begun after the faults. 0 before that. */
    unsigned first_late;
    bool has_late_write, has_late_read;
    struct client clients[CLIENTS];
    struct kv_replicas *scans;
    struct kv_history history;
};

static unsigned draw(const struct key_value_clients *all, unsigned limit)
{
    return (unsigned)message_history_draw(all->shared, limit);
}

/* The history's revisions leave out the sequences that the stream has skipped. These two convert them. */
static uint64_t revision_of(const struct key_value_clients *all, const char *stream, uint64_t sequence)
{
    return (uint64_t)rank_of(all->shared->history, stream, 0, (int64_t)sequence);
}

static uint64_t sequence_of(const struct key_value_clients *all, uint64_t revision)
{
    if (revision >= LOST)
        return revision - LOST;
    return (uint64_t)(rank_to_offset(all->shared->history, BUCKET_STREAM, 0, (int64_t)revision - 1) + 1);
}

/* ---- responses ---- */

static uint64_t number_of(const json_t *object, const char *name)
{
    return (uint64_t)json_integer_value(json_object_get(object, name));
}

static unsigned parse_value(const char *text, size_t size)
{
    char digits[16];
    snprintf(digits, sizeof digits, "%.*s", (int)size, text);
    return (unsigned)atoi(digits);
}

static bool is_late(const struct key_value_clients *all, unsigned number)
{
    return all->first_late != 0 && number >= all->first_late;
}

static void on_written(struct client *c, unsigned number, const json_t *response)
{
    struct key_value_clients *all = c->all;
    const json_t *error = json_object_get(response, "error");
    const struct kv_operation *write = &all->history.operations[number];
    uint64_t revision = revision_of(all, BUCKET_STREAM, number_of(response, "seq"));
    if (error == NULL && revision != 0) {
        kv_history_stored(&all->history, number, revision);
        all->has_late_write |= is_late(all, number);
        message_history_count(all->shared, write->is_conditional ? "key_value_swaps" : "key_value_writes");
    } else if (number_of(error, "err_code") == WRONG_LAST_SEQUENCE) {
        const char *description = json_string_value(json_object_get(error, "description"));
        if (sscanf(description, "wrong last sequence: %" SCNu64, &revision) != 1)
            message_history_fail(all->shared, "a rejection names no revision: %s", description);
        revision = revision_of(all, BUCKET_STREAM, revision);
        kv_history_rejected(&all->history, number, revision);
        message_history_count(all->shared, write->expected >= LOST ? "key_value_lost_revisions_rejected"
                                                                   : "key_value_conflicts");
    } else {
        return;
    }
    c->seen[write->key] = revision;
}

static void on_read(struct client *c, unsigned number, bool is_by_revision, uint64_t sequence, unsigned value)
{
    struct key_value_clients *all = c->all;
    uint64_t revision = revision_of(all, BUCKET_STREAM, sequence);
    if (is_by_revision && revision != 0)
        kv_history_read_revision(&all->history, number, revision, value);
    if (is_by_revision)
        return;
    kv_history_read(&all->history, number, revision, value);
    c->seen[all->history.operations[number].key] = revision;
    all->has_late_read |= is_late(all, number);
    message_history_count(all->shared, "key_value_reads");
}

static void on_direct_response(struct client *c, unsigned number, const struct nats_message *m)
{
    static const char name[] = "\nNats-Sequence: ";
    const char *header = memmem(m->headers, m->headers_size, name, strlen(name));
    if (m->status == NOT_FOUND)
        on_read(c, number, false, 0, 0);
    else if (header != NULL)
        on_read(c, number, false, strtoull(header + strlen(name), NULL, 10),
                parse_value(m->body, m->body_size));
}

static void on_api_response(struct client *c, unsigned number, bool is_by_revision, const json_t *response)
{
    const json_t *message = json_object_get(response, "message"), *data = json_object_get(message, "data");
    char value[VALUE_MAX];
    ssize_t size = data != NULL
                       ? base64_decode(json_string_value(data), json_string_length(data), value, sizeof value)
                       : 0;
    if (message != NULL)
        on_read(c, number, is_by_revision, number_of(message, "seq"),
                size > 0 ? parse_value(value, (size_t)size) : 0);
    else if (number_of(json_object_get(response, "error"), "err_code") == NO_MESSAGE)
        on_read(c, number, is_by_revision, 0, 0);
}

static void check_cap(struct key_value_clients *all, const json_t *state)
{
    uint64_t last = revision_of(all, CAPPED_STREAM, number_of(state, "last_seq")),
             messages = number_of(state, "messages");
    if (last == 0)
        return;
    if (messages != (last < all->cap ? last : all->cap) ||
        revision_of(all, CAPPED_STREAM, number_of(state, "first_seq")) != last - messages + 1)
        message_history_fail(
            all->shared, "a stream with max_msgs=%u has %" PRIu64 " messages from %" PRIu64 " to %" PRIu64,
            all->cap, messages, number_of(state, "first_seq"), last);
    if (last > all->cap)
        message_history_count(all->shared, "key_value_caps_checked");
}

static void on_message(void *data, const struct nats_message *m)
{
    struct client *c = data;
    char inbox[16];
    unsigned number;
    if (sscanf(m->subject, "%*[^.].%15[a-z].%u", inbox, &number) != 2)
        return;
    json_t *response = json_loadb(m->body, m->body_size, 0, NULL);
    if (strcmp(inbox, "write") == 0)
        on_written(c, number, response);
    else if (strcmp(inbox, "direct") == 0)
        on_direct_response(c, number, m);
    else if (strcmp(inbox, "last") == 0 || strcmp(inbox, "revision") == 0)
        on_api_response(c, number, strcmp(inbox, "revision") == 0, response);
    else if (strcmp(inbox, "info") == 0)
        check_cap(c->all, json_object_get(response, "state"));
    else if (strcmp(inbox, "create") == 0 && number == c->all->set_up)
        c->all->set_up += json_object_get(response, "config") != NULL;
    json_decref(response);
    uint64_t next_ms = message_history_now_ms(c->all->shared) + draw(c->all, GAP_MS);
    if (c->all->set_up == STREAMS && next_ms < c->request_ms)
        c->request_ms = next_ms;
}

/* ---- requests ---- */

static void set_up(struct client *c)
{
    struct key_value_clients *all = c->all;
    char config[320];
    if (all->set_up == 0)
        snprintf(config, sizeof config,
                 "{\"name\":\"" BUCKET_STREAM
                 "\",\"subjects\":[\"$KV.settings.>\"],\"max_msgs_per_subject\":%u,"
                 "\"discard\":\"new\",\"allow_rollup_hdrs\":true,\"deny_delete\":true,\"allow_direct\":true,"
                 "\"num_replicas\":%u}",
                 all->history.depth, all->replicas);
    else
        snprintf(config, sizeof config,
                 "{\"name\":\"" CAPPED_STREAM "\",\"max_msgs\":%u,\"num_replicas\":%u}", all->cap,
                 all->replicas);
    nats_connection_request(&c->connection,
                            all->set_up == 0 ? "$JS.API.STREAM.CREATE." BUCKET_STREAM
                                             : "$JS.API.STREAM.CREATE." CAPPED_STREAM,
                            "create", all->set_up, "", config);
}

/* A condition of 0 is a creation. So is one that names a marker. */
static void send_write(struct client *c, unsigned key)
{
    static const char *const kinds[] = {"KV-Operation: PURGE\r\nNats-Rollup: sub\r\n",
                                        "KV-Operation: DEL\r\n", ""};
    struct key_value_clients *all = c->all;
    unsigned kind = draw(all, 10);
    const struct kv_operation write = {.key = key,
                                       .is_write = true,
                                       .is_purge = kind == 0,
                                       .is_conditional = draw(all, 3) != 0,
                                       .expected =
                                           draw(all, 2) == 0 ? c->seen[key] : all->history.newest_of[key]};
    unsigned number = kv_history_begin(&all->history, write);
    char subject[32], headers[128], value[VALUE_MAX];
    int size = snprintf(headers, sizeof headers, "%s", kinds[kind < 2 ? kind : 2]);
    if (write.is_conditional)
        snprintf(headers + size, sizeof headers - (size_t)size,
                 "Nats-Expected-Last-Subject-Sequence: %" PRIu64 "\r\n", sequence_of(all, write.expected));
    snprintf(subject, sizeof subject, KEY_FORMAT, key);
    snprintf(value, sizeof value, "%-*u", (int)draw(all, VALUE_MAX), number);
    nats_connection_request(&c->connection, subject, "write", number, headers, value);
}

static void send_read(struct client *c, unsigned key)
{
    unsigned number = kv_history_begin(&c->all->history, (struct kv_operation){.key = key}),
             kind = draw(c->all, 4);
    char text[96];
    if (kind < 2) {
        snprintf(text, sizeof text, "$JS.API.DIRECT.GET." BUCKET_STREAM "." KEY_FORMAT, key);
        nats_connection_request(&c->connection, text, "direct", number, "", "");
        return;
    }
    bool is_by_revision = kind == 2 && c->seen[key] != 0;
    if (is_by_revision)
        snprintf(text, sizeof text, "{\"seq\":%" PRIu64 "}", sequence_of(c->all, c->seen[key]));
    else
        snprintf(text, sizeof text, "{\"last_by_subj\":\"" KEY_FORMAT "\"}", key);
    nats_connection_request(&c->connection, "$JS.API.STREAM.MSG.GET." BUCKET_STREAM,
                            is_by_revision ? "revision" : "last", number, "", text);
}

/* The hot keys change over time, so that new keys are created and old ones stay behind in the log. */
static void send_requests(struct client *c)
{
    struct key_value_clients *all = c->all;
    unsigned key = (all->history.count / OPERATIONS_PER_KEY + draw(all, HOT_KEYS)) % KV_KEYS;
    for (unsigned left = 1 + draw(all, 2); left > 0 && all->history.count + 1 < KV_OPERATIONS_MAX; left--) {
        unsigned kind = draw(all, 12);
        if (kind < 5)
            send_write(c, key);
        else if (kind < 9)
            send_read(c, key);
        else if (kind < 11)
            nats_connection_request(&c->connection, CAPPED_STREAM, "capped", 0, "", "message");
        else
            nats_connection_request(&c->connection, "$JS.API.STREAM.INFO." CAPPED_STREAM, "info", 0, "", "");
    }
}

static void step_client(struct client *c, bool has_started)
{
    struct key_value_clients *all = c->all;
    uint64_t now_ms = message_history_now_ms(all->shared);
    nats_connection_read(&c->connection, on_message, c);
    if (client_socket_is_lost(&c->connection.socket))
        nats_connection_close(&c->connection);
    if (!nats_connection_maintain(&c->connection) || now_ms < c->request_ms)
        return;
    c->request_ms = now_ms + (has_started ? PATIENCE_MS : SET_UP_MS);
    if (all->set_up < STREAMS && c == all->clients)
        set_up(c);
    else if (has_started && !(all->has_late_write && all->has_late_read))
        send_requests(c);
}

bool key_value_clients_step(struct key_value_clients *all, bool has_started)
{
    if (all->shared->has_ended && all->first_late == 0)
        all->first_late = all->history.count + 1;
    for (unsigned i = 0; i < CLIENTS; i++)
        step_client(&all->clients[i], has_started);
    if (has_started)
        kv_replicas_step(all->scans);
    return all->set_up == STREAMS;
}

void key_value_clients_node_stopping(struct key_value_clients *all, const struct sim_node *n)
{
    kv_replicas_node_stopping(all->scans, n);
}

bool key_value_clients_are_settled(struct key_value_clients *all, char *why, size_t why_size)
{
    if (all->has_late_write && all->has_late_read)
        return kv_replicas_are_settled(all->scans, why, why_size);
    snprintf(why, why_size, "no %s of " BUCKET_STREAM " succeeds", all->has_late_write ? "read" : "write");
    return false;
}

struct key_value_clients *key_value_clients_create(struct message_history *h, struct env *env,
                                                   unsigned replicas)
{
    struct key_value_clients *all = memory_zalloc(sizeof *all);
    all->shared = h;
    all->replicas = replicas;
    all->cap = 1 + draw(all, CAP_MAX);
    all->history.history = h->history;
    all->history.depth = 1 + draw(all, DEPTH_MAX);
    all->scans = kv_replicas_create(h->cluster, &all->history);
    for (unsigned i = 0; i < CLIENTS; i++) {
        struct client *c = &all->clients[i];
        *c = (struct client){.all = all, .connection.socket = {h, env, .port = CLUSTER_NATS_PORT}};
        snprintf(c->connection.name, sizeof c->connection.name, "kv%u", i);
    }
    return all;
}

void key_value_clients_roll_back(struct key_value_clients *all)
{
    uint64_t kept = (uint64_t)rank_count_kept(all->shared->history, BUCKET_STREAM, 0, INT64_MAX);
    kv_history_roll_back(&all->history, kept);
    all->scans = kv_replicas_create(all->shared->cluster, &all->history);
    for (struct client *c = all->clients; c < all->clients + CLIENTS; c++)
        for (unsigned key = 0; key < KV_KEYS; key++)
            c->seen[key] += c->seen[key] > kept ? LOST : 0;
}
