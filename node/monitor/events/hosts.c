/* Observes how the other hosts leave, return and catch up, and whether this node is in a position to tell.
 *
 * A host has left if its process has exited, or if it is silent while a majority of the hosts is not. */
#include "node/base/state_machine.h"
#include "node/cluster/cluster.h"
#include "node/consensus/consensus.h"
#include "node/env/sabotage.h"
#include "node/monitor/events/internal.h"
#include "node/service/metadata_view.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    POLL_MS = 50,        /* The end of a silence has no callback. */
    STALL_MS = 1500,     /* Without a tick for this long, this node was stalled. */
    UNHEARD_MS = 700,    /* In addition to the usual silence. */
    RECOVERY_MS = 2500,  /* A node that was blind needs this long to reconnect and to copy the log. */
    MINORITY_MS = 1500,  /* A shorter time without a majority can be the reconnects after a stall. */
    DOWN_MS = 1000,      /* For a link that has failed without a verdict on its peer. */
    RECONNECT_MS = 1000, /* After a cut, old data can arrive before the host has opened its new connection. */
    START_MS = 4000,     /* The other nodes have reported this node's return by then, if they can. */
    START_STEP_MS = 1000, /* Added for each witness with a lower id. */
    CHECK_US_PER_PARTITION = 100,
    CHECKS_PER_WAIT = 20, /* The checks of a long catch-up become rarer, which costs 5% of precision. */
};

#define ISOLATION_MS (UINT64_C(1) << 40) /* An isolation is not final before it ends. */

enum { HOST_PRESENT, HOST_SILENT, HOST_EXITED, HOST_CATCHING_UP };

static const struct sm_state states[] = {
    [HOST_PRESENT] = {"present", SM_BIT(HOST_SILENT) | SM_BIT(HOST_EXITED)},
    [HOST_SILENT] = {"silent", SM_BIT(HOST_EXITED) | SM_BIT(HOST_CATCHING_UP)},
    [HOST_EXITED] = {"exited", SM_BIT(HOST_CATCHING_UP)},
    [HOST_CATCHING_UP] = {"catching up", SM_BIT(HOST_PRESENT) | SM_BIT(HOST_SILENT) | SM_BIT(HOST_EXITED)},
};
static const struct sm_type host_type = SM_TYPE("observed host", states, NULL);

struct watched_host {
    uint32_t id;
    struct state_machine machine;
    uint64_t heard_ms;    /* The last contact with the process to which the link was last up. */
    uint64_t left_ms;     /* The last contact before its last absence. */
    uint64_t exited_ms;   /* Likewise, before its last exit; 0 if there was none. */
    uint64_t returned_ms; /* The end of its last absence, or 0. */
    uint64_t changed_ms;  /* When the state began. */
    uint64_t checked_ms;  /* The last check of its catch-up. */
};

#define FOR_EACH_HOST(h, e) for (size_t cursor = 0; ((h) = id_map_next(&(e)->hosts, &cursor)) != NULL;)

static bool is_away(const struct watched_host *h)
{
    return sm_is_any(&h->machine, SM_BIT(HOST_SILENT) | SM_BIT(HOST_EXITED));
}

static void move(struct cluster_events *e, struct watched_host *h, unsigned state)
{
    h->changed_ms = h->checked_ms = events_now_ms(e);
    sm_move(&h->machine, state);
}

/* ---- this node's sight ---- */

static uint64_t last_contact_ms(const struct cluster_events *e, uint32_t host_id)
{
    const struct service *s = e->service;
    uint64_t contact_ms = rpc_peer_received_ms(s->rpc, host_id);
    for (uint32_t core = metadata_core_count(cluster_metadata(s->cluster), host_id); core > 1; core--)
        contact_ms = max_u64(contact_ms, rpc_peer_received_ms(s->rpc, node_id_of(host_id, core - 1)));
    return contact_ms;
}

static bool is_reached(const struct cluster_events *e, const struct watched_host *h)
{
    return !sm_is(&h->machine, HOST_EXITED) &&
           events_now_ms(e) - max_u64(last_contact_ms(e, h->id), is_away(h) ? 0 : h->changed_ms) <
               UNHEARD_MS + consensus_usual_silence_ms(e->service->consensus, h->id);
}

