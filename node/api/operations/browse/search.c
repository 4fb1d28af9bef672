/* Searches a topic by merging its partitions (merge.h). In each round, the leaders perform a step
 * (service/data/search.h) for the sources with the lowest ranks. */
#include "node/service/data/search.h"
#include "node/api/gather.h"
#include "node/api/operations/browse/merge.h"
#include "node/api/operations/topics.h"
#include "node/api/problem.h"
#include "node/api/values.h"
#include "proto/util/memory.h"
#include <string.h>
#include <sys/param.h>

enum {
    /* A request starts no further round, and a leader no further step, after this time or size of matches. */
    REQUEST_MS = 500,
    REQUEST_BYTES = 2 * 1024 * 1024,
    LEADER_MS = 200,
    LEADER_BYTES = 512 * 1024,
    ROUNDS_MAX = 1000,
    ROUND_SOURCES = 32,
    SKIPPED_SHOWN_MAX = 100,
};

static bool is_newest_first(const struct api_call *call)
{
    return strcmp(api_string(call, "order", "newest"), "newest") == 0;
}

/* ---- on a leader. The steps run one after the other, which limits their memory. ---- */

struct stepping {
    struct search_step step;
    struct api_call *call;
    json_t *results, *records;
    size_t bytes, step_bytes;
    uint64_t deadline_ms;
};

static json_t *current_row(const struct stepping *s)
{
    return json_array_get(json_object_get(s->call->arguments, "rows"), json_array_size(s->results));
}

static void on_match(struct search_step *step, const struct record *record)
{
    struct stepping *s = container_of(step, struct stepping, step);
    json_array_append_new(s->records, value_of_record(record));
    s->step_bytes += value_record_bytes(record);
}

static void start_step(struct stepping *s);

static void on_step(struct search_step *step, int status)
{
    struct stepping *s = container_of(step, struct stepping, step);
    json_t *result =
        json_pack("{so sI sI sI sI sb}", "records", s->records, "position", (json_int_t)step->position,
                  "window", (json_int_t)step->window, "scanned", (json_int_t)step->scanned, "bytes",
                  (json_int_t)s->step_bytes, "complete", step->is_complete);
    if (step->has_timestamp)
        row_set_integer(result, "timestamp_ms", step->timestamp_ms);
    if (step->warning[0] != '\0')
        json_object_set_new(result, "warning", json_string(step->warning));
    if (status != 0)
        json_object_set_new(
            result, "error",
            problem_create(problem_status(status), status,
                           status == ERR_TOO_LARGE
                               ? "the next batch exceeds 16 MiB; read it with another protocol"
                               : NULL));
    json_array_append_new(s->results, result);
    s->bytes += s->step_bytes;
    bool must_stop = s->bytes >= LEADER_BYTES || env_now_ms(s->call->service->env) >= s->deadline_ms ||
                     api_is_canceled(s->call);
    while (must_stop && current_row(s) != NULL)
        json_array_append_new(s->results, json_object());
    start_step(s);
}

static void start_step(struct stepping *s)
{
    struct api_call *call = s->call;
    const json_t *row = current_row(s);
    if (row == NULL) {
        api_respond(call, json_pack("{so}", "rows", s->results));
        return;
    }
    s->records = json_array();
    s->step_bytes = 0;
    s->step = (struct search_step){.id = row_partition_id(call, row, ACL_READ),
                                   .is_backward = is_newest_first(call),
                                   .key = api_string(call, "key", NULL),
                                   .filter = api_string(call, "filter", ""),
                                   .text = api_string(call, "search", NULL),
                                   .start_ms = api_integer(call, "time_ms", -1),
                                   .max_records = (size_t)row_integer(row, "limit"),
                                   .each = on_match,
                                   .position = row_integer(row, "position"),
                                   .window = row_integer(row, "window")};
    service_search(call->session, &s->step, on_step);
}

static void search_partitions(struct api_call *call)
{
    if (!api_check_quota(call, QUOTA_FETCH))
        return;
    struct stepping *s = api_allocate(call, sizeof(*s));
    *s = (struct stepping){
        .call = call, .results = json_array(), .deadline_ms = env_now_ms(call->service->env) + LEADER_MS};
    start_step(s);
}

/* ---- on the client's node ---- */

struct search {
    struct api_call *call;
    struct merge merge; /* Its sources are indexed by partition. */
    json_t *skipped;
    json_t *warning; /* May be NULL. The call keeps it. */
    int64_t scanned, bytes;
    unsigned rounds;
    uint64_t deadline_ms;
};

