/* Finds the partitions that a group reads; see positions.h. */
#include "node/service/groups/positions.h"
#include "node/coordinator/coordinator.h"
#include "node/env/sabotage.h"
#include "node/service/groups/coordinators.h"
#include "node/service/groups/share_members.h"
#include "node/service/groups/share_queues.h"
#include "node/service/metadata_view.h"
#include "proto/kafka/consumer_protocol.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

static bool spend(size_t *budget, size_t cost)
{
    if (cost > *budget)
        return false;
    *budget -= cost;
    return true;
}

/* ---- owners ---- */

struct assignment_reader {
    const struct metadata *metadata;
    size_t *budget;
    struct partition_set *owned;
    bool is_complete;
};

static const struct topic_meta *find_topic(const struct metadata *m, const struct consumer_topic *named)
{
    char name[TOPIC_NAME_MAX + 1] = "";
    if (named->name.size <= TOPIC_NAME_MAX)
        memcpy(name, named->name.data, (size_t)named->name.size);
    return metadata_topic(m, name);
}

static bool add_assigned(void *data, const struct consumer_topic *assigned)
{
    struct assignment_reader *r = data;
    r->is_complete = spend(r->budget, 1 + (size_t)assigned->partition_count);
    if (!r->is_complete)
        return false;
    const struct topic_meta *topic = find_topic(r->metadata, assigned);
    for (uint32_t i = 0; topic != NULL && i < assigned->partition_count; i++)
        if (consumer_topic_partition(assigned, i) < topic->partition_count)
            partition_set_append(r->owned, topic->id, consumer_topic_partition(assigned, i));
    return true;
}

bool group_read_assignment(const struct service *s, const char *protocol_type,
                           struct classic_bytes assignment, size_t *budget, struct partition_set *owned)
{
    struct assignment_reader r = {view_metadata(s), budget, owned, .is_complete = true};
    if (strcmp(protocol_type, CONSUMER_PROTOCOL_TYPE) == 0)
        (void)consumer_assignment_read(assignment.data, assignment.size, add_assigned, &r);
    return r.is_complete;
}

static struct position_owner owner_of(const char *host, const char *client_id, const char *member_id)
{
    uint64_t client = client_key_of(host, client_id);
    return (struct position_owner){client, client_key_extend(client, member_id)};
}

/* `assigned` may be unsorted. */
typedef void (*owner_cb)(void *data, struct position_owner owner, const struct partition_set *assigned);

static bool get_classic_view(const struct group_summary *group, struct classic_view *view)
{
    struct classic_coordinator *coordinator = coordinator_classic(coordinator_of(group->replica));
    return classic_get_view(classic_coordinator_groups(coordinator), group->name, view);
}

static const struct consumer_member *native_members(const struct group_summary *group)
{
    struct group_info info;
    (void)coordinator_find_group(coordinator_of(group->replica), group->name, &info);
    return info.group->members;
}

static bool each_classic_owner(const struct service *s, const struct group_summary *group, size_t *budget,
                               owner_cb each, void *data)
{
    struct classic_view view = {0};
    bool is_complete = get_classic_view(group, &view);
    for (size_t i = 0; is_complete && i < view.member_count; i++) {
        const struct classic_view_member *m = &view.members[i];
        struct partition_set assigned = {0};
        is_complete = group_read_assignment(s, view.protocol_type, m->assignment, budget, &assigned);
        each(data, owner_of(m->client_host, m->client_id, m->member_id), &assigned);
        partition_set_close(&assigned);
    }
    classic_view_close(&view);
    return is_complete;
}

static bool each_native_owner(const struct group_summary *group, size_t *budget, owner_cb each, void *data)
{
    for (const struct consumer_member *m = native_members(group); m != NULL; m = m->hh.next) {
        struct position_owner owner = {0};
        if (!spend(budget, m->share.assigned.count + m->share.revoking.count))
            return false;
        if (m->value != NULL)
            owner = owner_of(m->value->host, m->value->client_id, m->id);
        each(data, owner, &m->share.assigned);
        each(data, owner, &m->share.revoking);
    }
    return true;
}

