/* Measures the silence of peers, and combines the suspicions of all nodes. */
#include "node/consensus/peers/suspicion.h"
#include "node/consensus/peers/raft_peers.h"
#include "node/env/sabotage.h"
#include "proto/node_id.h"
#include "proto/util/minmax.h"
#include <inttypes.h>

enum {
    GAP_PERIOD_MS = 30000, /* A gap raises the limit for one to two such periods. */
    /* A gap of this many election timeouts was an outage. It must not delay the detection of the next one. */
    OUTAGE_TIMEOUTS = 2,
    /* Counting visits every peer. From this many supporters on, only the ticks do it, and not each report. */
    PROMPT_SUPPORTERS_MAX = 16,
};

void suspicion_close(struct suspicion *s)
{
    id_set_close(&s->suspects);
}

/* ---- this node's opinion ---- */

/* The minimum is 250 ms by default. It stays close to the election timeout, so a timeout that the operator
 * has raised still tolerates stalls of nearly that length. */
static uint64_t silence_limit_ms(const struct raft_peers *peers, const struct watched_peer *p)
{
    uint64_t margin_ms = peers->options.heartbeat_ms * 5 / 2;
    uint64_t minimum_ms = max_u64(peers->options.election_timeout_ms, 2 * margin_ms) - margin_ms;
    uint64_t gap_ms = max_u64(p->suspicion.longest_gap_ms[0], p->suspicion.longest_gap_ms[1]);
    if (env_sabotaged(peers->options.env, SABOTAGE_FALSE_VERDICT))
        return minimum_ms;
    return max_u64(minimum_ms * peers->clock.slowdown, gap_ms * 3 / 2) + p->round_trip_peak_ms;
}

static void record_gap(const struct raft_peers *peers, struct suspicion *s, uint64_t gap_ms)
{
    uint64_t now_ms = env_now_ms(peers->options.env);
    if (now_ms - s->period_start_ms >= GAP_PERIOD_MS) {
        s->period_start_ms = now_ms;
        s->longest_gap_ms[1] = s->longest_gap_ms[0];
        s->longest_gap_ms[0] = 0;
    }
    if (gap_ms < OUTAGE_TIMEOUTS * raft_clock_timeout_ms(peers))
        s->longest_gap_ms[0] = max_u64(s->longest_gap_ms[0], gap_ms);
}

/* After a network outage, the peer's old reports may arrive just before the data of the nodes that they
 * name. They do not count until that data has had time to arrive. */
static void acquit(struct raft_peers *peers, struct watched_peer *p)
{
    struct suspicion *s = &p->suspicion;
    s->is_suspected = false;
    s->supporters = 0;
    s->credible_from_ms = env_now_ms(peers->options.env) + peers->options.election_timeout_ms;
    rpc_set_peer_silent(peers->options.rpc, p->node_id, false);
}

void suspicion_reset(struct raft_peers *peers, struct watched_peer *p)
{
    p->suspicion.is_watched = false;
    p->suspicion.silence_ms = 0;
    if (p->suspicion.is_suspected)
        acquit(peers, p);
}

static bool still_suspects(const struct raft_peers *peers, const struct watched_peer *p)
{
    return p != NULL && p->suspicion.is_suspected &&
           p->suspicion.received_ms == rpc_peer_received_ms(peers->options.rpc, p->node_id);
}

bool suspicion_is_suspected(const struct raft_peers *peers, uint32_t node_id)
{
    return still_suspects(peers, presence_find(peers, node_id));
}

/* ---- agreement ---- */

static bool reports(const struct raft_peers *peers, const struct watched_peer *by, uint32_t node_id)
{
    return by != NULL && by->suspicion.is_watched && !by->suspicion.is_suspected &&
           env_now_ms(peers->options.env) >= by->suspicion.credible_from_ms &&
           id_set_has(&by->suspicion.suspects, node_id);
}

bool suspicion_is_held_by(const struct raft_peers *peers, uint32_t by, uint32_t node_id)
{
    return by == peers->options.node_id ? suspicion_is_suspected(peers, node_id)
                                        : reports(peers, presence_find(peers, by), node_id);
}

/* Returns 0 if only this node's siblings agree about another host, because the fault may be in their common
 * network. They do count against a frozen loop of their own process. */
static unsigned count_supporters(const struct raft_peers *peers, uint32_t node_id)
{
    uint32_t self = peers->options.node_id;
    unsigned count = 0;
    bool is_confirmed = nodes_share_host(self, node_id);
    LIST_FOR_EACH (node, &peers->presence.peers) {
        const struct watched_peer *by = LIST_ITEM(node, struct watched_peer, node);
        if (reports(peers, by, node_id)) {
            count++;
            is_confirmed |= !nodes_share_host(self, by->node_id);
        }
    }
    return is_confirmed ? count : 0;
}

