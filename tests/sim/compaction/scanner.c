/* Fetches the compacted topic and applies the isolation level; see scanner.h. */
#include "tests/sim/compaction/scanner.h"
#include "proto/marker.h"
#include "proto/util/memory.h"
#include <inttypes.h>

enum { BATCH_MAX_BYTES = 1024 * 1024, SCAN_GAP_MAX_MS = 400, PAUSE_MAX_MS = 200, SCANS_PER_SLOW_SCAN = 16 };

struct key_scanner {
    struct model_client client;
    struct key_history *history;
    bool in_flight;
    uint64_t due_ms;
    int32_t node; /* The replica to read from, or 0 for the leader. */
    int32_t partition_max_bytes;
    struct key_response response; /* The current or next one. Its scan is NULL between scans. */
    bool is_slow;

    bool is_finishing;
    unsigned unfinished_nodes;
    int64_t end_offset;
    bool is_pinned; /* True if the current scan has begun after key_scanner_finish. */
};

static int64_t wall_ms(const struct key_scanner *s)
{
    return env_wall_ms(s->client.env);
}

int32_t key_scanner_unfinished_node(const struct key_scanner *s)
{
    return s->unfinished_nodes != 0 ? (int32_t)node_of_slot((unsigned)__builtin_ctz(s->unfinished_nodes)) : 0;
}

static void choose_node(struct key_scanner *s)
{
    if (s->is_pinned)
        s->node = key_scanner_unfinished_node(s);
    else if (model_random(&s->client, 2) == 0)
        s->node = 0;
    else
        s->node = 1 + (int32_t)model_random(&s->client, s->client.options.nodes);
}

/* ---- batches ---- */

/* The processing of one response. As in the libraries, no state carries over to the next one. */
struct cursor {
    struct key_scanner *scanner;
    const struct kafka_fetch_response_partition *result;
    int32_t next_aborted;      /* The first entry of the list that has not begun yet. */
    int64_t aborting_producer; /* Its batches are skipped until its abort marker; -1 if there is none. */
};

/* Only one writer is transactional, so transactions do not overlap. */
static void begin_aborted_below(struct cursor *c, int64_t offset)
{
    for (; c->next_aborted < c->result->aborted_transactions.count; c->next_aborted++) {
        if (c->result->aborted_transactions.items[c->next_aborted].first_offset >= offset)
            return;
        c->aborting_producer = c->result->aborted_transactions.items[c->next_aborted].producer_id;
    }
}

/* Returns false if the record is out of order. */
static bool advance_to(struct key_response *response, int64_t offset)
{
    if (offset < response->to_offset)
        return false;
    bytes_append(&response->offsets, &offset, sizeof(offset));
    response->to_offset = offset + 1;
    return true;
}

/* These three functions return false if the batch is corrupt. */
static bool consume_marker(struct cursor *c, const unsigned char *data, const struct batch_header *header)
{
    struct marker marker;
    if (marker_decode(data, header->size, &marker) != 0)
        return false;
    if (!marker.commits && marker.producer_id == c->aborting_producer)
        c->aborting_producer = -1;
    return advance_to(&c->scanner->response, header->base_offset);
}

static bool consume_records(struct cursor *c, const unsigned char *data, const struct batch_header *header)
{
    struct key_scanner *s = c->scanner;
    bool is_aborted = batch_is_transactional(header) && header->producer_id == c->aborting_producer;
    struct batch_reader reader;
    struct record record;
    int rv;
    if (batch_reader_init(&reader, data, header->size, BATCH_MAX_BYTES) != 0)
        return false;
    while ((rv = batch_reader_next(&reader, &record)) > 0) {
        if (record.offset < s->response.from_offset)
            continue;
        if (!advance_to(&s->response, record.offset))
            break;
        key_history_fetched(s->history, &record, is_aborted);
    }
    batch_reader_close(&reader);
    if (batch_is_thinned(header))
        model_count(&s->client, header->record_count == 0 ? "compaction_empty_batches_read"
                                : batch_codec_of(header) == BATCH_NONE
                                    ? "compaction_thinned_batches_read"
                                    : "compaction_recompressed_batches_read");
    return rv == 0;
}

