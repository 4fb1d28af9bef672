/* Only the result of the oldest batch is acted on, because a later batch can fail merely for following a
 * rejected one. After any error the appender sends one batch at a time until one succeeds.
 *
 * A batch that fails or is abandoned may have been stored by an earlier attempt, and so may the batches
 * behind it. They therefore keep their sequence numbers. If the dropped batch was not stored, the leader
 * reports a gap for the next one. That proves that none of the remaining batches is stored, and they start a
 * new epoch. The proof holds only until the producer can expire; see may_be_stored_twice. */
#include "node/service/queue_router/appender.h"

#include "node/cluster/controller/producer_ids.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/partition/producers/own_id.h"
#include "node/partition/producers/producer_state.h"
#include "node/partition/transactions/claim.h"
#include "node/queue/records/original.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { BATCH_TARGET_BYTES = 512 * 1024, BATCH_RECORDS_MAX = 4096 };
/* Batches are pipelined only for this long after a success, while the leader knows the producer. */
#define PIPELINE_NS UINT64_C(1000000000)
#define SWEEP_NS    UINT64_C(1000000000)
/* After this idle time the producer may have expired. A new epoch saves the rejection of its next batch. */
#define EPOCH_IDLE_NS UINT64_C(300000000000)

struct entry {
    struct append_req *req;
    int64_t record; /* The message's record or its original, encoded as in original.h. */
    uint64_t original_nonce;
};

struct req_array {
    struct entry *items;
    size_t count, capacity;
};

struct outgoing_batch {
    struct list node;
    struct appender *appender;
    struct log_request request;
    struct req_array reqs; /* One for each record. */
    /* Messages that were removed because of a repeated id. The original may be a record of this batch, so
     * they share its outcome. */
    struct req_array duplicates;
    size_t blocked_count;         /* The first so many of `reqs` have been reported as blocked. */
    struct batch_builder builder; /* Holds the records until the batch is sealed. */
    struct slice sealed;
    struct bytes conditions; /* Those of the first `condition_count` records. */
    size_t condition_count;
    int32_t sequence; /* -1 until one is assigned. */
    uint64_t created_ns;
    uint64_t sent_ns; /* Of the first attempt that may have taken effect. */
    Flotilla__QueueAppend append;
    bool is_for_all_queues;
    bool may_block;
    enum id_check id_check; /* That of all its records. */
    bool is_closed;         /* No message may be added. */
    bool was_sent;          /* Its present records have been sent before. */
    bool was_repeated;
};

struct appender {
    struct log_client client;
    UT_hash_handle hh;
    struct list batches;
    struct env_task send;
    struct env_timer sweep;
    bool is_screened;
    uint64_t queue_id;          /* Of the last message for a queue. Only streams can share a log. */
    uint64_t attached_queue_id; /* The newest queue of the log's topic that this node has known. */
    uint64_t pipeline_until_ns, added_ns;

    const char *transactional_id; /* NULL unless the appender belongs to a transaction. */
    int64_t producer_id;          /* -1 until one is allocated. */
    int16_t epoch;
    int32_t next_sequence;
    struct cluster_op allocation;
    bool is_allocating;
    bool is_log_deleted; /* The appender ends with the next result or sweep. */
    bool is_closed;      /* The appender only waits for `allocation`. */
};

static void on_send(struct env_task *task);

static void send_soon(struct appender *a)
{
    env_defer(a->client.router->env, &a->send, on_send);
}

/* ---- batches ---- */

static void req_array_push(struct req_array *array, struct entry entry)
{
    if (array->count == array->capacity) {
        array->capacity = array->capacity > 0 ? 2 * array->capacity : 8;
        array->items = memory_realloc(array->items, array->capacity * sizeof *array->items);
    }
    array->items[array->count++] = entry;
}

/* The offset of `outcome` is that of the batch's first record, or -1. */
static void req_array_complete(struct req_array *array, struct append_outcome outcome)
{
    int64_t base_offset = outcome.offset;
    for (size_t i = 0; i < array->count; i++) {
        const struct entry *e = &array->items[i];
        if (original_is_in_batch(e->record))
            outcome.offset = base_offset >= 0 ? base_offset + (int64_t)original_index(e->record) : -1;
        else
            outcome.offset = outcome.status == 0 ? e->record : -1;
        outcome.original_nonce = e->original_nonce;
        e->req->done(e->req, &outcome);
    }
    array->count = 0;
}

static bool req_array_is_abandoned(const struct req_array *array)
{
    for (size_t i = 0; i < array->count; i++)
        if (!array->items[i].req->is_abandoned)
            return false;
    return true;
}

