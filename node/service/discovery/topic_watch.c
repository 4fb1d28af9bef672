#include "node/service/discovery/topic_watch.h"
#include "node/base/sorted_set.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/coordinator/native/topic_regex.h"
#include "node/env/pace.h"
#include "node/service/metadata_view.h"
#include "node/session/pools.h"
#include "proto/bytes.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    ALL_TOPICS = 2,          /* The key of the pattern watches. Those of topics are odd. */
    WATCH_BYTES = 20 * 1024, /* With the largest compiled pattern, and the owner's state. */
    MATCH_BYTES = 48,        /* Without the name. */
    TOPIC_COST = 1000,       /* As in pace.h, for a lookup with its check of the rights. */
};

/* Topic ids are random. */
static uint64_t key_of(const struct topic_meta *topic)
{
    return (load_be64(topic->id) ^ load_be64(topic->id + 8)) << 1 | 1;
}

static void on_task(struct env_task *task)
{
    struct topic_watch *w = container_of(task, struct topic_watch, task);
    if (!w->service->is_stopped)
        w->cb(w);
}

static void notify(struct topic_watch *w, uint32_t partitions)
{
    if (partitions > w->partitions)
        env_defer(w->service->env, &w->task, on_task);
}

static void notify_all(struct service *s, uint64_t key, uint32_t partitions)
{
    const struct list *watches = id_lists_find(&s->topic_watches.by_topic, key);
    for (struct list *node = watches->next; node != watches; node = node->next)
        notify(LIST_ITEM(node, struct topic_watch, node), partitions);
}

static void review_topic(void *data, const struct topic_meta *topic)
{
    notify_all(data, key_of(topic), topic->partition_count);
}

void topic_watches_review(struct service *s)
{
    const struct metadata *m = view_metadata(s);
    metadata_each_changed_topic(m, s->topic_watches.version, review_topic, s);
    if (metadata_version_without_queues(m) > s->topic_watches.version ||
        metadata_access_version(m) != s->topic_watches.access_version)
        notify_all(s, ALL_TOPICS, UINT32_MAX);
    s->topic_watches.version = metadata_version(m);
    s->topic_watches.access_version = metadata_access_version(m);
}

static void start(struct service *s, struct topic_watch *w, uint64_t key, uint32_t partitions,
                  void (*cb)(struct topic_watch *w))
{
    *w = (struct topic_watch){s, .key = key, .partitions = partitions, .cb = cb};
    id_lists_push(&s->topic_watches.by_topic, key, &w->node);
}

void topic_watch_growth(struct service *s, struct topic_watch *w, const char *topic, uint32_t partitions,
                        void (*cb)(struct topic_watch *w))
{
    const struct topic_meta *meta = metadata_topic(view_metadata(s), topic);
    if (meta == NULL)
        return;
    start(s, w, key_of(meta), partitions, cb);
    notify(w, meta->partition_count);
}

void topic_watch_stop(struct topic_watch *w)
{
    if (w->service == NULL)
        return;
    env_task_stop(w->service->env, &w->task);
    id_lists_remove(&w->service->topic_watches.by_topic, w->key, &w->node);
    w->service = NULL;
}

/* ---- patterns ----
 *
 * A round copies the names of the changed topics, and matches them over as many loop iterations as that
 * takes. */

struct match {
    uint64_t key; /* It and `partitions` are as of the last pattern_watch_read. */
    uint32_t partitions;
    char name[];
};

struct pattern_watch {
    struct topic_watch events;
    const struct session *session;
    struct pattern_watch_owner owner;
    struct topic_regex *regex;
    struct pace pace;
    struct fair_hold memory;
    uint64_t version, access_version; /* At the start of the last round. */
    struct sorted_set matches;        /* By name. */
    size_t match_bytes;
    struct bytes candidates; /* Names, each with its terminating zero. */
    size_t position;         /* Of the next candidate. */
    bool is_in_round, has_changed;
};

static int compare_name(const void *name, const void *match)
{
    return strcmp(name, ((const struct match *)match)->name);
}

static void note_topic(void *data, const struct topic_meta *topic)
{
    struct pattern_watch *w = data;
    const struct match *known = sorted_set_find(&w->matches, topic->name, compare_name);
    pace_charge(w->session->service->env, TOPIC_COST);
    if (known != NULL)
        w->has_changed |= known->key != key_of(topic) || known->partitions != topic->partition_count;
    else if (!topic->internal && w->owner.translate(w->owner.data, topic->name) != NULL &&
             view_visible_topic(w->session, topic->name, strlen(topic->name)) != NULL)
        bytes_append(&w->candidates, topic->name, strlen(topic->name) + 1);
}

static void begin_round(struct pattern_watch *w, const struct metadata *m, uint64_t since)
{
    w->has_changed |= since == 0 || metadata_has_deleted_topics(m, since);
    metadata_each_changed_topic(m, since, note_topic, w);
    w->version = metadata_version(m);
    w->access_version = metadata_access_version(m);
    w->is_in_round = true;
}

