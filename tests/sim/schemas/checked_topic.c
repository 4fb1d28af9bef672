/* Version N of the subject is an Avro enum with N symbols, and a payload is the position of a symbol. The key
 * of a record tells the reader whether its batch may be stored. */
#include "node/service/admin/admin.h"
#include "node/service/data/fetch.h"
#include "node/service/data/produce.h"
#include "node/service/schemas/registry.h"
#include "proto/util/memory.h"
#include "tests/sim/queues/sessions.h"
#include "tests/sim/schemas/checked_producer.h"
#include "tests/sim/schemas/checked_topic.h"
#include <stdio.h>

#define TOPIC "checked-topic"

enum {
    VERSIONS = 60,
    PRODUCERS = 3 * CLUSTER_MAX_HOSTS,
    RECORDS = 4,
    STEPS_PER_BURST = 50,
    READ_BYTES = 1 << 20
};

struct caller {
    struct sim_node *node; /* NULL if there is no call. */
    unsigned incarnation;
    struct session session;
};

struct producer {
    struct caller caller;
    struct produce_call call;
    uint32_t invalid_index; /* RECORDS or more if the batch is valid. */
};

struct checked_topic {
    struct sim_cluster *cluster;
    struct history *history;
    bool checks_payloads, exists;

    struct caller admin;
    struct admin_req creation;
    char schema[64 + 8 * VERSIONS];
    int32_t ids[1 + VERSIONS];
    unsigned latest, latest_sent; /* Acknowledged versions. */

    struct producer producers[PRODUCERS];
    struct checked_producer *library; /* NULL until the subject has a version. */

    struct caller reader;
    struct fetch_call fetch;
    struct fetch_partition position;
    bool has_read_all;
    struct registry_call registry;
};

static unsigned draw(struct checked_topic *t, unsigned limit)
{
    return (unsigned)sim_random(t->cluster->sim, limit);
}

static bool has_call(const struct caller *c)
{
    return c->node != NULL && c->node->node != NULL && c->node->incarnation == c->incarnation;
}

