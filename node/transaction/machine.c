/* The transitions of a transactional id (see machine.h). */
#include "node/transaction/machine.h"

#include "node/base/assert.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/partition/producers/own_id.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>

/* ---- states ---- */

void transaction_reset(struct transaction *t)
{
    *t = (struct transaction){.producer = NO_PRODUCER_IDENTITY,
                              .previous = NO_PRODUCER_IDENTITY,
                              .marked = NO_PRODUCER_IDENTITY,
                              .start_time_ms = -1};
}

void transaction_close(struct transaction *t)
{
    free(t->user);
    free(t->partitions);
    transaction_reset(t);
}

void transaction_copy(struct transaction *to, const struct transaction *from)
{
    size_t size = from->partition_count * sizeof(from->partitions[0]);
    *to = *from;
    to->user = from->user != NULL ? memory_strdup(from->user) : NULL;
    to->partitions = size > 0 ? memory_dup(from->partitions, size) : NULL;
}

bool transaction_may_move(enum transaction_state from, enum transaction_state to)
{
#define TO(state) (1u << TRANSACTION_##state)
    /* PrepareAbort can follow a state without a transaction, because version 2 may abort nothing. */
    static const unsigned allowed[TRANSACTION_STATES] = {
        [TRANSACTION_EMPTY] = TO(EMPTY) | TO(ONGOING) | TO(PREPARE_ABORT),
        [TRANSACTION_ONGOING] = TO(ONGOING) | TO(PREPARE_COMMIT) | TO(PREPARE_ABORT),
        [TRANSACTION_PREPARE_COMMIT] = TO(COMPLETE_COMMIT),
        [TRANSACTION_PREPARE_ABORT] = TO(COMPLETE_ABORT),
        [TRANSACTION_COMPLETE_COMMIT] = TO(EMPTY) | TO(ONGOING) | TO(PREPARE_ABORT),
        [TRANSACTION_COMPLETE_ABORT] = TO(EMPTY) | TO(ONGOING) | TO(PREPARE_ABORT),
    };
#undef TO
    return (allowed[from] >> to & 1) != 0;
}

/* One application of an event. */
struct machine_step {
    struct transaction *t;
    struct transaction_event *event;
    struct transaction_context *context;
    struct transaction_result result;
};

static void move(struct machine_step *s, enum transaction_state to)
{
    ASSERT(transaction_may_move(s->t->state, to));
    s->t->state = to;
    s->t->update_time_ms = s->context->now_ms;
    s->result.changed = true;
}

static void reject(struct machine_step *s, int status, const char *message)
{
    s->result.status = status;
    s->result.message = message;
}

/* Returns true, and makes the event wait, if the last transaction is still ending. */
static bool awaits_markers(struct machine_step *s)
{
    if (transaction_is_ending(s->t))
        s->result.progress = TRANSACTION_AWAIT_MARKERS;
    return transaction_is_ending(s->t);
}

/* ---- identities ---- */

static bool is_current(const struct machine_step *s)
{
    const struct producer_identity *named = &s->event->producer, *current = &s->t->producer;
    return named->id >= 0 && named->id == current->id &&
           (named->epoch == current->epoch ||
            (SABOTAGED(s->context->accepts_zombies) && named->epoch < current->epoch));
}

static bool is_previous(const struct machine_step *s)
{
    const struct producer_identity *named = &s->event->producer, *previous = &s->t->previous;
    return named->id >= 0 && named->id == previous->id && named->epoch == previous->epoch;
}

static void reject_as_fenced(struct machine_step *s)
{
    reject(s, ERR_FENCED_PRODUCER,
           is_previous(s) ? "the transaction has ended or timed out; initialize the producer again"
                          : "a newer producer uses this transactional id");
}

/* Returns true if the event names the current identity, and rejects it otherwise. */
static bool check_producer(struct machine_step *s)
{
    if (is_current(s))
        return true;
    if (transaction_exists(s->t) && (s->event->producer.id == s->t->producer.id || is_previous(s)))
        reject_as_fenced(s);
    else
        reject(s, ERR_UNKNOWN_PRODUCER, NULL);
    return false;
}

/* Works like check_producer, for an event that continues or commits a transaction. */
static bool check_writer(struct machine_step *s)
{
    if (!check_producer(s))
        return false;
    if (producer_serial(s->t->producer.id) < s->context->restored_producer_id)
        reject(s, ERR_FENCED_PRODUCER,
               "the cluster has been restored or promoted; initialize the producer again");
    return s->result.status == 0;
}

