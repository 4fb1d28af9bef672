/* Implements the public consumer's lifecycle, subscriptions and polling. */
#include "client/api/consumer.h"

enum { CLOSE_TIMEOUT_MS = 3000, MIN_COMMIT_TIMEOUT_MS = 1000 };

static void wake(void *data)
{
    struct flotilla_consumer *consumer = data;

    driver_wake(consumer->client->driver, &consumer->source);
}

static void on_woken(void *data)
{
    struct flotilla_consumer *consumer = data;

    core_consumer_wake(consumer->core);
}

static void start(struct core *core, void *data)
{
    struct flotilla_consumer *consumer = data;

    consumer->core = core_consumer_create(core, &consumer->settings, consumer->inbox);
}

static void stop(struct core *core, void *data)
{
    struct flotilla_consumer *consumer = data;

    (void)core;
    driver_cancel_wake(consumer->client->driver, &consumer->source);
    core_consumer_destroy(consumer->core);
}

int flotilla_consumer_create(struct flotilla_consumer **out, struct flotilla_client *client,
                             const struct flotilla_options *options, char *error, size_t error_size)
{
    struct flotilla_consumer *consumer = calloc(1, sizeof(*consumer));
    struct inbox_hooks hooks = {.data = consumer, .wake = wake};

    *out = NULL;
    int forked = client_check_process(client, error, error_size);
    if (forked != 0) {
        free(consumer);
        return forked;
    }
    if (consumer == NULL)
        return client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    consumer->client = client;
    consumer->settings = client->settings;
    if (options != NULL)
        client_settings_from(&consumer->settings, options);
    if (consumer->settings.processing == EXACTLY_ONCE &&
        (consumer->settings.group[0] == '\0' || consumer->settings.read_uncommitted)) {
        free(consumer);
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "processing=exactly-once needs the group option and isolation=read-committed");
    }
    consumer->source.run = on_woken;
    consumer->source.data = consumer;
    consumer->inbox = inbox_create(&hooks);
    driver_call(client->driver, start, consumer);
    *out = consumer;
    return client_error(error, error_size, 0, "%s", "");
}

/* With at-most-once, moves the committed offsets back to the unread records of partitions that the consumer
 * is about to give up. A member does that during the revocation. Returns 0 or the commit's error. */
static int return_unread(struct flotilla_consumer *consumer, const char *topic, int32_t partition,
                         char *error, size_t error_size)
{
    if (!client_settings_commit_ahead(&consumer->settings) ||
        !inbox_drain_unread(consumer->inbox, topic, partition))
        return 0;
    return flotilla_consumer_commit(consumer, CLOSE_TIMEOUT_MS, error, error_size);
}

void flotilla_consumer_destroy(struct flotilla_consumer *consumer)
{
    if (consumer == NULL || client_check_process(consumer->client, NULL, 0) != 0)
        return;
    if (atomic_load(&consumer->is_member))
        consumer_leave(consumer, consumer->settings.instance_id[0] != '\0', CLOSE_TIMEOUT_MS, NULL, 0);
    else if (client_settings_auto_commit(&consumer->settings) && inbox_has_finished(consumer->inbox))
        flotilla_consumer_commit(consumer, CLOSE_TIMEOUT_MS, NULL, 0);
    else
        return_unread(consumer, NULL, FLOTILLA_PARTITION_ALL, NULL, 0);
    driver_call(consumer->client->driver, stop, consumer);
    inbox_destroy(consumer->inbox);
    free(consumer);
}

/* ---- subscriptions ---- */

struct subscription {
    struct flotilla_consumer *consumer;
    const char *topic;
    int32_t partition;
    enum flotilla_start start;
    int64_t value;
    bool found;
};

static void subscribe(struct core *core, void *data)
{
    const struct subscription *s = data;

    (void)core;
    core_consumer_subscribe(s->consumer->core, s->topic, s->partition, s->start, s->value);
}

static void unsubscribe(struct core *core, void *data)
{
    const struct subscription *s = data;

    (void)core;
    core_consumer_unsubscribe(s->consumer->core, s->topic, s->partition);
}

static int check_start(const struct flotilla_consumer *consumer, const char *topic, int32_t partition,
                       enum flotilla_start start_at, int64_t value, char *error, size_t error_size)
{
    int rc = client_check_process(consumer->client, error, error_size);

    if (rc == 0)
        rc = client_check_topic(topic, error, error_size);

    if (rc != 0)
        return rc;
    if (partition < FLOTILLA_PARTITION_ALL)
        return client_error(error, error_size, ERR_UNKNOWN_PARTITION, "%s has no partition %d", topic,
                            partition);
    if ((start_at == FLOTILLA_START_OFFSET || start_at == FLOTILLA_START_TIME) && value < 0)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "%s: the start offset or time must not be negative", topic);
    if (start_at == FLOTILLA_START_COMMITTED && consumer->settings.group[0] == '\0')
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "%s: to start at the committed offset, set the group option", topic);
    return 0;
}

