/* One step of a search: find the partition's range, fetch, examine on a worker, and report. See search.h. */
#include "node/service/data/search.h"
#include "node/env/decode_pool.h"
#include "node/env/sabotage.h"
#include "node/partition/skips.h"
#include "node/partition/transactions.h"
#include "node/selector/selector.h"
#include "node/service/data/fetch.h"
#include "node/service/data/positions.h"
#include "node/service/data/record_copy.h"
#include "node/service/metadata_view.h"
#include "node/service/partition_router.h"
#include "node/service/schemas/record_search.h"
#include "node/service/service.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum {
    FETCH_BYTES = 256 * 1024,
    PEEK_BYTES = 4 * 1024,
    DECODED_BYTES = 4 * 1024 * 1024, /* A step ends with the batch that exceeds this size. */
    MATCH_BYTES = 256 * 1024,        /* Limit on the matches of a step, unless there is only one. */
    WINDOW_GROWTH = 8,
    COST_PER_DECODED_BYTE = 16,          /* The filter's cost counts toward DECODED_BYTES at this rate. */
    SMALL_JOB_BYTES = 4 * DECODED_BYTES, /* Beyond this, a step gives up its place among the small jobs. */
};

static const struct isolation committed_records = {.read_committed = true, .is_filtered = true};

/* A copy of a record. Its bytes follow its headers. */
struct match {
    struct list node;
    size_t size;
    uint64_t ordinal; /* The number of records that the step has examined before this one. */
    struct record record;
    struct record_header headers[];
};

struct search_op {
    const struct session *session;
    struct search_step *step;
    struct list_offset_call lookup;
    struct fetch_partition partition;
    struct fetch_call fetch;
    int64_t start_offset, end_offset; /* The partition's range. */
    struct offset_set skips;          /* Skipped or known to be hidden. A window does not count them. */

    /* While the job runs, it owns the remaining fields and the step. */
    struct decode_job job;
    int status;
    struct record_search *search;
    struct slice *chunks;
    int64_t from, to; /* The offsets to examine. */
    int64_t reached;  /* The offset after the examined ones. */
    uint64_t examined;
    size_t read_bytes, decoded_bytes;
    int64_t first_ms, last_ms; /* The timestamps of the first and the last examined record. */
    struct list matches;       /* In the order of the search. */
    size_t match_count, match_bytes;
    struct match *excess; /* The first match, in that order, that exceeds the limits. */
};

static void free_matches(struct search_op *op)
{
    while (!list_empty(&op->matches)) {
        struct match *m = LIST_ITEM(list_first(&op->matches), struct match, node);
        list_remove(&m->node);
        free(m);
    }
    free(op->excess);
    op->excess = NULL;
    op->match_count = op->match_bytes = 0;
}

static void finish(struct search_op *op, int status)
{
    struct search_step *step = op->step;
    free_matches(op);
    offset_set_clear(&op->skips);
    record_search_destroy(op->search);
    if (op->step->async.is_canceled)
        status = ERR_CANCELED;
    free(op);
    async_complete(&step->async, status);
}

/* ---- on the worker ---- */

static struct match *copy_record(const struct record *r, uint64_t ordinal)
{
    size_t size = sizeof(struct match) + record_copy_size(r);
    struct match *m = memory_alloc(size);
    *m = (struct match){.size = size, .ordinal = ordinal};
    m->record = record_copy(r, m->headers);
    return m;
}

static void add_match(struct search_op *op, struct match *m)
{
    (op->step->is_backward ? list_push_front : list_push)(&op->matches, &m->node);
    op->match_count++;
    op->match_bytes += m->size;
    while (op->match_count > op->step->max_records ||
           (op->match_count > 1 && op->match_bytes > MATCH_BYTES)) {
        free(op->excess);
        op->excess = LIST_ITEM(list_last(&op->matches), struct match, node);
        list_remove(&op->excess->node);
        op->match_count--;
        op->match_bytes -= op->excess->size;
    }
}

