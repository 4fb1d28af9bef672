/* Each client has at most one call, on a random node. A body begins with "#NUMBER#", which can also be found
 * in the envelope of a notification. */
#include "tests/sim/exchanges/exchange_workload.h"
#include "node/base/feature_level.h"
#include "node/env/limit_usage.h"
#include "node/env/thresholds.h"
#include "node/service/queues/consume/leases.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/service/queues/publish/publisher.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "tests/sim/exchanges/copies.h"
#include "tests/sim/queues/sessions.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { PUBLISHERS = 3, BURST = 8, RECEIVE_MAX = 512, LARGE_BYTES = 150, SETTINGS_MAX = 10 };
enum { FLOOD = 2400, FLOOD_BURST = 400 }; /* More than the mover has in flight for one target. */
enum { SOURCE_LENGTH = 24, PROBES_MAX = 16, SURPRISES_MAX = 3 };
enum { PUBLISH_GAP_MS = 500, PURGE_GAP_MS = 3000, SURVEY_GAP_MS = 100, POLL_MS = 1000, CALL_MS = 3000 };

enum stage {
    DECLARING,
    BINDING,
    RESTRICTING, /* The declining target gets its rule. */
    LOADING,
    QUIET,      /* The full target is not read, and the others must get all their copies. */
    PROBING,    /* Publishes fill the limited source with waiting copies. */
    DRAINING,   /* The full target is read, and must get a waiting copy. */
    LIFTED,     /* It has no limit, and must get the rest. */
    RELEASED,   /* The declining target has no rule, and must get the dead letters that only it is to get. */
    REDIRECTED, /* The failing source has an exchange without bindings, and must keep what had no route. */
    REBOUND,    /* That exchange has a binding, whose queue must get those dead letters. */
    DONE,
};

enum mode {
    FLOODED,
    LIMITED_BY_LENGTH, /* SOURCE_EXPIRING has a max-length of SOURCE_LENGTH. */
    LIMITED_BY_NODES,  /* That is the limit on the waiting dead letters of every queue. */
    PLAIN,
    MODES = PLAIN + 3,
};

struct client {
    struct exchange_workload *workload;
    struct sim_node *node; /* NULL if the client has no call. */
    unsigned incarnation;
    uint64_t due_ms; /* It starts no call before this time. */
    struct session session;
};

struct definer {
    struct client client;
    bool is_done;
    struct definition_req req;
    struct queue_setting settings[SETTINGS_MAX];
    struct queue_declaration queue;
    struct exchange_meta exchange;
    struct binding_meta binding;
};

struct sender {
    struct client client;
    struct publisher *publisher;
    unsigned first, count, confirmed, rejected;
};

struct taker {
    struct client client;
    struct lease_receive req;
    unsigned count;
    struct message_ref refs[RECEIVE_MAX];
};

struct exchange_workload {
    struct sim_cluster *cluster;
    struct history *history;
    struct topology topology;
    enum stage stage;
    char why[256];

    enum mode mode;
    bool reads_full_target; /* It does so slowly, during the load. */
    unsigned flood_left, publisher_count;
    /* A message of SOURCE_EXPIRING for the full target and another one. Floods and probes repeat it. */
    struct shape heavy;
    struct modeled_route heavy_route;
    unsigned probes_left, surprises;
    bool is_probing;
    struct queue_stats probed; /* The source before the last probe. */
    uint64_t source_terms;     /* At the start of the load. */

    struct definer definers[TOPOLOGY_BINDINGS_MAX];
    struct sender senders[PUBLISHERS];
    struct taker takers[TOPOLOGY_QUEUES];
    struct client inspector;
    struct inspect_req inspection;
    bool is_purging;
    unsigned surveyed; /* The queues that the current survey has described. */
    uint64_t queue_ids[TOPOLOGY_QUEUES];
    struct queue_stats stats[TOPOLOGY_QUEUES];
    uint64_t stored_while_full; /* The messages that the full target had stored when DRAINING began. */
    struct copies copies;
};

static unsigned draw(const struct exchange_workload *w, unsigned limit)
{
    return (unsigned)sim_random(w->cluster->sim, limit);
}

