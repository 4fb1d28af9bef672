/* Keeps the transactional applications running, and injects the faults that are specific to them. */
#include "tests/sim/transactions/transaction_workload.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/faults/nemesis_internal.h"
#include "tests/sim/transactions/application.h"
#include "tests/sim/transactions/queue_reader.h"
#include "tests/sim/transactions/replicas.h"
#include <inttypes.h>

enum {
    CALL_MS = 8000,
    TIMEOUT_MIN_MS = 300,
    TIMEOUT_SPREAD_MS = 1200,
    INSTANCE_FAULT_GAP_MAX_MS = 1600,
    MARKER_GAP_MAX_MS = 100,
    COORDINATOR_FAULT_GAP_MAX_MS = 4000,
};

static const enum txn_role roles[] = {TXN_WRITER, TXN_WRITER, TXN_PROCESSOR, TXN_COMMITTED_READER,
                                      TXN_UNCOMMITTED_READER};
enum { SLOTS = sizeof(roles) / sizeof(roles[0]) };

struct instance {
    struct txn_application *application; /* NULL if none is running. */
    const struct workload_machine *machine;
    const struct sim_client *neighbor; /* The machine's topic client, which changes when the process ends. */
};

/* One application. A zombie is an earlier instance that continues until it is fenced. */
struct slot {
    struct txn_application_options options;
    struct txn_identity identity;
    struct instance current, zombie;
    uint64_t start_ns; /* Earliest start of the next instance. */
};

struct txn_workload {
    struct workload *workload;
    struct txn_history history;
    struct txn_replicas replicas;
    struct slot slots[SLOTS];
    unsigned topics_created;
    bool is_creating, has_queue;
    bool is_running, is_draining;
    uint64_t instance_fault_ns, marker_ns, coordinator_fault_ns; /* Times of the next faults. */
};

static uint64_t draw(const struct txn_workload *w, uint64_t limit)
{
    return sim_random(w->workload->sim, limit);
}

static uint64_t now_ns(const struct txn_workload *w)
{
    return sim_now_ns(w->workload->sim);
}

struct txn_workload *txn_workload_create(struct sim_cluster *cluster, struct workload *workload,
                                         bool has_queue)
{
    struct txn_workload *w = memory_zalloc(sizeof(*w));
    w->workload = workload;
    w->has_queue = has_queue;
    w->replicas = (struct txn_replicas){.cluster = cluster, .history = workload->history};
    txn_history_init(&w->history, workload->history);
    /* Large values fill segments and cause snapshots. */
    size_t padding_max = draw(w, 2) == 0 ? TXN_VALUE_MAX - 100 : 100;
    for (unsigned i = 0; i < SLOTS; i++) {
        struct slot *s = &w->slots[i];
        snprintf(s->identity.name, sizeof(s->identity.name), "txn%u", i);
        s->identity.timeout_ms = TIMEOUT_MIN_MS + (int32_t)draw(w, TIMEOUT_SPREAD_MS);
        s->options = (struct txn_application_options){roles[i], &w->history, &s->identity, padding_max,
                                                      &w->is_draining};
    }
    return w;
}

/* ---- topics ---- */

static void on_topic_created(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct txn_workload *w = data;
    (void)header, (void)size, (void)maybe_applied;
    w->is_creating = false;
    w->topics_created += status == 0 || status == ERR_TOPIC_EXISTS;
}

static void create_topic(struct txn_workload *w, unsigned topic)
{
    int partitions = 0;
    for (unsigned p = 0; p < TXN_PARTITIONS; p++)
        partitions += txn_partitions[p].topic == topic;
    json_t *arguments =
        json_pack("{ss si si s{ss}}", "name", txn_topic_names[topic], "partitions", partitions, "replicas",
                  w->workload->replicas, "settings", "segment.bytes", "65536");
    w->is_creating = true;
    client_call_operation(w->workload->admin, "createTopic", arguments, CALL_MS, on_topic_created, w);
}

