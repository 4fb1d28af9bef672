/* The operations that append to a topic and read from it. They run on the partition's leader. */
#include "node/api/operations/records.h"
#include "node/api/conversion.h"
#include "node/api/operations/topics.h"
#include "node/base/assert.h"
#include "node/config/config.h"
#include "node/selector/selector.h"
#include "node/service/data/positions.h"
#include "node/service/data/produce.h"
#include "node/service/queue_router/key_locator.h"
#include "node/service/schemas/record_search.h"
#include "proto/lost_records.h"
#include "proto/partitioner.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    READ_BYTES = 1024 * 1024,              /* A response ends with the record that exceeds this size. */
    BATCH_BYTES_MAX = 16 * 1024 * 1024,    /* Limit on a batch after decompression. */
    SELECTION_COST_MAX = 64 * 1000 * 1000, /* A response ends with the record that exceeds this cost. */
};

/* Ends a call that could not run on this node. It has had no effect, so the leader may execute it. */
static void fail_or_forward(struct api_call *call, int status, const struct route *route, const char *detail)
{
    if (status == ERR_NOT_LEADER)
        api_forward_to_leader(call, route->leader_id);
    else
        api_fail(call, status, detail);
}

/* ---- appending ---- */

static const struct field produce_fields[] = {
    NEW_RECORD_FIELDS,
    INTEGER_IN(
        "partition", OPTIONAL, 0, INT32_MAX,
        "The partition. By default the key selects it, as in Kafka's Java client, or else it is random."),
    INTEGER_IN("partition_count", OPTIONAL, 1, INT32_MAX,
               "Selects among only this many partitions, so that a retry ignores those added meanwhile."),
    {0},
};

static const struct field produced_fields[] = {
    INTEGER("partition", REQUIRED, "The partition that has stored the record."),
    INTEGER("offset", REQUIRED, "The record's position in it."),
    BOOLEAN("duplicate", OPTIONAL,
            "With an Idempotency-Key: true if an earlier request has stored the record."),
    {0},
};

static void on_produced(struct produce_call *produce, int status)
{
    struct api_call *call = produce->data;
    slice_unref(&produce->batch);
    if (status != 0) {
        fail_or_forward(call, status, &produce->partition.route, produce->error->message);
        return;
    }
    bool has_key = api_string(call, ARGUMENT_IDEMPOTENCY_KEY, NULL) != NULL;
    api_respond(call, json_pack("{sI sI so*}", "partition", (json_int_t)produce->partition.id.index, "offset",
                                (json_int_t)produce->base_offset, "duplicate",
                                has_key ? json_boolean(produce->is_duplicate) : NULL));
}

static struct slice encode_batch(const struct record *r, int64_t producer_id)
{
    const int16_t first = producer_id >= 0 ? 0 : -1;
    const struct batch_options options = {
        .producer_id = producer_id, .producer_epoch = first, .base_sequence = first};
    struct batch_builder builder;
    struct bytes encoded;
    batch_builder_init(&builder);
    bytes_init(&encoded);
    batch_builder_add(&builder, r->timestamp_ms, r->key, r->key_size, r->value, r->value_size, r->headers,
                      r->header_count);
    struct slice batch = batch_builder_finish_into(&builder, &options, &encoded) == 0
                             ? slice_copy(encoded.data, encoded.size)
                             : slice_none();
    batch_builder_close(&builder);
    bytes_close(&encoded);
    return batch;
}

/* A record on its way to a partition. */
struct appending {
    struct api_call *call;
    struct record record;
    int64_t producer_id; /* That of its idempotency key, or -1. */
    uint8_t topic_id[TOPIC_ID_SIZE];
    struct key_locate_req location;
    struct produce_call produce;
};

/* A repeated idempotency key must select the same partition. */
static uint32_t choose_partition(const struct appending *a, uint32_t count)
{
    if (a->record.key != NULL)
        return partition_for_key(a->record.key, a->record.key_size, count);
    return (uint32_t)((a->producer_id >= 0 ? (uint64_t)a->producer_id : env_random(a->call->service->env)) %
                      count);
}

