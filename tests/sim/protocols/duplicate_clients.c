/* Publishers repeat old ids, while rules and an operator remove the records. The window outlasts the run, so
 * every confirmation of an id must name the same offset, and no other id may have that offset. */
#include "node/service/queues/publish/publisher.h"
#include "proto/queue/message.h"
#include "proto/util/memory.h"
#include "tests/sim/clients/workload.h"
#include "tests/sim/protocols/clients.h"
#include "tests/sim/queues/sessions.h"
#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>

enum { TARGETS = 2, PUBLISHERS = 2, IDS_MAX = 1024, PENDING_MAX = 16, BURST_MAX = 4, BODY_MAX = 2048 };
enum { GAP_MS = 120, CALL_GAP_MS = 600, CALL_MS = 1500, PUBLISH_MS = 3000, DELAY_MS = 3600000 };

/* A way in which records disappear. */
struct removal {
    const char *name; /* Of the topic or queue. */
    bool is_queue;
    const char *setting, *value;
    const char *operation; /* The operator calls it throughout the run. May be NULL. */
};

static const struct removal removals[] = {
    {"ids-erased", false, "retention.messages", "100000", "deleteRecord"},
    {"ids-subject-purged", false, "retention.messages", "100000", "purgeSubject"},
    {"ids-per-subject", false, "retention.subject.messages", "1", "deleteRecord"},
    {"ids-capped", false, "retention.messages", "3", NULL},
    {"ids-rolled-up", false, "retention.rollup", "true", NULL},
    {"ids-unwanted", false, "retention.policy", "interest", NULL},
    {"ids-by-age", false, "retention.ms", "200", NULL},
    {"ids-by-size", false, "retention.bytes", "4096", NULL},
    {"ids-trimmed", false, "compression.type", "lz4", "trimTopic"},
    {"ids-compacted", false, "cleanup.policy", "compact", NULL},
    {"ids-purged", true, "ttl", "none", "purgeQueue"},
    {"ids-expired", true, "ttl", "50ms", NULL},
    {"ids-dropped", true, "max-length", "2", NULL},
};
enum { REMOVALS = sizeof removals / sizeof removals[0] };

struct target {
    const struct removal *removal;
    unsigned id_count;
    int64_t offsets[IDS_MAX]; /* The confirmed offset of each id, or -1. */
    uint64_t confirmed_ms[IDS_MAX]; /* When it got that offset. */
    bool may_be_lost[IDS_MAX];
};

struct sent_id {
    struct target *target;
    unsigned id;
};

struct id_publisher {
    struct duplicate_clients *all;
    struct sim_node *node;
    unsigned incarnation;
    struct session session;
    struct publisher *publisher; /* NULL while it has no node. */
    struct sent_id pending[PENDING_MAX];
    unsigned sent, completed;
    uint64_t due_ms;
};

struct duplicate_clients {
    struct message_history *history;
    const struct workload *workload;
    struct target targets[TARGETS];
    unsigned created;
    uint64_t call_ms; /* The time of the operator's next call, or UINT64_MAX during one. */
    struct id_publisher publishers[PUBLISHERS];
};

static unsigned draw(const struct duplicate_clients *all, unsigned limit)
{
    return (unsigned)message_history_draw(all->history, limit);
}

/* ---- the operator ---- */

static void on_response(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct duplicate_clients *all = data;
    (void)header, (void)size, (void)maybe_applied;
    all->call_ms = message_history_now_ms(all->history);
    if (status == ERR_INVALID_CONFIG || status == ERR_INVALID_ARGUMENT)
        message_history_fail(all->history, "a valid call for a log with ids fails with %s",
                             error_name(status));
    if (all->created < TARGETS)
        all->created += status == 0 || status == ERR_TOPIC_EXISTS;
    else
        all->call_ms += draw(all, CALL_GAP_MS);
}

static void call(struct duplicate_clients *all, const char *operation, json_t *arguments)
{
    all->call_ms = UINT64_MAX;
    client_call_operation(all->workload->admin, operation, arguments, CALL_MS, on_response, all);
}

