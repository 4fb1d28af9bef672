/* Handles a produce request after validation (produce_queue.c): checks the producer's sequence, proposes the
 * batch and queues the response. */
#include "node/base/node_set.h"
#include "node/env/limit_usage.h"
#include "node/partition/internal.h"
#include "node/partition/producers/own_id.h"

#include "node/base/assert.h"
#include "node/cluster/role/role.h"
#include "node/env/sabotage.h"
#include "node/partition/producers/chain.h"
#include "node/partition/producers/producer_users.h"
#include "node/storage/disk_reserve.h"
#include "proto/kafka/migration.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

/* A proposed batch that is not committed yet. It outlives requests that complete before the commit (acks=0
 * and acks=1). Retries of the same batch also wait on it. */
struct in_flight {
    struct proposal proposal;
    struct producer_pending sequence; /* Used only if the producer is idempotent. */
    struct producer_table *table;     /* The table of `sequence`, or NULL. */
    struct partition *partition;
    struct list waiting; /* The produce_reqs that wait for this batch. */
    size_t size;
    int32_t record_count;
    int64_t log_append_time_ms;
    uint64_t proposed_ns;
    uint64_t stored_ns;
    bool stored; /* The batch is durable on the leader's disk. */
};

/* ---- responses ---- */

static void count_response(struct broker_metrics *m, const struct produce_req *req, uint64_t now_ns)
{
    if (req->status != 0) {
        error_counters_add(&m->produce_errors, req->status);
        return;
    }
    histogram_record(&m->stages[STAGE_ACK], now_ns - req->started_ns);
    if (req->durability == ACKS_ALL)
        m->acks[DURABILITY_ALL]++;
    else if (req->durability == ACKS_LEADER)
        m->acks[DURABILITY_LEADER]++;
    else
        m->acks[DURABILITY_NONE]++;
    if (req->duplicate)
        m->duplicates++;
}

void produce_complete_due(struct broker *b)
{
    struct list due;
    list_move(&b->completed, &due);
    while (!list_empty(&due)) {
        struct produce_req *req = LIST_ITEM(list_first(&due), struct produce_req, node);
        list_remove(&req->node);
        b->responses_delivered++;
        struct record_error *errors = req->record_errors;
        req->cb(req, req->status);
        free(errors);
    }
}

static void on_complete(struct env_task *task)
{
    produce_complete_due(container_of(task, struct broker, complete));
}

void produce_complete(struct broker *b, struct produce_req *req, int status)
{
    req->status = status;
    if (status != 0)
        req->base_offset = -1;
    count_response(&b->metrics, req, env_clock_ns(b->env));
    list_push(&b->completed, &req->node);
    b->responses_queued++;
    env_defer(b->env, &b->complete, on_complete);
}

/* ---- outcome of a proposal ---- */

static void respond(struct in_flight *f, struct produce_req *req, int status, int durability)
{
    list_remove(&req->node);
    req->durability = durability;
    if (status == 0 && durability != ACKS_NONE)
        gate_acknowledge(f->partition, req, f->proposal.base_offset + f->record_count);
    else
        produce_complete(f->partition->broker, req, status);
}

static void on_stored(struct proposal *proposal)
{
    struct in_flight *f = container_of(proposal, struct in_flight, proposal);
    struct broker *b = f->partition->broker;
    f->stored = true;
    f->stored_ns = env_clock_ns(b->env);
    histogram_record(&b->metrics.stages[STAGE_STORE], f->stored_ns - f->proposed_ns);

    for (struct list *node = list_first(&f->waiting), *next; node != &f->waiting; node = next) {
        next = node->next;
        if (LIST_ITEM(node, struct produce_req, node)->acks == ACKS_LEADER ||
            env_sabotaged(b->env, SABOTAGE_ACK_BEFORE_QUORUM))
            respond(f, LIST_ITEM(node, struct produce_req, node), 0, ACKS_LEADER);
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
        if (!f->stored)
            histogram_record(&b->metrics.stages[STAGE_STORE], now_ns - f->proposed_ns);
        histogram_record(&b->metrics.stages[STAGE_REPLICATE], f->stored ? now_ns - f->stored_ns : 0);
        p->metrics.records_in += (uint64_t)f->record_count;
        p->metrics.bytes_in += f->size;
        if (!p->is_internal)
            traffic_add(&b->metrics.produced, (uint64_t)f->record_count, f->size);
    }
    if (f->table != NULL)
        producer_table_end(f->table, &f->sequence);
    ASSERT(b->in_flight_bytes >= f->size);
    b->in_flight_bytes -= f->size;
    fair_hold_set(&p->in_flight_share,
                  p->in_flight_share.amount - min_u64(f->size, p->in_flight_share.amount));
    while (!list_empty(&f->waiting))
        respond(f, LIST_ITEM(list_first(&f->waiting), struct produce_req, node), status, ACKS_ALL);
    free(f);
    partition_unref(p);
}