/* Replaces the identity with the next one. Returns false, and changes nothing, if the event must wait for a
 * producer id. */
static bool advance_identity(struct machine_step *s)
{
    struct transaction *t = s->t;
    if (transaction_exists(t) && t->producer.epoch < PRODUCER_EPOCH_LAST &&
        producer_serial(t->producer.id) >= s->context->recovered_producer_id &&
        producer_serial(t->producer.id) >= s->context->restored_producer_id) {
        t->producer.epoch++;
        return true;
    }
    if (s->context->unused_producer_id < 0) {
        s->result.progress = TRANSACTION_AWAIT_PRODUCER_ID;
        return false;
    }
    t->producer = (struct producer_identity){s->context->unused_producer_id, 0};
    s->context->unused_producer_id = -1;
    return true;
}

/* ---- decisions ---- */

static void decide(struct machine_step *s, enum transaction_outcome outcome, struct producer_identity marked)
{
    if (s->t->state == TRANSACTION_ONGOING)
        s->result.outcome = outcome;
    s->t->marked = marked;
    move(s, outcome == OUTCOME_COMMITTED ? TRANSACTION_PREPARE_COMMIT : TRANSACTION_PREPARE_ABORT);
}

/* Decides under a higher epoch, so the markers fence the producer in each partition. Returns false if the
 * event must wait for a producer id. */
static bool decide_and_fence(struct machine_step *s, enum transaction_outcome outcome, bool may_recover)
{
    struct producer_identity fenced = s->t->producer;
    if (!advance_identity(s))
        return false;
    s->t->previous = may_recover ? fenced : NO_PRODUCER_IDENTITY;
    decide(s, outcome, (struct producer_identity){fenced.id, (int16_t)(fenced.epoch + 1)});
    return true;
}

static bool was_decided(const struct transaction *t, bool commits)
{
    return commits ? t->state == TRANSACTION_PREPARE_COMMIT || t->state == TRANSACTION_COMPLETE_COMMIT
                   : t->state == TRANSACTION_PREPARE_ABORT || t->state == TRANSACTION_COMPLETE_ABORT;
}

static void repeat_end(struct machine_step *s)
{
    if (was_decided(s->t, s->event->commits))
        return;

    if (s->t->state == TRANSACTION_EMPTY)
        reject(s, ERR_INVALID_TRANSACTION_STATE, "no transaction has begun");
    else if (s->event->commits)
        reject(s, ERR_INVALID_TRANSACTION_STATE, "the transaction was aborted");
    else
        reject(s, ERR_INVALID_TRANSACTION_STATE, "the transaction was committed");
}

static enum transaction_outcome requested_outcome(const struct machine_step *s)
{
    return s->event->commits ? OUTCOME_COMMITTED : OUTCOME_ABORTED_BY_PRODUCER;
}

static bool check_ender(struct machine_step *s)
{
    return s->event->commits ? check_writer(s) : check_producer(s);
}

static void end_v1(struct machine_step *s)
{
    if (!check_ender(s))
        return;
    if (s->t->state == TRANSACTION_ONGOING)
        decide(s, requested_outcome(s), s->t->producer);
    else
        repeat_end(s);
}

/* The Java client's sender thread checks for unsent batches before it locks the queue of requests. Just after
 * an init or an end, it can therefore send a commit ahead of that transaction's first batch. It sends the
 * batches before it retries, but treats an invalid state as fatal. */
static void reject_empty_commit(struct machine_step *s)
{
    enum { OVERTAKING_MS = 1000 };
    if (llabs(s->context->now_ms - s->t->update_time_ms) < OVERTAKING_MS)
        reject(s, ERR_TRANSACTION_ENDING, "no transaction has begun yet");
    else
        reject(s, ERR_INVALID_TRANSACTION_STATE, "no transaction has begun");
}

static void end_v2(struct machine_step *s)
{
    if (is_previous(s) && s->t->state != TRANSACTION_EMPTY) {
        /* Kafka Streams recovers from a timeout only if its commit is fenced (KAFKA-20785). */
        if (s->event->commits && !was_decided(s->t, true))
            reject_as_fenced(s);
        else
            repeat_end(s);
        return;
    }
    if (!check_ender(s) || awaits_markers(s))
        return;
    /* An abort is legal without a transaction: the producer cannot know whether a failed batch began one. */
    if (s->event->commits && s->t->state != TRANSACTION_ONGOING)
        reject_empty_commit(s);
    else
        (void)decide_and_fence(s, requested_outcome(s), true);
}

