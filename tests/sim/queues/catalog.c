/* Follows the queue definitions in the metadata of all nodes. */
#include "tests/sim/queues/catalog.h"
#include "node/base/feature_level.h"
#include "node/cluster/cluster.h"
#include "proto/queue/policy.h"
#include "proto/queue/profile.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/api/key_client.h"
#include "tests/sim/api/lease_clients.h"
#include "tests/sim/api/liveness.h"
#include "tests/sim/progress/group_trial.h"
#include "tests/sim/scheduling/trial.h"
#include <stdio.h>
#include <string.h>

const char *sim_exchange_name(enum sim_exchange exchange)
{
    static const char *const names[SIM_EXCHANGES] = {"",          "xdirect", "xtopic",
                                                     "xselector", "xfanout", "xdead"};
    return names[exchange];
}

/* ---- queues ---- */

bool catalog_ignores(const char *queue)
{
    return strcmp(queue, LEASE_QUEUE) == 0 || strcmp(queue, KEY_QUEUE) == 0 ||
           strncmp(queue, LIVENESS_PREFIX, strlen(LIVENESS_PREFIX)) == 0 ||
           strncmp(queue, TRIAL_PREFIX, strlen(TRIAL_PREFIX)) == 0 ||
           strstr(queue, "@" GROUP_TRIAL_PREFIX) != NULL;
}

size_t catalog_count(const struct catalog *c)
{
    return c->definitions.size / sizeof(struct definition *);
}

struct definition *catalog_at(const struct catalog *c, size_t position)
{
    return ((struct definition **)c->definitions.data)[position];
}

struct definition *catalog_find(const struct catalog *c, uint64_t id)
{
    for (size_t at = 0; at < catalog_count(c); at++)
        if (catalog_at(c, at)->id == id)
            return catalog_at(c, at);
    return NULL;
}

const struct definition *catalog_first_named(const struct catalog *c, const char *name)
{
    for (size_t at = 0; at < catalog_count(c); at++)
        if (strcmp(catalog_at(c, at)->name, name) == 0)
            return catalog_at(c, at);
    return NULL;
}

bool catalog_is_only_one_named(struct catalog *c, const struct definition *d)
{
    catalog_read_all(c);
    return !d->is_deleted && catalog_first_named(c, d->name) == d;
}

bool catalog_has_unique_positions(const struct catalog *c, const char *name)
{
    for (size_t at = 0; at < catalog_count(c); at++)
        if (!catalog_at(c, at)->keeps_name && strcmp(catalog_at(c, at)->name, name) == 0)
            return false;
    return true;
}

const struct definition *catalog_any_queue(const struct catalog *c)
{
    size_t at = sim_random(c->cluster->sim, catalog_count(c) + 1);
    return at < catalog_count(c) && !catalog_at(c, at)->is_deleted ? catalog_at(c, at) : NULL;
}

static struct definition *add_definition(struct catalog *c, const struct queue_meta *q)
{
    struct definition *d = memory_zalloc(sizeof(*d));
    char target[QUEUE_NAME_MAX + 1];
    const char *digit = q->settings.filter != NULL ? strpbrk(q->settings.filter, "0123456789") : NULL;
    queue_dead_letter_name(q->name, &q->settings, target);
    *d = (struct definition){.id = q->id,
                             .created_ms = q->created_ms,
                             .storage = q->storage,
                             .settings = q->settings,
                             .rules = queue_profile_of(&q->management, &q->settings).rules,
                             .color = digit != NULL ? *digit - '0' : -1};
    d->settings.ttl_ms = QUEUE_NO_LIMIT;
    snprintf(d->name, sizeof(d->name), "%s", q->name);
    snprintf(d->dead_letter_queue, sizeof(d->dead_letter_queue), "%.*s", SIM_QUEUE_NAME_SIZE - 1, target);
    bytes_append(&c->definitions, &d, sizeof(d));
    for (size_t at = catalog_count(c) - 1; at > 0 && catalog_at(c, at - 1)->id > d->id; at--) {
        ((struct definition **)c->definitions.data)[at] = catalog_at(c, at - 1);
        ((struct definition **)c->definitions.data)[at - 1] = d;
    }
    return d;
}