/* ---- proposing ---- */

static bool exceeds_in_flight_limit(const struct broker *b, size_t size)
{
    /* If nothing is in flight, accept a batch of any size. Otherwise a small limit would block large batches
     * forever. */
    return b->in_flight_bytes > 0 && !limit_admits_up_to(b->options.env, LIMIT_PRODUCE_BYTES,
                                                         b->options.produce_bytes, b->in_flight_bytes + size);
}

static int check_in_sync(const struct partition *p, struct produce_req *req)
{
    unsigned in_sync = raft_group_in_sync_count(p->group);
    if (in_sync >= p->config.min_insync_replicas)
        return 0;
    unsigned count;
    const uint32_t *ids = raft_group_voters(p->group, &count);
    struct node_set voters;
    unsigned replicas = node_set_parse(&voters, ids, count) ? node_set_host_count(&voters) : count;
    /* As in Kafka, a setting above the declared number of replicas requires only that number. */
    if (in_sync < (p->has_spare && replicas > 2 ? 2 : replicas))
        return produce_fail(req, ERR_NOT_ENOUGH_REPLICAS, "%u replicas are in sync, min.insync.replicas=%u",
                            in_sync, p->config.min_insync_replicas);
    return 0;
}

/* The Raft group would reject the batch too, but without a message, and only after its verification. */
static int check_role(const struct partition *p, struct produce_req *req)
{
    const char *rejection = cluster_write_rejection(p->broker->cluster);
    return rejection != NULL ? produce_fail(req, ERR_NOT_PRIMARY, "%s", rejection) : 0;
}

/* Only copies may use the offsets of a topic that is being migrated (proto/kafka/migration.h). */
static int check_migration(const struct partition *p, struct produce_req *req,
                           const struct batch_header *header)
{
    const struct env *env = p->broker->env;
    if (!req->is_copy)
        return !p->config.is_migrating || env_sabotaged(env, SABOTAGE_MIGRATION_UNGUARDED)
                   ? 0
                   : produce_fail(req, ERR_MIGRATING,
                                  "the topic is being copied from another cluster; produce there until "
                                  "`flotilla migrate cutover` has run");
    if (!p->config.is_migrating || raft_group_term(p->group) < MIGRATION_FIRST_EPOCH)
        return produce_fail(req, ERR_INVALID_CONFIG,
                            "the topic has been cut over, or was not created with " MIGRATION_SETTING
                            "=true");
    int64_t end = raft_group_next_offset(p->group);
    if (header->base_offset != end && !env_sabotaged(env, SABOTAGE_COPY_MISPLACED))
        return produce_fail(req, ERR_CONFLICT, "the copy begins at offset %lld, but the log ends at %lld",
                            (long long)header->base_offset, (long long)end);
    return 0;
}

static int check_space(const struct partition *p, struct produce_req *req)
{
    /* Internal topics may use the reserve, because consumers commit their offsets there, and a full disk is
     * an event. */
    if (!p->is_internal && raft_group_lacks_space(p->group, DISK_SPACE_LOW))
        return produce_fail(
            req, ERR_READ_ONLY,
            "too few replicas have free disk space above disk-reserve; consume or delete records");
    return 0;
}

static int check_admission(struct partition *p, struct produce_req *req, size_t size)
{
    const struct broker *b = p->broker;
    if (p->in_flight_share.account == NULL && limit_has_shares(b->env))
        fair_table_open(&p->in_flight_share, b->env, LIMIT_PRODUCE_BYTES, NULL, partition_owner(p));
    if (exceeds_in_flight_limit(b, size) || !fair_table_admits(&p->in_flight_share, size))
        return produce_fail(req, ERR_OVERLOADED, "%s", limit_message(b->options.env, LIMIT_PRODUCE_BYTES));
    int status = check_space(p, req);
    return status == 0 && req->acks == ACKS_ALL ? check_in_sync(p, req) : status;
}

