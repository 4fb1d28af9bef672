/* Implements the rebalance, which moves a classic group to its next generation. */
#include "node/base/assert.h"
#include "node/coordinator/classic/classic_internal.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* ---- responses ---- */

void classic_reject_join(struct classic *c, void *request, int16_t error, const char *member_id)
{
    const struct classic_joined response = {.error = error,
                                            .generation = -1,
                                            .protocol_type = NULL,
                                            .protocol = "",
                                            .leader = "",
                                            .member_id = member_id};
    c->effects->joined(c->data, request, &response);
}

void classic_respond_join(struct classic_group *g, struct classic_member *m,
                          const struct classic_joined *response)
{
    struct classic *c = g->classic;
    void *request = classic_member_end_wait(m);
    if (request != NULL)
        c->effects->joined(c->data, request, response);
}

void classic_fail_join(struct classic_group *g, struct classic_member *m, int16_t error)
{
    void *request = classic_member_end_wait(m);
    if (request != NULL)
        classic_reject_join(g->classic, request, error, m->id);
}

void classic_send_assignment(struct classic_group *g, const struct classic_member *m, void *request,
                             int16_t error)
{
    struct classic *c = g->classic;
    struct classic_synced response = {.error = error};
    if (error == KAFKA_ERR_NONE) {
        ASSERT(g->state == CLASSIC_STABLE); /* No member receives an assignment before it is committed. */
        response.protocol_type = g->protocol_type;
        response.protocol = g->protocol;
        response.assignment = owned_bytes_view(&m->assignment);
    }

    if (request != NULL)
        c->effects->synced(c->data, request, &response);
}

void classic_respond_sync(struct classic_group *g, struct classic_member *m, int16_t error)
{
    classic_send_assignment(g, m, classic_member_end_wait(m), error);
}

void classic_fail_waiting(struct classic_group *g, struct classic_member *m, int16_t error)
{
    if (classic_member_is_joining(m))
        classic_fail_join(g, m, error);
    else if (classic_member_is_syncing(m))
        classic_respond_sync(g, m, error);
}

void classic_respond_syncs(struct classic_group *g, int16_t error)
{
    LIST_FOR_EACH (node, &g->members) {
        struct classic_member *m = LIST_ITEM(node, struct classic_member, node);
        if (classic_member_is_syncing(m))
            classic_respond_sync(g, m, error);
    }
}

static void log_event(const struct classic_group *g, const char *member_id, const char *message)
{
    const struct classic *c = g->classic;
    c->effects->log_event(c->data, g->name, member_id, message, g->generation, g->member_count);
}

/* ---- starting a rebalance ---- */

static uint64_t longest_rebalance_ms(const struct classic_group *g)
{
    uint64_t longest = 0;
    LIST_FOR_EACH (node, &g->members) {
        const struct classic_member *m = LIST_ITEM(node, struct classic_member, node);
        if (m->rebalance_timeout_ms > longest)
            longest = m->rebalance_timeout_ms;
    }
    return longest;
}

static void drop_assignments(struct classic_group *g)
{
    LIST_FOR_EACH (node, &g->members)
        classic_member_assign(LIST_ITEM(node, struct classic_member, node), (struct classic_bytes){0});
}

void classic_discard_assignment(struct classic_group *g)
{
    drop_assignments(g);
    classic_respond_syncs(g, KAFKA_ERR_REBALANCE_IN_PROGRESS);
}

void classic_rebalance(struct classic_group *g, const char *reason, uint64_t now_ms)
{
    const struct classic_settings *settings = &g->classic->settings;
    if (g->state == CLASSIC_PREPARING) {
        /* Each new member extends the initial delay, up to the rebalance timeout. */
        uint64_t later = now_ms + settings->initial_delay_ms;
        if (g->extends_until_ms > 0)
            g->rebalance_ms = later < g->extends_until_ms ? later : g->extends_until_ms;
        classic_try_complete(g, now_ms);
        return;
    }

    bool first = g->state == CLASSIC_EMPTY;
    if (g->state == CLASSIC_COMPLETING)
        classic_discard_assignment(g);
    else
        g->unbalanced_ms = now_ms;

    g->state = CLASSIC_PREPARING;
    g->persisting = false;
    g->sync_ms = 0;
    g->extends_until_ms = first ? now_ms + longest_rebalance_ms(g) : 0;
    g->rebalance_ms = now_ms + (first ? settings->initial_delay_ms : longest_rebalance_ms(g));
    log_event(g, "", reason);
    classic_try_complete(g, now_ms);
}

void classic_end_rebalance(struct classic_group *g, uint64_t now_ms)
{
    const struct classic *c = g->classic;
    if (c->effects->rebalanced != NULL)
        c->effects->rebalanced(c->data, g->name, g->member_count,
                               g->unbalanced_ms != 0 ? now_ms - g->unbalanced_ms : 0);
    g->unbalanced_ms = 0;
}

