/* Handles COMMIT_OFFSETS and FETCH_OFFSETS. */
#include "node/env/sabotage.h"
#include "node/frontend/native/dispatch.h"
#include "node/frontend/native/groups.h"
#include "node/service/timestamps.h"
#include "proto/error.h"
#include "proto/kafka/migration.h"
#include "proto/util/memory.h"
#include <string.h>

/* ---- commit ---- */

/* Replaces each MIGRATION_ZERO_BYTE in place, and returns the new size. */
static size_t restore_zero_bytes(char *metadata)
{
    size_t size = 0;
    for (const char *at = metadata; *at != '\0'; size++) {
        const bool is_zero = strncmp(at, MIGRATION_ZERO_BYTE, 2) == 0;
        metadata[size] = is_zero ? '\0' : *at;
        at += 1 + is_zero;
    }
    return size;
}

static int unpack_commits(struct request *r, const Flotilla__CommitOffsetsRequest *m,
                          struct offset_commit **commits)
{
    *commits = request_array(r, m->n_offsets, sizeof(**commits));
    if (*commits == NULL)
        return ERR_TOO_LARGE;
    for (size_t i = 0; i < m->n_offsets; i++) {
        const Flotilla__CommitOffset *from = m->offsets[i];
        struct offset_commit *to = &(*commits)[i];
        if (from->topic_id.len != TOPIC_ID_SIZE || from->offset < 0)
            return ERR_INVALID_ARGUMENT;
        memcpy(to->topic_id, from->topic_id.data, TOPIC_ID_SIZE);
        to->partition = from->partition;
        to->offset = from->offset;
        to->leader_epoch = from->leader_epoch;
        to->metadata = from->metadata;
        to->metadata_size = from->leader_epoch == MIGRATION_COMMIT_EPOCH ? restore_zero_bytes(from->metadata)
                                                                         : strlen(from->metadata);
    }
    return 0;
}

void native_commit_offsets(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__CommitOffsetsRequest *m = (const Flotilla__CommitOffsetsRequest *)message;
    struct offset_commit *commits;
    int rv = unpack_commits(r, m, &commits);
    if (rv != 0) {
        request_fail(r, rv,
                     rv == ERR_TOO_LARGE
                         ? NULL
                         : "a committed offset needs a topic id of 16 bytes and an offset >= 0");
        return;
    }
    bool is_transactional = m->transactional_id[0] != '\0';
    if (is_transactional && (m->producer_id < 0 || m->producer_epoch < 0 || m->producer_epoch > INT16_MAX)) {
        request_fail(r, ERR_INVALID_ARGUMENT, "a producer needs an id >= 0 and an epoch from 0 to 32767");
        return;
    }
    struct group_commit_req *req = native_group_call(r, sizeof(*req), m->group);
    req->offsets = commits;
    req->count = m->n_offsets;
    req->member_id = m->member_id;
    req->member_epoch = m->member_epoch;
    if (is_transactional)
        req->transaction = (struct transaction_claim){.transactional_id = m->transactional_id,
                                                      .producer_id = m->producer_id,
                                                      .producer_epoch = (int16_t)m->producer_epoch,
                                                      .adds_partition = true};
    group_commit_offsets(request_session(r), req, native_group_respond);
}

/* ---- offset lists for responses ---- */

/* Committed offsets for a response, in the request's arena. */
struct offset_list {
    struct request *request;
    Flotilla__CommitOffset **items;
    size_t count, capacity;
};

static bool grow(struct offset_list *list)
{
    size_t capacity = list->capacity == 0 ? 64 : list->capacity * 2;
    Flotilla__CommitOffset **items = request_array(list->request, capacity, sizeof(*items));
    if (items == NULL)
        return false;
    if (list->count > 0)
        memcpy(items, list->items, list->count * sizeof(*items));
    list->items = items;
    list->capacity = capacity;
    return true;
}

static void add_offset(void *data, const struct offset_commit *commit)
{
    struct offset_list *list = data;
    struct arena *arena = &list->request->arena;
    Flotilla__CommitOffset *o = request_array(list->request, 1, sizeof(*o));
    void *id = request_array(list->request, 1, TOPIC_ID_SIZE);
    if (o == NULL || id == NULL || (list->count == list->capacity && !grow(list)))
        return;
    flotilla__commit_offset__init(o);
    memcpy(id, commit->topic_id, TOPIC_ID_SIZE);
    o->topic_id = (ProtobufCBinaryData){TOPIC_ID_SIZE, id};
    o->partition = commit->partition;
    o->offset = commit->offset;
    if (o->offset > 0 && env_sabotaged(request_session(list->request)->service->env, SABOTAGE_RESUMED_EARLY))
        o->offset--;
    o->leader_epoch = commit->leader_epoch;
    o->commit_time_ms = service_timestamp_of(request_session(list->request)->service, commit->commit_time_ms);
    /* The native protocol has a string here, so metadata from a Kafka client ends at its first zero byte. */
    char *metadata = arena_strndup(arena, commit->metadata, commit->metadata_size);
    if (metadata != NULL)
        o->metadata = metadata;
    list->items[list->count++] = o;
}

/* Encodes the offsets that `req` selects. Returns 0, or the error for the response. */
static int offset_list_build(struct offset_list *list, const struct group_read_req *req)
{
    *list = (struct offset_list){.request = req->base.data};
    int error = request_check_output(list->request);
    if (error != 0)
        return error;
    group_each_offset(req, add_offset, list);
    return list->request->arena.ran_out ? ERR_TOO_LARGE : 0;
}

/* ---- fetch ---- */

/* Lists the requested partitions that have a pending offset. Other members' transactions, which may be open
 * almost all the time, therefore do not delay a consumer. The response reuses the request's array. */
static void list_unstable(const struct group_read_req *req, const Flotilla__FetchOffsetsRequest *m,
                          Flotilla__FetchOffsetsResponse *response)
{
    response->unstable_partitions = m->stable_partitions;
    for (size_t i = 0; i < m->n_stable_partitions; i++)
        if (group_offset_is_pending(req, req->topic_id, m->stable_partitions[i]))
            response->unstable_partitions[response->n_unstable_partitions++] = m->stable_partitions[i];
}

static void on_fetched(struct group_req *base, int error)
{
    const struct group_read_req *req = container_of(base, struct group_read_req, base);
    struct request *r = base->data;
    struct offset_list list;
    if (error == 0)
        error = offset_list_build(&list, req);
    if (error != 0) {
        native_group_respond(base, error);
        return;
    }
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__FetchOffsetsResponse response = FLOTILLA__FETCH_OFFSETS_RESPONSE__INIT;
    response.status = &status;
    response.n_offsets = list.count;
    response.offsets = list.items;
    list_unstable(req, r->message, &response);
    request_respond_to_read(r, &response.base);
}

void native_fetch_offsets(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__FetchOffsetsRequest *m = (const Flotilla__FetchOffsetsRequest *)message;
    if ((m->topic_id.len != 0 || m->n_stable_partitions > 0) && m->topic_id.len != TOPIC_ID_SIZE) {
        request_fail(r, ERR_INVALID_ARGUMENT, "a topic id has 16 bytes");
        return;
    }
    struct group_read_req *req = native_group_call(r, sizeof(*req), m->group);
    req->topic_id = m->topic_id.len == 0 ? NULL : m->topic_id.data;
    group_fetch_offsets(request_session(r), req, on_fetched);
}
