/* The table of fetch sessions, and the partitions of each. */
#include "node/frontend/kafka/connection/fetch_session.h"
#include "node/env/env.h"
#include "node/env/limit_usage.h"
#include "proto/kafka/errors.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The memory of a session without partitions, including its empty hash table. */
#define SESSION_BYTES                                                                                        \
    (sizeof(struct fetch_session) + sizeof(UT_hash_table) + HASH_INITIAL_NUM_BUCKETS * sizeof(UT_hash_bucket))

/* ---- partitions ---- */

struct partition_key {
    int32_t index;
    char topic[TOPIC_NAME_MAX];
    size_t topic_size; /* Not part of the key. */
};

/* Sets the key's topic. Returns false if the name is too long for any topic. */
static bool set_topic(struct partition_key *key, const struct fetch_session *s, struct kafka_string name,
                      const struct kafka_uuid *id)
{
    key->topic_size = s->uses_topic_ids ? sizeof(id->bytes) : name.size > 0 ? (size_t)name.size : 0;
    if (key->topic_size > sizeof(key->topic))
        return false;
    if (key->topic_size > 0)
        memcpy(key->topic, s->uses_topic_ids ? (const void *)id->bytes : name.data, key->topic_size);
    return true;
}

static size_t partition_bytes(size_t topic_size)
{
    return sizeof(struct session_partition) + topic_size;
}

static struct session_partition *find_partition(struct fetch_session *s, const struct partition_key *key)
{
    struct session_partition *p;
    HASH_FIND(hh, s->partitions, key, sizeof(key->index) + key->topic_size, p);
    return p;
}

static struct session_partition *add_partition(struct fetch_sessions *all, struct fetch_session *s,
                                               const struct partition_key *key)
{
    struct session_partition *p = memory_zalloc(partition_bytes(key->topic_size));
    p->high_watermark = p->last_stable_offset = p->log_start_offset = -1;
    p->index = key->index;
    p->topic_size = key->topic_size;
    memcpy(p->topic, key->topic, key->topic_size);
    HASH_ADD(hh, s->partitions, index, sizeof(p->index) + p->topic_size, p);
    all->size_bytes += partition_bytes(p->topic_size);
    fair_hold_set(&s->memory, s->memory.amount + partition_bytes(p->topic_size));
    return p;
}

static void remove_partition(struct fetch_sessions *all, struct fetch_session *s, struct session_partition *p)
{
    all->size_bytes -= partition_bytes(p->topic_size);
    fair_hold_set(&s->memory, s->memory.amount - partition_bytes(p->topic_size));
    HASH_DEL(s->partitions, p);
    free(p);
}

/* ---- sessions ---- */

static struct fetch_session *find_session(struct fetch_sessions *all, int32_t id)
{
    struct fetch_session *s;
    HASH_FIND(hh, all->by_id, &id, sizeof(id), s);
    return s;
}

static void remove_session(struct fetch_sessions *all, struct fetch_session *s)
{
    while (s->partitions != NULL)
        remove_partition(all, s, s->partitions);
    all->size_bytes -= SESSION_BYTES;
    fair_hold_close(&s->slot);
    fair_hold_close(&s->memory);
    HASH_DEL(all->by_id, s);
    list_remove(&s->node);
    free(s);
}

/* Evicts idle sessions until `sessions` and `bytes` more fit. Returns false if they still do not. */
static bool make_space(struct fetch_sessions *all, const struct fetch_session *s, unsigned sessions,
                       size_t bytes)
{
    while (!limit_admits(all->env, LIMIT_FETCH_SESSIONS, HASH_COUNT(all->by_id) + sessions) ||
           !limit_admits(all->env, LIMIT_FETCH_SESSION_BYTES, all->size_bytes + bytes) ||
           !fair_table_admits(&s->slot, sessions) || !fair_table_admits(&s->memory, bytes)) {
        if (list_empty(&all->by_use))
            return false;
        struct fetch_session *oldest = LIST_ITEM(list_first(&all->by_use), struct fetch_session, node);
        if (env_now_ms(all->env) - oldest->used_ms < FETCH_SESSION_IDLE_MS)
            return false;
        remove_session(all, oldest);
        all->evicted++;
    }
    return true;
}

static void start_request(struct fetch_sessions *all, struct fetch_session *s)
{
    s->next_epoch = s->next_epoch == INT32_MAX ? 1 : s->next_epoch + 1;
    s->request_number = ++all->requests;
    s->used_ms = env_now_ms(all->env);
    list_remove(&s->node);
    list_push(&all->by_use, &s->node);
}

/* Ids are random, so that a client's id from before a restart does not match another client's session. */
static int32_t unused_id(struct fetch_sessions *all)
{
    uint32_t id;
    do {
        env_random_bytes(all->env, &id, sizeof(id));
        id &= INT32_MAX;
    } while (id == 0 || find_session(all, (int32_t)id) != NULL);
    return (int32_t)id;
}

