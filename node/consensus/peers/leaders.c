/* Keeps the table of leaders, and sends and receives the announcements. */
#include "node/consensus/peers/leaders.h"
#include "node/consensus/peers/raft_peers.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

enum { LEADERS_PER_FRAME = 4096 };

/* Returns the interval at which leaders repeat their announcements. It grows with the table, so the traffic
 * of an idle cluster does not. All nodes have nearly the same table, and so agree on the interval. */
static uint64_t repeat_interval_ms(const struct raft_peers *peers)
{
    enum { INTERVAL_MIN_MS = 5000, MS_PER_GROUP = 20 };
    uint64_t scaled_ms = (uint64_t)HASH_COUNT(peers->leaders.table) * MS_PER_GROUP;
    return scaled_ms > INTERVAL_MIN_MS ? scaled_ms : INTERVAL_MIN_MS;
}

static struct leadership *find(const struct raft_peers *peers, uint64_t raft_group_id)
{
    return id_map_find(&peers->leaders.by_id, raft_group_id);
}

static struct leadership *leadership_of(struct raft_peers *peers, uint64_t raft_group_id)
{
    struct leadership *l = find(peers, raft_group_id);
    if (l)
        return l;
    l = memory_zalloc(sizeof *l);
    l->raft_group_id = raft_group_id;
    list_init(&l->changed);
    HASH_ADD(hh, peers->leaders.table, raft_group_id, sizeof l->raft_group_id, l);
    id_map_add(&peers->leaders.by_id, raft_group_id, l);
    return l;
}

static bool is_current(const struct raft_peers *peers, const struct leadership *l)
{
    return l != NULL && env_now_ms(peers->options.env) - l->confirmed_ms < 2 * repeat_interval_ms(peers);
}

void leaders_set(struct raft_peers *peers, uint64_t raft_group_id, uint32_t node_id, uint64_t term)
{
    struct leadership *l = leadership_of(peers, raft_group_id);
    if (term < l->term && is_current(peers, l))
        return;
    l->confirmed_ms = env_now_ms(peers->options.env);
    if (term == l->term && node_id == l->node_id)
        return;
    l->term = term;
    l->node_id = node_id;
    peers->options.leader_changed(peers, raft_group_id, node_id, term);
}

uint32_t leaders_get(const struct raft_peers *peers, uint64_t raft_group_id, uint64_t *term)
{
    const struct leadership *l = find(peers, raft_group_id);
    if (term)
        *term = l ? l->term : 0;
    return l ? l->node_id : 0;
}

bool leaders_lists_in_sync(const struct raft_peers *peers, uint64_t raft_group_id, uint32_t node_id)
{
    const struct leadership *l = find(peers, raft_group_id);
    for (uint32_t i = 0; l && i < l->in_sync_count; i++)
        if (l->in_sync[i] == node_id)
            return true;
    return false;
}

/* Records an announcement. Returns its table entry, or NULL if the announcement is outdated. */
static struct leadership *record(struct raft_peers *peers, uint64_t raft_group_id, uint32_t node_id,
                                 uint64_t term, const uint32_t *in_sync, size_t count)
{
    leaders_set(peers, raft_group_id, node_id, term);
    struct leadership *l = leadership_of(peers, raft_group_id);
    if (l->term != term || l->node_id != node_id)
        return NULL;
    if (count > 0) {
        l->in_sync_count = count < IN_SYNC_MAX ? (uint32_t)count : IN_SYNC_MAX;
        memcpy(l->in_sync, in_sync, l->in_sync_count * sizeof *in_sync);
    }
    return l;
}

static void add_info(Flotilla__LeaderInfo *info, struct leadership *l)
{
    flotilla__leader_info__init(info);
    info->raft_group_id = l->raft_group_id;
    info->term = l->term;
    info->node_id = l->node_id;
    info->in_sync = l->in_sync;
    info->n_in_sync = l->node_id != 0 ? l->in_sync_count : 0;
}

enum { ALL_PEERS = 0 };

struct leaders_frame {
    Flotilla__PeerLeaders message;
    Flotilla__LeaderInfo infos[LEADERS_PER_FRAME];
    Flotilla__LeaderInfo *pointers[LEADERS_PER_FRAME];
};

/* Sends the announcements to node `to`, or to ALL_PEERS. They are repeated only rarely, so a full
 * queue must not drop them. A peer whose link is down receives all of them when it comes up. */
static void frame_send(struct raft_peers *peers, struct leaders_frame *f, uint32_t to)
{
    const struct rpc_message message = {
        .type = FRAME_PEER_LEADERS, .ignores_queue_limit = true, .body.header = &f->message.base};
    f->message.leaders = f->pointers;
    if (to == ALL_PEERS)
        rpc_broadcast(peers->options.rpc, &message);
    else
        rpc_send(peers->options.rpc, to, &message);
    f->message.n_leaders = 0;
}