static bool consume_batch(struct cursor *c, const unsigned char *data, const struct batch_header *header)
{
    struct key_response *response = &c->scanner->response;
    begin_aborted_below(c, batch_next_offset(header));
    if (!batch_crc_ok(data, header) || batch_next_offset(header) <= response->to_offset ||
        !(batch_is_marker(header) ? consume_marker : consume_records)(c, data, header))
        return false;
    response->to_offset = batch_next_offset(header);
    return response->to_offset <= c->result->last_stable_offset;
}

/* The protocol allows the last batch to be cut off. */
static void consume(struct key_scanner *s, const struct kafka_fetch_response_partition *result)
{
    struct cursor c = {.scanner = s, .result = result, .aborting_producer = -1};
    struct batch_header header;
    for (int32_t at = 0; result->records.size - at >= BATCH_HEADER_SIZE; at += (int32_t)header.size) {
        const unsigned char *data = result->records.data + at;
        size_t left = (size_t)(result->records.size - at);
        bool is_valid = batch_header_decode(data, left, BATCH_MAX_BYTES, &header) == 0;
        if (is_valid && header.size > left)
            return;
        if (!is_valid || !consume_batch(&c, data, &header)) {
            model_fail(&s->client, "node %d returns a corrupt or misplaced batch at offset %" PRId64 " of %s",
                       s->response.node, s->response.to_offset, COMPACTED_TOPIC);
            return;
        }
    }
}

/* ---- scans ---- */

static void begin_scan(struct key_scanner *s)
{
    struct key_scan *scan = memory_zalloc(sizeof(*scan));
    scan->start_offset = s->history->deleted_offset;
    scan->start_ms = wall_ms(s);
    scan->is_final = s->is_finishing;
    s->response = (struct key_response){.scan = scan,
                                        .from_offset = scan->start_offset,
                                        .to_offset = scan->start_offset,
                                        .stable_offset = s->end_offset};
    s->is_pinned = s->is_finishing;
    s->is_slow = !s->is_pinned && model_random(&s->client, SCANS_PER_SLOW_SCAN) == 0;
    /* A small limit makes responses begin in gaps and inside of transactions. */
    s->partition_max_bytes = 1024 << model_random(&s->client, 8);
    choose_node(s);
}

static void end_scan(struct key_scanner *s)
{
    model_count(&s->client, s->node == 0 ? "compaction_scans_at_leader" : "compaction_scans_at_replica");
    s->response.scan = NULL;
    if (s->is_pinned)
        s->unfinished_nodes &= ~(1u << slot_of_node((uint32_t)s->node));
    else
        s->due_ms = model_now_ms(&s->client) + model_random(&s->client, SCAN_GAP_MAX_MS);
}

static void retry_elsewhere(struct key_scanner *s)
{
    s->due_ms = model_backoff_deadline_ms(&s->client);
    if (s->node == 0)
        model_client_refresh_metadata(&s->client);
    choose_node(s);
}

static void handle_records(struct key_scanner *s, const struct kafka_fetch_response_partition *result)
{
    struct key_response *r = &s->response;
    r->response_ms = wall_ms(s);
    if (result->last_stable_offset > r->stable_offset)
        r->stable_offset = result->last_stable_offset;
    bytes_init(&r->offsets);
    consume(s, result);
    model_trace(&s->client, "scans offsets %" PRId64 " to %" PRId64 " of %" PRId64 " on node %d",
                r->from_offset, r->to_offset, result->last_stable_offset, r->node);
    key_history_responded(s->history, r);
    bool is_stuck = r->to_offset == r->from_offset;
    r->from_offset = r->to_offset;
    if (r->to_offset >= r->stable_offset)
        end_scan(s);
    else if (is_stuck)
        retry_elsewhere(s);
    else if (model_random(&s->client, 4) == 0)
        choose_node(s);
    if (s->is_slow && r->scan != NULL)
        s->due_ms = model_now_ms(&s->client) + model_random(&s->client, PAUSE_MAX_MS);
}

