/* raft_io.send: converts libraft's messages to ours and passes them to the outbox.
 *
 * A send never fails and never calls back from inside the call. The outbox takes its own references to the
 * entries, so every send can be reported as complete as soon as libraft has returned. */
#include "node/consensus/libraft_instance.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include <stdlib.h>

/* libraft does not limit the size of an AppendEntries, so it is split into chunks. */
enum {
    CHUNK_BYTES = 1 << 20,
    PROBE_BYTES = 64 << 10,      /* Size of a chunk that may have to be sent repeatedly. */
    SMALL_CHUNK_BYTES = 1 << 10, /* Chunk size with which the simulator exercises the splitting. */
    CHUNK_ENTRIES = 4096,
};

/* ---- AppendEntries ---- */

/* Returns how many entries, starting at `from`, go into one chunk: at least one, if there are any. */
static unsigned chunk_length(const struct raft_append_entries *a, unsigned from, size_t max_bytes)
{
    size_t bytes = 0;
    unsigned n = 0;
    while (from + n < a->n_entries && n < CHUNK_ENTRIES) {
        bytes += entry_size(&a->entries[from + n]);
        if (n > 0 && bytes > max_bytes)
            break;
        n++;
    }
    return n;
}

/* Sends `n` entries as an AppendEntries of their own. Its commit index is capped at its last entry; otherwise
 * the follower could commit a suffix of its log that this leader has not verified. */
static int send_chunk(struct libraft *lr, struct message *message, const struct raft_append_entries *a,
                      unsigned from, unsigned n)
{
    uint64_t prev = a->prev_log_index + from;
    ASSERT(n == 0 || prev >= lr->stripped_index);
    struct log_entry *entries = message_encoder_scratch(&lr->consensus->encoder, n);
    if (from + n < a->n_entries)
        env_threshold_exceeded(lr->env, THRESHOLD_APPEND_CHUNK);
    for (unsigned i = 0; i < n; i++)
        entries[i] = entry_view(&a->entries[from + i], prev + 1 + i);
    message->append_entries = (struct append_entries){
        .prev_log_index = prev,
        .prev_log_term = from > 0 ? a->entries[from - 1].term : a->prev_log_term,
        .leader_commit = a->leader_commit < prev + n ? a->leader_commit : prev + n,
        .entries = entries,
        .n_entries = n,
    };
    return raft_outbox_send(lr->group, message);
}

static bool is_probing(const struct libraft *lr, uint32_t node_id)
{
    const struct raft_progress *progress = instance_progress(lr, node_id);
    return progress && progress->state == PROGRESS_PROBE;
}

/* Returns true if the probe may be resent now. The interval grows exponentially while the follower responds
 * but does not accept the probe. Such a follower is still writing the entries, or has dropped them
 * (guard_window). */
static bool is_probe_due(struct libraft *lr, uint32_t node_id, uint64_t first_index)
{
    enum { PAUSE_MAX_MS = 30000 };
    struct follower *f = followers_find(&lr->group->followers, node_id);
    uint64_t now_ms = env_now_ms(lr->env);
    /* A follower that runs ahead of its disk (libraft_quorum.c) uses the entries long before it accepts a
     * probe. */
    if (!f ||
        (lr->group->leader.pushes_commits && (consensus_disk_is_slow(lr->consensus, node_id) ||
                                              rpc_peer_status(lr->consensus->rpc, node_id).disk_is_full)))
        return true;
    struct follower_probe *p = &f->probe;
    if (p->first_index != first_index || !rpc_peer_is_up(lr->consensus->rpc, node_id))
        *p = (struct follower_probe){first_index, now_ms, now_ms};
    uint64_t pause_ms = p->last_sent_ms - p->first_sent_ms;
    if (f->last_response_ms >= p->last_sent_ms &&
        now_ms - p->last_sent_ms < (pause_ms < PAUSE_MAX_MS ? pause_ms : PAUSE_MAX_MS))
        return false;
    p->last_sent_ms = now_ms;
    return true;
}

/* Counts `n` entries as sent, and returns how many bytes may follow. */
static size_t account(const struct libraft *lr, uint32_t to, const struct raft_entry *entries, unsigned n)
{
    const struct follower *f = followers_find(&lr->group->followers, to);
    size_t bytes = 0;
    if (f == NULL || f->is_voter)
        return SIZE_MAX;
    for (unsigned i = 0; i < n; i++)
        bytes += entry_size(&entries[i]);
    return learner_rate_account(lr->consensus, lr->group->id, to, bytes);
}

