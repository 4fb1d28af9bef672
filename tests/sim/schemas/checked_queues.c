/* Each burst of messages has its own publisher. A body is the message's number, which is negated to violate
 * the contract. A message goes either directly to one queue, or through an exchange to both. The checked
 * queue must then decline an invalid one, count it, and have it as a dead letter. */
#include "tests/sim/schemas/checked_queues.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/service/queues/publish/publisher.h"
#include "node/service/schemas/registry.h"
#include "proto/util/memory.h"
#include "tests/sim/queues/sessions.h"
#include <stdio.h>
#include <stdlib.h>

enum { CLIENTS = 3, BURST = 6, BURSTS_MAX = 200, STEPS_PER_BURST = 50, SCAN_TIMEOUT_MS = 2000 };
enum { CHECKED, PLAIN, QUEUES, DEAD = QUEUES /* The cluster creates it. */ };
enum stage {
    REGISTER,
    DECLARE,
    BIND = DECLARE + QUEUES,
    PUBLISH = BIND + QUEUES,
    AUDIT,
    FIND_DEAD = AUDIT + QUEUES,
    AUDIT_DEAD,
    COUNT,
    DONE
};

#define EXCHANGE "amq.fanout"
#define SCHEMA   "{\"type\":\"integer\",\"minimum\":1}"

static const struct queue_setting contract = {"schema-validation", "payload"};
static const struct queue_declaration queues[QUEUES] = {
    {VHOST_DEFAULT, "checked", &contract, .setting_count = 1}, {VHOST_DEFAULT, .name = "plain"}};
static const struct binding_meta bindings[QUEUES] = {
    {.source = EXCHANGE, .destination = "checked", .routing_key = ""},
    {.source = EXCHANGE, .destination = "plain", .routing_key = ""}};

struct sent_message {
    unsigned queue; /* QUEUES if it was sent to the exchange. */
    bool is_invalid, is_confirmed;
    bool is_stored[QUEUES + 1];
};

struct client {
    struct checked_queues *workload;
    struct sim_node *node; /* NULL if the client has no call. */
    unsigned incarnation;
    struct session session;
    struct definition_req definition;
    struct inspect_req scan;
    struct publisher *publisher;
    unsigned first; /* The number of the burst's first message. */
    struct registry_call registry;
};

struct checked_queues {
    struct sim_cluster *cluster;
    struct history *history;
    struct client clients[CLIENTS]; /* The first one also performs the stages other than PUBLISH. */
    unsigned stage;
    bool has_ended;
    uint64_t queue_ids[QUEUES + 1];
    struct sent_message messages[BURSTS_MAX * BURST];
    unsigned sent;
    struct scan_cursor cursor;
};

static unsigned draw(struct checked_queues *w, unsigned limit)
{
    return (unsigned)sim_random(w->cluster->sim, limit);
}

static bool has_call(const struct client *c)
{
    return c->node != NULL && c->node->node != NULL && c->node->incarnation == c->incarnation;
}

/* Returns false if the client is busy, or its random node is down. */
static bool begin_call(struct checked_queues *w, struct client *c)
{
    struct sim_node *n = cluster_draw_core(&w->cluster->nodes[draw(w, w->cluster->count)]);
    struct session session;
    if (has_call(c) || !sessions_open(n, &session))
        return false;
    *c = (struct client){w, n, n->incarnation, .session = session};
    return true;
}

/* ---- the definitions ---- */

static void on_registered(struct registry_call *req, const struct registry_result *result)
{
    struct client *c = req->data;
    c->workload->stage += result->status == 0;
    c->node = NULL;
}

static void on_defined(struct definition_req *req, int status)
{
    struct client *c = container_of(req, struct client, definition);
    struct checked_queues *w = c->workload;
    if (w->stage < BIND)
        w->queue_ids[w->stage - DECLARE] = req->queue_id;
    w->stage += status == 0;
    c->node = NULL;
}

static void define(struct checked_queues *w, struct client *c)
{
    static const struct registry_request request = {REGISTRY_REGISTER, "checked-value",
                                                    .schema = {"JSON", SCHEMA, .size = sizeof SCHEMA - 1}};
    c->registry = (struct registry_call){.data = c};
    if (w->stage == REGISTER)
        registry_submit(&c->session, &c->registry, &request, on_registered);
    else if (w->stage < BIND)
        queue_declare(&c->session, &c->definition, &queues[w->stage - DECLARE], on_defined);
    else
        binding_add(&c->session, &c->definition, VHOST_DEFAULT, &bindings[w->stage - BIND], on_defined);
}