static bool each_owner(const struct service *s, const struct group_summary *group, size_t *budget,
                       owner_cb each, void *data)
{
    switch (group->kind) {
    case GROUP_KIND_NATIVE:
        return each_native_owner(group, budget, each, data);
    case GROUP_KIND_CLASSIC:
        return each_classic_owner(s, group, budget, each, data);
    case GROUP_KIND_OFFSETS_ONLY:
    case GROUP_KIND_SHARE:
        break;
    }
    return true;
}

/* ---- subscriptions ---- */

static void add_owned(void *owned, struct position_owner owner, const struct partition_set *assigned)
{
    (void)owner;
    for (size_t i = 0; i < assigned->count; i++)
        partition_set_append(owned, assigned->items[i].topic_id, assigned->items[i].partition);
}

/* The targets of a native group cover what its members subscribe to and may read, including patterns. */
static bool add_targets(const struct group_summary *group, size_t *budget, struct partition_set *subscribed)
{
    for (const struct consumer_member *m = native_members(group); m != NULL; m = m->hh.next) {
        if (member_assignment_is_settled(&m->share))
            continue;
        if (!spend(budget, m->share.target.count))
            return false;
        add_owned(subscribed, (struct position_owner){0}, &m->share.target);
    }
    return true;
}

struct subscription_reader {
    const struct metadata *metadata;
    size_t *budget;
    struct partition_set topics; /* Each with partition 0. */
    const char *end;             /* Of the last name that was read. */
    bool is_complete;
};

static bool add_subscribed(void *data, const struct consumer_topic *subscribed)
{
    struct subscription_reader *r = data;
    r->is_complete = spend(r->budget, 1);
    r->end = subscribed->name.data + subscribed->name.size;
    const struct topic_meta *topic = find_topic(r->metadata, subscribed);
    if (topic != NULL)
        partition_set_append(&r->topics, topic->id, 0);
    return r->is_complete;
}

/* A classic group has no assignment during a rebalance, and its leader learns of new partitions late. */
static bool add_classic_subscriptions(const struct service *s, const struct group_summary *group,
                                      size_t *budget, struct partition_set *subscribed)
{
    struct classic_view view = {0};
    if (strcmp(group->protocol_type, CONSUMER_PROTOCOL_TYPE) != 0)
        return true;
    struct subscription_reader r = {view_metadata(s), budget, .is_complete = get_classic_view(group, &view)};
    struct classic_bytes names = {0}; /* The last subscription that was read, up to the end of its names. */
    for (size_t i = 0; r.is_complete && i < view.member_count; i++) {
        struct classic_bytes next = view.members[i].preferred_subscription;
        /* Most members name the same topics, which then count against the budget once. */
        if (names.size > 0 && next.size >= names.size && memcmp(next.data, names.data, names.size) == 0)
            continue;
        r.end = NULL;
        if (consumer_subscription_read(next.data, next.size, add_subscribed, &r) && r.end != NULL)
            names = (struct classic_bytes){next.data, (size_t)(r.end - (const char *)next.data)};
    }
    classic_view_close(&view);
    partition_set_sort(&r.topics);
    for (size_t i = 0; r.is_complete && i < r.topics.count; i++) {
        const struct topic_meta *topic = metadata_topic_by_id(r.metadata, r.topics.items[i].topic_id);
        r.is_complete = spend(budget, topic->partition_count);
        for (uint32_t k = 0; r.is_complete && k < topic->partition_count; k++)
            partition_set_append(subscribed, topic->id, k);
    }
    partition_set_close(&r.topics);
    return r.is_complete;
}