static uint64_t now_ms(const struct exchange_workload *w)
{
    return sim_now_ns(w->cluster->sim) / 1000000;
}

static bool has_call(const struct client *c)
{
    return c->node != NULL && c->node->node != NULL && c->node->incarnation == c->incarnation;
}

/* Returns false if the client is busy or not due, or its random node is down. */
static bool begin_call(struct exchange_workload *w, struct client *c)
{
    if (has_call(c) || now_ms(w) < c->due_ms)
        return false;
    struct sim_node *n = cluster_draw_core(&w->cluster->nodes[draw(w, w->cluster->count)]);
    if (!sessions_open(n, &c->session))
        return false;
    c->workload = w;
    c->node = n;
    c->incarnation = n->incarnation;
    return true;
}

static void end_call(struct client *c, unsigned pause_max_ms)
{
    c->node = NULL;
    c->due_ms = now_ms(c->workload) + draw(c->workload, pause_max_ms + 1);
}

/* ---- the definitions ---- */

static void on_defined(struct definition_req *req, int status)
{
    struct definer *d = container_of(req, struct definer, req);
    struct exchange_workload *w = d->client.workload;
    d->is_done = status == 0;
    if (status != 0)
        snprintf(w->why, sizeof w->why, "a definition of the exchange workload fails: %.200s",
                 req->error->message);
    else if (w->stage == DECLARING && d < w->definers + TOPOLOGY_QUEUES)
        w->queue_ids[d - w->definers] = req->queue_id;
    end_call(&d->client, 50);
}

static void set(struct definer *d, const char *name, const char *value)
{
    d->settings[d->queue.setting_count++] = (struct queue_setting){name, value};
}

static void declare_queue(struct exchange_workload *w, struct definer *d, enum topology_queue queue)
{
    static char source_length[8];
    const struct topology_source *s = queue < TOPOLOGY_SOURCES ? &w->topology.sources[queue] : NULL;
    d->queue =
        (struct queue_declaration){VHOST_DEFAULT, topology_queue_names[queue], .settings = d->settings};
    set(d, "max-attempts", s != NULL && s->reason == DEATH_DELIVERY_LIMIT ? "1" : "none");
    set(d, "backoff-min", "10ms");
    set(d, "backoff-max", "50ms");
    if (s != NULL) {
        set(d, "dead-letter", "exchange");
        set(d, "dead-letter-exchange", w->topology.exchanges[s->exchange].name);
        if (s->key != TOPOLOGY_NONE)
            set(d, "dead-letter-routing-key", topology_keys[s->key]);
        if (s->reason == DEATH_REJECTED && s->drops_unroutable)
            set(d, "dead-letter-strategy", "at-most-once");
        /* Only a max-attempts that comes through the API is Flotilla's own. */
        if (s->reason == DEATH_DELIVERY_LIMIT && !s->drops_unroutable)
            d->queue.origin = SETTINGS_OF_API;
    }
    if (queue == SOURCE_EXPIRING)
        set(d, "ttl", "0ms");
    if (queue == TARGET_FULL || (queue == SOURCE_EXPIRING && w->mode == LIMITED_BY_LENGTH)) {
        snprintf(source_length, sizeof source_length, "%d", SOURCE_LENGTH);
        set(d, "max-length", queue == TARGET_FULL ? "5" : source_length);
        set(d, "overflow", "reject-publish");
    }
    queue_declare(&d->client.session, &d->req, &d->queue, on_defined);
}

static void declare_exchange(struct exchange_workload *w, struct definer *d,
                             const struct topology_exchange *e)
{
    d->exchange =
        (struct exchange_meta){VHOST_DEFAULT, e->name, .type = e->type, .is_delayed = e->is_delayed};
    if (e->alternate != TOPOLOGY_NONE)
        d->exchange.alternate = w->topology.exchanges[e->alternate].name;
    exchange_declare(&d->client.session, &d->req, &d->exchange, on_defined);
}