static void create_target(struct duplicate_clients *all, const struct removal *r)
{
    int replicas = (int)all->workload->replicas;
    if (r->is_queue)
        call(all, "putQueue",
             json_pack("{ss s{ss ss so ss}}", "queue", r->name, "settings", "dedup-window", "36500d",
                       "dead-letter", "drop", "replicas", json_sprintf("%d", replicas), r->setting,
                       r->value));
    else
        call(all, "createTopic",
             json_pack("{ss si si s{ss ss ss}}", "name", r->name, "partitions", 1, "replicas", replicas,
                       "settings", TOPIC_CONFIG_DEDUP_WINDOW, "9000000000000", "segment.ms", "1000",
                       r->setting, r->value));
}

static void remove_records(struct duplicate_clients *all, const struct target *t)
{
    const struct removal *r = t->removal;
    if (r->operation == NULL || t->id_count == 0)
        return;
    json_t *arguments = json_pack("{ss}", r->is_queue ? "queue" : "topic", r->name);
    if (strcmp(r->operation, "deleteRecord") == 0)
        json_object_set_new(arguments, "offset", json_integer(draw(all, t->id_count)));
    else if (strcmp(r->operation, "purgeSubject") == 0)
        json_object_set_new(arguments, "subject", json_string(draw(all, 2) == 0 ? "a" : ">"));
    else if (strcmp(r->operation, "trimTopic") == 0)
        json_object_set_new(arguments, "to", json_string("end"));
    call(all, r->operation, arguments);
}

/* ---- the publishers ---- */

static void on_completed(void *data, const struct publish_result *result)
{
    struct id_publisher *p = data;
    struct message_history *h = p->all->history;
    const struct sent_id sent = p->pending[p->completed++ % PENDING_MAX];
    struct target *t = sent.target;
    if (result->status != 0 || result->offset < 0)
        return;
    if (t->offsets[sent.id] >= 0 && t->offsets[sent.id] != result->offset && !t->may_be_lost[sent.id])
        message_history_fail(h, "%s stores the id %u twice, at the offsets %" PRId64 " and %" PRId64,
                             t->removal->name, sent.id, t->offsets[sent.id], result->offset);
    for (unsigned id = 0; id < t->id_count; id++)
        if (id != sent.id && t->offsets[id] == result->offset)
            message_history_fail(h, "%s confirms the ids %u and %u with the same offset", t->removal->name,
                                 id, sent.id);
    if (result->original_nonce != (result->is_duplicate ? sent.id : 0))
        message_history_fail(h, "%s reports a wrong nonce for the id %u", t->removal->name, sent.id);
    if (t->offsets[sent.id] != result->offset)
        t->confirmed_ms[sent.id] = message_history_now_ms(h);
    t->offsets[sent.id] = result->offset;
    t->may_be_lost[sent.id] = false;
    if (result->is_duplicate)
        message_history_count(h, "duplicates_dropped_among_removals");
}

static void on_writable(void *data)
{
    (void)data; /* PENDING_MAX keeps the publisher below its limit. */
}

/* A few delayed messages stay in a queue, which must carry them to trim its log. */
static void publish(struct id_publisher *p, struct target *t)
{
    static const unsigned char body[BODY_MAX];
    const struct duplicate_clients *all = p->all;
    const struct removal *r = t->removal;
    bool repeats = t->id_count == IDS_MAX || (t->id_count > 0 && draw(all, 2) == 0);
    unsigned id = repeats ? draw(all, t->id_count) : t->id_count++;
    char text[16], uuid[MESSAGE_ID_TEXT_SIZE], subject[] = {(char)('a' + draw(all, 3)), '\0'};
    size_t size = (size_t)snprintf(text, sizeof text, "%u", id);
    const struct record_header headers[] = {
        {HEADER_DEDUP_ID, strlen(HEADER_DEDUP_ID), (const unsigned char *)text, size},
        {HEADER_MESSAGE_ID, strlen(HEADER_MESSAGE_ID), (const unsigned char *)uuid, sizeof uuid - 1},
        {HEADER_ROLLUP, strlen(HEADER_ROLLUP), (const unsigned char *)(id % 2 == 0 ? "sub" : "all"), 3}};
    const struct record record = {.key = (const unsigned char *)subject,
                                  .key_size = 1,
                                  .value = body,
                                  .value_size = draw(all, BODY_MAX),
                                  .headers = headers,
                                  .header_count = draw(all, 4) == 0 ? 3 : 2};
    message_id_format(id, message_dedup_hash(&record), uuid);
    p->pending[p->sent++ % PENDING_MAX] = (struct sent_id){t, id};
    publisher_send(p->publisher,
                   &(struct publication){.exchange = "",
                                         .routing_key = r->is_queue ? r->name : subject,
                                         .record = record,
                                         .delay_ms = r->is_queue && id % 32 == 31 ? DELAY_MS : 0,
                                         .topic.name = r->is_queue ? NULL : r->name});
}

