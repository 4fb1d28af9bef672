/* Record i of the source has the key i and the timestamp first_ms + i. The other producer's records have no
 * key. Batches go directly to the services of the nodes, and everything else through a native client. */
#include "node/service/data/fetch.h"
#include "node/service/data/positions.h"
#include "node/service/data/produce.h"
#include "proto/kafka/migration.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/clients/client.h"
#include "tests/sim/migration/migration_workload.h"
#include "tests/sim/queues/sessions.h"
#include <inttypes.h>
#include <stdio.h>

#define TOPIC "migrated"
#define GROUP "migrated-group"

enum {
    RECORDS_MAX = 400,
    VALUE_BYTES = 400,
    TOOLS = 2,
    WINDOW = 3, /* The copies that a tool has in flight. */
    STEPS_PER_ACTION = 30,
    CALL_MS = 2000,
    READ_BYTES = 1 << 20,
};

enum phase {
    CREATING,
    COPYING,
    COMMITTING,
    CUTTING_OVER,
    PRODUCING,
    COMMITTING_LATE,
    READING_OFFSET,
    READING,
    DONE
};

struct caller {
    struct sim_node *node; /* NULL if there is no call. */
    unsigned incarnation;
    struct session session;
};

struct writer {
    struct caller caller;
    struct produce_call call;
    struct tool *tool; /* NULL for the other producer. */
    int64_t end_offset;
};

struct tool {
    struct migration_workload *workload;
    unsigned node;
    int64_t position; /* -1 until the leader has reported the log's end. */
    struct caller caller;
    struct list_offset_call lookup;
    struct writer writers[WINDOW];
};

struct migration_workload {
    struct sim_cluster *cluster;
    struct history *history;
    enum phase phase;
    bool has_ended;

    uint32_t count;
    int64_t offsets[RECORDS_MAX + 1]; /* The one at `count` is the source's end. */
    int64_t first_ms, group_offset;

    struct sim_client *client;
    bool has_request;
    uint8_t topic_id[TOPIC_ID_SIZE];
    struct tool tools[TOOLS];
    struct writer other;
    int64_t other_end; /* Follows the last acknowledged record of the other producer, or is 0. */

    struct caller reader;
    struct fetch_call fetch;
    struct fetch_partition position;
    uint32_t next_record;
};

static unsigned draw(struct migration_workload *w, unsigned limit)
{
    return (unsigned)sim_random(w->cluster->sim, limit);
}

static int64_t source_end(const struct migration_workload *w)
{
    return w->offsets[w->count];
}

static bool has_call(const struct caller *c)
{
    return c->node != NULL && c->node->node != NULL && c->node->incarnation == c->incarnation;
}

static unsigned draw_slot(struct migration_workload *w)
{
    return cluster_draw_core(&w->cluster->nodes[draw(w, w->cluster->count)])->slot;
}

static bool begin_call(struct migration_workload *w, struct caller *c, unsigned node)
{
    struct sim_node *n = &w->cluster->nodes[node];
    if (has_call(c) || !sessions_open(n, &c->session))
        return false;
    c->node = n;
    c->incarnation = n->incarnation;
    return true;
}

static struct partition_id partition_for(const struct caller *c)
{
    return partition_id_by_name(&c->session, ACL_WRITE, TOPIC, strlen(TOPIC), 0);
}

static void address(struct partition_call *call, const struct caller *c)
{
    partition_call_init(call, partition_for(c));
    call->may_wait = false; /* No connection would cancel the wait when the node stops. */
}

/* ---- writing ---- */

static void note_progress(struct migration_workload *w, int64_t end_offset)
{
    if (w->phase == COPYING && end_offset >= source_end(w))
        w->phase = COMMITTING;
}

static void check_copy(struct migration_workload *w, const struct writer *writer, int status)
{
    const struct produce_call *call = &writer->call;
    counters_add(w->cluster->counters, "migration_copies_rejected", status == ERR_CONFLICT);
    if (status == ERR_INVALID_CONFIG && w->phase < CUTTING_OVER)
        history_fail(w->history, "a copy is rejected before the cutover: %s", call->error->message);
    if (status != 0) {
        writer->tool->position = -1;
        return;
    }
    if (call->partition.route.leader_epoch <= MIGRATION_FIRST_EPOCH)
        history_fail(w->history, "the migrated topic has the leader epoch %d",
                     call->partition.route.leader_epoch);
    note_progress(w, writer->end_offset);
}