/* Routing comes first, so that only the leader charges the quota. */
static void append(struct appending *a, uint32_t index)
{
    struct api_call *call = a->call;
    const struct topic_meta *topic = NULL; /* Without one, service_produce reports the reason. */
    (void)view_topic_by_id(call->session, ACL_WRITE, a->topic_id, &topic);
    const uint32_t leader = topic != NULL && index < topic->partition_count
                                ? view_live_leader(call->service, &topic->partitions[index])
                                : 0;
    /* The leader must not choose again. */
    json_object_set_new(call->arguments, "partition", json_integer(index));
    if (leader != 0 && leader != call->service->config->node_id) {
        api_forward_to_leader(call, leader);
    } else if (api_check_quota(call, QUOTA_PRODUCE)) {
        struct produce_call *produce = &a->produce;
        partition_call_init(&produce->partition, partition_id_of(a->topic_id, index));
        produce->data = call;
        produce->batch = encode_batch(&a->record, a->producer_id);
        produce->acks = ACKS_ALL;
        produce->quota_bytes = produce->batch.size;
        produce->fingerprint = a->location.rule.fingerprint;
        produce->has_job_key = a->location.rule.scope == KEY_OF_JOB;
        (void)service_produce(call->session, produce, on_produced);
    }
}

static void on_located(struct key_locate_req *location, int status, const char *text)
{
    struct appending *a = container_of(location, struct appending, location);
    api_on_cancel(a->call, NULL);
    if (status != 0)
        api_fail(a->call, status, text);
    else
        append(a, location->partition);
}

static void cancel_locating(struct api_call *call)
{
    key_locate_stop(&((struct appending *)call->state)->location);
    api_fail(call, ERR_CANCELED, NULL);
}

static void locate(struct appending *a, const struct topic_meta *topic, uint32_t index)
{
    id_digest_of_producer(a->producer_id, a->location.digest);
    a->location.spread = (uint64_t)a->producer_id;
    a->location.partition = index;
    a->location.timeout_ms = a->call->timeout_ms;
    a->location.cb = on_located;
    key_locate(a->call->service, &a->location, topic, &a->record);
    api_on_cancel(a->call, cancel_locating);
}

static void produce_record(struct api_call *call)
{
    struct appending *a = call->state = api_allocate(call, sizeof(*a));
    const char *reason = value_to_record(call, call->arguments, &a->record);
    if (reason != NULL) {
        api_fail(call, ERR_INVALID_ARGUMENT, reason);
        return;
    }
    const struct topic_meta *topic = api_find_topic(call, ACL_WRITE);
    if (topic == NULL)
        return;
    const char *key = api_string(call, ARGUMENT_IDEMPOTENCY_KEY, NULL);
    a->call = call;
    a->producer_id = key != NULL ? service_producer_id_of_key(call->session, key) : -1;
    memcpy(a->topic_id, topic->id, TOPIC_ID_SIZE);
    if (key != NULL)
        a->location.rule = key_rule_of(call->service, key_scope_of(key), &a->record);

    const int64_t given = api_integer(call, "partition", -1);
    const uint32_t count = (uint32_t)api_integer(call, "partition_count", topic->partition_count);
    const uint32_t index = given >= 0 ? (uint32_t)given : choose_partition(a, count);
    if (given >= 0 || index >= topic->partition_count ||
        !key_locate_is_needed(call->service, topic, a->location.rule))
        append(a, index);
    else if (api_check_quota(call, QUOTA_PRODUCE))
        locate(a, topic, index);
}

/* ---- fetching ---- */

static bool is_full(const struct record_fetch *r)
{
    return r->room == 0 || r->bytes >= READ_BYTES || r->cost >= SELECTION_COST_MAX || r->job.needs_more;
}

static bool is_selected(struct record_fetch *r, uint32_t partition, const struct record *record)
{
    if (!r->selects)
        return true;
    struct record_sizes sizes = record_sizes_of(record);
    uint64_t cost = record_search_cost(r->search, record);
    r->cost += cost + TEXT_PATTERN_BYTE_COST * (1 + sizes.body_bytes + sizes.other_bytes + sizes.headers);
    if (decode_job_exceeded(&r->job, cost > SELECTION_COST_MAX ? ERR_TOO_LARGE : 0))
        return false;
    bool has_key = r->key == NULL || (record->key != NULL && record->key_size == strlen(r->key) &&
                                      memcmp(record->key, r->key, record->key_size) == 0);
    return has_key && record_search_matches(r->search, partition, record, &r->cost);
}

