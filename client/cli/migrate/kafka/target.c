/* Sends requests through the client's core; see target.h. */
#include "client/cli/migrate/kafka/target.h"

#include "client/api/client.h"
#include "proto/kafka/migration.h"
#include "proto/util/memory.h"

enum { FETCH_BYTES = 1 << 20, RESPONSE_BYTES_MAX = 1 << 30, COMMIT_OFFSETS_MAX = 256 };

static struct core_call_options to_leader(const struct migration *m, struct target_partition p, uint16_t type)
{
    return (struct core_call_options){.target = CORE_LEADER,
                                      .topic = p.topic,
                                      .partition = p.index,
                                      .type = type,
                                      .timeout_ns = client_timeout_ns((int)m->target.target.timeout_ms)};
}

static struct core_call_options to_coordinator(const struct migration *m, const char *group, uint16_t type)
{
    return (struct core_call_options){.target = CORE_COORDINATOR,
                                      .group = group,
                                      .type = type,
                                      .timeout_ns = client_timeout_ns((int)m->target.target.timeout_ms)};
}

/* Initializes `arena`, which receives the response. The caller closes it. */
static int run(const struct migration *m, const struct client_request *request, struct arena *arena,
               const ProtobufCMessageDescriptor *type, void *response, struct kafka_error *e)
{
    char reason[768];
    arena_init(arena, RESPONSE_BYTES_MAX);
    int rc =
        client_request_run(m->target.client, request, arena, type, response, NULL, reason, sizeof(reason));
    if (rc != 0 && request->call.topic != NULL)
        kafka_fail(e, "%s/%u: %s", request->call.topic, request->call.partition, reason);
    else if (rc != 0)
        kafka_fail(e, "group %s: %s", request->call.group, reason);
    return rc;
}

/* ---- records ---- */

struct copy {
    struct core_call_options call;
    struct bytes batch;
    size_t size;
    void (*cb)(void *data, size_t size, int status, const char *message);
    void *data;
};

static Flotilla__ProduceRequest copy_request(uint32_t partition)
{
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
    request.partition = partition;
    request.acks = -1;
    request.is_copy = true;
    return request;
}

static void pack_copy(void *data, const uint8_t *topic_id, struct bytes *out)
{
    Flotilla__ProduceRequest request = copy_request(((struct copy *)data)->call.partition);
    request.topic_id = (ProtobufCBinaryData){CORE_TOPIC_ID_SIZE, (uint8_t *)topic_id};
    flotilla__produce_request__pack(&request,
                                    bytes_extend(out, flotilla__produce_request__get_packed_size(&request)));
}

static void on_copied(void *data, int status, const char *message, const uint8_t *header, size_t size,
                      bool maybe_applied)
{
    struct copy *c = data;
    (void)header;
    (void)size;
    (void)maybe_applied;
    c->cb(c->data, c->size, status, message);
    free(c);
}

static void start_copy(struct core *core, void *data)
{
    core_call(core, &((struct copy *)data)->call);
}

void target_copy(const struct migration *m, struct target_partition p, struct bytes *batch,
                 void (*cb)(void *data, size_t size, int status, const char *message), void *data)
{
    struct copy *c = memory_alloc(sizeof(*c));
    *c = (struct copy){to_leader(m, p, FRAME_PRODUCE), *batch, batch->size, cb, data};
    bytes_init(batch);
    c->call.request_payload = &c->batch;
    c->call.pack = pack_copy;
    c->call.cb = on_copied;
    c->call.data = c;
    driver_post(m->target.client->driver, start_copy, c);
}

/* Sends a copy for an offset that no log has, so it is always rejected. */
int target_probe(const struct migration *m, struct target_partition p, bool *is_open, struct kafka_error *e)
{
    struct batch_builder builder;
    struct bytes batch = {0};
    struct arena arena;
    batch_builder_init(&builder);
    batch_builder_finish_copy(&builder, -1, 1, BATCH_NONE, false, &batch);
    batch_builder_close(&builder);
    Flotilla__ProduceRequest message = copy_request(p.index);
    struct client_request request = {to_leader(m, p, FRAME_PRODUCE), &message.base, &message.topic_id, NULL};
    request.call.request_payload = &batch;
    int rc = run(m, &request, &arena, NULL, NULL, e);
    arena_close(&arena);
    bytes_close(&batch);
    *is_open = rc == ERR_INVALID_CONFIG;
    return *is_open || rc == ERR_CONFLICT ? 0 : rc;
}