static bool is_majority_with_self(const struct cluster_events *e, size_t other_hosts)
{
    return 2 * (other_hosts + 1) > e->hosts.count + 1;
}

static void become_blind(struct cluster_events *e, uint64_t since_ms)
{
    if (events_now_ms(e) >= e->blind_until_ms)
        e->blind_since_ms = max_u64(since_ms, 1);
    e->blind_until_ms = events_now_ms(e) + RECOVERY_MS;
}

bool hosts_is_blind(struct cluster_events *e)
{
    if (events_now_ms(e) - e->ticked_ms > STALL_MS)
        become_blind(e, e->ticked_ms);
    return events_now_ms(e) < e->blind_until_ms;
}

static void end_isolation(struct cluster_events *e)
{
    struct event_draft *d = e->isolation;
    if (d == NULL)
        return;
    const size_t size = strlen(d->message);
    e->isolation = NULL;
    d->until_ms = d->open_until_ms = events_now_ms(e);
    d->event.duration_ms = d->until_ms - d->since_ms;
    d->has_changed = true;
    snprintf(d->message + size, sizeof(d->message) - size, "; it regained a majority after %s",
             phrase_of_duration(d->event.duration_ms).text);
}

/* Without a majority, a node still knows what has happened if all the missing processes have exited. */
static void check_sight(struct cluster_events *e)
{
    const uint64_t now_ms = events_now_ms(e);
    const struct watched_host *h;
    struct host_names missing = {0};
    size_t reached = 0;
    uint64_t lost_ms = 0;
    bool is_explained = true;
    FOR_EACH_HOST (h, e) {
        if (is_reached(e, h)) {
            reached++;
            continue;
        }
        host_names_add(&missing, h->id);
        lost_ms = max_u64(lost_ms, last_contact_ms(e, h->id));
        is_explained &= sm_is(&h->machine, HOST_EXITED);
    }
    if (is_majority_with_self(e, reached)) {
        e->minority_since_ms = 0;
        end_isolation(e);
        return;
    }

    e->minority_until_ms = now_ms;
    if (!is_explained)
        become_blind(e, lost_ms);
    if (e->minority_since_ms == 0 || now_ms - e->ticked_ms > STALL_MS)
        e->minority_since_ms = now_ms;
    if (e->isolation != NULL || now_ms - e->minority_since_ms < MINORITY_MS)
        return;
    struct event_draft *d = draft_create(e, EVENT_TYPE(NODE_ISOLATED), events_self(e), lost_ms + 1);
    if (d == NULL)
        return;
    e->isolation = d;
    d->open_until_ms = now_ms + ISOLATION_MS;
    d->event.severity = EVENT_SEVERITY(WARNING);
    draft_describe(d, "node %" PRIu32 " lost contact with %s, and so with the majority", events_self(e),
                   phrase_of_hosts(&missing).text);
}

unsigned hosts_rank(const struct cluster_events *e, uint32_t last_id)
{
    const struct watched_host *h;
    unsigned rank = 0;
    FOR_EACH_HOST (h, e)
        rank += h->id != last_id && (h->id < events_self(e) || last_id == events_self(e)) && !is_away(h) &&
                !rpc_peer_status(e->service->rpc, h->id).is_stopping;
    return rank;
}

/* ---- leaving and returning ---- */

static void leave(struct cluster_events *e, struct watched_host *h, unsigned state)
{
    const bool was_away = is_away(h);
    const bool is_planned = state == HOST_EXITED && rpc_peer_status(e->service->rpc, h->id).is_stopping;
    if (!was_away)
        h->left_ms = h->heard_ms;
    if (state == HOST_EXITED)
        h->exited_ms = h->left_ms;
    move(e, h, state);
    struct event_draft *d = was_away ? NULL : draft_create(e, EVENT_TYPE(NODE_LEFT), h->id, h->left_ms);
    if (d == NULL)
        return;
    d->event.severity = is_planned ? EVENT_SEVERITY(INFO) : EVENT_SEVERITY(WARNING);
    draft_describe(d, "node %" PRIu32 " left: %s", h->id,
                   is_planned             ? "it was stopped"
                   : state == HOST_EXITED ? "its process ended without a clean stop"
                                          : "it stopped responding");
}