static void on_written(struct produce_call *call, int status)
{
    struct migration_workload *w = call->data;
    struct writer *writer = container_of(call, struct writer, call);
    if (writer->tool != NULL)
        check_copy(w, writer, status);
    else if (status == 0 && w->phase < CUTTING_OVER)
        history_fail(w->history, "another producer has written to the migrated topic before the cutover");
    else if (status == 0)
        w->other_end = call->base_offset + 1;
    slice_unref(&call->batch);
    writer->caller.node = NULL;
}

static void submit(struct migration_workload *w, struct writer *writer, struct bytes *batch)
{
    writer->call = (struct produce_call){.data = w,
                                         .batch = slice_copy(batch->data, batch->size),
                                         .acks = ACKS_ALL,
                                         .is_copy = writer->tool != NULL};
    bytes_close(batch);
    address(&writer->call.partition, &writer->caller);
    service_produce(&writer->caller.session, &writer->call, on_written);
}

/* Builds a copy from `base` with some of the next records, or with none. Returns the offset after it. */
static int64_t build_copy(struct migration_workload *w, int64_t base, struct bytes *batch)
{
    static const unsigned char value[VALUE_BYTES];
    struct batch_builder builder;
    uint32_t i = 0;
    while (i < w->count && w->offsets[i] < base)
        i++;
    int64_t end = w->offsets[i] - base < INT32_MAX ? w->offsets[i] : base + INT32_MAX;
    batch_builder_init(&builder);
    for (unsigned left = draw(w, 6) + (end == base);
         left > 0 && i < w->count && w->offsets[i] - base < INT32_MAX; left--, i++) {
        const struct record r = {.timestamp_ms = w->first_ms + i,
                                 .key = (const void *)&i,
                                 .key_size = sizeof i,
                                 .value = value,
                                 .value_size = sizeof value};
        batch_builder_add_at(&builder, (int32_t)(w->offsets[i] - base), &r);
        end = w->offsets[i] + 1;
    }
    batch_builder_finish_copy(&builder, base, (int32_t)(end - base), draw(w, 4) == 0 ? BATCH_LZ4 : BATCH_NONE,
                              false, batch);
    batch_builder_close(&builder);
    return end;
}

static void on_end_found(struct list_offset_call *call, int status)
{
    struct tool *t = call->data;
    t->caller.node = NULL;
    if (status != 0)
        return;
    t->position = call->offset;
    note_progress(t->workload, call->offset);
}

/* A tool sends without waiting. After any failure, and after a crash that hides one, it asks where the log
 * ends. */
static void copy(struct migration_workload *w, struct tool *t)
{
    if (has_call(&t->caller))
        return;
    if (t->position >= source_end(w) || !cluster_node_is_up(&w->cluster->nodes[t->node]))
        t->position = -1;
    if (t->position < 0) {
        t->node = draw_slot(w);
        if (!begin_call(w, &t->caller, t->node))
            return;
        t->lookup = (struct list_offset_call){.data = t, .target_ms = POSITION_END};
        address(&t->lookup.partition, &t->caller);
        service_list_offset(&t->caller.session, &t->lookup, on_end_found);
        return;
    }
    for (struct writer *writer = t->writers; writer < t->writers + WINDOW; writer++) {
        struct bytes batch = {0};
        if (t->position < 0 || t->position >= source_end(w) || !begin_call(w, &writer->caller, t->node))
            continue;
        writer->tool = t;
        t->position = writer->end_offset = build_copy(w, t->position, &batch);
        submit(w, writer, &batch);
    }
}

static void produce_other(struct migration_workload *w)
{
    struct batch_builder builder;
    struct bytes batch = {0};
    if (!begin_call(w, &w->other.caller, draw_slot(w)))
        return;
    batch_builder_init(&builder);
    batch_builder_add(&builder, w->first_ms, NULL, 0, "other", strlen("other"), NULL, 0);
    batch_builder_finish_into(
        &builder, &(struct batch_options){.producer_id = -1, .producer_epoch = -1, .base_sequence = -1},
        &batch);
    batch_builder_close(&builder);
    submit(w, &w->other, &batch);
}

/* ---- the requests of the client. Each is repeated until it ends its phase. ---- */

static void on_response(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct migration_workload *w = data;
    (void)header, (void)size, (void)maybe_applied;
    w->has_request = false;
    if (w->phase == COMMITTING_LATE && status == 0)
        history_fail(w->history, "a copied offset is accepted after the cutover");
    if (w->phase == COMMITTING && status == ERR_INVALID_CONFIG)
        history_fail(w->history, "a copied offset is rejected before the cutover");
    if (status != 0 && status != (w->phase == COMMITTING_LATE ? ERR_INVALID_CONFIG : ERR_TOPIC_EXISTS))
        return;
    counters_add(w->cluster->counters, "migration_cutovers_under_faults",
                 w->phase == CUTTING_OVER && !w->has_ended);
    w->phase++;
}

