/* Handles ShareFetch. A response contains exactly the acquired records, so it satisfies both acquire modes.
 */
#include "node/base/buf_take.h"
#include "node/frontend/kafka/share/handlers.h"
#include "node/frontend/kafka/share/share_request.h"

enum { WAIT_MAX_MS = 10 * 60 * 1000 };
enum acquire_mode { ACQUIRE_BATCH_OPTIMIZED, ACQUIRE_RECORD_LIMIT };

/* ---- the response ---- */

/* The copy keeps a slow client from pinning the much larger buffers of which the runs can be parts. */
static struct slice encode_batches(const struct share_result *result)
{
    struct bytes encoded = {0};
    for (const struct delivered_run *d = result->runs; d < result->runs + result->run_count; d++)
        record_run_to_batch(&d->run, d->bytes.data, d->bytes.size, &encoded);
    const struct slice batches = encoded.size > 0 ? slice_take(&encoded) : slice_none();
    bytes_close(&encoded);
    return batches;
}

/* Returns the number of ranges that it has stored. It joins adjacent runs up to the client's batch size. */
static int32_t encode_acquired(const struct share_result *result, int32_t batch_size,
                               struct kafka_share_acquired *ranges)
{
    int32_t count = 0;
    for (size_t i = 0; i < result->run_count; i++) {
        const struct delivered_run *d = &result->runs[i];
        struct kafka_share_acquired next = {.first_offset = d->run.first_offset,
                                            .last_offset = d->run.first_offset + d->run.count - 1,
                                            .delivery_count =
                                                (int16_t)(d->delivery < INT16_MAX ? d->delivery : INT16_MAX)};
        struct kafka_share_acquired *last = count > 0 ? &ranges[count - 1] : NULL;
        if (last != NULL && last->last_offset + 1 == next.first_offset &&
            last->delivery_count == next.delivery_count && next.last_offset - last->first_offset < batch_size)
            last->last_offset = next.last_offset;
        else
            ranges[count++] = next;
    }
    return count;
}

/* This function and the next return false if the arena is full. */
static bool encode_partition(struct request *r, const struct share_result *result, struct leader_hints *hints,
                             struct kafka_share_fetch_partition *p)
{
    const struct kafka_share_fetch_request *m = r->message;
    p->partition_index = (int32_t)result->id.index;
    p->error_code = share_partition_error(result->status);
    p->error_message = share_error_message(result->status, NULL);
    p->acknowledge_error_code = share_partition_error(result->ack_status);
    p->acknowledge_error_message = share_error_message(result->ack_status, NULL);
    p->current_leader = share_leader_hint(hints, p->error_code, &result->route);
    p->acquired_records.items = KAFKA_NEW(&r->arena, share_acquired, result->run_count);
    if (p->acquired_records.items == NULL)
        return false;
    p->acquired_records.count = encode_acquired(result, m->batch_size, p->acquired_records.items);
    return true;
}

/* `p` has an element for each result. The caller sets their records. */
static bool encode_results(struct request *r, const struct share_call *call,
                           struct kafka_share_fetch_partition *p, struct kafka_share_fetch_response *response)
{
    struct kafka_share_fetch_topic *topics = KAFKA_NEW(&r->arena, share_fetch_topic, call->result_count);
    if (topics == NULL)
        return false;
    struct leader_hints hints;
    leader_hints_init(&hints, r);
    response->responses.items = topics;
    for (size_t i = 0; i < call->result_count; i++, p++) {
        if (share_result_starts_topic(call, i)) {
            struct kafka_share_fetch_topic *t = &topics[response->responses.count++];
            memcpy(t->topic_id.bytes, call->results[i].id.topic, sizeof t->topic_id.bytes);
            t->partitions.items = p;
        }
        topics[response->responses.count - 1].partitions.count++;
        if (!encode_partition(r, &call->results[i], &hints, p))
            return false;
    }
    LEADER_HINTS_FILL_NODES(&hints, response, share_node_endpoint);
    return true;
}

