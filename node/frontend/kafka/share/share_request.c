#include "node/frontend/kafka/share/share_request.h"
#include "proto/error.h"

enum ack_type { ACK_GAP, ACK_ACCEPT, ACK_RELEASE, ACK_REJECT, ACK_RENEW };
enum { DEFAULT_LOCK_TIMEOUT_MS = 30000 };

static const enum message_outcome outcomes[] = {
    [ACK_GAP] = OUTCOME_DONE,    [ACK_ACCEPT] = OUTCOME_DONE,  [ACK_RELEASE] = OUTCOME_RETRY,
    [ACK_REJECT] = OUTCOME_DEAD, [ACK_RENEW] = OUTCOME_EXTEND,
};

/* ---- requests ---- */

/* Returns the number of ranges with one type, or -1 if the batches are invalid. A batch has one type for all
 * of its offsets, or one for each. */
static ssize_t count_acks(const struct kafka_share_ack_partition *p, bool may_renew)
{
    ssize_t count = 0;
    int64_t previous = -1;
    for (int32_t i = 0; i < p->acknowledgement_batches.count; i++) {
        const struct kafka_share_ack_batch *b = &p->acknowledgement_batches.items[i];
        const int8_t *types = b->acknowledge_types.items;
        int32_t type_count = b->acknowledge_types.count;
        if (b->first_offset <= previous || b->last_offset < b->first_offset || b->last_offset == INT64_MAX ||
            (type_count != 1 && type_count != b->last_offset - b->first_offset + 1))
            return -1;
        previous = b->last_offset;
        for (int32_t k = 0; k < type_count; k++) {
            if (types[k] < ACK_GAP || types[k] > (may_renew ? ACK_RENEW : ACK_REJECT))
                return -1;
            count += k == 0 || types[k] != types[k - 1];
        }
    }
    return count;
}

/* Returns the position after the last range that it has stored. */
static struct share_ack *decode_batch(const struct kafka_share_ack_batch *b, struct share_ack *ack)
{
    const int8_t *types = b->acknowledge_types.items;
    *ack = (struct share_ack){b->first_offset, b->last_offset + 1, outcomes[types[0]]};
    for (int32_t k = 1; k < b->acknowledge_types.count; k++) {
        if (types[k] == types[k - 1])
            continue;
        ack->end = b->first_offset + k;
        *++ack = (struct share_ack){b->first_offset + k, b->last_offset + 1, outcomes[types[k]]};
    }
    return ack + 1;
}

/* Returns false if the arena is full. */
static bool decode_acks(struct request *r, const struct kafka_share_ack_partition *p, bool may_renew,
                        struct share_entry *entry)
{
    ssize_t count = count_acks(p, may_renew);
    entry->is_malformed = count < 0;
    if (count <= 0)
        return true;
    struct share_ack *next = request_array(r, (size_t)count, sizeof *next);
    entry->acks = next;
    entry->ack_count = (size_t)count;
    for (int32_t i = 0; i < p->acknowledgement_batches.count && next != NULL; i++)
        next = decode_batch(&p->acknowledgement_batches.items[i], next);
    return next != NULL;
}

struct share_call *share_request_decode(struct request *r, const struct kafka_share_acknowledge_request *m)
{
    struct share_call *call = request_state(r, sizeof *call);
    call->group = kafka_request_text(r, m->group_id);
    call->member = kafka_request_text(r, m->member_id);
    call->epoch = m->share_session_epoch;
    for (int32_t i = 0; i < m->topics.count; i++)
        call->entry_count += (size_t)m->topics.items[i].partitions.count;
    struct share_entry *entry = request_array(r, call->entry_count, sizeof *entry);
    if (entry == NULL)
        return NULL;
    call->entries = entry;
    for (int32_t i = 0; i < m->topics.count; i++) {
        const struct kafka_share_ack_topic *t = &m->topics.items[i];
        for (int32_t k = 0; k < t->partitions.count; k++, entry++) {
            entry->id = partition_id_of(t->topic_id.bytes, (uint32_t)t->partitions.items[k].partition_index);
            if (!decode_acks(r, &t->partitions.items[k], m->is_renew_ack, entry))
                return NULL;
        }
    }
    request_hold_arena(r);
    return call;
}

static void cancel(struct request *r)
{
    share_call_stop(r->state);
    kafka_finish_silently(r);
}

static void end_wait(struct request *r)
{
    share_call_expire(r->state);
}

void share_request_start(struct request *r, void (*cb)(struct share_call *call, int status))
{
    struct share_call *call = r->state;
    call->data = r;
    call->owner = &kafka_connection_of(r->connection)->share_sessions;
    r->cancel = cancel;
    r->end_wait = end_wait;
    share_call_start(kafka_frontend(r->server)->share_sessions, request_session(r), call, cb);
}

/* ---- responses ---- */

int16_t share_call_error(int status)
{
    switch (status) {
    case ERR_NOT_FOUND:
        return KAFKA_ERR_SHARE_SESSION_NOT_FOUND;
    case ERR_FENCED_EPOCH:
        return KAFKA_ERR_INVALID_SHARE_SESSION_EPOCH;
    case ERR_OVERLOADED:
        return KAFKA_ERR_SHARE_SESSION_LIMIT_REACHED;
    default:
        return kafka_error_from(status);
    }
}

/* Java's consumer treats the usual codes of the temporary errors as fatal in a fetch. */
int16_t share_partition_error(int status)
{
    switch (status) {
    case ERR_UNKNOWN_TOPIC:
        return KAFKA_ERR_UNKNOWN_TOPIC_ID;
    case ERR_UNKNOWN_QUEUE:
        return KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION;
    case ERR_LEADER_NOT_AVAILABLE:
    case ERR_SHUTTING_DOWN:
        return KAFKA_ERR_NOT_LEADER_OR_FOLLOWER;
    case ERR_OVERLOADED:
    case ERR_EXCLUSIVE_CONSUMER:
    case ERR_NOT_PRIMARY:
        return KAFKA_ERR_UNKNOWN_SERVER_ERROR;
    default:
        return kafka_error_from(status);
    }
}

struct kafka_string share_error_message(int status, const char *message)
{
    if (status == 0)
        return (struct kafka_string){NULL, KAFKA_NULL};
    return kafka_string_of(message != NULL ? message : error_text(status));
}

int32_t share_lock_timeout_ms(const struct share_call *call)
{
    if (call->lease_ms == 0)
        return DEFAULT_LOCK_TIMEOUT_MS;
    return call->lease_ms < INT32_MAX ? (int32_t)call->lease_ms : INT32_MAX;
}

bool share_result_starts_topic(const struct share_call *call, size_t index)
{
    return index == 0 || memcmp(call->results[index].id.topic, call->results[index - 1].id.topic,
                                PARTITION_ID_TOPIC_SIZE) != 0;
}

struct kafka_share_leader *share_leader_hint(struct leader_hints *hints, int16_t error,
                                             const struct route *route)
{
    struct leader_hint hint = {-1, -1}; /* Clients would take the field's default for node 0. */
    leader_hints_find(hints, error, route, &hint);
    struct kafka_share_leader *leader = KAFKA_NEW(&hints->request->arena, share_leader, 1);
    if (leader != NULL)
        *leader = (struct kafka_share_leader){.leader_id = hint.leader_id, .leader_epoch = hint.leader_epoch};
    return leader;
}
