/* libraft's storage interface (raft_io). Entries go to the partition log; hard state and snapshots go to the
 * node's journal.
 *
 * libraft requires that appends never fail, complete in order, and never complete inside the submitting call,
 * and that set_term and set_vote never fail. A snapshot_put with a trailing count of 0 is an install, which
 * replaces everything. */
#include "node/consensus/libraft_instance.h"
#include "node/env/sabotage.h"
#include <stdlib.h>

/* ---- appends ---- */

/* Tracks an append that is reported as complete but is not durable yet. */
static void ahead_add(struct libraft *lr, struct append_op *op)
{
    list_push(&lr->ahead, &op->node);
    lr->consensus->ahead_bytes += op->bytes;
}

static void ahead_remove(struct libraft *lr, struct append_op *op)
{
    list_remove(&op->node);
    lr->consensus->ahead_bytes -= op->bytes;
}

static void remove_unstored(struct libraft *lr, const struct append_op *op)
{
    lr->unstored_bytes -= op->bytes;
    lr->consensus->unstored_bytes -= op->bytes;
}

/* Frees an append that is both complete and durable. */
static void end_append(struct libraft *lr, struct append_op *op)
{
    lr->inflight--;
    free(op);
}

static void on_durable(struct log_append_req *req, int status)
{
    struct append_op *op = container_of(req, struct append_op, req);
    struct libraft *lr = op->libraft;
    if (!lr) {
        free(op);
        return;
    }
    remove_unstored(lr, op);
    if (status != 0) {
        /* libraft must never see a failed append. The log's `failed` callback stops this replica instead. */
        op->submitted = false;
        return;
    }
    op->durable = true;
    throttle_record_append(lr->consensus->options.throttle, env_clock_ns(lr->env) - op->began_ns);
    lr->stored_index = op->last;
    if (!op->raft_req) {
        ahead_remove(lr, op);
        end_append(lr, op);
        if (lr->raft.state == RAFT_FOLLOWER)
            libraft_acknowledge(lr);
    }
    raft_group_advance(lr->group);
}

/* Returns true if this call must violate libraft's contract on purpose. In the simulator, an enabled sabotage
 * affects one in ONE_OF calls. */
static bool should_sabotage(const struct libraft *lr, enum sabotage sabotage)
{
    enum { ONE_OF = 16 };
    return env_sabotaged(lr->env, sabotage) && env_random(lr->env) % ONE_OF == 0;
}

static void complete_append(struct libraft *lr, struct append_op *op)
{
    struct raft_io_append *raft_req = op->raft_req;
    raft_io_append_cb cb = op->cb;
    ASSERT(&op->node == list_first(&lr->appends)); /* libraft requires completions in order. */
    list_remove(&op->node);
    op->raft_req = NULL;
    if (op->durable)
        end_append(lr, op);
    else
        ahead_add(lr, op);
    cb(raft_req, should_sabotage(lr, SABOTAGE_APPEND_FAILS) ? RAFT_IOERR : 0);
}

bool libraft_complete_append(struct libraft *lr)
{
    if (list_empty(&lr->appends))
        return false;
    bool newest = env_sabotaged(lr->env, SABOTAGE_COMPLETED_OUT_OF_ORDER);
    struct append_op *op =
        LIST_ITEM(newest ? lr->appends.prev : list_first(&lr->appends), struct append_op, node);
    if (op->durable ? guard_release_step(lr, op) : !quorum_completes_early(lr, op))
        return false;
    complete_append(lr, op);
    return true;
}

bool libraft_is_writing(const struct libraft *lr)
{
    return lr->inflight > 0;
}

bool libraft_awaits_append(const struct libraft *lr)
{
    return !list_empty(&lr->appends);
}

/* libraft makes bytewise copies of received entries. This gives each copy its own reference to the batch. */
static void adopt_entries(const struct raft_entry entries[], unsigned n)
{
    for (unsigned i = 0; i < n; i++)
        if (entries[i].type == RAFT_COMMAND)
            heap_entry_adopt(entries[i].buf.base);
}

/* Returns true if the entries continue the log, and logs an error otherwise. The decoder has only checked the
 * continuity within one message. */