bool txn_workload_set_up(struct txn_workload *w)
{
    if (w == NULL || w->topics_created == TXN_TOPICS)
        return true;
    if (!w->is_creating)
        create_topic(w, w->topics_created);
    return false;
}

/* ---- instances ---- */

static void forget_if_gone(struct instance *i)
{
    if (i->application != NULL &&
        (i->machine->client != i->neighbor || txn_application_has_exited(i->application)))
        i->application = NULL;
}

static void crash(struct instance *i)
{
    if (i->application != NULL)
        txn_application_crash(i->application);
    i->application = NULL;
}

static void start_instance(struct txn_workload *w, struct slot *s)
{
    const struct workload_machine *m = &w->workload->machines[draw(w, w->workload->machine_count)];
    if (m->client == NULL)
        return;
    const struct model_options options = workload_kafka_options(w->workload, m->host, ACCOUNT_APPLICATION);
    s->current = (struct instance){txn_application_create(&options, &s->options), m, m->client};
}

/* A writer is not replaced after the faults, so only the timeout can end the transaction that it has left. */
static void keep_running(struct txn_workload *w, struct slot *s)
{
    forget_if_gone(&s->current);
    forget_if_gone(&s->zombie);
    if (s->current.application == NULL && now_ns(w) >= s->start_ns &&
        !(w->is_draining && s->options.role == TXN_WRITER))
        start_instance(w, s);
}

/* ---- faults ---- */

static void disturb_instance(struct txn_workload *w, struct slot *s)
{
    struct counters *counters = w->workload->history->counters;
    if (s->current.application == NULL)
        return;
    if (s->options.role <= TXN_PROCESSOR && s->zombie.application == NULL && draw(w, 2) == 0) {
        counters_add(counters, "txn_zombies", 1);
        s->zombie = s->current;
        s->current.application = NULL;
        return;
    }
    counters_add(counters, "txn_crashes_in_transaction", txn_application_is_busy(s->current.application));
    crash(&s->current);
    if (draw(w, 3) == 0)
        s->start_ns = now_ns(w) + draw(w, 2 * (uint64_t)s->identity.timeout_ms * NS_PER_MS);
}

static void inject_faults(struct txn_workload *w)
{
    if (now_ns(w) >= w->instance_fault_ns) {
        w->instance_fault_ns = now_ns(w) + draw(w, INSTANCE_FAULT_GAP_MAX_MS * NS_PER_MS);
        disturb_instance(w, &w->slots[draw(w, SLOTS)]);
    }
    if (now_ns(w) >= w->marker_ns) {
        unsigned partition = (unsigned)draw(w, TXN_PARTITIONS);
        w->marker_ns = now_ns(w) + draw(w, MARKER_GAP_MAX_MS * NS_PER_MS);
        if (w->history.markers[partition].producer_id >= 0)
            txn_replicas_repeat_marker(&w->replicas, partition, &w->history.markers[partition]);
    }
}

void txn_workload_interrupt_coordinator(struct txn_workload *w, struct nemesis *nemesis)
{
    if (w == NULL || now_ns(w) < w->coordinator_fault_ns || nemesis->targeted.node != NULL ||
        nemesis->scenario.phase != 0)
        return;
    struct sim_node *n = txn_replicas_marker_sender(nemesis->cluster);
    if (n == NULL)
        return;
    enum fault fault = draw(w, 2) == 0 ? FAULT_CRASH : FAULT_ISOLATE;
    w->coordinator_fault_ns = now_ns(w) + draw(w, COORDINATOR_FAULT_GAP_MAX_MS * NS_PER_MS);
    if ((nemesis->faults >> fault & 1) == 0)
        return;
    if (nemesis->verbose)
        fprintf(stderr, "[%7" PRIu64 " ms] %s, node %u, which is sending markers\n",
                (uint64_t)(now_ns(w) / NS_PER_MS), fault_name(fault), n->id);
    counters_add(nemesis->counters, "txn_coordinators_interrupted", 1);
    nemesis_inject(nemesis, fault, n);
}

/* ---- phases ---- */

