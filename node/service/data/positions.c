/* Looks up offsets by timestamp and by leader epoch. */
#include "node/service/data/positions.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/env/turn_queue.h"
#include "node/partition/lost_offsets.h"
#include "node/partition/overtaking.h"
#include "node/partition/partition.h"
#include "node/partition/remote_call.h"
#include "node/partition/skips.h"
#include "node/service/partition_router.h"
#include "node/service/service.h"
#include "proto/batch.h"
#include "proto/error.h"
#include "proto/kafka/migration.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

_Static_assert((int)POSITION_END == (int)OFFSET_END && (int)POSITION_START == (int)OFFSET_START &&
                   (int)POSITION_MAX_TIMESTAMP == (int)OFFSET_MAX_TIMESTAMP &&
                   (int)POSITION_LOCAL_START == (int)OFFSET_LOCAL_START &&
                   (int)POSITION_LAST_REMOTE == (int)OFFSET_LAST_REMOTE,
               "targets are passed to the partition unchanged");

/* ---- by timestamp ---- */

static void on_listed(struct list_offset_req *req, int status)
{
    struct list_offset_call *call = req->data;
    struct partition *partition = partition_router_replica(&call->partition);
    call->offset = req->offset;
    if (status == 0 && call->rewind > 0 && partition == NULL)
        status = ERR_NOT_LEADER;
    else if (status == 0 && call->rewind > 0)
        call->offset = skips_move(partition_skips(partition), req->offset, -call->rewind);
    if (status == 0 && partition != NULL)
        partition_note_lookup(partition, call->partition.session->id, call->offset);
    call->timestamp_ms = req->timestamp_ms;
    call->end_offset = req->end_offset;
    call->leader_epoch = req->leader_epoch;
    free(req);
    partition_router_finish(&call->partition, status);
}

static void run_list(struct partition_call *base, struct partition *partition)
{
    struct list_offset_call *call = container_of(base, struct list_offset_call, partition);
    struct list_offset_req *req = memory_zalloc(sizeof(*req));
    req->data = call;
    req->isolation = call->isolation;
    req->find.owner = turn_owner_of(base->session->account);
    req->bucket_wait_ms = call->bucket_wait_ms;
    partition_list_offset(partition, req, call->target_ms, on_listed);
}

static void list_done(struct partition_call *base, int status)
{
    struct list_offset_call *call = container_of(base, struct list_offset_call, partition);
    async_complete(&call->async, status);
}

ASYNC_DEFINE_DELIVER(deliver_list, struct list_offset_call)

static void cancel_list(struct async *a)
{
    partition_router_cancel(&container_of(a, struct list_offset_call, async)->partition);
}

static const struct async_type list_type = {.deliver = deliver_list, .cancel = cancel_list};

void service_list_offset(const struct session *session, struct list_offset_call *call,
                         void (*cb)(struct list_offset_call *call, int status))
{
    static const struct partition_call_ops ops = {
        .operation = ACL_DESCRIBE, .run = run_list, .done = list_done};
    async_begin(&call->async, &list_type, session->service->env);
    call->cb = cb;
    partition_router_start(&call->partition, session, &ops);
    async_submitted(&call->async);
}

/* ---- by leader epoch ---- */

enum { ONE_BATCH = 1 }; /* A read returns at least one batch, regardless of the size limit. */

/* The state of a binary search over batch headers. Epochs never decrease along a log. Batches before `from`
 * have at most the wanted epoch. The first batch at or after `to` has a higher one, and begins at `end`. The
 * two differ if the cleaner has left a gap. */
struct epoch_search {
    struct epoch_end_call *call;
    struct fetch_req fetch;
    int64_t from;
    int64_t to;
    int64_t end;
    int64_t probe; /* The offset that is being read. */
    struct remote_call find;
    bool was_in_hole; /* The log knew of a hole at the probe before the read. */
    bool has_block;   /* True once the remote log has been asked for the block in which the epoch ends. */
};

/* Reads do not return skips. An epoch includes its own skip, which a consumer may have passed. It ends before
 * a later one, so a consumer that has read lost records detects the truncation. */