bool group_find_subscribed(const struct service *s, const struct group_summary *group, size_t *budget,
                           struct partition_set *subscribed)
{
    bool is_complete = each_owner(s, group, budget, add_owned, subscribed);
    bool adds_unowned = is_complete && !env_sabotaged(s->env, SABOTAGE_LAG_NEEDS_OWNER);
    if (adds_unowned && group->kind == GROUP_KIND_NATIVE)
        is_complete = add_targets(group, budget, subscribed);
    if (adds_unowned && group->kind == GROUP_KIND_CLASSIC)
        is_complete = add_classic_subscriptions(s, group, budget, subscribed);
    partition_set_sort(subscribed);
    return is_complete;
}

/* ---- dropped topics ---- */

/* The targets do not suffice, because they omit a topic that its subscribers may not read. */
static void load_subscriptions(struct dropped_topics *d)
{
    d->subscribed = memory_zalloc(sizeof(*d->subscribed));
    if (d->group->kind != GROUP_KIND_SHARE) {
        struct group_subscriptions all;
        coordinator_subscriptions(coordinator_of(d->group->replica), d->group->name, &all);
        *d->subscribed = all.topics;
        return;
    }
    const struct share_group *g =
        share_members_find(coordinators_share_members(d->service->coordinators), d->group->name);
    for (size_t i = 0; g != NULL && i < g->members.count; i++) {
        const struct share_member *m = g->members.items[i];
        for (size_t k = 0; k < m->topics.count; k++)
            subscriptions_add_topic(d->subscribed, m->topics.items[k]);
    }
}

bool dropped_topics_include(struct dropped_topics *d, const char *topic)
{
    if (d->group->member_count == 0)
        return false;
    if (d->subscribed == NULL)
        load_subscriptions(d);
    return !subscriptions_include(d->subscribed, topic);
}

void dropped_topics_close(struct dropped_topics *d)
{
    if (d->subscribed != NULL)
        subscriptions_close(d->subscribed);
    free(d->subscribed);
    d->subscribed = NULL;
}

/* ---- positions ---- */

struct position_walk {
    const struct service *service;
    size_t *budget;
    void (*each)(void *data, const struct group_position *position);
    void *data;
    bool is_complete;

    const struct share_group *share_group; /* NULL unless a share group has had members. */

    /* Not for a share group. */
    struct partition_set subscribed;
    bool *is_visited; /* For each item of `subscribed`. A classic leader can assign a partition twice. */
};

static void visit_partition(const struct position_walk *w, const struct topic_partition *p, int64_t committed,
                            struct position_owner owner)
{
    const struct topic_meta *topic = metadata_topic_by_id(view_metadata(w->service), p->topic_id);
    const struct topic_partition *subscribed = partition_set_find(&w->subscribed, p);
    if (subscribed != NULL)
        w->is_visited[subscribed - w->subscribed.items] = true;
    if (topic != NULL && p->partition < topic->partition_count)
        w->each(w->data, &(struct group_position){topic, p->partition, .committed = committed, .owner = owner,
                                                  .is_subscribed = subscribed != NULL});
}

static void visit_offset(void *data, const struct offset_commit *commit)
{
    struct position_walk *w = data;
    struct topic_partition p = {.partition = commit->partition};
    memcpy(p.topic_id, commit->topic_id, TOPIC_ID_SIZE);
    w->is_complete &= spend(w->budget, 1);
    if (w->is_complete && commit->offset >= 0)
        visit_partition(w, &p, commit->offset, (struct position_owner){0});
}

static void visit_uncommitted(void *data, struct position_owner owner, const struct partition_set *set)
{
    const struct position_walk *w = data;
    for (size_t i = 0; w->is_complete && i < set->count; i++) {
        const struct topic_partition *p = partition_set_find(&w->subscribed, &set->items[i]);
        if (p != NULL && !w->is_visited[p - w->subscribed.items])
            visit_partition(w, p, -1, owner);
    }
}