static struct outgoing_batch *batch_of(struct list *node)
{
    return LIST_ITEM(node, struct outgoing_batch, node);
}

/* Completes the duplicates whose originals were stored by an earlier batch, and keeps the others. */
static void confirm_stored_duplicates(struct req_array *array)
{
    size_t kept = 0;
    for (size_t i = 0; i < array->count; i++) {
        struct entry e = array->items[i];
        if (original_is_in_batch(e.record) || e.record == ORIGINAL_NONE)
            array->items[kept++] = e;
        else
            e.req->done(e.req, &(struct append_outcome){.text = "",
                                                        .offset = e.record,
                                                        .original_nonce = e.original_nonce,
                                                        .is_duplicate = true});
    }
    array->count = kept;
}

static void complete_batch(struct outgoing_batch *b, struct append_outcome outcome)
{
    req_array_complete(&b->reqs, outcome);
    if (outcome.status == ERR_STORAGE_QUOTA_EXCEEDED || outcome.status == ERR_LIMIT_REACHED)
        confirm_stored_duplicates(&b->duplicates);
    outcome.is_duplicate = outcome.status == 0;
    req_array_complete(&b->duplicates, outcome);
    log_request_stop(&b->appender->client, &b->request);
    list_remove(&b->node);
    batch_builder_close(&b->builder);
    slice_unref(&b->sealed);
    bytes_close(&b->conditions);
    free(b->reqs.items);
    free(b->duplicates.items);
    free(b);
}

/* Completes a batch that has no offset. */
static void finish_batch(struct outgoing_batch *b, int status, const char *text)
{
    complete_batch(b, (struct append_outcome){.status = status, .text = text, .offset = -1});
}

/* Inserts an empty batch after `previous`. */
static struct outgoing_batch *add_batch(struct appender *a, struct list *previous, bool may_block)
{
    struct outgoing_batch *b = memory_zalloc(sizeof *b);
    b->appender = a;
    b->created_ns = env_now_ns(a->client.router->env);
    b->sequence = -1;
    flotilla__queue_append__init(&b->append);
    b->may_block = may_block;
    list_push_front(previous, &b->node);
    return b;
}

static void add_record(struct outgoing_batch *b, const struct record *record,
                       const struct stream_conditions *conditions)
{
    if (!stream_conditions_are_empty(conditions)) {
        for (; b->condition_count < (size_t)b->builder.count; b->condition_count++)
            stream_conditions_put(&b->conditions, &(struct stream_conditions){0});
        stream_conditions_put(&b->conditions, conditions);
        b->condition_count++;
    }
    batch_builder_add(&b->builder, record->timestamp_ms, record->key, record->key_size, record->value,
                      record->value_size, record->headers, record->header_count);
}

static void seal(struct outgoing_batch *b, const struct batch_options *options)
{
    struct bytes bytes = {0};
    batch_builder_finish_into(&b->builder, options, &bytes);
    b->sealed = slice_copy(bytes.data, bytes.size);
    bytes_close(&bytes);
    batch_builder_close(&b->builder);
}

/* Works on a copy, because the link may still refer to the bytes of an earlier attempt. */
static void seal_again(struct outgoing_batch *b, const struct batch_options *options)
{
    struct slice copy = slice_copy(b->sealed.data, b->sealed.size);
    struct batch_header header;
    batch_header_decode(copy.data, copy.size, copy.size, &header);
    header.producer_id = options->producer_id;
    header.producer_epoch = options->producer_epoch;
    header.base_sequence = options->base_sequence;
    batch_seal(copy.data, &header);
    slice_unref(&b->sealed);
    b->sealed = copy;
}

/* ---- sequence numbers ---- */

static void assign_sequence(struct appender *a, struct outgoing_batch *b)
{
    b->sequence = a->next_sequence;
    a->next_sequence = (int32_t)(((size_t)b->sequence + b->reqs.count) & INT32_MAX);
    struct batch_options options = {
        .producer_id = a->producer_id, .producer_epoch = a->epoch, .base_sequence = b->sequence};
    if (a->transactional_id != NULL) {
        options.attributes = BATCH_TRANSACTIONAL;
        b->append.transactional_id = (char *)(uintptr_t)a->transactional_id;
    }
    if (b->sealed.owner == NULL)
        seal(b, &options);
    else
        seal_again(b, &options);
}

