/* Implements the classic state machine's lifecycle, timeouts and transitions, and all requests except
 * JoinGroup. */
#include "node/coordinator/classic/classic.h"
#include "node/base/assert.h"
#include "node/coordinator/classic/classic_internal.h"
#include "node/env/limit_usage.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

/* ---- create, destroy ---- */

static void load_member(struct classic_group *g, const Flotilla__ClassicMember *from, uint64_t now_ms)
{
    const struct classic_protocol protocol = {g->protocol, {from->subscription.data, from->subscription.len}};
    const char *instance_id = from->instance_id[0] != '\0' ? from->instance_id : NULL;
    const struct classic_join description = {.instance_id = instance_id,
                                             .client_id = from->client_id,
                                             .client_host = from->client_host,
                                             .protocols = &protocol,
                                             .protocol_count = 1,
                                             .session_timeout_ms = (int32_t)from->session_timeout_ms,
                                             .rebalance_timeout_ms = (int32_t)from->rebalance_timeout_ms};
    struct classic_member *m = classic_member_create(g->classic, from->member_id, instance_id);
    classic_member_describe(m, &description);
    classic_member_assign(m, (struct classic_bytes){from->assignment.data, from->assignment.len});
    m->last_seen_ms = now_ms;
    m->generation = from->generation;

    classic_group_add(g, m);
    sm_move(&m->sm, CLASSIC_MEMBER_SYNCED);
}

static void load_group(struct classic *c, const char *name, const Flotilla__ClassicValue *value,
                       uint64_t now_ms)
{
    struct classic_group *g = classic_group_create(c, name);
    classic_text_set(&g->protocol_type, value->protocol_type);
    classic_text_set(&g->protocol, value->protocol);
    classic_text_set(&g->leader, value->leader);
    g->generation = value->generation;
    g->creator = value->creator;
    for (size_t i = 0; i < value->n_members; i++)
        load_member(g, value->members[i], now_ms);
    g->state = g->member_count > 0 ? CLASSIC_STABLE : CLASSIC_EMPTY;
    if (value->n_members > 0 && value->members[0]->generation != 0)
        classic_rebalance(g, "rebalancing: the last KIP-848 member left or was removed", now_ms);
}

struct classic *classic_create(const struct classic_table *table, const struct classic_settings *settings,
                               const struct classic_effects *effects, void *data, uint64_t now_ms)
{
    struct classic *c = memory_zalloc(sizeof(*c));
    c->table = table;
    c->settings = *settings;
    c->effects = effects;
    c->data = data;
    list_init(&c->transitions);
    for (const struct classic_entry *e = table->entries; e != NULL; e = e->hh.next)
        load_group(c, e->group, e->value, now_ms);
    return c;
}

bool classic_node_has_capacity(const struct classic *c, size_t bytes)
{
    return limit_admits_up_to(c->settings.env, LIMIT_CLASSIC_MEMBER_BYTES, c->settings.node_bytes_max,
                              *c->settings.node_bytes + bytes);
}

bool classic_table_has_capacity(const struct classic *c, size_t bytes)
{
    return limit_admits_up_to(c->settings.env, LIMIT_CLASSIC_TABLE_BYTES, c->settings.table_bytes_max,
                              c->table->bytes + c->in_flight_bytes + bytes);
}

static void fail_waiting_requests(struct classic_group *g, int16_t error)
{
    LIST_FOR_EACH (node, &g->members)
        classic_fail_waiting(g, LIST_ITEM(node, struct classic_member, node), error);
}

void classic_destroy(struct classic *c)
{
    struct classic_group *g, *next;
    HASH_ITER (hh, c->groups, g, next) {
        fail_waiting_requests(g, KAFKA_ERR_NOT_COORDINATOR);
        classic_group_destroy(g);
    }
    while (!list_empty(&c->transitions)) {
        struct classic_transition *transition =
            LIST_ITEM(list_first(&c->transitions), struct classic_transition, node);
        list_remove(&transition->node);
        transition->classic = NULL;
    }
    timer_heap_close(&c->checks);
    free(c);
}

/* ---- conversions ---- */

