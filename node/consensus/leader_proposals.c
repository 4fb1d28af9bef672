/* Admission, batching and completion of a leader's proposals. */
#include "node/consensus/leader_proposals.h"
#include "node/consensus/image.h"
#include "node/consensus/libraft_prefetch.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/rpc/cluster_level.h"

enum { MAX_PER_APPEND = 4096 };

void proposals_init(struct proposals *proposals)
{
    list_init(&proposals->batched);
    list_init(&proposals->unstored);
    list_init(&proposals->stored);
    append_ticket_init(&proposals->ticket);
}

static struct proposal *first_of(const struct list *queue)
{
    return LIST_ITEM(list_first(queue), struct proposal, node);
}

static void finish(struct raft_group *g, struct proposal *p, int status)
{
    ASSERT(g->proposals.inflight_bytes >= p->size);
    list_remove(&p->node);
    g->proposals.inflight_bytes -= p->size;
    p->cb(p, status);
}

/* Proposals are rejected during a leadership transfer, and while a message with a newer term waits for the
 * disk (guard G3). */
static bool may_accept(const struct raft_group *g)
{
    return raft_group_leads(g) && g->leader.is_ready && !libraft_is_transferring(g->libraft) &&
           !raft_group_is_interrupted(g);
}

static bool may_append(const struct raft_group *g)
{
    return may_accept(g) && !change_holds_proposals(&g->change) && !consensus_is_holding(g->consensus);
}

static void fail_batched(struct raft_group *g)
{
    struct list failed;
    list_move(&g->proposals.batched, &failed);
    g->proposals.batched_count = 0;
    append_ticket_stop(&g->proposals.ticket);
    while (!list_empty(&failed)) {
        struct proposal *p = first_of(&failed);
        slice_unref(&p->batch);
        finish(g, p, ERR_NOT_LEADER);
    }
}

/* Moves the oldest batched proposal to `unstored`, and returns its record batch. The caller takes over the
 * reference. */
static struct slice take_batched(struct raft_group *g)
{
    struct proposal *p = first_of(&g->proposals.batched);
    const struct list *unstored = &g->proposals.unstored;
    ASSERT(list_empty(unstored) || LIST_ITEM(list_last(unstored), struct proposal, node)->index < p->index);

    list_remove(&p->node);
    list_push(&g->proposals.unstored, &p->node);
    g->proposals.batched_count--;
    return p->batch;
}

static void append_batched(struct raft_group *g)
{
    unsigned count = g->proposals.batched_count;
    ASSERT(first_of(&g->proposals.batched)->index == libraft_last_index(g->libraft) + 1);
    ticks_expedite(&g->consensus->ticks, g); /* First, so that any wake-ups precede the entries. */
    libraft_append(g->libraft, count < MAX_PER_APPEND ? count : MAX_PER_APPEND, take_batched);
}

static void on_iteration_end(struct env_task *task)
{
    struct raft_group *g = container_of(task, struct raft_group, proposals.append_task);
    prefetch_groups(&g, 1);
    if (g->callbacks->before_append && g->proposals.batched_count > 0 && may_append(g))
        g->callbacks->before_append(g->data);
    while (g->proposals.batched_count > 0 && may_append(g))
        append_batched(g);
    append_ticket_stop(&g->proposals.ticket);
    raft_group_advance(g);
}

static int check_writable_leader(const struct raft_group *g)
{
    if (raft_group_has_failed(g))
        return ERR_REPLICA_FAILED;
    if (raft_group_is_closing(g) || !may_accept(g) || g->transfer.state != TRANSFER_NONE ||
        g->leader.term != libraft_term(g->libraft))
        return ERR_NOT_LEADER;
    int rv = g->consensus->gate != NULL ? g->consensus->gate(g->consensus->gate_data, g->id) : 0;
    if (rv != 0)
        return rv;
    rv = log_writable(g->log);
    if (rv != 0)
        return rv == ERR_NO_SPACE ? ERR_READ_ONLY : ERR_REPLICA_FAILED;
    return 0;
}

int raft_group_check_proposal(const struct raft_group *g, size_t size)
{
    int rv = check_writable_leader(g);
    if (rv != 0)
        return rv;
    if (g->proposals.inflight_bytes > 0 &&
        !limit_admits_up_to(raft_group_env(g), LIMIT_PROPOSAL_BYTES, g->consensus->options.inflight_bytes,
                            g->proposals.inflight_bytes + size) &&
        !env_sabotaged(raft_group_env(g), SABOTAGE_NO_BACK_PRESSURE))
        return ERR_OVERLOADED;
    return 0;
}

int64_t raft_group_next_offset(const struct raft_group *g)
{
    return g->proposals.batched_count > 0 ? g->proposals.next_offset : log_end_offset(g->log);
}

/* Assigns the next index and offset to the proposal. */
static void assign_position(struct raft_group *g, struct proposal *p,
                            void (*cb)(struct proposal *p, int status))
{
    g->proposals.next_offset = raft_group_next_offset(g);
    p->cb = cb;
    p->index =
        libraft_last_index(g->libraft) + change_reserves_index(&g->change) + g->proposals.batched_count + 1;
    p->base_offset = g->proposals.next_offset;
}

/* Queues the proposal and takes ownership of `batch`, which already contains its offset and epoch. */
static void add_to_batch(struct raft_group *g, struct proposal *p, struct slice batch, int32_t offsets,
                         size_t inflight_bytes)
{
    p->size = inflight_bytes;
    p->batch = batch;
    list_push(&g->proposals.batched, &p->node);
    g->proposals.batched_count++;
    g->proposals.next_offset += offsets;
    g->proposals.inflight_bytes += p->size;
    if (!append_window_delays(&g->consensus->append_window, &g->proposals.ticket, batch.size))
        env_defer(raft_group_env(g), &g->proposals.append_task, on_iteration_end);
}