static void handle_partition(struct key_scanner *s, const struct kafka_fetch_response_partition *result)
{
    model_count_error(&s->client, KAFKA_API_FETCH, result->error_code);
    switch (result->error_code) {
    case KAFKA_ERR_NONE:
        handle_records(s, result);
        break;
    case KAFKA_ERR_OFFSET_OUT_OF_RANGE:
        if (s->response.from_offset >= s->history->deleted_offset)
            model_fail(&s->client, "node %d reports offset %" PRId64 " of %s as out of range",
                       s->response.node, s->response.from_offset, COMPACTED_TOPIC);
        s->response.scan = NULL;
        break;
    case KAFKA_ERR_NOT_LEADER_OR_FOLLOWER:
    case KAFKA_ERR_REPLICA_NOT_AVAILABLE:
    case KAFKA_ERR_KAFKA_STORAGE_ERROR:
    case KAFKA_ERR_OFFSET_NOT_AVAILABLE:
    case KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION:
    case KAFKA_ERR_UNKNOWN_TOPIC_ID:
    case KAFKA_ERR_UNKNOWN_SERVER_ERROR:
        retry_elsewhere(s);
        break;
    default:
        model_fail_on_error(&s->client, KAFKA_API_FETCH, result->error_code);
        break;
    }
}

static void on_fetch(void *data, const void *response)
{
    struct key_scanner *s = data;
    const struct kafka_fetch_response *m = response;
    s->in_flight = false;
    if (m != NULL && m->responses.count == 1)
        handle_partition(s, m->responses.items[0].partitions.items);
    else
        retry_elsewhere(s);
}

/* The request states the rack of the node, so that a leader does not redirect it. */
static void fetch(struct key_scanner *s, struct model_connection *connection, int32_t node)
{
    struct kafka_fetch_request request = kafka_fetch_request_default;
    struct kafka_fetch_request_partition partition = kafka_fetch_request_partition_default;
    struct kafka_fetch_request_topic topic = {
        kafka_string_of(COMPACTED_TOPIC), s->client.topics[0].id, {&partition, 1}};
    char rack[16];
    snprintf(rack, sizeof(rack), CLUSTER_RACK_FORMAT, host_of_node((uint32_t)node));
    partition.fetch_offset = s->response.from_offset;
    partition.partition_max_bytes = s->partition_max_bytes;
    request.isolation_level = 1;
    request.rack_id = kafka_string_of(rack);
    request.topics.items = &topic;
    request.topics.count = 1;
    s->response.node = node;
    s->response.request_ms = wall_ms(s);
    s->in_flight = true;
    model_connection_send(connection, KAFKA_API_FETCH, &request, 0, on_fetch, s);
}

static void on_poll(void *data)
{
    struct key_scanner *s = data;
    if (s->in_flight || model_now_ms(&s->client) < s->due_ms)
        return;
    if (s->is_finishing && s->unfinished_nodes == 0) {
        model_client_close(&s->client);
        return;
    }
    if (s->response.scan == NULL || s->is_pinned != s->is_finishing ||
        (s->is_pinned && s->node != key_scanner_unfinished_node(s)))
        begin_scan(s);
    int32_t node = s->node != 0 ? s->node : s->client.topics[0].leaders[0].id;
    struct model_connection *connection = model_client_broker(&s->client, node);
    if (connection != NULL && s->client.topics[0].partition_count > 0)
        fetch(s, connection, node);
    else
        retry_elsewhere(s);
}

struct key_scanner *key_scanner_create(const struct model_options *client_options,
                                       struct key_history *history)
{
    struct key_scanner *s = memory_zalloc(sizeof(*s));
    s->history = history;
    model_client_init(&s->client, client_options,
                      model_profile_at((unsigned)sim_random(client_options->sim, MODEL_PROFILES)), on_poll,
                      s);
    return s;
}

void key_scanner_keep_nodes(struct key_scanner *s, unsigned nodes)
{
    s->unfinished_nodes &= nodes;
}

void key_scanner_finish(struct key_scanner *s, unsigned nodes, int64_t end_offset)
{
    s->is_finishing = true;
    s->unfinished_nodes = nodes;
    s->end_offset = end_offset;
}