static int add_batch(struct record_fetch *r, uint32_t partition, const unsigned char *data, size_t size,
                     json_t *records, int64_t *next_offset)
{
    struct batch_reader reader;
    struct record record;
    int rv = batch_reader_init(&reader, data, size, decode_job_limit(&r->job, BATCH_BYTES_MAX));
    if (r->job.max_bytes < BATCH_BYTES_MAX)
        (void)decode_job_exceeded(&r->job, rv);
    while (rv == 0 && !is_full(r) && (rv = batch_reader_next(&reader, &record)) > 0) {
        if (record.offset >= *next_offset && is_selected(r, partition, &record)) {
            json_array_append_new(records, value_of_record(&record));
            r->room--;
            r->bytes += value_record_bytes(&record);
        }
        if (record.offset >= *next_offset)
            *next_offset = record.offset + 1;
        rv = 0;
    }
    batch_reader_close(&reader);
    return rv;
}

/* A chunk consists of complete batches. */
static int add_chunk(struct record_fetch *r, uint32_t partition, struct slice chunk, json_t *records,
                     int64_t *next_offset)
{
    struct batch_header header;
    int rv = 0;
    for (size_t at = 0; rv == 0 && at < chunk.size && !is_full(r); at += header.size) {
        rv = batch_header_decode(chunk.data + at, chunk.size - at, chunk.size - at, &header);
        if (rv != 0)
            return rv;
        rv = add_batch(r, partition, chunk.data + at, header.size, records, next_offset);
    }
    return rv;
}

/* Converts the partition's chunks, and advances `*chunk` past them. */
static json_t *convert_partition(struct record_fetch *r, struct fetch_partition *p,
                                 const struct slice **chunk)
{
    json_t *records = json_array();
    int64_t next_offset = p->offset;
    int rv = 0;
    for (size_t size = 0; size < p->size_bytes; size += (*chunk)++->size)
        rv = rv != 0 ? rv : add_chunk(r, p->id.index, **chunk, records, &next_offset);
    if (r->job.needs_more || record_search_lacks_schemas(r->search))
        return records;
    if (rv != 0 || is_full(r))
        p->next_offset = next_offset;
    if (rv != 0 && json_array_size(records) == 0)
        p->status = rv;
    return records;
}

static void convert_partitions(void *data)
{
    struct record_fetch *r = data;
    const struct slice *chunk = r->chunks;
    for (unsigned i = 0; i < r->fetch.partition_count && !r->job.needs_more; i++)
        json_array_append_new(r->records, convert_partition(r, &r->fetch.partitions[i], &chunk));
}

static void on_converted(void *data)
{
    struct record_fetch *r = data;
    for (unsigned i = 0; i < r->fetch.chunk_count; i++)
        slice_unref(&r->chunks[i]);
    strcpy(r->warning, record_search_warning(r->search));
    record_search_destroy(r->search);
    r->done(r->fetch.data, r->records);
}

static void decompress(struct decode_job *job)
{
    struct record_fetch *r = container_of(job, struct record_fetch, job);
    const size_t room = r->room, bytes = r->bytes;
    r->cost = 0;
    if (record_search_begin(r->search, job))
        convert_partitions(r);
    if (job->needs_more || record_search_lacks_schemas(r->search)) {
        json_array_clear(r->records);
        r->room = room;
        r->bytes = bytes;
    }
}

static void on_decompressed(struct decode_job *job)
{
    struct record_fetch *r = container_of(job, struct record_fetch, job);
    const struct api_call *call = r->fetch.data;
    if (!record_search_repeat(r->search, call->session, job, decompress, on_decompressed))
        on_converted(r);
}

static void prepare_selection(const struct api_call *call, struct record_fetch *r)
{
    const char *name = api_string(call, "topic", "");
    const struct topic_meta *topic = view_visible_topic(call->session, name, strlen(name));
    int status = record_search_create(&r->search, call->session, topic, api_string(call, "filter", ""),
                                      api_string(call, "search", NULL));
    ASSERT(status == 0);
    r->key = api_string(call, "key", NULL);
}

static bool has_compressed_batch(struct slice chunk)
{
    struct batch_header header;
    for (size_t at = 0; batch_header_decode(chunk.data + at, chunk.size - at, chunk.size - at, &header) == 0;
         at += header.size)
        if (batch_codec_of(&header) != BATCH_NONE)
            return true;
    return false;
}

/* Returns false if the response would be discarded, because the user has not read its earlier ones. */
static bool may_respond(const struct session *session, size_t bytes)
{
    const struct fair_pool *responses = sessions_pool(session->sessions, POOL_HTTP_RESPONSE_BYTES);
    return bytes <= 2 * READ_BYTES ||
           (session_may_output(session, bytes) &&
            bytes <= fair_pool_room(responses, session_pool_user(session), session_is_admin(session)));
}