static void define(struct exchange_workload *w, struct definer *d, unsigned index)
{
    static const struct queue_setting rules[DECLINE_RULES] = {
        [DECLINES_LARGE] = {"max-message-bytes", "100"},
        [DECLINES_DEAD_LETTERS] = {SETTING_REDRIVE_ALLOW, "{\"redrivePermission\":\"denyAll\"}"},
        [DECLINES_ALL] = {SETTING_ACCESS_POLICY, "{\"Statement\":[{\"Effect\":\"Deny\",\"Principal\":\"*\","
                                                 "\"Action\":\"sqs:SendMessage\",\"Resource\":\"*\"}]}"}};
    static const struct queue_setting lifted[DECLINE_RULES] = {
        {"max-message-bytes", NULL}, {SETTING_REDRIVE_ALLOW, NULL}, {SETTING_ACCESS_POLICY, NULL}};
    static const struct queue_setting unlimited = {"max-length", "none"};
    const struct session *session = &d->client.session;
    const char *rescue = w->topology.exchanges[w->topology.rescue_exchange].name;
    d->req = (struct definition_req){0};
    if (w->stage == DECLARING && index < TOPOLOGY_QUEUES) {
        declare_queue(w, d, index);
    } else if (w->stage == DECLARING) {
        declare_exchange(w, d, &w->topology.exchanges[index - TOPOLOGY_QUEUES]);
    } else if (w->stage == BINDING) {
        d->binding = topology_binding(&w->topology, index);
        binding_add(session, &d->req, VHOST_DEFAULT, &d->binding, on_defined);
    } else if (w->stage == RESTRICTING) {
        queue_alter(session, &d->req, VHOST_DEFAULT, topology_queue_names[TARGET_DECLINING],
                    &rules[w->topology.decline_rule], 1, on_defined);
    } else if (w->stage == RELEASED) {
        queue_alter(session, &d->req, VHOST_DEFAULT, topology_queue_names[TARGET_DECLINING],
                    &lifted[w->topology.decline_rule], 1, on_defined);
    } else if (w->stage == REDIRECTED) {
        d->settings[0] = (struct queue_setting){"dead-letter-exchange", rescue};
        queue_alter(session, &d->req, VHOST_DEFAULT, topology_queue_names[SOURCE_FAILING], d->settings, 1,
                    on_defined);
    } else if (w->stage == REBOUND) {
        d->binding = (struct binding_meta){rescue, topology_queue_names[TARGET_RESCUE], .routing_key = ""};
        binding_add(session, &d->req, VHOST_DEFAULT, &d->binding, on_defined);
    } else {
        queue_alter(session, &d->req, VHOST_DEFAULT, topology_queue_names[TARGET_FULL], &unlimited, 1,
                    on_defined);
    }
}

/* Repeats a definition of the stage until it has succeeded, and then returns true. */
static bool pursue(struct exchange_workload *w, unsigned index)
{
    struct definer *d = &w->definers[index];
    if (!d->is_done && begin_call(w, &d->client))
        define(w, d, index);
    return d->is_done;
}

bool exchange_workload_set_up(struct exchange_workload *w)
{
    const unsigned counts[LOADING] = {TOPOLOGY_QUEUES + w->topology.exchange_count, w->topology.binding_count,
                                      1};
    unsigned done = 0;
    for (unsigned i = 0; i < counts[w->stage]; i++)
        done += pursue(w, i);
    if (done == counts[w->stage]) {
        memset(w->definers, 0, sizeof w->definers);
        w->stage++;
    }
    return w->stage == LOADING;
}

/* ---- publishing ---- */

static bool may_be_rejected(const struct exchange_workload *w, const struct modeled_route *route)
{
    if (route->source == TOPOLOGY_NONE)
        return (route->targets >> TARGET_FULL & 1) != 0;
    return w->mode == LIMITED_BY_NODES || (w->mode == LIMITED_BY_LENGTH && route->source == SOURCE_EXPIRING);
}