int target_list_offset(const struct migration *m, struct target_partition p, int64_t which, int64_t *offset,
                       struct kafka_error *e)
{
    Flotilla__ListOffsetRequest message = FLOTILLA__LIST_OFFSET_REQUEST__INIT;
    Flotilla__ListOffsetResponse *response;
    struct arena arena;
    message.partition = p.index;
    message.timestamp_ms = which;
    message.read_uncommitted = true;
    const struct client_request request = {to_leader(m, p, FRAME_LIST_OFFSET), &message.base,
                                           &message.topic_id, NULL};
    int rc = run(m, &request, &arena, &flotilla__list_offset_response__descriptor, &response, e);
    if (rc == 0)
        *offset = response->offset;
    arena_close(&arena);
    return rc;
}

enum { BUCKET_WAIT_MS = 5000 }; /* Without min_bytes, a fetch waits only for records in the bucket. */

int target_fetch(const struct migration *m, struct target_partition p, int64_t *offset, struct bytes *batches,
                 struct kafka_error *e)
{
    Flotilla__FetchRequest message = FLOTILLA__FETCH_REQUEST__INIT;
    Flotilla__FetchResponse *response;
    ProtobufCBinaryData payload = {0};
    struct arena arena;
    message.partition = p.index;
    message.offset = *offset;
    message.max_bytes = FETCH_BYTES;
    message.max_wait_ms = BUCKET_WAIT_MS;
    const struct client_request request = {to_leader(m, p, FRAME_FETCH), &message.base, &message.topic_id,
                                           &payload};
    int rc = run(m, &request, &arena, &flotilla__fetch_response__descriptor, &response, e);
    bytes_clear(batches);
    if (rc == 0 && payload.len > 0)
        bytes_append(batches, payload.data, payload.len);
    if (rc == 0)
        *offset = response->next_offset;
    arena_close(&arena);
    return rc;
}

/* ---- the offsets of groups ---- */

int target_each_offset(const struct migration *m, const char *group,
                       void (*each)(void *data, const struct target_offset *offset), void *data,
                       struct kafka_error *e)
{
    Flotilla__FetchOffsetsRequest message = FLOTILLA__FETCH_OFFSETS_REQUEST__INIT;
    Flotilla__FetchOffsetsResponse *response;
    struct arena arena;
    message.group = (char *)group;
    const struct client_request request = {to_coordinator(m, group, FRAME_FETCH_OFFSETS), &message.base, NULL,
                                           NULL};
    int rc = run(m, &request, &arena, &flotilla__fetch_offsets_response__descriptor, &response, e);
    for (size_t i = 0; rc == 0 && i < response->n_offsets; i++) {
        const Flotilla__CommitOffset *from = response->offsets[i];
        struct target_offset o = {
            {0}, from->partition, from->offset, from->metadata, from->leader_epoch == MIGRATION_COMMIT_EPOCH};
        if (from->topic_id.len == sizeof(o.topic_id))
            memcpy(o.topic_id, from->topic_id.data, sizeof(o.topic_id));
        each(data, &o);
    }
    arena_close(&arena);
    return rc == ERR_UNKNOWN_GROUP ? 0 : rc;
}

int target_commit(const struct migration *m, const char *group, const struct target_offset *offsets,
                  size_t count, struct kafka_error *e)
{
    Flotilla__CommitOffset items[COMMIT_OFFSETS_MAX], *pointers[COMMIT_OFFSETS_MAX];
    Flotilla__CommitOffsetsRequest message = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    const struct client_request request = {to_coordinator(m, group, FRAME_COMMIT_OFFSETS), &message.base,
                                           NULL, NULL};
    message.group = (char *)group;
    message.offsets = pointers;
    int rc = 0;
    for (size_t i = 0; i < count && rc == 0;) {
        struct arena arena;
        for (message.n_offsets = 0; i < count && message.n_offsets < COMMIT_OFFSETS_MAX;
             i++, message.n_offsets++) {
            Flotilla__CommitOffset *item = pointers[message.n_offsets] = &items[message.n_offsets];
            flotilla__commit_offset__init(item);
            item->topic_id = (ProtobufCBinaryData){TARGET_TOPIC_ID_SIZE, (uint8_t *)offsets[i].topic_id};
            item->partition = offsets[i].partition;
            item->offset = offsets[i].offset;
            item->leader_epoch = MIGRATION_COMMIT_EPOCH;
            item->metadata = (char *)offsets[i].metadata;
        }
        rc = run(m, &request, &arena, NULL, NULL, e);
        arena_close(&arena);
    }
    return rc;
}
