/* Handles Fetch. A request in a session (fetch_session.h) is expanded to a full request first, and its
 * response is reduced at the end. `replica_id` is ignored: replicas do not use this API, so every sender is a
 * consumer. */
#include "node/service/data/fetch.h"
#include "node/frontend/kafka/data/handlers.h"
#include "node/frontend/kafka/data/leader_hints.h"
#include "node/frontend/kafka/data/partitions.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

enum {
    WAIT_MAX_MS = 10 * 60 * 1000,
    /* Version 12 can name a leader, but not its address. kafka-python fails if it does not know that node. */
    OLDEST_WITH_HINTS = 16,
    /* kafka-go's Reader sends this version without a session. After a response that has only empty batches,
     * it starts again at offset 1. Other clients need those batches to reach the end offset (decision 15).
     */
    MISREADS_EMPTY_BATCHES = 10,
};

struct kafka_fetch {
    struct fetch_call call;
    struct kafka_fetch_response response;
    uint64_t request_number; /* See fetch_sessions_resume. */
    struct fetch_partition partitions[];
};

/* ---- the response ---- */

static int16_t fetch_error(const struct request *r, const struct fetch_partition *p)
{
    if (p->status == ERR_UNKNOWN_TOPIC && r->version >= FETCH_OLDEST_WITH_IDS)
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
    p->last_stable_offset = result->last_stable_offset;
    /* Empty batches were omitted. kafka-go accepts a response without batches only at the high watermark. */
    if (result->status == 0 && result->size_bytes == 0 && result->next_offset > result->offset &&
        result->next_offset >= result->readable_end)
        p->high_watermark = p->last_stable_offset = result->offset;
    p->log_start_offset = result->log_start_offset;
    p->preferred_read_replica = result->read_replica != 0 ? (int32_t)result->read_replica : -1;
    p->records = (struct kafka_bytes){NULL, (int32_t)result->size_bytes};
    p->aborted_transactions.count = KAFKA_NULL;
}

/* Stores the aborted transactions at `*next`, and advances it. */
static void encode_aborted(const struct fetch_partition *result, struct kafka_fetch_response_partition *p,
                           struct kafka_fetch_response_aborted_transaction **next)
{
    p->aborted_transactions.items = *next;
    p->aborted_transactions.count = (int32_t)result->aborted_count;
    for (size_t i = 0; i < result->aborted_count; i++)
        *(*next)++ = (struct kafka_fetch_response_aborted_transaction){
            .producer_id = result->aborted[i].producer_id, .first_offset = result->aborted[i].first_offset};
}

static size_t count_aborted(const struct fetch_call *call)
{
    size_t count = 0;
    for (unsigned i = 0; i < call->partition_count; i++)
        count += call->partitions[i].aborted_count;
    return count;
}

static void encode_partitions(struct request *r, struct kafka_fetch *fetch,
                              struct kafka_fetch_response_aborted_transaction *aborted)
{
    const struct fetch_partition *result = fetch->partitions;
    struct leader_hints hints;
    leader_hints_init(&hints, r);
    for (int32_t i = 0; i < fetch->response.responses.count; i++) {
        struct kafka_fetch_response_topic *t = &fetch->response.responses.items[i];
        for (int32_t k = 0; k < t->partitions.count; k++, result++) {
            encode_partition(r, result, &t->partitions.items[k]);
            if (fetch->call.isolation.read_committed && result->status == 0)
                encode_aborted(result, &t->partitions.items[k], &aborted);
            if (r->version >= OLDEST_WITH_HINTS)
                LEADER_HINTS_SET(&hints, &t->partitions.items[k], fetch_response_current_leader,
                                 &result->route);
        }
    }
    LEADER_HINTS_FILL_NODES(&hints, &fetch->response, fetch_response_node_endpoint);
}