static void apply_step(struct search *s, json_t *row)
{
    struct merge_source *source = &s->merge.sources[row_partition(row)];
    json_t *error = json_object_get(row, "error"), *matches = json_object_get(row, "records");
    if (error != NULL) {
        source->state = SOURCE_SKIPPED;
        if (json_array_size(s->skipped) < SKIPPED_SHOWN_MAX)
            json_array_append_new(s->skipped, json_pack("{sI sO}", "partition",
                                                        (json_int_t)row_partition(row), "error", error));
    } else if (matches != NULL) {
        source->state = json_is_true(json_object_get(row, "complete")) ? SOURCE_COMPLETE : SOURCE_OPEN;
        source->position = row_integer(row, "position");
        source->window = row_integer(row, "window");
        for (size_t i = 0; i < json_array_size(matches); i++)
            row_set_integer(json_array_get(matches, i), "partition", row_partition(row));
        merge_add_matches(&s->merge, source, matches, row);
        if (s->warning == NULL && json_object_get(row, "warning") != NULL)
            s->warning = api_keep(s->call, json_incref(json_object_get(row, "warning")));
        s->scanned += row_integer(row, "scanned");
        s->bytes += row_integer(row, "bytes");
    }
}

static void respond(struct search *s)
{
    /* The next request passes the matches that were not taken again. */
    for (size_t i = 0; i < s->merge.active_count; i++)
        s->scanned -= (int64_t)(json_array_size(s->merge.active[i]->matches) - s->merge.active[i]->taken);
    api_respond(s->call,
                json_pack("{sO sI so* sO* sO*}", "records", s->merge.page, "scanned", (json_int_t)s->scanned,
                          "cursor", merge_encode_cursor(&s->merge), "skipped",
                          json_array_size(s->skipped) > 0 ? s->skipped : NULL, "warning", s->warning));
}

static void start_round(struct search *s);

static void on_round(struct api_call *call, json_t *rows)
{
    struct search *s = call->state;
    json_t *overload = NULL;
    for (size_t i = 0; i < json_array_size(rows); i++) {
        json_t *row = json_array_get(rows, i), *error = json_object_get(row, "error");
        if (row_integer(error, "status") == problem_status(ERR_OVERLOADED))
            overload = api_keep(call, json_incref(error));
        else
            apply_step(s, row);
    }
    json_decref(rows);
    merge_take(&s->merge);
    /* An exceeded quota ends the request, but the client keeps any progress that it has paid for. */
    if (overload != NULL)
        s->deadline_ms = 0;
    if (overload != NULL && s->rounds == 1 && s->scanned == 0)
        api_fail_with(call, overload);
    else
        start_round(s);
}

static void add_step(const struct search *s, const struct merge_source *source, size_t limit, json_t *rows)
{
    json_t *row = row_create(api_string(s->call, "topic", NULL), (uint32_t)(source - s->merge.sources));
    row_set_integer(row, "position", source->position);
    row_set_integer(row, "window", source->window);
    row_set_integer(row, "limit", (int64_t)limit);
    json_array_append_new(rows, row);
}

static json_t *plan_round(const struct search *s)
{
    json_t *rows = json_array();
    size_t unranked = 0, count = MIN(s->merge.active_count, ROUND_SOURCES);
    while (unranked < MIN(s->merge.active_count, SCHEMA_ITEMS_MAX) &&
           s->merge.active[unranked]->rank == MERGE_RANK_UNKNOWN)
        unranked++;
    /* Few of many partitions contribute to a page, so their first step only finds their ranks. */
    if (unranked > ROUND_SOURCES) {
        for (size_t i = 0; i < unranked; i++)
            add_step(s, s->merge.active[i], 0, rows);
        return rows;
    }
    for (size_t i = 0; i < count; i++)
        if (s->merge.active[i]->next == NULL)
            add_step(s, s->merge.active[i], i == 0 ? s->merge.wanted : s->merge.wanted / count + 1, rows);
    return rows;
}

static void start_round(struct search *s)
{
    merge_sort(&s->merge);
    if (s->merge.active_count == 0 || s->merge.wanted == 0 || s->bytes >= REQUEST_BYTES ||
        s->rounds++ == ROUNDS_MAX || env_now_ms(s->call->service->env) >= s->deadline_ms ||
        api_is_canceled(s->call))
        respond(s);
    else
        gather_rows(s->call, search_leader_operations, plan_round(s), on_round);
}

/* Returns NULL, or the reason why the arguments are invalid. */
static const char *open_sources(struct search *s)
{
    const char *cursor = api_string(s->call, "cursor", NULL);
    int64_t partition = api_integer(s->call, "partition", -1), offset = api_integer(s->call, "offset", -1);
    if (!s->merge.is_backward && strcmp(api_string(s->call, "order", ""), "oldest") != 0)
        return "order must be newest or oldest";
    if (offset >= 0 && api_integer(s->call, "time_ms", -1) >= 0)
        return "give only one of offset and time_ms";
    if (cursor != NULL)
        return merge_decode_cursor(&s->merge, cursor)
                   ? NULL
                   : "cursor must come from an earlier response for this topic and order";
    for (uint32_t i = 0; i < s->merge.source_count; i++)
        if (partition < 0 || partition == i)
            merge_open_source(&s->merge, i, offset >= 0 ? offset + s->merge.is_backward : SEARCH_UNSTARTED);
    return NULL;
}