/* ---- requests ---- */

/* Adds or updates the topic's partitions. Returns false if a limit is reached. */
static bool put_topic(struct fetch_sessions *all, struct fetch_session *s,
                      const struct kafka_fetch_request_topic *topic, size_t max_partitions)
{
    struct partition_key key;
    if (!set_topic(&key, s, topic->topic, &topic->topic_id))
        return false;
    for (int32_t i = 0; i < topic->partitions.count; i++) {
        key.index = topic->partitions.items[i].partition;
        struct session_partition *p = find_partition(s, &key);
        if (p == NULL) {
            if (HASH_COUNT(s->partitions) >= max_partitions ||
                !make_space(all, s, 0, partition_bytes(key.topic_size)))
                return false;
            p = add_partition(all, s, &key);
        }
        p->requested = topic->partitions.items[i];
    }
    return true;
}

static bool put_topics(struct fetch_sessions *all, struct fetch_session *s,
                       const struct fetch_session_request *request)
{
    for (int32_t i = 0; i < request->message->topics.count; i++)
        if (!put_topic(all, s, &request->message->topics.items[i], request->max_partitions))
            return false;
    return true;
}

static void forget_topic(struct fetch_sessions *all, struct fetch_session *s,
                         const struct kafka_fetch_request_forgotten_topic *topic)
{
    struct partition_key key;
    if (!set_topic(&key, s, topic->topic, &topic->topic_id))
        return;
    for (int32_t i = 0; i < topic->partitions.count; i++) {
        key.index = topic->partitions.items[i];
        struct session_partition *p = find_partition(s, &key);
        if (p != NULL)
            remove_partition(all, s, p);
    }
}

/* Returns the new session, or NULL if it does not fit. */
static struct fetch_session *open_session(struct fetch_sessions *all,
                                          const struct fetch_session_request *request)
{
    struct fetch_session *s = memory_zalloc(sizeof(*s));
    fair_table_open(&s->slot, all->env, LIMIT_FETCH_SESSIONS, NULL, request->user);
    fair_table_open(&s->memory, all->env, LIMIT_FETCH_SESSION_BYTES, NULL, request->user);
    if (!make_space(all, s, 1, SESSION_BYTES)) {
        fair_hold_close(&s->slot);
        fair_hold_close(&s->memory);
        free(s);
        return NULL;
    }
    fair_hold_set(&s->slot, 1);
    fair_hold_set(&s->memory, SESSION_BYTES);
    s->id = unused_id(all);
    s->uses_topic_ids = request->uses_topic_ids;
    (void)snprintf(s->user, sizeof(s->user), "%s", request->user);
    list_init(&s->node);
    HASH_ADD(hh, all->by_id, id, sizeof(s->id), s);
    all->size_bytes += SESSION_BYTES;
    start_request(all, s);
    if (put_topics(all, s, request))
        return s;
    remove_session(all, s);
    return NULL;
}

static int16_t update_session(struct fetch_sessions *all, struct fetch_session *s,
                              const struct fetch_session_request *request, struct fetch_session **session)
{
    const struct kafka_fetch_request *m = request->message;
    if (m->session_epoch != s->next_epoch)
        return KAFKA_ERR_INVALID_FETCH_SESSION_EPOCH;
    if (request->uses_topic_ids != s->uses_topic_ids)
        return KAFKA_ERR_FETCH_SESSION_TOPIC_ID_ERROR;
    start_request(all, s);
    if (!put_topics(all, s, request)) {
        remove_session(all, s);
        all->evicted++;
        return KAFKA_ERR_FETCH_SESSION_ID_NOT_FOUND;
    }
    for (int32_t i = 0; i < m->forgotten_topics_data.count; i++)
        forget_topic(all, s, &m->forgotten_topics_data.items[i]);
    if (s->partitions != NULL)
        *session = s;
    else
        remove_session(all, s);
    return KAFKA_ERR_NONE;
}

int16_t fetch_sessions_apply(struct fetch_sessions *all, const struct fetch_session_request *request,
                             struct fetch_session **session)
{
    const struct kafka_fetch_request *m = request->message;
    struct fetch_session *s = m->session_id != 0 ? find_session(all, m->session_id) : NULL;
    if (s != NULL && strcmp(s->user, request->user) != 0)
        s = NULL;
    *session = NULL;
    if (m->session_epoch != FETCH_EPOCH_INITIAL && m->session_epoch != FETCH_EPOCH_FINAL)
        return s != NULL ? update_session(all, s, request, session) : KAFKA_ERR_FETCH_SESSION_ID_NOT_FOUND;
    if (s != NULL)
        remove_session(all, s);
    if (m->session_epoch == FETCH_EPOCH_INITIAL) {
        *session = open_session(all, request);
        all->rejected += *session == NULL;
    }
    return KAFKA_ERR_NONE;
}

