/* Handles Fetch. Fetch sessions (KIP-227) are not implemented: every response has session id 0, which makes
 * the client send full requests. */
#include "node/service/data/fetch.h"
#include "node/frontend/kafka/data/leader_hints.h"
#include "node/frontend/kafka/data/partitions.h"
#include "node/frontend/kafka/dispatch.h"
#include "proto/error.h"

enum {
    WAIT_MAX_MS = 10 * 60 * 1000,
    OLDEST_WITH_HINTS = 12,
    OLDEST_WITH_IDS = 13,
    SESSION_EPOCH_INITIAL = 0,
    SESSION_EPOCH_FINAL = -1,
};

struct kafka_fetch {
    struct fetch_call call;
    struct kafka_fetch_response response;
    struct fetch_partition partitions[];
};

/* ---- the response ---- */

static int16_t fetch_error(const struct request *r, const struct fetch_partition *p)
{
    if (p->status == ERR_UNKNOWN_TOPIC && r->version >= OLDEST_WITH_IDS)
        return KAFKA_ERR_UNKNOWN_TOPIC_ID;
    int16_t error = kafka_partition_error(p->status, &p->route, p->expected_epoch);
    /* Java's consumer treats LEADER_NOT_AVAILABLE in a fetch as fatal. */
    return error == KAFKA_ERR_LEADER_NOT_AVAILABLE ? KAFKA_ERR_NOT_LEADER_OR_FOLLOWER : error;
}

static void encode_partition(struct request *r, const struct fetch_partition *result,
                             struct kafka_fetch_response_partition *p)
{
    p->partition_index = (int32_t)result->id.index;
    p->error_code = fetch_error(r, result);
    p->high_watermark = result->high_watermark;
    p->last_stable_offset = result->high_watermark;
    p->log_start_offset = result->log_start_offset;
    p->records = (struct kafka_bytes){NULL, (int32_t)result->size_bytes};
    p->aborted_transactions.count = KAFKA_NULL;
}

static void encode_partitions(struct request *r, struct kafka_fetch *fetch)
{
    const struct fetch_partition *result = fetch->partitions;
    struct leader_hints hints;
    leader_hints_init(&hints, r);
    for (int32_t i = 0; i < fetch->response.responses.count; i++) {
        struct kafka_fetch_response_topic *t = &fetch->response.responses.items[i];
        for (int32_t k = 0; k < t->partitions.count; k++, result++) {
            encode_partition(r, result, &t->partitions.items[k]);
            if (r->version >= OLDEST_WITH_HINTS)
                LEADER_HINTS_SET(&hints, &t->partitions.items[k], fetch_response_current_leader,
                                 &result->route);
        }
    }
    LEADER_HINTS_FILL_NODES(&hints, &fetch->response, fetch_response_node_endpoint);
}

static void on_fetched(struct fetch_call *call, int status)
{
    struct request *r = call->data;
    struct kafka_fetch *fetch = r->state;
    if (status == ERR_CANCELED) {
        kafka_finish_silently(r);
        return;
    }
    kafka_connection_mute(kafka_connection_of(r->connection), call->throttle_ms);
    fetch->response.throttle_time_ms = (int32_t)call->throttle_ms;
    encode_partitions(r, fetch);
    histogram_record(&kafka_frontend(r->server)->fetch_ns, env_clock_ns(r->server->env) - r->started_ns);
    kafka_respond_with_records(r, &fetch->response, call->chunks, call->chunk_count);
}

/* Allocates the response before the fetch waits, so that its memory is counted. Returns false if the arena is
 * full. */
static bool allocate_response(struct request *r, struct kafka_fetch_response *response)
{
    const struct kafka_fetch_request *m = r->message;
    size_t decoded_bytes = r->arena.allocated_bytes;
    *response = kafka_fetch_response_default;
    response->responses.items = KAFKA_NEW(&r->arena, fetch_response_topic, (size_t)m->topics.count);
    if (response->responses.items == NULL)
        return false;
    response->responses.count = m->topics.count;
    for (int32_t i = 0; i < m->topics.count; i++) {
        const struct kafka_fetch_request_topic *requested = &m->topics.items[i];
        struct kafka_fetch_response_topic *t = &response->responses.items[i];
        t->topic = requested->topic;
        t->topic_id = requested->topic_id;
        t->partitions.items =
            KAFKA_NEW(&r->arena, fetch_response_partition, (size_t)requested->partitions.count);
        if (t->partitions.items == NULL)
            return false;
        t->partitions.count = requested->partitions.count;
    }
    request_hold(r, r->arena.allocated_bytes - decoded_bytes);
    return true;
}

/* ---- the request ---- */

static size_t at_least_one(int32_t bytes)
{
    return bytes > 0 ? (size_t)bytes : 1;
}

static void decode_partitions(const struct request *r, struct fetch_partition *p)
{
    const struct kafka_fetch_request *m = r->message;
    for (int32_t i = 0; i < m->topics.count; i++) {
        const struct kafka_fetch_request_topic *topic = &m->topics.items[i];
        struct partition_id id = r->version >= OLDEST_WITH_IDS
                                     ? partition_id_of(topic->topic_id.bytes, 0)
                                     : kafka_partition_id(r, ACL_READ, topic->topic, 0);
        for (int32_t k = 0; k < topic->partitions.count; k++) {
            const struct kafka_fetch_request_partition *requested = &topic->partitions.items[k];
            id.index = (uint32_t)requested->partition;
            *p++ = (struct fetch_partition){.id = id,
                                            .expected_epoch = requested->current_leader_epoch,
                                            .offset = requested->fetch_offset,
                                            .max_bytes = at_least_one(requested->partition_max_bytes)};
        }
    }
}

static unsigned count_partitions(const struct kafka_fetch_request *m)
{
    unsigned count = 0;
    for (int32_t i = 0; i < m->topics.count; i++)
        count += (unsigned)m->topics.items[i].partitions.count;
    return count;
}

static void reject_session(struct request *r)
{
    struct kafka_fetch_response response = kafka_fetch_response_default;
    response.error_code = KAFKA_ERR_FETCH_SESSION_ID_NOT_FOUND;
    kafka_respond(r, &response);
}

void kafka_fetch(struct request *r)
{
    const struct kafka_fetch_request *m = r->message;
    /* These two session epochs request a full fetch, which can be served without knowing the session. */
    bool is_full_fetch = m->session_epoch == SESSION_EPOCH_INITIAL || m->session_epoch == SESSION_EPOCH_FINAL;
    if (m->session_id != 0 && !is_full_fetch) {
        reject_session(r);
        return;
    }
    unsigned count = count_partitions(m);
    struct kafka_fetch *fetch = request_state(r, sizeof(*fetch) + count * sizeof(fetch->partitions[0]));
    if (!allocate_response(r, &fetch->response)) {
        kafka_reject_too_large(r);
        return;
    }
    decode_partitions(r, fetch->partitions);
    int32_t wait_ms = m->max_wait_ms < WAIT_MAX_MS ? m->max_wait_ms : WAIT_MAX_MS;
    fetch->call = (struct fetch_call){.partitions = fetch->partitions,
                                      .partition_count = count,
                                      .max_bytes = at_least_one(m->max_bytes),
                                      .min_bytes = m->min_bytes > 0 ? (size_t)m->min_bytes : 0,
                                      .max_wait_ms = wait_ms > 0 ? (uint64_t)wait_ms : 0};
    request_reserve_records(r, fetch->call.max_bytes);
    request_fetch(r, &fetch->call, on_fetched);
}
