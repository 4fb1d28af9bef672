/* The lifecycle of a libraft instance, its accessors, and the operations that need no I/O adapter. */
#include "node/consensus/libraft_instance.h"
#include "node/consensus/libraft_entry_memory.h"
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

/* ---- lifecycle ---- */

struct libraft *libraft_create(struct raft_group *g)
{
    struct libraft *lr = memory_zalloc(sizeof *lr);
    lr->group = g;
    lr->consensus = g->consensus;
    lr->env = raft_group_env(g);
    list_init(&lr->appends);
    list_init(&lr->ahead);
    return lr;
}

void libraft_destroy(struct libraft *lr)
{
    free(lr->sends);
    free(lr->gets);
    free(lr);
}

/* libraft counts the references to its entries in a hash table, which it creates with 256 slots (8 KiB)
 * unless one exists. An idle replica needs about three. libraft doubles the table on a collision, and frees
 * it. */
static void create_reference_table(struct raft_log *log)
{
    enum { FIRST_SLOTS = 8 };
    ASSERT(log->refs == NULL);
    log->refs = raft_calloc(FIRST_SLOTS, sizeof *log->refs);
    log->refs_size = FIRST_SLOTS;
}

void libraft_init(struct libraft *lr)
{
    const struct consensus_options *o = &lr->consensus->options;
    char address[16];
    snprintf(address, sizeof address, "%u", o->node_id);
    raft_io_init(lr);
    fsm_init(lr);
    int rv = raft_init(&lr->raft, &lr->io, &lr->fsm, o->node_id, address);
    ASSERT(rv == 0);
    create_reference_table(&lr->raft.log);
    raft_set_heartbeat_timeout(&lr->raft, (unsigned)o->heartbeat_ms);
    raft_set_election_timeout(&lr->raft, (unsigned)o->election_timeout_ms);
    raft_set_install_snapshot_timeout(&lr->raft, 1000);
    raft_set_snapshot_threshold(&lr->raft, UINT_MAX); /* libraft_fsm.c counts bytes instead of entries. */
    raft_set_snapshot_trailing(&lr->raft, 1);
    raft_set_pre_vote(&lr->raft, true);
    lr->applied_bytes = 0;
    lr->applied_offset = 0;
    lr->swept_index = lr->old_index = lr->stripped_index = 0;
    lr->match = 0;
    lr->match_term = 0;
}

int libraft_start(struct libraft *lr)
{
    int rv = raft_start(&lr->raft);
    lr->raft.id = lr->consensus->options.node_id; /* See guard_single_voter. */
    switch (rv) {
    case 0:
        load_finish(lr);
        guard_configuration_started(lr);
        entry_memory_note_started(lr);
        return 0;
    case RAFT_CORRUPT:
    case RAFT_MALFORMED:
        return ERR_CORRUPT;
    case RAFT_IOERR:
        return ERR_IO;
    default:
        return ERR_UNKNOWN;
    }
}

static void on_closed(struct raft *raft)
{
    (void)raft;
}

void libraft_close(struct libraft *lr)
{
    entry_memory_set(lr, 0);
    raft_close(&lr->raft, on_closed); /* This is synchronous, because our raft_io.close is. */
}

const char *libraft_error(const struct libraft *lr)
{
    return lr->raft.errmsg;
}

/* ---- Raft state ---- */

enum libraft_state libraft_state(const struct libraft *lr)
{
    switch (lr->raft.state) {
    case RAFT_FOLLOWER:
        return LIBRAFT_FOLLOWER;
    case RAFT_CANDIDATE:
        return LIBRAFT_CANDIDATE;
    case RAFT_LEADER:
        return LIBRAFT_LEADER;
    default:
        return LIBRAFT_UNAVAILABLE;
    }
}

bool libraft_is_pre_voting(const struct libraft *lr)
{
    return lr->raft.state == RAFT_CANDIDATE && lr->raft.candidate_state.in_pre_vote;
}

uint64_t libraft_term(const struct libraft *lr)
{
    return lr->raft.current_term;
}

uint32_t libraft_voted_for(const struct libraft *lr)
{
    return (uint32_t)lr->raft.voted_for;
}

uint32_t libraft_leader(const struct libraft *lr)
{
    if (lr->raft.state == RAFT_LEADER)
        return (uint32_t)lr->raft.id;
    return lr->raft.state == RAFT_FOLLOWER ? (uint32_t)lr->raft.follower_state.current_leader.id : 0;
}

