/* Implements the batching, retries and epoch bumps of a model idempotent Kafka producer. */
#include "tests/sim/kafka/producer.h"
#include "node/base/assert.h"
#include "proto/batch.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/checkers/pauses.h"
#include "tests/sim/clients/forgery.h"
#include <stdlib.h>

enum {
    PARTITIONS = HISTORY_TOPICS * HISTORY_PARTITIONS,
    MAX_IN_FLIGHT = 5,
    MAX_BATCH_RECORDS = 16,
    MAX_BATCH_BYTES = 16 * 1024,
    MAX_QUEUED_BATCHES = 8, /* Limit per partition. The application drops further records. */
    LARGE_VALUE_BYTES = 16 * 1024,
    DELIVERY_TIMEOUT_MS = 1000,
};

struct model_batch {
    struct list node;
    struct producer_partition *partition;
    struct batch_builder builder;
    uint32_t records[MAX_BATCH_RECORDS]; /* The records' sequence numbers in the history. */
    int32_t sequence;     /* -1 until the batch is first sent. After that it accepts no more records. */
    int32_t leader_epoch; /* Leader epoch of the last attempt. */
    uint64_t created_ms;
    uint64_t retry_ms;
    unsigned attempts;
    bool in_flight;
    bool renumbered;   /* True if the sequence has changed since the last attempt. */
    bool maybe_stored; /* True if an attempt had an unknown outcome. */
};

struct producer_partition {
    unsigned topic, index;
    struct list batches; /* Batches without an outcome, oldest first. */
    unsigned queued;
    unsigned in_flight;
    /* Producer epoch of the partition's batches. In Java it may be older than the producer's. */
    int16_t epoch;
    int32_t next_sequence;
    int32_t next_ack;                /* The sequence after the highest acknowledged one. */
    struct model_connection *leader; /* Connection used for the last attempt. */
    uint64_t next_send_ms;
    bool draining; /* If true, librdkafka sends nothing until no batch is in flight. */
};

struct model_producer {
    struct model_client client;
    unsigned number; /* The producer's number in the history. */
    int64_t id;      /* -1 until InitProducerId has succeeded. */
    int16_t epoch;
    bool init_in_flight;
    uint64_t init_retry_ms;
    bool bump_pending; /* If true, nothing is sent until all partitions are drained. */
    bool has_gap;      /* True if a batch has failed permanently in this epoch. */
    bool is_broken;
    bool expires; /* True if the delivery timeout is shorter than a run. */
    /* Maximum delay between two batches of a partition. It models the time that a real client needs to write
     * a large batch, so a node's state can change between two pipelined batches. */
    uint64_t send_gap_ms;
    enum batch_codec codec;
    size_t value_bytes;
    uint64_t pause_ns; /* Average interval between bursts of records. */
    struct env_timer application;
    struct producer_partition partitions[PARTITIONS]; /* Ordered by topic. */
};

struct produce_attempt {
    struct model_producer *producer;
    unsigned count;
    struct model_batch *batches[PARTITIONS]; /* Ordered by topic. */
};

static bool is_java(const struct model_producer *p)
{
    return p->client.profile->family == MODEL_JAVA;
}

static struct model_batch *batch_of(struct list *node)
{
    return LIST_ITEM(node, struct model_batch, node);
}

static struct model_batch *oldest_batch(const struct producer_partition *partition)
{
    return partition->queued > 0 ? batch_of(list_first(&partition->batches)) : NULL;
}

static void trace_batch(const struct model_producer *p, const struct model_batch *b, const char *event)
{
    model_trace(&p->client, "topic%u/%u epoch %d sequence %d (%d records from %u of producer %u) %s",
                b->partition->topic, b->partition->index, b->partition->epoch, b->sequence, b->builder.count,
                b->records[0], p->number, event);
}

/* ---- outcomes ---- */

/* Reports the records to the history and frees the batch. `base_offset` is -1 if it is unknown. */
static void complete_batch(struct model_producer *p, struct model_batch *b, int status, int64_t base_offset)
{
    ASSERT(!b->in_flight);
    trace_batch(p, b, status == 0 ? "is delivered" : "fails");
    for (int32_t i = 0; i < b->builder.count; i++)
        history_delivered(p->client.options.history, p->number, b->records[i], status,
                          base_offset < 0 ? -1 : base_offset + i);
    if (status == 0)
        pauses_progress(p->client.options.history->pauses, CLIENT_KAFKA_PRODUCER, "on %s, topic%u/%u",
                        sim_host_name(p->client.options.host), b->partition->topic, b->partition->index);
    list_remove(&b->node);
    b->partition->queued--;
    batch_builder_close(&b->builder);
    free(b);
}

