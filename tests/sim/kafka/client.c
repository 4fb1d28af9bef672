/* Implements broker selection, metadata refresh and the event loop of a model Kafka client. */
#include "tests/sim/kafka/client.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/checkers/pauses.h"
#include "tests/sim/faults/tiny_limits.h"
#include <inttypes.h>
#include <stdarg.h>

enum {
    TICK_MS = 10,
    ARENA_BYTES = 1024 * 1024,
    METADATA_MAX_AGE_MS = 300000, /* This is the libraries' default, and longer than any run. */
    /* librdkafka 2.10 and later has been seen to need this long to recover from an empty broker list. */
    EMPTY_CLUSTER_STALL_MS = 60000,
};

uint64_t model_now_ms(const struct model_client *c)
{
    return env_now_ms(c->env);
}

uint64_t model_random(struct model_client *c, uint64_t limit)
{
    return sim_random(c->options.sim, limit);
}

uint64_t model_backoff_deadline_ms(struct model_client *c)
{
    return model_now_ms(c) + c->backoff_ms + model_random(c, c->backoff_ms / 2);
}

/* ---- reporting ---- */

static const char *kafka_error_text(int16_t error)
{
    switch (error) {
#define X(name, code)                                                                                        \
    case code:                                                                                               \
        return #name;
        KAFKA_ERROR_TABLE(X)
#undef X
    default:
        return "an undefined error code";
    }
}

void model_count(struct model_client *c, const char *counter)
{
    counters_add(c->options.history->counters, counter, 1);
}

void model_count_error(struct model_client *c, int16_t api_key, int16_t error)
{
    char name[COUNTER_NAME_SIZE];
    if (error == KAFKA_ERR_NONE)
        return;
    snprintf(name, sizeof(name), "%s %s", kafka_api_find(api_key)->name, kafka_error_text(error));
    model_count(c, name);
    model_trace(c, "%s", name);
}

void model_trace(const struct model_client *c, const char *format, ...)
{
    va_list arguments;
    if (!c->options.verbose)
        return;
    fprintf(stderr, "[%7" PRIu64 " ms] %s on %s: ", (uint64_t)(sim_now_ns(c->options.sim) / NS_PER_MS),
            c->profile->name, sim_host_name(c->options.host));
    va_start(arguments, format);
    vfprintf(stderr, format, arguments);
    va_end(arguments);
    fputc('\n', stderr);
}

void model_fail(struct model_client *c, const char *format, ...)
{
    char text[sizeof(c->options.history->violation)];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    history_fail(c->options.history, "%s on %s: %s", c->profile->name, sim_host_name(c->options.host), text);
}

void model_fail_on_error(struct model_client *c, int16_t api_key, int16_t error)
{
    /* After the error of a limit, the application tries again. */
    static const struct {
        enum limit_id limit;
        int16_t error;
    } of_limits[] = {
        {LIMIT_GROUPS, KAFKA_ERR_INVALID_REQUEST},
        {LIMIT_GROUPS, KAFKA_ERR_INVALID_GROUP_ID},
        {LIMIT_GROUPS, KAFKA_ERR_POLICY_VIOLATION},
        {LIMIT_GROUP_MEMBERS, KAFKA_ERR_GROUP_MAX_SIZE_REACHED},
        {LIMIT_MEMBER_BYTES, KAFKA_ERR_GROUP_ID_NOT_FOUND},
        {LIMIT_MEMBER_BYTES, KAFKA_ERR_GROUP_MAX_SIZE_REACHED},
        {LIMIT_CLASSIC_GROUP_BYTES, KAFKA_ERR_GROUP_MAX_SIZE_REACHED},
        {LIMIT_CLASSIC_GROUP_BYTES, KAFKA_ERR_UNKNOWN_SERVER_ERROR},
        {LIMIT_CLASSIC_TABLE_BYTES, KAFKA_ERR_GROUP_MAX_SIZE_REACHED},
        {LIMIT_CLASSIC_TABLE_BYTES, KAFKA_ERR_UNKNOWN_SERVER_ERROR},
        {LIMIT_CLASSIC_MEMBER_BYTES, KAFKA_ERR_GROUP_MAX_SIZE_REACHED},
        {LIMIT_CLASSIC_MEMBER_BYTES, KAFKA_ERR_UNKNOWN_SERVER_ERROR},
        {LIMIT_PRODUCERS, KAFKA_ERR_POLICY_VIOLATION},
        {LIMIT_PARTITION_PRODUCERS, KAFKA_ERR_POLICY_VIOLATION},
        {LIMIT_TRANSACTIONAL_IDS, KAFKA_ERR_POLICY_VIOLATION},
        {LIMIT_TRANSACTIONAL_ID_BYTES, KAFKA_ERR_POLICY_VIOLATION},
        {LIMIT_TRANSACTION_TABLE_BYTES, KAFKA_ERR_POLICY_VIOLATION},
        {LIMIT_OFFSET_BYTES, KAFKA_ERR_INVALID_COMMIT_OFFSET_SIZE},
        {LIMIT_TRANSACTION_PARTITIONS, KAFKA_ERR_INVALID_COMMIT_OFFSET_SIZE},
        {LIMIT_TRANSACTION_PARTITIONS, KAFKA_ERR_POLICY_VIOLATION},
        {LIMIT_TRANSACTION_PARTITIONS, KAFKA_ERR_TRANSACTION_ABORTABLE},
    };
    for (size_t i = 0; i < sizeof(of_limits) / sizeof(of_limits[0]); i++)
        if (of_limits[i].error == error &&
            tiny_limits_has(c->options.history->ranks.cluster, of_limits[i].limit))
            return;
    model_fail(c, "%s failed with %s, from which the client does not recover", kafka_api_find(api_key)->name,
               kafka_error_text(error));
}