static int admit_batch(const struct partition *p, struct produce_req *req, size_t size)
{
    const struct broker_options *options = &p->broker->options;
    enum batch_purpose purpose = req->only_deletes ? BATCH_DELETES : BATCH_ADDS;
    struct error error;
    if (options->admit == NULL ||
        options->admit(options->admit_data, p->raft_group_id, purpose, size, &error) == 0)
        return 0;
    return produce_fail_with(req, &error);
}

static int admit_producer(struct partition *p, struct produce_req *req, int64_t producer_id)
{
    struct error error;
    return producers_admit(p, producer_id, req->user, &error) == 0 ? 0 : produce_fail_with(req, &error);
}

/* Completes the request if the batch already has the requested durability; otherwise makes it wait. */
static void await_durability(struct in_flight *f, struct produce_req *req)
{
    req->base_offset = f->proposal.base_offset;
    req->log_append_time_ms = f->log_append_time_ms;
    if (req->acks == ACKS_NONE || (req->acks == ACKS_LEADER && f->stored))
        respond(f, req, 0, req->acks);
    else
        list_push(&f->waiting, &req->node);
}

/* Returns true if the batch gets the log append time. This includes batches without timestamps, which
 * retention would otherwise treat as the oldest records and delete. */
static bool gets_append_time(const struct partition *p, const struct produce_req *req,
                             const struct batch_header *header)
{
    if (req->is_copy)
        return header->record_count > 0 && !req->has_timestamps;
    return p->config.log_append_time || !req->has_timestamps;
}

/* Returns true if an earlier batch was rejected and its callback has not run yet. The service layer may queue
 * and resubmit that batch (service/partition_router.h), so later batches must neither overtake it nor fail
 * with a sequence gap. */
static bool follows_rejected_batch(const struct partition *p)
{
    return p->rejection_position > p->broker->responses_delivered;
}

static int reject_after_earlier(const struct partition *p, struct produce_req *req)
{
    return produce_fail(req, p->rejection_error, "an earlier batch was just rejected: %s",
                        error_text(p->rejection_error));
}

static void record_rejection(struct partition *p, int status)
{
    if (status != ERR_OVERLOADED && status != ERR_NOT_LEADER && status != ERR_LEADER_NOT_AVAILABLE)
        return;
    p->rejection_error = status;
    p->rejection_position = p->broker->responses_queued;
}

void produce_report_proposed(struct partition *p, const struct slice *batch)
{
    struct batch_header header;
    int status = batch_header_decode(batch->data, batch->size, batch->size, &header);
    ASSERT(status == 0);
    if (batch_last_time_us(&header) > 0)
        p->proposed_time_us = batch_last_time_us(&header);
    if (p->extension != NULL)
        p->extension->proposed(p->extension_state, &header, batch);
    removals_note_proposed(p, &header, batch);
}

/* Returns the earliest exact time for the next record. A former leader's time may have been slightly ahead.
 */
static int64_t next_time_us(const struct partition *p)
{
    /* Beyond this, a wrong time or a flood of records would delay retention. */
    enum { AHEAD_MAX_US = 60 * 1000 * 1000 };
    /* A timestamp has only milliseconds, so a clock that agrees with it provides the rest. */
    int64_t now_us = max_i64(partition_timestamp_ms(p), 0) * 1000;
    const int64_t clock_us = env_wall_us(p->broker->env);
    if (clock_us >= now_us && clock_us < now_us + 2000)
        now_us = clock_us;
    /* Either can date from before the time was set back, and must not hide the other. */
    const int64_t limit_us = now_us + AHEAD_MAX_US;
    const int64_t last_us = max_i64(p->applied_time_us < limit_us ? p->applied_time_us : 0,
                                    p->proposed_time_us < limit_us ? p->proposed_time_us : 0);
    if (last_us > 0 && env_sabotaged(p->broker->env, SABOTAGE_EXACT_TIME_REPEATED))
        return last_us;
    return max_i64(last_us + 1, now_us);
}