static void on_completed(void *data, const struct publish_result *result)
{
    struct sender *s = data;
    struct exchange_workload *w = s->client.workload;
    const unsigned number = s->first + (unsigned)result->sequence - 1;
    s->confirmed += result->status == 0;
    s->rejected += result->status == ERR_QUEUE_FULL;
    if (result->status == 0)
        copies_confirmed(&w->copies, number, result->offset);
    if (result->status == ERR_QUEUE_FULL && !may_be_rejected(w, &w->copies.messages[number].route))
        history_fail(w->history, "routing: message %u is for no queue with a limit, but is rejected: %s",
                     number, result->message);
    if (result->sequence == s->count) {
        publisher_destroy(s->publisher);
        end_call(&s->client, w->stage == LOADING ? PUBLISH_GAP_MS : 0);
    }
}

static void on_writable(void *data)
{
    (void)data;
}

static void send_message(struct exchange_workload *w, struct sender *s, const struct shape *shape,
                         const struct modeled_route *route)
{
    char body[LARGE_BYTES], delay[12];
    memset(body, ' ', sizeof body);
    const int size = sprintf(body, "#%u#", copies_sent(&w->copies, shape, route, w->publisher_count));
    body[size] = ' ';
    struct record_header headers[2];
    struct record record = {.value = (unsigned char *)body,
                            .value_size = shape->is_large ? sizeof body : (size_t)size,
                            .headers = headers};
    const char *color = topology_colors[shape->color];
    if (color != NULL)
        headers[record.header_count++] =
            (struct record_header){"color", 5, (const void *)color, strlen(color)};
    if (shape->delay_ms > 0)
        headers[record.header_count++] = (struct record_header){
            "x-delay", 7, (const void *)delay, (size_t)sprintf(delay, "%u", shape->delay_ms)};
    s->count++;
    publisher_send(s->publisher, &(struct publication){w->topology.exchanges[shape->exchange].name,
                                                       topology_keys[shape->key], .record = record});
}

/* Sends `heavy_count` heavy messages, or random ones if that is 0. */
static void send_burst(struct exchange_workload *w, struct sender *s, unsigned heavy_count)
{
    const struct publisher_options options = {VHOST_DEFAULT, .data = s, .completed = on_completed,
                                              .writable = on_writable};
    s->publisher = publisher_create(&s->client.session, &options);
    s->first = w->copies.count;
    s->count = s->confirmed = s->rejected = 0;
    w->publisher_count++;
    for (unsigned i = 0; i < heavy_count; i++)
        send_message(w, s, &w->heavy, &w->heavy_route);
    for (unsigned i = 0; i < BURST && heavy_count == 0; i++) {
        struct shape shape;
        struct modeled_route route;
        if (topology_draw_message(&w->topology, w->cluster->sim, (int)draw(w, 1 + TOPOLOGY_SOURCES) - 1,
                                  &shape, &route))
            send_message(w, s, &shape, &route);
    }
    if (s->count == 0) {
        publisher_destroy(s->publisher);
        end_call(&s->client, PUBLISH_GAP_MS);
    }
}

static void publish(struct exchange_workload *w, struct sender *s)
{
    if (w->copies.count + FLOOD_BURST + PROBES_MAX * BURST > COPIES_MESSAGES_MAX ||
        !begin_call(w, &s->client))
        return;
    const unsigned heavy_count = w->flood_left > 0 && draw(w, 2) == 0 ? FLOOD_BURST : 0;
    w->flood_left -= heavy_count;
    send_burst(w, s, heavy_count);
}

/* ---- consuming ---- */

static bool on_delivery(void *data, const struct delivery *delivery)
{
    struct taker *r = data;
    struct exchange_workload *w = r->client.workload;
    const enum topology_queue queue = (enum topology_queue)(r - w->takers);
    const char *mark = memchr(delivery->record.value, '#', delivery->record.value_size);
    r->refs[r->count++] = delivery->ref;
    if (mark == NULL)
        history_fail(w->history, "routing: queue %s delivers a corrupt message", topology_queue_names[queue]);
    else if (queue >= TOPOLOGY_SOURCES)
        copies_delivered(&w->copies, (unsigned)strtoul(mark + 1, NULL, 10), queue, delivery->ref.offset);
    return true;
}