/* Returns true if the publisher has a node that runs. A crash frees the publisher with its node. */
static bool connect_publisher(struct id_publisher *p)
{
    if (p->publisher != NULL && p->node->node != NULL && p->node->incarnation == p->incarnation)
        return cluster_node_is_up(p->node);
    p->publisher = NULL;
    p->node = cluster_draw_core(message_history_draw_node(p->all->history));
    if (!sessions_open(p->node, &p->session))
        return false;
    p->incarnation = p->node->incarnation;
    p->sent = p->completed = 0;
    p->publisher = publisher_create(&p->session, &(struct publisher_options){.vhost = VHOST_DEFAULT,
                                                                             .timeout_ms = PUBLISH_MS,
                                                                             .data = p,
                                                                             .completed = on_completed,
                                                                             .writable = on_writable});
    return true;
}

static void step_publisher(struct id_publisher *p, uint64_t now_ms)
{
    struct duplicate_clients *all = p->all;
    if (now_ms < p->due_ms)
        return;
    p->due_ms = now_ms + draw(all, GAP_MS);
    if (!connect_publisher(p))
        return;
    struct target *t = &all->targets[draw(all, TARGETS)];
    for (unsigned left = 1 + draw(all, BURST_MAX); left > 0 && p->sent - p->completed < PENDING_MAX; left--)
        publish(p, t);
}

/* ---- the interface ---- */

bool duplicate_clients_step(struct duplicate_clients *all, bool has_started)
{
    uint64_t now_ms = message_history_now_ms(all->history);
    if (all->created < TARGETS && now_ms >= all->call_ms)
        create_target(all, all->targets[all->created].removal);
    if (!has_started || all->history->has_ended)
        return all->created == TARGETS;
    if (now_ms >= all->call_ms)
        remove_records(all, &all->targets[draw(all, TARGETS)]);
    for (unsigned i = 0; i < PUBLISHERS; i++)
        step_publisher(&all->publishers[i], now_ms);
    return true;
}

void duplicate_clients_node_stopping(struct duplicate_clients *all, const struct sim_node *n)
{
    for (struct id_publisher *p = all->publishers; p < all->publishers + PUBLISHERS; p++) {
        if (p->publisher != NULL && p->node == n && p->incarnation == n->incarnation) {
            publisher_destroy(p->publisher);
            p->publisher = NULL;
        }
    }
}

struct duplicate_clients *duplicate_clients_create(struct message_history *h, const struct workload *workload)
{
    struct duplicate_clients *all = memory_zalloc(sizeof *all);
    all->history = h;
    all->workload = workload;
    unsigned first = draw(all, REMOVALS);
    for (unsigned i = 0; i < TARGETS; i++) {
        all->targets[i].removal = &removals[(first + i * REMOVALS / TARGETS) % REMOVALS];
        memset(all->targets[i].offsets, -1, sizeof all->targets[i].offsets);
    }
    for (unsigned i = 0; i < PUBLISHERS; i++)
        all->publishers[i].all = all;
    return all;
}

/* A lost id keeps its offset until it is stored again, so that no other id may get that offset. */
void duplicate_clients_roll_back(struct duplicate_clients *all, uint64_t instant_ms)
{
    for (struct target *t = all->targets; t < all->targets + TARGETS; t++)
        for (unsigned id = 0; id < t->id_count; id++)
            t->may_be_lost[id] = t->confirmed_ms[id] >= instant_ms;
}
