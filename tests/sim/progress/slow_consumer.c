/* Implements the slow application; see slow_consumer.h. */
#include "tests/sim/progress/slow_consumer.h"
#include "client/core/consumer/consumer.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

enum { IDLE_MS = 10, LEAVE_MS = 5000 };

struct slow_consumer {
    struct sim_client *client;
    struct slow_consumer_options options;
    struct client_settings settings;
    struct inbox *inbox;
    struct core_consumer *core;
    struct env_timer timer;
    struct flotilla_batch *batch;
    const struct flotilla_record *record; /* The record in progress, or NULL. */
    bool is_woken, must_leave, is_leaving;
};

static void ignore_result(void *data, int status, const char *message)
{
    (void)data, (void)status, (void)message;
}

static void take_rebalances(struct slow_consumer *c)
{
    for (struct inbox_rebalance *r; (r = inbox_take_rebalance(c->inbox, 0)) != NULL;)
        inbox_end_rebalance(c->inbox, r);
}

/* Does what flotilla_consumer_poll does, which needs a thread. */
static struct flotilla_batch *poll_batch(struct slow_consumer *c)
{
    take_rebalances(c);
    return inbox_poll(c->inbox, 0);
}

static void finish_record(struct slow_consumer *c)
{
    const struct flotilla_record *r = c->record;
    struct group_history *group = c->options.group;
    for (unsigned t = 0; t < GROUP_TOPICS; t++) {
        if (strcmp(r->topic, c->options.topics[t]) != 0)
            continue;
        history_read(group->history, sim_host_name(c->client->host), t, (unsigned)r->partition, r->offset,
                     r->value, r->value_size);
        group_history_processed(group, sim_host_name(c->client->host), t, (unsigned)r->partition, r->offset);
    }
    c->record = NULL;
}

static void begin_record(struct slow_consumer *c)
{
    while (c->record == NULL && (c->batch != NULL || (c->batch = poll_batch(c)) != NULL)) {
        c->record = flotilla_batch_next(c->batch);
        if (c->record != NULL)
            return;
        flotilla_batch_release(c->batch);
        c->batch = NULL;
    }
}

static void on_timer(struct env_timer *timer)
{
    struct slow_consumer *c = container_of(timer, struct slow_consumer, timer);
    client_advance(c->client);
    if (c->record != NULL)
        finish_record(c);
    if (c->must_leave && !c->is_leaving) {
        c->is_leaving = true;
        flotilla_batch_release(c->batch);
        core_consumer_leave(c->core,
                            &(struct core_leave){.timeout_ns = LEAVE_MS * NS_PER_MS, .cb = ignore_result});
    }
    if (c->is_leaving)
        take_rebalances(c);
    else
        begin_record(c);
    env_timer_start(c->client->env, timer, (c->record != NULL ? c->options.record_ms : IDLE_MS) * NS_PER_MS,
                    on_timer);
    client_wake(c->client);
}

static void wake(void *data)
{
    struct slow_consumer *c = data;
    c->is_woken = true;
    client_wake(c->client);
}

static void on_iteration_end(void *data)
{
    struct slow_consumer *c = data;
    if (!c->is_woken)
        return;
    c->is_woken = false;
    core_consumer_wake(c->core);
}

struct slow_consumer *slow_consumer_create(struct sim_client *client,
                                           const struct slow_consumer_options *options)
{
    struct slow_consumer *c = memory_zalloc(sizeof(*c));
    c->client = client;
    c->options = *options;
    c->settings = client->settings;
    snprintf(c->settings.group, sizeof(c->settings.group), "%s", options->group->name);
    if (options->is_static)
        snprintf(c->settings.instance_id, sizeof(c->settings.instance_id), "%s", sim_host_name(client->host));
    c->inbox = inbox_create(&(struct inbox_hooks){.data = c, .wake = wake});
    client_advance(client);
    c->core = core_consumer_create(client->core, &c->settings, c->inbox);
    const struct core_join join = {.topics = options->topics,
                                   .topic_count = GROUP_TOPICS,
                                   .queues_rebalances = client_random(client, 2) == 0};
    if (options->is_member)
        core_consumer_join(c->core, &join);
    for (unsigned t = 0; t < GROUP_TOPICS && !options->is_member; t++)
        core_consumer_subscribe(c->core, options->topics[t], FLOTILLA_PARTITION_ALL, FLOTILLA_START_COMMITTED,
                                0);
    client_add_user(client, on_iteration_end, c);
    env_timer_start(client->env, &c->timer, NS_PER_MS, on_timer);
    client_wake(client);
    return c;
}

void slow_consumer_leave(struct slow_consumer *c)
{
    c->must_leave = true;
}