/* Ignores the pending results from `first` on, so that those batches are sent again, one at a time. */
static void stop_pipeline(struct appender *a, struct list *first)
{
    for (struct list *node = first; node != &a->batches; node = node->next)
        log_request_stop(&a->client, &batch_of(node)->request);
    a->pipeline_until_ns = 0;
    send_soon(a);
}

/* Numbers all batches again from `sequence`. None of them may be stored. */
static void renumber(struct appender *a, int32_t sequence)
{
    a->next_sequence = sequence;
    LIST_FOR_EACH (node, &a->batches)
        batch_of(node)->sequence = -1;
}

static void start_epoch(struct appender *a)
{
    if (a->epoch == INT16_MAX)
        a->producer_id = -1;
    else
        a->epoch++;
    renumber(a, 0);
}

static void on_allocated(struct cluster_op *op)
{
    struct appender *a = container_of(op, struct appender, allocation);
    a->is_allocating = false;
    if (a->is_closed) {
        free(a);
    } else if (op->status != 0) {
        log_client_retry(&a->client);
    } else {
        a->producer_id = PRODUCER_ID_OWN + op->producer_id;
        a->epoch = 0;
        send_soon(a);
    }
}

static void allocate_producer_id(struct appender *a)
{
    if (a->is_allocating)
        return;
    a->is_allocating = true;
    a->allocation = (struct cluster_op){0};
    cluster_new_producer_id(a->client.router->service->cluster, &a->allocation, on_allocated);
}

/* ---- results ---- */

static const struct append_outcome queue_full = {
    .status = ERR_QUEUE_FULL,
    .text = "the queue has reached its length limit; consume messages, or raise its max-length or max-bytes",
    .offset = -1};
static const struct append_outcome id_undecided = {
    .status = ERR_OVERLOADED,
    .text = "the message was not stored, because an unfinished transaction has one with the same id; send it "
            "again later",
    .offset = -1};
static const struct append_outcome id_unchecked = {
    .status = ERR_OVERLOADED,
    .text =
        "the message was not stored, because the partition's index for duplicate detection is incomplete; "
        "send it again later",
    .offset = -1};

/* Returns the original of the duplicate at `index`. */
static int64_t original_of(const Flotilla__QueueResult *result, size_t index)
{
    int64_t original = index < result->n_originals ? result->originals[index] : ORIGINAL_NONE;
    return original_is_in_batch(original) && original_index(original) >= index ? ORIGINAL_NONE : original;
}

static struct entry duplicate_entry(struct append_req *req, const Flotilla__QueueResult *result, size_t index)
{
    return (struct entry){req, original_of(result, index),
                          index < result->n_original_nonces ? result->original_nonces[index] : 0};
}

static struct append_outcome rejection_of(const struct outgoing_batch *b, const Flotilla__QueueResult *result,
                                          size_t index)
{
    struct env *env = b->appender->client.router->env;
    static const char *const texts[] = {
        [REJECTED_END] = "the partition does not end at the expected offset",
        [REJECTED_SUBJECT_END] = "the subject does not end at the expected offset",
        [REJECTED_MESSAGES] = "the topic has reached retention.messages, and discards new messages",
        [REJECTED_BYTES] = "the topic has reached retention.bytes, and discards new messages",
        [REJECTED_SUBJECT_LIMIT] =
            "the subject has reached retention.subject.messages, and discards new messages"};
    if (result->verdicts.data[index] == FLOTILLA__APPEND_VERDICT__VERDICT_BEHIND_TRANSACTION)
        return (struct append_outcome){
            .status = ERR_INVALID_TRANSACTION_STATE,
            .text = "the message was not stored, because its condition or a length limit cannot be "
                    "checked behind an open transaction; commit or abort that",
            .offset = -1};
    if (result->verdicts.data[index] == FLOTILLA__APPEND_VERDICT__VERDICT_ID_UNDECIDED)
        return id_undecided;
    if (result->verdicts.data[index] == FLOTILLA__APPEND_VERDICT__VERDICT_ID_LIMIT)
        return (struct append_outcome){
            .status = ERR_LIMIT_REACHED, .text = limit_message(env, LIMIT_IDS_IN_MEMORY), .offset = -1};
    if (result->verdicts.data[index] == FLOTILLA__APPEND_VERDICT__VERDICT_ID_UNCHECKED)
        return id_unchecked;
    if (result->verdicts.data[index] == FLOTILLA__APPEND_VERDICT__VERDICT_ID_REUSED)
        return (struct append_outcome){.status = ERR_ID_REUSED,
                                       .text = b->is_for_all_queues
                                                   ? ID_REUSED_TEXT(TOPIC_CONFIG_DEDUP_WINDOW)
                                                   : ID_REUSED_TEXT("dedup-window"),
                                       .offset = -1};
    if (result->verdicts.data[index] == FLOTILLA__APPEND_VERDICT__VERDICT_ID_ELSEWHERE)
        return (struct append_outcome){.status = ERR_QUEUE_LOADING, .text = ID_ELSEWHERE_TEXT, .offset = -1};
    if (result->verdicts.data[index] == FLOTILLA__APPEND_VERDICT__VERDICT_WAITING_LIMIT)
        return (struct append_outcome){
            .status = ERR_QUEUE_FULL, .text = limit_message(env, LIMIT_WAITING_DEAD_LETTERS), .offset = -1};
    if (result->verdicts.data[index] == FLOTILLA__APPEND_VERDICT__VERDICT_WAITING_LENGTH)
        return (struct append_outcome){
            .status = ERR_QUEUE_FULL,
            .text = "the queue has reached max-length or max-bytes with dead letters that wait for a target; "
                    "consume, purge, unbind or delete the target that queue describe names",
            .offset = -1};
    enum stream_rejection rejection = result->verdicts.data[index];
    if (rejection < REJECTED_END || rejection > REJECTED_SUBJECT_LIMIT)
        return queue_full;
    return (struct append_outcome){.status = rejection <= REJECTED_LAST_ID ? ERR_CONFLICT : ERR_QUEUE_FULL,
                                   .text = rejection == REJECTED_LAST_ID ? result->message : texts[rejection],
                                   .rejection = rejection,
                                   .offset = original_of(result, index)};
}