/* ---- completing the join phase ---- */

static bool all_joined(const struct classic_group *g)
{
    LIST_FOR_EACH (node, &g->members)
        if (!classic_member_is_joining(LIST_ITEM(node, struct classic_member, node)))
            return false;
    return g->pending == NULL;
}

void classic_try_complete(struct classic_group *g, uint64_t now_ms)
{
    if (g->state != CLASSIC_PREPARING)
        return;
    bool delayed = g->extends_until_ms > 0 && now_ms < g->rebalance_ms && g->member_count > 0;
    if (!delayed && all_joined(g))
        classic_complete_join(g, now_ms);
}

/* Removes the dynamic members that have not rejoined. Static members stay until their session expires. */
static void remove_unjoined_members(struct classic_group *g)
{
    for (struct list *node = list_first(&g->members), *next; node != &g->members; node = next) {
        struct classic_member *m = LIST_ITEM(node, struct classic_member, node);
        next = node->next;
        if (classic_member_is_joining(m) || m->instance_id != NULL)
            continue;
        log_event(g, m->id, "member removed: no JoinGroup before the rebalance timeout");
        classic_group_remove(g, m);
    }
}

static struct classic_member *first_joined(const struct classic_group *g)
{
    LIST_FOR_EACH (node, &g->members) {
        struct classic_member *m = LIST_ITEM(node, struct classic_member, node);
        if (classic_member_is_joining(m))
            return m;
    }
    return NULL;
}

static void become_empty(struct classic_group *g)
{
    g->state = CLASSIC_EMPTY;
    g->generation++;
    g->rebalance_ms = g->extends_until_ms = 0;
    classic_text_set(&g->protocol, "");
    classic_text_set(&g->leader, "");
    log_event(g, "", "the group is empty");
    classic_group_replicate(g, classic_transition_create(g));
}

static struct classic_view_member *list_members(const struct classic_group *g)
{
    struct classic_view_member *list = memory_zalloc((g->member_count + 1) * sizeof(*list));
    size_t n = 0;
    LIST_FOR_EACH (node, &g->members) {
        const struct classic_member *m = LIST_ITEM(node, struct classic_member, node);
        const struct owned_bytes *metadata = classic_member_metadata(m, g->protocol);
        list[n].member_id = m->id;
        list[n].instance_id = m->instance_id;
        if (metadata != NULL)
            list[n].subscription = owned_bytes_view(metadata);
        n++;
    }
    return list;
}

static void send_generation(struct classic_group *g, uint64_t now_ms)
{
    struct classic_view_member *members = list_members(g);
    for (struct list *node = list_first(&g->members), *next; node != &g->members; node = next) {
        struct classic_member *m = LIST_ITEM(node, struct classic_member, node);
        bool leads = strcmp(m->id, g->leader) == 0;
        next = node->next;
        classic_member_enter_generation(m);
        if (!classic_member_is_joining(m))
            continue;
        m->last_seen_ms = now_ms;
        const struct classic_joined response = {.generation = g->generation,
                                                .protocol_type = g->protocol_type,
                                                .protocol = g->protocol,
                                                .leader = g->leader,
                                                .member_id = m->id,
                                                .members = leads ? members : NULL,
                                                .member_count = leads ? g->member_count : 0};
        classic_respond_join(g, m, &response);
    }
    free(members);
}

void classic_complete_join(struct classic_group *g, uint64_t now_ms)
{
    ASSERT(g->state == CLASSIC_PREPARING);
    remove_unjoined_members(g);
    if (g->member_count == 0) {
        become_empty(g);
        classic_end_rebalance(g, now_ms);
        return;
    }

    struct classic_member *leader = classic_group_member(g, g->leader);
    if (leader == NULL || !classic_member_is_joining(leader))
        leader = first_joined(g);
    if (leader == NULL) { /* Only absent static members remain, so keep waiting. */
        g->rebalance_ms = now_ms + longest_rebalance_ms(g);
        return;
    }

    classic_text_set(&g->leader, leader->id);
    classic_text_set(&g->protocol, classic_group_vote(g));
    drop_assignments(g);
    g->generation++;
    g->state = CLASSIC_COMPLETING;
    g->extends_until_ms = 0;
    g->sync_ms = now_ms + longest_rebalance_ms(g);
    log_event(g, g->leader, "new group generation started");
    send_generation(g, now_ms);
}

/* ---- departing members ---- */

void classic_member_evict(struct classic_group *g, struct classic_member *m, const char *reason,
                          uint64_t now_ms)
{
    log_event(g, m->id, reason);
    classic_fail_waiting(g, m, KAFKA_ERR_UNKNOWN_MEMBER_ID);
    classic_group_remove(g, m);

    if (g->state == CLASSIC_PREPARING)
        classic_try_complete(g, now_ms);
    else
        classic_rebalance(g, "rebalancing: a member left or was removed", now_ms);
}
