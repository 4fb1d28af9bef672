/* Plans the transactions of the writers and the processor; see application.h. */
#include "tests/sim/transactions/application.h"
#include "proto/util/memory.h"
#include "tests/sim/transactions/fetcher.h"
#include <stdlib.h>

enum {
    WRITER_PAUSE_MAX_MS = 200,
    WRITER_RECORDS_MAX = 5,
    POLL_PAUSE_MAX_MS = 200, /* Between two polls of the processor or a reader. */
    READER_WAIT_MS = 300,
    SHORT_PAUSE_MAX_MS = 80,
};

struct txn_application {
    struct model_client client;
    struct model_profile profile;
    struct txn_application_options options;
    struct txn_producer *producer; /* NULL for a reader. */
    struct txn_fetcher fetcher;
    uint64_t next_ms; /* Time of the next transaction or poll. */
    bool must_exit;

    /* The processor. */
    struct coordinator_link group;
    enum { POSITION_UNKNOWN, POSITION_REQUESTED, POSITION_KNOWN, POSITION_IN_TRANSACTION } position;
    int64_t offsets_floor;         /* The history's floor when the offsets were requested. */
    int64_t processed[TXN_INPUTS]; /* The offset after the last input that has an output. */
    unsigned input_count;
    struct txn_record *inputs[TXN_RECORDS_MAX];
    int64_t dropped[TXN_INPUTS]; /* The offset of the first input that did not fit, or -1. */
};

static bool one_in(struct txn_application *a, uint64_t n)
{
    return model_random(&a->client, n) == 0;
}

/* ---- plans ---- */

static uint64_t draw_pause_ms(struct txn_application *a)
{
    if (!one_in(a, 40))
        return one_in(a, 2) ? model_random(&a->client, SHORT_PAUSE_MAX_MS) : 0;
    model_count(&a->client, "txn_stalls");
    /* Some stalls end just as the coordinator aborts the transaction. */
    return (uint64_t)a->options.identity->timeout_ms * (90 + model_random(&a->client, 40)) / 100;
}

static void execute(struct txn_application *a, struct txn *t, unsigned batch_records)
{
    struct txn_plan plan = {.txn = t, .batch_records = batch_records, .commits = true};
    plan.fences_delayed = a->options.role == TXN_PROCESSOR || one_in(a, 2);
    if (!*a->options.is_draining && a->client.options.history->pauses == NULL) {
        plan.commits = !one_in(a, 4);
        plan.last_batch_pause_ms = draw_pause_ms(a);
        plan.end_pause_ms = draw_pause_ms(a);
        plan.delay = one_in(a, 3) ? (enum txn_delay)model_random(&a->client, TXN_DELAYS) : TXN_DELAY_NOTHING;
    }
    txn_producer_execute(a->producer, &plan);
}

/* ---- writers ---- */

static void run_writer(struct txn_application *a)
{
    struct model_client *c = &a->client;
    if (*a->options.is_draining || model_now_ms(c) < a->next_ms)
        return;
    struct txn *t = txn_history_begin(a->options.history);
    for (uint64_t n = 1 + model_random(c, WRITER_RECORDS_MAX); n > 0; n--) {
        unsigned partition = (unsigned)model_random(c, TXN_PARTITIONS);
        txn_add_record(t, partition, model_random(c, a->options.padding_max));
    }
    execute(a, t, 1 + (unsigned)model_random(c, 3));
    a->next_ms = model_now_ms(c) + model_random(c, 2 * WRITER_PAUSE_MAX_MS);
}

/* ---- the processor ---- */

/* Returns the number of the transaction that an offset's metadata names, or -1. */
static int64_t number_in(struct kafka_string metadata)
{
    char text[16];
    if (metadata.size <= 0)
        return -1;
    snprintf(text, sizeof(text), "%.*s", (int)metadata.size, metadata.data);
    return strtoll(text, NULL, 10);
}

