/* The core's network. A send never fails and never calls back from inside; its entries are kept alive by
 * references, so that the core hears of completion as soon as its call is over. */
#include "node/consensus/raft_group_internal.h"
#include "node/consensus/wire/heartbeat.h"
#include "node/env/limits.h"
#include "node/env/sabotage.h"
#include <stdlib.h>
#include <string.h>

enum {
    PIECE_BYTES = 1 << 20,  /* of entries in one AppendEntries */
    PROBE_BYTES = 64 << 10, /* likewise, while it may be sent again and again */
    SMALL_PIECE_BYTES = 1 << 10,
    PIECE_ENTRIES = 4096,
    MAX_HELD_FRAMES = 1024,
};

/* ---- frames ---- */

static int hold_frame(struct raft_group *g, uint32_t to, const struct message_encoder *e)
{
    size_t header_size = flotilla__raft_message__get_packed_size(&e->header);
    size_t payload_bytes = e->n_payload * sizeof e->payload[0];
    struct held_frame *f = memory_alloc(sizeof *f + payload_bytes);
    f->to = to;
    f->header_size = header_size;
    f->header = memory_alloc(header_size + 1);
    flotilla__raft_message__pack(&e->header, f->header);
    f->n_payload = e->n_payload;
    if (payload_bytes > 0)
        memcpy(f->payload, e->payload, payload_bytes);
    queue_push(&g->outbox, &f->node);
    g->outbox_count++;
    raft_group_wait_journal(g);
    return 0;
}

static void drop_payload(struct slice *payload, unsigned n)
{
    for (unsigned i = 0; i < n; i++)
        slice_unref(&payload[i]);
}

static int count_dropped(struct consensus *c, int status)
{
    c->counts.messages_dropped += status != 0;
    return status;
}

static int send_beat(struct consensus *c, uint32_t to, const struct message *message)
{
    unsigned char beat[BEAT_MAX_SIZE];
    return count_dropped(c, rpc_send_batched(c->rpc, to, FRAME_PEER_BEATS, beat, beat_encode(message, beat)));
}

static int send_frame(struct consensus *c, uint32_t to, struct rpc_body body)
{
    const struct rpc_message message = {.type = FRAME_PEER_RAFT, .body = body};
    return count_dropped(c, rpc_send(c->rpc, to, &message));
}

/* Hands the message to the link, or holds it until the hard state is durable. */
static int send_or_hold(struct raft_group *g, const struct message *message)
{
    struct message_encoder *e = &g->consensus->encoder;
    uint32_t to = (uint32_t)message->m.server_id;
    bool hold = !queue_empty(&g->outbox) || guard_hold_until_durable(g);
    if (!rpc_peer_is_up(g->consensus->rpc, to) || (hold && g->outbox_count >= MAX_HELD_FRAMES)) {
        g->consensus->counts.messages_dropped++;
        return ERR_CLOSED;
    }
    g->consensus->counts.messages_sent++;
    if (!hold && beat_is(message))
        return send_beat(g->consensus, to, message);
    message_encode(e, message);
    if (hold)
        return hold_frame(g, to, e);
    const struct rpc_body body = {
        .header = &e->header.base, .payload = e->payload, .payload_count = e->n_payload};
    return send_frame(g->consensus, to, body);
}

void outbox_flush(struct raft_group *g)
{
    while (!queue_empty(&g->outbox) && !guard_hold_until_durable(g)) {
        struct held_frame *f = QUEUE_ENTRY(queue_first(&g->outbox), struct held_frame, node);
        const struct rpc_body body = {.packed_header = f->header,
                                      .packed_header_size = f->header_size,
                                      .payload = f->payload,
                                      .payload_count = f->n_payload};
        queue_remove(&f->node);
        g->outbox_count--;
        send_frame(g->consensus, f->to, body);
        free(f->header);
        free(f);
    }
}

void outbox_clear(struct raft_group *g)
{
    while (!queue_empty(&g->outbox)) {
        struct held_frame *f = QUEUE_ENTRY(queue_first(&g->outbox), struct held_frame, node);
        queue_remove(&f->node);
        drop_payload(f->payload, f->n_payload);
        free(f->header);
        free(f);
    }
    g->outbox_count = 0;
}

void outbox_send(struct raft_group *g, const struct message *message)
{
    send_or_hold(g, message);
}

/* ---- AppendEntries ---- */

/* How many of the entries from `from` on go into one piece: at least one. */
static unsigned piece_size(const struct raft_append_entries *a, unsigned from, size_t most)
{
    size_t bytes = 0;
    unsigned n = 0;
    while (from + n < a->n_entries && n < PIECE_ENTRIES) {
        bytes += entry_size(&a->entries[from + n]);
        if (n > 0 && bytes > most)
            break;
        n++;
    }
    return n;
}

/* A piece is a valid AppendEntries of its own. Its commit index is capped by what it proves: otherwise a
 * follower might commit a suffix that nobody has verified. */
static int send_piece(struct raft_group *g, const struct message *whole, unsigned from, unsigned n)
{
    struct message piece = *whole;
    struct raft_append_entries *a = &piece.m.append_entries;
    if (from + n < a->n_entries)
        env_bound_passed(raft_group_env(g), BOUND_APPEND_PIECE);
    if (from > 0) {
        a->prev_log_term = a->entries[from - 1].term;
        a->prev_log_index += from;
        a->entries += from;
    }
    a->n_entries = n;
    if (a->leader_commit > a->prev_log_index + n)
        a->leader_commit = a->prev_log_index + n;
    return send_or_hold(g, &piece);
}

/* While probing, the core resends its whole tail each heartbeat and advances nothing: one small piece is
 * enough. Once the follower has taken it, it is sent the rest. */