/* ---- publishing ---- */

static void end_burst(struct client *c)
{
    publisher_destroy(c->publisher);
    c->node = NULL;
}

static void on_completed(void *data, const struct publish_result *result)
{
    struct client *c = data;
    struct checked_queues *w = c->workload;
    unsigned number = c->first + (unsigned)result->sequence - 1;
    struct sent_message *m = &w->messages[number];
    bool is_rejected = result->status == ERR_CONTRACT_VIOLATED;
    m->is_confirmed = result->status == 0;
    /* A limit may leave no room for the dead-letter queue. */
    const bool may_fail = m->is_invalid && m->queue == QUEUES && w->cluster->options.tiny_limits != NULL;
    if (m->is_invalid && m->queue == CHECKED ? m->is_confirmed : is_rejected && !may_fail)
        history_fail(w->history, "node %u has the wrong result for message %u: %s", c->node->id, number,
                     is_rejected ? result->message : "confirmed");
    counters_add(w->cluster->counters, "checked_messages_rejected", is_rejected);
    if (result->sequence == BURST)
        end_burst(c);
}

static void on_writable(void *data)
{
    (void)data;
}

static void publish_burst(struct checked_queues *w, struct client *c)
{
    const struct publisher_options options = {VHOST_DEFAULT, .data = c, .completed = on_completed,
                                              .writable = on_writable};
    c->publisher = publisher_create(&c->session, &options);
    for (c->first = w->sent; w->sent < c->first + BURST; w->sent++) {
        struct sent_message *m = &w->messages[w->sent];
        m->queue = draw(w, QUEUES + 1);
        m->is_invalid = draw(w, 5) == 0;
        char body[16];
        int size = snprintf(body, sizeof body, "%s%u", m->is_invalid ? "-" : "", w->sent);
        const struct publication publication = {
            m->queue == QUEUES ? EXCHANGE : "", queues[m->queue % QUEUES].name,
            .record = {.value = (unsigned char *)body, .value_size = (size_t)size}, .is_mandatory = true};
        publisher_send(c->publisher, &publication);
    }
    if (draw(w, 4) == 0) /* The client disconnects without waiting. */
        end_burst(c);
}

/* ---- the audit ---- */

static void on_listed(struct inspect_req *req, const struct scanned_message *listed)
{
    struct checked_queues *w = container_of(req, struct client, scan)->workload;
    unsigned queue = w->stage - AUDIT;
    char body[16];
    snprintf(body, sizeof body, "%.*s", (int)listed->record.value_size, (const char *)listed->record.value);
    unsigned long number = strtoul(body + (body[0] == '-'), NULL, 10);
    if (number >= w->sent || (queue == CHECKED && w->messages[number].is_invalid)) {
        history_fail(w->history, "queue %s holds the invalid message %s", queues[queue].name, body);
        return;
    }
    for (unsigned long later = number; later / BURST == number / BURST; later++)
        if (w->messages[later].is_stored[queue])
            history_fail(w->history, "queue %s holds message %lu after message %lu of the same publisher",
                         queues[queue].name, number, later);
    w->messages[number].is_stored[queue] = true;
    counters_add(w->cluster->counters, "checked_messages_stored", 1);
}

static void on_dead_listed(struct inspect_req *req, const struct scanned_message *listed)
{
    struct checked_queues *w = container_of(req, struct client, scan)->workload;
    char body[16];
    snprintf(body, sizeof body, "%.*s", (int)listed->record.value_size, (const char *)listed->record.value);
    unsigned long number = strtoul(body + 1, NULL, 10);
    if (body[0] != '-' || number >= w->sent || w->messages[number].queue != QUEUES ||
        w->messages[number].is_stored[DEAD]) {
        history_fail(w->history, "queue checked has the undeserved or repeated dead letter %s", body);
        return;
    }
    w->messages[number].is_stored[DEAD] = true;
    counters_add(w->cluster->counters, "checked_messages_kept", 1);
}

static void on_dead_found(struct definition_req *req, int status)
{
    struct client *c = container_of(req, struct client, definition);
    struct checked_queues *w = c->workload;
    c->node = NULL;
    w->queue_ids[DEAD] = req->queue_id;
    if (status == 0 || status == ERR_UNKNOWN_QUEUE)
        w->stage = status == 0 ? AUDIT_DEAD : COUNT;
}