static bool has_key(const struct record *r, const char *key)
{
    return r->key != NULL && r->key_size == strlen(key) && memcmp(r->key, key, r->key_size) == 0;
}

static void examine_record(struct search_op *op, const struct record *r)
{
    uint64_t cost = 0;
    if ((op->step->key == NULL || has_key(r, op->step->key)) &&
        record_search_matches(op->search, op->step->id.index, r, &cost))
        add_match(op, copy_record(r, op->examined));
    op->decoded_bytes += cost / COST_PER_DECODED_BYTE;
    if (op->examined++ == 0)
        op->first_ms = r->timestamp_ms;
    op->last_ms = r->timestamp_ms;
}

static bool has_enough(const struct search_op *op)
{
    return !op->step->is_backward && op->excess != NULL;
}

static int examine_batch(struct search_op *op, const unsigned char *data, const struct batch_header *header)
{
    struct batch_reader reader;
    struct record r;
    /* The window grows to the start of its first batch, so that the next step need not decode it again. */
    if (op->step->is_backward && op->step->max_records > 0 && header->base_offset < op->from)
        op->from = MAX(header->base_offset, op->start_offset);
    op->read_bytes += header->size;
    int rv = header->size <= SEARCH_BATCH_BYTES_MAX
                 ? batch_reader_init(&reader, data, header->size,
                                     decode_job_limit(&op->job, SEARCH_BATCH_BYTES_MAX))
                 : ERR_TOO_LARGE;
    if (rv != 0)
        return rv;
    while (!has_enough(op) && (rv = batch_reader_next(&reader, &r)) > 0 && r.offset < op->to) {
        op->decoded_bytes += batch_record_size_bound(r.key_size, r.value_size, r.headers, r.header_count);
        if (r.offset >= op->from)
            op->decoded_bytes += record_search_cost(op->search, &r) / COST_PER_DECODED_BYTE;
        if (op->job.max_bytes != SIZE_MAX && op->decoded_bytes > SMALL_JOB_BYTES) {
            rv = ERR_TOO_LARGE;
            break;
        }
        if (r.offset >= op->from)
            examine_record(op, &r);
    }
    batch_reader_close(&reader);
    return MIN(rv, 0);
}

static int examine_chunks(struct search_op *op)
{
    struct batch_header header;
    for (const struct slice *c = op->chunks; c < op->chunks + op->fetch.chunk_count; c++) {
        for (size_t at = 0; at < c->size; at += header.size) {
            int rv = batch_header_decode(c->data + at, c->size - at, c->size - at, &header);
            if (rv != 0)
                return rv;
            op->reached = header.base_offset;
            if (op->reached >= op->to || op->decoded_bytes >= DECODED_BYTES || has_enough(op))
                return 0;
            if ((rv = examine_batch(op, c->data + at, &header)) != 0)
                return rv;
        }
    }
    op->reached = op->partition.next_offset;
    return 0;
}

static void examine(struct decode_job *job)
{
    struct search_op *op = container_of(job, struct search_op, job);
    if (!record_search_begin(op->search, job))
        return;
    op->status = examine_chunks(op);
    if (decode_job_exceeded(job, op->status) || record_search_lacks_schemas(op->search)) {
        free_matches(op);
        op->examined = op->read_bytes = op->decoded_bytes = 0;
    }
}

/* ---- the result ---- */

static bool is_at_end(const struct search_op *op)
{
    return op->step->is_backward ? op->step->position <= op->start_offset
                                 : op->step->position >= op->end_offset;
}

/* Returns a window that fills three quarters of a step, if the earlier records are like the examined ones. */
static int64_t next_window(const struct search_op *op)
{
    double used =
        MAX((double)op->read_bytes / (double)op->fetch.max_bytes, (double)op->decoded_bytes / DECODED_BYTES);
    double window =
        (double)skips_distance(&op->skips, op->from, op->to) / MAX(used / 0.75, 1.0 / WINDOW_GROWTH);
    return (int64_t)MIN(window, (double)op->from) + 1;
}