bool classic_has_capacity_for(const struct classic *c, const char *group, const Flotilla__ClassicValue *value,
                              size_t reserved_bytes)
{
    size_t bytes = reserved_bytes + classic_table_growth(c->table, group, value);
    return classic_table_has_capacity(c, bytes) && classic_node_has_capacity(c, bytes);
}

void classic_unload_group(struct classic *c, const char *group)
{
    struct classic_group *g = classic_group_modify(c, group);
    if (g == NULL)
        return;
    fail_waiting_requests(g, KAFKA_ERR_REBALANCE_IN_PROGRESS);
    classic_group_destroy(g);
}

void classic_load_group(struct classic *c, const char *group, uint64_t now_ms)
{
    const Flotilla__ClassicValue *value = classic_table_find(c->table, group);
    if (value != NULL && classic_group_find(c, group) == NULL)
        load_group(c, group, value, now_ms);
}

/* ---- member lookup ---- */

static int16_t find_member(const struct classic_group *g, const char *member_id, const char *instance_id,
                           struct classic_member **found)
{
    struct classic_member *m = g != NULL ? classic_group_member(g, member_id) : NULL;
    struct classic_member *instance =
        g != NULL && instance_id != NULL ? classic_group_instance(g, instance_id) : NULL;
    if (instance != NULL && instance != m)
        return KAFKA_ERR_FENCED_INSTANCE_ID;
    if (m == NULL || (instance_id != NULL && instance == NULL))
        return KAFKA_ERR_UNKNOWN_MEMBER_ID;
    *found = m;
    return KAFKA_ERR_NONE;
}

static int16_t find_in_generation(const struct classic_group *g, const char *member_id,
                                  const char *instance_id, int32_t generation, struct classic_member **found)
{
    int16_t error = find_member(g, member_id, instance_id, found);
    if (error == KAFKA_ERR_NONE &&
        generation != ((*found)->generation != 0 ? (*found)->generation : g->generation))
        return KAFKA_ERR_ILLEGAL_GENERATION;
    return error;
}

/* ---- SyncGroup ---- */

static void reject_sync(struct classic *c, void *request, int16_t error)
{
    const struct classic_synced response = {.error = error};
    c->effects->synced(c->data, request, &response);
}

/* Checks the assignments against the memory limits. Like Kafka, returns only UNKNOWN_SERVER_ERROR if they
 * are too large. With a retriable error, the group would rebalance without end. */
static int16_t check_assignments(const struct classic_group *g, const struct classic_sync *sync)
{
    size_t size = 0;
    for (size_t i = 0; i < sync->assignment_count; i++)
        size += sync->assignments[i].assignment.size;
    if (!limit_admits_up_to(g->classic->settings.env, LIMIT_CLASSIC_GROUP_BYTES,
                            g->classic->settings.bytes_max, classic_group_size(g) + size))
        return KAFKA_ERR_UNKNOWN_SERVER_ERROR;
    return classic_node_has_capacity(g->classic, size) ? KAFKA_ERR_NONE : KAFKA_ERR_UNKNOWN_SERVER_ERROR;
}

static void reject_assignments(struct classic_group *g, int16_t error, uint64_t now_ms)
{
    classic_respond_syncs(g, error);
    classic_rebalance(g, "the assignment is too large", now_ms);
}

static void take_assignments(struct classic_group *g, const struct classic_sync *sync, uint64_t now_ms)
{
    int16_t error = check_assignments(g, sync);
    if (error != KAFKA_ERR_NONE) {
        reject_assignments(g, error, now_ms);
        return;
    }
    for (size_t i = 0; i < sync->assignment_count; i++) {
        struct classic_member *m = classic_group_member(g, sync->assignments[i].member_id);
        if (m != NULL)
            classic_member_assign(m, sync->assignments[i].assignment);
    }
    if (!classic_group_fits(g)) {
        reject_assignments(g, KAFKA_ERR_UNKNOWN_SERVER_ERROR, now_ms);
        return;
    }
    struct classic_transition *transition = classic_transition_create(g);
    transition->assigns = true;
    g->persisting = true;
    classic_group_replicate(g, transition);
}

