/* Plans and commits a reset of offsets; see reset.h. */
#include "node/service/groups/group_op.h"
#include "node/service/groups/reset.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static int add_topic(struct group_reset_req *req, const char *name)
{
    const struct topic_meta *topic;
    int denial = view_topic_by_name(req->read.base.session, ACL_READ, name, strlen(name), &topic);
    if (denial != 0)
        return denial;
    if (topic == NULL) {
        async_explain(&req->read.base.async, "there is no topic %s", name);
        return view_missing_error(req->read.base.service, ERR_UNKNOWN_TOPIC);
    }
    if (req->partition >= topic->partition_count) {
        if (req->topic_count == 0)
            return 0;
        async_explain(&req->read.base.async, "topic %s has no partition %lld: it has %u", name,
                      (long long)req->partition, (unsigned)topic->partition_count);
        return view_missing_error(req->read.base.service, ERR_UNKNOWN_PARTITION);
    }
    uint32_t first = req->partition >= 0 ? (uint32_t)req->partition : 0;
    uint32_t count = req->partition >= 0 ? 1 : topic->partition_count;
    if (req->count + count > OFFSETS_COMMIT_MAX) {
        async_explain_text(&req->read.base.async,
                           "there are too many partitions for one commit; select fewer");
        return ERR_TOO_LARGE;
    }
    req->resets = memory_realloc(req->resets, (req->count + count) * sizeof(*req->resets));
    for (uint32_t i = first; i < first + count; i++) {
        struct offset_commit old;
        bool exists = group_find_offset(&req->read, topic->id, i, &old);
        int64_t before = exists ? old.offset : -1;
        if (before >= 0 || !req->needs_offset)
            req->resets[req->count++] = (struct offset_reset){topic, i, before, -1};
    }
    return 0;
}

static void note_topic(void *topics, const struct offset_commit *commit)
{
    if (commit->offset >= 0)
        partition_set_append(topics, commit->topic_id, 0);
}

static int add_committed_topics(struct group_reset_req *req)
{
    struct partition_set topics = {0};
    int status = 0;
    group_each_offset(&req->read, note_topic, &topics);
    partition_set_sort(&topics);
    for (size_t i = 0; i < topics.count && status == 0; i++) {
        const struct topic_meta *topic =
            view_visible_topic_by_id(req->read.base.session, topics.items[i].topic_id);
        status = topic != NULL ? add_topic(req, topic->name) : 0;
    }
    partition_set_close(&topics);
    return status;
}

/* Members that have not committed yet would also reject the initial offsets that the message advises. */
static int reject_empty_plan(struct group_req *base, struct group_coordinator *coordinator)
{
    struct group_info native;
    if ((coordinator_find_group(coordinator, base->group, &native) && native.members > 0) ||
        classic_has_members(classic_coordinator_groups(coordinator_classic(coordinator)), base->group))
        return ERR_GROUP_NOT_EMPTY;
    async_explain_text(
        &base->async,
        "it has no matching offsets to move; give a topic and a position to set initial offsets");
    return ERR_UNKNOWN_GROUP;
}

static int compare_resets(const void *a, const void *b)
{
    const struct offset_reset *x = a, *y = b;
    int order = strcmp(x->topic->name, y->topic->name);
    return order != 0 ? order : (x->partition > y->partition) - (x->partition < y->partition);
}

/* The topic ids are recorded now, so that the commit cannot apply to a new topic with the same name. */
static void prepare_offsets(struct group_reset_req *req)
{
    qsort(req->resets, req->count, sizeof(*req->resets), compare_resets);
    req->offsets = memory_alloc(req->count * sizeof(*req->offsets));
    for (size_t i = 0; i < req->count; i++) {
        req->offsets[i] = (struct offset_commit){.partition = req->resets[i].partition, .leader_epoch = -1};
        memcpy(req->offsets[i].topic_id, req->resets[i].topic->id, TOPIC_ID_SIZE);
    }
}

static void plan(struct group_read_req *read)
{
    struct group_reset_req *req = container_of(read, struct group_reset_req, read);
    int status = req->topic_count == 0 ? add_committed_topics(req) : 0;
    for (size_t i = 0; status == 0 && i < req->topic_count; i++)
        status = add_topic(req, req->topics[i]);
    if (status == 0 && req->count == 0)
        status = reject_empty_plan(&read->base, coordinator_of(read->partition));
    if (status == 0)
        prepare_offsets(req);
    else
        group_reset_close(req);
    group_req_finish(&read->base, status);
}

void group_reset_plan(const struct session *session, struct group_reset_req *req, group_cb cb)
{
    static const struct group_op op = {.operation = ACL_READ, .run = group_confirm_read};
    req->read.read = plan;
    group_req_start(session, &req->read.base, &op, cb);
}

void group_reset_commit(const struct session *session, struct group_reset_req *req, group_cb cb)
{
    for (size_t i = 0; i < req->count; i++)
        req->offsets[i].offset = req->resets[i].after;
    req->commit =
        (struct group_commit_req){.base = {.data = req->read.base.data, .group = req->read.base.group},
                                  .offsets = req->offsets,
                                  .count = req->count,
                                  .member_id = ""};
    group_commit_offsets(session, &req->commit, cb);
}

void group_reset_close(struct group_reset_req *req)
{
    free(req->resets);
    free(req->offsets);
}
