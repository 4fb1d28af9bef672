/* Keeps the members of share groups, assigns partitions to them, and ends their sessions. */
#include "node/service/groups/share_members.h"
#include "node/config/config.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/service/groups/group_op.h"
#include "node/service/groups/share_queues.h"
#include "node/service/groups/share_settings.h"
#include "node/service/metadata_view.h"
#include "node/session/creators.h"
#include "node/session/pools.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

enum {
    ALLOCATION_OVERHEAD = 32,
    SWEEP_MS = 1000,
    /* A member gets more partitions of a topic only if the topic has too few subscribers. */
    PARTITIONS_PER_MEMBER = 64,
};

struct share_members {
    struct service *service;
    struct sorted_set groups; /* By name. */
    size_t count;             /* Of all members. */
    uint64_t timeouts;
    struct env_timer sweep; /* Runs while there is a group. */
    struct metric count_metric, timeouts_metric;
};

static int compare_group(const void *name, const void *group)
{
    return strcmp(name, ((const struct share_group *)group)->name);
}

static int compare_member(const void *id, const void *member)
{
    return strcmp(id, ((const struct share_member *)member)->id);
}

static int compare_text(const void *a, const void *b)
{
    return strcmp(a, b);
}

/* ---- removal ---- */

static void member_destroy(void *member)
{
    struct share_member *m = member;
    sorted_set_clear(&m->topics, free);
    partition_set_close(&m->assigned);
    fair_hold_close(&m->memory);
    free(m->id);
    free(m->rack);
    free(m->client_id);
    free(m);
}

static void group_destroy(void *group)
{
    struct share_group *g = group;
    sorted_set_clear(&g->members, member_destroy);
    free(g->name);
    free(g);
}

void share_members_remove(struct share_members *t, const char *group, const char *member_id)
{
    struct share_group *g = sorted_set_find(&t->groups, group, compare_group);
    struct share_member *m = g != NULL ? sorted_set_find(&g->members, member_id, compare_member) : NULL;
    if (m == NULL)
        return;
    t->count--;
    member_destroy(sorted_set_remove(&g->members, member_id, compare_member));
}

/* Returns the leader epoch in which this node coordinates the group, or -1. */
static int32_t coordinator_epoch(const struct service *s, const char *group)
{
    uint32_t leader_id;
    int32_t epoch = -1;
    if (group_local_coordinator(s, group) != NULL)
        (void)partition_check_leader(broker_partition(s->broker, group_partition(s, group)->raft_group_id),
                                     &leader_id, &epoch);
    return epoch;
}

/* The members of an earlier term may have left, or changed their subscription, at another coordinator. */
static void remove_stale_members(struct share_members *t, struct share_group *g)
{
    int32_t epoch = coordinator_epoch(t->service, g->name);
    if (epoch == g->leader_epoch || env_sabotaged(t->service->env, SABOTAGE_STALE_MEMBERS_KEPT))
        return;
    g->leader_epoch = epoch;
    while (g->members.count > 0) {
        const struct share_member *last = g->members.items[g->members.count - 1];
        share_members_remove(t, g->name, last->id);
    }
}

static void on_sweep(struct env_timer *timer)
{
    struct share_members *t = container_of(timer, struct share_members, sweep);
    uint64_t now_ms = env_now_ms(t->service->env);
    for (size_t i = t->groups.count; i-- > 0;) {
        struct share_group *g = t->groups.items[i];
        remove_stale_members(t, g);
        for (size_t k = g->members.count; k-- > 0;) {
            const struct share_member *m = g->members.items[k];
            if (now_ms < m->deadline_ms)
                continue;
            t->timeouts++;
            share_members_remove(t, g->name, m->id);
        }
        if (g->members.count == 0)
            group_destroy(sorted_set_remove(&t->groups, g->name, compare_group));
    }
    if (t->groups.count > 0)
        env_timer_start(t->service->env, timer, SWEEP_MS * NS_PER_MS, on_sweep);
}

/* ---- groups ---- */

const struct share_group *share_members_find(struct share_members *t, const char *group)
{
    struct share_group *g = sorted_set_find(&t->groups, group, compare_group);
    if (g != NULL)
        remove_stale_members(t, g);
    return g;
}

static struct share_group *find_or_add_group(struct share_members *t, const char *name)
{
    struct share_group *g = sorted_set_find(&t->groups, name, compare_group);
    if (g != NULL)
        return g;
    g = memory_zalloc(sizeof(*g));
    g->name = memory_strdup(name);
    g->leader_epoch = coordinator_epoch(t->service, name);
    sorted_set_insert(&t->groups, name, compare_group, g);
    if (!env_timer_running(&t->sweep))
        env_timer_start(t->service->env, &t->sweep, SWEEP_MS * NS_PER_MS, on_sweep);
    return g;
}