static void on_offset_read(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct migration_workload *w = data;
    if (status == 0) {
        Flotilla__FetchOffsetsResponse *r = flotilla__fetch_offsets_response__unpack(NULL, size, header);
        if (r->n_offsets != 1 || r->offsets[0]->offset != w->group_offset)
            history_fail(w->history, "the migrated group has lost its offset %" PRId64, w->group_offset);
        flotilla__fetch_offsets_response__free_unpacked(r, NULL);
    }
    on_response(w, status, header, size, maybe_applied);
}

static void call_operation(struct migration_workload *w, const char *operation, json_t *arguments)
{
    w->has_request = true;
    client_call_operation(w->client, operation, arguments, CALL_MS, on_response, w);
}

static void call_coordinator(struct migration_workload *w, uint16_t type, const ProtobufCMessage *message)
{
    w->has_request = true;
    client_call(w->client,
                &(struct client_call){.target = CORE_COORDINATOR,
                                      .type = type,
                                      .group = GROUP,
                                      .timeout_ns = CALL_MS * NS_PER_MS,
                                      .message = message,
                                      .cb = type == FRAME_FETCH_OFFSETS ? on_offset_read : on_response,
                                      .data = w});
}

static void commit_copied_offset(struct migration_workload *w, int64_t value)
{
    Flotilla__CommitOffset offset = FLOTILLA__COMMIT_OFFSET__INIT, *list[] = {&offset};
    Flotilla__CommitOffsetsRequest request = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    offset.topic_id = (ProtobufCBinaryData){TOPIC_ID_SIZE, w->topic_id};
    offset.offset = value;
    offset.leader_epoch = MIGRATION_COMMIT_EPOCH;
    request.group = (char *)GROUP;
    request.offsets = list;
    request.n_offsets = 1;
    call_coordinator(w, FRAME_COMMIT_OFFSETS, &request.base);
}

static void read_offset(struct migration_workload *w)
{
    Flotilla__FetchOffsetsRequest request = FLOTILLA__FETCH_OFFSETS_REQUEST__INIT;
    request.group = (char *)GROUP;
    call_coordinator(w, FRAME_FETCH_OFFSETS, &request.base);
}

static const struct topic_meta *topic_on(const struct sim_node *n)
{
    return n->node != NULL && n->node->cluster != NULL
               ? metadata_topic(cluster_metadata(n->node->cluster), TOPIC)
               : NULL;
}

static bool find_topic_id(struct migration_workload *w)
{
    const struct topic_meta *topic = topic_on(&w->cluster->nodes[draw(w, w->cluster->count)]);
    if (topic != NULL)
        memcpy(w->topic_id, topic->id, TOPIC_ID_SIZE);
    return topic != NULL;
}

/* A coordinator that has not applied the cutover yet would accept a copied offset. */
static bool all_know_cutover(const struct migration_workload *w)
{
    CLUSTER_FOR_EACH_NODE (n, w->cluster)
        if (cluster_node_is_member(n) && (topic_on(n) == NULL || topic_on(n)->config.is_migrating))
            return false;
    return true;
}

/* ---- reading ---- */

static void check_record(struct migration_workload *w, const struct record *r)
{
    const uint32_t i = w->next_record;
    if (i == w->count) {
        if (r->key_size != 0 || r->offset < source_end(w))
            history_fail(w->history, "the migrated topic has a surplus record at offset %" PRId64, r->offset);
        return;
    }
    if (r->offset != w->offsets[i] || r->key_size != sizeof i || memcmp(r->key, &i, sizeof i) != 0 ||
        r->timestamp_ms != w->first_ms + i)
        history_fail(w->history,
                     "the source's record at offset %" PRId64 " differs from the copy's at %" PRId64,
                     w->offsets[i], r->offset);
    w->next_record++;
    counters_add(w->cluster->counters, "migration_records_read", 1);
}

static void check_batches(struct migration_workload *w, const struct bytes *batches)
{
    struct batch_header header;
    for (size_t at = 0; at < batches->size &&
                        batch_header_decode(batches->data + at, batches->size - at, SIZE_MAX, &header) == 0;
         at += header.size) {
        struct batch_reader reader;
        struct record record;
        bool is_valid = batch_reader_init(&reader, batches->data + at, header.size, READ_BYTES) == 0;
        while (is_valid && batch_reader_next(&reader, &record) == 1)
            check_record(w, &record);
        batch_reader_close(&reader);
        w->position.offset = batch_next_offset(&header);
    }
}