/* ---- choosing a connection ---- */

static struct model_connection *use_bootstrap(struct model_client *c)
{
    if (c->bootstrap.stream == NULL) {
        char host[16];
        unsigned id = 1 + (unsigned)model_random(c, c->options.nodes);
        snprintf(host, sizeof(host), "n%u", id);
        /* The limits on pauses assume that a client leaves a frozen node after one timeout. */
        if (c->options.history->pauses != NULL && strcmp(host, c->bootstrap.host) == 0)
            snprintf(host, sizeof(host), "n%u", id % c->options.nodes + 1);
        if (model_now_ms(c) >= c->bootstrap.reconnect_ms)
            model_connection_set_address(&c->bootstrap, kafka_string_of(host), CLUSTER_KAFKA_PORT);
    }
    return model_connection_ensure(&c->bootstrap) ? &c->bootstrap : NULL;
}

/* Prefers an open connection, as the real libraries do, even if that broker has been returning unusable
 * metadata. */
struct model_connection *model_client_any_broker(struct model_client *c)
{
    struct model_connection *candidate = NULL;
    if (model_now_ms(c) < c->stalled_until_ms)
        return NULL;
    uint64_t first = model_random(c, c->broker_slots);
    for (unsigned i = 0; i < c->broker_slots; i++) {
        struct model_broker *b = &c->brokers[(first + i) % c->broker_slots];
        if (!b->is_known || b->connection.has_failed)
            continue;
        if (b->connection.is_ready)
            return &b->connection;
        if (candidate == NULL || b->connection.stream != NULL)
            candidate = &b->connection;
    }
    if (candidate == NULL)
        return use_bootstrap(c);
    model_connection_ensure(candidate);
    return NULL;
}

static struct model_broker *find_broker(struct model_client *c, int32_t id)
{
    uint32_t host_id = host_of_node((uint32_t)id);
    if (id < 1 || host_id < 1 || host_id > c->options.nodes ||
        slot_of_node((uint32_t)id) >= CLUSTER_MAX_NODES)
        return NULL;
    return &c->brokers[slot_of_node((uint32_t)id)];
}

struct model_connection *model_client_leader(struct model_client *c, unsigned topic, unsigned partition)
{
    return model_client_broker(c, c->topics[topic].leaders[partition].id);
}

struct model_connection *model_client_broker(struct model_client *c, int32_t id)
{
    struct model_broker *b = find_broker(c, id);
    if (b != NULL && b->is_known)
        return model_connection_ensure(&b->connection) ? &b->connection : NULL;
    model_client_refresh_metadata(c);
    return NULL;
}

/* ---- metadata ---- */

void model_client_refresh_metadata(struct model_client *c)
{
    c->metadata_due_ms = 0;
}

int model_client_find_topic(const struct model_client *c, struct kafka_string name, struct kafka_uuid id)
{
    for (int t = 0; t < (int)c->topic_count; t++)
        if (kafka_uuid_is_zero(id) ? kafka_string_is(name, c->topics[t].name)
                                   : memcmp(&id, &c->topics[t].id, sizeof(id)) == 0)
            return t;
    return -1;
}