static void advance(const struct search_op *op, struct search_step *step)
{
    const struct match *excess = op->excess;
    step->has_timestamp = op->examined > 0;
    strcpy(step->warning, record_search_warning(op->search));
    if (step->is_backward) {
        step->position = excess != NULL ? excess->record.offset + 1 : op->from;
        step->scanned = op->examined - (excess != NULL ? excess->ordinal + 1 : 0);
        step->timestamp_ms = excess != NULL ? excess->record.timestamp_ms : op->first_ms;
        step->window = next_window(op);
        if (excess != NULL && env_sabotaged(op->session->service->env, SABOTAGE_SEARCH_SKIPS))
            step->position--;
    } else {
        step->position = excess != NULL ? excess->record.offset : MIN(op->reached, op->to);
        step->scanned = op->examined - (excess != NULL);
        step->timestamp_ms = op->last_ms;
    }
    step->is_complete = is_at_end(op);
    LIST_FOR_EACH (node, &op->matches)
        step->each(step, &LIST_ITEM(node, struct match, node)->record);
}

static void on_examined(struct decode_job *job)
{
    struct search_op *op = container_of(job, struct search_op, job);
    if (!op->step->async.is_canceled && op->status == 0 &&
        record_search_repeat(op->search, op->session, job, examine, on_examined))
        return;
    for (unsigned i = 0; i < op->fetch.chunk_count; i++)
        slice_unref(&op->chunks[i]);
    free(op->chunks);
    if (op->step->async.is_canceled)
        op->status = ERR_CANCELED;
    const int64_t unread = skips_distance(&op->skips, op->reached, op->to);
    if (op->status == 0 && op->step->is_backward && unread > 0)
        op->step->window = MIN(unread, skips_distance(&op->skips, op->from, op->reached) / 2 + 1);
    else if (op->status == 0)
        advance(op, op->step);
    finish(op, op->status);
}

/* ---- reading ---- */

static void on_fetched(struct fetch_call *fetch, int status)
{
    struct search_op *op = container_of(fetch, struct search_op, fetch);
    status = status != 0 ? status : op->partition.status;
    if (status != 0) {
        /* If retention has just deleted the records, the next step finds the new range. */
        finish(op, status == ERR_OFFSET_OUT_OF_RANGE ? 0 : status);
        return;
    }
    op->chunks = memory_alloc((fetch->chunk_count + 1) * sizeof(*op->chunks));
    for (unsigned i = 0; i < fetch->chunk_count; i++)
        op->chunks[i] = fetch->chunks[i];
    const struct search_step *step = op->step;
    const struct topic_meta *topic =
        metadata_topic_by_id(view_metadata(op->session->service), step->id.topic);
    op->status = record_search_create(&op->search, op->session, topic, step->filter, step->text);
    if (op->status != 0)
        on_examined(&op->job);
    else
        decode_job_start(op->session->service->env, &op->job, turn_owner_of(op->session->account), examine,
                         on_examined);
}

/* Limits a backward step's fetch to the last part of the window that may have records. Hidden batches do not
 * fill a fetch, so it would otherwise read them again, even beyond the window. */
static void avoid_hidden(struct search_op *op)
{
    op->partition.stop_offset = skips_move(&op->skips, op->to, -1) + 1;
    OFFSET_SET_FOR_EACH (run, &op->skips, op->from, op->partition.stop_offset)
        op->partition.offset = op->from = run.end;
}

