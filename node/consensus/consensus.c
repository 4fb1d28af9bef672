/* Creation, shutdown, metrics and the tick timer of the consensus layer. */
#include "node/consensus/consensus_internal.h"
#include "node/consensus/libraft/heap.h"
#include "node/consensus/libraft_entry_memory.h"
#include "node/consensus/raft_group_internal.h"
#include "node/consensus/recovery_set_aside.h"
#include "node/env/corruption.h"
#include "node/env/limit_usage.h"
#include "node/storage/journal/journal_reports.h"
#include <stdlib.h>
#include <string.h>

enum { ARENA_LIMIT_BYTES = 64 << 20 };

/* ---- the peers ---- */

static void on_presence_changed(struct raft_peers *peers, uint32_t node_id)
{
    quiescence_peer_changed(container_of(peers, struct consensus, peers), node_id);
}

static void on_suspected(struct raft_peers *peers, uint32_t node_id)
{
    election_leader_suspected(container_of(peers, struct consensus, peers), node_id);
}

static void on_leader_changed(struct raft_peers *peers, uint64_t raft_group_id, uint32_t node_id,
                              uint64_t term)
{
    const struct consensus *c = container_of(peers, struct consensus, peers);
    if (c->options.leader_changed && !c->closing)
        c->options.leader_changed(c->options.data, raft_group_id, node_id, term);
}

/* The learners of the metadata log, which are nearly all nodes, have nothing to do with each other. */
static void list_shared_peers(struct raft_peers *peers)
{
    struct consensus *c = container_of(peers, struct consensus, peers);
    LIST_FOR_EACH (node, &c->groups) {
        const struct raft_group *g = LIST_ITEM(node, struct raft_group, node);
        bool only_voters = g->detects_wiped_disk && !raft_group_has_voter(g, c->options.node_id);
        FOLLOWERS_FOREACH (f, &g->followers)
            if (f->is_voter || !only_voters)
                presence_note_shared(peers, f->node_id);
    }
}

static void init_peers(struct consensus *c)
{
    const struct consensus_options *o = &c->options;
    const struct raft_peers_options options = {
        .env = o->env,
        .logger = o->logger,
        .rpc = o->rpc,
        .node_id = o->node_id,
        .heartbeat_ms = o->heartbeat_ms,
        .election_timeout_ms = o->election_timeout_ms,
        .presence_changed = on_presence_changed,
        .suspected = on_suspected,
        .leader_changed = on_leader_changed,
        .list_shared = list_shared_peers,
    };
    raft_peers_init(&c->peers, &options);
}

static void repeat_announcements(struct consensus *c)
{
    if (!leaders_begin_repetition(&c->peers))
        return;

    LIST_FOR_EACH (node, &c->groups) {
        struct raft_group *g = LIST_ITEM(node, struct raft_group, node);
        if (raft_group_is_ready_leader(g))
            in_sync_announce(g);
    }
}

uint32_t consensus_leader_of(const struct consensus *c, uint64_t raft_group_id, uint64_t *term)
{
    return leaders_get(&c->peers, raft_group_id, term);
}

bool consensus_has_forked_since_start(const struct consensus *c)
{
    return c->has_forked_since_start;
}

bool consensus_in_sync(const struct consensus *c, uint64_t raft_group_id, uint32_t node_id)
{
    uint32_t leader = consensus_leader_of(c, raft_group_id, NULL);
    return leader != 0 && (node_id == leader || leaders_lists_in_sync(&c->peers, raft_group_id, node_id));
}

void consensus_evict_deleted_groups(struct consensus *c,
                                    bool (*is_deleted)(const void *data, uint64_t raft_group_id),
                                    const void *data)
{
    leaders_evict(&c->peers, is_deleted, data);
}

uint64_t consensus_usual_silence_ms(const struct consensus *c, uint32_t node_id)
{
    return presence_usual_silence_ms(&c->peers, node_id);
}

uint64_t consensus_reported_silence_ms(const struct consensus *c, uint32_t node_id)
{
    return suspicion_reported_silence_ms(&c->peers, node_id);
}