/* Proposes the batch to the Raft group. Returns 0 and stores its record in `out`, or returns an error. */
static int start_in_flight(struct partition *p, const struct slice *batch, const struct batch_header *header,
                           bool sets_append_time, struct in_flight **out)
{
    struct broker *b = p->broker;
    struct in_flight *f = memory_zalloc(sizeof *f);
    f->partition = p;
    f->size = batch->size;
    f->record_count = header->record_count;
    f->log_append_time_ms = -1;
    f->table = header->producer_id >= 0 && header->producer_id < PRODUCER_ID_FIRST_KEY ? p->producers : NULL;
    f->proposal.stored = on_stored;
    list_init(&f->waiting);
    if (sets_append_time && topic_config_has_exact_times(&p->config)) {
        f->log_append_time_ms = batch_set_exact_time(batch->data, batch->size, next_time_us(p));
    } else if (sets_append_time) {
        f->log_append_time_ms = partition_timestamp_ms(p);
        batch_set_log_append_time(batch->data, batch->size, f->log_append_time_ms);
    }
    f->proposed_ns = env_clock_ns(b->env);
    int status = raft_group_propose(p->group, &f->proposal, batch, on_committed);
    if (status != 0) {
        free(f);
        return status;
    }
    partition_ref(p);
    b->in_flight_bytes += f->size;
    fair_hold_set(&p->in_flight_share, p->in_flight_share.amount + f->size);
    if (f->table != NULL) {
        struct batch_header stamped = *header;
        stamped.base_offset = f->proposal.base_offset;
        producer_table_begin(f->table, &stamped, &f->sequence);
    }
    produce_report_proposed(p, batch);
    *out = f;
    return 0;
}

struct owner_change {
    struct proposal proposal;
    struct partition *partition;
    struct producer_pending pending;
};

static void on_owner_changed(struct proposal *proposal, int status)
{
    struct owner_change *change = container_of(proposal, struct owner_change, proposal);
    (void)status; /* The batch behind it reports a failure. */
    producer_table_end(change->partition->producers, &change->pending);
    partition_unref(change->partition);
    free(change);
}

/* Proposes a chain's owner ahead of its batch, unless the table will still have it at that batch. The entry
 * blocks the chain even if the batch is rejected, so that no batch of the previous owner follows it. */
static int propose_owner(struct partition *p, int64_t producer_id, struct chain_owner owner)
{
    struct chain_owner known = producer_table_chain_owner(p->producers, producer_id);
    if (known.name_check == owner.name_check && known.ticket == owner.ticket && !p->expiry_is_proposed)
        return 0;
    unsigned char entry[CHAIN_ENTRY_SIZE];
    chain_entry_encode(entry, producer_id, owner);
    struct owner_change *change = memory_zalloc(sizeof *change);
    int status = raft_group_propose_state(p->group, &change->proposal, entry, sizeof entry, on_owner_changed);
    if (status != 0) {
        free(change);
        return status;
    }
    change->partition = p;
    partition_ref(p);
    producer_table_begin_chain_entry(p->producers, producer_id, &change->pending);
    return 0;
}

static void on_state_done(struct proposal *proposal, int status)
{
    (void)status; /* A proposal fails only with its leader's term, which the extension tracks itself. */
    free(proposal);
}

static int propose_state(struct partition *p, const void *entry, size_t size)
{
    struct proposal *proposal = memory_zalloc(sizeof *proposal);
    int status = raft_group_propose_state(p->group, proposal, entry, size, on_state_done);
    if (status != 0)
        free(proposal);
    return status;
}

/* Works like start_in_flight, but first proposes the entry that the extension ties to the batch. */
static int start_admitted(struct partition *p, const struct slice *batch, const struct batch_header *header,
                          bool sets_append_time, struct in_flight **out)
{
    const struct bytes *tied = p->extension != NULL ? p->extension->tied_entry(p->extension_state) : NULL;
    int status;
    if (tied != NULL && ((status = raft_group_check_proposal(p->group, batch->size)) != 0 ||
                         (status = propose_state(p, tied->data, tied->size)) != 0))
        return status;
    status = start_in_flight(p, batch, header, sets_append_time, out);
    ASSERT(status == 0 || tied == NULL); /* The entry would otherwise apply to another batch. */
    return status;
}