/* If the session was evicted or has a newer request, the response stays complete, which is also valid. */
static void update_session(struct request *r, struct kafka_fetch *fetch)
{
    const struct kafka_fetch_request *m = r->message;
    struct fetch_session *session = fetch_sessions_resume(&kafka_frontend(r->server)->fetch_sessions,
                                                          fetch->response.session_id, fetch->request_number);
    if (session != NULL)
        fetch_session_note_response(session, &fetch->response, m->session_epoch != FETCH_EPOCH_INITIAL);
}

static void on_fetched(struct fetch_call *call, int status)
{
    struct request *r = call->data;
    struct kafka_fetch *fetch = r->state;
    if (status == ERR_CANCELED) {
        kafka_finish_silently(r);
        return;
    }
    struct kafka_connection *c = kafka_connection_of(r->connection);
    kafka_connection_mute(c, call->throttle_ms);
    c->fetch_was_cut = call->is_cut;
    fetch->response.throttle_time_ms = (int32_t)call->throttle_ms;
    /* The list does not use the arena, whose limit must not fail a fetch that has its records. */
    size_t aborted_count = count_aborted(call);
    struct kafka_fetch_response_aborted_transaction *aborted =
        aborted_count > 0 ? memory_alloc(aborted_count * sizeof(*aborted)) : NULL;
    encode_partitions(r, fetch, aborted);
    if (fetch->response.session_id != 0)
        update_session(r, fetch);
    histogram_record(&kafka_frontend(r->server)->fetch_ns, env_clock_ns(r->server->env) - r->started_ns);
    kafka_respond_with_records(r, &fetch->response, call->chunks, call->chunk_count);
    free(aborted);
}

/* Allocates the response before the fetch waits, so that its memory is counted. Returns false if the arena is
 * full. */
static bool allocate_response(struct request *r, const struct kafka_fetch_request *m,
                              struct kafka_fetch_response *response)
{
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
    request_hold_arena(r);
    return true;
}

/* ---- the request ---- */

static size_t at_least_one(int32_t bytes)
{
    return bytes > 0 ? (size_t)bytes : 1;
}