void model_client_add_broker(struct model_client *c, int32_t id, struct kafka_string host, int32_t port)
{
    struct model_broker *b = find_broker(c, id);
    if (b == NULL) {
        model_fail(c, "a response lists broker %d, which does not exist", id);
        return;
    }
    b->is_known = true;
    if (slot_of_node((uint32_t)id) >= c->broker_slots)
        c->broker_slots = slot_of_node((uint32_t)id) + 1;
    model_connection_set_address(&b->connection, host, port);
}

static void set_leader(struct model_client *c, unsigned topic, unsigned partition, struct model_leader leader)
{
    struct model_leader *known = &c->topics[topic].leaders[partition];
    if (known->id != leader.id || known->epoch != leader.epoch)
        model_trace(c, "topic%u/%u has leader %d in epoch %d", topic, partition, leader.id, leader.epoch);
    known->id = leader.id;
    if (leader.epoch >= 0)
        known->epoch = leader.epoch;
}

void model_client_apply_hint(struct model_client *c, unsigned topic, unsigned partition,
                             struct model_leader hint)
{
    if (hint.id < 0 || hint.epoch <= c->topics[topic].leaders[partition].epoch)
        return;
    model_count(c, "model_leader_hints");
    set_leader(c, topic, partition, hint);
}

static void update_brokers(struct model_client *c, const struct kafka_metadata_response *m)
{
    bool listed[CLUSTER_MAX_NODES] = {false};
    for (int32_t i = 0; i < m->brokers.count; i++) {
        const struct kafka_metadata_response_broker *b = &m->brokers.items[i];
        model_client_add_broker(c, b->node_id, b->host, b->port);
        if (find_broker(c, b->node_id) != NULL)
            listed[slot_of_node((uint32_t)b->node_id)] = true;
    }
    for (unsigned i = 0; i < c->broker_slots; i++) {
        if (listed[i] || !c->brokers[i].is_known || c->profile->omitted_broker == OMITTED_BROKER_KEPT)
            continue;
        model_count(c, "model_brokers_dropped");
        model_trace(c, "drops broker %u", node_of_slot(i));
        c->brokers[i].is_known = false;
        if (c->profile->omitted_broker == OMITTED_BROKER_DISCONNECTED)
            model_connection_close(&c->brokers[i].connection);
    }
}

static void update_topic(struct model_client *c, const struct kafka_metadata_response_topic *m)
{
    int t = model_client_find_topic(c, m->name, (struct kafka_uuid){{0}});
    if (t < 0 || m->partitions.count > HISTORY_PARTITIONS) {
        model_fail(c, "Metadata lists a topic or partition that was not requested");
        return;
    }
    struct model_topic *topic = &c->topics[t];
    model_count_error(c, KAFKA_API_METADATA, m->error_code);
    /* A new cluster creates this topic only when all of its nodes are in sync, or after a wait. */
    bool may_be_missing = topic->partition_count == 0 && strcmp(topic->name, "__consumer_offsets") == 0;
    if (m->error_code == KAFKA_ERR_LEADER_NOT_AVAILABLE ||
        (m->error_code == KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION && may_be_missing)) {
        model_client_refresh_metadata(c);
        return;
    }
    /* The other topics exist before any client starts, so UNKNOWN_TOPIC_OR_PARTITION is a bug. */
    if (m->error_code != KAFKA_ERR_NONE) {
        model_fail_on_error(c, KAFKA_API_METADATA, m->error_code);
        return;
    }
    topic->id = m->topic_id;
    if (m->partitions.count > (int32_t)topic->partition_count)
        topic->partition_count = (unsigned)m->partitions.count;
    for (int32_t i = 0; i < m->partitions.count; i++) {
        const struct kafka_metadata_response_partition *p = &m->partitions.items[i];
        if (p->partition_index < 0 || p->partition_index >= m->partitions.count)
            model_fail(c, "Metadata lists partition %d of %d", p->partition_index, m->partitions.count);
        else if (p->leader_epoch >= 0 && p->leader_epoch < topic->leaders[p->partition_index].epoch)
            model_count(c, "model_stale_leaders_ignored");
        else
            set_leader(c, (unsigned)t, (unsigned)p->partition_index,
                       (struct model_leader){p->leader_id, p->leader_epoch});
    }
}

