/* Implements the public consumer's group membership: joining, leaving and rebalance callbacks. */
#include "client/api/consumer.h"
#include "proto/util/memory.h"

enum { REBALANCE_POLL_MS = 5, MIN_PARTITION_CAPACITY = 16 };

/* ---- rebalances ---- */

static void run_rebalance_cb(struct flotilla_consumer *consumer, const struct inbox_rebalance *r)
{
    struct flotilla_partition *partitions = memory_zalloc((r->count + 1) * sizeof(*partitions));
    const struct flotilla_partition **pointers = memory_zalloc((r->count + 1) * sizeof(*pointers));

    for (size_t i = 0; i < r->count; i++) {
        partitions[i].topic = inbox_partition_topic(r->partitions[i]);
        partitions[i].partition = inbox_partition_index(r->partitions[i]);
        pointers[i] = &partitions[i];
    }
    consumer->rebalance_cb(consumer->rebalance_data, consumer, r->event, pointers, r->count);
    free(pointers);
    free(partitions);
}

bool consumer_run_rebalances(struct flotilla_consumer *consumer, int timeout_ms)
{
    struct inbox_rebalance *r;
    bool any = false;

    while ((r = inbox_take_rebalance(consumer->inbox, any ? 0 : timeout_ms)) != NULL) {
        if (consumer->rebalance_cb != NULL)
            run_rebalance_cb(consumer, r);
        inbox_end_rebalance(consumer->inbox, r);
        any = true;
    }
    return any;
}

/* ---- joining ---- */

struct join {
    struct flotilla_consumer *consumer;
    struct core_join join;
};

static void start_join(struct core *core, void *data)
{
    struct join *j = data;

    (void)core;
    core_consumer_join(j->consumer->core, &j->join);
}

static int check_join(const struct flotilla_consumer *consumer, const struct core_join *join, char *error,
                      size_t error_size)
{
    int rc = consumer_check_group(consumer, error, error_size);

    if (rc == 0 && join->topics == NULL && join->topic_count > 0)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "the subscription's topics are NULL but have a count");
    for (size_t i = 0; rc == 0 && i < join->topic_count; i++)
        rc = client_check_topic(join->topics[i], error, error_size);
    if (rc == 0 && join->topic_count == 0 && (join->pattern == NULL || join->pattern[0] == '\0'))
        rc = client_error(error, error_size, ERR_INVALID_ARGUMENT,
                          "to join a group, pass topics or a pattern of topic names");
    return rc;
}

int flotilla_consumer_join(struct flotilla_consumer *consumer,
                           const struct flotilla_subscription *subscription, char *error, size_t error_size)
{
    struct flotilla_subscription s;
    int rc = client_copy_struct(&s, sizeof(s), subscription, error, error_size);
    struct join j = {consumer, {s.topics, s.topic_count, s.pattern, s.rebalance_cb != NULL}};

    if (rc == 0)
        rc = check_join(consumer, &j.join, error, error_size);
    if (rc != 0)
        return rc;
    consumer->rebalance_cb = s.rebalance_cb;
    consumer->rebalance_data = s.data;
    atomic_store(&consumer->is_member, true);
    driver_call(consumer->client->driver, start_join, &j);
    return client_error(error, error_size, 0, "%s", "");
}

/* ---- leaving ---- */

struct leave_args {
    struct flotilla_consumer *consumer;
    struct core_leave leave;
};

static void start_leave(struct core *core, void *data)
{
    struct leave_args *d = data;

    (void)core;
    core_consumer_leave(d->consumer->core, &d->leave);
}

static void on_left(void *data, int status, const char *message)
{
    client_waiter_done(data, status, message);
}

int consumer_leave(struct flotilla_consumer *consumer, bool keeps_assignment, int timeout_ms, char *error,
                   size_t error_size)
{
    struct client_waiter waiter;
    struct leave_args d = {consumer, {client_timeout_ns(timeout_ms), keeps_assignment, on_left, &waiter}};

    client_waiter_init(&waiter);
    driver_call(consumer->client->driver, start_leave, &d);
    while (!client_waiter_is_done(&waiter))
        consumer_run_rebalances(consumer, REBALANCE_POLL_MS);
    int rc = client_waiter_wait(&waiter, error, error_size);
    client_waiter_close(&waiter);
    consumer_run_rebalances(consumer, 0);
    atomic_store(&consumer->is_member, false);
    return rc;
}

int flotilla_consumer_leave(struct flotilla_consumer *consumer, int timeout_ms, char *error,
                            size_t error_size)
{
    int forked = client_check_process(consumer->client, error, error_size);

    if (forked != 0)
        return forked;
    if (driver_is_own_thread(consumer->client->driver))
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "blocking calls are not allowed in a callback on the background thread");
    return consumer_leave(consumer, false, timeout_ms, error, error_size);
}

/* ---- membership ---- */

struct membership {
    struct flotilla_consumer *consumer;
    struct flotilla_membership *result;
    struct flotilla_partition **partitions;
    size_t capacity;
};

static char *copy_into(void *result, const char *text)
{
    size_t size = strlen(text) + 1;

    return memcpy(client_result_alloc(result, size), text, size);
}

static void add_partition(void *data, const char *topic, uint32_t partition)
{
    struct membership *m = data;
    size_t count = m->result->partition_count;

    if (count == m->capacity) {
        struct flotilla_partition **old = m->partitions;
        m->capacity = 2 * m->capacity + MIN_PARTITION_CAPACITY;
        m->partitions = client_result_alloc(m->result, m->capacity * sizeof(*m->partitions));
        if (count > 0)
            memcpy(m->partitions, old, count * sizeof(*old));
    }
    struct flotilla_partition *p = client_result_alloc(m->result, sizeof(*p));
    p->topic = copy_into(m->result, topic);
    p->partition = (int32_t)partition;
    m->partitions[m->result->partition_count++] = p;
}

static void collect_membership(struct core *core, void *data)
{
    struct membership *m = data;
    struct core_membership of = {.partition = add_partition, .data = m};

    (void)core;
    core_consumer_membership(m->consumer->core, &of);
    m->result->member_id = copy_into(m->result, of.member_id);
    m->result->epoch = of.epoch;
    m->result->is_stable = of.is_stable;
    m->result->partitions = (const struct flotilla_partition *const *)m->partitions;
}

int flotilla_consumer_membership(struct flotilla_consumer *consumer, const struct flotilla_membership **out,
                                 char *error, size_t error_size)
{
    struct membership m = {.consumer = consumer};
    int forked = client_check_process(consumer->client, error, error_size);

    *out = NULL;
    if (forked != 0)
        return forked;
    *out = m.result = client_result_create(sizeof(struct flotilla_membership));
    if (m.result == NULL)
        return client_return(ERR_OUT_OF_MEMORY, error, error_size);
    driver_call(consumer->client->driver, collect_membership, &m);
    return 0;
}