static int propose(struct partition *p, struct produce_req *req, const struct slice *batch,
                   const struct batch_header *header)
{
    struct in_flight *f;
    if (follows_rejected_batch(p))
        return reject_after_earlier(p, req);
    int status = check_role(p, req);
    if (status == 0)
        status = check_migration(p, req, header);
    if (status == 0)
        status = check_admission(p, req, batch->size);
    if (status == 0 && req->chain_owner.name_check != 0)
        status = propose_owner(p, header->producer_id, req->chain_owner);
    if (status == 0)
        status = removals_admit(p, req);
    /* The extension comes first, because it finds duplicates, which need no space. */
    if (status == 0 && p->extension != NULL)
        status = p->extension->admit(p->extension_state, req, header, batch);
    if (status == 0)
        status = admit_batch(p, req, batch->size);
    if (status == 0)
        status = start_admitted(p, batch, header, gets_append_time(p, req, header), &f);
    if (status != 0)
        return status;
    if (f->table != NULL)
        producers_note_user(p, header->producer_id, req->user);
    histogram_record(&p->broker->metrics.stages[STAGE_VALIDATE], f->proposed_ns - req->started_ns);
    loop_lag_keep_sampling(&p->broker->metrics.loop_lag);
    await_durability(f, req);
    return 0;
}

/* ---- proposals of the extension ---- */

int partition_propose_state(struct partition *p, const void *entry, size_t size)
{
    if (!partition_is_running(p))
        return ERR_NOT_LEADER;
    int status = removals_propose(p); /* The entry may depend on them. */
    return status != 0 ? status : propose_state(p, entry, size);
}

/* Returns true if the batch would take the last part of the local reserve. An append that waits for space
 * blocks every later entry of its log, including the purge that would free the space. */
static bool exhausts_reserve(const struct partition *p, size_t size)
{
    enum { KEPT_PART = 4, KEPT_BYTES_MAX = 1 << 20 };
    const struct disk_reserve *reserve = p->broker->options.reserve;
    if (reserve == NULL || disk_reserve_bytes(reserve) == 0)
        return false;
    const uint64_t kept_bytes = min_u64(disk_reserve_bytes(reserve) / KEPT_PART, KEPT_BYTES_MAX);
    if (disk_reserve_left_bytes(reserve) >= size + kept_bytes)
        return false;

    /* One full disk must not stop a majority that has space. While this disk is still above its reserve, the
     * levels cannot show that the others are as close to theirs. */
    return disk_reserve_space(reserve) == DISK_SPACE_OK || raft_group_lacks_space(p->group, DISK_SPACE_LOW);
}

/* Returns false if the disks are too full for a tied batch. A few pass at the critical level, because one
 * message that cannot be moved or carried keeps its queue from freeing the log behind it. */
static bool claim_tied_space(struct partition *p, size_t size)
{
    enum { CRITICAL_BYTES_MAX = 2 << 20 };
    if (exhausts_reserve(p, size))
        return false;
    if (!raft_group_lacks_space(p->group, DISK_SPACE_CRITICAL))
        return true;
    if (p->broker->critical_bytes + size > CRITICAL_BYTES_MAX)
        return false;
    p->broker->critical_bytes += size;
    return true;
}

int partition_propose_tied(struct partition *p, const void *entry, size_t size, const struct slice *batch)
{
    struct batch_header header;
    struct in_flight *f;
    int status = batch_header_decode(batch->data, batch->size, batch->size, &header);
    ASSERT(status == 0 && header.producer_id < 0);
    status = partition_is_running(p) ? raft_group_check_proposal(p->group, batch->size) : ERR_NOT_LEADER;
    if (status == 0 && p->config.is_migrating) /* A dead letter's source repeats it after any error. */
        status = ERR_MIGRATING;
    if (status == 0 && exceeds_in_flight_limit(p->broker, batch->size))
        status = ERR_OVERLOADED;
    if (status == 0 && !claim_tied_space(p, batch->size))
        status = ERR_READ_ONLY;
    if (status == 0)
        status = partition_propose_state(p, entry, size);
    if (status != 0)
        return status;
    status = start_in_flight(p, batch, &header, p->config.log_append_time || header.max_timestamp_ms < 0, &f);
    ASSERT(status == 0); /* A state entry does not change the result of raft_group_check_proposal. */
    return 0;
}

/* ---- the producer's sequence ---- */