/* Moves the deferred messages to a new batch behind `b`. Their records follow in keep_accepted_records. */
static void defer(struct outgoing_batch *b, size_t first, size_t end)
{
    struct outgoing_batch *later = add_batch(b->appender, &b->node, b->may_block);
    later->append.dedup_window_ms = b->append.dedup_window_ms;
    later->id_check = b->id_check;
    later->is_for_all_queues = b->is_for_all_queues;
    for (size_t i = first; i < end; i++)
        req_array_push(&later->reqs,
                       (struct entry){b->reqs.items[i].req, .record = original_in_batch(i - first)});
}

/* Lets a stream decline what the limits of its topic reject, or cannot check behind an open transaction. */
static struct append_outcome mark_back_pressure(const struct outgoing_batch *b, struct append_outcome outcome)
{
    if (b->is_for_all_queues &&
        (outcome.status == ERR_QUEUE_FULL || outcome.status == ERR_INVALID_TRANSACTION_STATE)) {
        outcome.declined_by = b->appender->queue_id;
        outcome.is_back_pressure = true;
    }
    return outcome;
}

/* Completes the rejected messages, and moves the duplicates and the deferred ones aside. Returns false if the
 * result has no verdict for each record, or if it accepts all of them. */
static bool apply_verdicts(struct outgoing_batch *b, const Flotilla__QueueResult *result)
{
    size_t count = b->reqs.count;
    if (result->verdicts.len != count)
        return false;
    const uint8_t *verdicts = result->verdicts.data;
    /* Another node may have stored the id of an original since the last screening. */
    for (size_t i = 0; i < b->duplicates.count; i++) {
        struct entry *e = &b->duplicates.items[i];
        if (original_is_in_batch(e->record) &&
            verdicts[original_index(e->record)] == FLOTILLA__APPEND_VERDICT__VERDICT_DUPLICATE)
            *e = duplicate_entry(e->req, result, original_index(e->record));
    }
    b->reqs.count = b->blocked_count = 0;
    bool may_lose_original = false;
    for (size_t i = 0; i < count; i++) {
        struct append_req *req = b->reqs.items[i].req;
        may_lose_original |= verdicts[i] >= FLOTILLA__APPEND_VERDICT__VERDICT_DEFERRED;
        if (verdicts[i] == FLOTILLA__APPEND_VERDICT__VERDICT_DEFERRED) {
            defer(b, i, count);
            break;
        }
        struct append_outcome rejection = mark_back_pressure(b, rejection_of(b, result, i));
        rejection.is_dead_letter = result->error == 0;
        if (verdicts[i] == FLOTILLA__APPEND_VERDICT__VERDICT_ID_LIMIT)
            rejection.declined_by = b->appender->queue_id;
        if (verdicts[i] == FLOTILLA__APPEND_VERDICT__VERDICT_ACCEPTED)
            req_array_push(&b->reqs, (struct entry){req, .record = original_in_batch(i)});
        else if (verdicts[i] == FLOTILLA__APPEND_VERDICT__VERDICT_DUPLICATE)
            req_array_push(&b->duplicates, duplicate_entry(req, result, i));
        else
            req->done(req, &rejection);
    }
    if (may_lose_original)
        confirm_stored_duplicates(&b->duplicates);
    /* A duplicate may repeat a record of this batch that is rejected, so it must not be confirmed. */
    if (may_lose_original || memchr(verdicts, FLOTILLA__APPEND_VERDICT__VERDICT_FULL, count) != NULL)
        req_array_complete(&b->duplicates, mark_back_pressure(b, queue_full));
    return b->reqs.count < count;
}