static void on_fetched(struct fetch_call *call, int status)
{
    struct migration_workload *w = call->data;
    struct bytes batches = {0};
    (void)status;
    for (unsigned i = 0; i < call->chunk_count; i++) {
        bytes_append(&batches, call->chunks[i].data, call->chunks[i].size);
        slice_unref(&call->chunks[i]);
    }
    check_batches(w, &batches);
    bytes_close(&batches);
    w->reader.node = NULL;
    if (w->position.offset < w->other_end)
        return;
    if (w->next_record < w->count)
        history_fail(w->history, "the migrated topic lacks the record at offset %" PRId64,
                     w->offsets[w->next_record]);
    w->phase = DONE;
}

static void read_topic(struct migration_workload *w)
{
    if (!begin_call(w, &w->reader, draw_slot(w)))
        return;
    w->position = (struct fetch_partition){partition_for(&w->reader), LEADER_EPOCH_ANY, w->position.offset,
                                           .max_bytes = READ_BYTES};
    w->fetch =
        (struct fetch_call){.data = w, .limits = &fetch_no_limits, &w->position, 1, .max_bytes = READ_BYTES};
    service_fetch(&w->reader.session, &w->fetch, on_fetched);
}

/* ---- the workload ---- */

static bool is_due(struct migration_workload *w)
{
    return draw(w, w->has_ended ? 3 : STEPS_PER_ACTION) == 0;
}

static void advance(struct migration_workload *w)
{
    if (w->phase == CREATING)
        call_operation(w, "createTopic",
                       json_pack("{ss si s{ss ss ss}}", "name", TOPIC, "partitions", 1, "settings",
                                 MIGRATION_SETTING, "true", "retention.ms", "-1", "segment.bytes", "65536"));
    else if (w->phase == COMMITTING && find_topic_id(w))
        commit_copied_offset(w, w->group_offset);
    else if (w->phase == CUTTING_OVER)
        call_operation(w, "alterTopic",
                       json_pack("{ss s{sn}}", "topic", TOPIC, "settings", MIGRATION_SETTING));
    else if (w->phase == PRODUCING && w->has_ended && w->other_end > 0)
        w->phase++;
    else if (w->phase == COMMITTING_LATE && all_know_cutover(w))
        commit_copied_offset(w, 0);
    else if (w->phase == READING_OFFSET)
        read_offset(w);
    else if (w->phase == READING && !has_call(&w->other.caller))
        read_topic(w);
}

void migration_workload_step(struct migration_workload *w)
{
    if (w == NULL || w->phase == DONE)
        return;
    for (struct tool *t = w->tools; t < w->tools + TOOLS; t++)
        if (w->phase == COPYING && is_due(w))
            copy(w, t);
    if (w->phase <= PRODUCING && is_due(w))
        produce_other(w);
    if (!w->has_request && is_due(w))
        advance(w);
}

void migration_workload_end(struct migration_workload *w)
{
    if (w != NULL)
        w->has_ended = true;
}

bool migration_workload_is_settled(const struct migration_workload *w, char *why, size_t why_size)
{
    if (w == NULL || w->phase == DONE)
        return true;
    snprintf(why, why_size, "the migration is still in phase %d", w->phase);
    return false;
}

/* The source may start beyond 2^32, may have a gap beyond 2^31, and may end in a gap. */
static void draw_source(struct migration_workload *w)
{
    w->count = 20 + draw(w, RECORDS_MAX - 20);
    w->first_ms = env_wall_ms(w->client->env) - 3600 * 1000;
    w->offsets[0] = draw(w, 2) == 0 ? draw(w, 2) : INT64_C(5000000000);
    for (uint32_t i = 1; i <= w->count; i++)
        w->offsets[i] = w->offsets[i - 1] + 1 +
                        (draw(w, RECORDS_MAX) == 0 ? INT64_C(3000000000)
                         : draw(w, 4) == 0         ? draw(w, 50)
                                                   : 0);
    w->group_offset = w->offsets[1 + draw(w, w->count)];
}

struct migration_workload *migration_workload_create(struct sim_cluster *cluster, struct history *history)
{
    static const char *const options[] = {"request.timeout.ms", "2000", NULL};
    struct migration_workload *w = memory_zalloc(sizeof *w);
    w->cluster = cluster;
    w->history = history;
    w->client =
        client_create(cluster->sim, sim_host_create(cluster->sim, "migration"), cluster->count, options);
    if (cluster->options.is_secure)
        client_log_in(w->client, ACCOUNT_ROOT, history);
    for (struct tool *t = w->tools; t < w->tools + TOOLS; t++)
        *t = (struct tool){.workload = w, .position = -1};
    draw_source(w);
    return w;
}