static void search_topic(struct api_call *call)
{
    struct error error;
    const struct topic_meta *topic = api_find_topic(call, ACL_READ);
    if (topic == NULL)
        return;
    struct search *s = call->state = api_allocate(call, sizeof(*s));
    *s = (struct search){.call = call,
                         .merge = {call, .is_backward = is_newest_first(call), .tag = load_be32(topic->id),
                                   .source_count = topic->partition_count,
                                   .wanted = (size_t)api_integer(call, "limit", API_PAGE_DEFAULT)},
                         .skipped = api_keep(call, json_array()),
                         .deadline_ms = env_now_ms(call->service->env) + REQUEST_MS};
    merge_init(&s->merge);
    const char *reason = open_sources(s);
    if (reason != NULL)
        api_fail(call, ERR_INVALID_ARGUMENT, reason);
    else if (api_integer(call, "partition", 0) >= topic->partition_count)
        api_fail(call, view_missing_error(call->service, ERR_UNKNOWN_PARTITION), NULL);
    else if (search_check_filter(api_string(call, "filter", ""), &error) != 0)
        api_fail(call, ERR_INVALID_SELECTOR, error_describe(&error));
    else
        start_round(s);
}

#define QUERY_FIELDS                                                                                         \
    STRING("order", OPTIONAL, "newest or oldest. The default is newest."),                                   \
        INTEGER_IN("time_ms", OPTIONAL, 0, INT64_MAX, "Start at this time, inclusive."), TEXT_SEARCH_FIELD,  \
        STRING_IN("key", OPTIONAL, 0, 1024, "Only records with exactly this key."),                          \
        STRING_IN("filter", OPTIONAL, 0, 1024, "Only records that match, in the SQL syntax of filters.")
#define SEARCH_FIELDS                                                                                        \
    QUERY_FIELDS,                                                                                            \
        INTEGER_IN("partition", OPTIONAL, 0, INT32_MAX, "Only this partition. The default is all."),         \
        INTEGER_IN("offset", OPTIONAL, 0, INT64_MAX - 1,                                                     \
                   "Start at this offset of each partition, inclusive."),                                    \
        INTEGER_IN("limit", OPTIONAL, 1, API_PAGE_MAX, "The most records to return. The default is 100."),   \
        STRING("cursor", OPTIONAL, "The cursor of the previous response. Repeat the other fields.")

static const struct field step_fields[] = {
    ROW_FIELDS,
    INTEGER_IN("position", REQUIRED, SEARCH_UNSTARTED, INT64_MAX, "See struct search_step."),
    INTEGER_IN("window", REQUIRED, 0, INT64_MAX, ""),
    INTEGER_IN("limit", REQUIRED, 0, API_PAGE_MAX, ""),
    {0},
};

const struct api_operation search_leader_operations[] = {
    {"searchLeaderPartitions",
     .body = (const struct field[]){OBJECT("rows", REQUIRED | LIST, step_fields, ""), QUERY_FIELDS, {0}},
     .status = 200, .relay_timeout_ms = 3000, .run = search_partitions},
    {0},
};

static const struct field found_fields[] = {INTEGER("partition", REQUIRED, "The partition's number."),
                                            RECORD_FIELDS, NAMED("FoundRecord")};
static const struct field skipped_fields[] = {
    INTEGER("partition", REQUIRED, "The partition's number."),
    OBJECT("error", REQUIRED, problem_fields, "The reason."),
    NAMED("SkippedPartition"),
};
static const struct field result_fields[] = {
    OBJECT("records", REQUIRED | LIST, found_fields,
           "Committed records. There may be few or none although more follow."),
    INTEGER("scanned", REQUIRED, "The number of records that this request has examined."),
    STRING("cursor", OPTIONAL, "Present if records remain. It has about 10 bytes per partition."),
    OBJECT("skipped", OPTIONAL | LIST, skipped_fields, "Up to 100 partitions that could not be read."),
    SEARCH_WARNING_FIELD,
    NAMED("RecordPage"),
};

const struct api_operation search_operations[] = {
    {"browseRecords", "GET", "/v1/topics/{topic}/records",
     "Search all partitions by text, time, key or filter", "read on the topic",
     .parameters = (const struct field[]){TOPIC_PARAMETER, SEARCH_FIELDS, {0}}, .result = result_fields,
     .messages = "records", .run = search_topic},
    {"searchRecords", "POST", "/v1/topics/{topic}/search",
     "Search with a cursor or filter that is too long for a URL", "read on the topic",
     .parameters = (const struct field[]){TOPIC_PARAMETER, {0}},
     .body = (const struct field[]){SEARCH_FIELDS, {0}}, .result = result_fields, .messages = "records",
     .is_read = true, .run = search_topic},
    {0},
};
