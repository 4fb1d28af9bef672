/* The operations that list the offsets of a topic and trim it; see also offsets.h. */
#include "node/api/operations/offsets.h"
#include "node/service/admin/admin.h"
#include "node/service/data/positions.h"
#include "node/service/topic_figures.h"
#include "proto/util/minmax.h"
#include <stdio.h>
#include <string.h>

enum { READ_OFFSETS, TRIM_PARTITIONS }; /* Indexes of leader_operations. */

/* Returns a copy of the argument "rows", to which a leader adds its results. */
static json_t *copy_rows(struct api_call *call)
{
    return api_keep(call, json_deep_copy(json_object_get(call->arguments, "rows")));
}

/* ---- skipped offsets ---- */

const struct field skipped_fields[] = {
    INTEGER("start_offset", REQUIRED, "The first skipped offset."),
    INTEGER("end_offset", REQUIRED, "The offset at which the partition continues."),
    NAMED("SkippedOffsets"),
};

static void add_skips(json_t *row, const struct replica_view *replica)
{
    json_t *list = json_array();
    OFFSET_SET_FOR_EACH (run, replica->skips, replica->start_offset, replica->high_watermark)
        json_array_append_new(list, json_pack("{sI sI}", "start_offset", (json_int_t)run.first, "end_offset",
                                              (json_int_t)run.end));
    if (json_array_size(list) > 0)
        json_object_set(row, "skipped", list);
    json_decref(list);
}

static void read_skips(const json_t *row, struct offset_set *skips)
{
    const json_t *list = json_object_get(row, "skipped"), *run;
    for (size_t i = 0; (run = json_array_get(list, i)) != NULL; i++)
        offset_set_add(skips, row_integer(run, "start_offset"), row_integer(run, "end_offset"));
}

static int64_t count_below(const json_t *row, int64_t end)
{
    int64_t start = row_integer(row, "start_offset");
    struct offset_set skips = {0};
    read_skips(row, &skips);
    int64_t count = start < 0 || end < 0 ? -1 : skips_distance(&skips, start, end);
    offset_set_clear(&skips);
    return count;
}

int64_t offsets_count(const json_t *row)
{
    return count_below(row, row_integer(row, "end_offset"));
}

int64_t offsets_shift(const json_t *row, int64_t offset, int64_t by)
{
    int64_t start = row_integer(row, "start_offset"), end = row_integer(row, "end_offset");
    struct offset_set skips = {0};
    read_skips(row, &skips);
    int64_t to_end = skips_distance(&skips, 0, end) - skips_distance(&skips, 0, offset);
    int64_t target = skips_move(&skips, offset, min_i64(by, to_end));
    offset_set_clear(&skips);
    return max_i64(target, start);
}

/* ---- reading offsets on a leader ---- */

struct lookups {
    json_t *rows;
    size_t pending;
};

struct lookup {
    struct list_offset_call position;
    struct api_call *call;
    json_t *row;
};

static void release_lookups(struct api_call *call)
{
    struct lookups *all = call->state;
    if (--all->pending == 0)
        api_respond(call, json_pack("{sO}", "rows", all->rows));
}

void offsets_add_remote(json_t *row, const struct service *s, const struct topic_meta *topic, uint32_t index)
{
    struct remote_view view;
    if (!view_remote_log(s, topic, index, &view))
        return;
    row_set_integer(row, "local_start_offset", view.local_start_offset);
    row_set_integer(row, "remote_bytes", (int64_t)view.remote_bytes);
    row_set_integer(row, "upload_backlog_bytes", (int64_t)view.upload_backlog_bytes);
}

static void on_position(struct list_offset_call *position, int status)
{
    struct lookup *l = position->data;
    const struct partition_id *id = &position->partition.id;
    const struct topic_meta *topic =
        status == 0 ? view_visible_topic_by_id(l->call->session, id->topic) : NULL;
    struct replica_view replica;
    if (topic != NULL && id->index < topic->partition_count &&
        view_local_replica(l->call->service, &topic->partitions[id->index], &replica)) {
        row_set_integer(l->row, "start_offset", replica.start_offset);
        row_set_integer(l->row, "end_offset", replica.high_watermark);
        add_skips(l->row, &replica);
        row_set_integer(l->row, "size_bytes", (int64_t)replica.size_bytes);
        offsets_add_remote(l->row, l->call->service, topic, id->index);
        if (position->target_ms >= 0)
            row_set_integer(l->row, "time_offset",
                            position->offset >= 0 ? position->offset : position->end_offset);
    } else {
        row_set_error(l->row, status != 0 ? status : ERR_NOT_LEADER, NULL);
    }
    release_lookups(l->call);
}

