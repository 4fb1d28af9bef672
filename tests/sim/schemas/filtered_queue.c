/* The header "order" has the number of an order. Version N of the subject has N - 1 unused fields before
 * `total`, so no version decodes the records of another one. */
#include "tests/sim/schemas/filtered_queue.h"
#include "node/service/admin/admin.h"
#include "node/service/queues/consume/leases.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/service/queues/publish/publisher.h"
#include "node/service/schemas/registry.h"
#include "proto/contract.h"
#include "proto/queue/death.h"
#include "proto/util/memory.h"
#include "tests/sim/queues/sessions.h"
#include <stdio.h>

#define TOPIC "filtered-topic"
#define QUEUE "filtered-orders"

enum { VERSIONS = 60, SENDERS = 3, BURST = 6, ORDERS = 200 * BURST, STEPS_PER_BURST = 50, TIMEOUT_MS = 5000 };
enum { LIMIT = 30 }; /* The filter selects the totals above it. A total fits into one byte of Avro. */
enum stage { CREATE_TOPIC, REGISTER, DECLARE_DEAD_LETTERS, DECLARE, SEND };
enum encoding { AS_AVRO, AS_JSON, AS_TEXT, AS_TRUNCATED_AVRO, AS_UNKNOWN_SCHEMA, AS_BROKEN_JSON, ENCODINGS };
enum outcome { EXCLUDED, DELIVERED, BURIED };

struct order {
    enum outcome expected;
    bool is_confirmed, has_arrived;
};

struct client {
    struct filtered_queue *workload;
    struct sim_node *node; /* NULL if the client has no call. */
    unsigned incarnation;
    struct session session;
    struct admin_req creation;
    struct registry_call registry;
    struct definition_req definition;
    struct publisher *publisher;
    unsigned first; /* The number of the burst's first order. */
    struct lease_receive receive;
    struct inspect_req scan;
};

struct filtered_queue {
    struct sim_cluster *cluster;
    struct history *history;
    struct client admin, worker, auditor, senders[SENDERS];
    enum stage stage;
    uint64_t queue_id, dead_queue_id;
    char schema[128 + 64 * VERSIONS];
    int32_t ids[1 + VERSIONS];
    unsigned latest, latest_sent; /* Acknowledged versions. */
    struct order orders[ORDERS];
    unsigned sent;
    struct scan_cursor cursor;
};

static unsigned draw(struct filtered_queue *w, unsigned limit)
{
    return (unsigned)sim_random(w->cluster->sim, limit);
}

static bool has_call(const struct client *c)
{
    return c->node != NULL && c->node->node != NULL && c->node->incarnation == c->incarnation;
}

/* Returns false if the client is busy, or its random node is down. */
static bool begin_call(struct filtered_queue *w, struct client *c)
{
    struct sim_node *n = cluster_draw_core(&w->cluster->nodes[draw(w, w->cluster->count)]);
    struct session session;
    if (has_call(c) || !sessions_open(n, &session))
        return false;
    *c = (struct client){w, n, n->incarnation, .session = session};
    return true;
}

/* ---- the definitions ---- */

static void on_created(struct admin_req *req, int status)
{
    struct client *c = container_of(req, struct client, creation);
    c->workload->stage += status == 0 || status == ERR_TOPIC_EXISTS;
    c->node = NULL;
}

static void on_registered(struct registry_call *req, const struct registry_result *result)
{
    struct client *c = req->data;
    struct filtered_queue *w = c->workload;
    if (result->status == 0)
        w->ids[++w->latest] = result->entries[0].id;
    w->stage += result->status == 0 && w->stage == REGISTER;
    c->node = NULL;
}

static void on_declared(struct definition_req *req, int status)
{
    struct client *c = container_of(req, struct client, definition);
    struct filtered_queue *w = c->workload;
    *(w->stage == DECLARE ? &w->queue_id : &w->dead_queue_id) = req->queue_id;
    w->stage += status == 0;
    c->node = NULL;
}

static void register_version(struct filtered_queue *w, struct client *c)
{
    char *at = stpcpy(w->schema, "{\"type\":\"record\",\"name\":\"order\",\"fields\":[");
    for (unsigned i = 0; i < w->latest; i++)
        at += sprintf(at, "{\"name\":\"f%u\",\"type\":\"int\",\"default\":0},", i);
    strcpy(at, "{\"name\":\"total\",\"type\":\"long\"}]}");
    const struct registry_request request = {REGISTRY_REGISTER, TOPIC "-value",
                                             .schema = {.text = w->schema, .size = strlen(w->schema)}};
    c->registry.data = c;
    registry_submit(&c->session, &c->registry, &request, on_registered);
}