static void decode_partitions(const struct request *r, const struct kafka_fetch_request *m,
                              struct fetch_partition *p)
{
    for (int32_t i = 0; i < m->topics.count; i++) {
        const struct kafka_fetch_request_topic *topic = &m->topics.items[i];
        struct partition_id id = r->version >= FETCH_OLDEST_WITH_IDS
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

/* Shuffles the items of a message's array (Fisher and Yates). */
#define SHUFFLE(env, array)                                                                                  \
    for (int32_t left = (array).count; left > 1; left--) {                                                   \
        __typeof__((array).items) drawn = &(array).items[env_random(env) % (uint64_t)left];                  \
        const __typeof__(*drawn) item = *drawn;                                                              \
        *drawn = (array).items[left - 1];                                                                    \
        (array).items[left - 1] = item;                                                                      \
    }

/* Without a session, it is the client that must rotate its partitions, and one whose limits hold all of them
 * has no reason to. The node's lower limits would then starve the last ones. The order is random because a
 * rotation could cancel out that of another client. */
static void shuffle_partitions(struct env *env, struct kafka_fetch_request *m)
{
    SHUFFLE(env, m->topics);
    for (int32_t i = 0; i < m->topics.count; i++)
        SHUFFLE(env, m->topics.items[i].partitions);
}

static void start_fetch(struct request *r, const struct kafka_fetch_request *m,
                        const struct fetch_session *session)
{
    unsigned count = count_partitions(m);
    struct kafka_fetch *fetch = request_state(r, sizeof(*fetch) + count * sizeof(fetch->partitions[0]));
    if (!allocate_response(r, m, &fetch->response)) {
        kafka_reject_too_large(r);
        return;
    }
    if (session != NULL) {
        fetch->response.session_id = session->id;
        fetch->request_number = session->request_number;
    }
    decode_partitions(r, m, fetch->partitions);
    int32_t wait_ms = m->max_wait_ms < WAIT_MAX_MS ? m->max_wait_ms : WAIT_MAX_MS;
    fetch->call = (struct fetch_call){.partitions = fetch->partitions,
                                      .partition_count = count,
                                      .max_bytes = at_least_one(m->max_bytes),
                                      .isolation = kafka_isolation(m->isolation_level),
                                      .is_kafka_client = true,
                                      .min_bytes = m->min_bytes > 0 ? (size_t)m->min_bytes : 0,
                                      .max_wait_ms = wait_ms > 0 ? (uint64_t)wait_ms : 0};
    fetch->call.omits_empty_batches =
        r->version == MISREADS_EMPTY_BATCHES && m->session_epoch == FETCH_EPOCH_FINAL;
    if (m->rack_id.size > 0)
        fetch->call.rack = (struct client_rack){m->rack_id.data, (size_t)m->rack_id.size};
    request_reserve_records(r, fetch->call.max_bytes);
    request_fetch(r, &fetch->call, on_fetched);
}

/* ---- sessions ---- */

static bool have_same_topic(const struct session_partition *a, const struct session_partition *b)
{
    return a->topic_size == b->topic_size && memcmp(a->topic, b->topic, a->topic_size) == 0;
}

static bool starts_topic(const struct session_partition *p)
{
    return p->hh.prev == NULL || !have_same_topic(p, p->hh.prev);
}

/* Copies the topic, because the session may end before the fetch. Returns false if the arena is full. */
static bool copy_topic(struct request *r, const struct session_partition *p,
                       struct kafka_fetch_request_topic *topic)
{
    if (r->version >= FETCH_OLDEST_WITH_IDS) {
        memcpy(topic->topic_id.bytes, p->topic, sizeof(topic->topic_id.bytes));
        return true;
    }
    char *name = arena_alloc(&r->arena, p->topic_size + 1);
    if (name != NULL)
        topic->topic = (struct kafka_string){memcpy(name, p->topic, p->topic_size), (int32_t)p->topic_size};
    return name != NULL;
}

/* Replaces the topics of `m` with the session's partitions, in their order. A topic is listed again wherever
 * its partitions are not adjacent. Returns false if the arena is full. */
static bool expand_request(struct request *r, const struct fetch_session *session,
                           struct kafka_fetch_request *m)
{
    size_t topic_count = 0;
    for (const struct session_partition *p = session->partitions; p != NULL; p = p->hh.next)
        topic_count += starts_topic(p);
    struct kafka_fetch_request_partition *next =
        KAFKA_NEW(&r->arena, fetch_request_partition, HASH_COUNT(session->partitions));
    m->topics.items = KAFKA_NEW(&r->arena, fetch_request_topic, topic_count);
    m->topics.count = 0;
    if (next == NULL || m->topics.items == NULL)
        return false;
    for (const struct session_partition *p = session->partitions; p != NULL; p = p->hh.next) {
        if (starts_topic(p)) {
            m->topics.items[m->topics.count].partitions.items = next;
            if (!copy_topic(r, p, &m->topics.items[m->topics.count++]))
                return false;
        }
        m->topics.items[m->topics.count - 1].partitions.count++;
        *next++ = p->requested;
    }
    request_hold_arena(r);
    return true;
}

void kafka_fetch(struct request *r)
{
    struct kafka_fetch_request full = *(const struct kafka_fetch_request *)r->message;
    const struct fetch_session_request request = {.message = r->message,
                                                  .uses_topic_ids = r->version >= FETCH_OLDEST_WITH_IDS,
                                                  .user = request_session(r)->user,
                                                  .max_partitions =
                                                      view_max_partitions_per_response(r->server->service)};
    struct fetch_session *session;
    int16_t error = fetch_sessions_apply(&kafka_frontend(r->server)->fetch_sessions, &request, &session);
    if (error != KAFKA_ERR_NONE) {
        struct kafka_fetch_response response = kafka_fetch_response_default;
        response.error_code = error;
        kafka_respond(r, &response);
    } else if (session != NULL && !expand_request(r, session, &full)) {
        kafka_reject_too_large(r);
    } else {
        if (session == NULL && kafka_connection_of(r->connection)->fetch_was_cut)
            shuffle_partitions(r->server->env, &full);
        start_fetch(r, &full, session);
    }
}