/* A settlement that fails is repeated after the next delivery. */
static void on_received(void *data, int status)
{
    struct taker *r = data;
    struct exchange_workload *w = r->client.workload;
    const enum topology_queue queue = (enum topology_queue)(r - w->takers);
    const enum message_outcome outcome = queue >= TOPOLOGY_SOURCES ? OUTCOME_DONE
                                         : w->topology.sources[queue].reason == DEATH_REJECTED
                                             ? OUTCOME_DEAD
                                             : OUTCOME_RETRY;
    for (unsigned i = 0; i < r->count; i++)
        lease_settle(&r->client.session,
                     &(struct lease_settlement){
                         {r->req.queue_id, r->refs[i]}, outcome, .delay_ms = LEASE_FROM_SETTINGS},
                     NULL, NULL);
    const bool is_slow = w->stage == LOADING && (queue == TARGET_PURGED || queue == TARGET_FULL);
    end_call(&r->client, is_slow ? 1000 : status != 0 || w->stage == LOADING ? 100 : 0);
}

static void receive(struct exchange_workload *w, enum topology_queue queue)
{
    struct taker *r = &w->takers[queue];
    if (queue == TARGET_FULL && w->stage < DRAINING && !(w->stage == LOADING && w->reads_full_target))
        return;
    if (!begin_call(w, &r->client))
        return;
    r->count = 0;
    r->req = (struct lease_receive){
        w->queue_ids[queue],     RECEIVE_MAX,
        .max_bytes = 64 * 1024,  .wait_ms = queue == TARGET_FULL && w->stage == LOADING ? 0 : POLL_MS,
        .lease_ms = 2 * POLL_MS, .data = r,
        .deliver = on_delivery,  .done = on_received};
    if (lease_receive(&r->client.session, &r->req) != 0)
        end_call(&r->client, 100);
}

/* ---- purging ---- */

static void on_purged(struct inspect_req *req, int status)
{
    struct exchange_workload *w = container_of(req, struct exchange_workload, inspection);
    if (status == 0) {
        w->is_purging = false;
        w->copies.purged_ms = sim_wall_ms(w->cluster->sim);
        counters_add(w->cluster->counters, "routed_copies_purged", req->count);
    }
    end_call(&w->inspector, w->stage == LOADING ? PURGE_GAP_MS : 0);
}

/* A purge with an unknown outcome may take effect at any later time, so it is the last one. */
static void purge(struct exchange_workload *w)
{
    if (w->is_purging || !begin_call(w, &w->inspector))
        return;
    w->is_purging = true;
    w->copies.purged_ms = INT64_MAX;
    w->inspection = (struct inspect_req){0};
    queue_purge(&w->inspector.session, &w->inspection, w->queue_ids[TARGET_PURGED], on_purged);
}

/* ---- the stages after the load ---- */

static uint64_t unsettled(const struct queue_stats *s)
{
    return s->ready + s->in_flight + s->delayed + s->moving;
}

/* The siblings of the full target have their copies, and the sources report those that it has not stored. */
static bool is_quiet(struct exchange_workload *w)
{
    char why[200];
    const uint64_t expected = copies_expected(&w->copies, TARGET_FULL),
                   stored = w->stats[TARGET_FULL].published;
    const uint64_t failed = w->stats[SOURCE_FAILING].waiting;
    const uint64_t reported =
        w->stats[SOURCE_EXPIRING].waiting + failed - min_u64(failed, copies_stranded(&w->copies));
    if (!copies_are_delivered(&w->copies, ~(1u << TARGET_FULL), why, sizeof why))
        snprintf(w->why, sizeof w->why, "%s%s", expected > stored ? "beside a full target, " : "", why);
    else if (stored + reported < expected)
        snprintf(w->why, sizeof w->why,
                 "%" PRIu64 " copies wait for a full target, but their sources report %" PRIu64,
                 expected - stored, reported);
    else
        return true;
    return false;
}

