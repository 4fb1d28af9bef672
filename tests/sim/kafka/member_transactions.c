/* Commits the offsets of a model Kafka consumer in transactions, as sendOffsetsToTransaction does. The
 * transactions have no records; tests/sim/transactions checks those. */
#include "proto/util/memory.h"
#include "tests/sim/kafka/member_internal.h"
#include "tests/sim/transactions/coordinator_link.h"

enum { TRANSACTION_TIMEOUT_MS = 3000 };

struct member_transaction {
    struct coordinator_link coordinator, group;
    enum { STEP_INIT, STEP_IDLE, STEP_ADD_GROUP, STEP_SEND_OFFSETS, STEP_END } step;
    bool in_flight;
    int64_t producer_id;
    int16_t epoch;
    int16_t error; /* That of TxnOffsetCommit. The transaction is aborted unless it is KAFKA_ERR_NONE. */
};

static struct kafka_string id_of(const struct model_member *m)
{
    return kafka_string_of(sim_host_name(m->client.options.host));
}

/* Returns true if the request has succeeded. `error` is NULL if it has no response. After a timeout of the
 * transaction, the member gets a new epoch, and its offsets stay uncommitted. */
static bool end_request(struct model_member *m, int16_t api_key, const int16_t *error)
{
    struct member_transaction *t = m->transaction;
    t->in_flight = false;
    m->has_lost_request |= error == NULL;
    if (error == NULL || coordinator_link_must_retry(&t->coordinator, api_key, *error))
        return false;
    if (*error != KAFKA_ERR_NONE) {
        t->step = STEP_INIT;
        m->in_flight = false;
    }
    return *error == KAFKA_ERR_NONE;
}

static void on_init(void *data, const void *response)
{
    struct model_member *m = data;
    const struct kafka_init_producer_id_response *r = response;
    if (!end_request(m, KAFKA_API_INIT_PRODUCER_ID, r != NULL ? &r->error_code : NULL))
        return;
    m->transaction->producer_id = r->producer_id;
    m->transaction->epoch = r->producer_epoch;
    m->transaction->step = STEP_IDLE;
}

static void on_group_added(void *data, const void *response)
{
    struct model_member *m = data;
    const struct kafka_add_offsets_to_txn_response *r = response;
    if (end_request(m, KAFKA_API_ADD_OFFSETS_TO_TXN, r != NULL ? &r->error_code : NULL))
        m->transaction->step = STEP_SEND_OFFSETS;
}

static void on_offsets_sent(void *data, const void *response)
{
    struct model_member *m = data;
    struct member_transaction *t = m->transaction;
    const struct kafka_txn_offset_commit_response *r = response;
    t->in_flight = false;
    t->error = KAFKA_ERR_NONE;
    m->has_lost_request |= r == NULL;
    for (int32_t i = 0; r != NULL && i < r->topics.count; i++)
        for (int32_t k = 0; k < r->topics.items[i].partitions.count && t->error == KAFKA_ERR_NONE; k++)
            t->error = r->topics.items[i].partitions.items[k].error_code;
    if (r != NULL && !coordinator_link_must_retry(&t->group, KAFKA_API_TXN_OFFSET_COMMIT, t->error))
        t->step = STEP_END;
}

/* The member learns from its next heartbeat whether an error has ended its membership. */
static void on_ended(void *data, const void *response)
{
    struct model_member *m = data;
    struct member_transaction *t = m->transaction;
    const struct kafka_end_txn_response *r = response;
    if (!end_request(m, KAFKA_API_END_TXN, r != NULL ? &r->error_code : NULL))
        return;
    t->step = STEP_IDLE;
    m->in_flight = false;
    model_member_schedule_commit(m);
    if (t->error != KAFKA_ERR_NONE) {
        m->heartbeat_ms = 0;
        return;
    }
    model_count(&m->client, "model_transactional_commits");
    for (unsigned topic = 0; topic < GROUP_TOPICS; topic++)
        for (int32_t p = 0; p < HISTORY_PARTITIONS; p++)
            if (m->partitions[topic][p].committing != 0)
                model_member_record_commit(m, kafka_string_of(m->client.topics[topic].name), p);
}

