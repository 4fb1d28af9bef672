/* A key has two contents, which differ in their record's key and value. The value is "NUMBER CONTENT". An
 * ordinary message has the same message id as a key, and an empty body. */
#include "tests/sim/api/key_client.h"
#include "node/base/feature_level.h"
#include "node/cluster/cluster.h"
#include "node/queue/dedup/idempotency_key.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>

#define TOPIC "keyed"

enum { KEYS_MAX = 400, CONTENTS = 2, BATCH_MAX = 4, RECEIVE_LIMIT = 20, LEASE_MS = 3600 * 1000 };
enum { PARTITIONS_MAX = 4, KEYS_PER_GROWTH = 4, RECENT_KEYS = 6 };
/* A failover loses the counts that its leader has not committed yet. */
enum { UNCOUNTED_MAX = 8 };

struct content {
    bool is_sent, is_confirmed, is_read;
    json_int_t partition, offset; /* Where it was read. */
};

struct key {
    enum key_scope scope;
    bool is_for_topic;
    bool has_level; /* The cluster had FEATURE_LEVEL_1_1 before its first use. It may have both contents. */
    unsigned record_keys[CONTENTS]; /* 0 stands for none. */
    uint64_t first_sent_ms;
    struct content contents[CONTENTS];
};

struct sent_message {
    unsigned number, content;
    bool is_ordinary;
    struct key before; /* What the client knew when it sent the message. */
};

struct key_client {
    struct caller *caller;
    struct history *history;
    unsigned replicas;
    struct key keys[KEYS_MAX];
    unsigned first, count; /* The keys before `first` are given up. */
    struct sent_message batch[BATCH_MAX];
    bool has_queue, has_topic;
    unsigned partitions, topic_keys; /* The first counts those of the topic that were requested. */
    uint64_t created_ms;             /* Of the topic, or 0 after a roll back. */
    json_int_t next_offsets[PARTITIONS_MAX];
    unsigned read_partition;
    json_int_t duplicates; /* Those that the queue has reported and must count. */
};

static uint64_t draw(const struct key_client *k, uint64_t limit)
{
    return sim_random(k->caller->cluster->sim, limit);
}

static uint64_t now_ms(const struct key_client *k)
{
    return sim_now_ns(k->caller->cluster->sim) / NS_PER_MS;
}

static void count(const struct key_client *k, const char *name)
{
    counters_add(k->caller->cluster->counters, name, 1);
}

/* Half of the window allows for a request that waits, and for the drift of the cluster time. */
static bool is_recent(const struct key_client *k, uint64_t time_ms)
{
    return now_ms(k) - time_ms < QUEUE_KEY_WINDOW_MS / 2;
}

static bool is_remembered(const struct key_client *k, unsigned number)
{
    return number >= k->first && is_recent(k, k->keys[number].first_sent_ms);
}

static bool has_level(const struct key_client *k)
{
    const struct sim_cluster *c = k->caller->cluster;
    for (unsigned i = 0; i < c->count; i++)
        if (c->nodes[i].node != NULL && cluster_node_is_up(&c->nodes[i]) &&
            metadata_feature_level(cluster_metadata(c->nodes[i].node->cluster)) < FEATURE_LEVEL_1_1)
            return false;
    return true;
}

/* ---- the checks ---- */

static void fail(const struct key_client *k, unsigned number, const char *what)
{
    history_fail(k->history, "key %u of the %s " KEY_QUEUE " %s", number,
                 k->keys[number].is_for_topic ? "topic" : "queue", what);
}

static void check_confirmed(struct key_client *k, const struct sent_message *m, bool is_duplicate)
{
    const struct content *own = &m->before.contents[m->content], *other = &m->before.contents[!m->content];
    const bool is_job = m->before.scope == KEY_OF_JOB;
    if (is_duplicate && m->is_ordinary)
        fail(k, m->number, "made an ordinary message a duplicate");
    if (m->is_ordinary)
        return;
    if (is_duplicate && !own->is_sent && !(is_job && other->is_sent))
        fail(k, m->number, "made a new message a duplicate");
    if (!is_duplicate && (own->is_confirmed || other->is_confirmed) && is_remembered(k, m->number))
        fail(k, m->number, "was accepted twice");
    k->keys[m->number].contents[m->content].is_confirmed = true;
    if (!is_duplicate)
        return;
    k->duplicates += m->before.has_level && !m->before.is_for_topic;
    count(k, own->is_sent ? "api_keys_repeated" : "api_job_keys_repeated");
}

static void check_problem(struct key_client *k, const struct sent_message *m, const json_t *problem)
{
    const char *code = json_string_value(json_object_get(problem, "code"));
    if (code == NULL || strcmp(code, "id_reused") != 0)
        return;
    if (m->is_ordinary || m->before.scope == KEY_OF_JOB || !m->before.contents[!m->content].is_sent)
        fail(k, m->number, "was rejected as reused");
    count(k, "api_keys_reused");
}

