#include "tests/unit/queue/move/world.h"
#include "node/cluster/metadata/commands.h"
#include "node/cluster/metadata/log/state_machine.h"

#include "node/cluster/metadata/queues/policies.h"
#include "proto/util/memory.h"
#include "tests/unit/new_metadata.h"
#include <stdio.h>
#include <stdlib.h>

enum { NODE = 1, SETTINGS_MAX = 8, SETTLE_MAX_MS = 60000 };

#define FOR_EACH_LOG(w, log) for (struct world_log *log = (w)->logs; log < (w)->logs + (w)->log_count; log++)

static uint64_t id_of(const struct world_log *log)
{
    return log->rig->leader->log.id;
}

static struct world_log *find_log(struct world *w, uint64_t log_id)
{
    FOR_EACH_LOG (w, log)
        if (id_of(log) == log_id)
            return log;
    return NULL;
}

/* ---- the network ---- */

struct frame {
    struct list node;
    uint64_t due_ms;
    Flotilla__QueueFrame *frame;
    struct slice payload;
};

static bool chance(struct world *w, unsigned percent)
{
    return prng_below(&w->prng, 100) < percent;
}

static void enqueue(struct world *w, const Flotilla__QueueFrame *frame, const struct slice *payload)
{
    uint8_t packed[256];
    struct frame *f = memory_zalloc(sizeof(*f));
    f->frame = flotilla__queue_frame__unpack(NULL, flotilla__queue_frame__pack(frame, packed), packed);
    f->payload = payload != NULL ? slice_copy(payload->data, payload->size) : slice_none();
    f->due_ms = w->now_ms + prng_below(&w->prng, w->delay_max_ms + 1);
    list_push(&w->frames, &f->node);
}

static void destroy_frame(struct frame *f)
{
    list_remove(&f->node);
    flotilla__queue_frame__free_unpacked(f->frame, NULL);
    slice_unref(&f->payload);
    free(f);
}

static void deliver_frames(struct world *w)
{
    struct list pending;
    list_move(&w->frames, &pending);
    while (!list_empty(&pending)) {
        struct frame *f = LIST_ITEM(list_first(&pending), struct frame, node);
        if (f->due_ms > w->now_ms) {
            list_remove(&f->node);
            list_push(&w->frames, &f->node);
            continue;
        }
        struct world_log *log = find_log(w, f->frame->log_id);
        if (!log->has_no_leader && !metadata_queue_log_was_deleted(w->metadata, id_of(log)))
            queue_engine_receive(log->rig->leader->engine, (struct queue_peer){NODE, 1}, f->frame,
                                 &f->payload);
        destroy_frame(f);
    }
}

/* ---- the host ---- */

static struct world *world_of(void *rig)
{
    return ((struct world_log *)((struct rig *)rig)->data)->world;
}

static void runtime_send(void *rig, struct queue_peer to, const Flotilla__QueueFrame *frame,
                         const struct slice *payload, unsigned payload_count)
{
    struct world *w = world_of(rig);
    bool is_move = frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_MOVE;
    if (to.node_id == RIG_ROUTER_NODE) {
        rig_record_frame(rig, to, frame, payload, payload_count);
        return;
    }
    w->move_frames += is_move;
    if (chance(w, w->loss_percent) || (w->loses_responses && !is_move))
        return;
    enqueue(w, frame, is_move ? payload : NULL);
    if (chance(w, w->repeat_percent))
        enqueue(w, frame, is_move ? payload : NULL);
}

static void runtime_each_queue(void *rig, uint64_t log_id,
                               void (*each)(void *each_data, const struct queue_meta *q, uint32_t partitions),
                               void *each_data)
{
    const struct world *w = world_of(rig);
    for (uint64_t id = 1; id <= w->changes; id++) {
        const struct queue_meta *q = metadata_queue_by_id(w->metadata, id);
        uint32_t count = q != NULL ? queue_partition_count(w->metadata, q) : 0;
        for (uint32_t i = 0; i < count; i++)
            if (queue_log_id(w->metadata, q, i) == log_id)
                each(each_data, q, count);
        if (q != NULL && q->inbox != NULL && queue_input_log_id(w->metadata, q, 0) == log_id)
            each(each_data, q, count);
    }
}

static bool runtime_queue_was_deleted(void *rig, uint64_t queue_id)
{
    return metadata_queue_was_deleted(world_of(rig)->metadata, queue_id);
}

static struct queue_log_leader runtime_leader(void *rig, uint64_t log_id)
{
    const struct world_log *log = find_log(world_of(rig), log_id);
    if (log == NULL)
        return (struct queue_log_leader){0};
    return (struct queue_log_leader){log->has_no_leader ? 0 : NODE, log->rig->term};
}