static bool begin_call(struct checked_topic *t, struct caller *c, unsigned node)
{
    struct sim_node *n = cluster_draw_core(&t->cluster->nodes[node % t->cluster->count]);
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

/* ---- the topic and its subject ---- */

static void on_created(struct admin_req *req, int status)
{
    struct checked_topic *t = container_of(req, struct checked_topic, creation);
    t->exists = status == 0 || status == ERR_TOPIC_EXISTS;
    t->admin.node = NULL;
}

static void create_topic(struct checked_topic *t)
{
    static const struct topic_config_entry levels[] = {
        {.name = "value.schema.validation", .value = "id"},
        {.name = "value.schema.validation", .value = "payload"}};
    const struct topic_spec spec = {TOPIC, 1, .config = &levels[t->checks_payloads], .config_count = 1};
    t->creation = (struct admin_req){0};
    admin_create_topic(&t->admin.session, &t->creation, &spec, on_created);
}

static void on_registered(struct registry_call *req, const struct registry_result *result)
{
    struct checked_topic *t = req->data;
    if (result->status == 0)
        t->ids[++t->latest] = result->entries[0].id;
    t->admin.node = NULL;
}

static void register_version(struct checked_topic *t)
{
    char *at = stpcpy(t->schema, "{\"type\":\"enum\",\"name\":\"checked\",\"symbols\":[");
    for (unsigned i = 0; i <= t->latest; i++)
        at += sprintf(at, "\"s%u\",", i);
    strcpy(at - 1, "]}");
    const struct registry_request request = {REGISTRY_REGISTER, TOPIC "-value",
                                             .schema = {.text = t->schema, .size = strlen(t->schema)}};
    t->registry = (struct registry_call){.data = t};
    registry_submit(&t->admin.session, &t->registry, &request, on_registered);
}

/* ---- producing ---- */

static struct slice build_batch(struct checked_topic *t, uint32_t invalid_index)
{
    struct batch_builder builder;
    struct bytes value = {0}, out = {0};
    batch_builder_init(&builder);
    for (uint32_t i = 0; i < RECORDS; i++) {
        unsigned version = draw(t, 2) == 0 ? t->latest : 1 + draw(t, t->latest);
        bool has_bad_payload = i == invalid_index && t->checks_payloads && draw(t, 2) == 0;
        bytes_clear(&value);
        schema_prefix_append(&value, i == invalid_index && !has_bad_payload ? INT32_MAX : t->ids[version]);
        bytes_put_u8(&value, (uint8_t)zigzag_encode(has_bad_payload ? version : version - 1));
        batch_builder_add(&builder, BATCH_NO_TIMESTAMP, invalid_index < RECORDS ? "-" : "+", 1, value.data,
                          value.size, NULL, 0);
    }
    const struct batch_options options = {draw(t, 2) == 0 ? BATCH_NONE : BATCH_LZ4, .producer_id = -1,
                                          .producer_epoch = -1, .base_sequence = -1};
    batch_builder_finish_into(&builder, &options, &out);
    struct slice batch = slice_copy(out.data, out.size);
    batch_builder_close(&builder);
    bytes_close(&value);
    bytes_close(&out);
    return batch;
}

static void on_produced(struct produce_call *call, int status)
{
    struct checked_topic *t = call->data;
    struct producer *p = container_of(call, struct producer, call);
    if (status == 0 && p->invalid_index < RECORDS)
        history_fail(t->history, "node %u accepted a batch that violates the contract", p->caller.node->id);
    for (size_t i = 0; i < call->record_error_count; i++)
        if (call->record_errors[i].index != p->invalid_index)
            history_fail(t->history, "node %u rejected a valid record: %s", p->caller.node->id,
                         call->record_errors[i].message);
    counters_add(t->cluster->counters, "contract_batches_rejected", status == ERR_CONTRACT_VIOLATED);
    slice_unref(&call->batch);
    p->caller.node = NULL;
}

/* Sends several batches to each node, whether it is the leader or not. */
static void produce_burst(struct checked_topic *t)
{
    t->latest_sent = t->latest;
    for (unsigned i = 0; i < 3 * t->cluster->count; i++) {
        struct producer *p = &t->producers[i];
        if (!begin_call(t, &p->caller, i))
            continue;
        p->invalid_index = draw(t, 3 * RECORDS);
        p->call =
            (struct produce_call){.data = t, .batch = build_batch(t, p->invalid_index), .acks = ACKS_ALL};
        partition_call_init(&p->call.partition, partition_for(&p->caller));
        p->call.partition.may_wait = false; /* No connection would cancel the wait when the node stops. */
        service_produce(&p->caller.session, &p->call, on_produced);
    }
}

/* ---- reading ---- */

static void check_stored(struct checked_topic *t, const struct bytes *batches)
{
    struct batch_header header;
    for (size_t at = 0; at < batches->size &&
                        batch_header_decode(batches->data + at, batches->size - at, SIZE_MAX, &header) == 0;
         at += header.size) {
        struct batch_reader reader;
        struct record record;
        bool is_valid = batch_reader_init(&reader, batches->data + at, header.size, READ_BYTES) == 0;
        while (is_valid && batch_reader_next(&reader, &record) == 1) {
            is_valid = memcmp(record.key, "+", 1) == 0;
            checked_producer_read(t->library, &record);
        }
        if (!is_valid)
            history_fail(t->history, "the batch at offset %lld violates the contract",
                         (long long)header.base_offset);
        batch_reader_close(&reader);
        t->position.offset = batch_next_offset(&header);
        counters_add(t->cluster->counters, "contract_batches_read", 1);
    }
}

static void on_fetched(struct fetch_call *call, int status)
{
    struct checked_topic *t = call->data;
    struct fetch_partition *p = &t->position;
    struct bytes batches = {0};
    for (unsigned i = 0; i < call->chunk_count; i++) {
        bytes_append(&batches, call->chunks[i].data, call->chunks[i].size);
        slice_unref(&call->chunks[i]);
    }
    check_stored(t, &batches);
    bytes_close(&batches);
    if (p->offset < p->log_start_offset)
        p->offset = p->log_start_offset;
    t->has_read_all = status == 0 && p->status == 0 && p->offset >= p->high_watermark;
    if (t->has_read_all && t->library != NULL)
        checked_producer_audit(t->library, p->log_start_offset);
    t->reader.node = NULL;
}

static void read_topic(struct checked_topic *t)
{
    if (!begin_call(t, &t->reader, draw(t, t->cluster->count)))
        return;
    t->position = (struct fetch_partition){partition_for(&t->reader), LEADER_EPOCH_ANY, t->position.offset,
                                           .max_bytes = READ_BYTES};
    t->fetch =
        (struct fetch_call){.data = t, .limits = &fetch_no_limits, &t->position, 1, .max_bytes = READ_BYTES};
    service_fetch(&t->reader.session, &t->fetch, on_fetched);
}

/* ---- the workload ---- */

static bool is_writing(const struct checked_topic *t)
{
    for (unsigned i = 0; i < PRODUCERS; i++)
        if (has_call(&t->producers[i].caller))
            return true;
    return has_call(&t->admin);
}

void checked_topic_step(struct checked_topic *t, bool has_ended)
{
    if (has_ended) {
        bool has_all_reports = t->library == NULL || checked_producer_finish(t->library);
        if (t->exists && has_all_reports && !t->has_read_all && !is_writing(t))
            read_topic(t);
        return;
    }
    if (t->latest > 0 && t->library == NULL)
        t->library = checked_producer_create(t->cluster, t->history, TOPIC, t->ids[1]);
    if (t->latest > t->latest_sent || (t->latest > 0 && draw(t, STEPS_PER_BURST) == 0))
        produce_burst(t);
    if (t->latest == VERSIONS || draw(t, STEPS_PER_BURST) != 0 ||
        !begin_call(t, &t->admin, draw(t, t->cluster->count)))
        return;
    if (t->exists)
        register_version(t);
    else
        create_topic(t);
}

bool checked_topic_is_settled(const struct checked_topic *t)
{
    return t->exists ? t->has_read_all : !is_writing(t);
}

struct checked_topic *checked_topic_create(struct sim_cluster *cluster, struct history *history)
{
    struct checked_topic *t = memory_zalloc(sizeof *t);
    t->cluster = cluster;
    t->history = history;
    t->checks_payloads = draw(t, 3) != 0;
    return t;
}
