/* Validates an offset commit and replicates it in one record batch with acks=all. */
#include "node/coordinator/offsets.h"

#include "node/coordinator/coordinator_internal.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

enum {
    /* Maximum size of one commit. The produce path also enforces the topic's max.message.bytes. */
    COMMIT_BYTES_MAX = 1024 * 1024,
    /* This much is allowed even if the table is full, so transactions can still update existing offsets. */
    PENDING_BYTES_RESERVED = 256 * 1024,
};

static int check_offset(const struct offset_commit *commit, struct error *error)
{
    if (offsets_metadata_fits(commit->metadata, commit->metadata_size))
        return 0;
    return error_set(error, ERR_INVALID_ARGUMENT, "partition %u: metadata is longer than %d characters",
                     commit->partition, OFFSETS_METADATA_MAX);
}

static int check(const char *group, const struct offset_commit *commits, size_t count, struct error *error)
{
    size_t group_size = strlen(group);
    if (group_size > OFFSETS_GROUP_MAX)
        return error_set(error, ERR_INVALID_GROUP, "a group id is limited to %d bytes, this one has %zu",
                         OFFSETS_GROUP_MAX, group_size);
    if (count == 0 || count > OFFSETS_COMMIT_MAX)
        return error_set(error, ERR_INVALID_ARGUMENT,
                         "a commit must have 1 to %d offsets, but this one has %zu", OFFSETS_COMMIT_MAX,
                         count);
    int status = 0;
    for (size_t i = 0; i < count && status == 0; i++)
        status = check_offset(&commits[i], error);
    return status;
}

/* Returns true if the commit would grow the table. Commits that do not grow it are allowed even when it is
 * full. */
static bool grows_table(const struct offsets_table *kept, const char *group,
                        const struct offset_commit *commits, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct offset_commit *c = &commits[i];
        struct offsets_entry previous;
        if (!offsets_table_find(kept, group, c->topic_id, c->partition, &previous) ||
            c->metadata_size > previous.metadata_size)
            return true;
    }
    return false;
}

static size_t unsettled_bytes(const struct group_state *state)
{
    return state->pending.bytes + partition_in_flight_bytes(state->partition);
}

/* Checks the table's size limit, assuming that all pending offsets and records in flight add new offsets. */
static int check_bytes(const struct group_state *state, const char *group,
                       const struct offset_commit *commits, size_t count, struct error *error)
{
    size_t kept = offsets_table_bytes(state->offsets);
    if (kept + unsettled_bytes(state) < limit_value(partition_env(state->partition), LIMIT_OFFSET_BYTES) ||
        !grows_table(state->offsets, group, commits, count))
        return 0;
    if (limit_admits(partition_env(state->partition), LIMIT_OFFSET_BYTES, kept + 1))
        return error_set(error, ERR_OVERLOADED,
                         "too many offsets are being committed at the group's coordinator");
    return error_set(error, ERR_TOO_LARGE, "%s",
                     limit_message(partition_env(state->partition), LIMIT_OFFSET_BYTES));
}

/* Rejects the first commit of a new group if the limit on groups is reached. */
static int check_group_count(const struct group_state *state, const char *group, struct error *error)
{
    uint32_t max = state->service != NULL ? state->service->options.engine.groups_max : 0;
    if (offsets_table_has_group(state->offsets, group) ||
        limit_admits_up_to(partition_env(state->partition), LIMIT_GROUPS, max,
                           offsets_table_group_count(state->offsets) + 1))
        return 0;
    return error_set(error, ERR_INVALID_GROUP, "%s",
                     limit_message(partition_env(state->partition), LIMIT_GROUPS));
}

static int check_capacity(const struct group_state *state, const char *group,
                          const struct offset_commit *commits, size_t count, struct error *error)
{
    int status = check_bytes(state, group, commits, count, error);
    return status != 0 ? status : check_group_count(state, group, error);
}

static int check_pending_bytes(const struct group_state *state, struct error *error)
{
    size_t bytes = unsettled_bytes(state);
    if (bytes < PENDING_BYTES_RESERVED ||
        (limit_admits(partition_env(state->partition), LIMIT_PENDING_OFFSET_BYTES, bytes + 1) &&
         offsets_table_bytes(state->offsets) + bytes <
             limit_value(partition_env(state->partition), LIMIT_OFFSET_BYTES)))
        return 0;
    return error_set(error, ERR_OVERLOADED, "%s",
                     limit_message(partition_env(state->partition), LIMIT_PENDING_OFFSET_BYTES));
}

/* ---- encoding ---- */

static void add_record(struct offsets_commit_req *req, const char *group, const struct offset_commit *commit,
                       int64_t now_ms)
{
    Flotilla__GroupKey key = offsets_key(group, commit->topic_id, commit->partition);
    Flotilla__OffsetValue value = FLOTILLA__OFFSET_VALUE__INIT;
    value.offset = commit->offset;
    struct offset_commit stored;
    /* A native member's stuck offset would show as a repeat before it shows as a stall. */
    if (env_sabotaged(req->env, SABOTAGE_OFFSET_STUCK) && req->member_id[0] == '\0' &&
        offsets_find(req->partition, group, commit->topic_id, commit->partition, &stored))
        value.offset = stored.offset;
    value.leader_epoch = commit->leader_epoch;
    value.commit_time_ms = now_ms;
    value.retention_ms = commit->retention_ms;
    value.metadata = (ProtobufCBinaryData){commit->metadata_size, (uint8_t *)(uintptr_t)commit->metadata};
    value.creator = req->creator;
    group_records_add(&req->records, &key, &value.base);
}