static void end_search(struct epoch_search *search, int status)
{
    search->call->end_offset = max_i64(search->from, search->end);
    const struct partition *partition =
        status == 0 ? partition_router_replica(&search->call->partition) : NULL;
    if (partition != NULL)
        search->call->end_offset =
            min_i64(offset_set_skip(partition_skips(partition), search->call->end_offset),
                    partition_skip_after_epoch(partition, search->call->wanted_epoch));
    partition_router_finish_later(&search->call->partition, status);
    free(search);
}

static int narrow(struct epoch_search *search, const struct log_read_req *read)
{
    struct batch_header header;
    if (read->n == 0 ||
        batch_header_decode(read->slices[0].data, read->slices[0].size, read->slices[0].size, &header) != 0)
        return ERR_OFFSET_OUT_OF_RANGE;
    if (header.leader_epoch <= search->call->wanted_epoch) {
        search->call->epoch = header.leader_epoch;
        search->from = batch_next_offset(&header);
    } else {
        search->end = header.base_offset;
        search->to = min_i64(header.base_offset, search->probe);
    }
    return 0;
}

static void on_batch_read(struct fetch_req *fetch, int status);

static void continue_search(struct epoch_search *search);

/* Skips the parts of the remote log whose summaries in memory show no later epoch. */
static void skip_remote_parts(struct epoch_search *search, const struct remote_log *log)
{
    for (size_t i = 0; i < log->count && log->parts[i].last_epoch <= search->call->wanted_epoch; i++) {
        if (log->parts[i].end_offset > search->from) {
            search->from = log->parts[i].end_offset;
            search->call->epoch = log->parts[i].last_epoch;
        }
    }
}

/* The offset before the block stays in the search, because its epoch may be the result. */
static void on_block_found(struct remote_call *find, int status)
{
    struct epoch_search *search = container_of(find, struct epoch_search, find);
    if (status != 0) {
        end_search(search, status == ERR_CANCELED ? ERR_NOT_LEADER : status);
        return;
    }
    if (find->req.is_found) {
        search->from = max_i64(search->from, min_i64(find->req.part.first_offset, search->to) - 1);
        search->to = min_i64(search->to, find->req.part.end_offset);
    }
    continue_search(search);
}

static void find_block(struct epoch_search *search, struct partition *partition)
{
    const struct remote_query query = {
        .level = REMOTE_BLOCK, .from_offset = search->from, .epoch = search->call->wanted_epoch + 1};
    uint32_t wait_ms = search->call->bucket_wait_ms > 0 ? search->call->bucket_wait_ms : BUCKET_WAIT_MS;
    search->has_block = true;
    remote_find(remote_call_begin(partition, &search->find, wait_ms, on_block_found), &search->find.req,
                query, remote_call_end);
}

/* The first batch on the disk is read first, so the bucket is needed only if the epoch ends there. */
static void continue_search(struct epoch_search *search)
{
    struct partition *partition = partition_router_replica(&search->call->partition);
    /* The epochs of records that are given up are unknown, so those count as part of the wanted one. */
    const struct offset_set *lost = partition != NULL ? &partition_lost_offsets(partition)->given_up : NULL;
    if (lost != NULL)
        search->from = offset_set_skip(lost, search->from);
    if (search->from >= search->to || partition == NULL) {
        end_search(search, search->from >= search->to ? 0 : ERR_NOT_LEADER);
        return;
    }
    /* Bisecting a skip would take about 47 reads, which may all go to the bucket. */
    int64_t count = partition_count_offsets(partition, search->from, search->to);
    search->probe =
        count > 1 ? skips_move(partition_skips(partition), search->from, count / 2) : search->from;
    /* A consumer that is far from a hole must not fail because the search passes it. */
    const struct offset_run hole = partition_hole_from(partition, search->probe);
    if (hole.first <= search->probe && (hole.end < search->to || hole.first > search->from))
        search->probe = hole.end < search->to ? hole.end : hole.first - 1;
    search->was_in_hole = partition_hole_from(partition, search->probe).first <= search->probe;
    if (partition_is_remote(partition, search->from)) {
        int64_t local_start = partition_local_start_offset(partition);
        if (local_start < search->to) {
            search->probe = local_start;
        } else if (!search->has_block && offset_set_count(lost, search->from, search->to) == 0) {
            find_block(search, partition);
            return;
        }
    }
    partition_fetch(partition, &search->fetch, search->probe, ONE_BATCH, NULL, on_batch_read);
}