/* ---- the log ---- */

uint64_t libraft_compacted_index(const struct libraft *lr)
{
    return lr->raft.log.offset;
}

uint64_t libraft_snapshot_index(const struct libraft *lr)
{
    return lr->raft.log.snapshot.last_index;
}

uint64_t libraft_snapshot_term(const struct libraft *lr)
{
    return lr->raft.log.snapshot.last_term;
}

uint64_t libraft_applied_index(const struct libraft *lr)
{
    return lr->raft.last_applied;
}

uint64_t libraft_commit_index(const struct libraft *lr)
{
    return lr->raft.commit_index;
}

uint64_t libraft_last_index(const struct libraft *lr)
{
    return raft_last_index((struct raft *)&lr->raft);
}

uint64_t libraft_stored_index(const struct libraft *lr)
{
    return lr->stored_index;
}

uint64_t libraft_restored_index(const struct libraft *lr)
{
    return lr->restored_index;
}

const struct raft_entry *instance_entry(const struct libraft *lr, uint64_t index)
{
    const struct raft_log *ring = &lr->raft.log;
    size_t n = ring->front <= ring->back ? ring->back - ring->front : ring->size - ring->front + ring->back;
    if (index <= ring->offset || index > ring->offset + n)
        return NULL;
    return &ring->entries[(ring->front + (size_t)(index - 1 - ring->offset)) % ring->size];
}

uint64_t libraft_term_at(const struct libraft *lr, uint64_t index)
{
    if (index != 0 && index == lr->raft.log.snapshot.last_index)
        return lr->raft.log.snapshot.last_term;
    const struct raft_entry *entry = instance_entry(lr, index);
    return entry ? entry->term : 0;
}

bool libraft_entry_at(const struct libraft *lr, uint64_t index, struct log_entry *entry)
{
    const struct raft_entry *found = instance_entry(lr, index);
    if (found)
        *entry = entry_view(found, index);
    return found != NULL;
}

/* ---- timers ---- */

void libraft_tick(struct libraft *lr)
{
    if (guard_tick_gate(lr))
        return;
    guard_prevote_retry(lr);
    lr->tick(&lr->io);
}

unsigned libraft_election_timeout_ms(const struct libraft *lr)
{
    if (lr->raft.state == RAFT_CANDIDATE)
        return lr->raft.candidate_state.randomized_election_timeout;
    ASSERT(lr->raft.state == RAFT_FOLLOWER); /* The per-role states share a union. */
    return lr->raft.follower_state.randomized_election_timeout;
}

void libraft_set_election_timeout(struct libraft *lr, unsigned timeout_ms)
{
    ASSERT(lr->raft.state == RAFT_FOLLOWER || lr->raft.state == RAFT_CANDIDATE);
    if (lr->raft.state == RAFT_CANDIDATE)
        lr->raft.candidate_state.randomized_election_timeout = timeout_ms;
    else
        lr->raft.follower_state.randomized_election_timeout = timeout_ms;
}

uint64_t libraft_election_deadline_ms(const struct libraft *lr)
{
    return lr->raft.election_timer_start + libraft_election_timeout_ms(lr);
}

void libraft_set_election_timer(struct libraft *lr, uint64_t start_ms)
{
    lr->raft.election_timer_start = start_ms;
}

void libraft_expire_leader(struct libraft *lr)
{
    if (lr->raft.state == RAFT_FOLLOWER &&
        raft_clock_ms(&lr->consensus->peers) >= libraft_election_deadline_ms(lr))
        lr->raft.follower_state.current_leader.id = 0;
}

/* ---- leader: appending ---- */

/* libraft calls this when the first entry of the request is applied, so it is useless as an acknowledgement.
 * Proposals complete by the applied index instead. */
static void on_applied(struct raft_apply *req, int status, void *result)
{
    (void)status;
    (void)result;
    free(req);
}

void libraft_append(struct libraft *lr, unsigned count, struct slice (*next)(struct raft_group *g))
{
    struct raft_buffer *bufs = memory_alloc(count * sizeof *bufs);
    struct raft_apply *req = memory_zalloc(sizeof *req);
    for (unsigned i = 0; i < count; i++)
        bufs[i] = (struct raft_buffer){heap_entry_create(next(lr->group)), sizeof(struct slice)};
    int rv = raft_apply(&lr->raft, req, bufs, count, on_applied);
    free(bufs);
    ASSERT(rv == 0);
}