static int check_not_member(const struct flotilla_consumer *consumer, char *error, size_t error_size)
{
    if (!atomic_load(&consumer->is_member))
        return 0;
    return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                        "a group member reads only assigned partitions: use flotilla_consumer_join or "
                        "flotilla_consumer_seek");
}

int flotilla_consumer_subscribe(struct flotilla_consumer *consumer, const char *topic, int32_t partition,
                                enum flotilla_start start_at, int64_t value, char *error, size_t error_size)
{
    struct subscription s = {consumer, topic, partition, start_at, value, false};
    int rc = check_start(consumer, topic, partition, start_at, value, error, error_size);

    if (rc == 0)
        rc = check_not_member(consumer, error, error_size);
    if (rc != 0)
        return rc;
    driver_call(consumer->client->driver, subscribe, &s);
    return client_error(error, error_size, 0, "%s", "");
}

static void seek(struct core *core, void *data)
{
    struct subscription *s = data;

    s->found = core_consumer_owns(s->consumer->core, s->topic, (uint32_t)s->partition);
    if (s->found)
        subscribe(core, s);
}

int flotilla_consumer_seek(struct flotilla_consumer *consumer, const char *topic, int32_t partition,
                           enum flotilla_start start_at, int64_t value, char *error, size_t error_size)
{
    struct subscription s = {consumer, topic, partition, start_at, value, false};
    int rc = check_start(consumer, topic, partition, start_at, value, error, error_size);

    if (rc != 0)
        return rc;
    if (partition >= 0)
        driver_call(consumer->client->driver, seek, &s);
    if (!s.found)
        return client_error(error, error_size, ERR_NOT_FOUND, "%s/%d is not read by this consumer", topic,
                            partition);
    return client_error(error, error_size, 0, "%s", "");
}

int flotilla_consumer_unsubscribe(struct flotilla_consumer *consumer, const char *topic, int32_t partition,
                                  char *error, size_t error_size)
{
    struct subscription s = {.consumer = consumer, .topic = topic, .partition = partition};
    int rc = client_check_process(consumer->client, error, error_size);

    if (rc == 0)
        rc = client_check_topic(topic, error, error_size);
    if (rc == 0)
        rc = check_not_member(consumer, error, error_size);
    if (rc != 0)
        return rc;
    rc = return_unread(consumer, topic, partition, error, error_size);
    driver_call(consumer->client->driver, unsubscribe, &s);
    return rc;
}

static int set_paused(struct flotilla_consumer *consumer, const char *topic, int32_t partition, bool paused,
                      char *error, size_t error_size)
{
    int forked = client_check_process(consumer->client, error, error_size);

    if (forked != 0)
        return forked;
    if (inbox_pause(consumer->inbox, topic, partition, paused))
        return 0;
    return client_error(error, error_size, ERR_NOT_FOUND, "%s/%d is not read by this consumer", topic,
                        partition);
}

int flotilla_consumer_pause(struct flotilla_consumer *consumer, const char *topic, int32_t partition,
                            char *error, size_t error_size)
{
    return set_paused(consumer, topic, partition, true, error, error_size);
}

int flotilla_consumer_resume(struct flotilla_consumer *consumer, const char *topic, int32_t partition,
                             char *error, size_t error_size)
{
    return set_paused(consumer, topic, partition, false, error, error_size);
}

/* ---- polling ---- */

static int remaining_ms(uint64_t end)
{
    uint64_t now = client_now_ns();

    return now < end ? (int)((end - now + 999999) / 1000000) : 0;
}

/* Waits for the next batch while running rebalance callbacks. Returns NULL if no batch
 * arrives by `end`. Callbacks may extend the wait. */
static struct flotilla_batch *next_batch(struct flotilla_consumer *consumer, uint64_t end, bool forever)
{
    struct flotilla_batch *batch = NULL;

    while (batch == NULL) {
        bool had_rebalance = consumer_run_rebalances(consumer, 0);
        batch = inbox_poll(consumer->inbox, remaining_ms(end));
        if (batch == NULL && !forever && !had_rebalance && !consumer_run_rebalances(consumer, 0))
            break;
    }
    return batch;
}

struct failed_commit {
    struct flotilla_consumer *consumer;
    struct flotilla_batch *batch;
    int status;
    char message[2 * CORE_MESSAGE_SIZE];
};

static void redeliver(struct core *core, void *data)
{
    struct failed_commit *f = data;

    (void)core;
    core_consumer_redeliver(f->consumer->core, f->batch, f->status, f->message);
}

