/* Measures the lag in one partition; see lag.h. */
#include "node/service/groups/lag.h"
#include "node/base/feature_level.h"
#include "node/env/turn_queue.h"
#include "node/partition/known_times.h"
#include "node/partition/partition.h"
#include "node/partition/removal.h"
#include "node/partition/skips.h"
#include "node/partition/transactions.h"
#include "node/service/metadata_view.h"
#include "node/service/partition_router.h"
#include "node/service/service.h"
#include "proto/batch.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum {
    ONE_BATCH = 1, /* A read returns at least one batch, regardless of the size limit. */
    READS_MAX = 8, /* Limits the search for a record behind markers and aborted batches. */
    LAG_BUCKET_WAIT_MS = 200,
    CLOCK_TOLERANCE_MS = 1000, /* A record whose time is further ahead has an unknown age. */
};

struct age_lookup {
    struct fetch_req fetch;
    struct lag_call *call;
    unsigned reads;
};

int64_t lag_offsets(const struct offset_set *skips, int64_t committed, int64_t start, int64_t end)
{
    return end < 0 ? -1 : skips_distance(skips, max_i64(committed, start), end);
}

bool groups_count_missed(const struct service *s)
{
    return metadata_feature_level(view_metadata(s)) >= FEATURE_LEVEL_1_1;
}

static int64_t first_unread(const struct lag_call *call)
{
    return max_i64(call->committed_offset, call->start_offset);
}

static int64_t batch_time_ms(struct slice batch)
{
    struct batch_header h;
    if (batch_header_decode(batch.data, batch.size, batch.size, &h) != 0)
        return -1;
    return batch_is_log_append_time(&h) ? h.max_timestamp_ms : h.base_timestamp_ms;
}

static void set_age(struct lag_call *call, int64_t time_ms)
{
    int64_t now_ms = service_wall_ms(call->partition.service);
    call->has_record = true;
    call->lag_ms = time_ms < 0 || time_ms > now_ms + CLOCK_TOLERANCE_MS ? -1 : max_i64(now_ms - time_ms, 1);
}

static void on_read(struct fetch_req *fetch, int status);

/* Reads the first batch at or after `offset`, which may lie behind the last stable offset. */
static void read_from(struct age_lookup *lookup, struct partition *partition, int64_t offset)
{
    struct offset_run hidden = offset_set_from(partition_known_hidden(partition), offset);
    if (hidden.first <= offset && offset < hidden.end)
        offset = hidden.end;
    int64_t stable = partition_last_stable_offset(partition);
    if (offset == stable)
        lookup->call->blocking_producer_id = partition_oldest_open_producer(partition);
    lookup->fetch.isolation = (struct isolation){.read_committed = offset < stable, .is_filtered = true};
    partition_fetch(partition, &lookup->fetch, offset, ONE_BATCH, NULL, on_read);
}

/* A failed read leaves the age unknown, and the other results stay valid. */
static void on_read(struct fetch_req *fetch, int status)
{
    struct age_lookup *lookup = container_of(fetch, struct age_lookup, fetch);
    struct lag_call *call = lookup->call;
    struct partition *partition = partition_router_replica(&call->partition);
    if (fetch->read.n > 0) {
        int64_t time_ms = batch_time_ms(fetch->read.slices[0]);
        set_age(call, time_ms);
        call->record_offset = (int64_t)load_be64(fetch->read.slices[0].data);
        if (partition != NULL && fetch->isolation.read_committed) /* Otherwise it may yet be aborted. */
            partition_note_time(partition, first_unread(call), time_ms);
    } else if (status == 0 && fetch->read.next_offset >= call->end_offset) {
        call->lag_ms = 0;
        call->record_offset = call->end_offset;
    } else if (status == 0 && partition != NULL && ++lookup->reads < READS_MAX) {
        read_from(lookup, partition, fetch->read.next_offset);
        return;
    }
    for (unsigned i = 0; i < fetch->read.n; i++)
        slice_unref(&fetch->read.slices[i]);
    free(lookup);
    partition_router_finish(&call->partition, 0);
}

static void run(struct partition_call *base, struct partition *partition)
{
    struct lag_call *call = container_of(base, struct lag_call, partition);
    call->start_offset = partition_first_offset(partition);
    call->end_offset = partition_high_watermark(partition);
    call->size_bytes = log_size_bytes(raft_group_log(partition_group(partition)));
    call->lag =
        lag_offsets(partition_skips(partition), call->committed_offset, call->start_offset, call->end_offset);
    call->lag_ms = call->lag == 0 ? 0 : -1;
    call->has_record = false;
    call->record_offset = 0;
    call->blocking_producer_id = -1;
    int64_t time_ms;
    bool is_known = call->lag > 0 && partition_known_time(partition, first_unread(call), &time_ms);
    if (is_known)
        set_age(call, time_ms);
    if (call->lag == 0 || is_known || !call->may_read) {
        partition_router_finish_later(base, 0);
        return;
    }
    struct age_lookup *lookup = memory_zalloc(sizeof(*lookup));
    lookup->call = call;
    lookup->fetch.read.owner = turn_owner_of(base->session->account);
    lookup->fetch.is_probe = true;
    lookup->fetch.source.bucket_wait_ms = LAG_BUCKET_WAIT_MS;
    read_from(lookup, partition, first_unread(call));
}

static void done(struct partition_call *base, int status)
{
    struct lag_call *call = container_of(base, struct lag_call, partition);
    async_complete(&call->async, status);
}

ASYNC_DEFINE_DELIVER(deliver_lag, struct lag_call)

static void cancel_lag(struct async *a)
{
    partition_router_cancel(&container_of(a, struct lag_call, async)->partition);
}

static const struct async_type lag_type = {.deliver = deliver_lag, .cancel = cancel_lag};

void service_measure_lag(const struct session *session, struct lag_call *call,
                         void (*cb)(struct lag_call *call, int status))
{
    static const struct partition_call_ops ops = {.operation = ACL_DESCRIBE, .run = run, .done = done};
    async_begin(&call->async, &lag_type, session->service->env);
    call->cb = cb;
    partition_router_start(&call->partition, session, &ops);
    async_submitted(&call->async);
}