static void frame_add(struct raft_peers *peers, struct leaders_frame *f, struct leadership *l, uint32_t to)
{
    size_t i = f->message.n_leaders++;
    add_info(&f->infos[i], l);
    f->pointers[i] = &f->infos[i];
    if (f->message.n_leaders == LEADERS_PER_FRAME)
        frame_send(peers, f, to);
}

static void on_announce(struct env_task *task)
{
    struct raft_peers *peers = container_of(task, struct raft_peers, leaders.announce);
    struct leaders_frame *f = memory_alloc(sizeof *f);
    flotilla__peer_leaders__init(&f->message);
    while (!list_empty(&peers->leaders.changed)) {
        struct leadership *l = LIST_ITEM(list_first(&peers->leaders.changed), struct leadership, changed);
        list_remove(&l->changed);
        /* If another node has become the leader, that node sends the announcement. */
        if (l->node_id == 0 || l->node_id == peers->options.node_id)
            frame_add(peers, f, l, ALL_PEERS);
    }
    if (f->message.n_leaders > 0)
        frame_send(peers, f, ALL_PEERS);
    free(f);
}

static void publish(struct raft_peers *peers, struct leadership *l)
{
    if (!l)
        return;
    list_remove(&l->changed);
    list_push(&peers->leaders.changed, &l->changed);
    env_defer(peers->options.env, &peers->leaders.announce, on_announce);
}

void leaders_announce(struct raft_peers *peers, uint64_t raft_group_id, uint64_t term,
                      const uint32_t *in_sync, size_t in_sync_count)
{
    publish(peers, record(peers, raft_group_id, peers->options.node_id, term, in_sync, in_sync_count));
}

void leaders_resign(struct raft_peers *peers, uint64_t raft_group_id, uint64_t term)
{
    publish(peers, record(peers, raft_group_id, 0, term, NULL, 0));
}

bool leaders_begin_repetition(struct raft_peers *peers)
{
    uint64_t now_ms = env_now_ms(peers->options.env);
    if (now_ms - peers->leaders.announced_all_ms < repeat_interval_ms(peers))
        return false;

    peers->leaders.announced_all_ms = now_ms;
    return true;
}

void leaders_send_all(struct raft_peers *peers, uint32_t node_id)
{
    struct leaders_frame *f = memory_alloc(sizeof *f);
    flotilla__peer_leaders__init(&f->message);
    struct leadership *l, *next;
    HASH_ITER (hh, peers->leaders.table, l, next) {
        if (l->node_id == peers->options.node_id)
            frame_add(peers, f, l, node_id);
    }
    if (f->message.n_leaders > 0)
        frame_send(peers, f, node_id);
    free(f);
}

static const char *check_info(const struct raft_peers *peers, uint32_t from, const Flotilla__LeaderInfo *info)
{
    const struct leadership *known = find(peers, info->raft_group_id);
    if (info->node_id != from && info->node_id != 0)
        return "announced leader is not the sender";
    if (info->n_in_sync > IN_SYNC_MAX)
        return "too many in-sync replicas announced";
    if (info->term == 0 || info->term > MESSAGE_TERM_MAX)
        return "announced term out of range";
    if (is_current(peers, known) && message_term_jumps(known->term, info->term))
        return "announced term is too far ahead";
    return NULL;
}

void leaders_receive(struct raft_peers *peers, uint32_t from, const Flotilla__PeerLeaders *leaders)
{
    for (size_t i = 0; i < leaders->n_leaders; i++) {
        const Flotilla__LeaderInfo *info = leaders->leaders[i];
        if (HASH_COUNT(peers->leaders.table) >= LEADERS_MAX && !find(peers, info->raft_group_id))
            continue;
        const char *reason = check_info(peers, from, info);
        if (reason)
            raft_peers_reject(peers, from, NULL, reason);
        else
            record(peers, info->raft_group_id, info->node_id, info->term, info->in_sync, info->n_in_sync);
    }
}

void leaders_clear_node(struct raft_peers *peers, uint32_t node_id)
{
    struct leadership *l, *next;
    HASH_ITER (hh, peers->leaders.table, l, next) {
        if (l->node_id == node_id)
            leaders_set(peers, l->raft_group_id, 0, l->term);
    }
}

static void drop(struct raft_peers *peers, struct leadership *l)
{
    list_remove(&l->changed);
    HASH_DEL(peers->leaders.table, l);
    id_map_remove(&peers->leaders.by_id, l->raft_group_id);
    free(l);
}

void leaders_evict(struct raft_peers *peers, bool (*is_deleted)(const void *data, uint64_t raft_group_id),
                   const void *data)
{
    struct leadership *l, *next;
    HASH_ITER (hh, peers->leaders.table, l, next) {
        if (is_deleted(data, l->raft_group_id))
            drop(peers, l);
    }
}

void leaders_close(struct raft_peers *peers)
{
    struct leadership *l, *next;
    env_task_stop(peers->options.env, &peers->leaders.announce);
    HASH_ITER (hh, peers->leaders.table, l, next)
        drop(peers, l);
    id_map_close(&peers->leaders.by_id);
}