static void runtime_create_dead_letter_queue(void *rig, uint64_t queue_id)
{
    (void)queue_id;
    world_of(rig)->dead_letter_queue_requests++;
}

static void runtime_create_inbox(void *rig, uint64_t queue_id)
{
    world_of(rig)->requested_inbox = queue_id;
}

static void runtime_create_keeper(void *rig, uint64_t queue_id)
{
    world_of(rig)->requested_keeper = queue_id;
}

static void runtime_declined(void *rig, uint64_t queue_id, const char *reason)
{
    world_of(rig)->declines += reason != NULL;
    world_of(rig)->estimates += reason == NULL;
    world_of(rig)->last_decliner = queue_id;
}

static int runtime_admit_move(void *rig, uint64_t log_id, size_t size)
{
    (void)size;
    return log_id == world_of(rig)->log_over_quota ? ERR_STORAGE_QUOTA_EXCEEDED : 0;
}

static void add_log(struct world *w, uint64_t id, uint32_t partition, bool is_private)
{
    assert_true(w->log_count < WORLD_LOGS_MAX);
    struct rig *r = rig_start_seeded(NULL, prng_next(&w->prng));
    struct world_log *log = r->data = &w->logs[w->log_count++];
    *log = (struct world_log){.world = w, .rig = r, .own_metadata = r->metadata};
    r->metadata = w->metadata;
    r->runtime.send = runtime_send;
    r->runtime.each_queue = runtime_each_queue;
    r->runtime.queue_was_deleted = runtime_queue_was_deleted;
    r->runtime.leader = runtime_leader;
    r->runtime.create_dead_letter_queue = runtime_create_dead_letter_queue;
    r->runtime.admit_move = runtime_admit_move;
    r->runtime.declined = runtime_declined;
    r->runtime.create_keeper = runtime_create_keeper;
    r->runtime.create_inbox = runtime_create_inbox;
    for (unsigned i = 0; i < RIG_REPLICAS; i++) {
        r->replicas[i].log.id = id;
        r->replicas[i].log.partition = partition;
        r->replicas[i].log.is_private = is_private;
    }
}

/* ---- definitions ---- */

static void apply(struct world *w, const Flotilla__MetadataEntry *entry)
{
    uint8_t packed[2048];
    assert_true(flotilla__metadata_entry__get_packed_size(entry) <= sizeof(packed));
    assert_int_equal(metadata_apply(w->metadata, packed, flotilla__metadata_entry__pack(entry, packed)), 0);
}

#define RECORD(type, name, ...)    PROTOBUF(Flotilla__##type, flotilla__##name##__descriptor, __VA_ARGS__)
#define COMMAND(NAME, name, value) METADATA_ENTRY(METADATA_COMMAND(NAME, .name = value))
#define CHANGE(NAME, name, value)  METADATA_COMMAND(NAME, .name = value)

static void change(struct world *w, Flotilla__MetadataCommand *one)
{
    Flotilla__CommandBatch batch = RECORD(CommandBatch, command_batch, .sender = 1, .sequence = ++w->changes,
                                          .commands = &one, .n_commands = 1);
    apply(w, METADATA_BATCH_ENTRY(&batch));
    assert_int_equal(metadata_queue_receipt(w->metadata, 1)->errors[0], 0);
}

static void report_definitions(struct world *w)
{
    if (w->omits_engines)
        return;
    FOR_EACH_LOG (w, log)
        for (unsigned i = 0; i < RIG_REPLICAS; i++)
            queue_engine_definitions_changed(log->rig->replicas[i].engine);
    world_run(w, 1);
}

struct topic {
    Flotilla__TopicRecord record;
    Flotilla__PartitionRecord partitions[WORLD_LOGS_MAX], *pointers[WORLD_LOGS_MAX];
    uint8_t id[TOPIC_ID_SIZE];
    uint32_t replica;
};

static void place_topic(struct world *w, struct topic *t, uint32_t partitions, bool is_private)
{
    *t = (struct topic){
        .record = FLOTILLA__TOPIC_RECORD__INIT, .id = {(uint8_t)(w->log_count + 1)}, .replica = NODE};
    t->record.id = (ProtobufCBinaryData){TOPIC_ID_SIZE, t->id};
    t->record.partitions = t->pointers;
    t->record.n_partitions = partitions;
    for (uint32_t i = 0; i < partitions; i++) {
        t->partitions[i] = RECORD(PartitionRecord, partition_record, .index = i,
                                  .raft_group_id = metadata_next_group_id(w->metadata) + i,
                                  .replicas = &t->replica, .n_replicas = 1);
        t->pointers[i] = &t->partitions[i];
        add_log(w, t->partitions[i].raft_group_id, i, is_private);
    }
}