static void update_sync_deadline(struct classic_group *g)
{
    LIST_FOR_EACH (node, &g->members)
        if (classic_member_owes_sync(LIST_ITEM(node, struct classic_member, node)))
            return;
    g->sync_ms = 0;
}

static void delay_sync(struct classic_group *g, struct classic_member *m, const struct classic_sync *sync)
{
    if (classic_member_is_syncing(m)) /* The retry replaces the earlier request. */
        classic_respond_sync(g, m, KAFKA_ERR_REBALANCE_IN_PROGRESS);
    classic_member_begin_sync(m, sync->request);
    update_sync_deadline(g);
}

static bool differs(const char *requested, const char *actual)
{
    return requested != NULL && strcmp(requested, actual) != 0;
}

static int16_t check_sync(const struct classic_group *g, const struct classic_sync *sync,
                          struct classic_member **m)
{
    int16_t error = find_in_generation(g, sync->member_id, sync->instance_id, sync->generation, m);
    if (error != KAFKA_ERR_NONE)
        return error;
    /* A member that comes from a KIP-848 group names its own preferred protocol. */
    if (differs(sync->protocol_type, g->protocol_type) ||
        ((*m)->generation == 0 && differs(sync->protocol, g->protocol)))
        return KAFKA_ERR_INCONSISTENT_GROUP_PROTOCOL;
    return g->state == CLASSIC_PREPARING ? KAFKA_ERR_REBALANCE_IN_PROGRESS : KAFKA_ERR_NONE;
}

void classic_sync(struct classic *c, const struct classic_sync *sync, uint64_t now_ms)
{
    struct classic_group *g = classic_group_modify(c, sync->group);
    struct classic_member *m;
    int16_t error = check_sync(g, sync, &m);
    if (error != KAFKA_ERR_NONE) {
        reject_sync(c, sync->request, error);
        return;
    }

    m->last_seen_ms = now_ms;
    if (g->state == CLASSIC_STABLE) {
        classic_member_note_sync(m);
        update_sync_deadline(g);
        classic_send_assignment(g, m, sync->request, KAFKA_ERR_NONE);
        return;
    }

    delay_sync(g, m, sync);
    if (strcmp(m->id, g->leader) == 0 && !g->persisting)
        take_assignments(g, sync, now_ms);
}

/* ---- Heartbeat, LeaveGroup, OffsetCommit ---- */

int16_t classic_heartbeat(struct classic *c, const char *group, const char *member_id,
                          const char *instance_id, int32_t generation, uint64_t now_ms)
{
    const struct classic_group *g = classic_group_find(c, group);
    struct classic_member *m;
    int16_t error = find_in_generation(g, member_id, instance_id, generation, &m);
    if (error != KAFKA_ERR_NONE)
        return error;
    m->last_seen_ms = now_ms;
    return g->state == CLASSIC_PREPARING ? KAFKA_ERR_REBALANCE_IN_PROGRESS : KAFKA_ERR_NONE;
}

int16_t classic_leave(struct classic *c, const char *group, const char *member_id, const char *instance_id,
                      uint64_t now_ms)
{
    struct classic_group *g = classic_group_modify(c, group);
    struct classic_member *m = NULL;
    int16_t error = KAFKA_ERR_NONE;
    if (g == NULL)
        return KAFKA_ERR_UNKNOWN_MEMBER_ID;
    struct classic_pending *pending = classic_group_pending(g, member_id);
    if (pending != NULL) {
        classic_group_drop_pending(g, pending);
        classic_try_complete(g, now_ms);
        return KAFKA_ERR_NONE;
    }
    if (member_id[0] == '\0' && instance_id != NULL) {
        m = classic_group_instance(g, instance_id);
        error = m != NULL ? KAFKA_ERR_NONE : KAFKA_ERR_UNKNOWN_MEMBER_ID;
    } else {
        error = find_member(g, member_id, instance_id, &m);
    }
    if (error == KAFKA_ERR_NONE)
        classic_member_evict(g, m, "left", now_ms);
    return error;
}

