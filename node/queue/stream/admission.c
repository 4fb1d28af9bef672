/* A batch with conditions, or for a topic that discards new messages, waits until the catalog has all earlier
 * ones, and is then screened. A response waits until the removals that its batch causes are committed.
 * While the index is far behind, every batch of a topic with limits waits. Normally none waits: the pages are
 * in memory, and the removals commit with the batch. */
#include "node/queue/stream/index_internal.h"

#include "node/env/sabotage.h"
#include "node/partition/transactions.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"

enum { WAIT_MS_MAX = 2000, STALL_MS = 1000, POLL_MS = 100, DECOMPRESSED_BYTES_MAX = 2 << 20 };

static void drop_committed_versions(struct stream_index *x);

/* Returns true if further batches would exceed the limits for long: the index is still reading the log, or
 * responses have waited for it for some time. */
static bool is_behind(struct stream_index *x)
{
    const struct admission *a = &x->admission;
    if (!enforcement_displaces(x))
        return false;
    drop_committed_versions(x);
    return !x->is_loaded ||
           x->end_offset < index_reachable(x, max_i64(x->term_start_offset, a->settled_offset)) ||
           (a->settled_offset < index_reachable(x, a->held_offset) &&
            env_now_ms(x->log->env) - a->held_since_ms >= STALL_MS);
}

/* ---- screening ---- */

static void drop_screen(struct admission *a)
{
    if (a->screen != NULL)
        screen_destroy(a->screen);
    a->screen = NULL;
}

static enum step decide(struct stream_index *x, int status, const char *message)
{
    struct admission *a = &x->admission;
    drop_screen(a);
    a->is_decided = true;
    a->req->check_status = produce_fail(a->req, status, "%s", message);
    return STEP_TAKEN;
}

static enum step give_up(struct stream_index *x, const char *message)
{
    return decide(x, x->admission.req->screen != NULL ? ERR_QUEUE_LOADING : ERR_OVERLOADED, message);
}

static bool look_up(void *data, const char *name, bool needs_size, struct subject_facts *facts)
{
    struct stream_index *x = data;
    struct indexed_subject s;
    struct indexed_message first = {0};
    enum lookup lookup = stream_catalog_subject(&x->catalog, name, &s);
    if (lookup == LOOKUP_FOUND && needs_size)
        lookup = stream_catalog_message_from(&x->catalog, s.first, &first);
    if (lookup == LOOKUP_FOUND)
        *facts = (struct subject_facts){s.count, s.last + 1, first.size};
    return lookup != LOOKUP_PENDING;
}

static bool lacks_interest(void *data, const char *subject)
{
    return index_lacks_interest(data, subject);
}

/* The batch does not wait here, where it would delay those of the transaction. Its sender repeats it. */
static bool has_waited_for_transactions(struct stream_index *x)
{
    struct admission *a = &x->admission;
    uint64_t now_ms = env_now_ms(x->log->env);
    int64_t offset = partition_last_stable_offset(x->partition);
    if (a->blocking_offset < 0 ||
        (a->blocking_offset != offset && now_ms - a->blocked_ms > TRANSACTION_WAIT_MS_MAX))
        a->blocked_since_ms = now_ms;
    a->blocking_offset = offset;
    a->blocked_ms = now_ms;
    return now_ms - a->blocked_since_ms >= TRANSACTION_WAIT_MS_MAX;
}