static void fail_batch(struct model_producer *p, struct model_batch *b)
{
    complete_batch(p, b, b->maybe_stored ? ERR_OUTCOME_UNKNOWN : ERR_INVALID_ARGUMENT, -1);
}

static void acknowledge_batch(struct model_producer *p, struct model_batch *b, int64_t base_offset)
{
    struct producer_partition *partition = b->partition;
    /* librdkafka treats all earlier batches as stored too, because the broker checks sequence numbers. */
    while (!is_java(p) && oldest_batch(partition) != b) {
        model_count(&p->client, "model_implicit_acks");
        complete_batch(p, oldest_batch(partition), 0, -1);
    }
    if (b->sequence + b->builder.count > partition->next_ack)
        partition->next_ack = b->sequence + b->builder.count;
    model_count(&p->client, is_java(p) ? "model_batches_acked java" : "model_batches_acked librdkafka");
    complete_batch(p, b, 0, base_offset);
}

static void retry_batch(struct model_producer *p, struct model_batch *b)
{
    trace_batch(p, b, "will be retried");
    b->retry_ms = model_backoff_deadline_ms(&p->client);
    b->partition->draining = true;
}

/* ---- epochs ---- */

/* Moves a partition to the producer's current epoch, and renumbers its already sent batches starting at 0. */
static void restart_sequence(struct model_producer *p, struct producer_partition *partition)
{
    partition->epoch = p->epoch;
    partition->next_sequence = partition->next_ack = 0;
    LIST_FOR_EACH (node, &partition->batches) {
        struct model_batch *b = batch_of(node);
        if (b->sequence < 0)
            break;
        b->sequence = partition->next_sequence;
        b->renumbered = true;
        partition->next_sequence += b->builder.count;
    }
}

/* Both libraries bump the epoch of an idempotent producer locally, without InitProducerId (KIP-360). */
static void request_epoch_bump(struct model_producer *p, struct producer_partition *partition)
{
    model_trace(&p->client, "needs a new epoch because of topic%u/%u", partition->topic, partition->index);
    if (!is_java(p)) {
        p->bump_pending = true;
        return;
    }
    model_count(&p->client, "model_epoch_bumps java");
    p->epoch++;
    restart_sequence(p, partition);
}

/* After a permanent error, librdkafka also renumbers batches with an unknown outcome, and so may
 * duplicate them. As in expire_batches, the model gives them up, so that any other duplicate is a violation.
 */
static void fail_uncertain_batches(struct model_producer *p, struct producer_partition *partition)
{
    struct model_batch *uncertain[MAX_QUEUED_BATCHES];
    unsigned count = 0;
    LIST_FOR_EACH (node, &partition->batches)
        if (batch_of(node)->maybe_stored)
            uncertain[count++] = batch_of(node);
    for (unsigned i = 0; i < count; i++)
        fail_batch(p, uncertain[i]);
}

static void bump_epoch_if_drained(struct model_producer *p)
{
    for (unsigned i = 0; i < PARTITIONS; i++)
        if (p->partitions[i].in_flight > 0)
            return;
    model_count(&p->client, is_java(p) ? "model_epoch_bumps java" : "model_epoch_bumps librdkafka");
    for (unsigned i = 0; i < PARTITIONS && p->has_gap; i++)
        fail_uncertain_batches(p, &p->partitions[i]);
    p->bump_pending = p->has_gap = false;
    p->epoch++;
    for (unsigned i = 0; i < PARTITIONS; i++)
        restart_sequence(p, &p->partitions[i]);
}

/* Applies the delivery timeout to `count` partitions, which an epoch bump would renumber together.
 *
 * The real libraries expire batches one by one. The resulting epoch bump may duplicate a newer batch whose
 * outcome is unknown. No broker can prevent that, so the model waits until all sent batches can expire
 * together. */
