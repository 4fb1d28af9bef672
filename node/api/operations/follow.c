/* The operation that follows a topic as server-sent events
 * (docs/decisions/0062-http-clients-keep-the-state.md).
 *
 * One call is one long poll. It runs on every leader of the followed partitions, and the first result with
 * records cancels the other waits. The only state between calls is the event id, which holds the next offset
 * of each partition: TOPIC_TAG,PARTITION:OFFSET,PARTITION:OFFSET... */
#include "node/api/operations/offsets.h"
#include "node/api/operations/records.h"
#include "node/base/retry.h"
#include "node/env/sabotage.h"
#include "node/service/data/search.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>

enum {
    PARTITIONS_MAX = 256, /* An id must fit into a request's header. */
    ID_SIZE = 32 * PARTITIONS_MAX,
    ID_OFFSETS_MAX = 8192, /* Limit on the offsets in the ids of one leader's events. */
    FETCH_BYTES = 64 * 1024,
    HEARTBEAT_MS = 5000,
    RETRY_MS = 250, /* The pause after a missing leader or an exceeded quota. */
};

/* ---- event ids ---- */

struct position {
    /* Distinguishes the topic from a deleted one with the same name. */
    uint32_t topic_tag;
    uint32_t first, count;           /* The followed partitions. */
    int64_t offsets[PARTITIONS_MAX]; /* Indexed from `first`. An id omits those that are -1. */
};

static json_t *format_id(const struct position *p)
{
    char id[ID_SIZE];
    size_t size = (size_t)snprintf(id, sizeof(id), "%08" PRIx32, p->topic_tag);
    for (uint32_t i = 0; i < p->count; i++)
        if (p->offsets[i] >= 0)
            size += (size_t)snprintf(id + size, sizeof(id) - size, ",%" PRIu32 ":%" PRId64, p->first + i,
                                     p->offsets[i]);
    return json_string(id);
}

/* Returns 0, ERR_INVALID_ARGUMENT, or ERR_UNKNOWN_TOPIC or ERR_UNKNOWN_PARTITION if the id does not fit `p`.
 */
static int parse_id(const char *id, struct position *p)
{
    uint32_t tag, partition;
    int64_t offset;
    int size;
    if (sscanf(id, "%8" SCNx32 "%n", &tag, &size) != 1 || size != 8)
        return ERR_INVALID_ARGUMENT;
    if (tag != p->topic_tag)
        return ERR_UNKNOWN_TOPIC;

    for (id += size; *id != '\0'; id += size) {
        if (sscanf(id, ",%9" SCNu32 ":%18" SCNd64 "%n", &partition, &offset, &size) != 2 || offset < 0)
            return ERR_INVALID_ARGUMENT;
        if (partition - p->first >= p->count)
            return ERR_UNKNOWN_PARTITION;
        p->offsets[partition - p->first] = offset;
    }
    return 0;
}

/* ---- on a leader. The id names the partitions to read, and the result has a row for each that has advanced.
 * ---- */

static void on_fetched(struct api_call *call, json_t *records)
{
    const struct record_fetch *r = call->state;
    const struct fetch_call *fetch = &r->fetch;
    json_t *rows = api_keep(call, json_array());
    int64_t missed = 0;
    for (unsigned i = 0; i < fetch->partition_count; i++) {
        const struct fetch_partition *p = &fetch->partitions[i];
        /* An offset after the end is no error, because this node may have lost the leadership without knowing
         * it. */
        bool is_outside = p->status == ERR_OFFSET_OUT_OF_RANGE;
        if (p->status != 0 && !is_outside && !retry_can_help(p->status)) {
            api_fail(call, p->status, records_explain(p->status));
            return;
        }
        int64_t next_offset = p->status == 0 ? p->next_offset : is_outside ? p->log_start_offset : p->offset;
        missed += is_outside ? p->missed : 0;
        if (next_offset > p->offset)
            json_array_append_new(rows,
                                  json_pack("{sI sI sO}", "partition", (json_int_t)p->id.index, "next_offset",
                                            (json_int_t)next_offset, "records", json_array_get(records, i)));
    }
    api_respond(call, json_pack("{sO ss* sI}", "rows", rows, "warning",
                                r->warning[0] != '\0' ? r->warning : NULL, "missed", (json_int_t)missed));
}

