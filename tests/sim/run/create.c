/* Draws the settings of a run, and creates its cluster and its workloads. */
#include "node/env/thresholds.h"
#include "proto/util/memory.h"
#include "tests/sim/api/api_workload.h"
#include "tests/sim/backup/new_site.h"
#include "tests/sim/checkers/pauses.h"
#include "tests/sim/clocks/wrong_clocks.h"
#include "tests/sim/compaction/compaction_workload.h"
#include "tests/sim/exchanges/exchange_workload.h"
#include "tests/sim/faults/tiny_limits.h"
#include "tests/sim/protocols/protocol_workload.h"
#include "tests/sim/queues/queue_workload.h"
#include "tests/sim/remote/remote_workload.h"
#include "tests/sim/run/choices.h"
#include "tests/sim/transactions/transaction_workload.h"
#include "tests/sim/webhooks/webhook_workload.h"

/* Half of the secure runs have sessions that expire during the run. */
static uint64_t session_lifetime_ms(struct run *r)
{
    return run_is_secure(r->options) && sim_random(r->sim, 2) == 0 ? 1500 + sim_random(r->sim, 3000) : 0;
}

/* Draws the storage settings. The WAL is small, so its files are recycled and it sometimes fills up. */
static struct sim_storage_options draw_storage(struct run *r)
{
    static const uint64_t wal_kib[] = {256, 256, 512, 1024, 1024, 2048, 4096, 0};
    static const uint64_t checkpoint_ms[] = {10, 50, 200, 500, 2000, 30000};
    struct sim_storage_options o = {0};
    o.wal_bytes = 1024 * wal_kib[sim_random(r->sim, sizeof(wal_kib) / sizeof(wal_kib[0]))];
    o.wal_checkpoint_ms = checkpoint_ms[sim_random(r->sim, sizeof(checkpoint_ms) / sizeof(checkpoint_ms[0]))];
    if (sim_random(r->sim, 3) == 0)
        o.log_cache_bytes = (64 * 1024u) << sim_random(r->sim, 4);
    if (sim_random(r->sim, 3) == 0)
        o.open_segments = 1 + (unsigned)sim_random(r->sim, 4);
    run_expose_sabotage(&o, r->options->sabotage);
    o.erasure_deadline_ms = run_has_erasure(r->options) ? ERASURE_AUDIT_DEADLINE_MS : 0;
    return o;
}

/* Draws the scenario and the operator's plan, and returns the number of founders. */
static unsigned draw_cluster(struct run *r)
{
    static const unsigned counts[] = {3, 3, 3, 3, 3, 3, 5, 5, 5, 7};
    const struct run_options *o = r->options;
    unsigned count = counts[sim_random(r->sim, sizeof(counts) / sizeof(counts[0]))];
    r->faults = o->faults;
    if (o->has_clients_ahead) /* The models of the clients never forget a partition. */
        r->faults &= ~FAULT_BIT(FAULT_GROW);
    r->scenario = scenario_choose(r->sim, o->faults, (enum scenario_kind)o->scenario);
    if ((run_is_disaster(o) || o->has_tiny_limits || run_has_scattered_corruption(o)) &&
        r->scenario == SCENARIO_LOST_MAJORITY)
        r->scenario = NO_SCENARIO;
    if (run_has_scattered_corruption(o))
        r->faults &= ~SCATTERED_REPLACES;
    if ((run_is_short(o) || o->has_tiny_limits) && count > 3)
        count -= 2;
    if (!run_has_membership(o))
        return o->nodes != 0 ? o->nodes : count;
    r->plan = operator_plan_draw(r->sim, o->nodes, o->sabotage);
    r->faults &= operator_plan_faults(&r->plan);
    if (r->scenario == SCENARIO_LOST_MAJORITY) /* Its recovery assumes the founders. */
        r->scenario = NO_SCENARIO;
    return r->plan.founders;
}

/* The interval and the window are so short that a run sees many cuts and sweeps. */
static void draw_archive(struct run *r, struct sim_cluster_options *o)
{
    if (!run_has_backup(r->options))
        return;
    o->bucket = sim_bucket_create();
    o->archive_interval_ms = 100 + sim_random(r->sim, run_is_disaster(r->options) ? 200 : 900);
    o->archive_window_ms = 500 + sim_random(r->sim, 2000);
    if (sim_random(r->sim, 4) != 0)
        o->small_thresholds |= 1u << THRESHOLD_ARCHIVE;
    if (run_has_remote(r->options)) {
        o->small_thresholds |= 1u << THRESHOLD_REMOTE;
        o->remote_cache_bytes = sim_random(r->sim, 2) == 0 ? (16 * 1024u) << sim_random(r->sim, 4) : 0;
    }
}