static void complete_duplicate(struct partition *p, struct produce_req *req,
                               const struct producer_batch *batch)
{
    req->duplicate = true;
    req->base_offset = batch->base_offset;
    req->log_append_time_ms = p->config.log_append_time ? batch->timestamp_ms : -1;
    req->durability = ACKS_ALL; /* The batch is committed, regardless of the requested acks. */
    gate_acknowledge(p, req, p->high_watermark);
}

static int reject_sequence(struct produce_req *req, int status, const struct batch_header *header,
                           const struct producer_check *found)
{
    switch (status) {
    case ERR_FENCED_PRODUCER:
        return produce_fail(req, status, "producer %lld is now at epoch %d, this batch has %d",
                            (long long)header->producer_id, found->epoch, header->producer_epoch);
    case ERR_EARLIER_BATCH_MISSING:
        return produce_fail(
            req, status,
            "producer %lld: an earlier batch was rejected and must be retried before sequence %d",
            (long long)header->producer_id, header->base_sequence);
    case ERR_DUPLICATE_SEQUENCE:
        return produce_fail(req, status,
                            "producer %lld: sequence %d is already stored, before its last %d batches",
                            (long long)header->producer_id, header->base_sequence, PRODUCER_BATCHES);
    case ERR_OUT_OF_ORDER_SEQUENCE:
        return produce_fail(req, status, "producer %lld: the next sequence is %d, this batch has %d",
                            (long long)header->producer_id, found->expected_sequence, header->base_sequence);
    default:
        return produce_fail(req, status, "producer %lld: epoch %d or sequence %d is negative",
                            (long long)header->producer_id, header->producer_epoch, header->base_sequence);
    }
}

/* Returns true if the batch may have overtaken one that the previous leader rejected. That is assumed if the
 * batch leaves a sequence gap, is not a retry, and its producer has stored nothing under this leader. Clients
 * retry in order, so a gap that remains on the retry is real. */
static bool overtakes_at_failover(const struct partition *p, const struct unacked_sequences *earlier,
                                  int32_t sequence, int verdict, const struct producer_check *found)
{
    if (!earlier->first_attempt)
        return false;
    return verdict == ERR_OUT_OF_ORDER_SEQUENCE && sequence_is_before(found->expected_sequence, sequence) &&
           partition_count_offsets(p, 0, p->leader_start_offset) > 0 &&
           found->last_offset < p->leader_start_offset;
}

struct gap_check {
    struct read_index_req read_index;
    struct partition *partition;
    struct produce_req *req;
    int error;
};

static void on_gap_checked(struct read_index_req *read_index, int status)
{
    struct gap_check *check = container_of(read_index, struct gap_check, read_index);
    if (status != 0)
        check->req->message[0] = '\0';
    produce_complete(check->partition->broker, check->req, status == 0 ? check->error : ERR_NOT_LEADER);
    partition_unref(check->partition);
    free(check);
}

/* Reports a sequence gap only after a majority has confirmed the leadership (ReadIndex). A deposed leader
 * sees a false gap where its successor has stored batches, and ERR_OUT_OF_ORDER_SEQUENCE can be fatal to a
 * Kafka client. */
static int report_gap_if_leader(struct partition *p, struct produce_req *req, int error)
{
    struct gap_check *check = memory_zalloc(sizeof *check);
    check->partition = p;
    check->req = req;
    check->error = error;
    int status = raft_group_read_index(p->group, &check->read_index, on_gap_checked);
    if (status != 0) {
        req->message[0] = '\0';
        free(check);
        return status;
    }
    partition_ref(p);
    return 0;
}

/* Returns the verdict of producer_table_check, refined by what the request adds. */
static int check_sequence(struct partition *p, const struct produce_req *req,
                          const struct batch_header *header, struct producer_check *found)
{
    int verdict = producer_table_check(p->producers, header, found);
    /* In version 2 of the protocol, each transaction has its own epoch, and cannot expire while open. */
    if (found->assumes_expiry && req->adds_partition && batch_is_transactional(header))
        verdict = ERR_OUT_OF_ORDER_SEQUENCE;
    if ((producer_overtakes_earlier(&req->earlier, header->base_sequence, verdict, found) ||
         overtakes_at_failover(p, &req->earlier, header->base_sequence, verdict, found)) &&
        !env_sabotaged(p->broker->env, SABOTAGE_REJECTION_FORGOTTEN))
        verdict = ERR_EARLIER_BATCH_MISSING;
    return verdict;
}

