/* The simulated consumer application and its checks of start offsets. */
#include "tests/sim/clients/consumer.h"
#include "client/core/consumer/consumer.h"
#include "client/core/consumer/inbox.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "tests/sim/checkers/pauses.h"
#include <inttypes.h>

enum { MS = 1000000, COMMIT_TIMEOUT_MS = 5000, BATCHES_AT_A_TIME = 16 };

struct sim_consumer {
    struct sim_client *client;
    struct history *history;
    struct consumer_group *group;
    struct client_settings settings;
    struct inbox *inbox;
    struct core_consumer *core;
    struct env_timer commit_timer;
    uint64_t commit_ns;
    unsigned topic;
    char name[48];
    bool woken;
    bool committing;
    int64_t expected[HISTORY_PARTITIONS];
    enum flotilla_start start;
    int64_t start_value;
    unsigned partitions; /* Number of partitions for which `start_value` was chosen. */
    /* At subscription time: the group's acknowledged commits or, without a group, the results of
     * history_end. */
    int64_t initial_offsets[HISTORY_PARTITIONS];
};

static void wake(void *data)
{
    struct sim_consumer *c = data;
    c->woken = true;
    client_wake(c->client);
}

static void subscribe(struct sim_consumer *c)
{
    char topic[16];
    history_topic_name(c->topic, topic);
    for (unsigned i = 0; i < HISTORY_PARTITIONS; i++) {
        c->expected[i] = -1;
        c->initial_offsets[i] =
            c->group != NULL ? c->group->partitions[i].acked : history_end(c->history, c->topic, i);
    }
    core_consumer_subscribe(c->core, topic, -1, c->start, c->start_value);
}

/* ---- records ---- */

static void check_group_start(struct sim_consumer *c, unsigned partition, int64_t offset)
{
    int64_t read = c->group->partitions[partition].read;
    counters_add(c->history->counters, "group_resumed", offset > 0);
    if (offset < c->initial_offsets[partition] &&
        !rank_predates_loss(c->history, c->initial_offsets[partition]))
        history_fail(c->history,
                     "group %s resumes at offset %" PRId64 " of topic%u/%u, but had committed %" PRId64,
                     c->group->name, offset, c->topic, partition, c->initial_offsets[partition]);
    if (offset > read && c->topic != HISTORY_RETAINED &&
        !history_is_same_position(c->history, c->topic, partition, offset, read))
        history_fail(c->history,
                     "group %s resumes at offset %" PRId64 " of topic%u/%u, but had read to %" PRId64,
                     c->group->name, offset, c->topic, partition, read);
}

/* Returns true if retention has deleted the start position, so the client has applied offset.reset. */
static bool was_reset(const struct sim_consumer *c, const struct flotilla_record *r)
{
    struct core_topic *topic = core_topic_get(c->client->core, r->topic);
    return c->topic == HISTORY_RETAINED &&
           core_consumer_partition_find(c->core, topic, (uint32_t)r->partition)->start ==
               FLOTILLA_START_BEGINNING;
}

static void check_first(struct sim_consumer *c, unsigned partition, const struct flotilla_record *r)
{
    bool exact = c->topic != HISTORY_RETAINED;
    switch (c->start) {
    case FLOTILLA_START_COMMITTED:
        check_group_start(c, partition, r->offset);
        break;
    case FLOTILLA_START_BEGINNING:
    case FLOTILLA_START_OFFSET:
        exact = exact && (c->start == FLOTILLA_START_BEGINNING || partition < c->partitions);
        if (exact && !history_is_same_position(c->history, c->topic, partition, r->offset, c->start_value))
            history_fail(c->history, "%s reads topic%u/%u from offset %" PRId64 ", but starts at %" PRId64,
                         c->name, c->topic, partition, c->start_value, r->offset);
        break;
    case FLOTILLA_START_END:
        if (r->offset < c->initial_offsets[partition])
            history_fail(c->history,
                         "%s reads topic%u/%u from the end, which was at least %" PRId64
                         ", but starts at %" PRId64,
                         c->name, c->topic, partition, c->initial_offsets[partition], r->offset);
        break;
    case FLOTILLA_START_TIME:
        /* If no record was recent enough, the consumer starts at the end, where records with older timestamps
         * may still be appended. */
        if (r->timestamp_ms < c->start_value && r->offset < c->initial_offsets[partition] && !was_reset(c, r))
            history_fail(c->history,
                         "%s reads topic%u/%u from time %" PRId64 ", but starts with timestamp %" PRId64,
                         c->name, c->topic, partition, c->start_value, r->timestamp_ms);
        if (exact)
            history_first_from_time(c->history, c->name, c->topic, partition, r->offset, c->start_value);
        break;
    default:
        break;
    }
}

static void take_record(struct sim_consumer *c, const struct flotilla_record *r)
{
    unsigned partition = (unsigned)r->partition;
    int64_t *expected = &c->expected[partition];
    bool may_skip = c->topic == HISTORY_RETAINED && r->offset > *expected;
    if (*expected < 0)
        check_first(c, partition, r);
    else if (!may_skip && !history_is_same_position(c->history, c->topic, partition, r->offset, *expected))
        history_fail(c->history,
                     "%s: offset %" PRId64 " of topic%u/%u arrived, but offset %" PRId64 " was expected",
                     c->name, r->offset, c->topic, partition, *expected);
    *expected = r->offset + 1;
    history_read(c->history, c->name, c->topic, partition, r->offset, r->value, r->value_size);
    pauses_progress(c->history->pauses, CLIENT_NATIVE_CONSUMER, "%s, topic%u/%u", c->name, c->topic,
                    partition);
    if (c->group != NULL && c->group->partitions[partition].read < *expected)
        c->group->partitions[partition].read = *expected;
}

