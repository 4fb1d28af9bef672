/* Keeps the queue clients running on the machines and nodes that are up. */
#include "tests/sim/queues/queue_workload.h"
#include "node/cluster/cluster.h"
#include "node/partition/producers/chain.h"
#include "node/partition/producers/producer_users.h"
#include "node/remote/remote_log.h"
#include "node/storage/log/log.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/api/liveness.h"
#include "tests/sim/queues/observers.h"
#include "tests/sim/queues/operator.h"
#include "tests/sim/queues/policies.h"
#include "tests/sim/queues/publishers.h"
#include "tests/sim/queues/replay.h"
#include "tests/sim/queues/taps.h"
#include "tests/sim/queues/workers.h"
#include "tests/sim/transactions/transactors.h"
#include <stdio.h>

enum { LOCAL_PUBLISHERS = 2, REMOTE_PUBLISHERS = 2, WORKERS_PER_MACHINE = 2, STAFFING_MS = 100 };

struct queue_machine {
    const struct sim_client
        *neighbor; /* The machine's topic client, which changes when the process restarts. */
    struct sim_publisher *publisher; /* May be NULL. */
    struct workers *workers;         /* NULL while the machine is down. */
};

struct queue_workload {
    struct workload *workload;
    struct queue_verifier verifier;
    struct plan plan;
    struct queue_operator operator;
    struct publishing publishing;
    struct observers *observers;
    struct liveness *liveness;
    struct queue_machine machines[WORKLOAD_MACHINES];
    struct sim_publisher *local[LOCAL_PUBLISHERS];    /* On the first nodes; NULL while there is none. */
    struct transactor *transactors[LOCAL_PUBLISHERS]; /* Likewise. */
    bool has_transactions;
    uint64_t staffing_ns; /* When workers are next added. */
    bool has_started;
};

/* ---- nodes ---- */

static void on_node_started(void *data, struct sim_node *n)
{
    struct queue_workload *q = data;
    taps_install(&q->verifier, n);
    if (n->id <= LOCAL_PUBLISHERS) {
        q->local[n->id - 1] = NULL;
        q->transactors[n->id - 1] = NULL;
    }
}

static void on_node_stopping(void *data, struct sim_node *n)
{
    struct queue_workload *q = data;
    if (n->id > LOCAL_PUBLISHERS)
        return;
    if (q->local[n->id - 1] != NULL)
        publishers_close_local(q->local[n->id - 1]);
    if (q->transactors[n->id - 1] != NULL)
        transactors_close(q->transactors[n->id - 1]);
    q->local[n->id - 1] = NULL;
    q->transactors[n->id - 1] = NULL;
}

struct queue_workload *queue_workload_create(struct sim_cluster *cluster, struct workload *workload,
                                             bool has_transactions)
{
    struct queue_workload *q = memory_zalloc(sizeof(*q));
    q->workload = workload;
    q->has_transactions = has_transactions;
    q->verifier.cluster = q->verifier.catalog.cluster = cluster;
    q->verifier.history = workload->history;
    /* Few queues draw this rule, and few of those have two returned messages at a time. It also makes most
     * queues attached ones. */
    const bool is_favored = cluster->sabotage == SABOTAGE_REDELIVERED_BY_OFFSET ||
                            cluster->sabotage == SABOTAGE_REOPENED_WITHOUT_KEY;
    plan_draw(&q->plan, cluster->sim, is_favored ? RULE_REDELIVERS_IN_ORDER : 0);
    q->operator=(struct queue_operator){.verifier = &q->verifier, .plan = &q->plan, .workload = workload};
    q->publishing = (struct publishing){.verifier = &q->verifier, .plan = &q->plan};
    spans_start(&q->verifier);
    q->observers = observers_create(&q->verifier);
    q->liveness = liveness_create(&q->verifier);
    cluster->observer = (struct cluster_observer){q, on_node_started, on_node_stopping};
    CLUSTER_FOR_EACH_NODE (n, cluster)
        if (n->node != NULL)
            on_node_started(q, n);
    return q;
}

/* ---- machines ---- */

static void follow_machine(struct queue_workload *q, unsigned i)
{
    /* With the short request timeout of the other clients, few connections would outlast an election. */
    static const char *const patient[] = {
        "delivery.timeout.ms", "8000", "request.timeout.ms", "4000", "connect.timeout.ms", "300", NULL};
    const struct workload_machine *machine = &q->workload->machines[i];
    struct queue_machine *m = &q->machines[i];
    if (m->neighbor == machine->client)
        return;
    *m = (struct queue_machine){.neighbor = machine->client};
    if (machine->client == NULL)
        return;
    struct sim_client *client =
        workload_create_client(q->workload, machine->host, i % 2 == 0 ? patient : NULL, ACCOUNT_APPLICATION);
    m->workers = workers_create(&q->verifier, client);
    if (q->publishing.has_ended)
        workers_drain(m->workers);
    else if (i < REMOTE_PUBLISHERS)
        m->publisher = publishers_add_remote(&q->publishing, client);
}

