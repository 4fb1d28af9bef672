/* Searches and follows queues, and lists their consumers; see observers.h. */
#include "tests/sim/queues/observers.h"
#include "proto/util/memory.h"
#include "tests/sim/api/caller.h"
#include "tests/sim/queues/replay.h"
#include <inttypes.h>
#include <string.h>

enum { SEARCHER, FOLLOWER, LISTER, AUDITOR, OBSERVERS };
enum { PARTS_MAX = HISTORY_PARTITIONS + 1, PAGE_MAX = 30, CALLS_PER_TAIL = 12 };

/* A partition or the inbox, as it was when the observation began. */
struct part {
    struct queue_model *queue;
    uint64_t index;
    int64_t end;
    bool is_current;    /* True if no deposed leader could respond with an older state. */
    int64_t next;       /* A tail has passed the offsets below it. */
    struct bytes shown; /* For a search: one flag for each slot below `end`. */
};

struct observer {
    struct caller caller;
    struct queue_verifier *verifier;
    const struct definition *queue; /* NULL between two observations. */
    struct part parts[PARTS_MAX];
    size_t part_count;
    int64_t missed;    /* The messages that a tail has reported as missed, less those that it has passed. */
    json_t *arguments; /* Of the next call. */
};

struct observers {
    struct observer each[OBSERVERS];
};

/* Returns 0 if the member is absent. */
static int64_t integer_of(const json_t *object, const char *name)
{
    return json_integer_value(json_object_get(object, name));
}

static unsigned draw(const struct observer *o, unsigned limit)
{
    return (unsigned)sim_random(o->verifier->cluster->sim, limit);
}

/* ---- observations ---- */

static bool has_only_current_leader(const struct sim_cluster *cluster, const struct log_model *log)
{
    unsigned leaders = 0;
    CLUSTER_FOR_EACH_NODE (n, cluster) {
        if (n->node != NULL && !cluster_node_is_up(n))
            return false;
        const struct raft_group *g = cluster_replica_on(n, log->id);
        if (g != NULL && raft_group_is_ready_leader(g) && (raft_group_term(g) != log->term || leaders++ > 0))
            return false;
    }
    return leaders == 1;
}

static void add_part(struct observer *o, struct queue_model *q)
{
    if (q == NULL)
        return;
    struct part *p = &o->parts[o->part_count++];
    *p = (struct part){q, q->log->index, replay_stable_end(q->log),
                       .is_current = has_only_current_leader(o->verifier->cluster, q->log)};
    memset(bytes_extend(&p->shown, replay_slot(p->queue->log, p->end) + 1), 0,
           replay_slot(p->queue->log, p->end) + 1);
}

static bool begin(struct observer *o)
{
    const struct definition *d = o->queue = catalog_any_queue(&o->verifier->catalog);
    if (d == NULL)
        return false;
    for (uint32_t i = 0; i < d->partitions; i++)
        add_part(o, replay_queue_at(o->verifier, d, i, 0));
    add_part(o, replay_queue_at(o->verifier, d, 0, INBOX_FIRST_OFFSET));
    o->arguments = json_pack("{ss}", "queue", d->name);
    return true;
}

static void end(struct observer *o)
{
    while (o->part_count > 0)
        bytes_close(&o->parts[--o->part_count].shown);
    json_decref(o->arguments);
    o->arguments = NULL;
    o->queue = NULL;
}

/* Returns true if the response can be judged. A seek makes settled messages unsettled again. */
static bool accepts(struct observer *o, unsigned status)
{
    if (status == 400 || o->verifier->is_stopped || o->queue->seek_limit > 0 ||
        !catalog_is_only_one_named(&o->verifier->catalog, o->queue)) {
        end(o);
        return false;
    }
    return status < 400;
}

/* Returns the part that has the message, and its offset there. Returns NULL for a part that was added later.
 */
static struct part *locate(struct observer *o, const json_t *message, int64_t *offset)
{
    *offset = integer_of(message, "offset");
    struct queue_model *q =
        replay_queue_at(o->verifier, o->queue, (uint32_t)integer_of(message, "partition"), *offset);
    *offset %= INBOX_FIRST_OFFSET;
    if (q != NULL && *offset >= replay_end(q->log)) {
        replay_fail(q, *offset, "is shown before it is committed");
        return NULL;
    }
    for (struct part *p = o->parts; p < o->parts + o->part_count; p++)
        if (p->queue == q)
            return p;
    return NULL;
}

/* A redrive can reopen a message behind the observer's position. */
static bool must_be_shown(struct queue_model *q, int64_t offset)
{
    return replay_is_unsettled(q, offset) && replay_copy(q, offset)->reopened_ms == 0 &&
           !(q->log->has_size_limit && offset < q->log->start_offset);
}

/* ---- holders ---- */

