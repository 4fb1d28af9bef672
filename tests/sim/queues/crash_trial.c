/* Implements crash_trial.h. The body of a job is its number. */
#include "tests/sim/queues/crash_trial.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/service/queues/consume/receiver.h"
#include "proto/util/memory.h"
#include "tests/sim/corruption/calls.h"
#include "tests/sim/queues/queue_workload.h"
#include "tests/sim/run/choices.h"
#include <stdio.h>
#include <stdlib.h>

#define QUEUE "crashing"

enum { JOBS_MAX = 400, POISON_MAX = 3, JOB_MS = 2, IDLE_MS = 1000, PATIENCE_MS = 120000 };

struct trial {
    struct run *run;
    unsigned job_count, poison_count;
    bool is_poison[JOBS_MAX], is_done[JOBS_MAX];
    uint32_t prefetch;
    bool rejects; /* A dying worker rejects the jobs that it holds. */

    struct node_call call;
    struct receiver *receiver; /* NULL between two workers. */
    struct held_job {
        struct message_ref ref;
        unsigned number;
    } held[JOBS_MAX]; /* A ring. */
    unsigned received, begun;
};

static unsigned draw(const struct trial *t, unsigned limit)
{
    return (unsigned)sim_random(t->run->sim, limit);
}

/* Takes over `arguments`. The caller must release the result, which may be NULL. */
static json_t *call(struct run *r, const char *operation, json_t *arguments)
{
    json_t *body;
    const unsigned status = calls_run(r, operation, arguments, &body);
    if (status / 100 != 2)
        history_fail(&r->history, "%s fails with status %u in the trial of crashes", operation, status);
    return body;
}

/* The back-off is short only to save time. */
static void fill(struct trial *t)
{
    json_decref(call(t->run, "putQueue",
                     json_pack("{ss s{ss ss ss}}", "queue", QUEUE, "settings", "backoff-min", "10ms",
                               "backoff-max", "50ms", "partitions", draw(t, 2) == 0 ? "1" : "3")));
    json_t *jobs = json_array();
    for (unsigned i = 0; i < t->job_count; i++)
        json_array_append_new(jobs, json_pack("{so}", "value", json_sprintf("%u", i)));
    json_decref(call(t->run, "publishBatchToQueue", json_pack("{ss so}", "queue", QUEUE, "messages", jobs)));
}

/* ---- the worker ---- */

static void on_delivery(void *data, const struct delivery *d)
{
    struct trial *t = data;
    char body[16];
    snprintf(body, sizeof body, "%.*s", (int)d->record.value_size, (const char *)d->record.value);
    t->held[t->received++ % JOBS_MAX] =
        (struct held_job){d->ref, (unsigned)strtoul(body, NULL, 10) % JOBS_MAX};
}

static void on_opened(void *data)
{
    (void)data;
}

static void on_ended(void *data, int status, const char *message)
{
    const struct trial *t = data;
    history_fail(&t->run->history, "a worker of the trial of crashes ends with %s: %s", error_name(status),
                 message);
}

static void start_worker(struct trial *t)
{
    if (!calls_begin(t->run, &t->call, NULL))
        return;
    const struct queue_meta *q =
        metadata_queue(cluster_metadata(t->call.session.service->cluster), VHOST_DEFAULT, QUEUE);
    if (q == NULL)
        return;
    t->received = t->begun = 0;
    t->receiver = receiver_open(&t->call.session, &(struct receiver_options){.queue_id = q->id,
                                                                             .is_consumer = true,
                                                                             .retries_unseen = true,
                                                                             .prefetch = t->prefetch,
                                                                             .lease = LEASE_FIXED,
                                                                             .data = t,
                                                                             .opened = on_opened,
                                                                             .deliver = on_delivery,
                                                                             .ended = on_ended});
}

static void end_worker(struct trial *t)
{
    for (unsigned i = t->begun; t->rejects && i < t->received; i++)
        (void)receiver_settle(t->receiver, t->held[i % JOBS_MAX].ref, OUTCOME_RETRY, -1, NULL);
    receiver_close(t->receiver, NULL, NULL);
    t->receiver = NULL;
}

/* Does the oldest job that the worker holds. Returns false if it holds none. */
static bool work(struct trial *t)
{
    if (t->receiver == NULL)
        start_worker(t);
    if (t->receiver == NULL || t->begun == t->received)
        return false;
    const struct held_job *job = &t->held[t->begun % JOBS_MAX];
    if (t->is_poison[job->number]) {
        counters_add(t->run->counters, "queue_worker_crashes", 1);
        end_worker(t);
        return true;
    }
    t->is_done[job->number] = true;
    (void)receiver_settle(t->receiver, job->ref, OUTCOME_DONE, -1, NULL);
    t->begun++;
    return true;
}

/* ---- the verdict ---- */

/* Returns the number of dead letters once the queue is empty, and otherwise -1. */
static json_int_t count_dead(struct trial *t)
{
    json_t *queue = call(t->run, "getQueue", json_pack("{ss}", "queue", QUEUE));
    json_int_t acknowledged, dead;
    const bool is_empty =
        json_unpack(queue, "{sI sI}", "acknowledged", &acknowledged, "dead_lettered", &dead) == 0 &&
        acknowledged + dead >= t->job_count;
    json_decref(queue);
    return is_empty ? dead : -1;
}

static void judge(const struct trial *t, json_int_t dead)
{
    struct history *h = &t->run->history;
    if (dead < 0)
        history_fail(h, "no progress: crashing workers do not finish their backlog");
    for (unsigned i = 0; i < t->job_count; i++)
        if (!t->is_poison[i] && !t->is_done[i])
            history_fail(h, "crashing workers have buried job %u, which none of them began", i);
    if (dead != t->poison_count)
        history_fail(h, "crashing workers have buried %lld jobs instead of %u", (long long)dead,
                     t->poison_count);
}

void crash_trial_run(struct run *r)
{
    static const uint32_t prefetches[] = {0, 0, 20, 1000};
    if (!run_has_crash_trial(r))
        return;
    run_note(r, "try crashing workers");
    nemesis_calm(&r->nemesis);
    queue_workload_stop_checks(r->queues); /* Its model does not know these messages. */

    struct trial *t = memory_zalloc(sizeof *t);
    t->run = r;
    t->job_count = JOBS_MAX / 8 + draw(t, JOBS_MAX - JOBS_MAX / 8);
    t->prefetch = prefetches[draw(t, sizeof prefetches / sizeof *prefetches)];
    t->rejects = draw(t, 2) == 0;
    for (unsigned i = 1 + draw(t, POISON_MAX); i > 0; i--) {
        bool *is_poison = &t->is_poison[draw(t, 3) == 0 ? 0 : draw(t, t->job_count - 1)];
        t->poison_count += !*is_poison;
        *is_poison = true;
    }
    fill(t);

    json_int_t dead = -1;
    uint64_t worked_ms = run_now_ms(r);
    FOR_STEPS (r, PATIENCE_MS) {
        while (worked_ms + JOB_MS <= run_now_ms(r) && work(t))
            worked_ms += JOB_MS;
        if (run_now_ms(r) < worked_ms + IDLE_MS)
            continue;
        if ((dead = count_dead(t)) >= 0)
            break;
        worked_ms = run_now_ms(r);
    }
    if (t->receiver != NULL && t->call.node->node != NULL && t->call.node->incarnation == t->call.incarnation)
        end_worker(t);
    judge(t, dead);
    free(t);
}