static void abort_for_operator(struct machine_step *s)
{
    if (s->event->has_decided)
        (void)awaits_markers(s);
    else if (!transaction_exists(s->t))
        reject(s, ERR_UNKNOWN_TRANSACTION, NULL);
    else if (s->t->state != TRANSACTION_ONGOING)
        reject(s, ERR_INVALID_TRANSACTION_STATE, "no transaction is ongoing");
    else if (decide_and_fence(s, OUTCOME_ABORTED_BY_OPERATOR, true))
        s->event->has_decided = awaits_markers(s);
}

static void complete(struct machine_step *s)
{
    struct transaction *t = s->t;
    if (!transaction_is_ending(t))
        return;
    free(t->partitions);
    t->partitions = NULL;
    t->partition_count = 0;
    t->marked = NO_PRODUCER_IDENTITY;
    move(s, was_decided(t, true) ? TRANSACTION_COMPLETE_COMMIT : TRANSACTION_COMPLETE_ABORT);
}

/* ---- init ---- */

static void reject_at_limit(struct machine_step *s, enum limit_id id)
{
    limit_reached(s->context->env, id);
    reject(s, ERR_TOO_MANY_TRANSACTIONS, limit_message(s->context->env, id));
}

static void init(struct machine_step *s)
{
    struct transaction *t = s->t;
    bool names_producer = s->event->producer.id >= 0;
    /* A producer whose transactional id has expired starts again like a new one. */
    if (names_producer && transaction_exists(t) && !is_current(s) && !is_previous(s)) {
        reject_as_fenced(s);
        return;
    }
    if (!transaction_exists(t) && !s->context->may_create) {
        reject_at_limit(s, s->context->has_all_ids ? LIMIT_TRANSACTIONAL_IDS : LIMIT_TRANSACTIONAL_ID_BYTES);
        return;
    }
    if (t->state == TRANSACTION_ONGOING && !decide_and_fence(s, OUTCOME_ABORTED_BY_INIT, names_producer))
        return;
    /* The holder of the previous identity receives the current one, which no transaction has used yet. */
    if (awaits_markers(s) || (!is_previous(s) && !advance_identity(s)))
        return;
    t->previous = names_producer ? s->event->producer : NO_PRODUCER_IDENTITY;
    free(t->user);
    t->user = s->event->user != NULL ? memory_strdup(s->event->user) : NULL;
    t->is_user_stored = s->event->is_user_stored;
    if (t->creator == 0)
        t->creator = s->event->creator;
    t->timeout_ms = s->event->timeout_ms;
    t->start_time_ms = -1;
    t->start_time_trusted = false;
    move(s, TRANSACTION_EMPTY);
}

/* ---- partitions ---- */

