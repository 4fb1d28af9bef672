/* A produce request after validation (produce_queue.c): the producer's sequence, the proposal and the
 * response. */
#include "node/partition/internal.h"

#include "node/base/assert.h"
#include "node/base/memory.h"
#include "node/env/sabotage.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* One proposal. It outlives requests that are answered before the commit (acks 1 and 0), and a repeat of the
 * batch that arrives meanwhile waits here too. */
struct in_flight {
    struct proposal proposal;
    struct producer_pending sequence; /* begun when producer_id >= 0 */
    struct partition *partition;
    struct queue waiting; /* produce_req */
    size_t size;
    int32_t record_count;
    int64_t log_append_time_ms;
    uint64_t proposed_ns;
    uint64_t stored_ns;
    bool idempotent;
    bool stored; /* on the leader's disk */
};

/* ---- answers ---- */

static void count_answer(struct broker_metrics *m, const struct produce_req *req, uint64_t now_ns)
{
    if (req->status != 0) {
        error_counters_add(&m->produce_errors, req->status);
        return;
    }
    histogram_record(&m->stages[STAGE_ACK], now_ns - req->started_ns);
    m->acks[req->durability == ACKS_ALL
                ? DURABILITY_ALL
                : (req->durability == ACKS_LEADER ? DURABILITY_LEADER : DURABILITY_NONE)]++;
    if (req->duplicate)
        m->duplicates++;
}

void produce_complete_due(struct broker *b)
{
    struct queue due;
    queue_move(&b->completed, &due);
    while (!queue_empty(&due)) {
        struct produce_req *req = QUEUE_ENTRY(queue_first(&due), struct produce_req, node);
        queue_remove(&req->node);
        b->answers_given++;
        req->cb(req, req->status);
    }
}

static void on_complete(struct env_task *task)
{
    produce_complete_due(container_of(task, struct broker, complete));
}

/* Answers are given together, after the turn's callbacks: the answerer may then propose, close and write at
 * will. */
static void complete(struct broker *b, struct produce_req *req, int status)
{
    req->status = status;
    if (status != 0)
        req->base_offset = -1;
    count_answer(&b->metrics, req, env_clock_ns(b->env));
    queue_push(&b->completed, &req->node);
    b->answers_queued++;
    env_defer(b->env, &b->complete, on_complete);
}