static void come_back(struct cluster_events *e, struct watched_host *h)
{
    struct event_draft *d = draft_create(e, EVENT_TYPE(NODE_RETURNED), h->id, h->left_ms);
    if (d != NULL) {
        d->event.duration_ms = max_u64(1, d->until_ms - d->since_ms);
        draft_describe(d, "node %" PRIu32 " returned after %s%s", h->id,
                       phrase_of_duration(d->event.duration_ms).text,
                       sm_is(&h->machine, HOST_EXITED) ? ", with a new process" : "");
    }
    h->returned_ms = events_now_ms(e);
    move(e, h, HOST_CATCHING_UP);
}

/* Two nodes that are cut off together agree that all others are silent. */
static bool majority_has_outlasted(const struct cluster_events *e, const struct watched_host *silent)
{
    const uint64_t heartbeat_ms = consensus_usual_silence_ms(e->service->consensus, silent->id) / 3;
    const uint64_t after_ms =
        max_u64(silent->heard_ms, last_contact_ms(e, silent->id)) + 3 * heartbeat_ms / 2;
    const struct watched_host *h;
    size_t count = 0;
    FOR_EACH_HOST (h, e)
        count += last_contact_ms(e, h->id) > after_ms;
    return is_majority_with_self(e, count);
}

static bool has_fallen_silent(struct cluster_events *e, const struct watched_host *h)
{
    const struct service *s = e->service;
    if (env_sabotaged(s->env, SABOTAGE_EVENT_BLAMES_PEERS))
        return !is_reached(e, h);
    if (events_now_ms(e) - h->returned_ms < RECONNECT_MS)
        return false;
    return (rpc_peer_is_silent(s->rpc, h->id) || view_node_is_down(s, h->id, DOWN_MS * NS_PER_MS)) &&
           !hosts_is_blind(e) && majority_has_outlasted(e, h);
}

static void on_poll(struct env_timer *timer);

static void check_host(struct cluster_events *e, struct watched_host *h)
{
    const struct service *s = e->service;
    const bool is_up = rpc_peer_is_up(s->rpc, h->id);
    if (is_up && !sm_is(&h->machine, HOST_EXITED))
        h->heard_ms = max_u64(h->heard_ms, last_contact_ms(e, h->id));
    if (!is_away(h) && has_fallen_silent(e, h))
        leave(e, h, HOST_SILENT);
    else if (sm_is(&h->machine, HOST_SILENT) && is_up && h->heard_ms > h->changed_ms &&
             !rpc_peer_is_silent(s->rpc, h->id))
        come_back(e, h);

    if (is_up && (is_away(h) || rpc_peer_is_silent(s->rpc, h->id)) && !env_timer_running(&e->poll))
        env_timer_start(s->env, &e->poll, POLL_MS * NS_PER_MS, on_poll);
}

static void on_poll(struct env_timer *timer)
{
    struct cluster_events *e = container_of(timer, struct cluster_events, poll);
    struct watched_host *h;
    FOR_EACH_HOST (h, e)
        check_host(e, h);
}

uint64_t hosts_failure_ms(const struct cluster_events *e, uint32_t node_id, uint64_t since_ms)
{
    const struct service *s = e->service;
    const struct watched_host *h = id_map_find(&e->hosts, host_of_node(node_id));
    if (node_id == events_self(e))
        return 0;
    if (h != NULL && h->exited_ms >= since_ms)
        return h->exited_ms;
    /* An election can precede this node's own verdict. */
    const uint64_t contact_ms = rpc_peer_received_ms(s->rpc, node_id);
    bool has_failed =
        !rpc_peer_is_up(s->rpc, node_id) || rpc_peer_is_silent(s->rpc, node_id) ||
        events_now_ms(e) - contact_ms > consensus_usual_silence_ms(s->consensus, node_id) * 2 / 3;
    return has_failed ? contact_ms : 0;
}

bool hosts_can_attribute(const struct cluster_events *e, uint32_t host_id, uint64_t since_ms)
{
    const struct watched_host *h = id_map_find(&e->hosts, host_id);
    return (h != NULL && h->left_ms >= since_ms) ||
           max_u64(e->blind_until_ms, e->minority_until_ms) < since_ms;
}