void world_create_topic(struct world *w, const char *name)
{
    struct topic topic;
    place_topic(w, &topic, 1, false);
    topic.record.name = (char *)name;
    apply(w, COMMAND(CREATE_TOPIC, create_topic, &RECORD(CreateTopic, create_topic, .topic = &topic.record)));
}

struct setting_list {
    char text[256];
    Flotilla__QueueSettingRecord records[SETTINGS_MAX], *pointers[SETTINGS_MAX];
    size_t count;
};

static void split_settings(struct setting_list *s, const char *text)
{
    char *rest;
    s->count = 0;
    snprintf(s->text, sizeof(s->text), "%s", text);
    for (char *item = strtok_r(s->text, ";", &rest); item != NULL; item = strtok_r(NULL, ";", &rest)) {
        char *name = strsep(&item, "=");
        s->records[s->count] =
            RECORD(QueueSettingRecord, queue_setting_record, .name = name + (name[0] == '!'), .value = item,
                   .is_chosen = name[0] == '!');
        s->pointers[s->count] = &s->records[s->count];
        s->count++;
    }
}

void world_create_queue(struct world *w, const char *name, const char *settings)
{
    struct setting_list set;
    split_settings(&set, settings);
    bool is_transient = strncmp(name, "tmp", 3) == 0;
    Flotilla__QueueRecord queue = RECORD(
        QueueRecord, queue_record, .vhost = VHOST_DEFAULT, .name = (char *)name, .settings = set.pointers,
        .n_settings = set.count, .owner_node_id = is_transient, .owner_boot = is_transient);
    if (w->user != NULL)
        queue.user = (char *)w->user;
    Flotilla__CreateQueue create = RECORD(CreateQueue, create_queue, .queue = &queue);
    struct topic topic;
    if (!is_transient && strstr(settings, "topic=") == NULL) {
        const char *partitions = strstr(settings, "partitions=");
        place_topic(w, &topic, partitions != NULL ? (uint32_t)atoi(strchr(partitions, '=') + 1) : 1, true);
        create.topic = &topic.record;
    }
    change(w, CHANGE(CREATE_QUEUE, create_queue, &create));
    if (is_transient && !w->omits_engines)
        add_log(w, world_queue_id(w, name) | QUEUE_LOG_TRANSIENT, 0, true);
    report_definitions(w);
}

void world_create_inbox(struct world *w, const char *queue)
{
    struct topic topic;
    assert_int_equal(w->requested_inbox, world_queue_id(w, queue));
    place_topic(w, &topic, 1, true);
    change(w, CHANGE(CREATE_QUEUE, create_queue,
                     &RECORD(CreateQueue, create_queue, .topic = &topic.record,
                             .inbox_of = w->requested_inbox)));
    report_definitions(w);
}

uint64_t world_queue_id(const struct world *w, const char *queue)
{
    const struct queue_meta *q = metadata_queue(w->metadata, VHOST_DEFAULT, queue);
    assert_non_null(q);
    return q->id;
}

void world_alter_queue(struct world *w, const char *name, const char *settings)
{
    struct setting_list set;
    split_settings(&set, settings);
    Flotilla__AlterQueue alter = RECORD(AlterQueue, alter_queue, .id = world_queue_id(w, name),
                                        .settings = set.pointers, .n_settings = set.count);
    change(w, CHANGE(ALTER_QUEUE, alter_queue, &alter));
    report_definitions(w);
}

void world_put_policy(struct world *w, const char *pattern, const char *settings)
{
    struct setting_list set;
    split_settings(&set, settings);
    Flotilla__PolicyRecord policy =
        RECORD(PolicyRecord, policy_record, .vhost = VHOST_DEFAULT, .name = (char *)pattern,
               .pattern = (char *)pattern, .targets = POLICY_QUEUES, .settings = set.pointers,
               .n_settings = set.count);
    change(w, CHANGE(PUT_POLICY, put_policy, &policy));
    report_definitions(w);
}

void world_delete_queue(struct world *w, const char *name)
{
    change(w, CHANGE(DELETE_QUEUE, delete_queue, world_queue_id(w, name)));
    report_definitions(w);
}

void world_unbind(struct world *w, const char *exchange, const char *queue, const char *routing_key)
{
    Flotilla__BindingRecord binding =
        RECORD(BindingRecord, binding_record, .vhost = VHOST_DEFAULT, .source = (char *)exchange,
               .destination = (char *)queue, .routing_key = (char *)routing_key);
    change(w, CHANGE(REMOVE_BINDING, remove_binding, &binding));
}