static void on_scanned(struct inspect_req *req, int status)
{
    struct client *c = container_of(req, struct client, scan);
    struct checked_queues *w = c->workload;
    c->node = NULL;
    if (status != 0)
        return;
    w->cursor = req->is_complete ? (struct scan_cursor){0} : req->cursor;
    w->stage += req->is_complete;
}

static void on_described(struct inspect_req *req, int status)
{
    struct client *c = container_of(req, struct client, scan);
    struct checked_queues *w = c->workload;
    c->node = NULL;
    if (status != 0)
        return;
    w->stage = DONE;
    unsigned least = 0, most = 0,
             declined = (unsigned)(req->stats.removed[QUEUE_RULE_DECLINED] + req->stats.dead_lettered);
    for (unsigned i = 0; i < w->sent; i++) {
        const struct sent_message *m = &w->messages[i];
        most += m->is_invalid && m->queue == QUEUES;
        least += m->is_invalid && m->queue == QUEUES && m->is_confirmed;
        if (m->is_invalid && m->queue == QUEUES && m->is_confirmed && !m->is_stored[DEAD])
            history_fail(w->history, "the declined message %u was confirmed, but is no dead letter", i);
        for (unsigned q = 0; q < QUEUES && m->is_confirmed; q++)
            if ((m->queue == q || m->queue == QUEUES) && !m->is_stored[q] && !(q == CHECKED && m->is_invalid))
                history_fail(w->history, "queue %s lacks the confirmed message %u", queues[q].name, i);
    }
    if (declined < least || (declined > most && !req->stats.has_estimated_totals))
        history_fail(w->history, "queue checked counts %u declined messages instead of %u to %u", declined,
                     least, most);
    counters_add(w->cluster->counters, "checked_messages_declined", declined);
}

static void audit(struct checked_queues *w, struct client *c)
{
    const struct scan scan = {SCAN_LIST, w->cursor,
                              .each = w->stage == AUDIT_DEAD ? on_dead_listed : on_listed};
    c->scan.timeout_ms = SCAN_TIMEOUT_MS;
    if (w->stage == COUNT)
        queue_describe(&c->session, &c->scan, w->queue_ids[CHECKED], false, on_described);
    else if (w->stage == FIND_DEAD)
        queue_find(&c->session, &c->definition, VHOST_DEFAULT, "checked.dead", ACL_READ, on_dead_found);
    else
        queue_scan(&c->session, &c->scan, w->queue_ids[w->stage == AUDIT_DEAD ? DEAD : w->stage - AUDIT],
                   &scan, on_scanned);
}

/* ---- the interface ---- */

void checked_queues_step(struct checked_queues *w)
{
    if (w == NULL || w->has_ended || draw(w, STEPS_PER_BURST) != 0)
        return;
    struct client *c = &w->clients[w->stage == PUBLISH ? draw(w, CLIENTS) : 0];
    if (w->sent < BURSTS_MAX * BURST && begin_call(w, c))
        (w->stage == PUBLISH ? publish_burst : define)(w, c);
}

void checked_queues_end(struct checked_queues *w)
{
    if (w != NULL)
        w->has_ended = true;
}

bool checked_queues_are_settled(struct checked_queues *w, char *why, size_t why_size)
{
    if (w == NULL)
        return true;
    for (const struct client *c = w->clients; c < w->clients + CLIENTS; c++) {
        if (has_call(c)) {
            snprintf(why, why_size, "node %u has not completed a call for a queue with a contract",
                     c->node->id);
            return false;
        }
    }
    if (w->stage < PUBLISH || w->stage == DONE)
        return true;
    if (w->stage == PUBLISH)
        w->stage = AUDIT;
    if (begin_call(w, &w->clients[0]))
        audit(w, &w->clients[0]);
    snprintf(why, why_size, "queue %s cannot be read", queues[(w->stage - AUDIT) % QUEUES].name);
    return false;
}

struct checked_queues *checked_queues_create(struct sim_cluster *cluster, struct history *history)
{
    struct checked_queues *w = memory_zalloc(sizeof *w);
    w->cluster = cluster;
    w->history = history;
    w->sent = BURST; /* The number 0 cannot be negated. */
    return w;
}