/* Sends an AppendEntries in chunks. While libraft probes for the end of a follower's log, it resends all
 * remaining entries with each heartbeat. In that state only the first small chunk is sent; the rest follows
 * once the follower has accepted it. A learner's entries beyond its rate are reported as lost, so libraft
 * probes with them at the next heartbeat. */
static int send_append(struct libraft *lr, uint32_t to, const struct raft_append_entries *a)
{
    struct message message = {.type = MESSAGE_APPEND_ENTRIES, .peer = to, .term = a->term};
    struct log_entry prev;
    bool probes = is_probing(lr, to);
    if (probes && libraft_entry_at(lr, a->prev_log_index, &prev))
        message.prev_digest = contradiction_digest(&prev);
    size_t allowed = a->n_entries > 0 ? account(lr, to, NULL, 0) : SIZE_MAX;
    if (allowed == 0) {
        (void)send_chunk(lr, &message, a, 0, 0);
        return ERR_OVERLOADED;
    }
    if (probes && a->n_entries > 0 && !is_probe_due(lr, to, a->prev_log_index + 1))
        return send_chunk(lr, &message, a, 0, 0);
    size_t max_bytes =
        env_threshold(lr->env, THRESHOLD_APPEND_CHUNK, probes ? PROBE_BYTES : CHUNK_BYTES, SMALL_CHUNK_BYTES);
    unsigned from = 0;
    int rv;
    do {
        if (allowed == 0)
            return ERR_OVERLOADED;
        unsigned n = chunk_length(a, from, max_bytes < allowed ? max_bytes : allowed);
        rv = send_chunk(lr, &message, a, from, n);
        if (allowed != SIZE_MAX)
            allowed = account(lr, to, a->entries + from, n);
        from += n;
    } while (rv == 0 && from < a->n_entries && !probes);
    return rv;
}

/* ---- the other messages ---- */

static int send_append_result(struct libraft *lr, uint32_t to, struct raft_append_entries_result result)
{
    guard_backoff_hint(lr, &result);
    if (!guard_ack_cap(lr, &result))
        return 0;
    struct message message = {
        .type = MESSAGE_APPEND_ENTRIES_RESULT,
        .peer = to,
        .term = result.term,
        .append_entries_result = {.rejected = result.rejected, .last_log_index = result.last_log_index}};
    lr->responded_ms = raft_clock_ms(&lr->consensus->peers);
    raft_outbox_send(lr->group, &message);
    return 0;
}

void libraft_acknowledge(struct libraft *lr)
{
    const struct raft_append_entries_result result = {.term = lr->raft.current_term,
                                                      .last_log_index = lr->raft.last_stored};
    if (libraft_leader(lr) != 0)
        send_append_result(lr, libraft_leader(lr), result);
}

static int send_vote(struct libraft *lr, uint32_t to, const struct raft_request_vote *vote)
{
    struct message message = {.type = MESSAGE_REQUEST_VOTE,
                              .peer = to,
                              .term = vote->term,
                              .request_vote = {.candidate_id = (uint32_t)vote->candidate_id,
                                               .last_log_index = vote->last_log_index,
                                               .last_log_term = vote->last_log_term,
                                               .disrupt_leader = vote->disrupt_leader,
                                               .pre_vote = vote->pre_vote}};
    return raft_outbox_send(lr->group, &message);
}

static int send_vote_result(struct libraft *lr, uint32_t to, struct raft_request_vote_result result)
{
    guard_prevote_term(lr, &result);
    struct message message = {.type = MESSAGE_REQUEST_VOTE_RESULT,
                              .peer = to,
                              .term = result.term,
                              .request_vote_result = {.vote_granted = result.vote_granted,
                                                      .phase = (enum vote_phase)result.pre_vote}};
    return raft_outbox_send(lr->group, &message);
}

static int send_install(struct libraft *lr, uint32_t to, const struct raft_install_snapshot *s)
{
    struct message message = {.type = MESSAGE_INSTALL_SNAPSHOT,
                              .peer = to,
                              .term = s->term,
                              .install_snapshot = {.last_index = s->last_index,
                                                   .last_term = s->last_term,
                                                   .configuration_index = s->conf_index,
                                                   .configuration = configuration_encode(&s->conf),
                                                   .data = {NULL, s->data.base, s->data.len}}};
    large_snapshot_announce(lr->group, to, &message.install_snapshot);
    int rv = raft_outbox_send(lr->group, &message);
    slice_unref(&message.install_snapshot.configuration);
    return rv;
}