enum step admission_step(struct stream_index *x)
{
    struct admission *a = &x->admission;
    if (a->req == NULL)
        return STEP_IDLE;
    if (a->screen == NULL && !append_screen_needs_index(a->req->screen, x->config))
        return is_behind(x) ? STEP_IDLE : decide(x, 0, "");
    struct append_screen *result = a->req->screen != NULL ? a->req->screen : &a->own;
    int64_t offset = raft_group_next_offset(partition_group(x->partition));
    bool is_behind_transaction = index_reachable(x, offset) < offset;
    if (!is_behind_transaction)
        a->blocking_offset = -1;
    else if (result == &a->own || !has_waited_for_transactions(x))
        return give_up(x, "the topic's limits cannot be checked while a transaction is open");
    bool is_ready = index_has_reached(x, offset);
    if (a->screen != NULL &&
        (!is_ready || offset != a->screened_offset)) { /* Dead letters bypass the gate. */
        drop_screen(a);
        return STEP_TAKEN;
    }
    if (!is_ready)
        return STEP_IDLE;
    if (a->screen == NULL) {
        result->is_done = false;
        a->screened_offset = offset;
        a->screen = screen_create(a->batch.data, a->batch.size, DECOMPRESSED_BYTES_MAX, result);
    }
    if (a->screen == NULL)
        return decide(x, ERR_TOO_LARGE,
                      "a topic that discards new messages accepts compressed batches of up to 2 MiB");
    const struct screen_view view = {.end = offset,
                                     .skips = x->log->skips,
                                     .config = x->config,
                                     .topic = partition_topic(x->partition),
                                     .messages = x->catalog.messages,
                                     .bytes = x->catalog.bytes,
                                     .last_id = &x->intake.last_id,
                                     .lookup = look_up,
                                     .lacks_interest = lacks_interest,
                                     .data = x,
                                     .is_behind_transaction = is_behind_transaction,
                                     .ignores_batch =
                                         env_sabotaged(x->log->env, SABOTAGE_STREAM_CONDITION_STALE)};
    if (!screen_step(a->screen, &view))
        return STEP_BLOCKED;
    if (!result->is_done)
        return STEP_TAKEN;
    if (result == &a->own && result->verdicts.size > 0)
        return decide(x, ERR_STORAGE_QUOTA_EXCEEDED,
                      "the batch does not fit the topic's limits, and retention.discard keeps old records");
    return decide(x, 0, "");
}

static void release_request(struct admission *a)
{
    a->req = NULL;
    a->is_decided = false;
    append_screen_close(&a->own);
    a->own = (struct append_screen){0};
}

static bool prepare(struct partition_gate *gate, struct produce_req *req, const struct slice *batch)
{
    struct stream_index *x = container_of(gate, struct stream_index, gate);
    struct admission *a = &x->admission;
    struct batch_header header;
    if (!x->is_open || req->is_copy)
        return true;
    bool rejects_transaction = (enforcement_replaces(x) || append_screen_needs_index(NULL, x->config)) &&
                               batch_header_decode(batch->data, batch->size, batch->size, &header) == 0 &&
                               batch_is_transactional(&header);
    if (!index_follow_term(x) ||
        (!rejects_transaction && !append_screen_needs_index(req->screen, x->config) && !is_behind(x)))
        return true;
    a->req = req;
    a->batch = *batch;
    a->deadline_ms = env_now_ms(x->log->env) + WAIT_MS_MAX;
    if (rejects_transaction)
        decide(x, ERR_INVALID_ARGUMENT,
               enforcement_replaces(x)
                   ? "a topic with a limit per subject or rollups, such as a bucket, accepts no transactions"
                   : "a topic that discards new messages at a limit accepts no transactions");
    else
        index_work(x, true);
    index_wake(x);
    if (!a->is_decided)
        return false;
    release_request(a);
    return true;
}

