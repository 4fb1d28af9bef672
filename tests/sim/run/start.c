/* The first phase of a run: waits for the cluster, and creates the topics and queues. */
#include "proto/util/units.h"
#include "tests/sim/api/api_workload.h"
#include "tests/sim/compaction/compaction_workload.h"
#include "tests/sim/exchanges/exchange_workload.h"
#include "tests/sim/protocols/protocol_workload.h"
#include "tests/sim/queues/queue_workload.h"
#include "tests/sim/remote/remote_workload.h"
#include "tests/sim/run/choices.h"
#include "tests/sim/transactions/transaction_workload.h"

enum { START_MS = 20000 };

/* In every fourth run, nodes lose power while they bootstrap the cluster. */
static void crash_bootstrap(struct run *r)
{
    enum { CRASHES = 3, GAP_MS = 200 };
    if (r->options->seed % 4 != 0 || (r->options->faults >> FAULT_CRASH & 1) == 0)
        return;
    for (unsigned i = 0; i < CRASHES; i++) {
        for (uint64_t end_ms = run_now_ms(r) + sim_random(r->sim, GAP_MS); run_now_ms(r) < end_ms;)
            run_step(r);
        struct sim_node *n = &r->cluster.nodes[sim_random(r->sim, r->cluster.count)];
        if (sim_random(r->sim, 3) == 0)
            cluster_crash_all(&r->cluster, GAP_MS * NS_PER_MS);
        else if (n->node != NULL)
            cluster_crash(n, sim_random(r->sim, GAP_MS) * NS_PER_MS);
        counters_add(r->counters, "bootstrap_crashes", 1);
    }
}

static void check_joined(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    if (p == NULL && raft_group_joined(g))
        *(uint32_t *)data |= cluster_node_bit(n);
}

/* Runs until every node has joined the cluster. A node that missed the bootstrap is treated as wiped until it
 * is repaired (decision 9). If faults began earlier, one more wiped replica could leave a partition without
 * a majority. */
static void await_all_joined(struct run *r)
{
    for (uint64_t end_ms = run_now_ms(r) + START_MS; run_now_ms(r) < end_ms && run_step(r);) {
        uint32_t joined = 0;
        CLUSTER_FOR_EACH_NODE (n, &r->cluster)
            if (cluster_node_is_up(n))
                cluster_each_group(n, check_joined, &joined);
        if (joined == cluster_member_cores(&r->cluster) && nemesis_all_replicas_intact(&r->cluster))
            return;
    }
    history_fail(&r->history, "no progress: not all nodes have joined the cluster after %d s",
                 START_MS / 1000);
}

static void await_rights(struct run *r)
{
    for (uint64_t end_ms = run_now_ms(r) + START_MS; run_now_ms(r) < end_ms && run_step(r);)
        if (r->security.phase == PHASE_READY)
            return;
    history_fail(&r->history, "no progress: the users have no rights after %d s", START_MS / 1000);
}

static void await_queues(struct run *r)
{
    for (uint64_t end_ms = run_now_ms(r) + START_MS; run_now_ms(r) < end_ms && run_step(r);)
        if (queue_workload_set_up(r->queues))
            return;
    history_fail(&r->history, "no progress: the queues do not exist after %d s", START_MS / 1000);
}

static void await_exchanges(struct run *r)
{
    char why[256];
    for (uint64_t end_ms = run_now_ms(r) + START_MS; run_now_ms(r) < end_ms && run_step(r);)
        if (exchange_workload_set_up(r->exchanges))
            return;
    exchange_workload_is_settled(r->exchanges, why, sizeof(why));
    history_fail(&r->history, "no progress: the exchanges do not exist after %d s: %s", START_MS / 1000, why);
}

static void prepare_for_transactions(struct run *r)
{
    for (uint64_t end_ms = run_now_ms(r) + START_MS; run_now_ms(r) < end_ms && run_step(r);)
        if (txn_workload_set_up(r->transactions))
            return;
    history_fail(&r->history, "no progress: the topics for transactions do not exist after %d s",
                 START_MS / 1000);
}

static void prepare_for_api(struct run *r)
{
    for (uint64_t end_ms = run_now_ms(r) + START_MS; run_now_ms(r) < end_ms && run_step(r);)
        if (api_workload_set_up(r->api))
            return;
    history_fail(&r->history, "no progress: the topic of the HTTP API does not exist after %d s",
                 START_MS / 1000);
}

static void prepare_for_protocols(struct run *r)
{
    for (uint64_t end_ms = run_now_ms(r) + START_MS; run_now_ms(r) < end_ms && run_step(r);)
        if (protocol_workload_set_up(r->protocols))
            return;
    history_fail(&r->history, "no progress: the queues of the protocols do not exist after %d s",
                 START_MS / 1000);
}

static void await_compacted_topic(struct run *r)
{
    for (uint64_t end_ms = run_now_ms(r) + START_MS; run_now_ms(r) < end_ms && run_step(r);)
        if (compaction_workload_set_up(r->compaction))
            return;
    history_fail(&r->history, "no progress: the compacted topic does not exist after %d s", START_MS / 1000);
}

static void turn_remote_storage_on(struct run *r)
{
    for (uint64_t end_ms = run_now_ms(r) + START_MS; run_now_ms(r) < end_ms && run_step(r);)
        if (remote_workload_set_up(r->remote))
            return;
    history_fail(&r->history, "no progress: the topics have no remote storage after %d s", START_MS / 1000);
}

void run_await_events(struct run *r, bool (*done)(struct alert_events *e), const char *expectation)
{
    for (uint64_t end_ms = run_now_ms(r) + RUN_CONVERGE_MS; run_now_ms(r) < end_ms && run_step(r);)
        if (done(&r->events))
            return;
    history_fail(&r->history, "after %d s, " EVENTS_TOPIC " does not %s", RUN_CONVERGE_MS / 1000,
                 expectation);
}

void run_start(struct run *r)
{
    r->workload.delays_topics = true;
    crash_bootstrap(r);
    /* The first login races with the bootstrap and the seeding of the users. */
    if (r->workload.is_secure)
        access_workload_init(&r->security, &r->cluster, &r->workload);
    await_all_joined(r);
    if (r->workload.is_secure)
        await_rights(r);
    r->workload.delays_topics = false;
    if (!run_step_until(r, START_MS, workload_has_topics))
        history_fail(&r->history, "no progress: the initial topics do not exist after %d s", START_MS / 1000);
    if (r->queues != NULL)
        await_queues(r);
    if (r->transactions != NULL)
        prepare_for_transactions(r);
    if (r->compaction != NULL)
        await_compacted_topic(r);
    if (r->api != NULL)
        prepare_for_api(r);
    if (run_has_events(r))
        run_await_events(r, alert_events_set_up, "exist");
    if (r->protocols != NULL)
        prepare_for_protocols(r);
    if (r->remote != NULL)
        turn_remote_storage_on(r);
    if (r->exchanges != NULL)
        await_exchanges(r);
}