static int encode(struct offsets_commit_req *req, const char *group, const struct offset_commit *commits,
                  size_t count)
{
    int64_t now_ms = partition_time_ms(req->partition);
    for (size_t i = 0; i < count; i++) {
        add_record(req, group, &commits[i], now_ms);
        partition_set_append(&req->partitions, commits[i].topic_id, commits[i].partition);
        if (req->records.bytes.size > COMMIT_BYTES_MAX)
            return ERR_TOO_LARGE;
    }
    return 0;
}

/* ---- the request ---- */

bool offsets_commit_in_flight(const struct group_state *state, const char *group)
{
    for (const struct list *node = state->commits.next; node != &state->commits; node = node->next)
        if (strcmp(container_of(node, const struct offsets_commit_req, node)->group, group) == 0)
            return true;
    return false;
}

static void finish(struct offsets_commit_req *req, int status)
{
    list_remove(&req->node);
    group_records_close(&req->records);
    partition_set_close(&req->partitions);
    free(req->group);
    free(req->member_id);

    req->error.code = status;
    req->cb(req, status);
}

static void on_rejected(struct env_task *task)
{
    struct offsets_commit_req *req = container_of(task, struct offsets_commit_req, task);
    finish(req, req->status);
}

static void reject(struct offsets_commit_req *req, int status)
{
    req->status = status;
    memset(&req->task, 0, sizeof(req->task));
    env_defer(req->env, &req->task, on_rejected);
}

static void on_replicated(struct outbox_req *outbox, int status, const char *message)
{
    struct offsets_commit_req *req = container_of(outbox, struct offsets_commit_req, outbox);
    if (status != 0 && message != NULL)
        error_set(&req->error, status, "%s", message);
    finish(req, status);
}

static void on_transition_done(struct engine_waiter *waiter);

/* Checks partition ownership immediately before the commit enters the outbox. Any later change of owner is
 * therefore ordered after the commit in the log. */
static int check_owner(struct group_state *state, struct offsets_commit_req *req)
{
    if (state->service == NULL || env_sabotaged(req->env, SABOTAGE_OWNER_IGNORED))
        return 0;
    if (state->coordinator == NULL) {
        uint32_t leader_id;
        int32_t leader_epoch;
        int status = partition_check_leader(req->partition, &leader_id, &leader_epoch);
        return status != 0 ? status : ERR_COORDINATOR_LOADING;
    }
    if (req->transaction != NULL && req->member_id[0] == '\0')
        return 0;
    return engine_check_commit(coordinator_engine(state->coordinator), req->group, req->member_id,
                               req->member_epoch, req->partitions.items, req->partitions.count,
                               coordinator_time(state->coordinator), &req->waiter, on_transition_done);
}

static void submit(struct offsets_commit_req *req)
{
    struct group_state *state = partition_state(req->partition);
    int status = check_owner(state, req);
    if (status == ENGINE_WAIT)
        return;
    if (status != 0) {
        reject(req, status);
        return;
    }
    list_push(&state->commits, &req->node);
    if (req->transaction != NULL)
        outbox_add_transactional(&state->outbox, &req->records, req->transaction, &req->outbox,
                                 on_replicated);
    else
        outbox_add(&state->outbox, &req->records, &req->outbox, on_replicated);
}

static void on_transition_done(struct engine_waiter *waiter)
{
    submit(container_of(waiter, struct offsets_commit_req, waiter));
}

void offsets_commit_as(struct partition *coordinator, struct offsets_commit_req *req, const char *group,
                       const char *member_id, int64_t member_epoch, const struct offset_commit *commits,
                       size_t count, void (*cb)(struct offsets_commit_req *req, int status))
{
    req->cb = cb;
    req->partition = coordinator;
    req->env = partition_env(coordinator);
    error_clear(&req->error);
    list_init(&req->node);
    group_records_init(&req->records);
    req->partitions = (struct partition_set){0};
    req->group = memory_strdup(group);
    req->member_id = memory_strdup(member_id);
    req->member_epoch = member_epoch;
    int status = check(group, commits, count, &req->error);
    if (status == 0)
        status = check_capacity(partition_state(coordinator), group, commits, count, &req->error);
    if (status == 0 && req->transaction != NULL)
        status = check_pending_bytes(partition_state(coordinator), &req->error);
    if (status == 0)
        status = encode(req, group, commits, count);
    if (status != 0)
        reject(req, status);
    else
        submit(req);
}

void offsets_commit(struct partition *coordinator, struct offsets_commit_req *req, const char *group,
                    const struct offset_commit *commits, size_t count,
                    void (*cb)(struct offsets_commit_req *req, int status))
{
    offsets_commit_as(coordinator, req, group, "", 0, commits, count, cb);
}
