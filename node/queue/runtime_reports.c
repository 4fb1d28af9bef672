/* Reports to the operator which messages the queues have removed, and what uses the disk. */
#include "node/queue/runtime_internal.h"

#include "node/base/id_map.h"
#include "node/partition/partition.h"
#include "node/storage/log/log.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SPACE_USERS_NAMED = 3, MIB = 1024 * 1024 };

/* ---- removed messages ---- */

/* Returns the queue's slot, or else the oldest one. */
static struct recent_drop *slot_for(struct queue_runtime *runtime, const struct queue_meta *q)
{
    struct recent_drop *oldest = runtime->drops;
    for (struct recent_drop *d = runtime->drops; d < runtime->drops + RECENT_DROPS; d++) {
        if (strcmp(d->name, q->name) == 0 && strcmp(d->vhost, q->vhost) == 0)
            return d;
        oldest = d->time_ms < oldest->time_ms ? d : oldest;
    }
    return oldest;
}

/* Clients create queues, so the lines of all queues together have a limit. */
static bool may_log(struct report_budget *budget, uint64_t now_ms)
{
    enum { INTERVAL_MS = 10000, LINES_MAX = 256 };
    if (now_ms >= budget->until_ms)
        *budget = (struct report_budget){now_ms + INTERVAL_MS, 0};
    return budget->lines++ < LINES_MAX;
}

bool runtime_report_removed(void *data, const struct queue_log *log, uint64_t queue_id, enum queue_rule rule,
                            uint64_t count, uint64_t total)
{
    struct queue_runtime *runtime = data;
    const struct queue_meta *q = metadata_queue_by_id(runtime_metadata(runtime), queue_id);
    uint64_t now_ms = env_now_ms(runtime->options.env);
    /* Losses have their own alert. The other rules are the purpose of a setting, or a client's decision. */
    bool is_alarming =
        rule == QUEUE_RULE_MAX_ATTEMPTS || rule == QUEUE_RULE_NO_ROUTE || rule == QUEUE_RULE_DECLINED;
    bool warns = is_alarming || queue_rules[rule].group == QUEUE_GROUP_LOST;
    if (is_alarming && q != NULL) {
        struct recent_drop *d = slot_for(runtime, q);
        *d = (struct recent_drop){now_ms, rule, "", ""};
        strcpy(d->vhost, q->vhost);
        strcpy(d->name, q->name);
    }
    if (!may_log(&runtime->report_budgets[warns], now_ms))
        return false;
    char vhost[2 * QUEUE_NAME_MAX], name[2 * QUEUE_NAME_MAX];
    LOG(runtime->options.logger, warns ? LOG_WARN : LOG_INFO, "a rule has removed messages from a queue",
        "vhost=%s queue=%s queue_id=%" PRIu64 " partition=%s rule=%s messages=%" PRIu64 " total=%" PRIu64,
        logger_quote(vhost, sizeof vhost, q != NULL ? q->vhost : ""),
        logger_quote(name, sizeof name, q != NULL ? q->name : ""), queue_id, log->name,
        queue_rules[rule].name, count, total);
    return true;
}

void queue_runtime_each_drop(const struct queue_runtime *runtime, uint64_t window_ms,
                             void (*each)(void *data, const char *vhost, const char *name, const char *cause),
                             void *data)
{
    for (const struct recent_drop *d = runtime->drops; d < runtime->drops + RECENT_DROPS; d++) {
        if (d->name[0] != '\0' && env_now_ms(runtime->options.env) - d->time_ms < window_ms)
            each(data, d->vhost, d->name, queue_rules[d->rule].text);
    }
}

/* ---- disk space ---- */

/* The local replicas of a topic, or a transient queue. */
struct space_user {
    uint64_t bytes;
    const struct topic_meta *topic; /* NULL for a queue's own storage. */
    const struct queue_meta *queue; /* Of a topic: an attached queue that is far behind, or NULL. */
};

/* Returns the queue that still needs a record from the first quarter of the log, or NULL. */
static const struct queue_meta *slowest_queue(const struct queue_runtime *runtime,
                                              const struct running_engine *h)
{
    int64_t start = h->log->ops->start_offset(h->log), end = h->log->ops->stable_offset(h->log), offset;
    uint64_t id = queue_engine_slowest_queue(h->engine, &offset);
    return queue_log_distance(h->log, start, offset) < (queue_log_distance(h->log, start, end) + 3) / 4
               ? metadata_queue_by_id(runtime_metadata(runtime), id)
               : NULL;
}