static void expire_batches(struct model_producer *p, struct producer_partition *partitions, unsigned count)
{
    struct producer_partition *expired = NULL;
    for (unsigned i = 0; i < count; i++) {
        LIST_FOR_EACH (node, &partitions[i].batches) {
            const struct model_batch *b = batch_of(node);
            if (b->sequence < 0)
                break;
            if (b->in_flight || model_now_ms(&p->client) < b->created_ms + DELIVERY_TIMEOUT_MS)
                return;
            expired = &partitions[i];
        }
    }
    if (expired == NULL)
        return;
    for (unsigned i = 0; i < count; i++)
        while (partitions[i].queued > 0 && oldest_batch(&partitions[i])->sequence >= 0)
            fail_batch(p, oldest_batch(&partitions[i]));
    request_epoch_bump(p, expired);
}

/* ---- responses ---- */

/* librdkafka gives up. That is right only if the cluster has lost a batch that it had acknowledged. */
static void raise_fatal_error(struct model_producer *p, int16_t error)
{
    p->is_broken = true;
    if (!history_has_lost_ack(p->client.options.history, p->number))
        model_fail_on_error(&p->client, KAFKA_API_PRODUCE, error);
}

static void handle_out_of_order(struct model_producer *p, struct model_batch *b)
{
    int32_t gap = b->sequence - b->partition->next_ack;
    retry_batch(p, b);
    if (!is_java(p) && gap <= 0)
        raise_fatal_error(p, KAFKA_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
    else if (!is_java(p) || (gap == 0 && !b->renumbered))
        request_epoch_bump(p, b->partition);
}

static void handle_unknown_producer(struct model_producer *p, struct model_batch *b, int64_t log_start_offset)
{
    retry_batch(p, b);
    if (!is_java(p) && b->maybe_stored)
        raise_fatal_error(p, KAFKA_ERR_UNKNOWN_PRODUCER_ID);
    else if (!is_java(p) || (log_start_offset >= 0 && !b->renumbered))
        request_epoch_bump(p, b->partition);
}

static void handle_result(struct model_producer *p, struct model_batch *b,
                          const struct kafka_produce_response_partition *result)
{
    struct producer_partition *partition = b->partition;
    int16_t error = result->error_code;
    model_count_error(&p->client, KAFKA_API_PRODUCE, error);
    b->maybe_stored |= error == KAFKA_ERR_REQUEST_TIMED_OUT || error == KAFKA_ERR_NETWORK_EXCEPTION ||
                       error == KAFKA_ERR_NOT_ENOUGH_REPLICAS_AFTER_APPEND;
    if (result->current_leader != NULL)
        model_client_apply_hint(
            &p->client, partition->topic, partition->index,
            (struct model_leader){result->current_leader->leader_id, result->current_leader->leader_epoch});
    switch (model_produce_reaction(p->client.profile->family, error)) {
    case REACTION_SUCCEED:
        acknowledge_batch(p, b, error == KAFKA_ERR_NONE ? result->base_offset : -1);
        break;
    case REACTION_REFRESH_AND_RETRY:
        model_client_refresh_metadata(&p->client);
        retry_batch(p, b);
        break;
    case REACTION_RETRY:
        retry_batch(p, b);
        break;
    case REACTION_OUT_OF_ORDER:
        handle_out_of_order(p, b);
        break;
    case REACTION_UNKNOWN_PRODUCER:
        handle_unknown_producer(p, b, result->log_start_offset);
        break;
    case REACTION_FAIL:
        /* The model sends only valid batches, so only a limit justifies a permanent error. */
        model_fail_on_error(&p->client, KAFKA_API_PRODUCE, error);
        fail_batch(p, b);
        p->bump_pending = p->has_gap = true;
        break;
    }
}

static const struct kafka_produce_response_partition *find_result(const struct model_producer *p,
                                                                  const struct kafka_produce_response *m,
                                                                  const struct producer_partition *partition)
{
    for (int32_t i = 0; i < m->responses.count; i++) {
        const struct kafka_produce_response_topic *t = &m->responses.items[i];
        if (!kafka_string_is(t->name, p->client.topics[partition->topic].name))
            continue;
        for (int32_t k = 0; k < t->partition_responses.count; k++)
            if (t->partition_responses.items[k].index == (int32_t)partition->index)
                return &t->partition_responses.items[k];
    }
    return NULL;
}

static void on_produce(void *data, const void *response)
{
    struct produce_attempt *attempt = data;
    struct model_producer *p = attempt->producer;
    const struct kafka_produce_response *m = response;
    for (unsigned i = 0; i < attempt->count; i++) {
        struct model_batch *b = attempt->batches[i];
        const struct kafka_produce_response_partition *result =
            m != NULL ? find_result(p, m, b->partition) : NULL;
        b->in_flight = false;
        b->partition->in_flight--;
        if (result != NULL) {
            handle_result(p, b, result);
            continue;
        }
        if (m != NULL)
            model_fail(&p->client, "a Produce response omits a partition of its request");
        model_count(&p->client, "model_batches_disconnected");
        b->maybe_stored = true;
        retry_batch(p, b);
    }
    for (int32_t i = 0; m != NULL && i < m->node_endpoints.count; i++) {
        const struct kafka_produce_response_node_endpoint *e = &m->node_endpoints.items[i];
        model_client_add_broker(&p->client, e->node_id, e->host, e->port);
    }
    free(attempt);
}

/* ---- requests ---- */

static bool librdkafka_may_send(const struct model_producer *p, const struct model_batch *b,
                                const struct model_connection *leader)
{
    const struct producer_partition *partition = b->partition;
    if (partition->in_flight > 0 && (partition->draining || partition->leader != leader))
        return false;
    return partition->in_flight < MAX_IN_FLIGHT && model_now_ms(&p->client) >= b->retry_ms;
}

static bool java_may_send(const struct model_producer *p, const struct model_batch *b,
                          const struct model_connection *leader)
{
    const struct producer_partition *partition = b->partition;
    int32_t leader_epoch = p->client.topics[partition->topic].leaders[partition->index].epoch;
    bool must_be_oldest = b->sequence >= 0 || partition->epoch != p->epoch;
    if (leader->in_flight >= MAX_IN_FLIGHT || (must_be_oldest && b != oldest_batch(partition)))
        return false;
    return model_now_ms(&p->client) >= b->retry_ms || leader_epoch > b->leader_epoch;
}

/* Returns the partition's next batch if it may be sent now, and sets `*leader` to its destination. */
static struct model_batch *sendable_batch(struct model_producer *p, struct producer_partition *partition,
                                          struct model_connection **leader)
{
    if (model_now_ms(&p->client) < partition->next_send_ms)
        return NULL;
    LIST_FOR_EACH (node, &partition->batches) {
        struct model_batch *b = batch_of(node);
        if (b->in_flight)
            continue;
        *leader = model_client_leader(&p->client, partition->topic, partition->index);
        if (*leader == NULL)
            return NULL;
        return (is_java(p) ? java_may_send : librdkafka_may_send)(p, b, *leader) ? b : NULL;
    }
    return NULL;
}

/* Gives the batch its sequence if it has none, marks it in flight, and appends its encoding to `out`. */
static void begin_attempt(struct model_producer *p, struct model_batch *b, struct model_connection *leader,
                          struct bytes *out)
{
    struct producer_partition *partition = b->partition;
    if (b->sequence < 0) {
        if (partition->epoch != p->epoch)
            restart_sequence(p, partition);
        b->sequence = partition->next_sequence;
        partition->next_sequence += b->builder.count;
    }
    if (++partition->in_flight == MAX_IN_FLIGHT)
        model_count(&p->client, "model_pipelines_full");
    partition->leader = leader;
    partition->draining = false;
    partition->next_send_ms = model_now_ms(&p->client) + model_random(&p->client, p->send_gap_ms + 1);
    b->leader_epoch = p->client.topics[partition->topic].leaders[partition->index].epoch;
    b->attempts++;
    b->in_flight = true;
    b->renumbered = false;
    trace_batch(p, b, "is sent");
    const struct batch_options options = {.codec = p->codec,
                                          .producer_id = p->id,
                                          .producer_epoch = partition->epoch,
                                          .base_sequence = b->sequence};
    int rv = batch_builder_finish(&b->builder, &options, out);
    ASSERT(rv == 0);
}

static void send_attempt(struct model_producer *p, struct produce_attempt *attempt,
                         struct model_connection *leader)
{
    struct kafka_produce_request request = kafka_produce_request_default;
    struct kafka_produce_request_topic topics[HISTORY_TOPICS], *topic = NULL;
    struct kafka_produce_request_partition partitions[PARTITIONS];
    struct bytes encoded[PARTITIONS];
    request.acks = -1;
    /* By default, Java sends its own request timeout as the broker's timeout. librdkafka sends half of it. */
    request.timeout_ms = (int32_t)(p->client.request_timeout_ms / (is_java(p) ? 1 : 2));
    request.topic_data.items = topics;
    for (unsigned i = 0; i < attempt->count; i++) {
        struct model_batch *b = attempt->batches[i];
        if (i == 0 || b->partition->topic != attempt->batches[i - 1]->partition->topic) {
            topic = &topics[request.topic_data.count++];
            *topic = (struct kafka_produce_request_topic){
                .name = kafka_string_of(p->client.topics[b->partition->topic].name),
                .partition_data = {&partitions[i], 0}};
        }
        bytes_init(&encoded[i]);
        begin_attempt(p, b, leader, &encoded[i]);
        topic->partition_data.items[topic->partition_data.count++] = (struct kafka_produce_request_partition){
            .index = (int32_t)b->partition->index, .records = {encoded[i].data, (int32_t)encoded[i].size}};
    }
    model_connection_send(leader, KAFKA_API_PRODUCE, &request, 0, on_produce, attempt);
    for (unsigned i = 0; i < attempt->count; i++)
        bytes_close(&encoded[i]);
}

/* Sends the next batch of partition `first`. The Java model adds batches of later partitions that have the
 * same leader. Returns false if the partition has nothing to send now. */
static bool send_next(struct model_producer *p, unsigned first)
{
    struct model_connection *leader, *other_leader;
    struct model_batch *b = sendable_batch(p, &p->partitions[first], &leader);
    if (b == NULL)
        return false;
    struct produce_attempt *attempt = memory_alloc(sizeof(*attempt));
    *attempt = (struct produce_attempt){.producer = p, .count = 1, .batches = {b}};
    for (unsigned i = first + 1; i < PARTITIONS && is_java(p); i++) {
        b = sendable_batch(p, &p->partitions[i], &other_leader);
        if (b != NULL && other_leader == leader)
            attempt->batches[attempt->count++] = b;
    }
    send_attempt(p, attempt, leader);
    return true;
}

static void on_init_producer_id(void *data, const void *response)
{
    struct model_producer *p = data;
    const struct kafka_init_producer_id_response *m = response;
    p->init_in_flight = false;
    p->init_retry_ms = model_backoff_deadline_ms(&p->client);
    if (m == NULL)
        return;
    model_count_error(&p->client, KAFKA_API_INIT_PRODUCER_ID, m->error_code);
    if (m->error_code == KAFKA_ERR_NONE) {
        p->id = m->producer_id;
        history_identified(p->client.options.history, p->number, p->id);
        p->epoch = m->producer_epoch;
        for (unsigned i = 0; i < PARTITIONS; i++)
            restart_sequence(p, &p->partitions[i]);
    } else if (m->error_code != KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS &&
               m->error_code != KAFKA_ERR_COORDINATOR_NOT_AVAILABLE) {
        model_fail_on_error(&p->client, KAFKA_API_INIT_PRODUCER_ID, m->error_code);
    }
}

static void request_producer_id(struct model_producer *p)
{
    struct kafka_init_producer_id_request request = kafka_init_producer_id_request_default;
    if (p->init_in_flight || model_now_ms(&p->client) < p->init_retry_ms)
        return;
    struct model_connection *connection = model_client_any_broker(&p->client);
    if (connection == NULL)
        return;
    request.transactional_id = kafka_string_null();
    request.transaction_timeout_ms = is_java(p) ? INT32_MAX : -1;
    p->init_in_flight = true;
    model_connection_send(connection, KAFKA_API_INIT_PRODUCER_ID, &request, 0, on_init_producer_id, p);
}

static void on_poll(void *data)
{
    struct model_producer *p = data;
    unsigned bump_scope = is_java(p) ? 1 : PARTITIONS;
    if (p->is_broken)
        return;
    if (p->id < 0) {
        request_producer_id(p);
        return;
    }
    for (unsigned i = 0; i < PARTITIONS && p->expires; i += bump_scope)
        expire_batches(p, &p->partitions[i], bump_scope);
    if (p->bump_pending)
        bump_epoch_if_drained(p);
    for (unsigned i = 0; i < PARTITIONS && !p->bump_pending; i++)
        while (send_next(p, i))
            ;
}

/* ---- the application ---- */

/* Returns the batch that takes the partition's next record, or NULL if its queue is full. */
static struct model_batch *open_batch(struct model_producer *p, struct producer_partition *partition)
{
    struct model_batch *b = partition->queued > 0 ? batch_of(list_last(&partition->batches)) : NULL;
    if (b != NULL && b->sequence < 0 && b->builder.count < MAX_BATCH_RECORDS &&
        batch_builder_size(&b->builder) < MAX_BATCH_BYTES)
        return b;
    if (partition->queued == MAX_QUEUED_BATCHES)
        return NULL;
    b = memory_alloc(sizeof(*b));
    *b = (struct model_batch){.partition = partition, .sequence = -1, .created_ms = model_now_ms(&p->client)};
    batch_builder_init(&b->builder);
    list_push(&partition->batches, &b->node);
    partition->queued++;
    return b;
}

static void produce_record(struct model_producer *p)
{
    struct model_client *c = &p->client;
    unsigned char value[HISTORY_VALUE_MAX];
    unsigned topic = (unsigned)model_random(c, HISTORY_TOPICS);
    if (c->topics[topic].partition_count == 0)
        return;
    unsigned index = (unsigned)model_random(c, c->topics[topic].partition_count);
    struct model_batch *b = open_batch(p, &p->partitions[topic * HISTORY_PARTITIONS + index]);
    if (b == NULL)
        return;
    size_t padding = model_random(c, model_random(c, 300) == 0 ? LARGE_VALUE_BYTES : p->value_bytes);
    size_t size = history_next_value(c->options.history, p->number, padding, value);
    int64_t now_ms = env_wall_ms(c->env);
    b->records[b->builder.count] = history_sent(c->options.history, p->number, topic, index, now_ms);
    struct record_header forged;
    size_t header_count = forgery_make(b->records[b->builder.count], &forged);
    batch_builder_add(&b->builder, now_ms, NULL, 0, value, size, &forged, header_count);
}

static void on_application_timer(struct env_timer *timer)
{
    struct model_producer *p = container_of(timer, struct model_producer, application);
    for (uint64_t n = 1 + model_random(&p->client, 4); n > 0; n--)
        produce_record(p);
    env_timer_start(p->client.env, timer, 1 + model_random(&p->client, 2 * p->pause_ns),
                    on_application_timer);
    model_client_wake(&p->client);
}

struct model_producer *model_producer_create(const struct model_options *options,
                                             const struct model_profile *profile, size_t value_bytes)
{
    struct model_producer *p = memory_zalloc(sizeof(*p));
    model_client_init(&p->client, options, profile, on_poll, p);
    p->number = history_add_producer(options->history, -1, true);
    p->id = -1;
    p->expires = model_random(&p->client, 3) == 0;
    p->codec = model_random(&p->client, 4) == 0 ? BATCH_LZ4 : BATCH_NONE;
    p->send_gap_ms = 30 * model_random(&p->client, 4);
    p->value_bytes = value_bytes;
    p->pause_ns = (5 + model_random(&p->client, 30)) * NS_PER_MS;
    for (unsigned i = 0; i < PARTITIONS; i++) {
        p->partitions[i].topic = i / HISTORY_PARTITIONS;
        p->partitions[i].index = i % HISTORY_PARTITIONS;
        list_init(&p->partitions[i].batches);
    }
    env_timer_start(p->client.env, &p->application, p->pause_ns, on_application_timer);
    return p;
}

void model_producer_flush(struct model_producer *p)
{
    env_timer_stop(p->client.env, &p->application);
    p->expires = false;
}

bool model_producer_close_if_broken(struct model_producer *p)
{
    if (!p->is_broken)
        return false;
    model_count(&p->client, "model_producers_broken");
    model_producer_flush(p);
    model_client_close(&p->client);
    return true;
}

bool model_producer_is_idle(const struct model_producer *p, char *why, size_t why_size)
{
    for (unsigned i = 0; i < PARTITIONS; i++) {
        const struct model_batch *b = oldest_batch(&p->partitions[i]);
        if (b == NULL)
            continue;
        snprintf(why, why_size, "%s on %s has not delivered sequence %d to topic%u/%u in %u attempts",
                 p->client.profile->name, sim_host_name(p->client.options.host), b->sequence,
                 b->partition->topic, b->partition->index, b->attempts);
        return false;
    }
    return true;
}