/* The lookup confirms the leadership, so a deposed leader does not report old offsets. */
static void read_offsets(struct api_call *call)
{
    struct lookups *all = call->state = api_allocate(call, sizeof(*all));
    all->rows = copy_rows(call);
    all->pending = json_array_size(all->rows) + 1;
    for (size_t i = 0; i < json_array_size(all->rows); i++) {
        json_t *row = json_array_get(all->rows, i);
        int64_t time_ms = row_integer(row, "time_ms");
        struct lookup *l = api_allocate(call, sizeof(*l));
        *l = (struct lookup){{.data = l, .target_ms = time_ms >= 0 ? time_ms : POSITION_END}, call, row};
        partition_call_init(&l->position.partition, row_partition_id(call, row, ACL_DESCRIBE));
        service_list_offset(call->session, &l->position, on_position);
    }
    release_lookups(call);
}

void offsets_gather(struct api_call *call, json_t *rows, rows_cb done)
{
    gather_rows(call, &leader_operations[READ_OFFSETS], rows, done);
}

/* ---- listing ---- */

static void on_listed(struct api_call *call, json_t *rows)
{
    (void)rows;
    api_respond_page(call, call->state);
}

static void list_offsets(struct api_call *call)
{
    const struct topic_meta *topic = api_find_topic(call, ACL_DESCRIBE);
    if (topic == NULL)
        return;
    struct api_page *page = call->state = api_allocate(call, sizeof(*page));
    *page = api_page_start(call);
    for (uint32_t i = 0; i < topic->partition_count; i++)
        if (api_page_includes_next(page))
            json_array_append_new(page->items, row_create(topic->name, i));
    offsets_gather(call, page->items, on_listed);
}

/* ---- changing a position ---- */

static const struct field changed_fields[] = {
    ROW_FIELDS,
    INTEGER("before", OPTIONAL, "The previous offset, if there was one."),
    INTEGER("after", REQUIRED, "The new offset."),
    INTEGER("records", OPTIONAL, "For a trim: the number of offsets in between that were not skipped."),
    NAMED("ChangedPosition"),
};

const struct field position_result_fields[] = {
    BOOLEAN("dry_run", REQUIRED, "True if nothing was changed."),
    OBJECT("partitions", REQUIRED | LIST, changed_fields, "The selected partitions."),
    NAMED("PositionChange"),
};

bool position_check(struct api_call *call)
{
    const char *to = api_string(call, "to", NULL);
    if ((to != NULL) + (api_integer(call, "offset", -1) >= 0) + (api_integer(call, "time_ms", -1) >= 0) != 1)
        api_fail(call, ERR_INVALID_ARGUMENT, "give exactly one of to, offset and time_ms");
    else if (to != NULL && strcmp(to, "start") != 0 && strcmp(to, "end") != 0)
        api_fail(call, ERR_INVALID_ARGUMENT, "to must be start or end");
    else
        return true;
    return false;
}

static void add_selected_rows(const struct api_call *call, const struct topic_meta *topic, json_t *rows)
{
    int64_t selected = api_integer(call, "partition", -1);
    if (selected >= 0)
        json_array_append_new(rows, row_create(topic->name, (uint32_t)selected));
    for (uint32_t i = 0; selected < 0 && i < topic->partition_count; i++)
        json_array_append_new(rows, row_create(topic->name, i));
}

void position_plan(struct api_call *call, json_t *rows, rows_cb done)
{
    int64_t time_ms = api_integer(call, "time_ms", -1);
    for (size_t i = 0; time_ms >= 0 && i < json_array_size(rows); i++)
        row_set_integer(json_array_get(rows, i), "time_ms", time_ms);
    offsets_gather(call, rows, done);
}

int64_t position_target(const struct api_call *call, const json_t *row)
{
    int64_t start = row_integer(row, "start_offset"), end = row_integer(row, "end_offset");
    const char *to = api_string(call, "to", NULL);
    if (to != NULL)
        return strcmp(to, "start") == 0 ? start : end;
    int64_t offset = api_integer(call, "offset", row_integer(row, "time_offset"));
    return offset < start ? start : offset > end ? end : offset;
}

void position_respond(struct api_call *call, json_t *rows)
{
    json_t *partitions = json_array();
    for (size_t i = 0; i < json_array_size(rows); i++) {
        json_t *row = json_array_get(rows, i), *change = row_create(row_topic(row), row_partition(row));
        if (row_integer(row, "before") >= 0)
            row_set_integer(change, "before", row_integer(row, "before"));
        row_set_integer(change, "after", row_integer(row, "after"));
        if (row_integer(row, "records") >= 0)
            row_set_integer(change, "records", row_integer(row, "records"));
        json_array_append_new(partitions, change);
    }
    api_respond(call,
                json_pack("{sb so}", "dry_run", api_boolean(call, "dry_run"), "partitions", partitions));
}

/* ---- trimming ---- */

#define COMPACTED_TOPIC "the topic's cleanup.policy is compact; set it to compact,delete first"