static void add_partition(const struct queue_runtime *runtime, const struct running_engine *h,
                          struct id_map *topics, struct space_user *user)
{
    const struct partition_meta *partition;
    const struct topic_meta *topic =
        metadata_topic_by_group(runtime_metadata(runtime), h->log_id, &partition);
    const struct partition *p = broker_partition(runtime->options.broker, h->log_id);
    if (topic == NULL || p == NULL)
        return;
    struct space_user *earlier = id_map_find(topics, (uintptr_t)topic);
    if (earlier == NULL)
        id_map_add(topics, (uintptr_t)topic, user);
    user = earlier != NULL ? earlier : user;
    user->bytes += log_size_bytes(raft_group_log(partition_group(p)));
    user->topic = topic->queue_id == 0 ? topic : NULL;
    if (user->queue == NULL)
        user->queue = topic->queue_id != 0 ? metadata_queue_by_id(runtime_metadata(runtime), topic->queue_id)
                                           : slowest_queue(runtime, h);
}

static int compare_size(const void *left, const void *right)
{
    const struct space_user *a = left, *b = right;
    return (a->bytes < b->bytes) - (a->bytes > b->bytes);
}

static void describe_user(const struct space_user *u, const char *prefix, char *text, size_t size)
{
    uint64_t mib = (u->bytes + MIB - 1) / MIB;
    if (u->topic != NULL && u->queue != NULL)
        snprintf(text, size, "%stopic '%s' (%" PRIu64 " MiB, unsettled in queue '%s')", prefix,
                 u->topic->name, mib, u->queue->name);
    else if (u->topic != NULL)
        snprintf(text, size, "%stopic '%s' (%" PRIu64 " MiB)", prefix, u->topic->name, mib);
    else if (u->queue != NULL)
        snprintf(text, size, "%squeue '%s' in vhost '%s' (%" PRIu64 " MiB)", prefix, u->queue->name,
                 u->queue->vhost, mib);
}

/* Clients choose the names, and an operator pastes them into a shell. */
static bool needs_no_quotes(const char *name)
{
    static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./";
    return name[0] != '-' && name[strspn(name, plain)] == '\0';
}

/* Appends the command that deletes the user's data, completely or not at all. Returns true if it did. Each
 * command asks for a confirmation. */
static bool advise_deletion(const struct space_user *u, char *text, size_t size)
{
    const size_t used = strlen(text);
    int length = 0;

    const bool is_topic = u->topic != NULL && !u->topic->internal && needs_no_quotes(u->topic->name);
    if (is_topic && topic_config_deletes(&u->topic->config))
        length =
            snprintf(text + used, size - used,
                     " (to delete all its records: `flotilla topic trim %s --before end`)", u->topic->name);
    else if (is_topic)
        length =
            snprintf(text + used, size - used,
                     " (compacted, so retention frees nothing; to delete it: `flotilla topic delete %s`)",
                     u->topic->name);
    else if (u->topic == NULL && u->queue != NULL && needs_no_quotes(u->queue->name) &&
             needs_no_quotes(u->queue->vhost))
        length = snprintf(text + used, size - used,
                          " (to delete all its messages, also those in flight or moving: "
                          "`flotilla queue purge %s --vhost %s --all`)",
                          u->queue->name, u->queue->vhost);

    if ((size_t)length >= size - used)
        text[used] = '\0';
    return text[used] != '\0';
}

void queue_runtime_describe_space(const struct queue_runtime *runtime, char *text, size_t size)
{
    struct space_user *users = memory_zalloc((HASH_COUNT(runtime->engines) + 1) * sizeof *users);
    struct id_map topics = {0};
    size_t count = 0;
    for (const struct running_engine *h = runtime->engines; h != NULL; h = h->hh.next, count++) {
        if (h->log_id & QUEUE_LOG_TRANSIENT)
            users[count] = (struct space_user){
                memory_log_spilled_bytes(h->log),
                .queue = metadata_queue_by_id(runtime_metadata(runtime), h->log_id & ~QUEUE_LOG_TRANSIENT)};
        else
            add_partition(runtime, h, &topics, &users[count]);
    }
    qsort(users, count, sizeof *users, compare_size);

    bool has_command = false;
    for (size_t i = 0; i < count && i < SPACE_USERS_NAMED && users[i].bytes >= MIB; i++) {
        size_t used = strlen(text);
        describe_user(&users[i], i == 0 ? "; the largest data: " : ", ", text + used, size - used);
        has_command = has_command || advise_deletion(&users[i], text, size);
    }

    id_map_close(&topics);
    free(users);
}

int64_t queue_runtime_spilled_bytes(const struct queue_runtime *runtime, uint64_t log_id)
{
    const struct running_engine *h;
    HASH_FIND(hh, runtime->engines, &log_id, sizeof log_id, h);
    return h != NULL ? (int64_t)memory_log_spilled_bytes(h->log) : -1;
}
