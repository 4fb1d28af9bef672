/* Sends a model transactional producer's requests to its coordinators, and judges their errors. */
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/checkers/pauses.h"
#include "tests/sim/transactions/producer_internal.h"
#include <inttypes.h>

enum {
    END_TXN_V2 = 5,
    DELAY_MAX_MS = 150,
    FASTEST_CLOCK_PERCENT = 112, /* A node's clock drifts by up to 10 %. */
};

void txn_profile_use_version_2(struct model_profile *profile)
{
    profile->name = "java-v2";
    profile->versions[KAFKA_API_PRODUCE] = 12;
    profile->versions[KAFKA_API_TXN_OFFSET_COMMIT] = 5;
    profile->versions[KAFKA_API_END_TXN] = END_TXN_V2;
}

bool txn_producer_is_version_2(const struct txn_producer *p)
{
    return p->client->profile->versions[KAFKA_API_END_TXN] >= END_TXN_V2;
}

static void start_epoch(struct txn_producer *p, int64_t producer_id, int16_t epoch)
{
    model_trace(p->client, "%s has producer id %" PRId64 " and epoch %d", p->identity->name, producer_id,
                epoch);
    p->epoch = (struct txn_epoch){producer_id, epoch};
    memset(p->sequences, 0, sizeof(p->sequences));
    p->has_lost_request = false;
    p->delayed_outcomes = 0;
}

/* ---- the causes of errors ---- */

static bool may_have_rival(const struct txn_producer *p)
{
    return p->identity->inits_open > 0 || p->identity->inits_done != p->known_inits;
}

static bool may_have_timed_out(const struct txn_producer *p)
{
    uint64_t elapsed_ms = (sim_now_ns(p->client->options.sim) - p->start_ns) / NS_PER_MS;
    return p->plan.txn != NULL &&
           elapsed_ms * FASTEST_CLOCK_PERCENT / 100 >= (uint64_t)p->identity->timeout_ms;
}

static bool precedes_newest(const struct txn_identity *identity, int64_t id, int16_t epoch)
{
    return id < identity->newest_id || (id == identity->newest_id && epoch < identity->newest_epoch);
}

/* Returns the name of the counter for the error's possible cause, or NULL if it has none. */
static const char *cause_of(const struct txn_producer *p, int16_t error)
{
    bool is_fenced = error == KAFKA_ERR_PRODUCER_FENCED || error == KAFKA_ERR_INVALID_PRODUCER_EPOCH;
    if ((is_fenced || error == KAFKA_ERR_INVALID_PRODUCER_ID_MAPPING) && p->epoch.producer_id >= 0 &&
        p->epoch.producer_id < p->history->restored_producer_id)
        return "txn_errors_by_restore";
    if (!is_fenced && error != KAFKA_ERR_INVALID_TXN_STATE && error != KAFKA_ERR_TRANSACTION_ABORTABLE)
        return NULL;
    if (is_fenced && may_have_rival(p))
        return "txn_errors_by_rival";
    if (may_have_timed_out(p))
        return "txn_errors_by_timeout";
    /* In version 1, a delayed request can end a transaction, or begin one that then times out. */
    bool is_exposed = is_fenced ? p->has_lost_request : p->delayed_outcomes != 0;
    return is_exposed && !txn_producer_is_version_2(p) ? "txn_errors_by_delayed_request" : NULL;
}

void txn_producer_check_cause(struct txn_producer *p, int16_t api_key, int16_t error)
{
    const char *cause = cause_of(p, error);
    if (cause != NULL)
        model_count(p->client, cause);
    else
        model_fail_on_error(p->client, api_key, error);
}

/* ---- requests to a coordinator ---- */

static void send_request(struct txn_producer *p, struct model_connection *connection, int16_t api_key,
                         const void *request, model_response_cb cb)
{
    p->in_flight = true;
    p->was_fenced =
        p->epoch.producer_id >= 0 && precedes_newest(p->identity, p->epoch.producer_id, p->epoch.epoch);
    model_connection_send(connection, api_key, request, 0, cb, p);
}

/* Ends the request in flight, and returns true if it has succeeded. `error` is NULL if it has no response. */
static bool end_request(struct txn_producer *p, int16_t api_key, const int16_t *error)
{
    bool is_for_group = api_key == KAFKA_API_TXN_OFFSET_COMMIT;
    p->in_flight = false;
    p->has_lost_request |= error == NULL;
    if (error == NULL ||
        coordinator_link_must_retry(is_for_group ? p->group : &p->coordinator, api_key, *error))
        return false;
    /* A group's coordinator learns of a new epoch only from a marker, like any other partition. */
    if (*error == KAFKA_ERR_NONE && p->was_fenced && !is_for_group)
        model_fail(p->client, "%s succeeded in epoch %d of %s, which epoch %d had fenced",
                   kafka_api_find(api_key)->name, p->epoch.epoch, p->identity->name,
                   p->identity->newest_epoch);
    if (*error == KAFKA_ERR_NONE)
        return true;
    counters_add(p->history->history->counters, "txn_zombies_fenced", p->was_fenced);
    txn_producer_check_cause(p, api_key, *error);
    p->state = TXN_PRODUCER_FAILED;
    return false;
}