static void read_from(struct search_op *op, int64_t position)
{
    struct search_step *step = op->step;
    step->position = MIN(MAX(position, op->start_offset), op->end_offset);
    if (step->is_backward && skips_distance(&op->skips, op->start_offset, step->position) == 0)
        step->position = op->start_offset;
    step->is_complete = is_at_end(op);
    if (step->is_complete) {
        finish(op, 0);
        return;
    }
    int64_t window = step->window > 0 ? step->window : (int64_t)step->max_records + 1;
    size_t max_bytes = step->max_records > 0 ? FETCH_BYTES : PEEK_BYTES;
    op->from = step->is_backward ? MAX(skips_move(&op->skips, step->position, -window), op->start_offset)
                                 : step->position;
    op->to = step->is_backward ? step->position : op->end_offset;
    op->partition = (struct fetch_partition){
        .id = step->id, .expected_epoch = LEADER_EPOCH_ANY, .offset = op->from, .max_bytes = max_bytes};
    if (step->is_backward)
        avoid_hidden(op);
    op->fetch = (struct fetch_call){.limits = &fetch_no_limits,
                                    .partitions = &op->partition,
                                    .partition_count = 1,
                                    .max_bytes = max_bytes,
                                    .isolation = committed_records};
    service_fetch(op->session, &op->fetch, on_fetched);
}

static void look_up(struct search_op *op, int64_t target_ms, void (*cb)(struct list_offset_call *, int))
{
    op->lookup =
        (struct list_offset_call){.data = op, .target_ms = target_ms, .isolation = committed_records};
    partition_call_init(&op->lookup.partition, op->step->id);
    op->lookup.partition.may_wait = false;
    service_list_offset(op->session, &op->lookup, cb);
}

static void on_time_found(struct list_offset_call *lookup, int status)
{
    struct search_op *op = lookup->data;
    if (status != 0 || op->step->async.is_canceled)
        finish(op, status);
    else
        read_from(op, lookup->offset >= 0 ? lookup->offset : lookup->end_offset);
}

static void on_range_found(struct list_offset_call *lookup, int status)
{
    struct search_op *op = lookup->data;
    const struct search_step *step = op->step;
    const struct partition *partition = status == 0 ? partition_router_replica(&lookup->partition) : NULL;
    if (partition != NULL) {
        offset_set_copy(&op->skips, partition_skips(partition));
        OFFSET_SET_FOR_EACH (run, partition_known_hidden(partition), 0, INT64_MAX)
            offset_set_add(&op->skips, run.first, run.end);
    }
    op->start_offset = lookup->offset;
    op->end_offset = lookup->end_offset;
    if (status != 0 || op->step->async.is_canceled)
        finish(op, status);
    else if (step->position != SEARCH_UNSTARTED)
        read_from(op, step->position);
    else if (step->start_ms >= 0 && op->start_offset < op->end_offset)
        look_up(op, MIN(step->start_ms, INT64_MAX - 1) + step->is_backward, on_time_found);
    else
        read_from(op, step->is_backward ? op->end_offset : op->start_offset);
}

ASYNC_DEFINE_DELIVER(deliver, struct search_step)

static void cancel(struct async *a)
{
    struct search_step *step = container_of(a, struct search_step, async);
    async_cancel(&step->op->lookup.async);
    async_cancel(&step->op->fetch.async);
    if (decode_job_try_stop(&step->op->job))
        on_examined(&step->op->job);
}

static const struct async_type search_type = {.deliver = deliver, .cancel = cancel};

void service_search(const struct session *session, struct search_step *step,
                    void (*cb)(struct search_step *step, int status))
{
    struct search_op *op = memory_alloc(sizeof(*op));
    *op = (struct search_op){.session = session, .step = step};
    step->cb = cb;
    async_begin(&step->async, &search_type, session->service->env);
    list_init(&op->matches);
    step->is_complete = step->has_timestamp = false;
    step->scanned = 0;
    step->warning[0] = '\0';
    step->op = op;
    /* Unlike POSITION_END, this lookup returns both ends without waking an idle partition. */
    look_up(op, POSITION_START, on_range_found);
    async_submitted(&step->async);
}

int search_check_filter(const char *filter, struct error *error)
{
    return selector_check(filter, "; to find plain text, use search (--search) instead of filter", error);
}