static bool is_still_reported(const struct raft_peers *peers, const struct suspicion *s)
{
    return s->last_report_ms != 0 &&
           env_now_ms(peers->options.env) - s->last_report_ms < raft_clock_timeout_ms(peers);
}

uint64_t suspicion_reported_silence_ms(const struct raft_peers *peers, uint32_t node_id)
{
    const struct watched_peer *p = presence_find(peers, node_id);
    if (p == NULL || p->suspicion.is_watched || !is_still_reported(peers, &p->suspicion) ||
        count_supporters(peers, node_id) < 2)
        return 0;
    /* No node reports a silence that is shorter than half an election timeout. */
    uint64_t now_ms = env_now_ms(peers->options.env);
    return min_u64(now_ms - p->suspicion.first_report_ms + peers->options.election_timeout_ms / 2,
                   now_ms - rpc_peer_received_ms(peers->options.rpc, node_id));
}

/* Each further supporter may complete the majority of some Raft groups. */
static void set_supporters(struct raft_peers *peers, struct watched_peer *p, unsigned count)
{
    unsigned before = p->suspicion.supporters;
    p->suspicion.supporters = count;
    if (count <= before)
        return;
    if (before == 0) {
        peers->counts.verdicts++;
        LOG(peers->options.logger, LOG_WARN, "peer is silent",
            "peer=%u silence_ms=%" PRIu64 " limit_ms=%" PRIu64, p->node_id, p->suspicion.silence_ms,
            silence_limit_ms(peers, p));
        rpc_set_peer_silent(peers->options.rpc, p->node_id, true);
    }
    if (!env_sabotaged(peers->options.env, SABOTAGE_FROZEN_UNNOTICED) &&
        !env_sabotaged(peers->options.env, SABOTAGE_QUIET_FOREVER))
        peers->options.suspected(peers, p->node_id);
}

bool suspicion_tick(struct raft_peers *peers, struct watched_peer *p, uint64_t running_ms, bool is_late)
{
    struct suspicion *s = &p->suspicion;
    uint64_t received_ms = rpc_peer_received_ms(peers->options.rpc, p->node_id);
    bool was_suspected = s->is_suspected;
    if (!s->is_watched)
        return false;
    if (received_ms != s->received_ms) {
        uint64_t since_ms = min_u64(running_ms, env_now_ms(peers->options.env) - received_ms);
        record_gap(peers, s, s->silence_ms + running_ms - since_ms);
        s->received_ms = received_ms;
        s->silence_ms = since_ms;
        if (was_suspected)
            acquit(peers, p);
        return false;
    }
    s->silence_ms += running_ms;
    /* After a stall, the peer's data may wait in the socket. The next loop iteration reads it. */
    if (!was_suspected && !is_late && s->silence_ms >= silence_limit_ms(peers, p)) {
        s->is_suspected = true;
        peers->counts.suspicions++;
    }
    if (s->is_suspected)
        set_supporters(peers, p, count_supporters(peers, p->node_id));
    return s->is_suspected && !was_suspected;
}

/* ---- messages ---- */

void suspicion_send(struct raft_peers *peers, uint32_t to)
{
    LIST_FOR_EACH (node, &peers->presence.peers) {
        const struct watched_peer *p = LIST_ITEM(node, struct watched_peer, node);
        if (p->node_id != to && still_suspects(peers, p))
            presence_send(peers, to,
                          &(struct quiescence_message){.type = QUIESCENCE_SUSPICION, .node_id = p->node_id});
    }
}

void suspicion_receive_heartbeat(struct watched_peer *from)
{
    from->suspicion.is_watched = from->is_needed;
    id_set_close(&from->suspicion.suspects);
}

void suspicion_receive(struct raft_peers *peers, struct watched_peer *from, uint32_t suspect_id)
{
    struct watched_peer *suspect = presence_find(peers, suspect_id);
    if (suspect == NULL || suspect == from)
        return;
    id_set_add(&from->suspicion.suspects, suspect_id);
    if (!is_still_reported(peers, &suspect->suspicion))
        suspect->suspicion.first_report_ms = env_now_ms(peers->options.env);
    suspect->suspicion.last_report_ms = env_now_ms(peers->options.env);
    if (!still_suspects(peers, suspect) || suspect->suspicion.supporters >= PROMPT_SUPPORTERS_MAX)
        return;
    /* Only a tick lowers the count, because another node's report may be on its way. */
    unsigned count = count_supporters(peers, suspect_id);
    if (count > suspect->suspicion.supporters)
        set_supporters(peers, suspect, count);
}
