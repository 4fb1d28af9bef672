/* Combines a group's committed offsets with the partitions' end offsets and record timestamps. */
#include "client/cli/util/group_lag.h"
#include "proto/util/lag.h"

#include <stdlib.h>
#include <string.h>

enum { TIME_LAG_PARTITIONS_MAX = 64, TIME_LAG_TIMEOUT_MS = 1000 };

static struct group_lag_row *row_get(struct group_lag *lag, const char *topic, uint32_t partition)
{
    for (size_t i = 0; i < lag->count; i++) {
        if (lag->rows[i].partition == partition && strcmp(lag->rows[i].topic, topic) == 0) {
            return &lag->rows[i];
        }
    }
    lag->rows = realloc(lag->rows, (lag->count + 1) * sizeof(*lag->rows));
    if (lag->rows == NULL) {
        abort();
    }
    lag->rows[lag->count] = (struct group_lag_row){.topic = topic,
                                                   .partition = partition,
                                                   .committed = -1,
                                                   .start = -1,
                                                   .end = -1,
                                                   .lag_ms = -1,
                                                   .metadata = ""};
    return &lag->rows[lag->count++];
}

static int compare_rows(const void *a, const void *b)
{
    const struct group_lag_row *x = a, *y = b;
    int order = strcmp(x->topic, y->topic);
    return order != 0 ? order : (x->partition > y->partition) - (x->partition < y->partition);
}

static void collect(struct group_lag *lag, const struct flotilla_group_description *d)
{
    for (size_t i = 0; i < d->offset_count; i++) {
        const struct flotilla_group_offset *o = d->offsets[i];
        if (o->topic[0] == 0) {
            continue; /* The topic has been deleted. */
        }
        struct group_lag_row *row = row_get(lag, o->topic, o->partition);
        row->committed = o->offset;
        row->commit_time_ms = o->commit_time_ms;
        row->metadata = o->metadata;
    }
    for (size_t i = 0; i < d->member_count; i++) {
        const struct flotilla_group_member *m = d->members[i];
        for (size_t k = 0; k < m->assigned_count; k++) {
            row_get(lag, m->assigned[k]->topic, (uint32_t)m->assigned[k]->partition)->owner = m;
        }
    }
    if (lag->count > 0) {
        qsort(lag->rows, lag->count, sizeof(*lag->rows), compare_rows);
    }
}

/* Fetches the log start offsets and high watermarks, with one request per topic. */
static void fetch_log_ranges(struct group_lag *lag, struct flotilla_client *client, int timeout_ms)
{
    const struct flotilla_topic_info *info = NULL;
    for (size_t i = 0; i < lag->count; i++) {
        struct group_lag_row *row = &lag->rows[i];
        if (i == 0 || strcmp(row->topic, lag->rows[i - 1].topic) != 0) {
            flotilla_result_free(info);
            info = NULL;
            flotilla_topic_describe(client, row->topic, timeout_ms, &info, NULL, 0);
        }
        if (info != NULL && row->partition < info->partition_count) {
            row->start = info->partitions[row->partition]->log_start_offset;
            row->end = info->partitions[row->partition]->high_watermark;
        }
    }
    flotilla_result_free(info);
}

int64_t group_lag_records(const struct group_lag_row *row)
{
    return lag_offsets(row->committed, row->start, row->end);
}

int64_t group_lag_total(const struct group_lag *lag)
{
    int64_t total = 0;
    for (size_t i = 0; i < lag->count; i++) {
        int64_t records = group_lag_records(&lag->rows[i]);
        total += records > 0 ? records : 0;
    }
    return total;
}

static unsigned begin_reading(struct group_lag *lag, struct flotilla_consumer *consumer)
{
    unsigned subscribed = 0;
    for (size_t i = 0; i < lag->count; i++) {
        struct group_lag_row *row = &lag->rows[i];
        int64_t records = group_lag_records(row);
        row->lag_ms = records == 0 ? 0 : -1;
        if (records <= 0 || subscribed == TIME_LAG_PARTITIONS_MAX) {
            continue;
        }
        int64_t from = row->committed > row->start ? row->committed : row->start;
        subscribed += flotilla_consumer_subscribe(consumer, row->topic, (int32_t)row->partition,
                                                  FLOTILLA_START_OFFSET, from, NULL, 0) == 0;
    }
    return subscribed;
}

/* Reads the first uncommitted record of each lagging partition and derives the time lag from its
 * timestamp. The time lag is 0 if only markers, aborted or undecided records remain. */
static void fetch_time_lags(struct group_lag *lag, struct flotilla_consumer *consumer)
{
    unsigned left = begin_reading(lag, consumer);
    uint64_t deadline = cli_now_ns() + TIME_LAG_TIMEOUT_MS * 1000000ull;
    int64_t now_ms = cli_wall_ms();
    while (left > 0 && cli_now_ns() < deadline) {
        struct flotilla_batch *batch = flotilla_consumer_poll(consumer, TIME_LAG_TIMEOUT_MS / 10);
        if (batch == NULL) {
            continue;
        }
        const struct flotilla_record *record = flotilla_batch_next(batch);
        if (record != NULL || flotilla_batch_kind(batch) == FLOTILLA_BATCH_END) {
            int32_t partition = flotilla_batch_partition(batch);
            struct group_lag_row *row = row_get(lag, flotilla_batch_topic(batch), (uint32_t)partition);
            row->lag_ms = record != NULL && now_ms > record->timestamp_ms ? now_ms - record->timestamp_ms : 0;
            flotilla_consumer_unsubscribe(consumer, row->topic, partition);
        }
        left -= record != NULL || flotilla_batch_kind(batch) != FLOTILLA_BATCH_RECORDS ||
                flotilla_batch_status(batch) != 0;
        flotilla_batch_release(batch);
    }
}

void group_lag_measure(struct group_lag *lag, struct flotilla_client *client,
                       const struct flotilla_group_description *d, int timeout_ms)
{
    struct flotilla_consumer *consumer = NULL;
    struct flotilla_options *options = flotilla_options_create();
    *lag = (struct group_lag){NULL, 0};
    collect(lag, d);
    fetch_log_ranges(lag, client, timeout_ms);
    flotilla_options_set(options, "prefetch.bytes", "64k", NULL, 0);
    flotilla_options_set(options, "report.end", "true", NULL, 0);
    if (flotilla_consumer_create(&consumer, client, options, NULL, 0) == 0) {
        fetch_time_lags(lag, consumer);
    }
    flotilla_consumer_destroy(consumer);
    flotilla_options_destroy(options);
}

void group_lag_close(struct group_lag *lag)
{
    free(lag->rows);
    *lag = (struct group_lag){NULL, 0};
}