static bool is_probing(struct raft_group *g, uint64_t node_id)
{
    const struct raft_progress *progress = raft_group_progress(g, node_id);
    return progress && progress->state == PROGRESS_PROBE;
}

/* A follower that answers, and does not take the piece, has no room for it (guard_window), or is writing it
 * already. As long as this has gone on, so long it is left alone before it gets the same again. */
static bool is_probe_due(struct raft_group *g, uint64_t node_id, uint64_t first)
{
    enum { PAUSE_MAX_MS = 30000 };
    int position = raft_group_replica_position(g, (uint32_t)node_id);
    uint64_t now_ms = env_now_ms(raft_group_env(g));
    if (position < 0)
        return true;
    struct probe *p = &g->probes[position];
    if (p->first != first || !rpc_peer_is_up(g->consensus->rpc, (uint32_t)node_id))
        *p = (struct probe){first, now_ms, now_ms};
    uint64_t pause_ms = p->sent_ms - p->since_ms;
    if (g->heard_ms[position] >= p->sent_ms &&
        now_ms - p->sent_ms < (pause_ms < PAUSE_MAX_MS ? pause_ms : PAUSE_MAX_MS))
        return false;
    p->sent_ms = now_ms;
    return true;
}

static int send_append(struct raft_group *g, struct message *message)
{
    const struct raft_append_entries *a = &message->m.append_entries;
    bool probes = is_probing(g, message->m.server_id);
    if (probes)
        message->prev_digest = contradiction_digest(group_entry(g, a->prev_log_index));
    if (probes && a->n_entries > 0 && !is_probe_due(g, message->m.server_id, a->prev_log_index + 1))
        return send_piece(g, message, 0, 0);
    size_t most = env_bound(raft_group_env(g), BOUND_APPEND_PIECE, probes ? PROBE_BYTES : PIECE_BYTES,
                            SMALL_PIECE_BYTES);
    unsigned from = 0;
    int rv;
    do {
        unsigned n = piece_size(a, from, most);
        rv = send_piece(g, message, from, n);
        from += n;
    } while (rv == 0 && from < a->n_entries && !probes);
    return rv;
}

/* ---- raft_io.send ---- */

static void note_completion(struct raft_group *g, struct raft_io_send *req, raft_io_send_cb cb, int status)
{
    if (!cb)
        return; /* TimeoutNow: the core does not want to know, and its request may be gone */
    if (g->n_sends == g->send_capacity) {
        g->send_capacity = g->send_capacity ? g->send_capacity * 2 : 8;
        g->sends = memory_realloc(g->sends, g->send_capacity * sizeof *g->sends);
    }
    g->sends[g->n_sends++] = (struct send_done){req, cb, status};
}

static int send_result(struct raft_group *g, struct message *message)
{
    struct raft_append_entries_result *result = &message->m.append_entries_result;
    guard_backoff_hint(g, result);
    if (guard_ack_cap(g, result))
        outbox_send(g, message);
    return 0;
}

/* No peer would take it, and each would close the link on which it came. To the core it is as good as lost on
 * the way, and is tried again after a while, not at once. */
static int refuse_large_state(struct raft_group *g, const struct message *message)
{
    struct consensus *c = g->consensus;
    LOG_LIMITED(&c->refusals, env_now_ms(raft_group_env(g)), g->name, c->options.logger, LOG_ERROR,
                "a partition's state is too large to be sent to a replica that is behind",
                "group=%s peer=%u bytes=%zu most=%d", g->name, (unsigned)message->m.server_id,
                message->m.install_snapshot.data.len, MESSAGE_SNAPSHOT_MAX_BYTES);
    return 0;
}

static int send_message(struct raft_group *g, struct message *message)
{
    if (message->m.server_id == 0 || message->m.server_id > UINT32_MAX)
        return 0; /* the core answers a leader that it does not know any more */
    switch (message->m.type) {
    case RAFT_IO_APPEND_ENTRIES:
        return send_append(g, message);
    case RAFT_IO_APPEND_ENTRIES_RESULT:
        return send_result(g, message);
    case RAFT_IO_REQUEST_VOTE_RESULT:
        guard_prevote_term(g, &message->m.request_vote_result);
        break;
    case RAFT_IO_INSTALL_SNAPSHOT:
        if (message->m.install_snapshot.data.len > MESSAGE_SNAPSHOT_MAX_BYTES)
            return refuse_large_state(g, message);
        break;
    default:
        break;
    }
    return send_or_hold(g, message);
}

int raft_io_send(struct raft_io *io, struct raft_io_send *req, const struct raft_message *m,
                 raft_io_send_cb cb)
{
    struct raft_group *g = io->impl;
    /* What a leader knows before an entry of its own term is committed may be less than what is. */
    struct message message = {.raft_group_id = g->id,
                              .m = *m,
                              .commit = g->ready ? g->raft.commit_index : 0,
                              .founding = newcomer_is_founder(g, m->server_id),
                              .forced = survey_forces(g),
                              .incarnation = newcomer_incarnation(g, m)};
    int status = send_message(g, &message);
    note_completion(g, req, cb, status == 0 ? 0 : RAFT_NOCONNECTION);
    return env_sabotaged(raft_group_env(g), SABOTAGE_SEND_FAILS) ? status : 0;
}

bool outbox_complete_sends(struct raft_group *g)
{
    if (g->n_sends == 0)
        return false;
    unsigned n = g->n_sends;
    struct send_done *sends = g->sends;
    g->sends = NULL;
    g->n_sends = g->send_capacity = 0;
    for (unsigned i = 0; i < n; i++)
        sends[i].cb(sends[i].req, sends[i].status);
    if (g->sends) {
        free(sends);
        return true;
    }
    g->sends = sends; /* keep the memory */
    g->send_capacity = n;
    return true;
}