static int compare_partitions(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

static bool has_partitions(const struct transaction *t, const struct transaction_event *e)
{
    if (t->state != TRANSACTION_ONGOING)
        return false;
    for (size_t i = 0; i < e->partition_count; i++)
        if (t->partition_count == 0 || bsearch(&e->partitions[i], t->partitions, t->partition_count,
                                               sizeof(t->partitions[0]), compare_partitions) == NULL)
            return false;
    return true;
}

/* Returns the sorted union of the transaction's and the event's partitions. The caller frees it. */
static uint64_t *merge_partitions(const struct transaction *t, const struct transaction_event *e,
                                  size_t *count)
{
    uint64_t *merged = memory_alloc((t->partition_count + e->partition_count + 1) * sizeof(*merged));
    /* The additions are sorted at the end of the array, where the output never overtakes them. */
    uint64_t *added = merged + t->partition_count;
    for (size_t i = 0; i < e->partition_count; i++)
        added[i] = e->partitions[i];
    qsort(added, e->partition_count, sizeof(*added), compare_partitions);
    *count = 0;
    for (size_t i = 0, k = 0; i < t->partition_count || k < e->partition_count;) {
        bool takes_old = k == e->partition_count || (i < t->partition_count && t->partitions[i] < added[k]);
        uint64_t next = takes_old ? t->partitions[i++] : added[k++];
        if (*count == 0 || merged[*count - 1] != next)
            merged[(*count)++] = next;
    }
    return merged;
}

static void add(struct machine_step *s)
{
    enum { SMALL_TRANSACTION_PARTITIONS = 16 };
    struct transaction *t = s->t;
    if (!check_writer(s) || awaits_markers(s) || has_partitions(t, s->event))
        return;
    bool begins = t->state != TRANSACTION_ONGOING;
    if (begins && producer_serial(t->producer.id) < s->context->recovered_producer_id) {
        reject(s, ERR_FENCED_PRODUCER,
               "the cluster has recovered from a lost majority; initialize the producer again");
        return;
    }
    if (!s->context->may_grow || (begins && !s->context->may_begin)) {
        reject_at_limit(s, s->context->may_grow ? LIMIT_OPEN_TRANSACTIONS : LIMIT_TRANSACTION_TABLE_BYTES);
        return;
    }
    size_t count;
    uint64_t *merged = merge_partitions(t, s->event, &count);
    if (!limit_admits_up_to(s->context->env, LIMIT_TRANSACTION_PARTITIONS, s->context->partitions_max,
                            count)) {
        free(merged);
        reject(s, ERR_TOO_LARGE, limit_message(s->context->env, LIMIT_TRANSACTION_PARTITIONS));
        return;
    }
    if (count > SMALL_TRANSACTION_PARTITIONS && s->context->is_short_of_memory) {
        free(merged);
        reject_at_limit(s, LIMIT_TRANSACTION_PARTITION_BYTES);
        return;
    }
    free(t->partitions);
    t->partitions = merged;
    t->partition_count = count;
    if (begins) {
        t->previous = NO_PRODUCER_IDENTITY;
        t->start_time_ms = s->context->now_ms;
        t->start_time_trusted = s->context->clock_trusted;
    }
    move(s, TRANSACTION_ONGOING);
}

static void verify(struct machine_step *s)
{
    if (check_writer(s) && !awaits_markers(s) && !has_partitions(s->t, s->event))
        reject(s, ERR_INVALID_TRANSACTION_STATE, "the partition was not added to the transaction");
}

/* ---- events ---- */

static void time_out(struct machine_step *s)
{
    if (s->t->state == TRANSACTION_ONGOING)
        (void)decide_and_fence(s, OUTCOME_ABORTED_BY_TIMEOUT, true);
}

static void expire(struct machine_step *s)
{
    s->result.changed = transaction_exists(s->t) && !transaction_is_unfinished(s->t);
    if (s->result.changed)
        transaction_close(s->t);
}

static void end(struct machine_step *s)
{
    if (s->event->raises_epoch && !SABOTAGED(s->context->keeps_epoch))
        end_v2(s);
    else
        end_v1(s);
}

/* The state before the step may come from a disk. It then has passed only the checks of id_table.c. */
static void check_step(const struct machine_step *s)
{
    const struct transaction *t = s->t;
    const struct transaction_result *r = &s->result;
    ASSERT(r->status == 0 || (!r->changed && r->progress == TRANSACTION_RESPOND));
    ASSERT(r->outcome == OUTCOME_UNDECIDED || (r->changed && transaction_is_ending(t)));
    ASSERT(r->progress != TRANSACTION_AWAIT_MARKERS || transaction_is_ending(t));
    if (!r->changed || !transaction_exists(t))
        return;

    /* The replicas would reject any other record as corrupt. */
    ASSERT(t->producer.epoch >= 0 && t->producer.epoch <= PRODUCER_EPOCH_LAST);
    ASSERT(!transaction_is_ending(t) || (t->marked.id >= 0 && t->marked.epoch >= 0));
}

struct transaction_result transaction_step(struct transaction *t, struct transaction_event *event,
                                           struct transaction_context *context)
{
    static void (*const handlers[])(struct machine_step * s) = {
        [TRANSACTION_EVENT_INIT] = init,
        [TRANSACTION_EVENT_ADD] = add,
        [TRANSACTION_EVENT_VERIFY] = verify,
        [TRANSACTION_EVENT_END] = end,
        [TRANSACTION_EVENT_ABORT] = abort_for_operator,
        [TRANSACTION_EVENT_TIMEOUT] = time_out,
        [TRANSACTION_EVENT_MARKERS_WRITTEN] = complete,
        [TRANSACTION_EVENT_EXPIRE] = expire,
    };
    struct machine_step s = {.t = t, .event = event, .context = context};
    handlers[event->kind](&s);
    check_step(&s);

    s.result.producer = t->producer;
    return s.result;
}