static void on_fetched(struct fetch_call *fetch, int status)
{
    struct api_call *call = fetch->data;
    struct record_fetch *r = call->state;
    uint64_t cost = 0;
    bool is_compressed = false;
    (void)status; /* The fetch is never canceled. */
    api_on_cancel(call, NULL);
    r->records = api_keep(call, json_array());
    r->chunks = api_allocate(call, fetch->chunk_count * sizeof(*r->chunks));
    for (unsigned i = 0; i < fetch->chunk_count; i++) {
        r->chunks[i] = fetch->chunks[i];
        cost += CONVERSION_BYTE_COST * r->chunks[i].size;
        is_compressed = is_compressed || has_compressed_batch(r->chunks[i]);
    }
    if (!may_respond(call->session, cost / CONVERSION_BYTE_COST)) {
        for (unsigned i = 0; i < fetch->chunk_count; i++)
            slice_unref(&r->chunks[i]);
        api_fail(call, ERR_OVERLOADED, session_pool_message(call->session, POOL_HTTP_RESPONSE_BYTES));
        return;
    }
    read_memory_resize(&call->memory, cost / CONVERSION_BYTE_COST + (is_compressed ? READ_BYTES : 0));
    const uint32_t owner = turn_owner_of(call->session->account);
    r->job = (struct decode_job){.max_bytes = SIZE_MAX};
    if (r->selects)
        prepare_selection(call, r);
    if (is_compressed || (r->selects && fetch->chunk_count > 0))
        decode_job_start(call->service->env, &r->job, owner, decompress, on_decompressed);
    else
        conversion_run(call->service->env, owner, cost, convert_partitions, on_converted, r);
}

static void stop_waiting(struct api_call *call)
{
    service_fetch_expire(&((struct record_fetch *)call->state)->fetch);
}

static void on_memory_taken(void *fetch)
{
    service_fetch_resume(fetch, true);
}

static bool acquire_memory(void *data)
{
    struct api_call *call = data;
    struct record_fetch *r = call->state;
    return read_memory_acquire(&call->memory, call->session, on_memory_taken, &r->fetch);
}

/* If the pass completes the fetch, on_fetched keeps the memory. */
static void release_memory(void *data)
{
    read_memory_defer_release(&((struct api_call *)data)->memory);
}

static const struct isolation committed_records = {.read_committed = true, .is_filtered = true};

void records_fetch(struct api_call *call, struct record_fetch *r)
{
    call->state = r;
    r->fetch.data = call;
    r->limits = fetch_no_limits;
    r->limits.acquire_memory = acquire_memory;
    r->limits.release_memory = release_memory;
    r->fetch.limits = &r->limits;
    r->fetch.min_bytes = 1;
    r->fetch.isolation = committed_records;
    service_fetch(call->session, &r->fetch, on_fetched);
    api_on_cancel(call, stop_waiting);
}

const char *records_explain(int status)
{
    if (status == ERR_CORRUPT)
        return LOST_RECORDS_MESSAGE;
    return status == ERR_TOO_LARGE ? "the next batch exceeds 16 MiB; read it with another protocol" : NULL;
}

/* ---- reading ---- */

static const struct field read_parameters[] = {
    TOPIC_PARAMETER,
    INTEGER_IN("partition", REQUIRED, 0, INT32_MAX, "The partition's number."),
    INTEGER_IN("offset", OPTIONAL, 0, INT64_MAX, "Start at this offset. The default is the oldest record."),
    INTEGER_IN("time_ms", OPTIONAL, 0, INT64_MAX, "Start at the first record with at least this timestamp."),
    INTEGER_IN("last", OPTIONAL, 1, INT32_MAX, "Start this many offsets before the end."),
    INTEGER_IN("limit", OPTIONAL, 1, API_PAGE_MAX, "The most records to return. The default is 100."),
    INTEGER_IN("wait_ms", OPTIONAL, 0, API_TIMEOUT_MS, "The time to wait if there is no record yet."),
    {0},
};

static const struct field read_fields[] = {
    OBJECT("records", REQUIRED | LIST, ((const struct field[]){RECORD_FIELDS, NAMED("StoredRecord")}),
           "Committed records, oldest first. There may be fewer than the limit although more follow."),
    INTEGER("next_offset", REQUIRED, "The offset for the next request."),
    INTEGER("start_offset", REQUIRED, "The offset at which the partition starts."),
    INTEGER("end_offset", REQUIRED, "The offset after the last readable record."),
    {0},
};