static void on_deleted(struct admin_req *req, int status)
{
    struct api_call *call = req->data;
    const struct record_deletion *deletions = call->state;
    json_t *rows = copy_rows(call);
    for (size_t i = 0; i < json_array_size(rows); i++) {
        json_t *row = json_array_get(rows, i);
        if (deletions[i].status == ERR_UNSUPPORTED)
            row_set_error(row, ERR_INVALID_ARGUMENT, COMPACTED_TOPIC);
        else if (deletions[i].status == ERR_INVALID_TOPIC)
            row_set_error(row, ERR_INVALID_TOPIC, "the records of an internal topic cannot be deleted");
        else if (deletions[i].status != 0)
            row_set_error(row, deletions[i].status, NULL);
        else if (status != 0)
            row_set_error(row, status, req->error->message);
        else
            row_set_integer(row, "after", deletions[i].start_offset);
    }
    api_respond(call, json_pack("{sO}", "rows", rows));
}

/* Runs on a leader. All rows belong to one topic. */
static void trim_partitions(struct api_call *call)
{
    const json_t *rows = json_object_get(call->arguments, "rows");
    size_t count = json_array_size(rows);
    if (count == 0) {
        api_fail(call, ERR_INVALID_ARGUMENT, NULL);
        return;
    }
    struct record_deletion *deletions = call->state = api_allocate(call, count * sizeof(*deletions));
    for (size_t i = 0; i < count; i++)
        deletions[i] = (struct record_deletion){.partition = (int32_t)row_partition(json_array_get(rows, i)),
                                                .offset = row_integer(json_array_get(rows, i), "after")};
    struct admin_req *req = api_allocate(call, sizeof(*req));
    req->data = call;
    req->timeout_ms = call->timeout_ms;
    admin_delete_records(call->session, req, row_topic(json_array_get(rows, 0)), deletions, count,
                         on_deleted);
}

static void on_trimmed(struct api_call *call, json_t *rows)
{
    if (rows_check(call, rows))
        position_respond(call, rows);
}

/* No record is deleted unless the new start of every partition is known. */
static void on_trim_planned(struct api_call *call, json_t *rows)
{
    if (!rows_check(call, rows))
        return;
    for (size_t i = 0; i < json_array_size(rows); i++) {
        json_t *row = json_array_get(rows, i);
        if (api_integer(call, "offset", 0) > row_integer(row, "end_offset")) {
            api_fail_format(call, ERR_OFFSET_OUT_OF_RANGE,
                            "%s/%u ends at offset %lld; trim to the end to delete all records",
                            row_topic(row), (unsigned)row_partition(row),
                            (long long)row_integer(row, "end_offset"));
            return;
        }
        row_set_integer(row, "before", row_integer(row, "start_offset"));
        row_set_integer(row, "after", position_target(call, row));
        row_set_integer(row, "records", count_below(row, row_integer(row, "after")));
    }
    if (api_boolean(call, "dry_run"))
        position_respond(call, rows);
    else
        gather_rows(call, &leader_operations[TRIM_PARTITIONS], rows, on_trimmed);
}

static void trim_topic(struct api_call *call)
{
    const struct topic_meta *topic = api_find_topic(call, ACL_DELETE);
    if (topic == NULL || !position_check(call))
        return;
    json_t *rows = api_keep(call, json_array());
    add_selected_rows(call, topic, rows);
    if (api_integer(call, "offset", -1) >= 0 && json_array_size(rows) > 1)
        api_fail(call, ERR_INVALID_ARGUMENT,
                 "each partition has its own offsets: add partition, or use time_ms");
    else
        position_plan(call, rows, on_trim_planned);
}

static const struct field lookup_fields[] = {
    ROW_FIELDS, INTEGER_IN("time_ms", OPTIONAL, 0, INT64_MAX, "Also return the offset at this time."), {0}};
static const struct field deletion_fields[] = {
    ROW_FIELDS, INTEGER_IN("after", REQUIRED, 0, INT64_MAX, "The new start offset."), {0}};

const struct api_operation leader_operations[] = {
    [READ_OFFSETS] = {"readLeaderOffsets",
                      .body = (const struct field[]){OBJECT("rows", REQUIRED | LIST, lookup_fields, ""), {0}},
                      .status = 200, .run = read_offsets},
    [TRIM_PARTITIONS] = {"trimLeaderPartitions",
                         .body = (const struct field[]){OBJECT("rows", REQUIRED | LIST, deletion_fields, ""),
                                                        {0}},
                         .status = 200, .run = trim_partitions},
    {0},
};

static const struct field offset_fields[] = {OFFSET_ROW_FIELDS, REMOTE_ROW_FIELDS, NAMED("PartitionOffsets")};

const struct api_operation offset_operations[] = {
    {"listOffsets", "GET", "/v1/topics/{topic}/offsets", "List the start, end and size of each partition",
     "describe on the topic", .parameters = (const struct field[]){TOPIC_PARAMETER, PAGE_PARAMETERS, {0}},
     .result = (const struct field[]){PAGE_RESULT(offset_fields), {0}}, .run = list_offsets},
    {"trimTopic", "POST", "/v1/topics/{topic}/trim", "Delete the records before an offset or a time",
     "delete on the topic", .parameters = (const struct field[]){TOPIC_PARAMETER, {0}},
     .body = (const struct field[]){POSITION_FIELDS, {0}}, .result = position_result_fields,
     .moves_positions = true, .is_idempotent = true, .run = trim_topic},
    {0},
};