static void fetch_on_leader(struct api_call *call, const struct topic_meta *topic, const struct position *p)
{
    if (!api_check_quota(call, QUOTA_FETCH))
        return;
    struct record_fetch *r = api_allocate(call, sizeof(*r));
    r->fetch =
        (struct fetch_call){.partitions = api_allocate(call, p->count * sizeof(struct fetch_partition)),
                            .max_bytes = FETCH_BYTES,
                            .max_wait_ms = HEARTBEAT_MS};
    r->room = ID_OFFSETS_MAX / p->count < API_PAGE_MAX ? ID_OFFSETS_MAX / p->count : API_PAGE_MAX;
    r->done = on_fetched;
    r->selects = api_string(call, "key", NULL) != NULL || api_string(call, "filter", NULL) != NULL ||
                 api_string(call, "search", NULL) != NULL;
    /* A random start keeps the backlog of one partition from starving the others. */
    uint32_t start = (uint32_t)(env_random(call->service->env) % p->count);
    for (uint32_t n = 0; n < p->count; n++) {
        uint32_t i = (start + n) % p->count;
        if (p->offsets[i] >= 0)
            r->fetch.partitions[r->fetch.partition_count++] =
                (struct fetch_partition){.id = partition_id_of(topic->id, p->first + i),
                                         .expected_epoch = LEADER_EPOCH_ANY,
                                         .offset = p->offsets[i],
                                         .max_bytes = FETCH_BYTES};
    }
    records_fetch(call, r);
}

/* ---- on the client's node ---- */

struct following {
    struct api_call *call;
    struct position position;
    json_t *events, *problem, *warning;
    int64_t missed;   /* The deleted records that the position has passed. */
    unsigned pending; /* The leaders that have not responded. */
    bool is_due;      /* True once the call waits only for them. */
    struct env_timer retry;
};

static void respond(struct following *f)
{
    env_timer_stop(f->call->service->env, &f->retry);
    if (f->problem != NULL)
        api_fail_with(f->call, f->problem);
    else
        api_respond(f->call, json_pack("{sO so sO* so*}", "events", f->events, "id", format_id(&f->position),
                                       "warning", f->warning, "missed",
                                       f->missed > 0 ? json_integer(f->missed) : NULL));
}

static void stop_waiting(struct api_call *call)
{
    struct following *f = call->state;
    f->is_due = true;
    api_cancel_parts(call);
    if (f->pending == 0)
        respond(f);
}

static void on_retry(struct env_timer *timer)
{
    stop_waiting(container_of(timer, struct following, retry)->call);
}

static void retry_later(struct following *f)
{
    if (!env_timer_running(&f->retry))
        env_timer_start(f->call->service->env, &f->retry, RETRY_MS * NS_PER_MS, on_retry);
}

static void add_events(struct following *f, json_t *row)
{
    uint32_t index = row_partition(row) - f->position.first;
    size_t i;
    json_t *record;
    if (index >= f->position.count)
        return;
    json_array_foreach(json_object_get(row, "records"), i, record)
    {
        row_set_integer(record, "partition", row_partition(row));
        f->position.offsets[index] =
            row_integer(record, "offset") + 1 + env_sabotaged(f->call->service->env, SABOTAGE_EVENT_SKIPPED);
        json_array_append_new(f->events, json_pack("{so sO}", "id", format_id(&f->position), "data", record));
    }
    f->position.offsets[index] = row_integer(row, "next_offset");
}

