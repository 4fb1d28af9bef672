/* A message's key and body are its number. An ordinary message has the same message id, and an empty body. */
#include "tests/sim/api/key_client.h"
#include "node/queue/dedup/id_check.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { KEYS_MAX = 400, BATCH_MAX = 4, RECEIVE_LIMIT = 20, RECEIVE_ONE_IN = 4, LEASE_MS = 3600 * 1000 };

struct key {
    uint64_t first_sent_ms;
    bool is_confirmed, is_delivered;
    json_int_t partition, offset; /* Of its delivery. */
};

struct sent_message {
    unsigned number;
    bool is_ordinary, is_new;
};

struct key_client {
    struct caller *caller;
    struct history *history;
    struct key keys[KEYS_MAX];
    unsigned first, count; /* The keys before `first` are given up. */
    struct sent_message batch[BATCH_MAX];
    bool has_queue;
};

static uint64_t draw(const struct key_client *k, uint64_t limit)
{
    return sim_random(k->caller->cluster->sim, limit);
}

static uint64_t now_ms(const struct key_client *k)
{
    return sim_now_ns(k->caller->cluster->sim) / NS_PER_MS;
}

/* Half of the window allows for a request that waits, and for the drift of the cluster time. */
static bool is_remembered(const struct key_client *k, unsigned number)
{
    return number >= k->first && now_ms(k) - k->keys[number].first_sent_ms < QUEUE_KEY_WINDOW_MS / 2;
}

static void on_declared(struct caller *c, unsigned status, json_t *body)
{
    (void)body;
    ((struct key_client *)c->owner)->has_queue = status < 300;
}

static void check_result(struct key_client *k, const struct sent_message *m, bool is_duplicate)
{
    struct key *key = &k->keys[m->number];
    if (is_duplicate && (m->is_ordinary || m->is_new))
        history_fail(k->history, "%s %u of " KEY_QUEUE " was dropped as a duplicate",
                     m->is_ordinary ? "the ordinary message id" : "the new key", m->number);
    if (m->is_ordinary)
        return;
    if (!is_duplicate && key->is_confirmed && is_remembered(k, m->number))
        history_fail(k->history, "key %u of " KEY_QUEUE " was accepted twice", m->number);
    key->is_confirmed = true;
    counters_add(k->caller->cluster->counters, "api_keys_repeated", is_duplicate);
}

static void check_sent(struct caller *c, unsigned status, json_t *body)
{
    struct key_client *k = c->owner;
    const json_t *results = status < 300 ? json_object_get(body, "results") : NULL;
    for (size_t i = 0; i < json_array_size(results); i++) {
        const json_t *duplicate = json_object_get(json_array_get(results, i), "duplicate");
        if (duplicate != NULL)
            check_result(k, &k->batch[i], json_is_true(duplicate));
    }
}

/* Finds the copies whose senders have got no response. */
static void check_received(struct caller *c, unsigned status, json_t *body)
{
    struct key_client *k = c->owner;
    const json_t *messages = status < 300 ? json_object_get(body, "messages") : NULL;
    for (size_t i = 0; i < json_array_size(messages); i++) {
        const json_t *m = json_array_get(messages, i), *value = json_object_get(m, "value");
        if (json_string_length(value) == 0)
            continue;
        const unsigned number = (unsigned)atoi(json_string_value(value));
        const json_int_t partition = json_integer_value(json_object_get(m, "partition")),
                         offset = json_integer_value(json_object_get(m, "offset"));
        struct key *key = &k->keys[number];
        if (key->is_delivered && is_remembered(k, number) &&
            (key->partition != partition || key->offset != offset))
            history_fail(k->history, "key %u of " KEY_QUEUE " was stored twice", number);
        key->is_delivered = true;
        key->partition = partition;
        key->offset = offset;
    }
}

static json_t *draw_message(struct key_client *k, struct sent_message *m)
{
    *m = (struct sent_message){k->count,
                               .is_new = k->count < KEYS_MAX && (k->count == k->first || draw(k, 2) == 0)};
    if (m->is_new) {
        k->keys[k->count++].first_sent_ms = now_ms(k);
    } else {
        m->number = k->first + (unsigned)draw(k, k->count - k->first);
        m->is_ordinary = draw(k, 4) == 0;
    }
    json_t *text = json_sprintf("%u", m->number);
    return m->is_ordinary ? json_pack("{ss s{so}}", "value", "", "headers", "message-id", text)
                          : json_pack("{sO so}", "value", text, "idempotency_key", text);
}

static void send_batch(struct key_client *k)
{
    json_t *messages = json_array();
    for (uint64_t i = 0, count = 1 + draw(k, BATCH_MAX); i < count; i++)
        json_array_append_new(messages, draw_message(k, &k->batch[i]));
    caller_start(k->caller, "publishBatchToQueue",
                 json_pack("{ss so}", "queue", KEY_QUEUE, "messages", messages), check_sent);
}

struct key_client *key_client_create(struct caller *caller, struct history *history)
{
    return caller->owner =
               memory_dup(&(struct key_client){caller, .history = history}, sizeof(struct key_client));
}

void key_client_step(struct key_client *k)
{
    if (k->count == KEYS_MAX || !caller_connect_if_due(k->caller))
        return;
    if (!k->has_queue)
        caller_start(k->caller, "putQueue",
                     json_pack("{ss s{ss}}", "queue", KEY_QUEUE, "settings", "partitions", "2"), on_declared);
    else if (draw(k, RECEIVE_ONE_IN) == 0)
        caller_start(
            k->caller, "receiveMessages",
            json_pack("{ss si si}", "queue", KEY_QUEUE, "limit", RECEIVE_LIMIT, "lease_ms", LEASE_MS),
            check_received);
    else
        send_batch(k);
}

void key_client_roll_back(struct key_client *k)
{
    k->first = k->count;
    k->has_queue = false;
}
