/* Handles JoinGroup: validates the request, then adds, updates or replaces a member. */
#include "node/coordinator/classic/classic_internal.h"
#include "node/env/limit_usage.h"
#include "proto/group_limits.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

enum {
    MEMBER_ID_SIZE = GROUP_CLASSIC_ID_MAX + 1,
    /* The group keeps its protocol type after all members have left, and the member size limit does not cover
     * it. */
    PROTOCOL_TYPE_MAX = 255,
};

struct joining {
    struct classic *classic;
    struct classic_group *group;
    const struct classic_join *join;
    uint64_t now_ms;
};

static void reject(const struct joining *j, int16_t error)
{
    classic_reject_join(j->classic, j->join->request, error, j->join->member_id);
}

static void new_id(const struct joining *j, char *id)
{
    const char *prefix = j->join->instance_id != NULL ? j->join->instance_id : j->join->client_id;
    j->classic->effects->new_id(j->classic->data, prefix, id, MEMBER_ID_SIZE);
}

static void issue_member_id(const struct joining *j)
{
    char id[MEMBER_ID_SIZE];
    new_id(j, id);
    classic_group_add_pending(j->group, id, j->now_ms + (uint64_t)j->join->session_timeout_ms);
    classic_reject_join(j->classic, j->join->request, KAFKA_ERR_MEMBER_ID_REQUIRED, id);
}

/* ---- new members ---- */

static void delay_join(const struct joining *j, struct classic_member *m)
{
    if (classic_member_is_joining(m)) /* The retry replaces the earlier request. */
        classic_fail_join(j->group, m, KAFKA_ERR_REBALANCE_IN_PROGRESS);
    classic_member_begin_join(m, j->join->request);
}

static void add(const struct joining *j, const char *id)
{
    struct classic_group *g = j->group;
    struct classic_member *m = classic_member_create(j->classic, id, j->join->instance_id);
    if (g->member_count == 0)
        classic_text_set(&g->protocol_type, j->join->protocol_type);
    classic_member_describe(m, j->join);
    m->last_seen_ms = j->now_ms;
    classic_group_add(g, m);
    delay_join(j, m);
    classic_rebalance(g, "rebalancing: a member joined", j->now_ms);
}

static void add_new(const struct joining *j)
{
    char id[MEMBER_ID_SIZE];
    new_id(j, id);
    add(j, id);
}

/* ---- rejoining members ---- */

static void rejoin_changed(const struct joining *j, struct classic_member *m, const char *reason)
{
    if (classic_member_is_syncing(m))
        classic_discard_assignment(j->group);

    classic_member_describe(m, j->join);
    delay_join(j, m);
    classic_rebalance(j->group, reason, j->now_ms);
}

/* Responds with the current generation, without a rebalance. The member may have missed the previous
 * response. */
static void respond_current(const struct joining *j, struct classic_member *m)
{
    const struct classic_group *g = j->group;
    struct classic_view view;
    bool leads = strcmp(m->id, g->leader) == 0;
    classic_get_view(j->classic, g->name, &view);
    const struct classic_joined response = {.generation = g->generation,
                                            .protocol_type = g->protocol_type,
                                            .protocol = g->protocol,
                                            .leader = g->leader,
                                            .member_id = m->id,
                                            .members = leads ? view.members : NULL,
                                            .member_count = leads ? view.member_count : 0};
    m->last_seen_ms = j->now_ms;
    j->classic->effects->joined(j->classic->data, j->join->request, &response);
    classic_view_close(&view);
}