/* The survey may show a state that an election takes back, so only repeated surprises fail. */
static void judge_probe(struct exchange_workload *w, const struct sender *s)
{
    const struct queue_stats *before = &w->probed, *after = &w->stats[SOURCE_EXPIRING];
    const bool is_full = before->waiting >= SOURCE_LENGTH && after->waiting >= SOURCE_LENGTH;
    if (is_full && s->confirmed > 0 && ++w->surprises == SURPRISES_MAX)
        history_fail(w->history,
                     "routing: %" PRIu64
                     " dead letters wait in a source with a limit of %d, which accepts more",
                     before->waiting, SOURCE_LENGTH);
    if (unsettled(before) + BURST <= SOURCE_LENGTH && s->rejected > 0 && ++w->surprises == SURPRISES_MAX)
        history_fail(w->history,
                     "routing: a source with %" PRIu64 " messages rejects publishes below its limit",
                     unsettled(before));
    if (is_full && s->rejected == BURST) {
        counters_add(w->cluster->counters, "routed_sources_full", 1);
        w->probes_left = 0;
    }
}

/* Publishes to the limited source after each survey. Returns true after the last probe. */
static bool probe(struct exchange_workload *w)
{
    struct sender *s = &w->senders[0];
    if (w->is_probing)
        judge_probe(w, s);
    if (w->probes_left == 0)
        return true;
    w->is_probing = begin_call(w, &s->client);
    if (w->is_probing) {
        w->probes_left--;
        w->probed = w->stats[SOURCE_EXPIRING];
        send_burst(w, s, BURST);
    }
    return false;
}

/* Returns the sum of the highest terms of the sources. */
static uint64_t source_terms(const struct exchange_workload *w)
{
    uint64_t terms[TOPOLOGY_SOURCES] = {0};
    CLUSTER_FOR_EACH_NODE (n, w->cluster) {
        if (!cluster_node_is_up(n) || n->node->cluster == NULL || n->node->cluster->is_opening)
            continue;
        for (unsigned s = 0; s < TOPOLOGY_SOURCES; s++) {
            const struct metadata *m = cluster_metadata(n->node->cluster);
            const struct queue_meta *q = metadata_queue_by_id(m, w->queue_ids[s]);
            const struct raft_group *g = q != NULL ? cluster_replica_on(n, queue_log_id(m, q, 0)) : NULL;
            terms[s] = max_u64(terms[s], g != NULL ? raft_group_term(g) : 0);
        }
    }
    return terms[SOURCE_EXPIRING] + terms[SOURCE_FAILING];
}

/* Disregards the waiting dead letters of a source that is yet to get a route for them. */
static bool are_empty(struct exchange_workload *w)
{
    const bool lacks_route = w->copies.unroutable != UNROUTABLE_DROPPED && w->stage < REBOUND;
    for (unsigned q = 0; q < TOPOLOGY_QUEUES; q++) {
        const struct queue_stats *s = &w->stats[q];
        if (q == SOURCE_FAILING && lacks_route ? unsettled(s) > s->waiting : unsettled(s) + s->waiting > 0) {
            snprintf(w->why, sizeof w->why, "queue %s is not empty", topology_queue_names[q]);
            return false;
        }
    }
    return true;
}

static bool are_accounted_for(struct exchange_workload *w)
{
    w->copies.has_new_leader |= source_terms(w) != w->source_terms;
    return copies_are_delivered(&w->copies, ~0u, w->why, sizeof w->why) &&
           copies_are_counted(&w->copies, w->stats, w->why, sizeof w->why);
}

/* Each step repeats this for the nodes that have restarted. 0 restores the default. */
static void limit_nodes(struct exchange_workload *w, uint64_t limit)
{
    CLUSTER_FOR_EACH_NODE (n, w->cluster)
        if (w->mode == LIMITED_BY_NODES && cluster_node_is_up(n))
            limit_override(n->node->env, LIMIT_WAITING_DEAD_LETTERS, limit);
}

/* Ends a stage from RELEASED on. */
static void advance(struct exchange_workload *w)
{
    if (w->stage == REBOUND || w->copies.unroutable == UNROUTABLE_DROPPED) {
        copies_finish(&w->copies);
        limit_nodes(w, 0);
        w->stage = DONE;
    } else if (w->definers[w->stage - LIFTED].is_done) {
        if (w->stage == REDIRECTED)
            copies_reroute(&w->copies);
        w->stage++;
    }
}

