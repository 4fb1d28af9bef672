/* Runs the workers of one client from its loop iterations and one timer. */
#include "tests/sim/queues/workers.h"
#include "client/core/queues/lease_buffer.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/queues/replay.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { JOBS_MAX = 12, OPEN_MS = 600000, CLOSE_MS = 300, STALL_MAX_MS = 2500, LIFE_MAX_MS = 8000 };

struct job {
    const struct flotilla_message *message;
    uint64_t due_ns;
};

struct worker {
    struct workers *all;
    struct list node;
    struct client_settings settings;
    struct lease_buffer *leases;
    struct core_receiver *receiver;
    struct job jobs[JOBS_MAX];
    unsigned job_count, job_limit;
    unsigned work_ms;      /* Limit on the usual time for a message. */
    unsigned failure_rate; /* In percent. */
    uint64_t end_ns;       /* When the worker starts to close, and then when it stops waiting for that. */
    bool may_reject, is_closing, is_woken;
    bool leaves_at_drain; /* Its selector would leave messages behind. */
};

struct workers {
    struct queue_verifier *verifier;
    struct sim_client *client;
    struct list workers;
    struct env_timer timer;
    bool is_draining;
};

static unsigned draw(const struct worker *w, unsigned limit)
{
    return (unsigned)client_random(w->all->client, limit);
}

static uint64_t now_ns(void *worker)
{
    return env_now_ns(((struct worker *)worker)->all->client->env);
}

static void wake(void *worker)
{
    struct worker *w = worker;
    w->is_woken = true;
    client_wake(w->all->client);
}

static struct receipt receipt_of(const struct flotilla_message *m)
{
    return (struct receipt){m->queue, {m->partition, m->deliveries, m->offset}, m->body, m->body_size, NULL};
}

/* ---- jobs ---- */

static uint64_t draw_due_ns(struct worker *w)
{
    return now_ns(w) + draw(w, draw(w, 40) == 0 ? STALL_MAX_MS : w->work_ms) * NS_PER_MS;
}

static enum message_outcome draw_outcome(const struct worker *w)
{
    static const enum message_outcome failures[] = {OUTCOME_RETRY,   OUTCOME_RETRY,  OUTCOME_RETRY,
                                                    OUTCOME_RELEASE, OUTCOME_EXTEND, OUTCOME_DEAD};
    if (w->all->is_draining || draw(w, 100) >= w->failure_rate)
        return OUTCOME_DONE;
    return failures[draw(w, sizeof(failures) / sizeof(failures[0]) - !w->may_reject)];
}

/* Returns true if the job has ended. */
static bool finish(struct worker *w, struct job *job)
{
    enum message_outcome outcome = draw_outcome(w);
    struct receipt receipt = receipt_of(job->message);
    bool has_delay = (outcome == OUTCOME_RETRY || outcome == OUTCOME_EXTEND) && draw(w, 2) == 0;
    bool has_error = outcome == OUTCOME_RETRY || outcome == OUTCOME_DEAD;
    deliveries_decided(w->all->verifier, &receipt, outcome);
    int status = lease_buffer_settle(job->message, outcome,
                                     has_delay ? (int64_t)draw(w, 800) + 1 : FLOTILLA_QUEUE_DEFAULT,
                                     has_error ? "the job has failed" : NULL);
    verifier_count(w->all->verifier, "queue_settlements_too_late", status == ERR_LEASE_LOST);
    job->due_ns = draw_due_ns(w);
    return outcome != OUTCOME_EXTEND;
}

static void finish_due_jobs(struct worker *w)
{
    for (unsigned i = w->job_count; i-- > 0;)
        if ((w->all->is_draining || w->jobs[i].due_ns <= now_ns(w)) && finish(w, &w->jobs[i]))
            w->jobs[i] = w->jobs[--w->job_count];
}

/* Returns 0, or the error with which the receiver has ended. */
static int work(struct worker *w)
{
    const struct flotilla_message *message;
    for (finish_due_jobs(w); w->job_count < w->job_limit; finish_due_jobs(w)) {
        int status = lease_buffer_take(w->leases, 0, &message, NULL);
        if (status != 0)
            return status == ERR_TIMED_OUT ? 0 : status;
        struct receipt receipt = receipt_of(message);
        receipt.client_id = sim_host_name(w->all->client->host);
        deliveries_received(w->all->verifier, &receipt);
        w->jobs[w->job_count++] = (struct job){message, draw_due_ns(w)};
    }
    return 0;
}

/* ---- life cycle ---- */