struct run *run_create(const struct run_options *run_options, struct counters *counters)
{
    struct run *r = memory_zalloc(sizeof(*r));
    r->options = run_options;
    r->counters = counters;
    r->sim = sim_create(r->options->seed);
    unsigned count = draw_cluster(r);
    uint64_t replace_delay_ms = run_has_membership(r->options) ? 1000 + sim_random(r->sim, 2000) : 0;
    static const struct {
        uint64_t heartbeat_ms, election_timeout_ms;
    } timings[] = {{100, 500}, {30, 200}, {20, 100}};
    uint64_t timing = r->options->judges_pauses ? 0 : sim_random(r->sim, 3); /* The first is the default. */
    unsigned memory = (unsigned)sim_random(r->sim, 8);
    if (run_has_transactions(r->options))
        memory /= 3; /* Transactions write little, but some snapshots must contain open ones. */
    if (r->scenario == SCENARIO_LOST_ACKS)
        memory = 0; /* The scenario waits for snapshots, which a small entry memory makes frequent. */
    if (r->options->judges_pauses)
        memory = 7; /* The default. With less, a follower soon needs a catch-up from files. */
    uint64_t lifetime_ms = session_lifetime_ms(r);
    const struct sim_storage_options storage = draw_storage(r);
    r->changes_access = run_changes_access(r->options);
    struct sim_cluster_options options = {.count = count,
                                          .heartbeat_ms = timings[timing].heartbeat_ms,
                                          .election_timeout_ms = timings[timing].election_timeout_ms,
                                          .entry_memory_bytes = (16 * 1024u) << memory,
                                          .cache_bytes = sim_random(r->sim, 2) == 0 ? 64 * 1024 : 1024 * 1024,
                                          .inflight_bytes = (16 * 1024u) << sim_random(r->sim, 6),
                                          .storage = storage,
                                          .log_level = r->options->verbose ? LOG_DEBUG : LOG_INFO,
                                          .guards_off = r->options->guards_off,
                                          .sabotage = r->options->sabotage,
                                          .small_thresholds = run_small_limits(r->options),
                                          .has_protocols = run_has_protocols(r->options),
                                          .has_default_throttle = r->options->judges_pauses,
                                          .stores_access = r->changes_access,
                                          .is_secure = run_is_secure(r->options),
                                          .has_audit_topic = run_has_audit_topic(r),
                                          .session_lifetime_ms = lifetime_ms,
                                          .replace_delay_ms = replace_delay_ms};
    options.leader_return_delay_ms = r->options->seed % 13 < 4 ? 3000 : 0;
    if ((r->faults & FAULT_BIT(FAULT_CLOCK)) != 0 && r->options->seed % 7 < 2)
        options.first_clock_error_ms = wrong_clocks_draw_error_ms(r->sim);
    run_choose_cores(r->options, &options);
    if (options.cores > 1 && r->plan.machines == CLUSTER_MAX_HOSTS)
        r->plan.machines--;
    run_choose_upgrade(r->options, &options);
    draw_archive(r, &options);
    if (r->options->has_tiny_limits)
        options.tiny_limits = tiny_limits_draw(r->sim, r->options->verbose);
    history_init(&r->history, r->counters);
    if (r->options->judges_pauses)
        r->history.pauses = pauses_create(r->sim, &r->history, r->options->verbose);
    cluster_init(&r->cluster, r->sim, &options, r->counters);
    r->history.ranks.cluster = &r->cluster;
    access_changes_init(&r->access_changes, &r->cluster, &r->history);
    r->events = (struct alert_events){.cluster = &r->cluster, .history = &r->history};
    if (options.has_audit_topic)
        r->audit_trail = audit_trail_create(&r->cluster, &r->history);
    workload_init(&r->workload, r->sim, &r->history,
                  run_has_membership(r->options) ? r->plan.machines : count, options.is_secure);
    if (run_is_disaster(r->options) && r->workload.nodes < SITE_NODES_MAX)
        r->workload.nodes = SITE_NODES_MAX;
    if (r->workload.replicas > count)
        r->workload.replicas = count;
    if (r->options->clients != 0)
        r->workload.machine_count = r->options->clients;
    r->workload.recompresses = true;
    r->workload.kafka = run_has_kafka_clients(r->options);
    r->workload.verbose = r->options->verbose;
    members_set_up(&r->members, &r->workload, run_member_count(r->options));
    if (run_has_queues(r->options))
        r->queues = queue_workload_create(&r->cluster, &r->workload, run_has_transactions(r->options));
    if (run_has_transactions(r->options))
        r->transactions = txn_workload_create(&r->cluster, &r->workload, r->queues == NULL);
    if (run_has_compaction(r->options))
        r->compaction = compaction_workload_create(&r->cluster, &r->workload);
    if (run_has_webhooks(r->options))
        r->webhooks = webhook_workload_create(&r->cluster, &r->history);
    if (run_has_exchanges(r->options)) {
        bool has_other_dead_letters = options.has_protocols || run_has_api(r->options) || r->webhooks != NULL;
        r->exchanges =
            exchange_workload_create(&r->cluster, &r->history, !has_other_dead_letters, r->options->verbose);
    }
    /* A recovery may lose changes, and the model of the queue workload knows only its own policies. */
    bool checks_names =
        !run_is_disaster(r->options) && r->scenario != SCENARIO_LOST_MAJORITY && r->queues == NULL;
    if (run_has_api(r->options))
        r->api = api_workload_create(&r->cluster, &r->workload, checks_names);
    if (options.has_protocols)
        r->protocols = protocol_workload_create(&r->cluster, &r->workload);
    if (options.bucket != NULL)
        r->archive = archive_workload_create(&r->cluster, &r->history, r->options->verbose);
    if (run_has_remote(r->options)) {
        r->remote = remote_workload_create(r);
        r->archive->has_remote_logs = true;
    }
    if (run_has_scattered_corruption(r->options))
        r->scattered = scattered_create(r);
    run_init_node_checks(r);
    return r;
}