static void on_init(void *data, const void *response)
{
    struct txn_producer *p = data;
    struct txn_identity *identity = p->identity;
    const struct kafka_init_producer_id_response *m = response;
    bool is_new = p->epoch.producer_id < 0;
    if (is_new && m != NULL) {
        identity->inits_open--;
        identity->inits_done++;
        p->known_inits++;
    }
    if (!end_request(p, KAFKA_API_INIT_PRODUCER_ID, m != NULL ? &m->error_code : NULL))
        return;
    if (is_new && !precedes_newest(identity, m->producer_id, m->producer_epoch)) {
        identity->newest_id = m->producer_id;
        identity->newest_epoch = m->producer_epoch;
        identity->newest_ns = sim_now_ns(p->client->options.sim);
    }
    model_count(p->client, is_new ? "txn_producers" : "txn_epochs_renewed");
    start_epoch(p, m->producer_id, m->producer_epoch);
    p->state = TXN_PRODUCER_READY;
}

static void init(struct txn_producer *p, struct model_connection *coordinator)
{
    const struct kafka_init_producer_id_request request = {.transactional_id =
                                                               kafka_string_of(p->identity->name),
                                                           .transaction_timeout_ms = p->identity->timeout_ms,
                                                           .producer_id = p->epoch.producer_id,
                                                           .producer_epoch = p->epoch.epoch};
    if (p->epoch.producer_id < 0) {
        p->identity->inits_open++;
        p->known_inits = p->identity->inits_done;
    }
    send_request(p, coordinator, KAFKA_API_INIT_PRODUCER_ID, &request, on_init);
}

static void on_partitions_added(void *data, const void *response)
{
    struct txn_producer *p = data;
    const struct kafka_add_partitions_to_txn_response *m = response;
    const struct kafka_add_partitions_to_txn_response_partition *first =
        m != NULL ? m->results_by_topic_v3_and_below.items[0].results_by_partition.items : NULL;
    if (end_request(p, KAFKA_API_ADD_PARTITIONS_TO_TXN, first != NULL ? &first->partition_error_code : NULL))
        p->added |= p->adding;
}

static void add_partitions(struct txn_producer *p, struct model_connection *coordinator)
{
    struct kafka_add_partitions_to_txn_request_topic topics[TXN_TOPICS];
    int32_t indexes[TXN_TOPICS][TXN_PARTITIONS], topic_count = 0;
    p->adding = txn_batches_due(p) & ~p->added;
    for (unsigned t = 0; t < TXN_TOPICS; t++) {
        int32_t count = 0;
        for (unsigned i = 0; i < TXN_PARTITIONS; i++)
            if ((p->adding >> i & 1) != 0 && txn_partitions[i].topic == t)
                indexes[t][count++] = txn_partitions[i].index;
        if (count > 0)
            topics[topic_count++] = (struct kafka_add_partitions_to_txn_request_topic){
                kafka_string_of(txn_topic_names[t]), {indexes[t], count}};
    }
    const struct kafka_add_partitions_to_txn_request request = {
        kafka_string_of(p->identity->name), p->epoch.producer_id, p->epoch.epoch, {topics, topic_count}};
    send_request(p, coordinator, KAFKA_API_ADD_PARTITIONS_TO_TXN, &request, on_partitions_added);
}

/* ---- offsets ---- */

static void start_ending(struct txn_producer *p)
{
    p->state = TXN_PRODUCER_ENDING;
    p->plan.commits &= !p->has_failed;
    p->end_due_ms = model_now_ms(p->client) + p->plan.end_pause_ms;
}

static void on_group_added(void *data, const void *response)
{
    struct txn_producer *p = data;
    const struct kafka_add_offsets_to_txn_response *m = response;
    if (end_request(p, KAFKA_API_ADD_OFFSETS_TO_TXN, m != NULL ? &m->error_code : NULL))
        p->state = TXN_PRODUCER_SENDING_OFFSETS;
}