/* ---- lifecycle ---- */

/* Otherwise a repair at a start, followed by a restart, would hide a failing disk. */
static void record_corruption(struct consensus *c)
{
    const int64_t time_ms = corruption_take_news(c->options.env);
    if (time_ms != 0)
        journal_put_corruption_ms_lazy(c->options.journal, time_ms);
}

static void on_tick(struct env_timer *timer)
{
    struct consensus *c = container_of(timer, struct consensus, tick);
    env_timer_start(c->options.env, &c->tick, c->options.heartbeat_ms * 500000u, on_tick);
    raft_clock_tick(&c->peers, c->groups_by_id.count, c->ticks.count);
    presence_tick(&c->peers);
    elections_tick(c);
    ticks_run(&c->ticks, raft_clock_ms(&c->peers));
    repeat_announcements(c);
    entry_memory_tick(c);
    set_aside_tick(c->set_aside);
    record_corruption(c);
}

static void set_defaults(struct consensus_options *o)
{
    if (o->heartbeat_ms == 0)
        o->heartbeat_ms = 100;
    if (o->election_timeout_ms == 0)
        o->election_timeout_ms = 500;
    if (o->entry_memory_bytes == 0)
        o->entry_memory_bytes = 8 << 20;
    if (o->entry_memory_total_bytes == 0)
        o->entry_memory_total_bytes = 256 << 20;
    if (o->unstored_bytes_max == 0)
        o->unstored_bytes_max = o->entry_memory_total_bytes;
    if (o->inflight_bytes == 0)
        o->inflight_bytes = 32 << 20;
    if (o->max_batch_bytes == 0)
        o->max_batch_bytes = 64 << 20;
}

static double read_entry_bytes(void *data)
{
    return (double)((const struct consensus *)data)->entry_bytes;
}

static double read_quiescent_groups(void *data)
{
    const struct consensus *c = data;
    return (double)(c->groups_by_id.count - c->ticks.count);
}

static double read_slowdown(void *data)
{
    return ((const struct consensus *)data)->peers.clock.slowdown;
}

static double read_waiting_elections(void *data)
{
    return ((const struct consensus *)data)->elections.waiting_count;
}