struct reading {
    struct catalog *catalog;
    const struct metadata *metadata;
};

static int64_t lower_limit(int64_t a, int64_t b)
{
    return a == QUEUE_NO_LIMIT || (b != QUEUE_NO_LIMIT && b < a) ? b : a;
}

static void read_queue(void *data, const struct queue_meta *q)
{
    const struct reading *r = data;
    if (catalog_ignores(q->name))
        return;
    struct definition *d = catalog_find(r->catalog, q->id);
    if (d == NULL)
        d = add_definition(r->catalog, q);
    d->keeps_name |= metadata_feature_level(r->metadata) >= FEATURE_LEVEL_1_1 && q->owner.session_id == 0;
    struct queue_settings *s = &d->settings;
    if (s->rate != QUEUE_NO_LIMIT && (q->settings.rate == QUEUE_NO_LIMIT || q->settings.rate > s->rate))
        s->rate = q->settings.rate;
    if (q->settings.max_length != QUEUE_NO_LIMIT)
        s->max_length = q->settings.max_length;
    struct queue_settings own;
    int64_t ttl_ms;
    (void)queue_settings_parse(&own, q->set, q->set_count, NULL);
    s->ttl_ms = lower_limit(s->ttl_ms, own.ttl_ms);
    if (policy_value(q->policy, "ttl") != NULL &&
        units_parse_duration(policy_value(q->policy, "ttl"), &ttl_ms))
        d->had_policy_ttl[ttl_ms / POLICY_TTL_STEP_MS] = true;
    d->has_changed_attempts |= q->settings.max_attempts != s->max_attempts;
    s->max_attempts = lower_limit(s->max_attempts, q->settings.max_attempts);
    if (q->settings.key_affinity != s->key_affinity) {
        d->has_changed_affinity = true;
        d->rules &= ~(uint32_t)RULE_REDELIVERS_IN_ORDER;
    }
    for (; d->partitions < queue_partition_count(r->metadata, q); d->partitions++)
        d->log_ids[d->partitions] = queue_log_id(r->metadata, q, d->partitions);
    if (q->inbox != NULL)
        d->inbox_log_id = queue_input_log_id(r->metadata, q, 0);
}

const struct definition *catalog_owner_of_log(const struct catalog *c, uint64_t log_id)
{
    for (size_t at = 0; at < catalog_count(c); at++) {
        const struct definition *d = catalog_at(c, at);
        if (d->inbox_log_id == log_id)
            return d;
        for (uint32_t i = 0; d->storage != QUEUE_ATTACHED && i < d->partitions; i++)
            if (d->log_ids[i] == log_id)
                return d;
    }
    return NULL;
}

/* ---- routes ---- */

void destination_routing_key(const struct destination *to, bool is_binding, char key[SIM_QUEUE_NAME_SIZE])
{
    if (to->exchange == BY_NAME)
        memcpy(key, to->queue, SIM_QUEUE_NAME_SIZE);
    else
        snprintf(key, SIM_QUEUE_NAME_SIZE, "k%u.%s", to->key,
                 is_binding && to->exchange == BY_TOPIC ? "*" : "message");
}

const char *destination_selector(const struct destination *to)
{
#define SELECTS(key) "{'=',{ident,<<\"" HEADER_SELECTED "\">>},<<\"" #key "\">>}."
    static const char *const terms[ROUTING_KEYS] = {SELECTS(0), SELECTS(1), SELECTS(2), SELECTS(3)};
#undef SELECTS
    return to->exchange == BY_SELECTOR ? terms[to->key] : NULL;
}