static void start_fetch(struct api_call *call, struct partition_id id, int64_t offset);

static void fail_out_of_range(struct api_call *call, const struct fetch_partition *p)
{
    api_fail_format(call, ERR_OFFSET_OUT_OF_RANGE,
                    "the partition starts at offset %" PRId64 " and ends at %" PRId64, p->log_start_offset,
                    p->readable_end);
}

static void on_read(struct api_call *call, json_t *records)
{
    const struct fetch_partition *p = ((struct record_fetch *)call->state)->fetch.partitions;
    if (p->status == 0)
        api_respond(call,
                    json_pack("{sO sI sI sI}", "records", json_array_get(records, 0), "next_offset",
                              (json_int_t)p->next_offset, "start_offset", (json_int_t)p->log_start_offset,
                              "end_offset", (json_int_t)p->readable_end));
    else if (p->status == ERR_OFFSET_OUT_OF_RANGE && p->offset < p->log_start_offset &&
             api_integer(call, "offset", -1) < 0)
        start_fetch(call, p->id, p->log_start_offset);
    else if (p->status == ERR_OFFSET_OUT_OF_RANGE)
        fail_out_of_range(call, p);
    else
        fail_or_forward(call, p->status, &p->route, records_explain(p->status));
}

static void start_fetch(struct api_call *call, struct partition_id id, int64_t offset)
{
    struct fetch_partition *p = api_allocate(call, sizeof(*p));
    struct record_fetch *r = api_allocate(call, sizeof(*r));
    *p = (struct fetch_partition){
        .id = id, .expected_epoch = LEADER_EPOCH_ANY, .offset = offset, .max_bytes = READ_BYTES};
    r->fetch = (struct fetch_call){.partitions = p,
                                   .partition_count = 1,
                                   .max_bytes = READ_BYTES,
                                   .max_wait_ms = (uint64_t)api_integer(call, "wait_ms", 0)};
    r->room = (size_t)api_integer(call, "limit", API_PAGE_DEFAULT);
    r->done = on_read;
    records_fetch(call, r);
}

static void on_position(struct list_offset_call *position, int status)
{
    struct api_call *call = position->data;
    if (status != 0) {
        fail_or_forward(call, status, &position->partition.route, NULL);
        return;
    }
    int64_t offset = position->offset >= 0 ? position->offset : position->end_offset;
    start_fetch(call, position->partition.id, api_integer(call, "offset", offset));
}

/* Even a read at a given offset first asks for the end. That confirms the leadership, so the read sees every
 * record that was acknowledged before it. */
static void read_records(struct api_call *call)
{
    int64_t time_ms = api_integer(call, "time_ms", -1);
    int choices =
        (api_integer(call, "offset", -1) >= 0) + (time_ms >= 0) + (api_integer(call, "last", 0) > 0);
    if (choices > 1) {
        api_fail(call, ERR_INVALID_ARGUMENT, "give only one of offset, time_ms and last");
        return;
    }
    const struct topic_meta *topic = api_find_topic(call, ACL_READ);
    if (topic == NULL || !api_check_quota(call, QUOTA_FETCH))
        return;
    struct list_offset_call *position = api_allocate(call, sizeof(*position));
    partition_call_init(&position->partition,
                        partition_id_of(topic->id, (uint32_t)api_integer(call, "partition", 0)));
    position->data = call;
    position->target_ms = time_ms >= 0 ? time_ms : choices == 0 ? POSITION_START : POSITION_END;
    position->rewind = api_integer(call, "last", 0);
    position->isolation = committed_records;
    service_list_offset(call->session, position, on_position);
}

const struct api_operation record_operations[] = {
    {"produceRecord", "POST", "/v1/topics/{topic}/records", "Append a record, and wait until a quorum has it",
     "write on the topic", .parameters = (const struct field[]){TOPIC_PARAMETER, {0}}, .body = produce_fields,
     .result = produced_fields, .status = 201, .takes_idempotency_key = true, .gate = API_GATE_PARTITION,
     .run = produce_record},
    {"readRecords", "GET", "/v1/topics/{topic}/partitions/{partition}/records",
     "Read records by offset or time", "read on the topic", .parameters = read_parameters,
     .result = read_fields, .messages = "records", .gate = API_GATE_PARTITION, .run = read_records},
    {0},
};
