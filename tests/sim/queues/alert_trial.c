/* Implements alert_trial.h. */
#include "tests/sim/queues/alert_trial.h"
#include "node/base/assert.h"
#include "node/monitor/trend.h"
#include "node/service/data/produce.h"
#include "proto/batch.h"
#include "tests/sim/corruption/calls.h"
#include "tests/sim/queues/queue_workload.h"
#include "tests/sim/run/choices.h"
#include <string.h>

#define OLD     "alerted-old"
#define GROWING "alerted-growing"
#define HEALTHY "alerted-never"

enum {
    OLD_AGE_MS = 15 * 60000,
    HEALTHY_AGE_MS = 8 * 60000, /* It does not become old during the trial. */
    PATIENCE_MS = 120000,       /* A backlog must grow for 80 to 100 s. */
    POLL_MS = 4000,
    PARTITIONS = 3,
};

static uint32_t draw_partition(struct run *r)
{
    return (uint32_t)sim_random(r->sim, PARTITIONS);
}

static void idle(struct run *r)
{
    FOR_STEPS (r, POLL_MS)
        continue;
}

/* Takes over `arguments`. The caller must release the result, which may be NULL. */
static json_t *call(struct run *r, const char *operation, json_t *arguments)
{
    json_t *body;
    const unsigned status = calls_run(r, operation, arguments, &body);
    if (status / 100 != 2)
        history_fail(&r->history, "%s fails with status %u in the trial of alerts", operation, status);
    return body;
}

static void on_produced(struct produce_call *produce, int status)
{
    struct node_call *c = produce->data;
    c->is_done = true;
    c->status = status;
}

static struct slice build_batch(struct run *r, unsigned count, int64_t age_ms)
{
    const struct batch_options options = {.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    const int64_t now_ms = env_wall_ms(sim_host_env(r->workload.admin_host));
    struct batch_builder builder;
    struct bytes bytes = {0};
    batch_builder_init(&builder);
    for (unsigned i = 0; i < count; i++)
        batch_builder_add(&builder, now_ms - age_ms, NULL, 0, "job", strlen("job"), NULL, 0);
    ASSERT(batch_builder_finish(&builder, &options, &bytes) == 0);
    const struct slice batch = slice_copy(bytes.data, bytes.size);
    bytes_close(&bytes);
    batch_builder_close(&builder);
    return batch;
}

/* The API does not take a timestamp, so this tries random nodes until it has found the leader. */
static void produce(struct run *r, const char *topic, uint32_t partition, unsigned count, int64_t age_ms)
{
    struct slice batch = build_batch(r, count, age_ms);
    struct node_call c;
    int status = ERR_TIMED_OUT;
    FOR_STEPS (r, RUN_CONVERGE_MS) {
        struct produce_call request = {.data = &c, .batch = batch, .acks = ACKS_ALL};
        if (!calls_begin(r, &c, NULL))
            continue;
        partition_call_init(&request.partition,
                            partition_id_by_name(&c.session, ACL_WRITE, topic, strlen(topic), partition));
        (void)service_produce(&c.session, &request, on_produced);
        if ((status = calls_await(r, &c)) == 0)
            break;
    }
    slice_unref(&batch);
    if (status != 0)
        history_fail(&r->history, "no progress: the topic %s accepts no record", topic);
}

static void create(struct run *r, const char *name)
{
    json_decref(call(r, "createTopic", json_pack("{ss si}", "name", name, "partitions", PARTITIONS)));
    json_decref(call(r, "putQueue",
                     json_pack("{ss s{ss ss}}", "queue", name, "settings", "topic", name, "lease", "1h")));
}

static json_t *receive(struct run *r)
{
    return call(r, "receiveMessages", json_pack("{ss si si}", "queue", OLD, "limit", 1, "wait_ms", 10000));
}

static bool fires(const json_t *alerts, const char *code, const char *queue)
{
    const json_t *items = json_object_get(alerts, "items");
    for (size_t i = 0; i < json_array_size(items); i++) {
        const char *its_code, *its_queue;
        if (json_unpack(json_array_get(items, i), "{ss ss}", "code", &its_code, "queue", &its_queue) == 0 &&
            strcmp(its_code, code) == 0 && strcmp(its_queue, queue) == 0)
            return true;
    }
    return false;
}

/* The backlogs grow meanwhile. */
static void await_alert(struct run *r, const char *code, const char *queue, bool must_fire)
{
    FOR_STEPS (r, PATIENCE_MS) {
        json_t *alerts = call(r, "listAlerts", json_object());
        const bool is_met = fires(alerts, code, queue) == must_fire;
        if (fires(alerts, "queue_old_message", HEALTHY) || fires(alerts, "queue_old_message", GROWING))
            history_fail(&r->history, "queue_old_message fires for a queue without an old message");
        if (fires(alerts, "queue_backlog", HEALTHY) || fires(alerts, "queue_backlog", OLD))
            history_fail(&r->history, "queue_backlog fires for a queue with a small backlog");
        json_decref(alerts);
        if (is_met) {
            counters_add(r->counters, "queue_alerts_checked", 1);
            return;
        }
        produce(r, GROWING, draw_partition(r), 1, 0);
        produce(r, HEALTHY, draw_partition(r), 1, 0);
        idle(r);
    }
    history_fail(&r->history, "no progress: %s %s after %d s", code,
                 must_fire ? "does not fire" : "still fires", PATIENCE_MS / 1000);
}

static void fill(struct run *r)
{
    create(r, OLD);
    create(r, GROWING);
    create(r, HEALTHY);
    idle(r); /* A queue starts at the end of its topic. */
    produce(r, OLD, draw_partition(r), 1, OLD_AGE_MS);
    for (uint32_t partition = 0; partition < PARTITIONS; partition++) {
        produce(r, GROWING, partition, BACKLOG_ALERT_MIN / PARTITIONS + 1, 0);
        produce(r, HEALTHY, partition, BACKLOG_ALERT_MIN * 8 / 10 / PARTITIONS, HEALTHY_AGE_MS);
    }
}

void alert_trial_run(struct run *r)
{
    if (!run_has_alert_trial(r))
        return;
    run_note(r, "try the alerts on queues");
    nemesis_calm(&r->nemesis);
    queue_workload_stop_checks(r->queues); /* Its model does not know these messages. */
    fill(r);
    json_t *received = sim_random(r->sim, 2) == 0 ? receive(r) : NULL;
    await_alert(r, "queue_old_message", OLD, true);

    if (received == NULL)
        received = receive(r);
    json_t *receipt = json_object_get(json_array_get(json_object_get(received, "messages"), 0), "receipt");
    if (receipt != NULL)
        json_decref(call(r, "settleMessage",
                         json_pack("{ss sO ss}", "queue", OLD, "receipt", receipt, "outcome", "done")));
    else
        history_fail(&r->history, "no progress: the old message is not delivered");
    json_decref(received);
    await_alert(r, "queue_backlog", GROWING, true);
    await_alert(r, "queue_old_message", OLD, false);

    json_decref(call(r, "purgeQueue", json_pack("{ss}", "queue", GROWING)));
    await_alert(r, "queue_backlog", GROWING, false);
}
