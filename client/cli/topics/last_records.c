/* Finds the newest records of several partitions; see last_records.h. */
#include "client/cli/topics/last_records.h"
#include "client/cli/base/library_error.h"
#include "client/cli/util/operation.h"
#include "proto/util/memory.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { WIDENING_FACTOR = 8 };

struct candidate {
    /* The greatest timestamp of the range up to this record. Producers choose timestamps freely, and this
     * value keeps the order of offsets. */
    int64_t time_ms;
    size_t topic; /* An index into the query's topics. */
    int32_t partition;
    int64_t offset;
    char *text;
    size_t size;
};

/* The search in one partition, which reads the offsets from `from` up to, not including, `end`. */
struct range {
    int64_t log_start_offset, from, end;
    int64_t length;        /* Without the skipped offsets. */
    const json_t *skipped; /* The runs from listOffsets, or NULL. */
    int64_t time_ms;
    size_t found;
    bool is_reading;
};

struct search {
    const struct last_records_query *query;
    struct candidate *candidates; /* Has space for twice the query's count. */
    size_t count;
    struct error *error;

    /* The current topic. */
    size_t topic;
    struct range *ranges; /* One for each partition. */
    size_t range_count;
    size_t reading; /* The number of ranges that are being read. */
};

static int compare_candidates(const void *a, const void *b)
{
    const struct candidate *x = a, *y = b;
    if (x->time_ms != y->time_ms) {
        return x->time_ms < y->time_ms ? -1 : 1;
    }
    if (x->topic != y->topic) {
        return x->topic < y->topic ? -1 : 1;
    }
    if (x->partition != y->partition) {
        return x->partition < y->partition ? -1 : 1;
    }
    return (x->offset > y->offset) - (x->offset < y->offset);
}

/* Sorts the candidates, and drops all but the newest. */
static void keep_newest(struct search *s)
{
    size_t excess = s->count > s->query->count ? s->count - s->query->count : 0;
    qsort(s->candidates, s->count, sizeof(*s->candidates), compare_candidates);
    for (size_t i = 0; i < excess; i++) {
        free(s->candidates[i].text);
    }
    s->count -= excess;
    memmove(s->candidates, s->candidates + excess, s->count * sizeof(*s->candidates));
}

static void add_candidate(struct search *s, struct range *range, const struct flotilla_record *record)
{
    if (s->count == 2 * s->query->count) {
        keep_newest(s);
    }
    if (range->found++ == 0 || record->timestamp_ms > range->time_ms) {
        range->time_ms = record->timestamp_ms;
    }
    struct candidate *c = &s->candidates[s->count++];
    *c = (struct candidate){range->time_ms, s->topic, record->partition, record->offset, NULL, 0};
    FILE *out = memory_checked(open_memstream(&c->text, &c->size));
    s->query->print(s->query->data, out, record);
    fclose(out);
}

/* A range that had to widen across the offsets that were skipped after a loss would cover the entire log. */
static int64_t start_of(const struct range *r)
{
    int64_t from = r->end - r->length;
    for (size_t i = json_array_size(r->skipped); i-- > 0;) {
        const json_t *run = json_array_get(r->skipped, i);
        int64_t end = cli_member_integer(run, "end_offset");
        if (from < end && end <= r->end) {
            from -= end - cli_member_integer(run, "start_offset");
        }
    }
    return from > r->log_start_offset ? from : r->log_start_offset;
}

/* Extends each range that has too few records and can grow, and marks it for reading. Drops the candidates of
 * those ranges, because they are read again. Returns false if all ranges are complete. */
static bool widen(struct search *s)
{
    size_t kept = 0;
    for (size_t i = 0; i < s->range_count; i++) {
        struct range *r = &s->ranges[i];
        if (r->found >= s->query->count || r->from <= r->log_start_offset) {
            continue;
        }
        r->length = r->from == r->end ? (int64_t)s->query->count : r->length * WIDENING_FACTOR;
        r->from = start_of(r);
        r->found = 0;
        r->is_reading = true;
        s->reading++;
    }
    for (size_t i = 0; i < s->count; i++) {
        if (s->candidates[i].topic == s->topic && s->ranges[s->candidates[i].partition].is_reading) {
            free(s->candidates[i].text);
        } else {
            s->candidates[kept++] = s->candidates[i];
        }
    }
    s->count = kept;
    return s->reading > 0;
}