static void rejoin(const struct joining *j, struct classic_member *m)
{
    struct classic_group *g = j->group;
    bool same = classic_member_is_same(m, j->join);
    switch (g->state) {
    case CLASSIC_PREPARING:
        rejoin_changed(j, m, "rebalancing: a member rejoined");
        break;
    case CLASSIC_COMPLETING:
        if (same)
            respond_current(j, m);
        else
            rejoin_changed(j, m, "rebalancing: a member changed its protocols or subscription");
        break;
    default:
        if (same && strcmp(m->id, g->leader) != 0)
            respond_current(j, m);
        else
            rejoin_changed(j, m,
                           same ? "rebalancing: the group leader rejoined"
                                : "rebalancing: a member changed its protocols or subscription");
    }
}

/* ---- static members ---- */

/* Lets a restarted static member take over its previous entry under a new member id. */
static void replace(const struct joining *j, struct classic_member *m)
{
    struct classic_group *g = j->group;
    char id[MEMBER_ID_SIZE];
    bool leads = strcmp(m->id, g->leader) == 0;
    bool keeps_assignment = classic_restart_keeps_assignment(g, m, j->join);
    char *old_leader = memory_strdup(g->leader);

    new_id(j, id);
    classic_fail_waiting(g, m, KAFKA_ERR_FENCED_INSTANCE_ID); /* The old process may still be running. */
    classic_group_rename(g, m, id);
    if (leads)
        classic_text_set(&g->leader, id);
    m->last_seen_ms = j->now_ms;
    classic_member_describe(m, j->join);
    delay_join(j, m);

    if (!keeps_assignment || strcmp(classic_group_vote(g), g->protocol) != 0) {
        free(old_leader);
        classic_rebalance(g, "a static member restarted and the assignment is out of date", j->now_ms);
        return;
    }

    struct classic_transition *transition = classic_transition_create(g);
    transition->replaced = memory_strdup(id);
    transition->may_skip_assignment = j->join->may_skip_assignment;
    transition->old_leader = old_leader;
    classic_group_replicate(g, transition);
}

/* ---- the request ---- */

static void join_unnamed(const struct joining *j)
{
    const struct classic_join *join = j->join;
    struct classic_member *m =
        join->instance_id != NULL ? classic_group_instance(j->group, join->instance_id) : NULL;
    if (m != NULL)
        replace(j, m);
    else if (join->instance_id == NULL && join->needs_member_id)
        issue_member_id(j);
    else
        add_new(j);
}

static void join_named(const struct joining *j)
{
    const struct classic_join *join = j->join;
    struct classic_group *g = j->group;
    struct classic_pending *pending = classic_group_pending(g, join->member_id);
    struct classic_member *m = classic_group_member(g, join->member_id);
    struct classic_member *instance =
        join->instance_id != NULL ? classic_group_instance(g, join->instance_id) : NULL;
    if (instance != NULL && instance != m) {
        reject(j, KAFKA_ERR_FENCED_INSTANCE_ID);
    } else if (m != NULL && (join->instance_id == NULL || instance != NULL)) {
        rejoin(j, m);
    } else if (pending != NULL && join->instance_id == NULL) {
        classic_group_drop_pending(g, pending);
        add(j, join->member_id);
    } else {
        reject(j, KAFKA_ERR_UNKNOWN_MEMBER_ID);
    }
}

/* Returns true if the request already counts toward the member limit: it comes from a member, uses a pending
 * id, or replaces a static member. */
static bool is_known_member(const struct joining *j)
{
    const struct classic_group *g = j->group;
    const struct classic_join *join = j->join;
    return classic_group_member(g, join->member_id) != NULL ||
           classic_group_pending(g, join->member_id) != NULL ||
           (join->instance_id != NULL && classic_group_instance(g, join->instance_id) != NULL);
}

/* Returns true if the join fits within the table's size limit. For an existing member, only the growth of its
 * client id is checked, because a static member's restart stores that id immediately. Its protocol metadata
 * is checked when the next assignment is stored. */
static bool table_has_capacity(const struct joining *j, const struct classic_member *m)
{
    if (m == NULL)
        return classic_table_has_capacity(j->classic, classic_join_size(j->join));
    size_t now = strlen(j->join->client_id), before = strlen(m->client_id);
    return now <= before || classic_table_has_capacity(j->classic, now - before);
}