static int hold(struct partition *p, struct produce_req *req, const struct slice *batch,
                const struct batch_header *header)
{
    return follows_rejected_batch(p) ? reject_after_earlier(p, req)
                                     : verification_hold(p, req, batch, header);
}

/* Proposes a producer's next batch, or holds it until its transaction is verified. */
static int append(struct partition *p, struct produce_req *req, const struct slice *batch,
                  const struct batch_header *header)
{
    int status = req->check_status != 0 ? req->check_status : verification_check(p, req, header);
    if (status == VERIFICATION_NEEDED)
        return hold(p, req, batch, header);
    return status != 0 ? status : propose(p, req, batch, header);
}

static int append_to_chain(struct partition *p, struct produce_req *req, const struct slice *batch,
                           const struct batch_header *header)
{
    struct chain_end end;
    if (!producer_table_chain_end(p->producers, header->producer_id, &end))
        return produce_fail(req, ERR_EARLIER_BATCH_MISSING, "the producer's last batch is not committed yet");
    uint64_t name_check = producer_table_chain_owner(p->producers, header->producer_id).name_check;
    if (end.offset >= 0 && name_check != req->chain_owner.name_check &&
        !env_sabotaged(p->broker->env, SABOTAGE_CHAIN_NAME_UNCHECKED))
        return produce_fail(req, ERR_FENCED_PRODUCER,
                            "the hash of this producer's name equals that of another in the partition; "
                            "choose a different name");
    int status = 0;
    if (header->base_offset == CHAIN_QUERY_IF_WRITABLE &&
        ((status = check_role(p, req)) != 0 || (status = check_space(p, req)) != 0))
        return status;
    req->has_chain_end = header->base_offset != end.offset;
    req->chain_end = end;
    if (req->has_chain_end)
        return report_gap_if_leader(
            p, req, produce_fail(req, ERR_CONFLICT, CHAIN_CONFLICT_FORMAT, end.offset, end.mark, end.ticket));
    if (end.offset < 0)
        status = admit_producer(p, req, header->producer_id);
    return status != 0 ? status : propose(p, req, batch, header);
}

static int append_with_key(struct partition *p, struct produce_req *req, const struct slice *batch,
                           const struct batch_header *header)
{
    if (p->extension == NULL || batch_is_transactional(header) || header->base_sequence != 0 ||
        header->producer_epoch != 0)
        return produce_fail(req, ERR_INVALID_ARGUMENT,
                            "the producer id is reserved; ask the cluster for one");
    int status = req->is_copy ? 0 : p->extension->admit_key(p->extension_state, req, header, batch);
    if (status == KEY_IS_STORED)
        complete_duplicate(p, req,
                           &(struct producer_batch){.base_offset = req->base_offset, .timestamp_ms = -1});
    if (status != 0)
        return status < 0 ? status : 0;
    return req->check_status != 0 ? req->check_status : propose(p, req, batch, header);
}

void partition_resume_key(struct partition *p, struct produce_req *req, const struct slice *batch)
{
    req->check_status = 0;
    req->message[0] = '\0';
    produce_queue_add(p, req, batch);
}