struct fetch_session *fetch_sessions_resume(struct fetch_sessions *all, int32_t id, uint64_t request_number)
{
    struct fetch_session *s = find_session(all, id);
    return s != NULL && s->request_number == request_number ? s : NULL;
}

/* ---- responses ---- */

/* Stores the offsets of the result. Returns true if it holds anything that the client does not know. */
static bool note_result(struct session_partition *p, const struct kafka_fetch_response_partition *result)
{
    bool failed = result->error_code != KAFKA_ERR_NONE;
    bool is_new = failed || result->records.size > 0 || result->preferred_read_replica >= 0 ||
                  result->high_watermark != p->high_watermark ||
                  result->last_stable_offset != p->last_stable_offset ||
                  result->log_start_offset != p->log_start_offset;
    p->high_watermark = failed ? -1 : result->high_watermark;
    p->last_stable_offset = result->last_stable_offset;
    p->log_start_offset = result->log_start_offset;
    return is_new;
}

static void move_to_end(struct fetch_session *s, struct session_partition *p)
{
    if (p->hh.next == NULL)
        return;
    unsigned hash = p->hh.hashv;
    HASH_DEL(s->partitions, p);
    HASH_ADD_BYHASHVALUE(hh, s->partitions, index, sizeof(p->index) + p->topic_size, hash, p);
}

/* Handles one topic of the response, which begins with partition `p`. Returns the partition after it. */
static struct session_partition *note_topic(struct fetch_session *s, struct session_partition *p,
                                            struct kafka_fetch_response_topic *topic, bool is_incremental)
{
    int32_t kept = 0;
    for (int32_t i = 0; i < topic->partitions.count; i++) {
        const struct kafka_fetch_response_partition *result = &topic->partitions.items[i];
        struct session_partition *next = p->hh.next;
        if (is_incremental && result->records.size > 0)
            move_to_end(s, p);
        if (note_result(p, result) || !is_incremental)
            topic->partitions.items[kept++] = *result;
        p = next;
    }
    topic->partitions.count = kept;
    return p;
}

void fetch_session_note_response(struct fetch_session *session, struct kafka_fetch_response *response,
                                 bool is_incremental)
{
    struct session_partition *p = session->partitions;
    int32_t kept = 0;
    for (int32_t i = 0; i < response->responses.count; i++) {
        struct kafka_fetch_response_topic *topic = &response->responses.items[i];
        p = note_topic(session, p, topic, is_incremental);
        if (topic->partitions.count > 0)
            response->responses.items[kept++] = *topic;
    }
    response->responses.count = kept;
}

/* ---- life cycle ---- */

static double read_count(void *data)
{
    const struct fetch_sessions *all = data;
    return HASH_COUNT(all->by_id);
}

static double read_bytes(void *data)
{
    const struct fetch_sessions *all = data;
    return (double)all->size_bytes;
}

static uint64_t read_usage(const void *data, enum limit_id id)
{
    const struct fetch_sessions *all = data;
    return id == LIMIT_FETCH_SESSIONS ? HASH_COUNT(all->by_id) : all->size_bytes;
}

void fetch_sessions_init(struct fetch_sessions *all, struct metrics *metrics)
{
    (void)limit_configure(all->env, LIMIT_FETCH_SESSIONS, all->max_count);
    (void)limit_configure(all->env, LIMIT_FETCH_SESSION_BYTES, all->max_bytes);
    limit_watch(all->env, LIMIT_FETCH_SESSIONS, read_usage, all);
    limit_watch(all->env, LIMIT_FETCH_SESSION_BYTES, read_usage, all);
    list_init(&all->by_use);
    metrics_add_gauge(metrics, &all->count_metric, "flotilla_kafka_fetch_sessions", "Open fetch sessions.",
                      "", read_count, all);
    metrics_add_gauge(metrics, &all->bytes_metric, "flotilla_kafka_fetch_sessions_bytes",
                      "Memory of the open fetch sessions.", "", read_bytes, all);
    metrics_add_counter(metrics, &all->evicted_metric, "flotilla_kafka_fetch_sessions_evicted_total",
                        "Fetch sessions that were removed because of a limit.", "", &all->evicted);
    metrics_add_counter(metrics, &all->rejected_metric, "flotilla_kafka_fetch_sessions_rejected_total",
                        "Fetches that were served without the session that they requested.", "",
                        &all->rejected);
}

void fetch_sessions_close(struct fetch_sessions *all)
{
    limit_unwatch(all->env, all);
    while (all->by_id != NULL)
        remove_session(all, all->by_id);
    metrics_remove(&all->count_metric);
    metrics_remove(&all->bytes_metric);
    metrics_remove(&all->evicted_metric);
    metrics_remove(&all->rejected_metric);
}