static void judge_survey(struct exchange_workload *w)
{
    if (w->stage == QUIET && is_quiet(w)) {
        counters_add(w->cluster->counters, "routed_copies_waiting",
                     w->stats[SOURCE_EXPIRING].waiting + w->stats[SOURCE_FAILING].waiting);
        w->stage = PROBING;
    }
    if (w->stage == PROBING && probe(w)) {
        w->stored_while_full = w->stats[TARGET_FULL].published;
        w->stage = DRAINING;
    } else if (w->stage >= DRAINING && are_accounted_for(w)) {
        if (w->stage >= RELEASED && are_empty(w)) {
            advance(w);
        } else if (w->stage < RELEASED) {
            copies_release(&w->copies);
            w->stage = RELEASED;
        }
    } else if (w->stage == DRAINING && w->stats[TARGET_FULL].published > w->stored_while_full) {
        w->stage = LIFTED;
    }
}

static void on_described(struct inspect_req *req, int status)
{
    struct exchange_workload *w = container_of(req, struct exchange_workload, inspection);
    if (status == 0)
        w->stats[w->surveyed++] = req->stats;
    else
        snprintf(w->why, sizeof w->why, "queue %s cannot be described", topology_queue_names[w->surveyed]);
    end_call(&w->inspector, 0);
}

static void on_keeper_described(struct inspect_req *req, int status)
{
    struct exchange_workload *w = container_of(req, struct exchange_workload, inspection);
    if (status == 0)
        w->copies.kept = req->stats.published;
    w->surveyed += status == 0;
    end_call(&w->inspector, 0);
}

/* The cluster creates the dead-letter queue of the declining target for its first letter. */
static void describe_keeper(struct exchange_workload *w)
{
    char name[QUEUE_NAME_MAX + 1];
    snprintf(name, sizeof name, "%s.dead", topology_queue_names[TARGET_DECLINING]);
    const struct queue_meta *q =
        metadata_queue(cluster_metadata(w->inspector.node->node->cluster), VHOST_DEFAULT, name);
    if (q != NULL) {
        queue_describe(&w->inspector.session, &w->inspection, q->id, false, on_keeper_described);
        return;
    }
    w->surveyed++;
    end_call(&w->inspector, 0);
}

/* Describes the sources before the targets, so a copy that moves meanwhile is not missed. */
static void survey(struct exchange_workload *w)
{
    for (unsigned i = 0; i < PUBLISHERS; i++) {
        if (has_call(&w->senders[i].client)) {
            snprintf(w->why, sizeof w->why, "node %u has not completed a publish to an exchange",
                     w->senders[i].client.node->id);
            return;
        }
        w->senders[i].client.due_ms = 0;
    }
    if (w->surveyed > TOPOLOGY_QUEUES) {
        w->surveyed = 0;
        w->inspector.due_ms = now_ms(w) + SURVEY_GAP_MS;
        judge_survey(w);
    } else if (begin_call(w, &w->inspector)) {
        w->inspection = (struct inspect_req){.timeout_ms = CALL_MS};
        if (w->surveyed == TOPOLOGY_QUEUES)
            describe_keeper(w);
        else
            queue_describe(&w->inspector.session, &w->inspection, w->queue_ids[w->surveyed], false,
                           on_described);
    }
}

/* ---- the interface ---- */

void exchange_workload_step(struct exchange_workload *w)
{
    if (w == NULL || w->stage < LOADING || w->stage == DONE)
        return;
    for (unsigned queue = SOURCE_FAILING; queue < TOPOLOGY_QUEUES; queue++)
        receive(w, queue);
    if (w->stage >= LIFTED)
        pursue(w, w->stage - LIFTED);
    limit_nodes(w, SOURCE_LENGTH);
    if (w->source_terms == 0)
        w->source_terms = source_terms(w);
    if (w->stage > LOADING) {
        survey(w);
        return;
    }
    for (unsigned i = 0; i < PUBLISHERS; i++)
        publish(w, &w->senders[i]);
    purge(w);
}

