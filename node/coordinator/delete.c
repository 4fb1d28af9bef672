/* Deletes, on request, a group without members or the offsets of topics that no member subscribes to. */
#include "node/coordinator/coordinator_internal.h"
#include "proto/util/memory.h"
#include <stdlib.h>

static void delete_batch(struct coordinator_delete_req *req);

static void end(struct coordinator_delete_req *req, int status)
{
    list_remove(&req->node);
    partition_set_close(&req->offsets);
    free(req->group);
    req->cb(req, status);
}

static void on_ended(struct env_task *task)
{
    struct coordinator_delete_req *req = container_of(task, struct coordinator_delete_req, task);
    end(req, req->status);
}

static void on_replicated(struct outbox_req *outbox, int status, const char *message)
{
    struct coordinator_delete_req *req = container_of(outbox, struct coordinator_delete_req, outbox);
    (void)message;
    if (status != 0 || req->complete)
        end(req, status);
    else if (req->coordinator == NULL)
        end(req, ERR_NOT_LEADER);
    else
        delete_batch(req);
}

static void add_tombstone(const char *group, Flotilla__GroupRecord kind, struct group_records *records)
{
    Flotilla__GroupKey key = FLOTILLA__GROUP_KEY__INIT;
    key.group = (char *)(uintptr_t)group;
    key.record = kind;
    group_records_add(records, &key, NULL);
}

static void delete_classic_state(struct group_coordinator *c, const char *group,
                                 struct group_records *records)
{
    if (classic_table_find(&c->state->classic, group) != NULL)
        add_tombstone(group, FLOTILLA__GROUP_RECORD__GROUP_RECORD_CLASSIC, records);
    classic_coordinator_delete_group(c->classic, group);
}

static void on_converted(struct outbox_req *req, int status, const char *message)
{
    (void)status; /* After a failure, the group is only listed as a classic one again once it is empty. */
    (void)message;
    free(req);
}

void coordinator_convert_classic(struct group_coordinator *c, const char *group)
{
    struct group_records records;
    if (classic_has_members(classic_coordinator_groups(c->classic), group))
        return;
    group_records_init(&records);
    delete_classic_state(c, group, &records);
    if (records.count > 0)
        outbox_add(&c->state->outbox, &records, memory_zalloc(sizeof(struct outbox_req)), on_converted);
    group_records_close(&records);
}

void coordinator_delete_group_state(struct group_coordinator *c, const char *group,
                                    struct group_records *records)
{
    if (group_table_find(&c->state->groups, group) != NULL)
        add_tombstone(group, FLOTILLA__GROUP_RECORD__GROUP_RECORD_GROUP, records);
    delete_classic_state(c, group, records);
}

static bool is_known(const struct group_state *state, const char *group)
{
    return group_table_find(&state->groups, group) != NULL ||
           classic_table_find(&state->classic, group) != NULL ||
           offsets_table_has_group(state->offsets, group);
}

static bool has_members(const struct group_coordinator *c, const char *group)
{
    const struct consumer_group *g = group_table_find(&c->state->groups, group);
    return classic_has_members(classic_coordinator_groups(c->classic), group) ||
           (g != NULL && g->members != NULL) || !engine_is_idle(c->engine, group);
}

static bool is_in_use(const struct coordinator_delete_req *req)
{
    const struct group_coordinator *c = req->coordinator;
    struct group_subscriptions group;
    if (!has_members(c, req->group))
        return false;
    if (req->entire_group)
        return true;
    bool subscribed = false;
    coordinator_subscriptions(c, req->group, &group);
    for (size_t i = 0; i < req->offsets.count && !subscribed; i++)
        subscribed = coordinator_is_subscribed(c, &group.topics, req->offsets.items[i].topic_id);
    subscriptions_close(&group.topics);
    return subscribed;
}

static void end_soon(struct coordinator_delete_req *req, int status)
{
    req->status = status;
    env_defer(req->coordinator->service->options.env, &req->task, on_ended);
}

/* Proposes the next batch of tombstones. Repeats the membership check, because a member may have joined since
 * the previous batch. */
static void delete_batch(struct coordinator_delete_req *req)
{
    struct group_coordinator *c = req->coordinator;
    struct group_records records;
    if (is_in_use(req)) {
        end_soon(req, ERR_GROUP_NOT_EMPTY);
        return;
    }
    group_records_init(&records);
    req->complete = offsets_delete(c->state, req->group, req->entire_group ? NULL : &req->offsets, &records);
    if (req->complete && req->entire_group)
        coordinator_delete_group_state(c, req->group, &records);
    if (records.count > 0)
        outbox_add(&c->state->outbox, &records, &req->outbox, on_replicated);
    else
        end_soon(req, 0);
    group_records_close(&records);
}

void coordinator_delete(struct group_coordinator *c, const char *group, const struct partition_set *offsets,
                        struct coordinator_delete_req *req,
                        void (*cb)(struct coordinator_delete_req *req, int status))
{
    *req = (struct coordinator_delete_req){.data = req->data,
                                           .cb = cb,
                                           .coordinator = c,
                                           .group = memory_strdup(group),
                                           .entire_group = offsets == NULL};
    if (offsets != NULL)
        partition_set_copy(&req->offsets, offsets);
    list_push(&c->deletions, &req->node);
    if (is_known(c->state, group) || has_members(c, group))
        delete_batch(req);
    else
        end_soon(req, ERR_UNKNOWN_GROUP);
}

void coordinator_detach_deletions(struct group_coordinator *c)
{
    while (!list_empty(&c->deletions)) {
        struct coordinator_delete_req *req =
            LIST_ITEM(list_first(&c->deletions), struct coordinator_delete_req, node);
        list_remove(&req->node);
        req->coordinator = NULL;
    }
}