static void add_group(struct txn_producer *p, struct model_connection *coordinator)
{
    const struct kafka_add_offsets_to_txn_request request = {
        kafka_string_of(p->identity->name), p->epoch.producer_id, p->epoch.epoch, kafka_string_of(TXN_GROUP)};
    send_request(p, coordinator, KAFKA_API_ADD_OFFSETS_TO_TXN, &request, on_group_added);
}

static void on_offsets_sent(void *data, const void *response)
{
    struct txn_producer *p = data;
    const struct kafka_txn_offset_commit_response *m = response;
    int16_t error = KAFKA_ERR_NONE;
    for (unsigned i = 0; m != NULL && i < TXN_INPUTS && error == KAFKA_ERR_NONE; i++)
        error = m->topics.items[0].partitions.items[i].error_code;
    if (end_request(p, KAFKA_API_TXN_OFFSET_COMMIT, m != NULL ? &error : NULL))
        start_ending(p);
}

static void send_offsets(struct txn_producer *p, struct model_connection *group)
{
    struct kafka_txn_offset_commit_request request = kafka_txn_offset_commit_request_default;
    struct kafka_txn_offset_commit_request_partition partitions[TXN_INPUTS];
    struct kafka_txn_offset_commit_request_topic topic = {kafka_string_of(txn_topic_names[TXN_INPUT_TOPIC]),
                                                          {partitions, TXN_INPUTS}};
    char number[16];
    snprintf(number, sizeof(number), "%" PRIu32, p->plan.txn->number);
    for (unsigned i = 0; i < TXN_INPUTS; i++)
        partitions[i] = (struct kafka_txn_offset_commit_request_partition){
            txn_partitions[i].index, p->plan.txn->offsets[i], -1, kafka_string_of(number)};
    request.transactional_id = kafka_string_of(p->identity->name);
    request.group_id = kafka_string_of(TXN_GROUP);
    request.producer_id = p->epoch.producer_id;
    request.producer_epoch = p->epoch.epoch;
    request.topics.items = &topic;
    request.topics.count = 1;
    send_request(p, group, KAFKA_API_TXN_OFFSET_COMMIT, &request, on_offsets_sent);
}

/* ---- the end of a transaction ---- */

static enum txn_outcome planned_outcome(const struct txn_producer *p)
{
    return p->plan.commits ? TXN_COMMITTED : TXN_ABORTED;
}

static void schedule_delayed(struct txn_producer *p)
{
    p->delayed =
        (struct delayed_request){.kind = p->plan.delay,
                                 .due_ms = model_now_ms(p->client) + model_random(p->client, DELAY_MAX_MS),
                                 .epoch = p->epoch,
                                 .batch = p->batches[p->batch_count - 1],
                                 .commits = p->plan.commits};
    if (p->plan.delay == TXN_DELAY_END_COPY) {
        p->has_lost_request = true;
        p->delayed_outcomes |= planned_outcome(p);
    }
}

static void on_ended(void *data, const void *response)
{
    struct txn_producer *p = data;
    const struct kafka_end_txn_response *m = response;
    if (m == NULL)
        p->delayed_outcomes |= planned_outcome(p);
    if (!end_request(p, KAFKA_API_END_TXN, m != NULL ? &m->error_code : NULL))
        return;
    txn_history_ended(p->history, p->plan.txn, planned_outcome(p));
    p->has_committed = p->plan.commits;
    if (p->has_committed)
        pauses_progress(p->client->options.history->pauses, CLIENT_TRANSACTIONS, "%s", p->identity->name);
    p->state = TXN_PRODUCER_READY;
    if (p->plan.delay != TXN_DELAY_NOTHING)
        schedule_delayed(p);
    if (txn_producer_is_version_2(p)) {
        model_count(p->client, p->plan.commits ? "txn_commits v2" : "txn_aborts v2");
        /* The Java client keeps its epoch and sequence numbers unless the response has new ones. */
        if (m->producer_id != p->epoch.producer_id || m->producer_epoch != p->epoch.epoch)
            start_epoch(p, m->producer_id, m->producer_epoch);
        return;
    }
    model_count(p->client, p->plan.commits ? "txn_commits v1" : "txn_aborts v1");
    if (p->has_failed || (p->has_lost_request && p->plan.fences_delayed))
        p->state = TXN_PRODUCER_INITIALIZING;
}

static struct kafka_end_txn_request end_request_of(const struct txn_producer *p, struct txn_epoch epoch,
                                                   bool commits)
{
    return (struct kafka_end_txn_request){kafka_string_of(p->identity->name), epoch.producer_id, epoch.epoch,
                                          commits};
}