static void visit_offsets_and_subscriptions(struct position_walk *w, const struct group_summary *group)
{
    size_t budget = *w->budget; /* Both passes over the owners cover the same partitions. */
    w->is_complete = group_find_subscribed(w->service, group, w->budget, &w->subscribed);
    w->is_visited = memory_zalloc((w->subscribed.count + 1) * sizeof(*w->is_visited));
    (void)offsets_each(group->replica, group->name, NULL, visit_offset, w);
    (void)each_owner(w->service, group, &budget, visit_uncommitted, w);
    visit_uncommitted(w, (struct position_owner){0}, &w->subscribed);
    free(w->is_visited);
    partition_set_close(&w->subscribed);
}

static int compare_names(const void *key, const void *item)
{
    return strcmp(key, item);
}

static bool has_subscriber(const struct share_group *g, const char *topic)
{
    for (size_t i = 0; g != NULL && i < g->members.count; i++) {
        const struct share_member *m = g->members.items[i];
        if (sorted_set_find(&m->topics, topic, compare_names) != NULL)
            return true;
    }
    return false;
}

static void visit_queue(void *data, const struct queue_meta *q)
{
    struct position_walk *w = data;
    const struct topic_meta *topic = metadata_topic(view_metadata(w->service), q->settings.topic);
    if (topic == NULL)
        return;
    w->is_complete &= spend(w->budget, topic->partition_count);
    bool is_subscribed = has_subscriber(w->share_group, topic->name);
    for (uint32_t i = 0; w->is_complete && i < topic->partition_count; i++)
        w->each(w->data, &(struct group_position){topic, i, .committed = -1, .queue_id = q->id,
                                                  .is_subscribed = is_subscribed});
}

bool group_each_position(const struct service *s, const struct group_summary *group, size_t *budget,
                         void (*each)(void *data, const struct group_position *position), void *data)
{
    struct position_walk w = {s, budget, each, data, .is_complete = true};
    if (*budget == 0)
        return false;
    switch (group->kind) { /* Without a default, the compiler rejects a new kind that has no case. */
    case GROUP_KIND_OFFSETS_ONLY:
    case GROUP_KIND_NATIVE:
    case GROUP_KIND_CLASSIC:
        visit_offsets_and_subscriptions(&w, group);
        break;
    case GROUP_KIND_SHARE:
        w.share_group = share_members_find(coordinators_share_members(s->coordinators), group->name);
        (void)share_each_queue(s, group->name, visit_queue, &w);
        break;
    }
    return w.is_complete;
}

/* ---- the topics of all groups ---- */

enum { READER_LISTING_BUDGET = 200000 };

struct reader_listing {
    const struct session *session;
    void (*each)(void *data, const char *group, const struct topic_meta *topic);
    void *data;
    size_t budget;
    bool is_complete;
};

static void note_topic(void *topics, const struct group_position *position)
{
    if (position->queue_id == 0)
        partition_set_append(topics, position->topic->id, 0);
}

static void list_topics_of(void *data, const struct group_summary *group)
{
    struct reader_listing *l = data;
    struct partition_set topics = {0}; /* Each with partition 0. */
    if (!authorize_permits(l->session, ACL_DESCRIBE, ACL_GROUP, group->name))
        return;
    l->is_complete &= group_each_position(l->session->service, group, &l->budget, note_topic, &topics);
    partition_set_sort(&topics);
    for (size_t i = 0; i < topics.count; i++) {
        const struct topic_meta *topic = view_visible_topic_by_id(l->session, topics.items[i].topic_id);
        if (topic != NULL)
            l->each(l->data, group->name, topic);
    }
    partition_set_close(&topics);
}

bool group_list_readers(const struct session *session,
                        void (*each)(void *data, const char *group, const struct topic_meta *topic),
                        void *data)
{
    struct reader_listing l = {session, each, data, READER_LISTING_BUDGET, .is_complete = true};
    return group_list_available(session, list_topics_of, &l) == 0 && l.is_complete;
}
