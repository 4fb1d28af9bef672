/* Compares each replica before and after a restart; see durability.h. */
#include "tests/sim/checkers/durability.h"
#include "node/storage/log/log_internal.h"
#include "node/storage/wal/wal_internal.h"
#include "proto/util/units.h"
#include "tests/sim/checkers/probe.h"
#include "tests/sim/env/env_sim_disk.h"
#include <inttypes.h>

/* A leader can make a replica rebuild its log, which also marks it as corrupt. That may have begun since the
 * restart, or during a graceful stop, when no checks run. The rebuild includes a reload, after which the
 * replica has no leader. An empty replica has no record in the journal, so it may count as wiped after a
 * crash. */
static bool may_be_rebuilding(const struct durability *d, const struct sim_node *n,
                              const struct raft_group *g)
{
    return raft_group_leader(g) != 0 || probe_has_reloaded(g) || d->stop_count != n->stop_count ||
           d->was_empty;
}

/* A replica discards a log that its leader has deleted if a retry of its start finds the disk still full. */
static bool may_have_freed_space(const struct durability *d, const struct sim_node *n,
                                 const struct raft_group *g)
{
    enum { RETRY_MIN_MS = 4500 }; /* The reconciler's pause, on a host whose uptime runs fast. */
    return log_last_index(raft_group_log(g)) == 0 &&
           n->host->disk->full_ns >= d->checked_ns + RETRY_MIN_MS * NS_PER_MS;
}

static void check_restart(const struct durability *d, struct history *history, const char *name,
                          const struct sim_node *n, const struct raft_group *g, bool disk_is_faulty)
{
    uint64_t last_index = log_last_index(raft_group_log(g));
    unsigned replicas;
    raft_group_voters(g, &replicas);
    if (disk_is_faulty && replicas == 1)
        return; /* An only replica may continue with the intact part of its log. */
    counters_add(history->counters, "restarted_replicas_checked", 1);
    counters_add(history->counters, "restarted_replicas_in_doubt", probe_is_in_doubt(g));
    if (probe_needs_repair(g)) {
        counters_add(history->counters, "restarted_replicas_freed", may_have_freed_space(d, n, g));
        if (!disk_is_faulty && !may_be_rebuilding(d, n, g) && !may_have_freed_space(d, n, g))
            history_fail(history,
                         "%s: the replica on node %u is corrupt after a restart, but its disk is intact",
                         name, n->id);
    } else if (last_index < d->index && !(disk_is_faulty && probe_is_in_doubt(g))) {
        history_fail(history,
                     "%s: node %u had %" PRIu64 " durable entries, and has %" PRIu64
                     " after a restart without being marked as corrupt",
                     name, n->id, d->index, last_index);
    }
}

/* A power loss would reveal this only if the journal overtook the frame. */
static void check_pin(struct history *history, const char *name, const struct sim_node *n,
                      const struct log *log)
{
    if (log->durable_index > log->written_index &&
        log->wal.client.pinned_frame > n->node->wal->state.synced_frame)
        history_fail(history, "%s: the durable entries on node %u depend on a WAL frame that is not synced",
                     name, n->id);
}

void durability_check(struct durability *d, struct history *history, const char *name,
                      const struct sim_node *n, const struct raft_group *g, bool disk_is_faulty)
{
    if (raft_group_role(g) == RAFT_GROUP_FAILED)
        return;
    if (d->was_intact && d->incarnation != n->incarnation && d->wipe_count == n->wipe_count)
        check_restart(d, history, name, n, g, disk_is_faulty);
    check_pin(history, name, n, raft_group_log(g));
    uint64_t durable = log_durable_index(raft_group_log(g)), committed = raft_group_commit_index(g);
    bool is_repair_durable = journal_durable(n->node->journal) >= probe_repair_sequence(g);
    *d = (struct durability){.was_intact = !probe_needs_repair(g) && is_repair_durable,
                             .was_empty =
                                 durable == 0 || committed == 0 || log_last_index(raft_group_log(g)) == 1,
                             .index = durable < committed ? durable : committed,
                             .checked_ns = sim_now_ns(n->cluster->sim),
                             .incarnation = n->incarnation,
                             .wipe_count = n->wipe_count,
                             .stop_count = n->stop_count};
}