/* `holder` must describe the current lease of the message. */
static void check_holder(struct queue_model *q, int64_t offset, const json_t *holder)
{
    const struct copy *c = replay_copy(q, offset);
    const char *client_id = json_string_value(json_object_get(holder, "client_id"));
    if (holder == NULL ||
        (c->holder.node_id != 0 && integer_of(holder, "node") != host_of_node(c->holder.node_id)))
        replay_fail(q, offset, "is leased to node %u, but is shown with node %" PRId64, c->holder.node_id,
                    integer_of(holder, "node"));
    if (client_id == NULL || c->client_id == NULL)
        return;
    if (strcmp(client_id, c->client_id) != 0)
        replay_fail(q, offset, "is held by %s, but is shown with %s", c->client_id, client_id);
    verifier_count(q->log->verifier, "queue_holders_named", 1);
}

/* A delivery's number identifies its lease, unless one was taken back. */
static void check_shown_holder(struct queue_model *q, int64_t offset, const json_t *message)
{
    const struct copy *c = replay_copy(q, offset);
    if (c->fate == MESSAGE_LEASED && c->leases == c->deliveries &&
        integer_of(message, "deliveries") == c->deliveries)
        check_holder(q, offset, json_object_get(message, "holder"));
}

/* Returns true if the model has had one state during the whole call, and the leaders have had it too. */
static bool is_unchanged(const struct observer *o)
{
    for (const struct part *p = o->parts; p < o->parts + o->part_count; p++)
        if (!p->is_current || p->queue->log->index != p->index)
            return false;
    return o->part_count == o->queue->partitions + (o->queue->inbox_log_id != 0);
}

static void check_consumers(struct observer *o, const json_t *items)
{
    int64_t excess[1 + CLUSTER_MAX_HOSTS] = {0}; /* By host. Moves and detached leases count at 0. */
    for (size_t i = 0; i < json_array_size(items); i++) {
        const json_t *item = json_array_get(items, i), *message = json_object_get(item, "message");
        bool is_consumer = strcmp(json_string_value(json_object_get(item, "kind")), "consumer") == 0;
        int64_t offset;
        int64_t host_id = is_consumer ? integer_of(item, "node") : 0;
        if (host_id > CLUSTER_MAX_HOSTS)
            VERIFIER_FAIL(o->verifier, "a consumer is shown with the core %" PRId64 " instead of its host",
                          host_id);
        else
            excess[host_id] += integer_of(item, "unacknowledged");
        struct part *p = is_consumer && message != NULL ? locate(o, message, &offset) : NULL;
        if (p != NULL)
            check_holder(p->queue, offset, item);
    }
    for (struct part *p = o->parts; p < o->parts + o->part_count; p++) {
        for (int64_t offset = p->queue->unsettled_from; offset < p->end;
             offset = replay_next(p->queue->log, offset)) {
            const struct copy *c = replay_copy(p->queue, offset);
            excess[host_of_node(c->holder.node_id)] -= c->fate == MESSAGE_LEASED;
            excess[0] -= c->fate == MESSAGE_MOVING;
        }
    }
    for (unsigned node = 0; node <= CLUSTER_MAX_HOSTS; node++)
        if (excess[node] != 0)
            VERIFIER_FAIL(o->verifier, "queue %s: the consumers of node %u are off by %" PRId64 " messages",
                          o->queue->name, node, excess[node]);
    verifier_count(o->verifier, "queue_consumers_counted", json_array_size(items));
}

static void on_listed(struct caller *c, unsigned status, json_t *body)
{
    struct observer *o = c->owner;
    const json_t *items = json_object_get(body, "items");
    if (accepts(o, status) && json_is_true(json_object_get(body, "counted")) && is_unchanged(o) &&
        integer_of(body, "total") == (int64_t)json_array_size(items))
        check_consumers(o, items);
    end(o);
}

/* ---- totals ---- */

/* Checks the sum over the partitions and the inbox. totals.c checks each of them. */
static void on_described(struct caller *c, unsigned status, json_t *body)
{
    static const char *const terms[] = {"ready",  "in_flight",    "delayed",
                                        "moving", "acknowledged", "dead_lettered"};
    struct observer *o = c->owner;
    int64_t sum = 0;
    for (size_t i = 0; i < sizeof terms / sizeof terms[0]; i++)
        sum += integer_of(body, terms[i]);
    for (int rule = 0; rule < QUEUE_RULES; rule++)
        sum += integer_of(json_object_get(body, "removed"), queue_rules[rule].name);
    if (status == 200 && sum != integer_of(body, "published"))
        VERIFIER_FAIL(o->verifier,
                      "queue %s: %" PRId64 " messages came in, but %" PRId64 " are accounted for",
                      o->queue->name, integer_of(body, "published"), sum);
    end(o);
}

/* ---- searches ---- */

static void check_search_is_complete(struct observer *o)
{
    bool has_text = json_object_get(o->arguments, "search") != NULL;
    for (struct part *p = o->parts; p < o->parts + o->part_count; p++)
        for (int64_t offset = p->queue->unsettled_from; p->is_current && offset < p->end;
             offset = replay_next(p->queue->log, offset))
            if (!p->shown.data[replay_slot(p->queue->log, offset)] && must_be_shown(p->queue, offset) &&
                (!has_text || replay_record(p->queue->log, offset)->has_searched_key))
                replay_fail(p->queue, offset, "is missed by a search");
    verifier_count(o->verifier, "queue_searches_completed", 1);
}