void world_bind(struct world *w, const char *exchange, const char *queue, const char *routing_key)
{
    world_bind_with(w, exchange, queue, routing_key, "");
}

void world_bind_with(struct world *w, const char *exchange, const char *queue, const char *routing_key,
                     const char *arguments)
{
    struct setting_list set;
    Flotilla__BindingArgument records[SETTINGS_MAX], *pointers[SETTINGS_MAX];
    split_settings(&set, arguments);
    for (size_t i = 0; i < set.count; i++) {
        char *name = set.records[i].name, *value = set.records[i].value;
        records[i] = RECORD(BindingArgument, binding_argument, .name = {strlen(name), (uint8_t *)name},
                            .has_value = value != NULL,
                            .value = {value != NULL ? strlen(value) : 0, (uint8_t *)value});
        pointers[i] = &records[i];
    }
    Flotilla__BindingRecord binding =
        RECORD(BindingRecord, binding_record, .vhost = VHOST_DEFAULT, .source = (char *)exchange,
               .destination = (char *)queue, .routing_key = (char *)routing_key, .arguments = pointers,
               .n_arguments = set.count, .creator = w->creator);
    change(w, CHANGE(ADD_BINDING, add_binding, &binding));
}

/* ---- the life cycle ---- */

struct world *world_start(uint64_t seed)
{
    struct world *w = memory_zalloc(sizeof(*w));
    w->metadata = new_metadata();
    prng_init(&w->prng, seed);
    list_init(&w->frames);
    Flotilla__NodeRecord node = RECORD(NodeRecord, node_record, .id = NODE, .peer_address = "node:1");
    apply(w, COMMAND(REGISTER_NODE, register_node, &RECORD(RegisterNode, register_node, .node = &node)));
    return w;
}

static void take_snapshot(const struct rig_replica *replica, struct bytes *out)
{
    bytes_clear(out);
    replica->log.listener->snapshot(replica->log.listener_data, out);
}

static void check_snapshots(const struct rig *r)
{
    struct bytes first = {0}, other = {0};
    take_snapshot(&r->replicas[0], &first);
    for (unsigned i = 1; i < RIG_REPLICAS; i++) {
        take_snapshot(&r->replicas[i], &other);
        assert_int_equal(other.size, first.size);
        if (first.size > 0)
            assert_memory_equal(other.data, first.data, first.size);
    }
    bytes_close(&first);
    bytes_close(&other);
}

void world_stop(struct world *w)
{
    FOR_EACH_LOG (w, log) {
        check_snapshots(log->rig);
        log->rig->metadata = log->own_metadata;
        rig_stop(log->rig);
    }
    while (!list_empty(&w->frames))
        destroy_frame(LIST_ITEM(list_first(&w->frames), struct frame, node));
    metadata_destroy(w->metadata);
    bytes_close(&w->text);
    free(w);
}

void world_run(struct world *w, uint64_t duration_ms)
{
    for (uint64_t i = 0; i < duration_ms; i++, w->now_ms++) {
        deliver_frames(w);
        FOR_EACH_LOG (w, log)
            rig_run(log->rig, 1);
    }
}

static bool is_moving(const struct rig *r)
{
    struct queue_engine_probe probe = queue_engine_probe(r->leader->engine);
    for (size_t i = 0; i < probe.committed->queues.count; i++)
        if (((const struct queue_state *)probe.committed->queues.items[i])->open.messages_in[MESSAGE_MOVING] >
            0)
            return true;
    return probe.ahead != NULL && !probe.is_at_rest;
}

void world_settle(struct world *w)
{
    for (uint64_t deadline_ms = w->now_ms + SETTLE_MAX_MS; w->now_ms < deadline_ms;) {
        world_run(w, 5);
        bool is_settled = true;
        FOR_EACH_LOG (w, log)
            is_settled &= !is_moving(log->rig);
        if (is_settled)
            return;
    }
    fail_msg("messages are still moving");
}

/* ---- messages ---- */

struct world_log *world_log(struct world *w, const char *queue, uint32_t partition)
{
    const struct queue_meta *q = metadata_queue_by_id(w->metadata, world_queue_id(w, queue));
    return find_log(w, queue_log_id(w->metadata, q, partition));
}

struct rig *world_rig(struct world *w, const char *queue)
{
    struct rig *r = world_log(w, queue, 0)->rig;
    r->queue_id = world_queue_id(w, queue);
    return r;
}