/* Checks the memory limits and returns a Kafka error code. A member whose metadata has not grown may always
 * rejoin. */
static int16_t check_capacity(const struct joining *j)
{
    const struct classic_settings *settings = &j->classic->settings;
    const struct classic_group *g = j->group;
    const struct classic_join *join = j->join;
    const struct classic_member *m = NULL;
    if (g != NULL)
        m = join->member_id[0] == '\0' && join->instance_id != NULL
                ? classic_group_instance(g, join->instance_id)
                : classic_group_member(g, join->member_id);
    size_t now = classic_join_size(join), before = m != NULL ? m->metadata_bytes : 0;
    size_t others = g != NULL ? classic_group_size(g) - before : 0;
    if (now > before &&
        !limit_admits_up_to(settings->env, LIMIT_CLASSIC_GROUP_BYTES, settings->bytes_max, others + now))
        return KAFKA_ERR_GROUP_MAX_SIZE_REACHED;
    bool node_has_capacity = now <= before || classic_node_has_capacity(j->classic, now - before);
    if (node_has_capacity && table_has_capacity(j, m))
        return KAFKA_ERR_NONE;
    /* The response has no text. The error is permanent, because live members never expire. */
    j->classic->effects->log_event(
        j->classic->data, join->group, join->member_id,
        "join rejected: the Kafka groups of this node or partition are at their memory limit",
        g != NULL ? g->generation : 0, g != NULL ? g->member_count : 0);
    return KAFKA_ERR_GROUP_MAX_SIZE_REACHED;
}

bool classic_accepts_session_timeout(const struct classic *c, int32_t timeout_ms)
{
    return timeout_ms >= 0 && (uint32_t)timeout_ms >= c->settings.session_min_ms &&
           (uint32_t)timeout_ms <= c->settings.session_max_ms;
}

static int16_t check(const struct joining *j)
{
    const struct classic_settings *settings = &j->classic->settings;
    const struct classic_join *join = j->join;
    if (!classic_accepts_session_timeout(j->classic, join->session_timeout_ms))
        return KAFKA_ERR_INVALID_SESSION_TIMEOUT;
    if (j->group == NULL && join->member_id[0] != '\0')
        return KAFKA_ERR_UNKNOWN_MEMBER_ID;
    if (j->group == NULL && !limit_admits_up_to(settings->env, LIMIT_GROUPS, settings->groups_max,
                                                HASH_COUNT(j->classic->groups) + 1))
        return KAFKA_ERR_POLICY_VIOLATION;
    if (join->protocol_count > CLASSIC_PROTOCOLS_MAX || strlen(join->protocol_type) > PROTOCOL_TYPE_MAX)
        return KAFKA_ERR_INVALID_REQUEST;
    if (!classic_group_accepts(j->group, join))
        return KAFKA_ERR_INCONSISTENT_GROUP_PROTOCOL;
    if (j->group != NULL && !is_known_member(j) &&
        !limit_admits_up_to(settings->env, LIMIT_GROUP_MEMBERS, settings->members_max,
                            j->group->member_count + HASH_COUNT(j->group->pending) + 1))
        return KAFKA_ERR_GROUP_MAX_SIZE_REACHED;
    return check_capacity(j);
}

void classic_join(struct classic *c, const struct classic_join *join, uint64_t now_ms)
{
    struct joining j = {c, classic_group_modify(c, join->group), join, now_ms};
    int16_t error = check(&j);
    if (error != KAFKA_ERR_NONE) {
        reject(&j, error);
        return;
    }
    if (j.group == NULL)
        j.group = classic_group_create(c, join->group);
    if (j.group->creator == 0)
        j.group->creator = join->creator;
    if (join->member_id[0] == '\0')
        join_unnamed(&j);
    else
        join_named(&j);
}