static void on_leader_done(void *data, unsigned status, json_t *body)
{
    struct following *f = data;
    json_t *rows = json_object_get(body, "rows");
    for (size_t i = 0; i < json_array_size(rows); i++)
        add_events(f, json_array_get(rows, i));
    f->missed += json_integer_value(json_object_get(body, "missed"));
    if (json_object_get(body, "warning") != NULL)
        f->warning = api_keep(f->call, json_incref(json_object_get(body, "warning")));
    /* After a 404, the metadata of one of the two nodes is behind. */
    if (status >= 400 && status != 404 && status != 429 && status != 503 && status != 504)
        f->problem = api_keep(f->call, json_incref(body));
    f->pending--;
    if (f->is_due || f->problem != NULL || json_array_size(rows) > 0)
        stop_waiting(f->call);
    else
        retry_later(f);
}

/* Polls the partitions of one node, and removes it from `leaders`. */
static void poll_leader(struct following *f, uint32_t *leaders, uint32_t node_id)
{
    struct position share = f->position;
    for (uint32_t i = 0; i < share.count; i++) {
        if (leaders[i] == node_id)
            leaders[i] = 0;
        else
            share.offsets[i] = -1;
    }
    json_t *arguments = json_copy(f->call->arguments);
    json_object_set_new(arguments, ARGUMENT_LAST_EVENT_ID, format_id(&share));
    f->pending++;
    api_run_on(f->call, node_id, f->call->operation, arguments, on_leader_done, f);
}

static void poll_leaders(struct following *f, const struct topic_meta *topic)
{
    struct position *p = &f->position;
    uint32_t leaders[PARTITIONS_MAX];
    for (uint32_t i = 0; i < p->count; i++) {
        if (p->offsets[i] < 0)
            p->offsets[i] = 0; /* The partition was added after the stream began. */
        leaders[i] = view_live_leader(f->call->service, &topic->partitions[p->first + i]);
        if (leaders[i] == 0)
            retry_later(f);
    }
    api_on_cancel(f->call, stop_waiting);
    f->pending++;
    for (uint32_t i = 0; i < p->count; i++)
        if (leaders[i] != 0)
            poll_leader(f, leaders, leaders[i]);
    f->pending--;
    if (f->is_due)
        stop_waiting(f->call);
}

/* ---- the start of a stream ---- */

static void on_start_found(struct api_call *call, json_t *rows)
{
    struct following *f = call->state;
    if (!rows_check(call, rows))
        return;
    const char *member = api_integer(call, "time_ms", -1) >= 0                   ? "time_offset"
                         : strcmp(api_string(call, "from", "end"), "start") == 0 ? "start_offset"
                                                                                 : "end_offset";
    for (uint32_t i = 0; i < f->position.count; i++)
        f->position.offsets[i] = api_integer(call, "offset", row_integer(json_array_get(rows, i), member));
    if (api_integer(call, "offset", 0) > row_integer(json_array_get(rows, 0), "end_offset"))
        api_fail(call, ERR_OFFSET_OUT_OF_RANGE, "the offset is after the partition's end");
    else
        respond(f);
}

static void find_start(struct following *f, const struct topic_meta *topic)
{
    int64_t time_ms = api_integer(f->call, "time_ms", -1);
    json_t *rows = api_keep(f->call, json_array());
    for (uint32_t i = 0; i < f->position.count; i++) {
        json_t *row = row_create(topic->name, f->position.first + i);
        if (time_ms >= 0)
            row_set_integer(row, "time_ms", time_ms);
        json_array_append_new(rows, row);
    }
    offsets_gather(f->call, rows, on_start_found);
}