static void check_result(struct key_client *k, const struct sent_message *m, const json_t *result)
{
    if (json_object_get(result, "duplicate") != NULL)
        check_confirmed(k, m, json_is_true(json_object_get(result, "duplicate")));
    else
        check_problem(k, m, json_object_get(result, "problem"));
}

static void check_sent(struct caller *c, unsigned status, json_t *body)
{
    struct key_client *k = c->owner;
    const json_t *results = status < 300 ? json_object_get(body, "results") : NULL;
    for (size_t i = 0; i < json_array_size(results); i++)
        check_result(k, &k->batch[i], json_array_get(results, i));
}

static void check_produced(struct caller *c, unsigned status, json_t *body)
{
    struct key_client *k = c->owner;
    (status < 300 ? check_result : check_problem)(k, k->batch, body);
}

/* Finds the copies whose senders have got no response. */
static void check_stored(struct key_client *k, const json_t *message, json_int_t partition)
{
    const char *value = json_string_value(json_object_get(message, "value"));
    const json_int_t offset = json_integer_value(json_object_get(message, "offset"));
    unsigned number, which;
    if (value == NULL || sscanf(value, "%u %u", &number, &which) != 2)
        return;
    struct content *content = &k->keys[number].contents[which];
    if (content->is_read && is_remembered(k, number) &&
        (content->partition != partition || content->offset != offset))
        fail(k, number, "was stored twice");
    content->is_read = true;
    content->partition = partition;
    content->offset = offset;
}

static void check_received(struct caller *c, unsigned status, json_t *body)
{
    const json_t *messages = status < 300 ? json_object_get(body, "messages") : NULL;
    for (size_t i = 0; i < json_array_size(messages); i++) {
        const json_t *m = json_array_get(messages, i);
        check_stored(c->owner, m, json_integer_value(json_object_get(m, "partition")));
    }
}

static void check_read(struct caller *c, unsigned status, json_t *body)
{
    struct key_client *k = c->owner;
    const json_t *records = status < 300 ? json_object_get(body, "records") : NULL;
    for (size_t i = 0; i < json_array_size(records); i++)
        check_stored(k, json_array_get(records, i), k->read_partition);
    if (records != NULL)
        k->next_offsets[k->read_partition] = json_integer_value(json_object_get(body, "next_offset"));
}

static void check_totals(struct caller *c, unsigned status, json_t *body)
{
    struct key_client *k = c->owner;
    const json_t *counted = status < 300 ? json_object_get(body, "duplicates") : NULL;
    if (counted != NULL && json_integer_value(counted) * 2 + UNCOUNTED_MAX < k->duplicates)
        history_fail(k->history, "the queue " KEY_QUEUE " has dropped %lld duplicates, and counted %lld",
                     k->duplicates, json_integer_value(counted));
}

/* ---- the calls ---- */

static void on_queue_declared(struct caller *c, unsigned status, json_t *body)
{
    (void)body;
    ((struct key_client *)c->owner)->has_queue = status < 300;
}

static void on_topic_created(struct caller *c, unsigned status, json_t *body)
{
    (void)body;
    ((struct key_client *)c->owner)->has_topic = status < 300 || status == 409;
}

static void on_grown(struct caller *c, unsigned status, json_t *body)
{
    (void)body;
    counters_add(c->cluster->counters, "api_keyed_topic_grown", status < 300);
}

/* Returns one of the recent keys of the destination, or `count`. */
static unsigned draw_used_key(const struct key_client *k, bool is_for_topic)
{
    uint64_t skipped = draw(k, RECENT_KEYS);
    unsigned found = k->count;
    for (unsigned number = k->count; number-- > k->first;) {
        if (k->keys[number].is_for_topic == is_for_topic) {
            found = number;
            if (skipped-- == 0)
                break;
        }
    }
    return found;
}

static void add_key(struct key_client *k, bool is_for_topic)
{
    struct key *key = &k->keys[k->count++];
    *key = (struct key){(enum key_scope)draw(k, 3), is_for_topic, has_level(k), .first_sent_ms = now_ms(k)};
    for (unsigned i = 0; i < CONTENTS; i++)
        key->record_keys[i] = (unsigned)draw(k, 4);
    k->topic_keys += is_for_topic;
}