bool route_matches(const struct route *route, const struct destination *to)
{
    if (route->to.exchange != to->exchange)
        return false;
    if (to->exchange == BY_NAME)
        return strcmp(route->to.queue, to->queue) == 0;
    return to->exchange >= BY_FANOUT || route->to.key == to->key;
}

const struct route *catalog_add_route(struct catalog *c, const struct destination *to)
{
    for (unsigned i = 0; i < c->route_count; i++)
        if (route_matches(&c->routes[i], to) && strcmp(c->routes[i].to.queue, to->queue) == 0)
            return NULL;
    if (c->route_count == ROUTES_MAX)
        return NULL;
    c->routes[c->route_count].to = *to;
    return &c->routes[c->route_count++];
}

static uint64_t queue_of_route(const struct metadata *m, const struct destination *to)
{
    char key[SIM_QUEUE_NAME_SIZE];
    const struct queue_meta *q = metadata_queue(m, VHOST_DEFAULT, to->queue);
    destination_routing_key(to, true, key);
    const char *term = destination_selector(to);
    const struct record_header selector = {BINDING_SELECTOR, strlen(BINDING_SELECTOR),
                                           (const unsigned char *)term, term != NULL ? strlen(term) : 0};
    const struct binding_meta binding = {.source = sim_exchange_name(to->exchange),
                                         .destination = to->queue,
                                         .routing_key = key,
                                         .arguments = &selector,
                                         .argument_count = term != NULL};
    return q != NULL && (to->exchange == BY_NAME || metadata_has_binding(m, VHOST_DEFAULT, &binding)) ? q->id
                                                                                                      : 0;
}

const struct definition *catalog_stable_target(const struct catalog *c, const struct route *route,
                                               const struct sim_node *n, uint64_t since_ns)
{
    unsigned first = n != NULL ? n->slot : 0;
    CLUSTER_FOR_EACH_NODE (other, c->cluster) {
        unsigned i = other->slot;
        bool has_existed = other == other->first_core || other->incarnation > 0;
        if ((n != NULL ? other == n : has_existed) &&
            (route->nodes[i].queue_id != route->nodes[first].queue_id ||
             route->nodes[i].since_ns >= since_ns))
            return NULL;
    }
    const struct definition *d = catalog_find(c, route->nodes[first].queue_id);
    return d != NULL && !d->is_deleted ? d : NULL;
}

/* ---- reading the nodes ---- */

void catalog_read_node(struct catalog *c, const struct sim_node *n)
{
    const struct metadata *m = cluster_metadata(n->node->cluster);
    unsigned i = n->slot;
    if (c->first_id_at_level_1_1 == 0 && metadata_feature_level(m) >= FEATURE_LEVEL_1_1)
        c->first_id_at_level_1_1 = metadata_last_queue_id(m) + 1;
    if (c->seen[i].incarnation == n->incarnation && c->seen[i].version == metadata_queues_version(m))
        return;
    c->seen[i].incarnation = n->incarnation;
    c->seen[i].version = metadata_queues_version(m);
    metadata_each_queue(m, read_queue, &(struct reading){c, m});
    for (size_t at = 0; at < catalog_count(c); at++)
        if (metadata_queue_was_deleted(m, catalog_at(c, at)->id))
            catalog_at(c, at)->is_deleted = true;
    for (struct route *route = c->routes; route < c->routes + c->route_count; route++) {
        uint64_t queue_id = queue_of_route(m, &route->to);
        if (queue_id != route->nodes[i].queue_id)
            route->nodes[i].since_ns = sim_now_ns(c->cluster->sim);
        route->nodes[i].queue_id = queue_id;
    }
}

void catalog_read_all(struct catalog *c)
{
    CLUSTER_FOR_EACH_NODE (n, c->cluster)
        if (n->node != NULL && !n->stopped && n->node->cluster != NULL)
            catalog_read_node(c, n);
}