static void on_batch_read(struct fetch_req *fetch, int status)
{
    struct epoch_search *search = container_of(fetch, struct epoch_search, fetch);
    if (status == 0)
        status = narrow(search, &fetch->read);
    for (unsigned i = 0; i < fetch->read.n; i++)
        slice_unref(&fetch->read.slices[i]);
    const struct partition *partition = partition_router_replica(&search->call->partition);
    const bool is_unreadable = status == ERR_CORRUPT || status == ERR_REPLICA_FAILED;
    if (status == 0 || (is_unreadable && !search->was_in_hole && partition != NULL &&
                        partition_hole_from(partition, search->probe).first <= search->probe))
        continue_search(search);
    else
        end_search(search, status);
}

static void on_log_end_confirmed(struct list_offset_req *req, int status)
{
    struct epoch_end_call *call = req->data;
    bool is_current = call->wanted_epoch == req->leader_epoch;
    call->epoch = is_current ? req->leader_epoch : -1;
    call->end_offset = is_current ? req->offset : -1;
    free(req);
    partition_router_finish(&call->partition, status);
}

/* A loss raises the epochs too, and then only the settings show a migration. */
static bool is_migrated(const struct partition_call *base)
{
    const struct topic_meta *topic =
        metadata_topic_by_id(cluster_metadata(base->service->cluster), base->id.topic);
    if (topic == NULL || base->id.index >= topic->partition_count ||
        loss_floor_of_log(topic, &topic->partitions[base->id.index]).offset == 0)
        return base->route.leader_epoch > MIGRATION_FIRST_EPOCH;
    return topic->config.is_migrating || topic_setting(topic, MIGRATION_SOURCE) != NULL;
}

static void run_epoch(struct partition_call *base, struct partition *partition)
{
    struct epoch_end_call *call = container_of(base, struct epoch_end_call, partition);
    if (call->wanted_epoch < 0) {
        call->epoch = -1;
        call->end_offset = -1;
        partition_router_finish_later(base, 0);
        return;
    }
    /* The consumer has this epoch from the source of a migration. Any end below its position would make it
     * repeat records, and the copy may not have reached that position yet. */
    if (call->wanted_epoch < MIGRATION_FIRST_EPOCH && is_migrated(base)) {
        call->epoch = call->wanted_epoch;
        call->end_offset = INT64_MAX;
        partition_router_finish_later(base, 0);
        return;
    }
    /* A deposed leader knows neither later epochs nor where its own epoch ended. Its response would make a
     * consumer believe that the log was truncated, so a quorum must confirm the leadership first. */
    if (call->wanted_epoch >= base->route.leader_epoch) {
        struct list_offset_req *req = memory_zalloc(sizeof(*req));
        req->data = call;
        partition_list_offset(partition, req, OFFSET_END, on_log_end_confirmed);
        return;
    }
    struct epoch_search *search = memory_zalloc(sizeof(*search));
    search->call = call;
    search->fetch.read.owner = turn_owner_of(base->session->account);
    search->fetch.shows_removed = true;
    search->fetch.source.bucket_wait_ms = call->bucket_wait_ms;
    search->to = search->end = partition_high_watermark(partition);
    search->from = partition_start_offset(partition);
    /* An epoch that is older than every retained batch ends at the log start offset. */
    call->epoch = call->wanted_epoch;
    skip_remote_parts(search, partition_remote(partition).log);
    continue_search(search);
}

static void epoch_done(struct partition_call *base, int status)
{
    struct epoch_end_call *call = container_of(base, struct epoch_end_call, partition);
    async_complete(&call->async, status);
}

ASYNC_DEFINE_DELIVER(deliver_epoch, struct epoch_end_call)

static void cancel_epoch(struct async *a)
{
    partition_router_cancel(&container_of(a, struct epoch_end_call, async)->partition);
}

static const struct async_type epoch_type = {.deliver = deliver_epoch, .cancel = cancel_epoch};

void service_find_epoch_end(const struct session *session, struct epoch_end_call *call,
                            void (*cb)(struct epoch_end_call *call, int status))
{
    static const struct partition_call_ops ops = {
        .operation = ACL_DESCRIBE, .run = run_epoch, .done = epoch_done};
    async_begin(&call->async, &epoch_type, session->service->env);
    call->cb = cb;
    partition_router_start(&call->partition, session, &ops);
    async_submitted(&call->async);
}