/* Updates the entries for a batch that has only the accepted records of the screened one. */
static void move_entries(struct outgoing_batch *b, size_t screened_count)
{
    int64_t *moved = memory_alloc(screened_count * sizeof *moved);
    for (size_t i = 0; i < screened_count; i++)
        moved[i] = ORIGINAL_NONE;
    for (size_t i = 0; i < b->reqs.count; i++) {
        moved[original_index(b->reqs.items[i].record)] = original_in_batch(i);
        b->reqs.items[i].record = original_in_batch(i);
    }
    for (size_t i = 0; i < b->duplicates.count; i++) {
        int64_t *record = &b->duplicates.items[i].record;
        if (original_is_in_batch(*record))
            *record = moved[original_index(*record)];
    }
    free(moved);
}

static void keep_accepted_records(struct outgoing_batch *b, const Flotilla__QueueResult *result)
{
    const uint8_t *verdicts = result->verdicts.data;
    move_entries(b, result->verdicts.len);
    struct batch_reader reader;
    struct bytes screened = b->conditions;
    struct reader conditions;
    reader_init(&conditions, screened.data, screened.size);
    b->conditions = (struct bytes){0};
    b->condition_count = 0;
    batch_reader_init(&reader, b->sealed.data, b->sealed.size, b->sealed.size);
    bool is_deferred = false;
    for (struct record record; batch_reader_next(&reader, &record) == 1; verdicts++) {
        struct stream_conditions own = stream_conditions_next(&conditions);
        is_deferred |= *verdicts == FLOTILLA__APPEND_VERDICT__VERDICT_DEFERRED;
        if (is_deferred || *verdicts == FLOTILLA__APPEND_VERDICT__VERDICT_ACCEPTED)
            add_record(is_deferred ? batch_of(b->node.next) : b, &record, &own);
    }
    bytes_close(&screened);
    batch_reader_close(&reader);
    slice_unref(&b->sealed);
    b->was_sent = false;
}

/* The leader screens only a batch that is next in sequence, so this rejection is certain. */
static void handle_screened(struct appender *a, struct outgoing_batch *b, const Flotilla__QueueResult *result)
{
    renumber(a, b->sequence);
    if (!apply_verdicts(b, result)) {
        finish_batch(b, ERR_QUEUE_FULL, log_result_text(result));
        return;
    }
    keep_accepted_records(b, result);
    if (b->reqs.count == 0)
        finish_batch(b, 0, "");
}

/* The log accepts nothing for now, so no message may wait silently behind the first batch. */
static void block_or_fail_all(struct appender *a, const Flotilla__QueueResult *result)
{
    for (struct list *node = list_first(&a->batches), *next; node != &a->batches; node = next) {
        next = node->next;
        struct outgoing_batch *b = batch_of(node);
        int failure = log_client_failure(&a->client, &b->request, result->error);
        const char *reason = failure == ERR_READ_ONLY ? "low on disk" : log_result_text(result);
        for (; b->may_block && b->blocked_count < b->reqs.count; b->blocked_count++)
            b->reqs.items[b->blocked_count].req->blocked(b->reqs.items[b->blocked_count].req, reason);
        if (!b->may_block)
            finish_batch(b, failure, log_result_text(result));
    }
    if (!list_empty(&a->batches))
        log_client_retry(&a->client);
}

/* Returns true for the errors that the log's owner causes, other than back-pressure. */
static bool is_decline(int status)
{
    return status == ERR_STORAGE_QUOTA_EXCEEDED || status == ERR_INVALID_TIMESTAMP || status == ERR_MIGRATING;
}

/* A topic with limits that it checks for each message accepts no transactions (queue/stream/admission.c). */
static bool rejects_transactions(const struct outgoing_batch *b, int status)
{
    return status == ERR_INVALID_ARGUMENT && b->is_for_all_queues && b->appender->transactional_id != NULL;
}