int stream_index_admit_move(struct stream_index *x, const struct slice *batch)
{
    if (!x->is_open)
        return 0;
    if (!append_screen_needs_index(NULL, x->config))
        return index_follow_term(x) && is_behind(x) ? ERR_OVERLOADED : 0;
    if (!x->is_loaded || x->pager.is_damaged || !index_follow_term(x) ||
        !index_has_reached(x, raft_group_next_offset(partition_group(x->partition))))
        return ERR_OVERLOADED;
    struct append_screen result = {0};
    struct screen *screen = screen_create(batch->data, batch->size, DECOMPRESSED_BYTES_MAX, &result);
    const struct screen_view view = {.skips = x->log->skips,
                                     .config = x->config,
                                     .topic = partition_topic(x->partition),
                                     .messages = x->catalog.messages,
                                     .bytes = x->catalog.bytes,
                                     .lookup = look_up,
                                     .lacks_interest = lacks_interest,
                                     .data = x};
    while (screen != NULL && !result.is_done && screen_step(screen, &view))
        continue;
    int status = 0;
    if (!result.is_done)
        status = ERR_OVERLOADED;
    else if (result.verdicts.size > 0)
        status = ERR_QUEUE_FULL;
    /* The source holds back a letter that is too large, but the limit may have been lowered since. */
    if (result.verdicts.size > 0 && result.verdicts.data[0] == REJECTED_BYTES && x->catalog.messages == 0)
        LOG_LIMITED(&x->shared->log_limit, env_now_ms(x->log->env), "", x->shared->logger, LOG_WARN,
                    "dead letters wait because the next one does not fit an empty stream",
                    "group=%s retention_bytes=%lld", x->log->name, (long long)x->config->retention_bytes);
    if (screen != NULL)
        screen_destroy(screen);
    append_screen_close(&result);
    return status;
}

/* ---- responses ---- */

static void drop_committed_versions(struct stream_index *x)
{
    struct admission *a = &x->admission;
    for (const struct index_version *v; (v = fifo_first(&a->versions)) != NULL;
         fifo_pop(&a->versions, sizeof *v)) {
        if (!index_is_committed(x, (struct index_version){.removals = v->removals}))
            return;
        a->settled_offset = v->end_offset;
    }
}

void admission_note_enforcement(struct stream_index *x)
{
    struct admission *a = &x->admission;
    const struct index_version version = {x->enforcement.enforced_offset, x->removals};
    if (x->term == 0 || version.end_offset <= a->queued_offset)
        return;
    a->queued_offset = version.end_offset;
    bytes_append(&a->versions.bytes, &version, sizeof version);
}

static bool may_acknowledge(struct partition_gate *gate, int64_t end_offset)
{
    struct stream_index *x = container_of(gate, struct stream_index, gate);
    if (!x->is_open || !enforcement_displaces(x))
        return true;
    drop_committed_versions(x);
    struct admission *a = &x->admission;
    uint64_t now_ms = env_now_ms(x->log->env);
    end_offset = index_reachable(x, end_offset);
    if (a->settled_offset >= end_offset)
        return true;
    if (a->settled_offset >= a->held_offset) {
        a->held_offset = end_offset;
        a->held_since_ms = now_ms;
    }
    index_wake_within(x, POLL_MS); /* A removal below the start of the log commits without an event. */
    return false;
}

void admission_continue(struct stream_index *x)
{
    struct admission *a = &x->admission;
    drop_committed_versions(x);
    partition_release_responses(x->partition);
    if (a->req == NULL)
        return;
    if (!a->is_decided && env_now_ms(x->log->env) >= a->deadline_ms)
        give_up(x, "the topic's index by subject is being rebuilt, or cannot use its files");
    if (!a->is_decided) {
        index_wake_within(x, POLL_MS);
        return;
    }
    release_request(a);
    index_wake(x);
    partition_resume_produce(x->partition);
}

/* ---- lifecycle ---- */

void admission_end_term(struct stream_index *x)
{
    struct admission *a = &x->admission;
    if (a->req != NULL && !a->is_decided)
        give_up(x, "");
    fifo_pop(&a->versions, fifo_size(&a->versions));
    a->queued_offset = a->settled_offset = a->held_offset = 0;
}

void admission_init(struct stream_index *x)
{
    x->gate = (struct partition_gate){prepare, may_acknowledge, enforcement_is_expiring};
    x->admission.blocking_offset = -1;
    partition_set_gate(x->partition, &x->gate);
}

void admission_close(struct stream_index *x)
{
    bytes_close(&x->admission.versions.bytes);
    partition_set_gate(x->partition, NULL);
}