int16_t classic_check_commit(struct classic *c, const char *group, const char *member_id,
                             const char *instance_id, int32_t generation, uint64_t now_ms)
{
    const struct classic_group *g = classic_group_find(c, group);
    bool simple = generation < 0 && member_id[0] == '\0' && instance_id == NULL;
    if (g == NULL || g->member_count == 0) {
        if (generation < 0)
            return KAFKA_ERR_NONE;
        return g == NULL ? KAFKA_ERR_ILLEGAL_GENERATION : KAFKA_ERR_UNKNOWN_MEMBER_ID;
    }
    if (simple)
        return KAFKA_ERR_UNKNOWN_MEMBER_ID; /* Only members may commit to a non-empty group. */
    struct classic_member *m;
    int16_t error = find_in_generation(g, member_id, instance_id, generation, &m);
    if (error != KAFKA_ERR_NONE)
        return error;
    m->last_seen_ms = now_ms;
    return g->state == CLASSIC_COMPLETING ? KAFKA_ERR_REBALANCE_IN_PROGRESS : KAFKA_ERR_NONE;
}

void classic_stop_wait(struct classic *c, const char *group, void *request, uint64_t now_ms)
{
    struct classic_group *g = classic_group_modify(c, group);
    if (g == NULL)
        return;
    LIST_FOR_EACH (node, &g->members) {
        struct classic_member *m = LIST_ITEM(node, struct classic_member, node);
        if (m->request != request)
            continue;
        m->last_seen_ms = now_ms;
        m->request = NULL;
    }
}

/* ---- timeouts ---- */

/* Returns true if the member is waiting for a response. Its session does not expire in the meantime. */
static bool is_waiting(const struct classic_member *m)
{
    return m->request != NULL;
}

static void expire_pending(struct classic_group *g, uint64_t now_ms)
{
    struct classic_pending *p, *next;
    HASH_ITER (hh, g->pending, p, next) {
        if (p->expires_ms <= now_ms)
            classic_group_drop_pending(g, p);
    }
    classic_try_complete(g, now_ms);
}

static struct classic_member *find_expired(const struct classic_group *g, uint64_t now_ms)
{
    LIST_FOR_EACH (node, &g->members) {
        struct classic_member *m = LIST_ITEM(node, struct classic_member, node);
        if (classic_member_expires_ms(m) <= now_ms && !is_waiting(m))
            return m;
    }
    return NULL;
}

/* Removes a member that has not sent SyncGroup by the deadline. */
static void remove_unsynced_member(struct classic_group *g, uint64_t now_ms)
{
    if (g->sync_ms == 0 || now_ms < g->sync_ms)
        return;
    g->sync_ms = 0;
    for (struct list *node = list_first(&g->members), *next; node != &g->members; node = next) {
        struct classic_member *m = LIST_ITEM(node, struct classic_member, node);
        next = node->next;
        if (!sm_is(&m->sm, CLASSIC_MEMBER_JOINED))
            continue;
        classic_member_evict(g, m, "member removed: no SyncGroup before the rebalance timeout", now_ms);
        return; /* The removal started a rebalance, which handles any other late members. */
    }
}

static void run_group(struct classic_group *g, uint64_t now_ms)
{
    struct classic_member *m;
    if (g->pending != NULL)
        expire_pending(g, now_ms);
    while ((m = find_expired(g, now_ms)) != NULL)
        classic_member_evict(g, m, "member removed: session timeout expired", now_ms);
    remove_unsynced_member(g, now_ms);
    if (g->state == CLASSIC_PREPARING && now_ms >= g->rebalance_ms)
        classic_complete_join(g, now_ms);
}

static void keep_earliest(uint64_t *next, uint64_t at)
{
    if (at < *next)
        *next = at;
}

static uint64_t next_deadline(const struct classic_group *g)
{
    uint64_t next = UINT64_MAX;
    if (g->state == CLASSIC_PREPARING)
        keep_earliest(&next, g->rebalance_ms);
    if (g->sync_ms > 0)
        keep_earliest(&next, g->sync_ms);
    LIST_FOR_EACH (node, &g->members) {
        const struct classic_member *m = LIST_ITEM(node, struct classic_member, node);
        if (!is_waiting(m))
            keep_earliest(&next, classic_member_expires_ms(m));
    }
    for (const struct classic_pending *p = g->pending; p != NULL; p = p->hh.next)
        keep_earliest(&next, p->expires_ms);
    return next;
}