/* Returns the workers of a random machine, or NULL if it is down. */
static struct workers *any_workers(struct queue_workload *q)
{
    return q->machines[sim_random(q->plan.sim, q->workload->machine_count)].workers;
}

/* The workers of a queue must agree on failover and balanced affinity, so its id decides about them. */
static struct worker_terms draw_terms(const struct queue_workload *q, uint64_t queue_id, const char *name)
{
    enum { PLAIN, SELECTIVE, STICKY, STICKY_AND_SELECTIVE, BALANCED, FAILOVER, KINDS };
    struct worker_terms terms = {.color = -1};
    bool is_planned =
        name[0] == 'q' && name[1] >= 'a' && name[1] < 'a' + SLOTS_MAX; /* No other client reads it. */
    uint64_t kind = is_planned ? (queue_id + q->plan.pause_ms) % KINDS : PLAIN;
    if (is_planned && q->verifier.cluster->sabotage == SABOTAGE_IGNORED_DELAY_REORDERS)
        kind = FAILOVER;
    if ((kind == SELECTIVE || kind == STICKY_AND_SELECTIVE) && sim_random(q->plan.sim, 3) != 0)
        terms.color = (int)sim_random(q->plan.sim, COLORS);
    if ((kind == STICKY || kind == STICKY_AND_SELECTIVE) && sim_random(q->plan.sim, 5) != 0)
        terms.affinity = KEY_AFFINITY_STICKY;
    if (kind == BALANCED)
        terms.affinity = KEY_AFFINITY_BALANCED;
    terms.is_failover = kind == FAILOVER;
    return terms;
}

static void add_any_worker(struct queue_workload *q)
{
    struct workers *workers = any_workers(q);
    const struct definition *d = catalog_any_queue(&q->verifier.catalog);
    if (workers != NULL && d != NULL && workers_count(workers, NULL) < WORKERS_PER_MACHINE)
        workers_add(workers, d->name,
                    d->settings.max_attempts != QUEUE_NO_LIMIT && plan_has(&q->plan, d->name),
                    draw_terms(q, d->id, d->name));
}

static bool has_worker(const struct queue_workload *q, const char *queue)
{
    for (unsigned i = 0; i < WORKLOAD_MACHINES; i++)
        if (q->machines[i].workers != NULL && workers_count(q->machines[i].workers, queue) > 0)
            return true;
    return false;
}

/* A queue that has a worker gets no other one, so a receiver that is stuck keeps its queue from draining. */
static void release_queue(void *data, const struct queue_meta *meta)
{
    struct queue_workload *q = data;
    struct workers *workers = any_workers(q);
    if (catalog_ignores(meta->name))
        return;
    /* Wrong clocks put records days apart, and a rule cannot be removed. */
    if ((meta->management.rules & RULE_KEEPS_ORIGINAL_PACE) != 0)
        operator_delete(&q->operator, meta->name);
    if (meta->settings.paused != QUEUE_RUNNING || meta->settings.rate != QUEUE_NO_LIMIT)
        operator_release(&q->operator, meta->name);
    if (workers == NULL || has_worker(q, meta->name))
        return;
    struct worker_terms terms = draw_terms(q, meta->id, meta->name);
    if (terms.color < 0 || meta->settings.single_active_consumer) {
        terms.color = -1;
        workers_add(workers, meta->name, false, terms);
        return;
    }
    for (terms.color = 0; terms.color < COLORS; terms.color++)
        workers_add(workers, meta->name, false, terms);
}

static void add_workers(struct queue_workload *q)
{
    if (verifier_now_ns(&q->verifier) < q->staffing_ns)
        return;
    q->staffing_ns = verifier_now_ns(&q->verifier) + sim_random(q->plan.sim, STAFFING_MS * NS_PER_MS);
    const struct sim_node *controller = cluster_controller_node(q->verifier.cluster);
    if (!q->publishing.has_ended) {
        add_any_worker(q);
    } else if (controller != NULL) {
        metadata_each_queue(cluster_metadata(controller->node->cluster), release_queue, q);
        operator_route_dead_letters(&q->operator, cluster_metadata(controller->node->cluster));
    }
}

/* ---- phases ---- */

bool queue_workload_set_up(struct queue_workload *q)
{
    return q == NULL || operator_set_up(&q->operator);
}

void queue_workload_start(struct queue_workload *q)
{
    if (q != NULL)
        q->has_started = q->operator.has_faults = true;
}