static void on_page(struct caller *c, unsigned status, json_t *body)
{
    struct observer *o = c->owner;
    const json_t *messages = json_object_get(body, "messages");
    if (!accepts(o, status))
        return;
    for (size_t i = 0; i < json_array_size(messages); i++) {
        int64_t offset;
        struct part *p = locate(o, json_array_get(messages, i), &offset);
        if (p == NULL)
            continue;
        if (offset < p->end && p->shown.data[replay_slot(p->queue->log, offset)]++ > 0)
            replay_fail(p->queue, offset, "is found twice by a search");
        check_shown_holder(p->queue, offset, json_array_get(messages, i));
    }
    verifier_count(o->verifier, "queue_searches_found", json_array_size(messages));
    if (json_object_get(body, "cursor") != NULL) {
        json_object_set(o->arguments, "cursor", json_object_get(body, "cursor"));
        return;
    }
    check_search_is_complete(o);
    end(o);
}

static void plan_search(struct observer *o)
{
    const char *text = draw(o, 2) == 0 ? SEARCHED_KEY : NULL, *order = draw(o, 2) == 0 ? "newest" : "oldest";
    int limit = 1 + (int)draw(o, text != NULL ? PAGE_MAX / 4 : PAGE_MAX);
    json_object_update_new(o->arguments,
                           json_pack("{ss* ss si}", "search", text, "order", order, "limit", limit));
}

/* ---- tails ---- */

static void check_event(struct observer *o, const json_t *message)
{
    int64_t offset;
    struct part *p = locate(o, message, &offset);
    if (p == NULL)
        return;
    if (offset < p->next)
        replay_fail(p->queue, offset, "is shown by a tail that has reached %" PRId64, p->next);
    /* A tail starts at the oldest unsettled message, and a topic's records need not be the queue's. */
    bool shows_settled = p->next > 0 && p->queue->log->is_private;
    for (; p->next < offset; p->next = replay_next(p->queue->log, p->next)) {
        if (must_be_shown(p->queue, p->next))
            replay_fail(p->queue, p->next, "is missed by a tail");
        const struct record_model *r = replay_record(p->queue->log, p->next);
        if (shows_settled && !r->is_relocated && !r->is_hole && --o->missed < 0)
            replay_fail(p->queue, p->next, "is settled, and a tail neither shows it nor counts it as missed");
    }
    p->next = offset + 1;
    verifier_count(o->verifier, "queue_tail_events", 1);
}

/* The follower sometimes disconnects in the middle of a result. */
static void on_events(struct caller *c, unsigned status, json_t *body)
{
    struct observer *o = c->owner;
    const json_t *events = json_object_get(body, "events"), *last = body;
    if (!accepts(o, status))
        return;
    o->missed += integer_of(body, "missed");
    for (size_t i = 0; i < json_array_size(events) && last == body; i++) {
        check_event(o, json_object_get(json_array_get(events, i), "data"));
        if (draw(o, 2 * PAGE_MAX) == 0)
            last = json_array_get(events, i);
    }
    json_object_set(o->arguments, ARGUMENT_LAST_EVENT_ID, json_object_get(last, "id"));
    if (draw(o, CALLS_PER_TAIL) == 0)
        end(o);
}

static void plan_tail(struct observer *o)
{
    o->missed = 0;
    json_object_set_new(o->arguments, "from", json_string("start"));
}

/* ---- steps ---- */

struct observers *observers_create(struct queue_verifier *v)
{
    struct observers *all = memory_zalloc(sizeof(*all));
    for (struct observer *o = all->each; o < all->each + OBSERVERS; o++)
        *o = (struct observer){.caller = {.cluster = v->cluster, .owner = o}, .verifier = v};
    return all;
}

void observers_step(struct observers *all, bool has_ended)
{
    static const struct {
        const char *operation;
        void (*plan)(struct observer *o); /* May be NULL. */
        caller_cb check;
    } roles[OBSERVERS] = {[SEARCHER] = {"browseQueue", plan_search, on_page},
                          [FOLLOWER] = {"followQueue", plan_tail, on_events},
                          [LISTER] = {"listConsumers", NULL, on_listed},
                          [AUDITOR] = {"getQueue", NULL, on_described}};
    for (size_t i = 0; i < OBSERVERS; i++) {
        struct observer *o = &all->each[i];
        caller_cancel_if_due(&o->caller);
        if (has_ended || !caller_connect_if_due(&o->caller))
            continue;
        if (o->queue == NULL) {
            if (!begin(o))
                continue;
            if (roles[i].plan != NULL)
                roles[i].plan(o);
        }
        caller_start(&o->caller, roles[i].operation, json_deep_copy(o->arguments), roles[i].check);
    }
}