/* libraft sends no snapshot to a follower whose writes do not complete (full_follower.h). */
static void send_snapshot_if_full(struct libraft *lr, uint32_t to, uint64_t term)
{
    enum { INTERVAL_MS = 5000 };
    struct raft_group *g = lr->group;
    struct follower *f = followers_find(&g->followers, to);
    if (f == NULL || g->callbacks->remote_end == NULL || libraft_match_index(lr, to) >= lr->snapshot_index ||
        !rpc_peer_is_up(lr->consensus->rpc, to) || raft_peers_can_store(&lr->consensus->peers, to) ||
        env_now_ms(lr->env) < f->full_notice_ms)
        return;
    f->full_notice_ms = env_now_ms(lr->env) + INTERVAL_MS;
    struct raft_snapshot *s = snapshot_from_journal(lr);
    if (s == NULL)
        return;
    Flotilla__SnapshotRecord *record = flotilla__snapshot_record__unpack(NULL, s->bufs->len, s->bufs->base);
    if (g->callbacks->remote_end(record->state.data, record->state.len) > 0)
        (void)send_install(lr, to,
                           &(struct raft_install_snapshot){.term = term,
                                                           .last_index = s->index,
                                                           .last_term = s->term,
                                                           .conf = s->configuration,
                                                           .conf_index = s->configuration_index,
                                                           .data = *s->bufs});
    flotilla__snapshot_record__free_unpacked(record, NULL);
    snapshot_destroy(s);
}

static int send_timeout_now(struct libraft *lr, uint32_t to, const struct raft_timeout_now *t)
{
    struct message message = {
        .type = MESSAGE_TIMEOUT_NOW,
        .peer = to,
        .term = t->term,
        .timeout_now = {.last_log_index = t->last_log_index, .last_log_term = t->last_log_term}};
    return raft_outbox_send(lr->group, &message);
}

/* ---- raft_io.send ---- */

static int send_message(struct libraft *lr, const struct raft_message *m)
{
    if (m->server_id == 0 || m->server_id > UINT32_MAX)
        return 0; /* libraft uses id 0 when it responds to a leader that it no longer knows. */
    uint32_t to = (uint32_t)m->server_id;
    switch (m->type) {
    case RAFT_IO_APPEND_ENTRIES:
        send_snapshot_if_full(lr, to, m->append_entries.term);
        return send_append(lr, to, &m->append_entries);
    case RAFT_IO_APPEND_ENTRIES_RESULT:
        return send_append_result(lr, to, m->append_entries_result);
    case RAFT_IO_REQUEST_VOTE:
        return send_vote(lr, to, &m->request_vote);
    case RAFT_IO_REQUEST_VOTE_RESULT:
        return send_vote_result(lr, to, m->request_vote_result);
    case RAFT_IO_INSTALL_SNAPSHOT:
        return send_install(lr, to, &m->install_snapshot);
    default:
        ASSERT(m->type == RAFT_IO_TIMEOUT_NOW);
        return send_timeout_now(lr, to, &m->timeout_now);
    }
}

static void queue_completion(struct libraft *lr, struct raft_io_send *req, raft_io_send_cb cb, int status)
{
    if (!cb)
        return; /* TimeoutNow has no callback, and libraft may reuse its request. */
    if (lr->n_sends == lr->send_capacity) {
        lr->send_capacity = lr->send_capacity ? lr->send_capacity * 2 : 8;
        lr->sends = memory_realloc(lr->sends, lr->send_capacity * sizeof *lr->sends);
    }
    lr->sends[lr->n_sends++] = (struct send_done){req, cb, status};
}

int raft_io_send(struct raft_io *io, struct raft_io_send *req, const struct raft_message *message,
                 raft_io_send_cb cb)
{
    struct libraft *lr = io->impl;
    int status = send_message(lr, message);
    queue_completion(lr, req, cb, status == 0 ? 0 : RAFT_NOCONNECTION);
    return env_sabotaged(lr->env, SABOTAGE_SEND_FAILS) ? status : 0;
}

bool libraft_complete_sends(struct libraft *lr)
{
    if (lr->n_sends == 0)
        return false;
    unsigned n = lr->n_sends;
    struct send_done *sends = lr->sends;
    lr->sends = NULL; /* A callback may send again, which needs a new array. */
    lr->n_sends = lr->send_capacity = 0;
    for (unsigned i = 0; i < n; i++)
        sends[i].cb(sends[i].req, sends[i].status);
    if (lr->sends) {
        free(sends);
        return true;
    }
    lr->sends = sends; /* Reuse the array. */
    lr->send_capacity = n;
    return true;
}