static void on_fetched(struct share_call *call, int status)
{
    struct request *r = call->data;
    struct kafka_share_fetch_response response = kafka_share_fetch_response_default;
    response.throttle_time_ms = (int32_t)call->throttle_ms;
    response.error_code = share_call_error(status);
    response.error_message = share_error_message(status, call->message);
    response.acquisition_lock_timeout_ms = share_lock_timeout_ms(call);
    struct slice *chunks = request_array(r, call->result_count, sizeof *chunks);
    struct kafka_share_fetch_partition *partitions =
        KAFKA_NEW(&r->arena, share_fetch_partition, call->result_count);
    if (chunks == NULL || partitions == NULL || !encode_results(r, call, partitions, &response)) {
        kafka_reject_too_large(r);
        return;
    }
    unsigned count = 0;
    for (size_t i = 0; i < call->result_count; i++) {
        struct slice batches = encode_batches(&call->results[i]);
        partitions[i].records = (struct kafka_bytes){NULL, (int32_t)batches.size};
        if (batches.size > 0)
            chunks[count++] = batches;
    }
    kafka_connection_mute(kafka_connection_of(r->connection), call->throttle_ms);
    kafka_respond_with_records(r, &response, chunks, count);
}

/* ---- the request ---- */

/* Returns an error message, or NULL. */
static const char *check_request(const struct kafka_share_fetch_request *m)
{
    if (m->share_acquire_mode != ACQUIRE_BATCH_OPTIMIZED && m->share_acquire_mode != ACQUIRE_RECORD_LIMIT)
        return "the acquire mode is unknown";
    if (m->is_renew_ack &&
        (m->max_wait_ms != 0 || m->min_bytes != 0 || m->max_bytes != 0 || m->max_records != 0))
        return "a fetch that renews must set MaxWaitMs, MinBytes, MaxBytes and MaxRecords to 0";
    return NULL;
}

/* Returns false if the arena is full. */
static bool decode_forgotten(struct request *r, const struct kafka_share_fetch_request *m,
                             struct share_call *call)
{
    for (int32_t i = 0; i < m->forgotten_topics_data.count; i++)
        call->forgotten_count += (size_t)m->forgotten_topics_data.items[i].partitions.count;
    struct partition_id *next = request_array(r, call->forgotten_count, sizeof *next);
    if (next == NULL)
        return false;
    request_hold_arena(r);
    call->forgotten = next;
    for (int32_t i = 0; i < m->forgotten_topics_data.count; i++) {
        const struct kafka_share_forgotten_topic *t = &m->forgotten_topics_data.items[i];
        for (int32_t k = 0; k < t->partitions.count; k++)
            *next++ = partition_id_of(t->topic_id.bytes, (uint32_t)t->partitions.items[k]);
    }
    return true;
}

static uint32_t at_least_zero(int32_t value)
{
    return value > 0 ? (uint32_t)value : 0;
}

void kafka_share_fetch(struct request *r)
{
    const struct kafka_share_fetch_request *m = r->message;
    const char *problem = check_request(m);
    if (problem != NULL) {
        struct kafka_share_fetch_response response = kafka_share_fetch_response_default;
        response.error_code = KAFKA_ERR_INVALID_REQUEST;
        response.error_message = kafka_string_of(problem);
        kafka_respond(r, &response);
        return;
    }
    const struct kafka_share_acknowledge_request common = {
        .group_id = m->group_id,
        .member_id = m->member_id,
        .share_session_epoch = m->share_session_epoch,
        .is_renew_ack = m->is_renew_ack,
        .topics = {.items = m->topics.items, .count = m->topics.count}};
    struct share_call *call = share_request_decode(r, &common);
    if (call == NULL || !decode_forgotten(r, m, call)) {
        kafka_reject_too_large(r);
        return;
    }
    call->is_fetch = true;
    call->max_records = at_least_zero(m->max_records);
    call->min_bytes = at_least_zero(m->min_bytes);
    call->max_bytes = connection_fetch_bytes(r->connection, at_least_zero(m->max_bytes));
    if (connection_may_wait(r->connection, r->held_bytes))
        call->max_wait_ms = at_least_zero(m->max_wait_ms < WAIT_MAX_MS ? m->max_wait_ms : WAIT_MAX_MS);
    request_reserve_records(r, call->max_bytes);
    share_request_start(r, on_fetched);
}