static void send_offsets(struct model_member *m, struct model_connection *c)
{
    struct kafka_txn_offset_commit_request_topic topics[GROUP_TOPICS];
    struct kafka_txn_offset_commit_request_partition offsets[GROUP_TOPICS][HISTORY_PARTITIONS];
    struct kafka_txn_offset_commit_request request = {.transactional_id = id_of(m),
                                                      .group_id = kafka_string_of(m->group->name),
                                                      .producer_id = m->transaction->producer_id,
                                                      .producer_epoch = m->transaction->epoch,
                                                      .generation_id = m->generation,
                                                      .member_id = kafka_string_of(m->id),
                                                      .group_instance_id = m->instance_id,
                                                      .topics = {topics, 0}};
    for (unsigned t = 0; t < GROUP_TOPICS; t++) {
        int32_t count = 0;
        for (int32_t p = 0; p < HISTORY_PARTITIONS; p++)
            if (m->partitions[t][p].committing != 0)
                offsets[t][count++] = (struct kafka_txn_offset_commit_request_partition){
                    p, m->partitions[t][p].committing, -1, kafka_string_of("")};
        if (count > 0)
            topics[request.topics.count++] = (struct kafka_txn_offset_commit_request_topic){
                kafka_string_of(m->client.topics[t].name), {offsets[t], count}};
    }
    model_connection_send(c, KAFKA_API_TXN_OFFSET_COMMIT, &request, 0, on_offsets_sent, m);
}

static void send_step(struct model_member *m, struct model_connection *c)
{
    const struct member_transaction *t = m->transaction;
    if (t->step == STEP_INIT) {
        const struct kafka_init_producer_id_request request = {.transactional_id = id_of(m),
                                                               .transaction_timeout_ms =
                                                                   TRANSACTION_TIMEOUT_MS,
                                                               .producer_id = -1,
                                                               .producer_epoch = -1};
        model_connection_send(c, KAFKA_API_INIT_PRODUCER_ID, &request, 0, on_init, m);
    } else if (t->step == STEP_ADD_GROUP) {
        const struct kafka_add_offsets_to_txn_request request = {id_of(m), t->producer_id, t->epoch,
                                                                 kafka_string_of(m->group->name)};
        model_connection_send(c, KAFKA_API_ADD_OFFSETS_TO_TXN, &request, 0, on_group_added, m);
    } else if (t->step == STEP_SEND_OFFSETS) {
        send_offsets(m, c);
    } else {
        const struct kafka_end_txn_request request = {id_of(m), t->producer_id, t->epoch,
                                                      t->error == KAFKA_ERR_NONE};
        model_connection_send(c, KAFKA_API_END_TXN, &request, 0, on_ended, m);
    }
}

bool member_transaction_step(struct model_member *m)
{
    struct member_transaction *t = m->transaction;
    coordinator_link_tick(&t->coordinator);
    coordinator_link_tick(&t->group);
    if (t->step == STEP_IDLE)
        return false;
    struct coordinator_link *link = t->step == STEP_SEND_OFFSETS ? &t->group : &t->coordinator;
    struct model_connection *c = t->in_flight ? NULL : coordinator_link_ensure(link);
    if (c != NULL) {
        t->in_flight = true;
        send_step(m, c);
    }
    return true;
}

void member_transaction_begin(struct model_member *m)
{
    m->in_flight = true;
    m->transaction->step = STEP_ADD_GROUP;
    model_client_wake(&m->client);
}

void model_member_use_transactions(struct model_member *m)
{
    struct member_transaction *t = m->transaction = memory_zalloc(sizeof(*t));
    coordinator_link_init(&t->coordinator, &m->client, LINK_TRANSACTION,
                          sim_host_name(m->client.options.host));
    coordinator_link_init(&t->group, &m->client, LINK_GROUP, m->group->name);
}