static void add_local_group(void *data, const char *group)
{
    struct share_members *t = data;
    if (share_members_find(t, group) == NULL && share_group_exists(t->service, group))
        (void)find_or_add_group(t, group);
}

static void add_group_of_queue(void *data, const struct queue_meta *q)
{
    char group[QUEUE_NAME_MAX + 1];
    if (share_queue_group(q, group))
        add_local_group(data, group);
}

void share_members_each_group(struct share_members *t, void (*each)(void *data, const struct share_group *g),
                              void *data)
{
    metadata_each_attached_queue(view_metadata(t->service), add_group_of_queue, t);
    metadata_each_configured_group(view_metadata(t->service), add_local_group, t);
    for (size_t i = 0; i < t->groups.count; i++) {
        const struct share_group *g = t->groups.items[i];
        if (share_group_exists(t->service, g->name))
            each(data, g);
    }
}

/* ---- heartbeats ---- */

static void count_bytes(struct share_member *m)
{
    size_t bytes = sizeof(*m) + strlen(m->id) + strlen(m->rack) + strlen(m->client_id) +
                   m->assigned.capacity * sizeof(m->assigned.items[0]);
    for (size_t i = 0; i < m->topics.count; i++)
        bytes += strlen(m->topics.items[i]) + ALLOCATION_OVERHEAD;
    fair_hold_set(&m->memory, bytes);
}

static struct share_member *add_member(struct share_members *t, const struct share_heartbeat_req *req)
{
    struct share_member *m = memory_zalloc(sizeof(*m));
    m->id = memory_strdup(req->member_id);
    m->rack = memory_strdup(req->rack != NULL ? req->rack : "");
    m->client_id = memory_strdup(req->base.session->client_id);
    session_peer_host(req->base.session, m->host);
    sorted_set_insert(&find_or_add_group(t, req->base.group)->members, m->id, compare_member, m);
    t->count++;
    return m;
}

static void subscribe(struct share_member *m, char *const *topics, size_t count)
{
    sorted_set_clear(&m->topics, free);
    for (size_t i = 0; i < count; i++)
        if (sorted_set_find(&m->topics, topics[i], compare_text) == NULL)
            sorted_set_insert(&m->topics, topics[i], compare_text, memory_strdup(topics[i]));
}

static bool adds_topic(const struct share_member *m, const struct share_heartbeat_req *req)
{
    for (size_t i = 0; i < req->topic_count; i++)
        if (sorted_set_find(&m->topics, req->topics[i], compare_text) == NULL)
            return true;
    return false;
}

static bool has_members(const void *service, const void *group, size_t size)
{
    (void)size;
    return share_group_has_members(service, group);
}

/* Returns the reason why the group may not be added, or NULL. */
static const char *check_new_group(const struct share_members *t, const struct group_req *req)
{
    uint32_t groups_max = t->service->config->max_groups;
    const struct charged_creation creation = {.kind = CREATES_SHARE_GROUP,
                                              .limit = LIMIT_SHARE_GROUPS,
                                              .key = req->group,
                                              .key_size = strlen(req->group) + 1,
                                              .cost = 1.0 / groups_max,
                                              .used = (double)t->groups.count / groups_max,
                                              .exists = has_members,
                                              .context = t->service};
    if (!limit_admits_up_to(t->service->env, LIMIT_SHARE_GROUPS, groups_max, t->groups.count + 1))
        return limit_message(t->service->env, LIMIT_SHARE_GROUPS);
    return creators_admit(req->session, &creation) ? NULL
                                                   : "the user has its share of the limit share_groups; "
                                                     "close unused consumers, or raise max-groups";
}

static int reject_as_full(struct share_heartbeat_req *req, const char *message)
{
    async_explain_text(&req->base.async, message);
    return ERR_GROUP_FULL;
}

