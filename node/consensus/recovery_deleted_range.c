/* Frees the disk of a follower that waits for space, as far as its leader has deleted the log. */
#include "node/consensus/recovery_deleted_range.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/sabotage.h"
#include "node/storage/log/log_unopened.h"
#include "proto/util/minmax.h"

enum { INTERVAL_MS = 1000, RESPONSE_TIMEOUT_MS = 5000 };

/* A catch-up may hold the space for which another replica waits. The metadata log trims itself. */
static bool should_free_space(struct raft_group *g)
{
    return (raft_group_disk_is_full(g) || (g->catchup != NULL && consensus_disk_is_full(g->consensus))) &&
           !g->snapshot_replaces_log && !raft_group_has_failed(g) && !raft_group_is_opening(g) &&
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

/* Returns true if `cb` will be called. The leader comes from the node's table, because libraft receives no
 * newer term while a write is pending. */
static bool ask_leader(struct raft_group *g, uint64_t index, pull_cb *cb)
{
    struct consensus *c = g->consensus;
    const uint32_t leader = consensus_leader_of(c, g->id, NULL);
    if (leader == 0 || leader == c->options.node_id ||
        env_sabotaged(raft_group_env(g), SABOTAGE_DELETED_RANGE_KEPT))
        return false;

    Flotilla__CatchupRequest request = FLOTILLA__CATCHUP_REQUEST__INIT;
    request.raft_group_id = g->id;
    request.from_index = request.to_index = index;
    request.max_bytes = 1;
    return pull_start(&c->peers, &g->deleted_range.pull, leader, &request, RESPONSE_TIMEOUT_MS, cb) == 0;
}

void deleted_range_tick(struct raft_group *g)
{
    struct deleted_range *d = &g->deleted_range;
    const uint64_t now_ms = env_now_ms(raft_group_env(g));

    if (!should_free_space(g) || now_ms < d->next_request_ms || env_timer_running(&d->pull.timer))
        return;
    d->next_request_ms = now_ms + INTERVAL_MS;
    (void)ask_leader(g, log_first_index(g->log), on_response);
}

void deleted_range_stop(struct raft_group *g)
{
    pull_stop(&g->consensus->peers, &g->deleted_range.pull);
}

/* ---- a replica that cannot open ---- */

static void on_freed(void *g)
{
    raft_group_open_log(g);
}

static void on_unopened_response(struct peer_pull *pull, const Flotilla__CatchupResponse *response,
                                 const struct slice *payload)
{
    struct raft_group *g = container_of(pull, struct raft_group, deleted_range.pull);
    const struct log_options options = raft_group_log_options(g);
    (void)payload;

    if (response->error == ERR_NOT_FOUND && response->first_index > FIRST_INDEX && !raft_group_is_closing(g))
        log_free_unopened(&options, (struct deleted_prefix){response->first_index, response->first_term},
                          on_freed, g);
    else
        raft_group_open_log(g);
}

/* Returns true if there was such a note. */
static bool take_lack_of_space(struct raft_group *g)
{
    if (id_map_find(&g->consensus->lacking_space, g->id) == NULL)
        return false;

    id_map_remove(&g->consensus->lacking_space, g->id);
    return true;
}

void deleted_range_note_opened(struct raft_group *g, int status)
{
    (void)take_lack_of_space(g);
    if (status == ERR_NO_SPACE && !g->snapshot_replaces_log)
        id_map_add(&g->consensus->lacking_space, g->id, g->consensus);
}

bool deleted_range_free_unopened(struct raft_group *g)
{
    return take_lack_of_space(g) && !raft_group_is_closing(g) &&
           ask_leader(g, FIRST_INDEX, on_unopened_response);
}