/* Returns a message whose member `key_name` is its idempotency key. */
static json_t *draw_message(struct key_client *k, struct sent_message *m, bool is_for_topic,
                            const char *key_name)
{
    static const char *const prefixes[] = {
        [KEY_OF_MESSAGE] = "", [KEY_OF_JOB] = KEY_PREFIX_OF_JOB, [KEY_OF_CALL] = KEY_PREFIX_OF_CALL};
    *m = (struct sent_message){.number = draw(k, 3) == 0 ? k->count : draw_used_key(k, is_for_topic)};
    if (m->number == k->count)
        add_key(k, is_for_topic);
    else
        m->is_ordinary = !is_for_topic && draw(k, 6) == 0;
    struct key *key = &k->keys[m->number];
    json_t *id = json_sprintf("%s%u", prefixes[key->scope], m->number);
    m->before = *key;
    if (m->is_ordinary)
        return json_pack("{ss s{so}}", "value", "", "headers", "message-id", id);

    m->content = key->has_level && key->scope != KEY_OF_CALL ? (unsigned)draw(k, CONTENTS) : 0;
    key->contents[m->content].is_sent = true;
    const unsigned record_key = key->record_keys[m->content];
    return json_pack("{so so so*}", "value", json_sprintf("%u %u", m->number, m->content), key_name, id,
                     "key", record_key != 0 ? json_sprintf("%u", record_key) : NULL);
}

static void send_batch(struct key_client *k)
{
    json_t *messages = json_array();
    for (uint64_t i = 0, size = 1 + draw(k, BATCH_MAX); i < size; i++)
        json_array_append_new(messages, draw_message(k, &k->batch[i], false, "idempotency_key"));
    caller_start(k->caller, "publishBatchToQueue",
                 json_pack("{ss so}", "queue", KEY_QUEUE, "messages", messages), check_sent);
}

static void produce(struct key_client *k)
{
    json_t *record = draw_message(k, k->batch, true, ARGUMENT_IDEMPOTENCY_KEY);
    json_object_set_new(record, "topic", json_string(TOPIC));
    /* This is what a leader receives if an attempt from before the first growth arrives late. */
    if (k->batch->before.scope == KEY_OF_CALL && k->created_ms != 0 && is_recent(k, k->created_ms) &&
        draw(k, 2) == 0)
        json_object_set_new(record, "partition", json_integer(0));
    caller_start(k->caller, "produceRecord", record, check_produced);
}

static void use_queue(struct key_client *k)
{
    const uint64_t choice = draw(k, 8);
    if (!k->has_queue)
        caller_start(k->caller, "putQueue",
                     json_pack("{ss s{ss}}", "queue", KEY_QUEUE, "settings", "partitions", "2"),
                     on_queue_declared);
    else if (choice == 0)
        caller_start(k->caller, "getQueue", json_pack("{ss}", "queue", KEY_QUEUE), check_totals);
    else if (choice <= 2)
        caller_start(
            k->caller, "receiveMessages",
            json_pack("{ss si si}", "queue", KEY_QUEUE, "limit", RECEIVE_LIMIT, "lease_ms", LEASE_MS),
            check_received);
    else
        send_batch(k);
}

static void use_topic(struct key_client *k)
{
    if (!k->has_topic) {
        caller_start(k->caller, "createTopic",
                     json_pack("{ss si si s{ss}}", "name", TOPIC, "partitions", 1, "replicas",
                               (int)k->replicas, "settings", "retention.ms", "-1"),
                     on_topic_created);
    } else if (k->partitions < PARTITIONS_MAX && k->topic_keys >= k->partitions * KEYS_PER_GROWTH / 2) {
        k->partitions = k->partitions == 1 ? PARTITIONS_MAX - 1 : PARTITIONS_MAX;
        caller_start(k->caller, "alterTopic",
                     json_pack("{ss si}", "topic", TOPIC, "partitions", (int)k->partitions), on_grown);
    } else if (draw(k, 5) == 0) {
        k->read_partition = (unsigned)draw(k, k->partitions);
        const json_int_t offset = k->next_offsets[k->read_partition];
        caller_start(k->caller, "readRecords",
                     json_pack("{ss si so*}", "topic", TOPIC, "partition", (int)k->read_partition, "offset",
                               offset > 0 ? json_integer(offset) : NULL),
                     check_read);
    } else {
        produce(k);
    }
}

struct key_client *key_client_create(struct caller *caller, struct history *history, unsigned replicas)
{
    struct key_client *k = caller->owner = memory_zalloc(sizeof *k);
    k->caller = caller;
    k->history = history;
    k->replicas = replicas;
    k->partitions = 1;
    k->created_ms = now_ms(k) + 1;
    return k;
}

void key_client_step(struct key_client *k)
{
    if (k->count + BATCH_MAX > KEYS_MAX || !caller_connect_if_due(k->caller))
        return;
    if (draw(k, 2) == 0 && has_level(k))
        use_topic(k);
    else
        use_queue(k);
}

void key_client_roll_back(struct key_client *k)
{
    k->first = k->count;
    k->has_queue = k->has_topic = false;
    k->created_ms = 0;
    k->duplicates = 0;
    memset(k->next_offsets, 0, sizeof k->next_offsets);
}