static void adopt_offsets(struct txn_application *a, const struct kafka_offset_fetch_response_topic *topic)
{
    int64_t offsets[TXN_INPUTS], numbers[TXN_INPUTS];
    for (unsigned p = 0; p < TXN_INPUTS; p++) {
        offsets[p] = topic->partitions.items[p].committed_offset;
        numbers[p] = number_in(topic->partitions.items[p].metadata);
        a->fetcher.offsets[p] = a->processed[p] = offsets[p] < 0 ? 0 : offsets[p];
    }
    txn_history_offsets_fetched(a->options.history, offsets, numbers, a->offsets_floor);
    a->position = POSITION_KNOWN;
}

static void on_offsets(void *data, const void *response)
{
    struct txn_application *a = data;
    const struct kafka_offset_fetch_response *m = response;
    a->position = POSITION_UNKNOWN;
    if (m == NULL)
        return;
    struct kafka_offset_fetch_response_group group = {.topics = {m->topics.items, m->topics.count},
                                                      .error_code = m->error_code};
    if (m->groups.count > 0)
        group = m->groups.items[0];
    int16_t error = group.error_code;
    for (unsigned p = 0; p < TXN_INPUTS && error == KAFKA_ERR_NONE; p++)
        error = group.topics.items[0].partitions.items[p].error_code;
    if (error == KAFKA_ERR_NONE)
        adopt_offsets(a, &group.topics.items[0]);
    else if (!coordinator_link_must_retry(&a->group, KAFKA_API_OFFSET_FETCH, error))
        model_fail_on_error(&a->client, KAFKA_API_OFFSET_FETCH, error);
}

static void fetch_offsets(struct txn_application *a)
{
    int32_t indexes[TXN_INPUTS];
    struct model_connection *coordinator = coordinator_link_ensure(&a->group);
    if (coordinator == NULL)
        return;
    for (unsigned p = 0; p < TXN_INPUTS; p++)
        indexes[p] = txn_partitions[p].index;
    struct kafka_offset_fetch_request_topic topic = {kafka_string_of(txn_topic_names[TXN_INPUT_TOPIC]),
                                                     {indexes, TXN_INPUTS}};
    struct kafka_offset_fetch_request_group group = {.group_id = kafka_string_of(TXN_GROUP),
                                                     .member_id = kafka_string_null(),
                                                     .member_epoch = -1,
                                                     .topics = {&topic, 1}};
    const struct kafka_offset_fetch_request request = {
        .group_id = group.group_id, .topics = {&topic, 1}, .groups = {&group, 1}, .require_stable = true};
    a->position = POSITION_REQUESTED;
    a->offsets_floor = a->options.history->offsets_floor;
    model_connection_send(coordinator, KAFKA_API_OFFSET_FETCH, &request, 0, on_offsets, a);
}

static void on_input(void *data, struct txn_record *r)
{
    struct txn_application *a = data;
    if (a->input_count < TXN_RECORDS_MAX)
        a->inputs[a->input_count++] = r;
    else if (a->dropped[r->partition] < 0)
        a->dropped[r->partition] = r->offset;
}

static void process_inputs(struct txn_application *a)
{
    struct txn *t = txn_history_begin(a->options.history);
    for (unsigned i = 0; i < a->input_count; i++) {
        txn_add_record(t, TXN_OUTPUT, 0)->input = a->inputs[i];
        a->processed[a->inputs[i]->partition] = a->inputs[i]->offset + 1;
    }
    for (unsigned p = 0; p < TXN_INPUTS; p++) {
        t->offsets[p] = a->processed[p];
        if (a->dropped[p] >= 0)
            a->fetcher.offsets[p] = a->dropped[p];
        a->dropped[p] = -1;
    }
    t->has_offsets = true;
    a->input_count = 0;
    a->position = POSITION_IN_TRANSACTION;
    execute(a, t, TXN_RECORDS_MAX);
}

/* Polls now and then, because a response for every batch would cost much more CPU time. */
static void poll_if_due(struct txn_application *a)
{
    if (model_now_ms(&a->client) < a->next_ms)
        return;
    unsigned before = a->fetcher.in_flight;
    txn_fetcher_poll(&a->fetcher);
    if (a->fetcher.in_flight != before)
        a->next_ms = model_now_ms(&a->client) +
                     model_random(&a->client, POLL_PAUSE_MAX_MS / (*a->options.is_draining ? 10u : 1u));
}