static void add_match(struct pattern_watch *w, const char *name)
{
    struct match *match = memory_zalloc(sizeof *match + strlen(name) + 1);
    sorted_set_insert(&w->matches, strcpy(match->name, name), compare_name, match);
    w->match_bytes += MATCH_BYTES + strlen(name);
    w->has_changed = true;
}

/* Returns false if it has ended the watch. */
static bool charge(struct pattern_watch *w)
{
    uint64_t bytes = WATCH_BYTES + w->match_bytes + w->candidates.capacity;
    if (bytes > w->memory.amount && bytes - w->memory.amount > fair_hold_room(&w->memory)) {
        fair_hold_deny(&w->memory);
        w->owner.failed(w->owner.data, session_pool_message(w->session, POOL_CLIENT_STATE_BYTES));
        return false;
    }
    fair_hold_set(&w->memory, bytes);
    return true;
}

static void run_round(struct pace *pace)
{
    struct pattern_watch *w = container_of(pace, struct pattern_watch, pace);
    struct service *s = w->session->service;
    if (s->is_stopped)
        return;
    const struct metadata *m = view_metadata(s);
    if (!w->is_in_round) {
        const uint64_t since = w->access_version == metadata_access_version(m) ? w->version : 0;
        if (!pace_spend(s->env, pace, TOPIC_COST * (1 + (since == 0 ? metadata_topic_count(m) : 0)),
                        run_round))
            return;
        begin_round(w, m, since);
    }
    while (w->position < w->candidates.size) {
        const char *name = (const char *)w->candidates.data + w->position;
        const char *text = w->owner.translate(w->owner.data, name);
        if (!charge(w) || !pace_spend(s->env, pace, topic_regex_cost(w->regex, text), run_round))
            return;
        const enum regex_result result = topic_regex_match(w->regex, text);
        if (result == REGEX_UNDECIDED) {
            w->owner.failed(w->owner.data, REGEX_UNDECIDED_MESSAGE);
            return;
        }
        if (result == REGEX_MATCHES)
            add_match(w, name);
        w->position += strlen(name) + 1;
    }
    bytes_close(&w->candidates);
    w->position = 0;
    if (!charge(w) ||
        (w->has_changed && !pace_spend(s->env, pace, TOPIC_COST * (1 + w->matches.count), run_round)))
        return;
    w->is_in_round = false;
    if (w->version != metadata_version(m))
        pattern_watch_resume(w);
    if (w->has_changed)
        w->owner.changed(w->owner.data);
}

static void on_event(struct topic_watch *events)
{
    struct pattern_watch *w = container_of(events, struct pattern_watch, events);
    if (!pace_is_waiting(&w->pace))
        run_round(&w->pace);
}

int pattern_watch_open(const struct session *session, const char *pattern, struct pattern_watch_owner owner,
                       struct pattern_watch **watch, struct error *error)
{
    struct error invalid;
    struct fair_hold memory = {0};
    if (!session_take(session, POOL_CLIENT_STATE_BYTES, WATCH_BYTES, &memory))
        return error_set(error, ERR_OVERLOADED, "%s", session_pool_message(session, POOL_CLIENT_STATE_BYTES));

    struct topic_regex *regex = topic_regex_create(pattern, &invalid);
    if (regex == NULL) {
        fair_hold_close(&memory);
        return error_set(error, ERR_INVALID_ARGUMENT, "the pattern cannot be watched: %s",
                         error_describe(&invalid));
    }

    struct pattern_watch *w = *watch = memory_alloc(sizeof *w);
    *w = (struct pattern_watch){.session = session,
                                .owner = owner,
                                .regex = regex,
                                .pace.owner = turn_owner_of(session->account),
                                .memory = memory};
    start(session->service, &w->events, ALL_TOPICS, 0, on_event);
    pattern_watch_resume(w);
    return 0;
}

void pattern_watch_close(struct pattern_watch *w)
{
    topic_watch_stop(&w->events);
    pace_stop(w->session->service->env, &w->pace);
    topic_regex_destroy(w->regex);
    sorted_set_clear(&w->matches, free);
    bytes_close(&w->candidates);
    fair_hold_close(&w->memory);
    free(w);
}

void pattern_watch_read(struct pattern_watch *w,
                        void (*each)(void *data, const char *topic, uint32_t before, uint32_t after),
                        void *data)
{
    w->has_changed = false;
    for (size_t i = w->matches.count; i-- > 0;) {
        struct match *match = w->matches.items[i];
        const struct topic_meta *topic = view_visible_topic(w->session, match->name, strlen(match->name));
        if (match->partitions > 0 && (topic == NULL || key_of(topic) != match->key)) {
            each(data, match->name, match->partitions, 0);
            match->partitions = 0;
        }
        if (topic == NULL) {
            w->match_bytes -= MATCH_BYTES + strlen(match->name);
            free(sorted_set_remove(&w->matches, match->name, compare_name));
        } else if (topic->partition_count != match->partitions) {
            each(data, match->name, match->partitions, topic->partition_count);
            match->key = key_of(topic);
            match->partitions = topic->partition_count;
        }
    }
}

void pattern_watch_resume(struct pattern_watch *w)
{
    notify(&w->events, UINT32_MAX);
}