/* Commits a batch before delivery in at-most-once mode. Returns true if the batch may be delivered. After a
 * failure the batch is released unread, so a later poll tries it again. */
static bool commit_before_delivery(struct flotilla_consumer *consumer, struct flotilla_batch *batch,
                                   int wait_ms)
{
    if (!client_settings_commit_ahead(&consumer->settings) || batch->kind != INBOX_RECORDS ||
        batch->is_committed)
        return true;
    struct failed_commit f = {.consumer = consumer, .batch = batch};
    f.status = consumer_commit_batch(consumer, batch,
                                     wait_ms > MIN_COMMIT_TIMEOUT_MS ? wait_ms : MIN_COMMIT_TIMEOUT_MS,
                                     f.message, sizeof(f.message));
    batch->is_committed = f.status == 0;
    if (batch->is_committed)
        return true;
    driver_call(consumer->client->driver, redeliver, &f);
    flotilla_batch_release(batch);
    return false;
}

static struct flotilla_batch *next_deliverable(struct flotilla_consumer *consumer, int timeout_ms)
{
    uint64_t end = client_now_ns() + client_timeout_ns(timeout_ms);
    struct flotilla_batch *batch;

    do {
        batch = next_batch(consumer, end, timeout_ms < 0);
        if (batch == NULL || commit_before_delivery(consumer, batch, remaining_ms(end)))
            return batch;
    } while (timeout_ms < 0 || client_now_ns() < end);
    return NULL;
}

int flotilla_consumer_poll(struct flotilla_consumer *consumer, int timeout_ms, struct flotilla_batch **out,
                           char *error, size_t error_size)
{
    int rc = client_check_process(consumer->client, error, error_size);

    *out = NULL;
    if (rc != 0)
        return rc;
    struct flotilla_batch *batch = next_deliverable(consumer, timeout_ms);
    if (batch == NULL)
        return client_error(error, error_size, ERR_TIMED_OUT, "no records arrived for %d ms", timeout_ms);
    if (batch->kind != INBOX_ERROR) {
        *out = batch;
        return 0;
    }
    rc = client_error(error, error_size, batch->status, "%s", batch->message);
    flotilla_batch_release(batch);
    return rc;
}

/* ---- progress ---- */

static struct inbox_progress progress_of(struct flotilla_consumer *consumer, const char *topic,
                                         int32_t partition)
{
    struct inbox_progress progress = {-1, -1, -1, -1, 0};

    if (client_check_process(consumer->client, NULL, 0) == 0)
        inbox_progress(consumer->inbox, topic, partition, &progress);
    return progress;
}

int flotilla_consumer_partition_error(struct flotilla_consumer *consumer, const char *topic,
                                      int32_t partition, char *error, size_t error_size)
{
    int rc = client_check_process(consumer->client, error, error_size);

    return rc != 0 ? rc : client_return(progress_of(consumer, topic, partition).status, error, error_size);
}

int64_t flotilla_consumer_position(struct flotilla_consumer *consumer, const char *topic, int32_t partition)
{
    return progress_of(consumer, topic, partition).position;
}

int64_t flotilla_consumer_high_watermark(struct flotilla_consumer *consumer, const char *topic,
                                         int32_t partition)
{
    return progress_of(consumer, topic, partition).high_watermark;
}

int64_t flotilla_consumer_lag(struct flotilla_consumer *consumer, const char *topic, int32_t partition)
{
    return progress_of(consumer, topic, partition).lag;
}

int64_t flotilla_consumer_missed(struct flotilla_consumer *consumer)
{
    return client_check_process(consumer->client, NULL, 0) == 0 ? inbox_missed(consumer->inbox) : -1;
}

int64_t flotilla_consumer_committed(struct flotilla_consumer *consumer, const char *topic, int32_t partition)
{
    return progress_of(consumer, topic, partition).committed;
}

int flotilla_consumer_wait(struct flotilla_consumer *consumer, const char *topic, int32_t partition,
                           int64_t offset, int timeout_ms, char *error, size_t error_size)
{
    int forked = client_check_process(consumer->client, error, error_size);

    if (forked != 0)
        return forked;
    if (inbox_wait_finished(consumer->inbox, topic, partition, offset, timeout_ms))
        return 0;
    return client_error(error, error_size, ERR_TIMED_OUT, "%s/%d is not processed up to offset %lld yet",
                        topic, partition, (long long)offset);
}

int flotilla_consumer_fd(struct flotilla_consumer *consumer, char *error, size_t error_size)
{
    int forked = client_check_process(consumer->client, error, error_size);

    if (forked != 0)
        return forked;
    return client_return(inbox_fd(consumer->inbox), error, error_size);
}
