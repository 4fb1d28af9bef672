/* Writes a partition's transaction markers, and reports its open transactions (see transactions.h). */
#include "node/env/sabotage.h"
#include "node/partition/internal.h"
#include "node/partition/producers/own_id.h"
#include "node/security/user_tag.h"
#include "proto/util/memory.h"
#include <stdlib.h>

/* ---- open transactions ---- */

bool partition_has_had_markers(const struct partition *p)
{
    return p->has_had_markers;
}

int64_t partition_last_stable_offset(const struct partition *p)
{
    int64_t first = producer_table_first_unstable(p->producers);
    if (first >= p->high_watermark)
        return p->high_watermark;
    /* Retention and DeleteRecords do not wait for open transactions. */
    int64_t start = partition_start_offset(p);
    return first > start ? first : start;
}

int64_t partition_oldest_open_producer(const struct partition *p)
{
    return producer_table_oldest_open_id(p->producers);
}

struct viewer {
    void (*each)(void *data, const struct producer_view *producer);
    void *data;
};

static void view_producer(void *data, const struct producer_record *record)
{
    const struct viewer *viewer = data;
    const struct producer_batch *last = record->count > 0 ? &record->batches[record->count - 1] : NULL;
    const struct producer_view view = {.producer_id = record->id,
                                       .epoch = record->epoch,
                                       .last_sequence = last != NULL ? last->last_sequence : -1,
                                       .last_timestamp_ms = last != NULL ? last->timestamp_ms : -1,
                                       .coordinator_epoch = record->coordinator_epoch,
                                       .first_offset = record->first_offset};
    viewer->each(viewer->data, &view);
}

void partition_each_producer(const struct partition *p,
                             void (*each)(void *data, const struct producer_view *producer), void *data)
{
    producer_table_each(p->producers, view_producer, &(struct viewer){each, data});
}

/* ---- markers ---- */

/* A marker that is proposed and not committed yet. */
struct marker_in_flight {
    struct proposal proposal;
    struct producer_pending pending;
    struct partition *partition;
    struct list waiting; /* The marker_reqs of this marker, and of those that it makes obsolete. */
};

static void on_complete(struct env_task *task)
{
    struct marker_req *req = container_of(task, struct marker_req, task);
    req->cb(req, req->status);
}

static void complete(struct partition *p, struct marker_req *req, int status)
{
    list_remove(&req->node);
    req->status = status;
    env_defer(p->broker->env, &req->task, on_complete);
}

static void on_committed(struct proposal *proposal, int status)
{
    struct marker_in_flight *f = container_of(proposal, struct marker_in_flight, proposal);
    struct partition *p = f->partition;
    producer_table_end(p->producers, &f->pending);
    while (!list_empty(&f->waiting))
        complete(p, LIST_ITEM(list_first(&f->waiting), struct marker_req, node), status);
    free(f);
    partition_unref(p);
}

static int announce(struct partition *p, const struct marker *marker)
{
    return p->extension != NULL ? p->extension->before_marker(p->extension_state, marker) : 0;
}

/* Prepared acknowledgements open no transaction in the producer table, so nothing keeps the epoch
 * from passing their marker. The coordinator repeats that marker until its effect is committed. */
static int drop_obsolete(struct partition *p, struct marker_req *req, const struct marker *marker)
{
    int status = announce(p, marker);
    if (status == 0)
        complete(p, req, 0);
    return status > 0 ? ERR_TRANSACTION_ENDING : status;
}

/* Returns 0 if the request now waits for its marker's commit, or an error. */
static int propose(struct partition *p, struct marker_req *req, struct marker marker)
{
    struct producer_position before = producer_table_position(p->producers, marker.producer_id);
    char tag[USER_TAG_TEXT_SIZE];
    const char *user = producer_is_own(marker.producer_id) ? NULL : user_tag_format(req->creator, tag);
    /* An unknown producer has no open transaction here, so the coordinator's retries delay no reader. */
    if (before.epoch < 0 && !producers_admit_marker(p, marker.producer_id, user))
        return ERR_TOO_MANY_PRODUCERS;
    /* After a forced abort, a producer that is still running must not continue its transaction here. */
    if (marker.decision < 0 && marker.producer_epoch < INT16_MAX)
        marker.producer_epoch++;
    int status = announce(p, &marker);
    if (status < 0)
        return status;
    marker.first_offset = before.first_offset;
    marker.timestamp_ms = partition_timestamp_ms(p);
    struct bytes encoded;
    bytes_init(&encoded);
    marker_encode(&encoded, &marker);
    struct slice batch = slice_copy(encoded.data, encoded.size);
    bytes_close(&encoded);

    struct marker_in_flight *f = memory_zalloc(sizeof *f);
    status = raft_group_propose(p->group, &f->proposal, &batch, on_committed);
    if (status == 0) {
        f->partition = p;
        partition_ref(p);
        list_init(&f->waiting);
        list_push(&f->waiting, &req->node);
        producer_table_begin_marker(p->producers, &marker, &f->pending);
        verification_note_marker(p, marker.producer_id, &before);
        produce_report_proposed(p, &batch);
        if (before.epoch < 0)
            producers_note_user(p, marker.producer_id, user);
    } else {
        free(f);
    }
    slice_unref(&batch);
    return status;
}

/* Returns 0 if the request has completed or waits for a commit, or an error. */
static int submit(struct partition *p, struct marker_req *req, const struct marker *marker)
{
    struct producer_pending *pending;
    int verdict = producer_table_check_marker(p->producers, marker, &pending);
    if (verdict == PRODUCER_DUPLICATE && env_sabotaged(p->broker->env, SABOTAGE_MARKER_REPEATED))
        verdict = PRODUCER_APPEND;
    /* The transaction's batches were rejected, and a marker would take the offset of a source's record. */
    if (verdict == PRODUCER_APPEND && p->config.is_migrating &&
        producer_table_position(p->producers, marker->producer_id).epoch < 0)
        verdict = PRODUCER_DUPLICATE;
    switch (verdict) {
    case PRODUCER_APPEND:
        return propose(p, req, *marker);
    case PRODUCER_DUPLICATE:
        return drop_obsolete(p, req, marker);
    case PRODUCER_REPEAT:
        list_push(&container_of(pending, struct marker_in_flight, pending)->waiting, &req->node);
        return 0;
    default:
        return verdict;
    }
}

/* A marker may overtake batches that wait for validation or verification. That is safe, because a batch is
 * checked against its producer's transaction only when it is proposed. */
void partition_write_marker(struct partition *p, struct marker_req *req, const struct marker *marker,
                            void (*cb)(struct marker_req *req, int status))
{
    req->cb = cb;
    req->task = (struct env_task){0};
    list_init(&req->node);
    uint32_t leader_id;
    int32_t leader_epoch;
    int status = partition_check_leader(p, &leader_id, &leader_epoch);
    if (status == 0)
        status = submit(p, req, marker);
    if (status != 0)
        complete(p, req, status);
}