static int submit(struct partition *p, struct produce_req *req, const struct slice *batch,
                  const struct batch_header *header)
{
    if (header->producer_id < 0)
        return req->check_status != 0 ? req->check_status : propose(p, req, batch, header);
    if (header->producer_id >= PRODUCER_ID_FIRST_KEY)
        return append_with_key(p, req, batch, header);
    if (producer_is_chained(header->producer_id) && !req->is_from_client)
        return append_to_chain(p, req, batch, header);
    /* The batch would replace another user's mark, and so turn that user's messages into duplicates. With a
     * node's id, it could join or fence the commits of other clients. */
    if ((producer_is_chained(header->producer_id) ||
         (producer_is_own(header->producer_id) && req->is_from_client)) &&
        !req->is_copy)
        return produce_fail(req, ERR_INVALID_ARGUMENT,
                            "the producer id is reserved; ask the cluster for one");
    /* A transaction could otherwise commit without a batch that the next leader lacks. */
    if (batch_is_transactional(header) && req->acks != ACKS_ALL && !req->is_joined)
        return produce_fail(req, ERR_INVALID_ARGUMENT, "a transactional batch needs acks=all");
    if (req->is_joined || env_sabotaged(p->broker->env, SABOTAGE_RETRY_ACCEPTED))
        return append(p, req, batch, header);
    struct producer_check found;
    int verdict = check_sequence(p, req, header, &found);
    bool is_stored =
        verdict == PRODUCER_DUPLICATE || verdict == PRODUCER_REPEAT || verdict == ERR_DUPLICATE_SEQUENCE;
    if (!is_stored && check_role(p, req) != 0)
        return ERR_NOT_PRIMARY;
    /* A sequence gap would hide the reason from a transactional producer. */
    if (batch_is_transactional(header) && verification_predates_restore(p, header->producer_id))
        return verification_check(p, req, header);
    if (verdict != PRODUCER_DUPLICATE && verdict != PRODUCER_REPEAT &&
        verification_is_pending(p, header->producer_id))
        return hold(p, req, batch, header);
    switch (verdict) {
    case PRODUCER_FIRST: {
        /* After a sequence error, clients would send the batch again in a new epoch. A transactional
         * producer keeps its id, and its coordinator rejects the batches of an ended transaction. */
        if (!batch_is_transactional(header) && !req->is_copy &&
            producer_table_was_removed(p->producers, header->producer_id, req->user))
            return produce_fail(req, ERR_FENCED_PRODUCER,
                                "the producer was removed when its user lost access, so this batch may be "
                                "stored already; create a new producer");
        int status = admit_producer(p, req, header->producer_id);
        return status != 0 ? status : append(p, req, batch, header);
    }
    case PRODUCER_APPEND:
        return append(p, req, batch, header);
    case PRODUCER_DUPLICATE:
        complete_duplicate(p, req, &found.batch);
        return 0;
    case PRODUCER_REPEAT:
        req->duplicate = true;
        await_durability(container_of(found.pending, struct in_flight, sequence), req);
        return 0;
    default:
        if ((verdict == ERR_OUT_OF_ORDER_SEQUENCE || verdict == ERR_EARLIER_BATCH_MISSING) &&
            follows_rejected_batch(p))
            return reject_after_earlier(p, req);
        reject_sequence(req, verdict, header, &found);
        return verdict == ERR_OUT_OF_ORDER_SEQUENCE && req->earlier.tracked
                   ? report_gap_if_leader(p, req, verdict)
                   : verdict;
    }
}

/* ---- validation ---- */

int produce_check_partition(const struct partition *p, struct produce_req *req)
{
    if (req->acks != ACKS_ALL && req->acks != ACKS_LEADER && req->acks != ACKS_NONE)
        return produce_fail(req, ERR_INVALID_ARGUMENT, "acks=%d is invalid, allowed: -1 (all), 0, 1",
                            req->acks);
    uint32_t leader_id;
    int32_t leader_epoch;
    int status = partition_check_leader(p, &leader_id, &leader_epoch);
    if (status != 0)
        return status;
    /* Reject a request from an earlier term, because the batches before it may have failed when that term
     * ended. */
    return req->term == raft_group_term(p->group) ? 0 : ERR_NOT_LEADER;
}

int produce_check_order(const struct partition *p, struct produce_req *req)
{
    return follows_rejected_batch(p) ? reject_after_earlier(p, req) : 0;
}

void produce_reject(struct partition *p, struct produce_req *req, int status)
{
    produce_complete(p->broker, req, status);
    record_rejection(p, status);
}

void produce_submit(struct partition *p, struct produce_req *req, const struct slice *batch,
                    const struct validation *validation)
{
    req->has_timestamps = validation->has_timestamps;
    req->only_deletes = validation->only_deletes;
    int status = submit(p, req, batch, &validation->header);
    if (status != 0)
        produce_reject(p, req, status);
}

void produce_resubmit(struct partition *p, struct produce_req *req, const struct slice *batch,
                      const struct batch_header *header)
{
    int status = produce_check_partition(p, req);
    if (status == 0)
        status = submit(p, req, batch, header);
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
    req->key = (struct idempotency_search){0};
    req->check_status = 0;
    req->message[0] = '\0';
    req->record_errors = NULL;
    req->record_error_count = 0;
    req->cb = cb;
    list_init(&req->node);
    req->acks = acks;
    req->started_ns = env_clock_ns(p->broker->env);
    req->term = partition_is_running(p) ? raft_group_term(p->group) : 0;
    produce_queue_add(p, req, batch);
}
