/* Finds the partitions that a group reads; see positions.h. */
#include "node/coordinator/coordinator.h"
#include "node/service/groups/positions.h"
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

static bool add_assigned(void *data, const struct consumer_topic *assigned)
{
    struct assignment_reader *r = data;
    char name[TOPIC_NAME_MAX + 1] = "";
    r->is_complete = spend(r->budget, 1 + (size_t)assigned->partition_count);
    if (!r->is_complete)
        return false;
    if (assigned->name.size <= TOPIC_NAME_MAX)
        memcpy(name, assigned->name.data, (size_t)assigned->name.size);
    const struct topic_meta *topic = metadata_topic(r->metadata, name);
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

static bool each_classic_owner(const struct service *s, const struct group_summary *group, size_t *budget,
                               owner_cb each, void *data)
{
    struct classic_coordinator *coordinator = coordinator_classic(coordinator_of(group->replica));
    struct classic_view view = {0};
    bool is_complete = classic_get_view(classic_coordinator_groups(coordinator), group->name, &view);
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
    struct group_info info;
    (void)coordinator_find_group(coordinator_of(group->replica), group->name, &info);
    for (const struct consumer_member *m = info.group->members; m != NULL; m = m->hh.next) {
        struct position_owner owner = {0};
        if (!spend(budget, m->share.assigned.count))
            return false;
        if (m->value != NULL)
            owner = owner_of(m->value->host, m->value->client_id, m->id);
        each(data, owner, &m->share.assigned);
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

static void add_owned(void *owned, struct position_owner owner, const struct partition_set *assigned)
{
    (void)owner;
    for (size_t i = 0; i < assigned->count; i++)
        partition_set_append(owned, assigned->items[i].topic_id, assigned->items[i].partition);
}

bool group_find_owned(const struct service *s, const struct group_summary *group, size_t *budget,
                      struct partition_set *owned)
{
    bool is_complete = each_owner(s, group, budget, add_owned, owned);
    partition_set_sort(owned);
    return is_complete;
}

/* ---- positions ---- */

struct position_walk {
    const struct service *service;
    size_t *budget;
    void (*each)(void *data, const struct group_position *position);
    void *data;
    bool is_complete;
};

static void visit_partition(const struct position_walk *w, const uint8_t *topic_id, uint32_t partition,
                            int64_t committed, struct position_owner owner)
{
    const struct topic_meta *topic = metadata_topic_by_id(view_metadata(w->service), topic_id);
    if (topic != NULL && partition < topic->partition_count)
        w->each(w->data, &(struct group_position){topic, partition, .committed = committed, .owner = owner});
}

static void visit_offset(void *data, const struct offset_commit *commit)
{
    struct position_walk *w = data;
    w->is_complete &= spend(w->budget, 1);
    if (w->is_complete && commit->offset >= 0)
        visit_partition(w, commit->topic_id, commit->partition, commit->offset, (struct position_owner){0});
}

struct owner_walk {
    const struct position_walk *positions;
    const struct group_summary *group;
    struct partition_set owned;
    bool *is_visited; /* For each item of `owned`. A classic leader can assign a partition twice. */
};

static void visit_uncommitted(void *data, struct position_owner owner, const struct partition_set *assigned)
{
    struct owner_walk *o = data;
    for (size_t i = 0; i < assigned->count; i++) {
        const struct topic_partition *p = partition_set_find(&o->owned, &assigned->items[i]);
        struct offset_commit commit;
        if (p == NULL || o->is_visited[p - o->owned.items])
            continue;
        o->is_visited[p - o->owned.items] = true;
        if (!offsets_find(o->group->replica, o->group->name, p->topic_id, p->partition, &commit) ||
            commit.offset < 0)
            visit_partition(o->positions, p->topic_id, p->partition, -1, owner);
    }
}

static void visit_offsets_and_owners(struct position_walk *w, const struct group_summary *group)
{
    struct owner_walk o = {.positions = w, .group = group};
    (void)offsets_each(group->replica, group->name, NULL, visit_offset, w);
    size_t budget = *w->budget; /* Both passes cover the same partitions. */
    w->is_complete &= group_find_owned(w->service, group, w->budget, &o.owned);
    o.is_visited = memory_zalloc((o.owned.count + 1) * sizeof(*o.is_visited));
    (void)each_owner(w->service, group, &budget, visit_uncommitted, &o);
    free(o.is_visited);
    partition_set_close(&o.owned);
}

static void visit_queue(void *data, const struct queue_meta *q)
{
    struct position_walk *w = data;
    const struct topic_meta *topic = metadata_topic(view_metadata(w->service), q->settings.topic);
    if (topic == NULL)
        return;
    w->is_complete &= spend(w->budget, topic->partition_count);
    for (uint32_t i = 0; w->is_complete && i < topic->partition_count; i++)
        w->each(w->data, &(struct group_position){topic, i, .committed = -1, .queue_id = q->id});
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
        visit_offsets_and_owners(&w, group);
        break;
    case GROUP_KIND_SHARE:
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