uint64_t hosts_left_ms(const struct cluster_events *e, uint32_t host_id, uint64_t failure_ms)
{
    const struct watched_host *h = id_map_find(&e->hosts, host_id);
    const uint64_t left_ms = h != NULL && h->left_ms >= failure_ms ? h->left_ms : last_contact_ms(e, host_id);
    const uint64_t margin_ms = consensus_usual_silence_ms(e->service->consensus, host_id) / 2;
    return left_ms > failure_ms && left_ms < failure_ms + margin_ms ? left_ms : failure_ms;
}

/* ---- this node's start ---- */

static bool is_return_of(const cluster_event *event, const void *host_id)
{
    return event->type == EVENT_TYPE(NODE_RETURNED) &&
           (event->node == 0 || event->node == *(const uint32_t *)host_id);
}

/* If no other node reports this node's return, none has outlasted its absence. The event then also names the
 * other hosts that have no return in the log. */
static void check_start(struct cluster_events *e)
{
    const struct service *s = e->service;
    const uint32_t self = events_self(e);
    const uint64_t now_ms = events_now_ms(e), uptime_ms = (env_now_ns(s->env) - s->started_ns) / NS_PER_MS;
    if (!view_is_loaded(s) || hosts_is_blind(e))
        e->loading_ms = now_ms;
    if (!e->has_unreported_start || now_ms - e->loading_ms < START_MS + hosts_rank(e, 0) * START_STEP_MS)
        return;
    e->has_unreported_start = false;
    const cluster_event *last = events_find_newest(e, is_return_of, &self);
    if (last != NULL && last->end_ms >= cluster_time_ms(s->cluster) - (int64_t)uptime_ms)
        return;
    struct event_draft *d = draft_create(e, EVENT_TYPE(NODE_RETURNED), 0, now_ms - uptime_ms);
    if (d == NULL)
        return;
    const struct watched_host *h;
    host_names_add(&d->sources, self);
    FOR_EACH_HOST (h, e)
        if (h->returned_ms == 0 && events_find_newest(e, is_return_of, &h->id) == NULL)
            host_names_add(&d->sources, h->id);
    draft_describe(d, "%s started with existing data", phrase_of_hosts(&d->sources).text);
}

/* ---- catching up ---- */

struct catch_up_count {
    const struct consensus *consensus;
    uint32_t host_id, replicas, behind;
};

static void count_replicas(void *data, const struct topic_meta *topic)
{
    struct catch_up_count *c = data;
    for (const struct partition_meta *p = topic->partitions; p < topic->partitions + topic->partition_count;
         p++) {
        bool has_replica = false, is_in_sync = false;
        for (unsigned i = 0; i < p->replica_count; i++) {
            if (host_of_node(p->replicas[i]) != c->host_id)
                continue;
            has_replica = true;
            is_in_sync |= consensus_in_sync(c->consensus, p->raft_group_id, p->replicas[i]);
        }
        c->replicas += has_replica;
        c->behind += has_replica && !is_in_sync;
    }
}

static void check_catch_up(struct cluster_events *e, struct watched_host *h)
{
    const struct service *s = e->service;
    const uint64_t now_ms = events_now_ms(e);
    struct catch_up_count count = {.consensus = s->consensus, .host_id = h->id};
    if (!sm_is(&h->machine, HOST_CATCHING_UP) || !view_is_loaded(s) || !rpc_peer_is_up(s->rpc, h->id))
        return;
    const uint64_t cost_ms = metadata_partition_count(view_metadata(s)) * CHECK_US_PER_PARTITION / 1000;
    if (now_ms - h->checked_ms < max_u64(POLL_MS + cost_ms, (now_ms - h->changed_ms) / CHECKS_PER_WAIT))
        return;
    h->checked_ms = now_ms;
    metadata_each_stored_topic(view_metadata(s), count_replicas, &count);
    if (count.behind > 0)
        return;

    struct event_draft *d =
        count.replicas > 0 ? draft_create(e, EVENT_TYPE(REPLICAS_CAUGHT_UP), h->id, h->changed_ms) : NULL;
    if (d != NULL) {
        d->event.count = count.replicas;
        d->event.duration_ms = now_ms - h->changed_ms;
        draft_describe(d, "node %" PRIu32 " caught up on its %s within %s", h->id,
                       phrase_of_count(count.replicas, "replica").text,
                       phrase_of_duration(d->event.duration_ms).text);
    }
    move(e, h, HOST_PRESENT);
}