static void define(struct filtered_queue *w, struct client *c)
{
    static const struct topic_spec topic = {TOPIC, .partitions = 2};
    static const struct queue_setting settings[] = {{"topic", TOPIC},
                                                    {"filter", "body.total > 30"},
                                                    {"start", "earliest"},
                                                    {"lease", "2s"},
                                                    {"max-attempts", "1000"}};
    static const struct queue_declaration dead_letters = {VHOST_DEFAULT, .name = QUEUE ".dead"},
                                          queue = {VHOST_DEFAULT, QUEUE, settings,
                                                   .setting_count = sizeof settings / sizeof *settings};
    if (w->stage == CREATE_TOPIC)
        admin_create_topic(&c->session, &c->creation, &topic, on_created);
    else if (w->stage == REGISTER || w->stage == SEND)
        register_version(w, c);
    else
        queue_declare(&c->session, &c->definition, w->stage == DECLARE ? &queue : &dead_letters, on_declared);
}

/* ---- sending ---- */

static void on_completed(void *data, const struct publish_result *result)
{
    struct client *c = data;
    c->workload->orders[c->first + result->sequence - 1].is_confirmed = result->status == 0;
    if (result->sequence == BURST) {
        publisher_destroy(c->publisher);
        c->node = NULL;
    }
}

static void on_writable(void *data)
{
    (void)data;
}

static void encode(struct filtered_queue *w, enum encoding encoding, unsigned total, struct bytes *out)
{
    if (encoding == AS_JSON || encoding == AS_TEXT || encoding == AS_BROKEN_JSON) {
        char text[32];
        const int size = snprintf(text, sizeof text, "{\"total\":%u}", total);
        bytes_append(out, text, (size_t)size - (encoding != AS_JSON));
        return;
    }
    const unsigned version = draw(w, 2) == 0 ? w->latest : 1 + draw(w, w->latest);
    schema_prefix_append(out, encoding == AS_UNKNOWN_SCHEMA ? INT32_MAX : w->ids[version]);
    for (unsigned i = 1; i < version; i++)
        bytes_put_u8(out, 0);
    if (encoding != AS_TRUNCATED_AVRO)
        bytes_put_u8(out, (uint8_t)zigzag_encode(total));
}

static void send_order(struct filtered_queue *w, struct client *c)
{
    const enum encoding encoding = draw(w, 2) == 0 ? AS_AVRO : draw(w, ENCODINGS);
    const unsigned total = draw(w, 2 * LIMIT);
    w->orders[w->sent].expected = encoding > AS_TEXT                     ? BURIED
                                  : encoding != AS_TEXT && total > LIMIT ? DELIVERED
                                                                         : EXCLUDED;
    struct bytes value = {0};
    encode(w, encoding, total, &value);
    char number[16];
    const char *type = encoding == AS_BROKEN_JSON ? "application/json" : "application/octet-stream";
    const struct record_header headers[] = {
        {"order", strlen("order"), (unsigned char *)number, (size_t)sprintf(number, "%u", w->sent++)},
        {HEADER_CONTENT_TYPE, strlen(HEADER_CONTENT_TYPE), (const unsigned char *)type, strlen(type)}};
    const struct publication publication = {
        "", "",
        .record = {.value = value.data, .value_size = value.size, .headers = headers, .header_count = 2},
        .delay_ms = draw(w, 8) == 0 ? 1 + draw(w, 500) : 0,
        .topic = {TOPIC, .partition = (int32_t)draw(w, 2)}};
    publisher_send(c->publisher, &publication);
    bytes_close(&value);
}

static void send_burst(struct filtered_queue *w, struct client *c)
{
    const struct publisher_options options = {VHOST_DEFAULT, TIMEOUT_MS, .data = c, .completed = on_completed,
                                              .writable = on_writable};
    c->publisher = publisher_create(&c->session, &options);
    w->latest_sent = w->latest;
    for (c->first = w->sent; w->sent < c->first + BURST;)
        send_order(w, c);
}

/* ---- the checker ---- */