/* A transaction may continue, but cannot start a new epoch. Its next batch takes over the sequence number if
 * this one is certainly not stored. A quota applies only to a batch that is no duplicate. */
static void handle_declined(struct appender *a, struct outgoing_batch *b, const Flotilla__QueueResult *result)
{
    if (a->transactional_id != NULL && (!b->was_repeated || result->error == ERR_STORAGE_QUOTA_EXCEEDED))
        renumber(a, b->sequence);
    complete_batch(b, (struct append_outcome){result->error, log_result_text(result), .offset = -1,
                                              .declined_by = a->queue_id,
                                              .is_back_pressure = rejects_transactions(b, result->error)});
}

static void handle_error(struct appender *a, struct outgoing_batch *b, const Flotilla__QueueResult *result)
{
    int status = result->error;
    int failure = log_client_failure(&a->client, &b->request, status);
    bool needs_epoch = status == ERR_OUT_OF_ORDER_SEQUENCE || status == ERR_FENCED_PRODUCER;
    if (needs_epoch && a->transactional_id != NULL) {
        finish_batch(b, ERR_TRANSACTION_FAILED, log_result_text(result));
    } else if (needs_epoch) {
        start_epoch(a);
        log_client_retry(&a->client);
    } else if (status == ERR_QUEUE_FULL) {
        handle_screened(a, b, result);
    } else if (is_decline(status) || rejects_transactions(b, status)) {
        handle_declined(a, b, result);
    } else if (failure == 0 || status == ERR_UNKNOWN_QUEUE) {
        log_client_retry(&a->client); /* After a deletion, appenders_check_logs ends the retries. */
    } else if (retry_can_help(status)) {
        block_or_fail_all(a, result);
    } else {
        finish_batch(b, failure, log_result_text(result));
    }
}

static void on_result(struct log_request *req, const Flotilla__QueueResult *result,
                      const struct slice *payload)
{
    (void)payload;
    struct outgoing_batch *b = container_of(req, struct outgoing_batch, request);
    struct appender *a = b->appender;
    if (a->is_log_deleted) {
        appender_close(a, 0);
    } else if (&b->node != list_first(&a->batches)) {
        stop_pipeline(a, &b->node);
    } else if (result->error != 0 && result->error != ERR_DUPLICATE_SEQUENCE) {
        stop_pipeline(a, &b->node);
        handle_error(a, b, result);
    } else {
        apply_verdicts(b, result);
        complete_batch(b, (struct append_outcome){.text = "", .offset = result->base_offset});
        a->pipeline_until_ns = env_now_ns(a->client.router->env) + PIPELINE_NS;
        send_soon(a);
    }
}

/* ---- sending ---- */

static void note_queue(void *newest, const struct queue_meta *q)
{
    *(uint64_t *)newest = q->id;
}

uint64_t appender_newest_queue(const struct queue_router *r, uint64_t log_id)
{
    const struct metadata *m = router_metadata(r);
    const struct partition_meta *partition;
    const struct topic_meta *topic = metadata_topic_by_group(m, log_id, &partition);
    uint64_t newest = 0;
    if (topic != NULL)
        metadata_each_queue_of_topic(m, topic->id, note_queue, &newest);
    return newest;
}

static void note_all_queues(struct appender *a)
{
    uint64_t newest = appender_newest_queue(a->client.router, a->client.log_id);
    if (newest > a->attached_queue_id)
        a->attached_queue_id = newest;
}

static void send_batch(struct appender *a, struct outgoing_batch *b)
{
    if (b->sequence < 0)
        assign_sequence(a, b);
    b->was_repeated = b->was_sent;
    if (b->was_sent)
        a->client.router->counters.resends++;
    if (!b->request.may_have_effect)
        b->sent_ns = env_now_ns(a->client.router->env);
    b->is_closed = b->was_sent = true;
    if (b->is_for_all_queues)
        note_all_queues(a);
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_APPEND;
    b->append.conditions = (ProtobufCBinaryData){b->conditions.size, b->conditions.data};
    frame.append = &b->append;
    frame.queue_id = a->attached_queue_id;
    struct bytes fingerprints = {0};
    for (size_t i = 0; i < b->reqs.count && b->append.dedup_window_ms < 0; i++)
        bytes_append(&fingerprints, &b->reqs.items[i].req->fingerprint, sizeof(uint64_t));
    b->append.fingerprints = (uint64_t *)fingerprints.data;
    b->append.n_fingerprints = fingerprints.size / sizeof(uint64_t);
    log_client_request(&a->client, &b->request, &frame, &b->sealed, on_result);
    bytes_close(&fingerprints);
}