static void add_metrics(struct consensus *c)
{
    struct metrics *m = c->options.metrics;
    if (!m)
        return;
    metrics_add_counter(m, &c->metrics[0], "flotilla_raft_messages_sent_total",
                        "Raft messages passed to peer links.", "", &c->peers.counts.messages_sent);
    metrics_add_counter(m, &c->metrics[1], "flotilla_raft_messages_received_total",
                        "Raft messages received from peers.", "", &c->peers.counts.messages_received);
    metrics_add_counter(
        m, &c->metrics[2], "flotilla_raft_messages_dropped_total",
        "Raft messages dropped because the link was down or full, or the Raft group was unknown.", "",
        &c->peers.counts.messages_dropped);
    metrics_add_counter(m, &c->metrics[3], "flotilla_raft_messages_corrupt_total",
                        "Peer messages rejected because they were malformed or out of range.", "",
                        &c->peers.counts.messages_corrupt);
    metrics_add_counter(m, &c->metrics[4], "flotilla_raft_fast_elections_total",
                        "Elections started early because the leader's node was dead or silent.", "",
                        &c->counts.elections_early);
    metrics_add_counter(m, &c->metrics[5], "flotilla_raft_elections_total",
                        "Times that a replica on this node became a candidate.", "",
                        &c->counts.elections_begun);
    metrics_add_counter(m, &c->metrics[6], "flotilla_raft_elections_won_total",
                        "Times that a replica on this node became the leader.", "", &c->counts.elections_won);
    metrics_add_counter(m, &c->metrics[7], "flotilla_raft_catchups_total",
                        "Catch-ups that this node's replicas completed from a leader's segment files.", "",
                        &c->counts.catchups_done);
    metrics_add_counter(m, &c->metrics[17], "flotilla_raft_patches_total",
                        "Corrupt ranges of segments that were fetched again from another replica.", "",
                        &c->counts.patches);
    metrics_add_counter(m, &c->metrics[8], "flotilla_raft_catchup_bytes_total",
                        "Bytes that this node's replicas fetched from a leader's segment files.", "",
                        &c->counts.catchup_bytes);
    metrics_add_gauge(m, &c->metrics[9], "flotilla_raft_entry_memory_bytes",
                      "Entries of all partitions kept in memory for followers.", "", read_entry_bytes, c);
    metrics_add_gauge(m, &c->metrics[10], "flotilla_raft_quiescent_groups",
                      "Replicas on this node that are idle and exchange no heartbeats.", "",
                      read_quiescent_groups, c);
    metrics_add_counter(m, &c->metrics[11], "flotilla_raft_quiescences_total",
                        "Times that a replica on this node became quiescent.", "", &c->counts.quiescences);
    metrics_add_counter(m, &c->metrics[12], "flotilla_raft_member_changes_total",
                        "Configuration entries that leaders on this node appended.", "",
                        &c->counts.member_changes);
    metrics_add_counter(
        m, &c->metrics[13], "flotilla_raft_peer_suspicions_total",
        "Times that a peer sent nothing to this node for longer than the measured delays explain.", "",
        &c->peers.counts.suspicions);
    metrics_add_counter(m, &c->metrics[14], "flotilla_raft_silent_peers_total",
                        "Times that another node confirmed this node's suspicion of a peer.", "",
                        &c->peers.counts.verdicts);
    metrics_add_gauge(m, &c->metrics[15], "flotilla_raft_slowdown",
                      "Factor by which overload has lengthened the Raft heartbeat interval and timeouts.", "",
                      read_slowdown, c);
    metrics_add_gauge(m, &c->metrics[16], "flotilla_raft_elections_waiting",
                      "Replicas on this node that wait for other elections before they campaign.", "",
                      read_waiting_elections, c);
}

struct consensus *consensus_create(const struct consensus_options *options)
{
    heap_install();
    struct consensus *c = memory_zalloc(sizeof *c);
    c->options = *options;
    set_defaults(&c->options);
    corruption_resume(options->env, journal_get_corruption_ms(options->journal));
    c->rpc = options->rpc;
    list_init(&c->groups);
    append_window_init(&c->append_window, options->env, proposals_on_due);
    list_init(&c->waiting);
    elections_init(&c->elections);
    init_peers(c);
    limit_configure(c->options.env, LIMIT_SNAPSHOT_FETCH_BYTES, c->options.entry_memory_total_bytes / 2);
    list_init(&c->catchups_waiting);
    message_encoder_init(&c->encoder);
    arena_init(&c->arena, ARENA_LIMIT_BYTES);
    c->set_aside = set_aside_create(c);
    add_metrics(c);
    dispatch_register(c);
    env_timer_start(c->options.env, &c->tick, c->options.heartbeat_ms * 500000u, on_tick);
    return c;
}

static void on_closed(struct env_task *task)
{
    struct consensus *c = container_of(task, struct consensus, close_task);
    void (*closed)(void *) = c->closed;
    void *data = c->closed_data;
    if (c->options.metrics)
        for (size_t i = 0; i < sizeof c->metrics / sizeof c->metrics[0]; i++)
            metrics_remove(&c->metrics[i]);
    message_encoder_close(&c->encoder);
    arena_close(&c->arena);
    id_map_close(&c->groups_by_id);
    id_map_close(&c->truncations);
    id_map_close(&c->lacking_space);
    ticks_close(&c->ticks);
    raft_peers_close(&c->peers);
    free(c);
    if (closed)
        closed(data);
}

static void on_set_aside_closed(struct consensus *c)
{
    env_defer(c->options.env, &c->close_task, on_closed);
}