/* ---- the RPC layer's events. The id of a host is that of its first core, so other cores are not found. ----
 */

static bool changes_presence(const cluster_event *event, const void *host_id)
{
    return event->node == *(const uint32_t *)host_id &&
           (event->type == EVENT_TYPE(NODE_LEFT) || event->type == EVENT_TYPE(NODE_RETURNED));
}

/* All nodes that saw the host leave may have restarted since, so the log decides whether it returns. */
static void add_host(struct cluster_events *e, uint32_t host_id)
{
    struct watched_host *h = memory_zalloc(sizeof(*h));
    const uint64_t now_ms = h->heard_ms = h->changed_ms = events_now_ms(e);
    h->id = host_id;
    sm_init(&h->machine, &host_type);
    id_map_add(&e->hosts, host_id, h);
    const cluster_event *last = events_find_newest(e, changes_presence, &host_id);
    if (last == NULL || last->type != EVENT_TYPE(NODE_LEFT) || !cluster_clock_trusted(e->service->cluster))
        return;
    const uint64_t absence_ms = (uint64_t)max_i64(0, cluster_time_ms(e->service->cluster) - last->time_ms);
    h->left_ms = now_ms - min_u64(now_ms, absence_ms);
    move(e, h, HOST_SILENT);
    come_back(e, h);
}

static void on_peer_restarted(void *data, uint32_t node_id)
{
    struct cluster_events *e = data;
    struct watched_host *h = id_map_find(&e->hosts, node_id);
    if (h != NULL && !sm_is(&h->machine, HOST_EXITED))
        leave(e, h, HOST_EXITED);
}

static void on_peer_changed(void *data, uint32_t node_id, bool is_up)
{
    struct cluster_events *e = data;
    struct watched_host *h = id_map_find(&e->hosts, node_id);
    if (h == NULL) {
        if (is_up && core_of_node(node_id) == 0)
            add_host(e, node_id);
        return;
    }
    if (!is_up) {
        h->heard_ms = max_u64(h->heard_ms, last_contact_ms(e, node_id));
    } else if (sm_is(&h->machine, HOST_EXITED)) {
        h->heard_ms = events_now_ms(e);
        come_back(e, h);
    } else {
        check_host(e, h); /* A silence lasts until the host's own connection to this node works too. */
    }
}

static void on_peer_silent(void *data, uint32_t node_id)
{
    struct cluster_events *e = data;
    struct watched_host *h = id_map_find(&e->hosts, node_id);
    if (h != NULL)
        check_host(e, h);
}

static void on_peer_removed(void *data, uint32_t node_id)
{
    struct cluster_events *e = data;
    free(id_map_find(&e->hosts, node_id));
    id_map_set(&e->hosts, node_id, NULL);
}

/* ---- life cycle ---- */

static void on_peer_dead(void *data, uint32_t node_id)
{
    struct cluster_events *e = data;
    /* The RPC layer also reports a retired node as dead, which may still run. */
    if (!metadata_node_is_retired(cluster_metadata(e->service->cluster), node_id))
        on_peer_restarted(e, node_id);
}

void hosts_start(struct cluster_events *e)
{
    e->ticked_ms = e->loading_ms = events_now_ms(e);
    e->observer = (struct rpc_observer){.data = e,
                                        .peer_restarted = on_peer_restarted,
                                        .peer_changed = on_peer_changed,
                                        .peer_dead = on_peer_dead,
                                        .peer_silent = on_peer_silent,
                                        .peer_removed = on_peer_removed};
    if (events_is_witness(e))
        rpc_add_observer(e->service->rpc, &e->observer);
}

void hosts_tick(struct cluster_events *e)
{
    struct watched_host *h;
    (void)hosts_is_blind(e);
    check_sight(e);
    check_start(e);
    e->ticked_ms = events_now_ms(e);
    FOR_EACH_HOST (h, e) {
        check_host(e, h);
        check_catch_up(e, h);
    }
}

void hosts_stop(struct cluster_events *e)
{
    struct watched_host *h;
    if (events_is_witness(e))
        rpc_remove_observer(&e->observer);
    env_timer_stop(e->service->env, &e->poll);
    FOR_EACH_HOST (h, e)
        free(h);
    id_map_close(&e->hosts);
}