/* A leader that has expired the producer accepts sequence 0 as new. For any other it reports a gap, after
 * which the batch gets sequence 0. Half of the shortest expiry is left for the attempt to arrive. */
static bool may_be_stored_twice(const struct appender *a, const struct outgoing_batch *b)
{
    const struct queue_router *r = a->client.router;
    if (!b->request.may_have_effect || log_request_is_pending(&b->request) || a->transactional_id != NULL ||
        (b->sequence >= 0 ? b->sequence : a->next_sequence) != 0)
        return false;
    uint64_t expiry_ms = min_u64(r->service->config->producer_expiry_ms, PRODUCER_RETRY_WINDOW_MS);
    return env_now_ns(r->env) - b->sent_ns > expiry_ms / 2 * NS_PER_MS;
}

static void on_send(struct env_task *task)
{
    struct appender *a = container_of(task, struct appender, send);
    while (!list_empty(&a->batches) && may_be_stored_twice(a, batch_of(list_first(&a->batches))))
        finish_batch(
            batch_of(list_first(&a->batches)), ERR_TIMED_OUT,
            "the message may have been stored, but was unconfirmed for too long to repeat it safely; "
            "check the cluster's health");
    if (list_empty(&a->batches) || !log_client_is_connected(&a->client))
        return;
    if (a->producer_id < 0) {
        allocate_producer_id(a);
        return;
    }
    bool may_pipeline = !a->is_screened && env_now_ns(a->client.router->env) < a->pipeline_until_ns;
    unsigned window = may_pipeline ? PRODUCER_BATCHES : 1;
    for (struct list *node = list_first(&a->batches); node != &a->batches && window > 0;
         node = node->next, window--)
        if (!log_request_is_pending(&batch_of(node)->request))
            send_batch(a, batch_of(node));
}

static void on_connected(struct log_client *c)
{
    struct appender *a = container_of(c, struct appender, client);
    a->pipeline_until_ns = 0;
    if (a->transactional_id == NULL && env_sabotaged(c->router->env, SABOTAGE_PUBLISH_REPEATED))
        start_epoch(a);
    send_soon(a);
}

static bool is_transient(const struct appender *a)
{
    return (a->client.log_id & QUEUE_LOG_TRANSIENT) != 0;
}

static uint64_t sweep_interval_ns(const struct appender *a)
{
    return is_transient(a) ? TRANSIENT_STALL_MS * NS_PER_MS / 4 : SWEEP_NS;
}

static void report_stall(const struct appender *a)
{
    struct queue_router *r = a->client.router;
    if (is_transient(a) && !list_empty(&a->batches) &&
        env_now_ns(r->env) - batch_of(a->batches.next)->created_ns >= TRANSIENT_STALL_MS * NS_PER_MS)
        r->stalled(r, a->queue_id);
}

/* Drops the batches that have no waiting publisher, so that a log without a leader releases its memory. */
static void on_sweep(struct env_timer *timer)
{
    struct appender *a = container_of(timer, struct appender, sweep);
    for (struct list *node = list_first(&a->batches), *next; node != &a->batches; node = next) {
        next = node->next;
        struct outgoing_batch *b = batch_of(node);
        if (!req_array_is_abandoned(&b->reqs) || !req_array_is_abandoned(&b->duplicates))
            continue;
        if (b->sequence >= 0)
            stop_pipeline(a, node);
        finish_batch(b, ERR_TIMED_OUT, error_text(ERR_TIMED_OUT));
    }
    if (!list_empty(&a->batches))
        env_timer_start(a->client.router->env, &a->sweep, sweep_interval_ns(a), on_sweep);
    report_stall(a);
    /* A message may have been placed before the deletion, and added after it. */
    appenders_check_log(a->client.router, a->client.log_id);
}

/* ---- appenders ---- */

static bool is_idle(struct log_client *c)
{
    return list_empty(&container_of(c, struct appender, client)->batches);
}

struct appender *appender_open(struct queue_router *r, uint64_t log_id, const struct transaction_claim *claim)
{
    static const struct log_client_callbacks callbacks = {.connected = on_connected, .is_idle = is_idle};
    struct appender *a = memory_zalloc(sizeof *a);
    a->transactional_id = claim->transactional_id;
    a->producer_id = claim->producer_id;
    a->epoch = claim->producer_epoch;
    list_init(&a->batches);
    log_client_open(&a->client, r, log_id, &callbacks);
    return a;
}