void consensus_close(struct consensus *c, void (*closed)(void *data), void *data)
{
    ASSERT(list_empty(&c->groups));
    /* Every Raft group has returned its share of the node's totals. */
    ASSERT(c->ticks.count == 0 && c->elections.waiting_count == 0);
    ASSERT(c->entry_bytes == 0 && c->unstored_bytes == 0 && c->ahead_bytes == 0);
    ASSERT(c->snapshot_fetch_bytes == 0);
    ASSERT(c->catchup_active == NULL && list_empty(&c->catchups_waiting));

    c->closing = true;
    c->closed = closed;
    c->closed_data = data;
    record_corruption(c);
    env_timer_stop(c->options.env, &c->tick);
    env_timer_stop(c->options.env, &c->hold_timer);
    append_window_close(&c->append_window);
    elections_stop(c);
    dispatch_unregister(c);
    leaders_close(&c->peers);
    set_aside_close(c->set_aside, on_set_aside_closed);
}

/* ---- accessors ---- */

const uint64_t *consensus_guard_counts(const struct consensus *c)
{
    return c->guard_counts;
}

struct raft_group *consensus_group(const struct consensus *c, uint64_t raft_group_id)
{
    return id_map_find(&c->groups_by_id, raft_group_id);
}

enum disk_space consensus_disk_space(const struct consensus *c, uint32_t node_id)
{
    if (node_id == c->options.node_id)
        return c->options.reserve != NULL ? disk_reserve_space(c->options.reserve) : DISK_SPACE_OK;
    uint32_t reported = rpc_peer_status(c->rpc, node_id).disk_space;
    if (reported == DISK_SPACE_OK || !rpc_peer_is_up(c->rpc, node_id))
        return DISK_SPACE_OK;
    return reported == DISK_SPACE_LOW ? DISK_SPACE_LOW : DISK_SPACE_CRITICAL;
}

void consensus_count_loading(struct consensus *c, uint64_t raft_group_id, int change)
{
    const uint64_t bit = UINT64_C(1) << raft_group_id % 64;
    const int count = c->loading_counts[raft_group_id % 64] += change;
    c->loading_groups = count > 0 ? c->loading_groups | bit : c->loading_groups & ~bit;
}

bool consensus_peer_is_loading(const struct consensus *c, uint32_t node_id, uint64_t raft_group_id)
{
    return (rpc_peer_status(c->rpc, node_id).loading_groups >> raft_group_id % 64 & 1) != 0;
}

/* Every ping asks, so while thousands of Raft groups are awake, a negative result is reused for a while.
 * Visits only the tick schedule, because a replica whose log waits for space is never quiescent. */
bool consensus_disk_is_full(struct consensus *c)
{
    enum { GROUPS_PER_STEP = 1000, STEP_MS = 100 };
    uint64_t now_ms = env_now_ms(c->options.env);
    if (now_ms >= c->has_space_until_ms) {
        for (size_t i = 0; i < c->ticks.count; i++)
            if (raft_group_disk_is_full(c->ticks.ticks[i].group))
                return true;
        c->has_space_until_ms = now_ms + c->ticks.count / GROUPS_PER_STEP * STEP_MS;
    }
    return journal_waits_for_space(c->options.journal);
}

void consensus_set_disk_latency(struct consensus *c, uint64_t latency_us, bool is_slow)
{
    c->disk_latency_us = latency_us < UINT32_MAX ? (uint32_t)latency_us : UINT32_MAX;
    c->disk_is_slow = is_slow;
}

bool consensus_disk_is_slow(const struct consensus *c, uint32_t node_id)
{
    return node_id == c->options.node_id ? c->disk_is_slow : rpc_peer_status(c->rpc, node_id).disk_is_slow;
}

void consensus_journal_durable(struct consensus *c, uint64_t sequence)
{
    struct list ready;
    list_move(&c->waiting, &ready);
    while (!list_empty(&ready)) {
        struct raft_group *g = LIST_ITEM(list_first(&ready), struct raft_group, waiting);
        list_remove(&g->waiting);
        /* The group adds itself to c->waiting again if it needs a later journal position. */
        raft_group_journal_durable(g, sequence);
    }
}