static void on_metadata(void *data, const void *response)
{
    struct model_client *c = data;
    const struct kafka_metadata_response *m = response;
    c->metadata_in_flight = false;
    c->metadata_backoff_until_ms = model_backoff_deadline_ms(c);
    if (m == NULL)
        return;
    if (m->brokers.count <= 0) {
        model_count(c, "model_empty_clusters");
        model_trace(c, "Metadata lists no brokers");
        model_client_refresh_metadata(c);
        if (c->profile->omitted_broker != OMITTED_BROKER_DISCONNECTED)
            return;
        c->stalled_until_ms = model_now_ms(c) + EMPTY_CLUSTER_STALL_MS;
    }
    update_brokers(c, m);
    for (int32_t i = 0; i < m->topics.count; i++)
        update_topic(c, &m->topics.items[i]);
}

static void request_metadata_if_due(struct model_client *c)
{
    struct kafka_metadata_request request = kafka_metadata_request_default;
    struct kafka_metadata_request_topic topics[HISTORY_TOPICS];
    uint64_t now_ms = model_now_ms(c);
    if (c->metadata_in_flight || now_ms < c->metadata_due_ms || now_ms < c->metadata_backoff_until_ms)
        return;
    struct model_connection *connection = model_client_any_broker(c);
    if (connection == NULL)
        return;
    for (unsigned t = 0; t < c->topic_count; t++) {
        topics[t] = kafka_metadata_request_topic_default;
        topics[t].name = kafka_string_of(c->topics[t].name);
    }
    request.topics.items = topics;
    request.topics.count = (int32_t)c->topic_count;
    request.allow_auto_topic_creation = false;
    c->metadata_in_flight = true;
    c->metadata_due_ms = now_ms + c->metadata_max_age_ms;
    model_connection_send(connection, KAFKA_API_METADATA, &request, 0, on_metadata, c);
}

/* ---- the event loop ---- */

static void on_task(struct env_task *task)
{
    struct model_client *c = container_of(task, struct model_client, task);
    if (!c->is_closed)
        c->poll(c->poll_data);
    if (!c->is_closed)
        request_metadata_if_due(c);
}

void model_client_wake(struct model_client *c)
{
    env_defer(c->env, &c->task, on_task);
}

static void on_tick(struct env_timer *timer)
{
    struct model_client *c = container_of(timer, struct model_client, tick);
    model_connection_tick(&c->bootstrap);
    model_connection_tick(&c->coordinator);
    for (unsigned i = 0; i < c->broker_slots; i++)
        model_connection_tick(&c->brokers[i].connection);
    env_timer_start(c->env, timer, TICK_MS * NS_PER_MS, on_tick);
    model_client_wake(c);
}

void model_client_init(struct model_client *c, const struct model_options *options,
                       const struct model_profile *profile, void (*poll)(void *data), void *data)
{
    *c = (struct model_client){.options = *options,
                               .profile = profile,
                               .env = sim_host_env(options->host),
                               .broker_slots = options->nodes,
                               .metadata_max_age_ms = METADATA_MAX_AGE_MS,
                               .poll = poll,
                               .poll_data = data};
    c->request_timeout_ms =
        options->history->pauses != NULL ? PAUSES_CLIENT_TIMEOUT_MS : 500 + model_random(c, 1500);
    c->backoff_ms = 10 + model_random(c, 90);
    if (options->account != NO_ACCOUNT)
        credential_of_account(&c->credential, options->account, env_random(c->env));
    arena_init(&c->arena, ARENA_BYTES);
    bytes_init(&c->output);
    model_connection_init(&c->bootstrap, c);
    model_connection_init(&c->coordinator, c);
    for (unsigned i = 0; i < CLUSTER_MAX_NODES; i++)
        model_connection_init(&c->brokers[i].connection, c);
    for (unsigned t = 0; t < HISTORY_TOPICS && (options->topics == NULL || options->topics[t] != NULL); t++) {
        c->topic_count++;
        if (options->topics != NULL)
            snprintf(c->topics[t].name, sizeof(c->topics[t].name), "%s", options->topics[t]);
        else
            history_topic_name(t, c->topics[t].name);
        for (unsigned p = 0; p < HISTORY_PARTITIONS; p++)
            c->topics[t].leaders[p] = (struct model_leader){-1, -1};
    }
    env_timer_start(c->env, &c->tick, model_random(c, TICK_MS * NS_PER_MS), on_tick);
}

void model_client_close(struct model_client *c)
{
    c->is_closed = true;
    env_timer_stop(c->env, &c->tick);
    model_connection_close(&c->bootstrap);
    model_connection_close(&c->coordinator);
    for (unsigned i = 0; i < c->broker_slots; i++)
        model_connection_close(&c->brokers[i].connection);
}