void exchange_workload_end(struct exchange_workload *w)
{
    if (w == NULL)
        return;
    w->stage = QUIET;
    w->inspector.due_ms = 0;
    snprintf(w->why, sizeof w->why, "the queues behind the exchanges have not been described");
}

bool exchange_workload_is_settled(struct exchange_workload *w, char *why, size_t why_size)
{
    if (w == NULL || w->stage == DONE)
        return true;
    snprintf(why, why_size, "%s", w->why);
    return false;
}

static bool find_heavy(struct exchange_workload *w)
{
    for (unsigned i = 0; i < 16; i++)
        if (topology_draw_message(&w->topology, w->cluster->sim, SOURCE_EXPIRING, &w->heavy,
                                  &w->heavy_route) &&
            !w->heavy.is_large && w->heavy_route.delayed == 0 &&
            (w->heavy_route.targets >> TARGET_FULL & 1) != 0 &&
            (w->heavy_route.targets & (1u << TARGET_LEFT | 1u << TARGET_RIGHT)) != 0)
            return true;
    return false;
}

/* See the table of dead letters without a route in docs/reference/messages.md. */
static enum unroutable_fate unroutable_fate(const struct exchange_workload *w)
{
    const struct topology_source *s = &w->topology.sources[SOURCE_FAILING];
    const uint32_t level = s->reason == DEATH_REJECTED ? FEATURE_LEVEL_1_1 : FEATURE_LEVEL_MIN;
    if (s->drops_unroutable || !cluster_may_have_level(w->cluster, level))
        return UNROUTABLE_DROPPED;
    return cluster_always_has_level(w->cluster, level) ? UNROUTABLE_WAITS : UNROUTABLE_MAY_WAIT;
}

static void print_topology(const struct topology *t)
{
    for (const struct topology_source *s = t->sources; s < t->sources + TOPOLOGY_SOURCES; s++)
        fprintf(stderr, "queue %s sends dead letters (%s%s) to exchange %s\n",
                topology_queue_names[s - t->sources], death_reason_name(s->reason),
                s->drops_unroutable ? ", dropped without a route" : "", t->exchanges[s->exchange].name);
    for (unsigned i = 0; i < t->binding_count; i++) {
        const struct binding_meta b = topology_binding(t, i);
        const int alternate = t->exchanges[t->bindings[i].source].alternate;
        fprintf(stderr, "exchange %s (alternate %s) binds %s by '%s'", b.source,
                alternate != TOPOLOGY_NONE ? t->exchanges[alternate].name : "none", b.destination,
                b.routing_key);
        for (const struct record_header *a = b.arguments; a < b.arguments + b.argument_count; a++)
            fprintf(stderr, " %s=%s", a->key, (const char *)a->value);
        fputc('\n', stderr);
    }
}

struct exchange_workload *exchange_workload_create(struct sim_cluster *cluster, struct history *history,
                                                   bool may_lower_limits, bool is_verbose)
{
    struct exchange_workload *w = memory_zalloc(sizeof *w);
    w->cluster = w->copies.cluster = cluster;
    w->history = w->copies.history = history;
    w->copies.topology = &w->topology;
    w->reads_full_target = draw(w, 3) == 0;
    w->mode = (enum mode)draw(w, MODES);
    /* A flood would be slow with few open messages. */
    if ((w->mode == FLOODED && (cluster->small_thresholds >> THRESHOLD_OPEN_MESSAGES & 1) != 0) ||
        (w->mode == LIMITED_BY_NODES && !may_lower_limits))
        w->mode = PLAIN;
    w->flood_left = w->mode == FLOODED ? FLOOD : 0;
    w->probes_left = w->mode == LIMITED_BY_LENGTH || w->mode == LIMITED_BY_NODES ? PROBES_MAX : 0;
    do
        topology_draw(&w->topology, cluster->sim);
    while (w->mode < PLAIN && !find_heavy(w));
    w->copies.unroutable = unroutable_fate(w);
    if (is_verbose)
        print_topology(&w->topology);
    return w;
}
