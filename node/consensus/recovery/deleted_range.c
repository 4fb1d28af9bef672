/* Frees the disk of a follower that waits for space, as far as its leader has deleted the log. */
#include "node/consensus/recovery/deleted_range.h"
#include "node/consensus/raft_group_internal.h"
#include "proto/util/minmax.h"

enum { INTERVAL_MS = 1000, RESPONSE_TIMEOUT_MS = 5000 };

/* A catch-up may hold the space for which another replica waits. The metadata log trims itself. */
static bool should_free_space(struct raft_group *g)
{
    return (raft_group_disk_is_full(g) || (g->catchup != NULL && consensus_disk_is_full(g->consensus))) &&
           !g->snapshot_replaces_log && g->life.failed_status == 0 && !g->life.opening &&
           libraft_state(g->libraft) == LIBRAFT_FOLLOWER && !libraft_is_storing_snapshot(g->libraft) &&
           g->reload.from_index == 0 && !log_is_removing(g->log) &&
           log_durable_index(g->log) >= log_first_index(g->log);
}

static void report(const struct raft_group *g, uint64_t first_index)
{
    LOG(g->consensus->options.logger, LOG_INFO, "disk full: discarding entries that the leader has deleted",
        "group=%s first=%llu leader_first=%llu", g->name, (unsigned long long)log_first_index(g->log),
        (unsigned long long)first_index);
}

/* The log has only fetched entries, so no snapshot depends on its prefix. Its segments may end elsewhere than
 * the leader's. If most of what remains is deleted, fetching the rest again is the only way to free it. */
static void trim_fetched(struct raft_group *g, uint64_t first_index, int64_t first_offset)
{
    const uint64_t durable_index = log_durable_index(g->log);

    if (first_index <= durable_index) {
        log_truncate_prefix(g->log, first_offset, first_index);
        if (first_index - log_first_index(g->log) <= durable_index - first_index)
            return;
    }

    report(g, first_index);
    catchup_abort(g, "the leader has deleted the fetched range");
    log_reset(g->log, FIRST_INDEX, 0, 0);
}

static void on_response(struct peer_pull *pull, const Flotilla__CatchupResponse *response,
                        const struct slice *payload)
{
    struct raft_group *g = container_of(pull, struct raft_group, deleted_range.pull);
    const uint64_t own_last_index = libraft_last_index(g->libraft);
    (void)payload;

    if (response->error != ERR_NOT_FOUND || response->first_index <= log_first_index(g->log) ||
        !should_free_space(g))
        return;

    if (own_last_index == 0) {
        trim_fetched(g, response->first_index, response->first_offset);
    } else if (response->first_index > min_u64(own_last_index, log_durable_index(g->log))) {
        report(g, response->first_index);
        catchup_discard_log(g, "the leader has deleted the fetched range");
    }
}

/* The leader comes from the node's table, because libraft receives no newer term while a write is pending. */
void deleted_range_tick(struct raft_group *g)
{
    struct consensus *c = g->consensus;
    struct deleted_range *d = &g->deleted_range;
    const uint64_t now_ms = env_now_ms(raft_group_env(g));

    if (!should_free_space(g) || now_ms < d->next_request_ms || env_timer_running(&d->pull.timer))
        return;
    d->next_request_ms = now_ms + INTERVAL_MS;

    const uint32_t leader = consensus_leader_of(c, g->id, NULL);
    if (leader == 0 || leader == c->options.node_id)
        return;

    Flotilla__CatchupRequest request = FLOTILLA__CATCHUP_REQUEST__INIT;
    request.raft_group_id = g->id;
    request.from_index = request.to_index = log_first_index(g->log);
    request.max_bytes = 1;
    (void)pull_start(c, &d->pull, leader, &request, RESPONSE_TIMEOUT_MS, on_response);
}

void deleted_range_stop(struct raft_group *g)
{
    pull_stop(g->consensus, &g->deleted_range.pull);
}