uint64_t classic_run(struct classic *c, uint64_t now_ms)
{
    const uint64_t end_sequence = c->checks.next_sequence;
    for (struct heap_timer *due; (due = timer_heap_pop(&c->checks, now_ms, end_sequence)) != NULL;) {
        struct classic_group *g = container_of(due, struct classic_group, check);
        run_group(g, now_ms);
        classic_group_check(g);
        timer_heap_start(&c->checks, due, max_u64(next_deadline(g), now_ms));
        bool unused = g->state == CLASSIC_EMPTY && g->generation == 0 && g->pending == NULL;
        if (unused) /* The group never had members, only member ids that were issued and not used. */
            classic_group_destroy(g);
    }
    return max_u64(timer_heap_next(&c->checks), now_ms);
}

/* ---- transitions ---- */

const char *classic_transition_group(const struct classic_transition *transition)
{
    return transition->group;
}

const Flotilla__ClassicValue *classic_transition_value(const struct classic_transition *transition)
{
    return transition->value;
}

static void assignment_done(struct classic_group *g, const struct classic_transition *transition,
                            int16_t error, uint64_t now_ms)
{
    if (g->state != CLASSIC_COMPLETING || g->generation != transition->generation)
        return;
    g->persisting = false;
    if (error == KAFKA_ERR_NONE) {
        g->state = CLASSIC_STABLE;
        classic_end_rebalance(g, now_ms);
        classic_respond_syncs(g, KAFKA_ERR_NONE);
        return;
    }
    classic_respond_syncs(g, error);
    classic_rebalance(g, "the assignment could not be stored", now_ms);
}

static void replacement_done(struct classic_group *g, const struct classic_transition *transition,
                             int16_t error, uint64_t now_ms)
{
    struct classic_member *m = classic_group_member(g, transition->replaced);
    if (m == NULL || !classic_member_is_joining(m) || g->state != CLASSIC_STABLE)
        return;
    if (error != KAFKA_ERR_NONE) {
        classic_fail_join(g, m, error);
        return;
    }
    /* A restarted group leader must not compute a new assignment, so it gets skip_assignment. If its API
     * version lacks that field, it gets the old leader id and acts as a follower. */
    bool leads = strcmp(g->leader, m->id) == 0;
    /* The leader needs all subscriptions to watch their topics for new partitions (KIP-814). */
    struct classic_view view = {0};
    if (leads && transition->may_skip_assignment)
        classic_get_view(g->classic, g->name, &view);
    const struct classic_joined response = {
        .generation = g->generation,
        .protocol_type = g->protocol_type,
        .protocol = g->protocol,
        .leader = leads && !transition->may_skip_assignment ? transition->old_leader : g->leader,
        .member_id = m->id,
        .skip_assignment = leads && transition->may_skip_assignment,
        .members = view.members,
        .member_count = view.member_count};
    m->last_seen_ms = now_ms;
    classic_respond_join(g, m, &response);
    classic_view_close(&view);
}

static void free_transition(struct classic_transition *transition)
{
    flotilla__classic_value__free_unpacked(transition->value, NULL);
    free(transition->group);
    free(transition->replaced);
    free(transition->old_leader);
    free(transition);
}

void classic_transition_done(struct classic_transition *transition, int16_t error, uint64_t now_ms)
{
    struct classic *c = transition->classic;
    struct classic_group *g = c != NULL ? classic_group_modify(c, transition->group) : NULL;
    if (c != NULL) {
        list_remove(&transition->node);
        ASSERT(c->in_flight_bytes >= transition->added_bytes);
        c->in_flight_bytes -= transition->added_bytes;
    }
    if (g != NULL && transition->assigns)
        assignment_done(g, transition, error, now_ms);
    else if (g != NULL && transition->replaced != NULL)
        replacement_done(g, transition, error, now_ms);
    free_transition(transition);
}