static void observe(struct filtered_queue *w, const struct record *record, enum outcome outcome)
{
    static const char *const names[] = {"excluded", "delivered", "a dead letter"};
    const struct record_header *error = message_header(record, HEADER_DEAD_ERROR);
    int64_t number;
    if (!message_header_number(message_header(record, "order"), &number) || number >= w->sent) {
        history_fail(w->history, "queue " QUEUE " has a message that nobody has sent");
        return;
    }
    struct order *o = &w->orders[number];
    if (o->expected != outcome || (outcome == BURIED && (o->has_arrived || error == NULL)))
        history_fail(w->history, "order %d is %s (%.*s), and should be %s once", (int)number, names[outcome],
                     error != NULL ? (int)error->value_size : 0,
                     error != NULL ? (const char *)error->value : "", names[o->expected]);
    o->has_arrived = true;
    counters_add(w->cluster->counters,
                 outcome == BURIED ? "filtered_orders_buried" : "filtered_orders_delivered", 1);
}

static bool on_delivery(void *data, const struct delivery *delivery)
{
    observe(((struct client *)data)->workload, &delivery->record, DELIVERED);
    return true;
}

static void on_received(void *data, int status)
{
    (void)status;
    ((struct client *)data)->node = NULL;
}

static void receive(struct filtered_queue *w, struct client *c)
{
    c->receive =
        (struct lease_receive){w->queue_id,        1 + draw(w, 4 * BURST), 1 << 20,
                               200 + draw(w, 800), LEASE_FROM_SETTINGS,    .settles_on_delivery = true,
                               .data = c,          .deliver = on_delivery, .done = on_received};
    if (lease_receive(&c->session, &c->receive) != 0)
        c->node = NULL;
}

static void on_listed(struct inspect_req *req, const struct scanned_message *listed)
{
    observe(container_of(req, struct client, scan)->workload, &listed->record, BURIED);
}

/* The dead-letter queue has one partition, so the next scan continues at the end of this one. */
static void on_scanned(struct inspect_req *req, int status)
{
    struct client *c = container_of(req, struct client, scan);
    if (status == 0)
        c->workload->cursor.offset = req->is_complete ? req->end_offset : req->cursor.offset;
    c->node = NULL;
}

static void list_dead_letters(struct filtered_queue *w, struct client *c)
{
    const struct scan scan = {SCAN_LIST, w->cursor, .each = on_listed};
    c->scan.timeout_ms = TIMEOUT_MS;
    queue_scan(&c->session, &c->scan, w->dead_queue_id, &scan, on_scanned);
}

/* Returns NULL if no confirmed order is missing. */
static const struct order *find_missing(const struct filtered_queue *w)
{
    for (const struct order *o = w->orders; o < w->orders + w->sent; o++)
        if (o->is_confirmed && o->expected != EXCLUDED && !o->has_arrived)
            return o;
    return NULL;
}

/* ---- the interface ---- */

void filtered_queue_step(struct filtered_queue *w, bool has_ended)
{
    /* A waiting worker keeps the cursor at the newest records, whose schemas the leader may still lack. */
    if (w->stage == SEND && (!has_ended || find_missing(w) != NULL)) {
        if (begin_call(w, &w->worker))
            receive(w, &w->worker);
        if (has_ended && draw(w, 8) == 0 && begin_call(w, &w->auditor))
            list_dead_letters(w, &w->auditor);
    }
    if (has_ended)
        return;
    struct client *sender = &w->senders[draw(w, SENDERS)];
    if (w->stage == SEND && w->sent < ORDERS &&
        (w->latest > w->latest_sent || draw(w, STEPS_PER_BURST) == 0) && begin_call(w, sender))
        send_burst(w, sender);
    if (w->latest < VERSIONS && draw(w, w->stage == SEND ? STEPS_PER_BURST : 4) == 0 &&
        begin_call(w, &w->admin))
        define(w, &w->admin);
}

bool filtered_queue_is_settled(const struct filtered_queue *w, char *why, size_t why_size)
{
    bool is_busy = has_call(&w->admin) || has_call(&w->worker) || has_call(&w->auditor);
    for (unsigned i = 0; i < SENDERS; i++)
        is_busy |= has_call(&w->senders[i]);
    const struct order *missing = find_missing(w);
    if (missing != NULL)
        snprintf(why, why_size, "queue " QUEUE " has not %s the confirmed order %td",
                 missing->expected == BURIED ? "buried" : "delivered", missing - w->orders);
    else if (is_busy)
        snprintf(why, why_size, "a call for queue " QUEUE " is pending");
    return missing == NULL && !is_busy;
}

struct filtered_queue *filtered_queue_create(struct sim_cluster *cluster, struct history *history)
{
    struct filtered_queue *w = memory_zalloc(sizeof *w);
    w->cluster = cluster;
    w->history = history;
    return w;
}