static bool entries_continue(const struct libraft *lr, const struct log_entry *entries, unsigned n)
{
    unsigned fitting = log_continues(lr->group->log, entries, n);
    if (fitting == n)
        return true;
    const struct log_entry *entry = &entries[fitting];
    LOG(lr->consensus->options.logger, LOG_ERROR, "entry does not continue the log",
        "group=%s index=%llu data=%d term=%llu log_index=%llu log_term=%llu log_offset=%lld", lr->group->name,
        (unsigned long long)entry->index, entry->kind == LOG_DATA, (unsigned long long)entry->term,
        (unsigned long long)log_last_index(lr->group->log), (unsigned long long)log_last_term(lr->group->log),
        (long long)log_end_offset(lr->group->log));
    return false;
}

/* Removes the entries that an aborted catch-up has left at or after `first`, which is safe because they were
 * never acknowledged. Returns true if `first` is then the log's next index. */
static bool drop_abandoned_suffix(struct libraft *lr, uint64_t first)
{
    if (first == log_last_index(lr->group->log) + 1)
        return true;
    if (first >= log_first_index(lr->group->log) && first <= log_last_index(lr->group->log))
        log_truncate_suffix(lr->group->log, first);
    else if (first == 1)
        log_reset(lr->group->log, 1, 0, 0);
    return first == log_last_index(lr->group->log) + 1;
}

static struct slice log_bytes(const struct raft_entry *entry)
{
    return entry->type == RAFT_COMMAND ? slice_ref(entry_bytes(entry))
                                       : slice_copy(entry->buf.base, entry->buf.len);
}

static struct log_entry *log_entries(uint64_t first, const struct raft_entry entries[], unsigned n)
{
    struct log_entry *converted = memory_alloc(n * sizeof *converted);
    for (unsigned i = 0; i < n; i++)
        converted[i] = (struct log_entry){
            .index = first + i,
            .term = entries[i].term,
            .kind = (enum log_entry_kind)entries[i].type,
            .bytes = log_bytes(&entries[i]),
        };
    return converted;
}

static void append_to_log(struct libraft *lr, struct append_op *op, const struct raft_entry entries[],
                          unsigned n)
{
    struct log_entry *converted = log_entries(op->first, entries, n);
    if (drop_abandoned_suffix(lr, op->first) && entries_continue(lr, converted, n)) {
        op->submitted = true;
        op->began_ns = env_clock_ns(lr->env);
        for (unsigned i = 0; i < n; i++) {
            op->bytes += converted[i].bytes.size;
            op->has_configuration |= converted[i].kind == LOG_CHANGE;
            membership_record_entry(lr, &converted[i]);
        }
        raft_group_await_record(lr->group, log_prepare_append(lr->group->log));
        /* A term must be durable in the journal before its entries are written to the log. */
        op->req.journal_sequence = lr->group->hard_sequence;
        op->req.drop_behind = lr->raft.state != RAFT_LEADER && !follower_reads_are_active(lr->group);
        lr->unstored_bytes += op->bytes;
        lr->consensus->unstored_bytes += op->bytes;
        log_append(lr->group->log, &op->req, converted, n, on_durable);
    } else {
        raft_group_fail(lr->group, ERR_CORRUPT, "a leader's entries do not continue this replica's log");
    }
    for (unsigned i = 0; i < n; i++)
        slice_unref(&converted[i].bytes);
    free(converted);
}

/* Detaches an append from its instance. If the log has yet to call back, on_durable frees the append. */
static void detach_append(struct append_op *op)
{
    bool is_finished = op->durable || !op->submitted;
    if (!is_finished)
        remove_unstored(op->libraft, op);
    op->libraft = NULL;
    if (is_finished)
        free(op);
}

static void complete_synchronously(struct libraft *lr, struct append_op *op)
{
    struct raft_io_append *raft_req = op->raft_req;
    raft_io_append_cb cb = op->cb;
    list_remove(&op->node);
    detach_append(op);
    lr->inflight--;
    cb(raft_req, 0);
}

static int io_append(struct raft_io *io, struct raft_io_append *req, const struct raft_entry entries[],
                     unsigned n, raft_io_append_cb cb)
{
    struct libraft *lr = io->impl;
    adopt_entries(entries, n);
    if (lr->raft.state == RAFT_LEADER && entries[0].type == RAFT_CHANGE)
        membership_clean_entry(&entries[0]);
    struct append_op *op = memory_zalloc(sizeof *op);
    catchup_adopt_suffix(lr->group);
    op->libraft = lr;
    op->raft_req = req;
    op->cb = cb;
    op->first = lr->next_index;
    op->last = lr->next_index + n - 1;
    list_push(&lr->appends, &op->node);
    lr->next_index += n;
    lr->inflight++;
    guard_match_accept(lr);
    if (!raft_group_has_failed(lr->group))
        append_to_log(lr, op, entries, n);
    if (should_sabotage(lr, SABOTAGE_COMPLETED_SYNCHRONOUSLY))
        complete_synchronously(lr, op);
    return 0;
}