void txn_workload_start(struct txn_workload *w)
{
    if (w == NULL)
        return;
    w->is_running = true;
    w->coordinator_fault_ns = now_ns(w) + draw(w, COORDINATOR_FAULT_GAP_MAX_MS * NS_PER_MS);
    if (w->has_queue)
        txn_queue_reader_start(w->workload, &w->history);
}

void txn_workload_step(struct txn_workload *w)
{
    if (w == NULL || !w->is_running)
        return;
    txn_replicas_step(&w->replicas);
    if (!w->is_draining && w->workload->history->pauses == NULL)
        inject_faults(w);
    for (struct slot *s = w->slots; s < w->slots + SLOTS; s++)
        keep_running(w, s);
}

void txn_workload_restored(struct txn_workload *w, int64_t producer_id, uint64_t instant_ns)
{
    if (w == NULL)
        return;
    w->history.restored_producer_id = producer_id;
    if (!w->workload->history->is_rolled_back)
        return;
    txn_history_roll_back(&w->history);
    /* An instance whose start is lost has fenced nobody, so its predecessor can still abort. */
    for (struct slot *s = w->slots; s < w->slots + SLOTS; s++)
        if (s->identity.newest_ns > instant_ns)
            s->identity.newest_id = -1;
    for (unsigned p = 0; p < TXN_PARTITIONS; p++)
        w->replicas.partitions[p].stable_offset = 0;
}

void txn_workload_end(struct txn_workload *w)
{
    if (w == NULL)
        return;
    w->is_draining = true;
    for (struct slot *s = w->slots; s < w->slots + SLOTS; s++) {
        s->start_ns = 0;
        crash(&s->zombie);
        /* The processor is no member, so without new input it never learns that it is ahead of a restore. */
        if (s->options.role == TXN_COMMITTED_READER ||
            (s->options.role == TXN_PROCESSOR && w->workload->history->is_rolled_back))
            crash(&s->current);
    }
}

static bool slot_is_settled(const struct txn_workload *w, const struct slot *s, char *why, size_t why_size)
{
    const struct txn_application *a = s->current.application;
    if (a != NULL ? txn_application_is_busy(a) : s->options.role != TXN_WRITER) {
        snprintf(why, why_size, "the application %s has not finished", s->identity.name);
        return false;
    }
    for (unsigned p = 0; p < TXN_PARTITIONS && s->options.role > TXN_PROCESSOR; p++) {
        int64_t position = txn_application_position(a, p), end = w->replicas.partitions[p].high_watermark;
        if (position >= end)
            continue;
        snprintf(why, why_size, "the reader %s has read %s/%d up to %" PRId64 " of %" PRId64,
                 s->identity.name, txn_topic_names[txn_partitions[p].topic], txn_partitions[p].index,
                 position, end);
        return false;
    }
    return true;
}

bool txn_workload_is_settled(struct txn_workload *w, char *why, size_t why_size)
{
    if (w == NULL)
        return true;
    if (!txn_replicas_are_stable(&w->replicas, why, why_size))
        return false;
    for (const struct slot *s = w->slots; s < w->slots + SLOTS; s++)
        if (!slot_is_settled(w, s, why, why_size))
            return false;
    const struct txn_record *input = txn_history_unprocessed(&w->history);
    const char *problem = input != NULL ? "has no output" : "was not delivered by the attached queue";
    if (input == NULL && w->has_queue)
        input = txn_history_unqueued(&w->history);
    if (input != NULL)
        snprintf(why, why_size, "the input at offset %" PRId64 " of %s/%d %s", input->offset,
                 txn_topic_names[TXN_INPUT_TOPIC], txn_partitions[input->partition].index, problem);
    return input == NULL;
}

void txn_workload_finish(struct txn_workload *w)
{
    if (w == NULL)
        return;
    txn_history_check_complete(&w->history);
    txn_replicas_compare(&w->replicas);
    w->is_running = false;
    for (struct slot *s = w->slots; s < w->slots + SLOTS; s++)
        crash(&s->current);
}