static struct appender *find_or_create(struct queue_router *r, uint64_t log_id)
{
    struct appender *a;
    HASH_FIND(hh, r->appenders, &log_id, sizeof log_id, a);
    if (a != NULL)
        return a;
    a = appender_open(r, log_id, &(struct transaction_claim){.producer_id = -1});
    HASH_ADD(hh, r->appenders, client.log_id, sizeof log_id, a);
    return a;
}

static bool has_room(const struct outgoing_batch *b, const struct append_target *target, size_t size)
{
    size_t total = batch_builder_size(&b->builder) + size;
    return !b->is_closed && b->id_check == target->id_check && b->reqs.count < BATCH_RECORDS_MAX &&
           total + b->conditions.size <= BATCH_TARGET_BYTES && total <= target->max_batch_bytes;
}

void appender_add(struct queue_router *r, const struct append_target *target, const struct record *record,
                  size_t size, struct append_req *req)
{
    appender_add_to(find_or_create(r, target->log_id), target, record, size, req);
}

void appender_add_to(struct appender *a, const struct append_target *target, const struct record *record,
                     size_t size, struct append_req *req)
{
    struct queue_router *r = a->client.router;
    a->is_screened = target->is_screened;
    if (target->queue_id != 0)
        a->queue_id = target->queue_id;
    struct outgoing_batch *b = list_empty(&a->batches) ? NULL : batch_of(list_last(&a->batches));
    uint64_t now_ns = env_now_ns(r->env);
    if (b == NULL && a->next_sequence > 0 && a->transactional_id == NULL &&
        now_ns - a->added_ns > EPOCH_IDLE_NS)
        start_epoch(a);
    a->added_ns = now_ns;
    if (b == NULL)
        log_client_resume(&a->client);
    /* A batch blocks or fails as a whole, so its messages must agree. */
    bool may_block = req->blocked != NULL;
    if (b == NULL || b->may_block != may_block || !has_room(b, target, size)) {
        b = add_batch(a, list_last(&a->batches), may_block);
        send_soon(a);
        if (!env_timer_running(&a->sweep))
            env_timer_start(r->env, &a->sweep, sweep_interval_ns(a), on_sweep);
    }
    if (target->dedup_window_ms > 0)
        b->append.dedup_window_ms = target->id_check == ID_CHECK_KEY   ? APPEND_WINDOW_OF_KEYS
                                    : target->id_check == ID_CHECK_JOB ? APPEND_WINDOW_OF_JOBS
                                                                       : target->dedup_window_ms;
    b->id_check = target->id_check;
    b->is_for_all_queues |= target->is_for_all_queues;
    add_record(b, record, &target->conditions);
    req_array_push(&b->reqs, (struct entry){req, .record = original_in_batch(b->reqs.count)});
}

const char *appender_rejection(const struct appender *a)
{
    return a->client.rejection;
}

void appender_close(struct appender *a, int status)
{
    struct queue_router *r = a->client.router;
    struct append_outcome outcome = {
        .status = status, .text = error_text(status), .is_log_deleted = status == 0, .offset = -1};
    while (!list_empty(&a->batches)) {
        struct outgoing_batch *b = batch_of(list_first(&a->batches));
        outcome.may_be_stored = b->request.may_have_effect || log_request_is_pending(&b->request);
        complete_batch(b, outcome);
    }
    if (a->transactional_id == NULL)
        HASH_DEL(r->appenders, a);
    log_client_close(&a->client);
    env_task_stop(r->env, &a->send);
    env_timer_stop(r->env, &a->sweep);
    a->is_closed = true;
    if (!a->is_allocating)
        free(a);
}

void appenders_check_log(struct queue_router *r, uint64_t log_id)
{
    struct appender *a;
    HASH_FIND(hh, r->appenders, &log_id, sizeof log_id, a);
    if (a == NULL || !metadata_queue_log_was_deleted(router_metadata(r), log_id))
        return;
    /* The result of a pending attempt can prove that its messages were not stored. */
    const struct log_request *first =
        list_empty(&a->batches) ? NULL : &batch_of(list_first(&a->batches))->request;
    if (!a->is_log_deleted && first != NULL && log_request_is_pending(first) && !first->may_have_effect)
        a->is_log_deleted = true;
    else
        appender_close(a, 0);
}

void appenders_check_logs(struct queue_router *r)
{
    struct appender *a, *next;
    HASH_ITER (hh, r->appenders, a, next)
        appenders_check_log(r, a->client.log_id);
}

void appenders_stop(struct queue_router *r)
{
    while (r->appenders != NULL)
        appender_close(r->appenders, ERR_SHUTTING_DOWN);
}