struct barrier {
    struct raft_barrier req;
    struct raft_group *group;
    void (*applied)(struct raft_group *g, uint64_t index);
};

static void on_barrier(struct raft_barrier *req, int status)
{
    struct barrier *barrier = container_of(req, struct barrier, req);
    if (status == 0 && barrier->applied)
        barrier->applied(barrier->group, req->index);
    free(barrier);
}

bool libraft_append_barrier(struct libraft *lr, void (*applied)(struct raft_group *g, uint64_t index))
{
    struct barrier *barrier = memory_zalloc(sizeof *barrier);
    barrier->group = lr->group;
    barrier->applied = applied;
    if (raft_barrier(&lr->raft, &barrier->req, on_barrier) == 0)
        return true;
    free(barrier);
    return false;
}

/* ---- leader: transfer ---- */

static void on_transfer(struct raft_transfer *req)
{
    struct libraft *lr = container_of(req, struct libraft, transfer_req);
    lr->transfer_ended(lr->group);
}

bool libraft_transfer(struct libraft *lr, uint32_t node_id, void (*ended)(struct raft_group *g))
{
    lr->transfer_ended = ended;
    return raft_transfer(&lr->raft, &lr->transfer_req, node_id, on_transfer) == 0;
}

bool libraft_is_transferring(const struct libraft *lr)
{
    return lr->raft.transfer != NULL;
}

/* ---- leader: replication progress ---- */

struct raft_progress *instance_progress(const struct libraft *lr, uint64_t node_id)
{
    if (!raft_group_leads(lr->group) || !lr->raft.leader_state.progress)
        return NULL;
    for (unsigned i = 0; i < lr->raft.configuration.n; i++)
        if (lr->raft.configuration.servers[i].id == node_id)
            return &lr->raft.leader_state.progress[i];
    return NULL;
}

uint64_t libraft_match_index(const struct libraft *lr, uint32_t node_id)
{
    const struct raft_progress *progress = instance_progress(lr, node_id);
    return progress ? progress->match_index : 0;
}

void libraft_expedite_heartbeat(struct libraft *lr, uint32_t node_id)
{
    struct raft_progress *progress = instance_progress(lr, node_id);
    if (progress)
        progress->last_send = 0;
}

void libraft_restart_quorum_check(struct libraft *lr)
{
    ASSERT(lr->raft.state == RAFT_LEADER);
    lr->raft.election_timer_start = raft_clock_ms(&lr->consensus->peers);
    for (unsigned i = 0; lr->raft.leader_state.progress && i < lr->raft.configuration.n; i++)
        lr->raft.leader_state.progress[i].recent_recv = false;
}

void libraft_step_down(struct libraft *lr)
{
    libraft_restart_quorum_check(lr);
    lr->raft.election_timer_start -= lr->raft.election_timeout;
    libraft_tick(lr);
}

bool libraft_reset_progress(struct libraft *lr, uint32_t node_id)
{
    struct raft_progress *progress = instance_progress(lr, node_id);
    if (progress)
        *progress = (struct raft_progress){.next_index = libraft_last_index(lr) + 1,
                                           .recent_recv = progress->recent_recv};
    return progress != NULL;
}

uint64_t libraft_idle_leader_deadline_ms(const struct libraft *lr, uint64_t interval_ms)
{
    const struct raft *r = &lr->raft;
    uint64_t last = libraft_last_index(lr);
    /* Time of the next quorum check. */
    uint64_t deadline_ms = r->election_timer_start + r->election_timeout;
    if (r->transfer || r->leader_state.change || r->leader_state.promotee_id != 0)
        return 0;
    for (unsigned i = 0; i < r->configuration.n; i++) {
        const struct raft_progress *progress = &r->leader_state.progress[i];
        if (r->configuration.servers[i].id == r->id)
            continue;
        if (progress->state != PROGRESS_PIPELINE || progress->match_index != last)
            return 0;
        if (progress->last_send + interval_ms < deadline_ms)
            deadline_ms = progress->last_send + interval_ms;
    }
    return deadline_ms;
}