void queue_workload_step(struct queue_workload *q)
{
    if (q == NULL || q->verifier.is_stopped)
        return;
    struct sim_cluster *cluster = q->verifier.cluster;
    catalog_read_all(&q->verifier.catalog);
    policies_check(&q->verifier);
    CLUSTER_FOR_EACH_NODE (n, cluster)
        if (cluster_node_is_up(n) && n->has_run)
            taps_check_node(n);
    if (!q->has_started)
        return;
    for (unsigned i = 0; i < q->workload->machine_count; i++)
        follow_machine(q, i);
    add_workers(q);
    observers_step(q->observers, q->publishing.has_ended);
    liveness_step(q->liveness, q->publishing.has_ended);
    if (q->publishing.has_ended)
        return;
    for (unsigned i = 0; i < LOCAL_PUBLISHERS && i < cluster->count; i++) {
        if (q->local[i] == NULL)
            q->local[i] = publishers_add_local(&q->publishing, &cluster->nodes[i]);
        if (q->has_transactions && q->transactors[i] == NULL)
            q->transactors[i] = transactors_add(&q->publishing, &cluster->nodes[i]);
    }
    operator_step(&q->operator);
}

void queue_workload_end(struct queue_workload *q)
{
    if (q == NULL)
        return;
    q->publishing.has_ended = true;
    spans_note_calm(&q->verifier);
    for (unsigned i = 0; i < WORKLOAD_MACHINES; i++)
        if (q->machines[i].workers != NULL)
            workers_drain(q->machines[i].workers);
}

static bool is_publishing(const struct queue_workload *q)
{
    for (unsigned i = 0; i < WORKLOAD_MACHINES; i++)
        if (q->machines[i].publisher != NULL && publishers_pending(q->machines[i].publisher) > 0)
            return true;
    for (unsigned i = 0; i < LOCAL_PUBLISHERS; i++)
        if (q->local[i] != NULL && cluster_node_is_member(&q->verifier.cluster->nodes[i]) &&
            (publishers_pending(q->local[i]) > 0 ||
             (q->transactors[i] != NULL && transactors_is_committing(q->transactors[i]))))
            return true;
    return false;
}

bool queue_workload_is_drained(struct queue_workload *q, char *why, size_t why_size)
{
    if (q == NULL)
        return true;
    if (is_publishing(q)) {
        snprintf(why, why_size, "a published message has no result");
        return false;
    }
    if (!q->verifier.is_stopped && !liveness_is_proven(q->liveness, why, why_size))
        return false;
    const struct catalog *c = &q->verifier.catalog;
    for (size_t at = 0; at < catalog_count(c); at++) {
        const struct definition *d = catalog_at(c, at);
        if (!d->is_deleted && (d->rules & RULE_KEEPS_ORIGINAL_PACE) != 0) {
            snprintf(why, why_size, "the paced queue %s is not deleted", d->name);
            return false;
        }
        if (!d->is_deleted && !progress_queue_is_drained(&q->verifier, d, why, why_size))
            return false;
    }
    if (!q->verifier.is_stopped)
        transactors_check_messages(&q->verifier);
    return spans_are_complete(&q->verifier, why, why_size);
}

uint64_t queue_workload_longest_backoff_ms(const struct queue_workload *q)
{
    return q != NULL ? q->verifier.longest_backoff_ms : 0;
}

static int replay_entry(void *data, const struct log_entry *entry)
{
    struct log_model *model = data;
    struct slice bytes = entry->bytes;
    struct batch_control control;
    if (entry->kind == LOG_DATA) {
        if (batch_control_decode(bytes.data, bytes.size, &control) != 0)
            replay_apply_batch(model, entry->index, &bytes);
        else if (control.type == BATCH_CONTROL_STATE &&
                 batch_state_kind_of(control.payload, control.payload_size) <= BATCH_STATE_KEPT)
            replay_apply_state(model, entry->index, control.payload, control.payload_size);
    }
    slice_unref(&bytes);
    return 0;
}

void queue_workload_replay(struct queue_workload *q, uint64_t log_id, struct log *log, uint64_t index)
{
    struct log_model *model = q != NULL && !q->verifier.is_stopped ? replay_find(&q->verifier, log_id) : NULL;
    if (model == NULL)
        return;
    uint64_t known = model->index, from = known < log_first_index(log) ? log_first_index(log) : known + 1;
    catalog_read_all(&q->verifier.catalog);
    /* A faulty disk may fail the read. If no other replica has the entries, the model reports the hole. */
    (void)log_load(log, from, index, replay_entry, model);
    verifier_count(&q->verifier, "queue_logs_replayed_ahead", model->index > known);
}

void queue_workload_stop_checks(struct queue_workload *q)
{
    if (q != NULL)
        q->verifier.is_stopped = true;
}