static void end(struct txn_producer *p, struct model_connection *coordinator)
{
    const struct kafka_end_txn_request request = end_request_of(p, p->epoch, p->plan.commits);
    model_trace(p->client, "%s transaction %u", p->plan.commits ? "commits" : "aborts", p->plan.txn->number);
    p->plan.txn->is_commit_requested = p->plan.commits;
    send_request(p, coordinator, KAFKA_API_END_TXN, &request, on_ended);
}

/* ---- delayed requests ---- */

/* The client has given up on a delayed request, so it never sees the response. */
static void ignore_response(void *data, const void *response)
{
    (void)data, (void)response;
}

static bool send_delayed_end(struct txn_producer *p)
{
    const struct kafka_end_txn_request request = end_request_of(p, p->delayed.epoch, p->delayed.commits);
    struct model_connection *coordinator = coordinator_link_ensure(&p->coordinator);
    if (coordinator != NULL)
        model_connection_send(coordinator, KAFKA_API_END_TXN, &request, 0, ignore_response, NULL);
    return coordinator != NULL;
}

static void send_delayed_if_due(struct txn_producer *p)
{
    struct delayed_request *d = &p->delayed;
    bool is_end = d->kind == TXN_DELAY_END_COPY;
    if (d->kind == TXN_DELAY_NOTHING || model_now_ms(p->client) < d->due_ms)
        return;
    if (is_end ? !send_delayed_end(p) : !txn_batch_send(&d->batch, d->epoch, ignore_response, NULL))
        return;
    model_trace(p->client, "a delayed request of epoch %d arrives", d->epoch.epoch);
    model_count(p->client, is_end ? "txn_ends_delayed" : "txn_batches_delayed");
    d->kind = TXN_DELAY_NOTHING;
}

/* ---- the producer ---- */

static void send_when_connected(struct txn_producer *p, struct coordinator_link *link,
                                void (*send)(struct txn_producer *p, struct model_connection *connection))
{
    struct model_connection *connection = p->in_flight ? NULL : coordinator_link_ensure(link);
    if (connection != NULL)
        send(p, connection);
}

static void write_records(struct txn_producer *p)
{
    if ((txn_batches_due(p) & ~p->added) != 0)
        send_when_connected(p, &p->coordinator, add_partitions);
    if (!txn_batches_send(p) || p->in_flight)
        return;
    if (p->has_failed || !p->plan.txn->has_offsets)
        start_ending(p);
    else
        p->state = txn_producer_is_version_2(p) ? TXN_PRODUCER_SENDING_OFFSETS : TXN_PRODUCER_ADDING_GROUP;
}

void txn_producer_poll(struct txn_producer *p)
{
    coordinator_link_tick(&p->coordinator);
    send_delayed_if_due(p);
    if (p->state == TXN_PRODUCER_WRITING)
        write_records(p);
    if (p->state == TXN_PRODUCER_INITIALIZING)
        send_when_connected(p, &p->coordinator, init);
    else if (p->state == TXN_PRODUCER_ADDING_GROUP)
        send_when_connected(p, &p->coordinator, add_group);
    else if (p->state == TXN_PRODUCER_SENDING_OFFSETS)
        send_when_connected(p, p->group, send_offsets);
    else if (p->state == TXN_PRODUCER_ENDING && model_now_ms(p->client) >= p->end_due_ms)
        send_when_connected(p, &p->coordinator, end);
}

void txn_producer_execute(struct txn_producer *p, const struct txn_plan *plan)
{
    ASSERT(p->state == TXN_PRODUCER_READY);
    bool is_version_2 = txn_producer_is_version_2(p);
    p->state = TXN_PRODUCER_WRITING;
    p->plan = *plan;
    p->plan.txn->delayed_outcomes = is_version_2 ? 0 : p->delayed_outcomes;
    p->start_ns = sim_now_ns(p->client->options.sim);
    p->added = is_version_2 ? ~0u : 0;
    p->has_failed = p->has_committed = false;
    txn_batches_prepare(p);
}

struct txn_producer *txn_producer_create(struct model_client *client, struct txn_history *history,
                                         struct txn_identity *identity, struct coordinator_link *group)
{
    struct txn_producer *p = memory_alloc(sizeof(*p));
    *p = (struct txn_producer){
        .client = client, .history = history, .identity = identity, .group = group, .epoch = {-1, -1}};
    coordinator_link_init(&p->coordinator, client, LINK_TRANSACTION, identity->name);
    return p;
}

void txn_producer_close(struct txn_producer *p)
{
    coordinator_link_close(&p->coordinator);
}

enum txn_producer_state txn_producer_state(const struct txn_producer *p)
{
    return p->state;
}

bool txn_producer_has_committed(const struct txn_producer *p)
{
    return p->has_committed;
}