static void check_lag(struct sim_consumer *c, const struct flotilla_batch *batch)
{
    struct inbox_progress p;
    const char *topic = flotilla_batch_topic(batch);
    unsigned index = (unsigned)flotilla_batch_partition(batch);
    if (inbox_progress(c->inbox, topic, (int32_t)index, &p) && p.position >= 0 &&
        p.position <= p.high_watermark &&
        p.lag != rank_of(c->history, topic, index, p.high_watermark) -
                     rank_of(c->history, topic, index, p.position))
        history_fail(c->history, "%s has the wrong lag %" PRId64 " in %s/%u", c->name, p.lag, topic, index);
}

static void take_batch(struct sim_consumer *c, struct flotilla_batch *batch)
{
    const struct flotilla_record *r;
    if (batch->kind == INBOX_ERROR) {
        char name[COUNTER_NAME_SIZE];
        snprintf(name, sizeof(name), "consumer_error %s", error_name(batch->status));
        counters_add(c->history->counters, name, 1);
        client_check_access(c->client, batch->status);
        if (batch->status == ERR_UNKNOWN_TOPIC)
            history_fail(c->history, "%s got the error that topic%u does not exist", c->name, c->topic);
        flotilla_batch_release(batch);
        subscribe(c);
        return;
    }
    while ((r = flotilla_batch_next(batch)) != NULL)
        take_record(c, r);
    check_lag(c, batch);
    if (batch->status != 0)
        history_fail(c->history, "%s received a corrupt batch: %s", c->name, error_text(batch->status));
    flotilla_batch_release(batch);
}

static void on_iteration_end(void *data)
{
    struct sim_consumer *c = data;
    struct flotilla_batch *batch = NULL;
    for (int i = 0; i < BATCHES_AT_A_TIME && (batch = inbox_poll(c->inbox, 0)) != NULL; i++)
        take_batch(c, batch);
    if (batch != NULL) /* The remaining batches are handled in the next loop iteration. */
        client_wake(c->client);
    if (c->woken) {
        c->woken = false;
        core_consumer_wake(c->core);
    }
}

/* ---- commits ---- */

static void on_committed(void *data, int status, const char *message)
{
    struct sim_consumer *c = data;
    char topic[16];
    (void)message;
    c->committing = false;
    client_check_access(c->client, status);
    if (status != 0) {
        counters_add(c->history->counters, "commits_failed", 1);
        return;
    }
    counters_add(c->history->counters, "commits_acked", 1);
    pauses_progress(c->history->pauses, CLIENT_NATIVE_COMMITS, "%s", c->name);
    history_topic_name(c->topic, topic);
    for (int32_t i = 0; i < HISTORY_PARTITIONS; i++) {
        struct inbox_progress progress;
        int64_t *acked = &c->group->partitions[i].acked;
        if (inbox_progress(c->inbox, topic, i, &progress) && progress.committed > *acked)
            *acked = progress.committed;
    }
}

static void on_commit_timer(struct env_timer *timer)
{
    struct sim_consumer *c = container_of(timer, struct sim_consumer, commit_timer);
    if (!c->committing && inbox_has_finished(c->inbox)) {
        const struct core_commit commit = {.consumer = c->core,
                                           .timeout_ns = COMMIT_TIMEOUT_MS * (uint64_t)MS,
                                           .cb = on_committed,
                                           .data = c};
        c->committing = true;
        client_advance(c->client);
        core_consumer_commit(c->core, &commit);
        client_wake(c->client);
    }
    env_timer_start(c->client->env, &c->commit_timer, 1 + client_random(c->client, 2 * c->commit_ns),
                    on_commit_timer);
}

/* ---- creation ---- */

struct sim_consumer *consumer_create(struct sim_client *client, struct history *history,
                                     const struct sim_consumer_options *options)
{
    struct sim_consumer *c = memory_zalloc(sizeof(*c));
    const struct inbox_hooks hooks = {.data = c, .wake = wake};
    c->client = client;
    c->history = history;
    c->group = options->group;
    c->topic = options->topic;
    c->commit_ns = options->commit_ns;
    c->start = c->group != NULL ? FLOTILLA_START_COMMITTED : options->start;
    c->start_value = options->start_value;
    c->partitions = options->partitions;
    snprintf(c->name, sizeof(c->name), "%s", options->name);
    c->settings = client->settings;
    if (c->group != NULL)
        snprintf(c->settings.group, sizeof(c->settings.group), "%s", c->group->name);
    c->inbox = inbox_create(&hooks);
    client_advance(client);
    c->core = core_consumer_create(client->core, &c->settings, c->inbox);
    subscribe(c);
    client_add_user(client, on_iteration_end, c);
    if (c->group != NULL)
        env_timer_start(client->env, &c->commit_timer, c->commit_ns, on_commit_timer);
    client_wake(client);
    return c;
}

int64_t consumer_position(const struct sim_consumer *c, unsigned partition)
{
    return c->expected[partition];
}
