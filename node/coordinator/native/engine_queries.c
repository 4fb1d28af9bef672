/* Implements the engine's queries, including the check of offset commits. */
#include "node/coordinator/native/engine_internal.h"
#include "proto/error.h"

/* Checks that the member has owned the partitions since `epoch` without interruption (KIP-1251). */
static int check_owner(const struct consumer_member *m, int64_t epoch,
                       const struct topic_partition *partitions, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        int64_t since = member_assignment_owned_since(&m->share, &partitions[i]);
        if (since < 0 || since > epoch)
            return ERR_FENCED_MEMBER;
    }
    return 0;
}

int engine_check_commit(struct engine *e, const char *group, const char *member_id, int64_t epoch,
                        const struct topic_partition *partitions, size_t count, struct engine_time time,
                        struct engine_waiter *waiter, void (*cb)(struct engine_waiter *w))
{
    struct engine_group *g = engine_group_find(e, group);
    if (g != NULL && g->transition != NULL) {
        waiter->cb = cb;
        list_push(&g->waiters, &waiter->node);
        return ENGINE_WAIT;
    }
    const struct consumer_group *stored = group_table_find(e->table, group);
    if (member_id[0] == '\0')
        return stored != NULL && stored->members != NULL ? ERR_GROUP_NOT_EMPTY : 0;
    const struct consumer_member *m = stored != NULL ? consumer_group_member(stored, member_id) : NULL;
    if (m == NULL)
        return ERR_UNKNOWN_MEMBER;
    struct member_session *s = g != NULL ? session_find(g, member_id) : NULL;
    if (s != NULL)
        s->last_seen_ms = time.now_ms;
    /* The commit is from an earlier membership, and other members may have owned the partitions since. */
    if (epoch < m->value->joined_epoch)
        return ERR_FENCED_MEMBER;
    /* A classic member releases partitions only when it joins, so its generation stays current until then. */
    bool is_current = m->value->classic != NULL ? epoch >= m->value->classic->generation
                                                : m->value->polls && epoch == m->share.epoch;
    return is_current ? 0 : check_owner(m, epoch, partitions, count);
}

int engine_check_poller(const struct engine *e, const char *group, const char *member_id, int64_t epoch)
{
    const struct consumer_member *m = engine_find_member(e, group, member_id);
    if (m == NULL || !m->value->polls)
        return ERR_UNKNOWN_MEMBER;
    return poller_has_epoch(m->value, &m->share, epoch) ? 0 : ERR_FENCED_EPOCH;
}

static bool has_join(const struct list *events)
{
    LIST_FOR_EACH (node, events) {
        const struct event *event = LIST_ITEM(node, struct event, node);
        if (event->kind == EVENT_JOIN && !event->mixed)
            return true;
    }
    return false;
}

bool engine_has_members(const struct engine *e, const char *group)
{
    const struct consumer_group *stored = group_table_find(e->table, group);
    const struct engine_group *g = engine_group_find(e, group);
    if (stored != NULL && stored->members != NULL)
        return true;
    return g != NULL && (has_join(&g->events) || (g->transition != NULL && has_join(&g->transition->events)));
}

bool engine_is_idle(const struct engine *e, const char *group)
{
    const struct engine_group *g = engine_group_find(e, group);
    return g == NULL || engine_group_is_idle(g);
}

uint64_t engine_heartbeat_age_ms(const struct engine *e, const char *group, const char *member_id,
                                 struct engine_time time)
{
    const struct engine_group *g = engine_group_find(e, group);
    const struct member_session *s = g != NULL ? session_find(g, member_id) : NULL;
    if (s == NULL)
        return 0;
    return time.now_ms > s->last_seen_ms ? time.now_ms - s->last_seen_ms : 0;
}

size_t engine_member_count(const struct engine *e)
{
    size_t count = 0;
    for (const struct engine_group *g = e->groups; g != NULL; g = g->hh.next)
        count += HASH_COUNT(g->sessions);
    return count;
}

bool engine_is_converting(const struct engine *e, const char *group)
{
    const struct engine_group *g = engine_group_find(e, group);
    return g != NULL && g->transition != NULL && g->transition->converts;
}

const char *engine_transition_converts(const struct engine_transition *transition)
{
    return transition->converts ? transition->group->name : NULL;
}