/* Returns the reason why the arguments are invalid, or NULL. */
static const char *check_arguments(const struct api_call *call, const struct topic_meta *topic)
{
    const char *from = api_string(call, "from", NULL);
    bool has_offset = api_integer(call, "offset", -1) >= 0,
         has_partition = api_integer(call, "partition", -1) >= 0;
    if ((from != NULL) + has_offset + (api_integer(call, "time_ms", -1) >= 0) > 1)
        return "give only one of from, offset and time_ms";
    if (from != NULL && strcmp(from, "start") != 0 && strcmp(from, "end") != 0)
        return "from must be start or end";
    if (has_offset && !has_partition)
        return "offset needs a partition";
    if (!has_partition && topic->partition_count > PARTITIONS_MAX)
        return "a stream can follow 256 partitions at most; select one with the parameter partition";
    return NULL;
}

static void follow(struct api_call *call)
{
    const struct topic_meta *topic = api_find_topic(call, ACL_READ);
    if (topic == NULL)
        return;
    const char *reason = check_arguments(call, topic), *id = api_string(call, ARGUMENT_LAST_EVENT_ID, "");
    int64_t partition = api_integer(call, "partition", -1);
    if (reason != NULL || partition >= topic->partition_count) {
        api_fail(call,
                 reason != NULL ? ERR_INVALID_ARGUMENT
                                : view_missing_error(call->service, ERR_UNKNOWN_PARTITION),
                 reason);
        return;
    }
    struct error error;
    if (search_check_filter(api_string(call, "filter", ""), &error) != 0) {
        api_fail(call, ERR_INVALID_SELECTOR, error_describe(&error));
        return;
    }
    struct following *f = call->state = api_allocate(call, sizeof(*f));
    f->call = call;
    f->events = api_keep(call, json_array());
    f->position.topic_tag = load_be32(topic->id);
    f->position.first = partition >= 0 ? (uint32_t)partition : 0;
    f->position.count = partition >= 0 ? 1 : topic->partition_count;
    for (uint32_t i = 0; i < f->position.count; i++)
        f->position.offsets[i] = -1;
    int rv = id[0] != '\0' ? parse_id(id, &f->position) : 0;
    if (rv == ERR_UNKNOWN_TOPIC)
        api_fail(call, rv,
                 "the topic that this stream followed has been deleted, and the name now belongs to another "
                 "one; start a new stream");
    else if (rv != 0)
        api_fail(call, rv,
                 "Last-Event-ID is not from this stream; start again without it, at an offset or a time");
    else if (id[0] == '\0')
        find_start(f, topic);
    else if (call->is_relayed)
        fetch_on_leader(call, topic, &f->position);
    else
        poll_leaders(f, topic);
}

static const struct field follow_parameters[] = {
    TOPIC_PARAMETER,
    INTEGER_IN("partition", OPTIONAL, 0, INT32_MAX, "Only this partition. The default is all."),
    STRING("from", OPTIONAL, "start or end (the default)."),
    INTEGER_IN("offset", OPTIONAL, 0, INT64_MAX, "Start at this offset of the partition."),
    INTEGER_IN("time_ms", OPTIONAL, 0, INT64_MAX, "Start at the first records with at least this timestamp."),
    TEXT_SEARCH_FIELD,
    STRING_IN("key", OPTIONAL, 0, 1024, "Only records with exactly this key."),
    STRING_IN("filter", OPTIONAL, 0, 1024, "Only records that match, in the SQL syntax of filters."),
    STRING_IN(ARGUMENT_LAST_EVENT_ID, OPTIONAL, 0, ID_SIZE,
              "Resume after this event, whatever the other parameters select as the start."),
    {0},
};

static const struct field event_fields[] = {INTEGER("partition", REQUIRED, "The record's partition."),
                                            RECORD_FIELDS, NAMED("RecordEvent")};

const struct api_operation follow_operations[] = {
    {"followTopic", "GET", "/v1/topics/{topic}/events", "Follow a topic as server-sent events",
     "read on the topic", .parameters = follow_parameters, .result = event_fields, .is_stream = true,
     .messages = "events", .run = follow},
    {0},
};