int share_members_renew(struct share_members *t, struct share_heartbeat_req *req,
                        struct share_member **member)
{
    const struct service *s = t->service;
    const struct share_group *g = share_members_find(t, req->base.group);
    struct share_member *m = g != NULL ? sorted_set_find(&g->members, req->member_id, compare_member) : NULL;
    bool is_new = m == NULL;
    /* A member with a higher epoch may have changed its subscription at another coordinator. */
    if (!req->has_topics && (is_new || req->epoch > m->epoch))
        return ERR_UNKNOWN_MEMBER;
    if (!is_new && fair_hold_room(&m->memory) == 0 && adds_topic(m, req))
        return reject_as_full(req, limit_message(s->env, LIMIT_SHARE_MEMBER_BYTES));
    if (is_new) {
        const char *reason = g == NULL ? check_new_group(t, &req->base) : NULL;
        if (reason != NULL)
            return reject_as_full(req, reason);
        if (g != NULL && !limit_admits_up_to(s->env, LIMIT_SHARE_GROUP_MEMBERS, s->config->group_max_members,
                                             g->members.count + 1))
            return reject_as_full(req, limit_message(s->env, LIMIT_SHARE_GROUP_MEMBERS));
        struct fair_hold memory = {0};
        if (!session_take(req->base.session, POOL_SHARE_MEMBER_BYTES, sizeof(*m), &memory))
            return reject_as_full(req, limit_message(s->env, LIMIT_SHARE_MEMBER_BYTES));
        m = add_member(t, req);
        m->memory = memory;
    }
    if (req->has_topics) {
        subscribe(m, req->topics, req->topic_count);
        count_bytes(m);
    }
    if (req->epoch > m->epoch)
        m->epoch = req->epoch;
    m->heartbeat_ms = env_now_ms(s->env);
    m->deadline_ms = m->heartbeat_ms + share_session_timeout_ms(s, req->base.group);
    *member = m;
    return 0;
}

/* ---- assignment ---- */

/* The subscribers of a large topic get evenly spaced runs of partitions. The runs overlap, so that a
 * partition is still read while the session of a failed member lasts. */
static void assign_topic(const struct share_group *g, const struct share_member *m,
                         const struct topic_meta *topic, struct partition_set *assigned)
{
    size_t total = topic->partition_count, rank = 0, subscribers = 1;
    for (size_t i = 0; total > PARTITIONS_PER_MEMBER && i < g->members.count; i++) {
        const struct share_member *other = g->members.items[i];
        if (other == m)
            rank = subscribers - 1;
        else
            subscribers += sorted_set_find(&other->topics, topic->name, compare_text) != NULL;
    }
    size_t first = rank * total / subscribers, needed = 2 * ((total + subscribers - 1) / subscribers);
    for (size_t i = 0; i < total && (i < PARTITIONS_PER_MEMBER || i < needed); i++)
        partition_set_append(assigned, topic->id, (uint32_t)((first + i) % total));
}

int share_members_assign(struct share_members *t, const char *group, struct share_member *m)
{
    struct share_group *g = sorted_set_find(&t->groups, group, compare_group);
    struct partition_set assigned = {0};
    for (size_t i = 0; i < m->topics.count; i++)
        if (share_queue(t->service, group, m->topics.items[i]) != NULL)
            assign_topic(g, m, metadata_topic(view_metadata(t->service), m->topics.items[i]), &assigned);
    if (fair_hold_room(&m->memory) == 0 && assigned.count > m->assigned.count) {
        partition_set_close(&assigned);
        return ERR_GROUP_FULL;
    }
    partition_set_sort(&assigned);
    if (m->epoch == SHARE_JOIN || !partition_set_equal(&assigned, &m->assigned)) {
        m->epoch = m->epoch % INT32_MAX + 1;
        partition_set_move(&m->assigned, &assigned);
        count_bytes(m);
    }
    if (m->epoch > g->epoch)
        g->epoch = m->epoch;
    partition_set_close(&assigned);
    return 0;
}

/* ---- create, destroy ---- */

static double read_count(void *data)
{
    return (double)((const struct share_members *)data)->count;
}

static uint64_t read_usage(const void *data, enum limit_id id)
{
    const struct share_members *t = data;
    uint64_t most = id == LIMIT_SHARE_GROUPS ? t->groups.count : 0;
    for (size_t i = 0; id == LIMIT_SHARE_GROUP_MEMBERS && i < t->groups.count; i++)
        most = max_u64(most, ((const struct share_group *)t->groups.items[i])->members.count);
    return most;
}

struct share_members *share_members_create(struct service *s)
{
    struct share_members *t = memory_zalloc(sizeof(*t));
    t->service = s;
    metrics_add_gauge(s->metrics, &t->count_metric, "flotilla_share_group_members",
                      "Members of the share groups that this node coordinates.", "", read_count, t);
    metrics_add_counter(s->metrics, &t->timeouts_metric, "flotilla_share_group_timeouts_total",
                        "Members of share groups that were removed for missing heartbeats.", "",
                        &t->timeouts);
    limit_watch(s->env, LIMIT_SHARE_GROUPS, read_usage, t);
    limit_watch(s->env, LIMIT_SHARE_GROUP_MEMBERS, read_usage, t);
    return t;
}

void share_members_destroy(struct share_members *t)
{
    env_timer_stop(t->service->env, &t->sweep);
    metrics_remove(&t->count_metric);
    metrics_remove(&t->timeouts_metric);
    limit_unwatch(t->service->env, t);
    sorted_set_clear(&t->groups, group_destroy);
    free(t);
}