void world_publish(struct world *w, const char *queue, unsigned first, unsigned count, bool has_keys)
{
    struct rig *r = world_rig(w, queue);
    for (unsigned i = 0; i < count; i++) {
        char id[16];
        snprintf(id, sizeof(id), "%u", first + i);
        rig_stage(r, MESSAGE(.id = id, .key = has_keys ? id : NULL, .body_size = 10));
        if (i % 500 == 499 || i + 1 == count)
            rig_publish_staged(r);
    }
    world_run(w, 1);
}

void world_reject(struct world *w, const char *queue, const char *error)
{
    struct rig *r = world_rig(w, queue);
    bytes_clear(&r->deliveries);
    rig_consume(r, 1, 100);
    world_run(w, 2);
    rig_cancel(r, 1);
    assert_true(r->deliveries.size > 0);
    for (size_t at = 0; at < r->deliveries.size; at += sizeof(struct rig_delivery)) {
        const struct rig_delivery *d = (const struct rig_delivery *)(r->deliveries.data + at);
        rig_settle_with(r, 1, LEASES(d->offset, 1, d->delivery),
                        SETTLEMENT(.outcome = OUTCOME_DEAD, .error = (char *)error), true);
    }
    bytes_clear(&r->deliveries);
    rig_detach(r, 1);
    world_run(w, 1);
}

uint64_t world_redrive(struct world *w, const char *from, const char *to)
{
    struct rig *r = world_rig(w, from);
    uint64_t count = 0;
    for (int64_t offset = 0, end = 0; offset == 0 || offset < end;) {
        const Flotilla__QueueResult *result =
            rig_scan(r, SCAN(REDRIVE, .from_offset = offset, .end_offset = end, .max_messages = 1000,
                             .target_queue_id = world_queue_id(w, to)));
        assert_int_equal(result->error, 0);
        count += result->count;
        offset = result->next_offset;
        end = result->end_offset;
        assert_true(end > 0);
    }
    return count;
}

uint64_t world_moving(struct world *w, const char *queue)
{
    return rig_committed_state(world_rig(w, queue))->open.messages_in[MESSAGE_MOVING];
}

void world_each_record(const struct world_log *log, void (*each)(void *data, const struct record *record),
                       void *data)
{
    for (const struct rig_entry *e = log->rig->entries; e < log->rig->entries + log->rig->committed; e++) {
        if (e->kind != RIG_BATCH)
            continue;
        struct batch_reader reader;
        struct record record;
        assert_int_equal(batch_reader_init(&reader, e->bytes.data, e->bytes.size, BATCH_MAX_SIZE), 0);
        while (batch_reader_next(&reader, &record) == 1)
            each(data, &record);
        batch_reader_close(&reader);
    }
}

static void collect_id(void *ids, const struct record *record)
{
    int64_t id;
    assert_true(message_header_number(message_header(record, HEADER_MESSAGE_ID), &id));
    bytes_append(ids, &id, sizeof(id));
}

const char *world_ids(struct world *w, const char *queue)
{
    struct bytes collected = {0};
    world_each_record(world_log(w, queue, 0), collect_id, &collected);
    const int64_t *ids = (const int64_t *)collected.data;
    bytes_clear(&w->text);
    for (size_t i = 0, count = collected.size / sizeof(*ids); i < count; i++) {
        long long first = ids[i];
        while (i + 1 < count && ids[i + 1] == ids[i] + 1)
            i++;
        char text[48];
        int size =
            snprintf(text, sizeof(text), ids[i] > first ? " %lld-%lld" : " %lld", first, (long long)ids[i]);
        bytes_append(&w->text, text, (size_t)size);
    }
    bytes_close(&collected);
    bytes_put_u8(&w->text, 0);
    return (const char *)w->text.data + (w->text.size > 1);
}

struct header_query {
    const char *name;
    struct bytes *values;
};

static void collect_header(void *data, const struct record *record)
{
    struct header_query *query = data;
    bytes_clear(query->values);
    for (size_t i = 0; i < record->header_count; i++) {
        if (message_header_has_name(&record->headers[i], query->name)) {
            bytes_append(query->values, record->headers[i].value, record->headers[i].value_size);
            bytes_put_u8(query->values, '|');
        }
    }
}

const char *world_last_header(struct world *w, const char *queue, const char *name)
{
    bytes_clear(&w->text);
    world_each_record(world_log(w, queue, 0), collect_header, &(struct header_query){name, &w->text});
    if (w->text.size == 0)
        return NULL;
    w->text.data[w->text.size - 1] = 0;
    return (const char *)w->text.data;
}

size_t world_snapshot_size(struct world *w, const char *queue)
{
    take_snapshot(world_rig(w, queue)->leader, &w->text);
    return w->text.size;
}
