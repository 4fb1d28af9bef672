/* Implements the public consumer's synchronous and asynchronous offset commits. */
#include "client/api/consumer.h"

enum { ASYNC_COMMIT_MS = 60000 };

static void start_commit(struct core *core, void *data)
{
    struct core_commit *commit = data;

    (void)core;
    core_consumer_commit(commit->consumer, commit);
}

static void on_commit_end(void *data, int status, const char *message)
{
    client_waiter_done(data, status, message);
}

int consumer_check_group(const struct flotilla_consumer *consumer, char *error, size_t error_size)
{
    int forked = client_check_process(consumer->client, error, error_size);

    if (forked != 0)
        return forked;
    if (consumer->settings.group[0] == '\0')
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "to commit offsets, set the group option");
    return 0;
}

static int check_may_commit(const struct flotilla_consumer *consumer, char *error, size_t error_size)
{
    if (consumer->settings.processing != EXACTLY_ONCE)
        return consumer_check_group(consumer, error, error_size);
    return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                        "with processing=exactly-once, only flotilla_transaction_commit commits offsets");
}

static int commit_and_wait(struct flotilla_consumer *consumer, struct core_commit *commit, int timeout_ms,
                           char *error, size_t error_size)
{
    struct client_waiter waiter;

    if (driver_is_own_thread(consumer->client->driver))
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "blocking calls are not allowed in a callback on the background thread");
    client_waiter_init(&waiter);
    commit->consumer = consumer->core;
    commit->timeout_ns = client_timeout_ns(timeout_ms);
    commit->cb = on_commit_end;
    commit->data = &waiter;
    /* driver_call would block too, so the commit is posted and this thread waits only for the result. */
    driver_post(consumer->client->driver, start_commit, commit);
    int rc = client_waiter_wait(&waiter, error, error_size);
    client_waiter_close(&waiter);
    return rc;
}

int flotilla_consumer_commit(struct flotilla_consumer *consumer, int timeout_ms, char *error,
                             size_t error_size)
{
    struct core_commit commit = {0};
    int rc = check_may_commit(consumer, error, error_size);

    return rc != 0 ? rc : commit_and_wait(consumer, &commit, timeout_ms, error, error_size);
}

int consumer_commit_batch(struct flotilla_consumer *consumer, const struct flotilla_batch *batch,
                          int timeout_ms, char *error, size_t error_size)
{
    struct core_commit commit = {.partition = flotilla_batch_partition(batch), .batch = batch};

    snprintf(commit.topic, sizeof(commit.topic), "%s", flotilla_batch_topic(batch));
    return commit_and_wait(consumer, &commit, timeout_ms, error, error_size);
}

int client_copy_commit(struct flotilla_commit *c, const struct flotilla_commit *given, char *error,
                       size_t error_size)
{
    int rc = client_copy_struct(c, sizeof(*c), given, error, error_size);

    if (rc == 0)
        rc = client_check_topic(c->topic, error, error_size);
    if (rc == 0 && (c->partition < 0 || c->offset < 0))
        rc = client_error(error, error_size, ERR_INVALID_ARGUMENT,
                          "%s: the partition and offset must not be negative", c->topic);
    if (rc == 0 && c->metadata != NULL && strlen(c->metadata) >= CORE_METADATA_SIZE)
        rc = client_error(error, error_size, ERR_TOO_LARGE, "%s: the commit metadata exceeds %d bytes",
                          c->topic, CORE_METADATA_SIZE - 1);
    return rc;
}

int flotilla_consumer_commit_offset(struct flotilla_consumer *consumer, const struct flotilla_commit *commit,
                                    int timeout_ms, char *error, size_t error_size)
{
    struct flotilla_commit c;
    int rc = check_may_commit(consumer, error, error_size);

    if (rc == 0)
        rc = client_copy_commit(&c, commit, error, error_size);
    if (rc != 0)
        return rc;
    struct core_commit request = {.partition = c.partition, .offset = c.offset, .metadata = c.metadata};
    snprintf(request.topic, sizeof(request.topic), "%s", c.topic);
    return commit_and_wait(consumer, &request, timeout_ms, error, error_size);
}

struct async_commit {
    struct core_commit commit;
    flotilla_commit_cb cb;
    void *data;
};

static void on_async_end(void *data, int status, const char *message)
{
    struct async_commit *async = data;

    if (async->cb != NULL)
        async->cb(async->data, client_public_error(status), message);
    free(async);
}

int flotilla_consumer_commit_async(struct flotilla_consumer *consumer, flotilla_commit_cb cb, void *data,
                                   char *error, size_t error_size)
{
    int rc = check_may_commit(consumer, error, error_size);
    struct async_commit *async = rc == 0 ? calloc(1, sizeof(*async)) : NULL;

    if (async == NULL)
        return rc != 0 ? rc : client_return(ERR_OUT_OF_MEMORY, error, error_size);
    async->cb = cb;
    async->data = data;
    async->commit.consumer = consumer->core;
    async->commit.timeout_ns = client_timeout_ns(ASYNC_COMMIT_MS);
    async->commit.cb = on_async_end;
    async->commit.data = async;
    driver_post(consumer->client->driver, start_commit, &async->commit);
    return 0;
}