static int refuse(struct produce_req *req, int status, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
static int refuse(struct produce_req *req, int status, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(req->message, sizeof req->message, format, arguments);
    va_end(arguments);
    return status;
}

/* ---- outcome of a proposal ---- */

static void answer_waiting(struct in_flight *f, struct queue *node, int status, int durability)
{
    struct produce_req *req = QUEUE_ENTRY(node, struct produce_req, node);
    queue_remove(&req->node);
    req->durability = durability;
    complete(f->partition->broker, req, status);
}

static void on_stored(struct proposal *proposal)
{
    struct in_flight *f = container_of(proposal, struct in_flight, proposal);
    struct broker *b = f->partition->broker;
    f->stored = true;
    f->stored_ns = env_clock_ns(b->env);
    histogram_record(&b->metrics.stages[STAGE_STORE], f->stored_ns - f->proposed_ns);

    for (struct queue *node = queue_first(&f->waiting), *next; node != &f->waiting; node = next) {
        next = node->next;
        if (QUEUE_ENTRY(node, struct produce_req, node)->acks == ACKS_LEADER ||
            env_sabotaged(b->env, SABOTAGE_ACK_BEFORE_QUORUM))
            answer_waiting(f, node, 0, ACKS_LEADER);
    }
}

static void on_committed(struct proposal *proposal, int status)
{
    struct in_flight *f = container_of(proposal, struct in_flight, proposal);
    struct partition *p = f->partition;
    struct broker *b = p->broker;
    if (status == 0) {
        uint64_t now_ns = env_clock_ns(b->env);
        histogram_record(&b->metrics.stages[STAGE_COMMIT], now_ns - f->proposed_ns);
        if (f->stored)
            histogram_record(&b->metrics.stages[STAGE_REPLICATE], now_ns - f->stored_ns);
        p->metrics.records_in += (uint64_t)f->record_count;
        p->metrics.bytes_in += f->size;
    }
    if (f->idempotent)
        producer_table_end(p->producers, &f->sequence);
    ASSERT(b->in_flight_bytes >= f->size);
    b->in_flight_bytes -= f->size;
    while (!queue_empty(&f->waiting))
        answer_waiting(f, queue_first(&f->waiting), status, ACKS_ALL);
    free(f);
    partition_unref(p);
}

/* ---- proposing ---- */

static int check_room(const struct partition *p, struct produce_req *req, size_t size)
{
    const struct broker *b = p->broker;
    /* One batch is let in however large it is: a small bound must not shut a topic with large batches out for
     * ever. */
    if (b->in_flight_bytes > 0 && b->in_flight_bytes + size > b->options.produce_bytes)
        return refuse(req, ERR_OVERLOADED, "%zu bytes are in flight on this node, the limit is %llu",
                      b->in_flight_bytes, (unsigned long long)b->options.produce_bytes);
    if (req->acks != ACKS_ALL)
        return 0;
    unsigned in_sync = raft_group_in_sync_count(p->group);
    unsigned replicas;
    raft_group_replicas(p->group, &replicas);
    /* As in Kafka, a setting above the number of replicas requires all of them. */
    if (in_sync < p->config.min_insync_replicas && in_sync < replicas)
        return refuse(req, ERR_NOT_ENOUGH_REPLICAS, "%u replicas are in sync, min.insync.replicas=%u",
                      in_sync, p->config.min_insync_replicas);
    return 0;
}

/* Makes the request wait for the durability it asked for. */
static void await_durability(struct in_flight *f, struct produce_req *req)
{
    req->base_offset = f->proposal.base_offset;
    req->log_append_time_ms = f->log_append_time_ms;
    if (req->acks == ACKS_NONE || (req->acks == ACKS_LEADER && f->stored)) {
        req->durability = req->acks;
        complete(f->partition->broker, req, 0);
    } else {
        queue_push(&f->waiting, &req->node);
    }
}

/* Records without a timestamp get one, or retention would delete them as the oldest of all. */
static bool gets_append_time(const struct partition *p, const struct produce_req *req)
{
    return p->config.log_append_time || !req->has_timestamps;
}

/* A batch whose asker may let it wait here (service/router.h), and does not know of it yet: later
 * ones must not pass it, nor hear that it is missing. */
static bool follows_refused(const struct partition *p)
{
    return p->refused_answer > p->broker->answers_given;
}

static int refuse_as_well(const struct partition *p, struct produce_req *req)
{
    return refuse(req, p->refusal, "an earlier batch has just been refused: %s", error_text(p->refusal));
}

static void note_refusal(struct partition *p, int status)
{
    if (status != ERR_OVERLOADED && status != ERR_NOT_LEADER && status != ERR_LEADER_NOT_AVAILABLE)
        return;
    p->refusal = status;
    p->refused_answer = p->broker->answers_queued;
}

static int propose(struct partition *p, struct produce_req *req, const struct slice *batch,
                   const struct batch_header *header)
{
    struct broker *b = p->broker;
    if (follows_refused(p))
        return refuse_as_well(p, req);
    int status = check_room(p, req, batch->size);
    if (status != 0)
        return status;
    struct in_flight *f = memory_zalloc(sizeof *f);
    f->partition = p;
    f->size = batch->size;
    f->record_count = header->record_count;
    f->log_append_time_ms = -1;
    f->idempotent = header->producer_id >= 0;
    f->proposal.stored = on_stored;
    queue_init(&f->waiting);
    if (gets_append_time(p, req)) {
        f->log_append_time_ms = partition_time_ms(p);
        batch_set_log_append_time(batch->data, batch->size, f->log_append_time_ms);
    }
    f->proposed_ns = env_clock_ns(b->env);
    histogram_record(&b->metrics.stages[STAGE_VALIDATE], f->proposed_ns - req->started_ns);

    status = raft_group_propose(p->group, &f->proposal, batch, on_committed);
    if (status != 0) {
        free(f);
        return status;
    }
    partition_ref(p);
    b->in_flight_bytes += f->size;
    if (f->idempotent)
        producer_table_begin(p->producers, header, &f->sequence);
    await_durability(f, req);
    return 0;
}

/* ---- the producer's sequence ---- */

static void answer_duplicate(struct partition *p, struct produce_req *req, const struct producer_batch *batch)
{
    req->duplicate = true;
    req->base_offset = batch->base_offset;
    req->log_append_time_ms = p->config.log_append_time ? batch->timestamp_ms : -1;
    req->durability = ACKS_ALL; /* it is committed, whatever was asked for */
    complete(p->broker, req, 0);
}

static int refuse_sequence(struct produce_req *req, int status, const struct batch_header *header,
                           const struct producer_check *found)
{
    switch (status) {
    case ERR_FENCED_PRODUCER:
        return refuse(req, status, "producer %lld has epoch %d by now, this batch has %d",
                      (long long)header->producer_id, found->epoch, header->producer_epoch);
    case ERR_EARLIER_BATCH_MISSING:
        return refuse(req, status,
                      "producer %lld: an earlier batch was rejected and must be retried before sequence %d",
                      (long long)header->producer_id, header->base_sequence);
    case ERR_DUPLICATE_SEQUENCE:
        return refuse(req, status, "producer %lld: sequence %d is already stored, before its last %d batches",
                      (long long)header->producer_id, header->base_sequence, PRODUCER_BATCHES);
    case ERR_OUT_OF_ORDER_SEQUENCE:
        return refuse(req, status, "producer %lld: the next sequence is %d, this batch has %d",
                      (long long)header->producer_id, found->expected_sequence, header->base_sequence);
    default:
        return refuse(req, status, "producer %lld: epoch %d or sequence %d is negative",
                      (long long)header->producer_id, header->producer_epoch, header->base_sequence);
    }
}

/* Returns true if the batch would overtake an earlier one of its connection that the producer will retry. A
 * Kafka client takes ERR_OUT_OF_ORDER_SEQUENCE for lost data and starts a new epoch, in which it stores its
 * unacknowledged batches a second time (docs/decisions/0026). */
static bool overtakes_earlier(const struct unacked_sequences *earlier, int32_t sequence, int verdict,
                              const struct producer_check *found)
{
    if (!earlier->any || !sequence_is_before(earlier->first, sequence))
        return false;
    if (verdict == PRODUCER_FIRST)
        return true;
    return verdict == ERR_OUT_OF_ORDER_SEQUENCE && sequence_is_before(found->expected_sequence, sequence) &&
           !sequence_is_before(earlier->last, found->expected_sequence);
}

/* Returns true if the batch may have overtaken one that the previous leader rejected: it leaves a gap, its
 * producer has stored nothing under this leader, and it is not a retry. A client retries in order, so a gap
 * that is still there at the retry is real. */
static bool overtakes_at_failover(const struct partition *p, const struct unacked_sequences *earlier,
                                  int32_t sequence, int verdict, const struct producer_check *found)
{
    if (!earlier->first_attempt)
        return false;
    return verdict == ERR_OUT_OF_ORDER_SEQUENCE && sequence_is_before(found->expected_sequence, sequence) &&
           p->leader_start_offset > 0 && found->last_offset < p->leader_start_offset;
}

struct gap_check {
    struct read_index_req read_index;
    struct partition *partition;
    struct produce_req *req;
};

static void on_gap_checked(struct read_index_req *read_index, int status)
{
    struct gap_check *check = container_of(read_index, struct gap_check, read_index);
    if (status != 0)
        check->req->message[0] = '\0';
    complete(check->partition->broker, check->req, status == 0 ? ERR_OUT_OF_ORDER_SEQUENCE : ERR_NOT_LEADER);
    partition_unref(check->partition);
    free(check);
}

/* A deposed leader sees a gap where its successor has stored batches, and ERR_OUT_OF_ORDER_SEQUENCE can be
 * fatal to a Kafka client. So a majority must confirm the leadership first (ReadIndex). */
static int report_gap_if_leader(struct partition *p, struct produce_req *req)
{
    struct gap_check *check = memory_zalloc(sizeof *check);
    check->partition = p;
    check->req = req;
    int status = raft_group_read_index(p->group, &check->read_index, on_gap_checked);
    if (status != 0) {
        req->message[0] = '\0';
        free(check);
        return status;
    }
    partition_ref(p);
    return 0;
}

static int submit(struct partition *p, struct produce_req *req, const struct slice *batch,
                  const struct batch_header *header)
{
    if (header->producer_id < 0 || env_sabotaged(p->broker->env, SABOTAGE_RETRY_ACCEPTED))
        return propose(p, req, batch, header);
    struct producer_check found;
    int verdict = producer_table_check(p->producers, header, &found);
    if ((overtakes_earlier(&req->earlier, header->base_sequence, verdict, &found) ||
         overtakes_at_failover(p, &req->earlier, header->base_sequence, verdict, &found)) &&
        !env_sabotaged(p->broker->env, SABOTAGE_REJECTION_FORGOTTEN))
        verdict = ERR_EARLIER_BATCH_MISSING;
    switch (verdict) {
    case PRODUCER_FIRST: {
        int status = producers_admit(p, req->message, sizeof req->message);
        return status != 0 ? status : propose(p, req, batch, header);
    }
    case PRODUCER_APPEND:
        return propose(p, req, batch, header);
    case PRODUCER_DUPLICATE:
        answer_duplicate(p, req, &found.batch);
        return 0;
    case PRODUCER_REPEAT:
        req->duplicate = true;
        await_durability(container_of(found.pending, struct in_flight, sequence), req);
        return 0;
    default:
        if ((verdict == ERR_OUT_OF_ORDER_SEQUENCE || verdict == ERR_EARLIER_BATCH_MISSING) &&
            follows_refused(p))
            return refuse_as_well(p, req);
        refuse_sequence(req, verdict, header, &found);
        return verdict == ERR_OUT_OF_ORDER_SEQUENCE && req->earlier.tracked ? report_gap_if_leader(p, req)
                                                                            : verdict;
    }
}

/* ---- validation ---- */

int produce_check_partition(const struct partition *p, struct produce_req *req)
{
    if (req->acks != ACKS_ALL && req->acks != ACKS_LEADER && req->acks != ACKS_NONE)
        return refuse(req, ERR_INVALID_ARGUMENT, "acks=%d is none of -1 (all), 0, 1", req->acks);
    uint32_t leader_id;
    int32_t leader_epoch;
    int status = partition_check_leader(p, &leader_id, &leader_epoch);
    if (status != 0)
        return status;
    /* Earlier batches of this client may have failed when the previous term ended. */
    return req->term == raft_group_term(p->group) ? 0 : ERR_NOT_LEADER;
}

int produce_check_order(const struct partition *p, struct produce_req *req)
{
    return follows_refused(p) ? refuse_as_well(p, req) : 0;
}

void produce_reject(struct partition *p, struct produce_req *req, int status)
{
    complete(p->broker, req, status);
    note_refusal(p, status);
}

void produce_submit(struct partition *p, struct produce_req *req, const struct slice *batch,
                    const struct validation *validation)
{
    req->has_timestamps = validation->has_timestamps;
    int status = submit(p, req, batch, &validation->header);
    if (status != 0)
        produce_reject(p, req, status);
}

void partition_produce(struct partition *p, struct produce_req *req, const struct slice *batch, int acks,
                       void (*cb)(struct produce_req *req, int status))
{
    req->base_offset = -1;
    req->log_append_time_ms = -1;
    req->durability = acks;
    req->duplicate = false;
    req->message[0] = '\0';
    req->cb = cb;
    queue_init(&req->node);
    req->acks = acks;
    req->started_ns = env_clock_ns(p->broker->env);
    req->term = partition_is_running(p) ? raft_group_term(p->group) : 0;
    produce_queue_add(p, req, batch);
}