static void take_batch(struct search *s, struct flotilla_consumer *consumer, struct flotilla_batch *batch)
{
    int32_t partition = flotilla_batch_partition(batch);
    if (partition >= 0 && (size_t)partition < s->range_count && s->ranges[partition].is_reading) {
        struct range *range = &s->ranges[partition];
        const struct flotilla_record *record;
        while ((record = flotilla_batch_next(batch)) != NULL && record->offset < range->end) {
            if (s->query->is_selected(s->query->data, record)) {
                add_candidate(s, range, record);
            }
        }
        if (record != NULL || flotilla_batch_kind(batch) == FLOTILLA_BATCH_END) {
            range->is_reading = false;
            s->reading--;
            flotilla_consumer_unsubscribe(consumer, s->query->topics[s->topic], partition, NULL, 0);
        }
    }
}

static int read_ranges(struct search *s)
{
    const struct last_records_query *q = s->query;
    struct flotilla_consumer *consumer = NULL;
    int rc = flotilla_consumer_create(&consumer, q->client, q->options, LIBRARY_ERROR(s->error));
    for (size_t i = 0; rc == 0 && i < s->range_count; i++) {
        if (s->ranges[i].is_reading) {
            rc = flotilla_consumer_subscribe(consumer, q->topics[s->topic], (int32_t)i, FLOTILLA_START_OFFSET,
                                             s->ranges[i].from, LIBRARY_ERROR(s->error));
        }
    }
    while (rc == 0 && s->reading > 0) {
        struct flotilla_batch *batch;
        rc = flotilla_consumer_poll(consumer, q->timeout_ms, &batch, LIBRARY_ERROR(s->error));
        if (rc == FLOTILLA_ERR_TIMED_OUT) {
            (void)error_set(s->error, rc, "no records of %s arrived for %d ms (--timeout)",
                            q->topics[s->topic], q->timeout_ms);
        } else if (rc == 0) {
            take_batch(s, consumer, batch);
            flotilla_batch_release(batch);
        }
    }
    flotilla_consumer_destroy(consumer);
    return rc;
}

/* Starts with an empty range at the partition's end. */
static int range_init(struct search *s, struct range *r, const struct flotilla_partition_info *p)
{
    const struct last_records_query *q = s->query;
    int rc = 0;
    *r = (struct range){.log_start_offset = p->log_start_offset, .end = p->high_watermark};
    if (r->end < 0) { /* The leader has not responded, so this call waits for one. */
        r->log_start_offset = 0;
        rc = flotilla_offset_list(q->client, q->topics[s->topic], (int32_t)p->index, FLOTILLA_OFFSET_END,
                                  q->timeout_ms, &r->end, LIBRARY_ERROR(s->error));
    }
    r->from = r->end;
    return rc;
}

/* Returns the result of listOffsets, or NULL after an error, which only makes the search slower. */
static json_t *list_offsets(const struct search *s)
{
    const struct last_records_query *q = s->query;
    json_t *arguments = json_pack("{ss}", "topic", q->topics[s->topic]), *result = NULL;
    char *request = json_dumps(arguments, 0);
    const char *response;
    if (flotilla_call_all(q->client, "listOffsets", request, q->timeout_ms, &response, NULL, 0) == 0) {
        result = json_loads(response, 0, NULL);
        flotilla_result_free(response);
    }
    free(request);
    json_decref(arguments);
    return result;
}

static int search_topic(struct search *s)
{
    const struct last_records_query *q = s->query;
    const struct flotilla_topic_info *topic = NULL;
    int rc = flotilla_topic_describe(q->client, q->topics[s->topic], q->timeout_ms, &topic,
                                     LIBRARY_ERROR(s->error));
    if (rc != 0) {
        return rc;
    }
    json_t *offsets = list_offsets(s);
    s->range_count = topic->partition_count;
    s->ranges = memory_zalloc((s->range_count + 1) * sizeof(*s->ranges));
    for (size_t i = 0; rc == 0 && i < s->range_count; i++) {
        if (q->partition < 0 || q->partition == (int64_t)i) {
            rc = range_init(s, &s->ranges[i], topic->partitions[i]);
            s->ranges[i].skipped =
                json_object_get(json_array_get(json_object_get(offsets, "items"), i), "skipped");
        }
    }
    while (rc == 0 && widen(s)) {
        rc = read_ranges(s);
    }
    json_decref(offsets);
    free(s->ranges);
    flotilla_result_free(topic);
    return rc;
}

int last_records_print(const struct last_records_query *query, struct error *error)
{
    struct search s = {.query = query, .error = error};
    int rc = 0;
    s.candidates = memory_zalloc(2 * query->count * sizeof(*s.candidates));
    for (; rc == 0 && s.topic < query->topic_count; s.topic++) {
        rc = search_topic(&s);
    }
    keep_newest(&s);
    for (size_t i = 0; i < s.count; i++) {
        if (rc == 0) {
            fwrite(s.candidates[i].text, 1, s.candidates[i].size, stdout);
        }
        free(s.candidates[i].text);
    }
    free(s.candidates);
    return library_result(error, rc);
}