static void destroy(struct worker *w)
{
    core_receiver_destroy(w->receiver);
    lease_buffer_destroy(w->leases);
    list_remove(&w->node);
    free(w);
}

/* Returns false if the worker has ended. */
static bool run(struct worker *w)
{
    struct queue_verifier *v = w->all->verifier;
    if (w->is_closing)
        return now_ns(w) < w->end_ns;
    int status = work(w);
    client_check_access(w->all->client, status);
    verifier_count(v, "queue_receivers_ended_by_deletion", status == ERR_UNKNOWN_QUEUE);
    if (status == 0 && (w->all->is_draining ? !w->leaves_at_drain : now_ns(w) < w->end_ns))
        return true;
    w->is_closing = draw(w, 3) != 0;
    w->end_ns = now_ns(w) + draw(w, CLOSE_MS) * NS_PER_MS;
    verifier_count(v, w->is_closing ? "queue_receivers_closed" : "queue_receivers_abandoned", 1);
    return w->is_closing && !lease_buffer_close(w->leases, 0);
}

static uint64_t next_event_ns(const struct worker *w)
{
    uint64_t next_ns = w->is_closing || !w->all->is_draining ? w->end_ns : UINT64_MAX;
    for (unsigned i = 0; i < w->job_count && !w->is_closing; i++)
        next_ns = w->jobs[i].due_ns < next_ns ? w->jobs[i].due_ns : next_ns;
    return next_ns;
}

static void on_timer(struct env_timer *timer)
{
    client_wake(container_of(timer, struct workers, timer)->client);
}

static void on_iteration_end(void *data)
{
    struct workers *all = data;
    struct env *env = all->client->env;
    uint64_t next_ns = UINT64_MAX;
    for (struct list *node = list_first(&all->workers), *next; node != &all->workers; node = next) {
        struct worker *w = LIST_ITEM(node, struct worker, node);
        next = node->next;
        if (!run(w)) {
            destroy(w);
            continue;
        }
        if (w->is_woken) {
            w->is_woken = false;
            core_receiver_wake(w->receiver);
        }
        next_ns = next_event_ns(w) < next_ns ? next_event_ns(w) : next_ns;
    }
    if (next_ns != UINT64_MAX)
        env_timer_start(env, &all->timer, next_ns > env_now_ns(env) ? next_ns - env_now_ns(env) : 0,
                        on_timer);
}

struct workers *workers_create(struct queue_verifier *v, struct sim_client *client)
{
    struct workers *all = memory_zalloc(sizeof(*all));
    all->verifier = v;
    all->client = client;
    list_init(&all->workers);
    client_add_user(client, on_iteration_end, all);
    return all;
}

void workers_add(struct workers *all, const char *queue, bool may_reject, struct worker_terms terms)
{
    struct worker *w = memory_zalloc(sizeof(*w));
    w->all = all;
    w->may_reject = may_reject;
    w->settings = all->client->settings;
    w->settings.prefetch_messages = all->is_draining ? 100 : 1 + draw(w, draw(w, 2) == 0 ? 3 : 40);
    w->settings.lease_ms = draw(w, 4) == 0 ? 200 + draw(w, 1000) : 0;
    w->settings.max_messages = !all->is_draining && draw(w, 8) == 0 ? 1 + draw(w, 20) : 0;
    snprintf(w->settings.filter, sizeof(w->settings.filter), "%s",
             terms.color >= 0 ? color_selector(terms.color) : "");
    w->settings.key_affinity = terms.affinity;
    w->settings.failover = terms.is_failover;
    w->leaves_at_drain = terms.color >= 0 && !all->is_draining;
    w->job_limit = 1 + draw(w, JOBS_MAX);
    w->work_ms = 1 + draw(w, 60);
    w->failure_rate = draw(w, 70);
    w->end_ns = now_ns(w) + draw(w, LIFE_MAX_MS) * NS_PER_MS;
    w->leases = lease_buffer_create(queue, &w->settings, &(struct queue_hooks){w, wake, now_ns});
    client_advance(all->client);
    w->receiver = core_receiver_create(all->client->core, &w->settings, w->leases, OPEN_MS * NS_PER_MS);
    list_push(&all->workers, &w->node);
    client_wake(all->client);
}

unsigned workers_count(const struct workers *all, const char *queue)
{
    unsigned count = 0;
    LIST_FOR_EACH (node, &all->workers)
        count += queue == NULL ||
                 strcmp(lease_buffer_queue(LIST_ITEM(node, struct worker, node)->leases), queue) == 0;
    return count;
}

void workers_drain(struct workers *all)
{
    all->is_draining = true;
    client_wake(all->client);
}