static void run_processor(struct txn_application *a)
{
    /* Some commits are followed by an offset fetch too, as if the group had rebalanced. */
    if (a->position == POSITION_IN_TRANSACTION)
        a->position =
            txn_producer_has_committed(a->producer) && !one_in(a, 4) ? POSITION_KNOWN : POSITION_UNKNOWN;
    if (a->position == POSITION_UNKNOWN)
        fetch_offsets(a);
    if (a->position != POSITION_KNOWN || a->fetcher.in_flight != 0)
        return;
    if (a->input_count > 0)
        process_inputs(a);
    else
        poll_if_due(a);
}

/* ---- instances ---- */

static void on_poll(void *data)
{
    struct txn_application *a = data;
    if (a->must_exit || (a->producer != NULL && txn_producer_state(a->producer) == TXN_PRODUCER_FAILED)) {
        model_trace(&a->client, "exits");
        coordinator_link_close(&a->group);
        if (a->producer != NULL)
            txn_producer_close(a->producer);
        model_client_close(&a->client);
        return;
    }
    if (a->producer == NULL) {
        poll_if_due(a);
        return;
    }
    coordinator_link_tick(&a->group);
    if (txn_producer_state(a->producer) == TXN_PRODUCER_READY)
        (a->options.role == TXN_WRITER ? run_writer : run_processor)(a);
    txn_producer_poll(a->producer);
}

static void init_fetcher(struct txn_application *a)
{
    struct txn_fetcher_options options = {.partitions = (1u << TXN_PARTITIONS) - 1,
                                          .reads_committed = a->options.role != TXN_UNCOMMITTED_READER,
                                          .wait_ms = READER_WAIT_MS};
    /* A Fetch that waits would hold up the processor's Produce requests on the same connection. */
    if (a->options.role == TXN_PROCESSOR)
        options = (struct txn_fetcher_options){
            .partitions = (1u << TXN_INPUTS) - 1, .reads_committed = true, .on_record = on_input, .data = a};
    txn_fetcher_init(&a->fetcher, &a->client, a->options.history, &options);
    for (unsigned p = 0; p < TXN_INPUTS; p++)
        a->dropped[p] = -1;
}

struct txn_application *txn_application_create(const struct model_options *client_options,
                                               const struct txn_application_options *options)
{
    struct txn_application *a = memory_zalloc(sizeof(*a));
    struct model_options with_topics = *client_options;
    with_topics.topics = txn_topic_names;
    a->options = *options;
    /* The Java client is the last profile. Half of the instances use it with version 2. */
    uint64_t choice = sim_random(client_options->sim, 2 * MODEL_PROFILES);
    a->profile = *model_profile_at(choice < MODEL_PROFILES ? (unsigned)choice : MODEL_PROFILES - 1);
    if (choice >= MODEL_PROFILES)
        txn_profile_use_version_2(&a->profile);
    model_client_init(&a->client, &with_topics, &a->profile, on_poll, a);
    coordinator_link_init(&a->group, &a->client, LINK_GROUP, TXN_GROUP);
    if (options->role == TXN_WRITER || options->role == TXN_PROCESSOR)
        a->producer = txn_producer_create(&a->client, options->history, options->identity, &a->group);
    if (options->role != TXN_WRITER)
        init_fetcher(a);
    return a;
}

void txn_application_crash(struct txn_application *a)
{
    a->must_exit = true;
}

bool txn_application_has_exited(const struct txn_application *a)
{
    return a->client.is_closed;
}

bool txn_application_is_busy(const struct txn_application *a)
{
    return a->producer != NULL && txn_producer_state(a->producer) != TXN_PRODUCER_READY;
}

int64_t txn_application_position(const struct txn_application *a, unsigned partition)
{
    return a->fetcher.offsets[partition];
}