int raft_group_propose(struct raft_group *g, struct proposal *p, const struct slice *batch,
                       void (*cb)(struct proposal *p, int status))
{
    struct batch_header header;
    int rv = raft_group_check_proposal(g, batch->size);
    if (rv == 0)
        rv = batch_header_decode(batch->data, batch->size, batch->size, &header);
    if (rv != 0)
        return rv;
    assign_position(g, p, cb);
    batch_stamp(batch->data, p->base_offset, (int32_t)g->leader.term);
    add_to_batch(g, p, slice_ref(*batch), header.last_offset_delta + 1, batch->size);
    return 0;
}

/* Works like raft_group_check_proposal for a control entry. */
static int check_control(const struct raft_group *g, enum batch_control_type type, size_t size)
{
    if (!rpc_cluster_has_feature(g->consensus->options.rpc, FEATURE_CONTROL_ENTRY, type))
        return ERR_UNSUPPORTED;
    return raft_group_check_proposal(g, size);
}

int raft_group_propose_command(struct raft_group *g, struct proposal *p, enum batch_control_type type,
                               int64_t offset, void (*cb)(struct proposal *p, int status))
{
    struct bytes encoded;
    int rv = check_control(g, type, BATCH_COMMAND_SIZE);
    if (rv != 0)
        return rv;
    assign_position(g, p, cb);
    bytes_init(&encoded);
    batch_command_encode(&encoded, type, p->index, g->leader.term, p->base_offset, offset);
    add_to_batch(g, p, slice_copy(encoded.data, encoded.size), 0, encoded.size);
    bytes_close(&encoded);
    return 0;
}

int raft_group_propose_compact(struct raft_group *g, struct proposal *p, const struct batch_compact *command,
                               void (*cb)(struct proposal *p, int status))
{
    struct bytes encoded;
    int rv = check_control(g, BATCH_CONTROL_COMPACT, BATCH_COMPACT_SIZE);
    if (rv != 0)
        return rv;
    assign_position(g, p, cb);
    bytes_init(&encoded);
    batch_compact_encode(&encoded, p->index, g->leader.term, p->base_offset, command);
    add_to_batch(g, p, slice_copy(encoded.data, encoded.size), 0, encoded.size);
    bytes_close(&encoded);
    return 0;
}

int raft_group_propose_state(struct raft_group *g, struct proposal *p, const void *entry, size_t size,
                             void (*cb)(struct proposal *p, int status))
{
    if (size > g->consensus->options.max_batch_bytes - BATCH_HEADER_SIZE - BATCH_CONTROL_BODY_SIZE)
        return ERR_INVALID_ARGUMENT;
    if (!rpc_cluster_has_feature(g->consensus->options.rpc, FEATURE_STATE_ENTRY,
                                 batch_state_kind_of(entry, size)))
        return ERR_UNSUPPORTED;
    int rv = check_writable_leader(g);
    if (rv != 0)
        return rv;
    assign_position(g, p, cb);
    const struct batch_control control = {.type = BATCH_CONTROL_STATE,
                                          .index = p->index,
                                          .term = g->leader.term,
                                          .next_offset = p->base_offset,
                                          .payload = entry,
                                          .payload_size = size};
    struct bytes encoded;
    bytes_init(&encoded);
    batch_control_encode(&encoded, &control);
    add_to_batch(g, p, slice_copy(encoded.data, encoded.size), 0, 0);
    bytes_close(&encoded);
    return 0;
}

/* ---- completion, outside libraft ---- */

static void settle_stored(struct raft_group *g)
{
    while (!list_empty(&g->proposals.unstored) &&
           first_of(&g->proposals.unstored)->index <= libraft_stored_index(g->libraft)) {
        struct proposal *p = first_of(&g->proposals.unstored);
        list_remove(&p->node);
        list_push(&g->proposals.stored, &p->node);
        if (p->stored)
            p->stored(p);
    }
}

static void settle_committed(struct raft_group *g)
{
    while (!list_empty(&g->proposals.stored) &&
           first_of(&g->proposals.stored)->index <= libraft_applied_index(g->libraft))
        finish(g, first_of(&g->proposals.stored), 0);
    /* A majority has stored these proposals, but this node has not yet. */
    while (!list_empty(&g->proposals.unstored) &&
           first_of(&g->proposals.unstored)->index <= libraft_applied_index(g->libraft))
        finish(g, first_of(&g->proposals.unstored), 0);
}

void proposals_resume(struct raft_group *g)
{
    if (raft_group_is_running(g) && g->proposals.batched_count > 0 && may_append(g) &&
        !append_ticket_is_waiting(&g->proposals.ticket))
        env_defer(raft_group_env(g), &g->proposals.append_task, on_iteration_end);
}

void proposals_on_due(struct append_ticket *ticket)
{
    proposals_resume(container_of(ticket, struct raft_group, proposals.ticket));
}

void proposals_settle(struct raft_group *g)
{
    if (!raft_group_is_running(g))
        return;
    if (g->leader.term != 0) {
        settle_stored(g);
        settle_committed(g);
    }
    proposals_resume(g);
}

void proposals_fail(struct raft_group *g)
{
    /* Entries that were applied before leadership was lost are committed. */
    if (raft_group_is_running(g)) {
        settle_stored(g);
        settle_committed(g);
    }
    while (!list_empty(&g->proposals.stored))
        finish(g, first_of(&g->proposals.stored), ERR_OUTCOME_UNKNOWN);
    while (!list_empty(&g->proposals.unstored))
        finish(g, first_of(&g->proposals.unstored), ERR_OUTCOME_UNKNOWN);
    fail_batched(g);
}