static int io_truncate(struct raft_io *io, raft_index index)
{
    struct libraft *lr = io->impl;
    if (index <= log_last_index(lr->group->log))
        log_truncate_suffix(lr->group->log, index);
    lr->next_index = index;
    if (lr->stored_index >= index)
        lr->stored_index = index - 1;
    guard_match_truncate(lr, index);
    return 0;
}

/* ---- hard state ---- */

/* Writes the term and vote to the journal. libraft updates its own term only after set_term and set_vote have
 * both returned, so `hard_term` keeps a copy for set_vote. */
static void put_hard_state(struct libraft *lr, uint64_t term, uint64_t vote)
{
    lr->hard_term = term;
    lr->group->hard_sequence =
        journal_put_hard_state(lr->consensus->options.journal, lr->group->id, term, vote);
    raft_group_wait_journal(lr->group);
}

static int io_set_term(struct raft_io *io, raft_term term)
{
    put_hard_state(io->impl, term, 0);
    return should_sabotage(io->impl, SABOTAGE_TERM_FAILS) ? RAFT_IOERR : 0;
}

static int io_set_vote(struct raft_io *io, raft_id server_id)
{
    struct libraft *lr = io->impl;
    put_hard_state(lr, lr->hard_term, server_id);
    return 0;
}

/* ---- lifecycle, time and randomness ---- */

static int io_init(struct raft_io *io, raft_id id, const char *address)
{
    (void)io;
    (void)id;
    (void)address;
    return 0;
}

static void close_appends(struct libraft *lr)
{
    while (!list_empty(&lr->ahead)) {
        struct append_op *op = LIST_ITEM(list_first(&lr->ahead), struct append_op, node);
        ahead_remove(lr, op);
        detach_append(op);
    }
    while (!list_empty(&lr->appends)) {
        struct append_op *op = LIST_ITEM(list_first(&lr->appends), struct append_op, node);
        struct raft_io_append *raft_req = op->raft_req;
        raft_io_append_cb cb = op->cb;
        list_remove(&op->node);
        detach_append(op);
        cb(raft_req, 0);
    }
}

/* Completes all pending requests and then calls `cb`. libraft requires status 0 for the appends. */
static void io_close(struct raft_io *io, raft_io_close_cb cb)
{
    struct libraft *lr = io->impl;
    while (libraft_complete_sends(lr))
        ;
    close_appends(lr);
    snapshot_abort(lr);
    while (libraft_complete_sends(lr))
        ;
    lr->inflight = 0;
    cb(io);
}

static int io_start(struct raft_io *io, unsigned heartbeat_ms, raft_io_tick_cb tick, raft_io_recv_cb recv)
{
    struct libraft *lr = io->impl;
    (void)heartbeat_ms;
    lr->tick = tick;
    lr->recv = recv;
    return 0;
}

/* Implements raft_io.bootstrap and raft_io.recover, which are unused: raft_group_open.c writes the first
 * entry before libraft starts. */
static int io_unsupported(struct raft_io *io, const struct raft_configuration *configuration)
{
    (void)io;
    (void)configuration;
    return RAFT_INVALID;
}

static struct env *env_of(const struct raft_io *io)
{
    return ((const struct libraft *)io->impl)->env;
}

static raft_time io_time(struct raft_io *io)
{
    const struct libraft *lr = io->impl;
    return raft_clock_ms(&lr->consensus->peers);
}

static int io_random(struct raft_io *io, int min, int max)
{
    uint64_t range = (uint64_t)(max - min) + 1;
    return min + (int)(env_random(env_of(io)) % range);
}

void raft_io_init(struct libraft *lr)
{
    lr->io = (struct raft_io){
        .version = 2,
        .impl = lr,
        .init = io_init,
        .close = io_close,
        .load = raft_io_load,
        .start = io_start,
        .bootstrap = io_unsupported,
        .recover = io_unsupported,
        .set_term = io_set_term,
        .set_vote = io_set_vote,
        .send = raft_io_send,
        .append = io_append,
        .truncate = io_truncate,
        .snapshot_put = snapshot_put,
        .snapshot_get = snapshot_get,
        .time = io_time,
        .random = io_random,
    };
}
