/* The operations on consumer groups. Those on one group run on its coordinator. */
#include "node/api/operations/browse/figures.h"
#include "node/api/operations/offsets.h"
#include "node/api/values.h"
#include "node/base/memory.h"
#include "node/service/groups/inspect.h"
#include "node/service/groups/reset.h"
#include "proto/kafka/consumer_protocol.h"
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

/* Returns a zeroed request of `size` bytes that starts with a struct group_req. */
static void *create_request(struct api_call *call, size_t size)
{
    struct group_req *req = api_allocate(call, size);
    req->data = call;
    req->group = api_string(call, "group", NULL);
    return req;
}

static void finish_or_forward(struct group_req *req, int status)
{
    if (status == ERR_NOT_LEADER)
        api_forward(req->data, req->call.route.leader_id);
    else
        api_finish(req->data, status, req->message);
}

/* ---- listing ---- */

#define SUMMARY_FIELDS                                                                                       \
    STRING("name", REQUIRED, "The group's name."),                                                           \
        STRING("state", REQUIRED,                                                                            \
               "empty, stable, reconciling, preparing-rebalance or completing-rebalance."),                  \
        STRING("protocol", REQUIRED, "The membership protocol; may be empty."),                              \
        STRING("assignor", REQUIRED, "The assignment strategy; may be empty."),                              \
        INTEGER("epoch", REQUIRED, "The group's epoch or generation."),                                      \
        INTEGER("member_count", REQUIRED, "The number of members.")

#define FIGURE_FIELDS                                                                                        \
    INTEGER("lag", OPTIONAL, "The sum of the partitions' lags. It is absent if one of them is unknown."),    \
        INTEGER("lag_ms", OPTIONAL, "The age of the oldest unread record. It is absent if one is unknown."), \
        STRING("topics", OPTIONAL | LIST, "The topics in which the group has an offset or an owner.")

static const struct field summary_fields[] = {SUMMARY_FIELDS, FIGURE_FIELDS, {0}};
static const struct field list_fields[] = {
    PAGE_RESULT(summary_fields),
    BOOLEAN("incomplete", OPTIONAL, "With figures: true if the groups of a missing coordinator are absent."),
    {0},
};

static json_t *summarize(const struct group_summary *group)
{
    return json_pack("{so ss so so sI sI}", "name", value_of_text(group->name), "state",
                     group_phase_name(group->phase), "protocol",
                     value_of_text(group->kind == GROUP_KIND_CLASSIC ? "classic" : group->protocol_type),
                     "assignor", value_of_text(group->assignor), "epoch", (json_int_t)group->epoch,
                     "member_count", (json_int_t)group->member_count);
}

static void add_group(void *data, const struct group_summary *group)
{
    struct api_page *all = data;
    if (api_page_includes_name(all, group->name))
        json_array_append_new(all->items, summarize(group));
}

static int list_local_groups(struct api_call *call, json_t *items)
{
    struct api_page all = {items, .limit = INT64_MAX, .search = api_string(call, "search", "")};
    return group_list_available(call->session, add_group, &all);
}

/* A group can have thousands of partitions, so only a few are measured concurrently. */
enum { CONCURRENT_MEASUREMENTS = 8 };

struct page_measurement {
    struct api_call *call;
    json_t *result;
    size_t started, pending;
    uint64_t deadline_ms;
    bool is_starting; /* A measurement can end before api_run_on returns. */
};

struct group_measurement {
    struct page_measurement *page;
    json_t *item;
};

static void continue_measuring(struct page_measurement *m);

static void on_measured(void *data, unsigned status, json_t *figures)
{
    const struct group_measurement *g = data;
    if (status < 400)
        json_object_update(g->item, figures);
    g->page->pending--;
    if (!g->page->is_starting)
        continue_measuring(g->page);
}

static void start_measurement(struct page_measurement *m, json_t *item)
{
    json_t *name = json_object_get(item, "name");
    uint32_t node_id = group_visible_coordinator(m->call->session, json_string_value(name));
    if (node_id == 0)
        return;
    struct group_measurement *g = api_allocate(m->call, sizeof(*g));
    *g = (struct group_measurement){m, item};
    m->pending++;
    api_run_on(m->call, node_id, group_leader_operations, json_pack("{sO}", "group", name), on_measured, g);
}

static void continue_measuring(struct page_measurement *m)
{
    json_t *items = json_object_get(m->result, "items");
    m->is_starting = true;
    while (m->started < json_array_size(items) && m->pending < CONCURRENT_MEASUREMENTS &&
           env_now_ms(m->call->service->env) < m->deadline_ms)
        start_measurement(m, json_array_get(items, m->started++));
    m->is_starting = false;
    if (m->pending == 0)
        api_respond(m->call, m->result);
}

static void respond_with_figures(struct api_call *call, json_t *result)
{
    struct page_measurement *m = api_allocate(call, sizeof(*m));
    *m = (struct page_measurement){call, result,
                                   .deadline_ms = env_now_ms(call->service->env) + FIGURES_TIMEOUT_MS};
    continue_measuring(m);
}

static void list_groups(struct api_call *call)
{
    static const struct coordinated_list plain = {OFFSETS_TOPIC, "name", list_local_groups, NULL};
    static const struct coordinated_list measured = {OFFSETS_TOPIC, "name", list_local_groups,
                                                     respond_with_figures};
    gather_list(call, api_boolean(call, "figures") ? &measured : &plain);
}

/* ---- describing ---- */

static const struct field member_fields[] = {
    STRING("id", REQUIRED, "The member's id."),
    STRING("instance", OPTIONAL, "The instance id of a static member."),
    STRING("client_id", REQUIRED, "The name that the client has given itself."),
    STRING("host", REQUIRED, "The client's address."),
    INTEGER("heartbeat_age_ms", REQUIRED, "The time since its last heartbeat."),
    {0},
};

static const struct field progress_fields[] = {
    OFFSET_ROW_FIELDS,
    STRING("member", OPTIONAL, "The id of the member that owns the partition."),
    INTEGER("committed_offset", OPTIONAL, "The next offset that the group reads."),
    INTEGER("commit_time_ms", OPTIONAL, "The time of the commit."),
    INTEGER("lag", OPTIONAL, "The number of offsets that remain to be read."),
    INTEGER("lag_ms", OPTIONAL, "The age of the oldest unread record, or 0."),
    {0},
};

static const struct field group_fields[] = {
    SUMMARY_FIELDS,
    OBJECT("members", REQUIRED | LIST, member_fields, "The members."),
    OBJECT("partitions", REQUIRED | LIST, progress_fields,
           "The partitions with a committed offset or an owner."),
    FIGURE_FIELDS,
    {0},
};

/* Builds one row for each partition that a group uses. */
struct collector {
    const struct session *session;
    json_t *rows, *rows_by_name;
    json_t *member_id; /* The member whose assignment is being read. */
    size_t budget;     /* The number of topics and partitions that may still be decoded. */
};

static struct collector collector_create(struct api_call *call)
{
    return (struct collector){call->session, api_keep(call, json_array()), api_keep(call, json_object()),
                              .budget = 2 * view_max_partitions_per_response(call->service)};
}

/* Returns NULL if `topic` is NULL or lacks the partition. */
static json_t *find_or_add_row(struct collector *c, const struct topic_meta *topic, uint32_t partition)
{
    char name[TOPIC_NAME_MAX + 16];
    if (topic == NULL || partition >= topic->partition_count)
        return NULL;
    snprintf(name, sizeof(name), "%s/%u", topic->name, (unsigned)partition);
    json_t *row = json_object_get(c->rows_by_name, name);
    if (row == NULL) {
        row = row_create(topic->name, partition);
        json_object_set(c->rows_by_name, name, row);
        json_array_append_new(c->rows, row);
    }
    return row;
}

static void add_offset(void *data, const struct offset_commit *commit)
{
    struct collector *c = data;
    if (commit->offset < 0)
        return;
    json_t *row =
        find_or_add_row(c, view_visible_topic_by_id(c->session, commit->topic_id), commit->partition);
    if (row == NULL)
        return;
    row_set_integer(row, "committed_offset", commit->offset);
    row_set_integer(row, "commit_time_ms", commit->commit_time_ms);
}

static void add_owned(struct collector *c, const struct topic_meta *topic, uint32_t partition)
{
    json_t *row = find_or_add_row(c, topic, partition);
    if (row != NULL)
        json_object_set(row, "member", c->member_id);
}

static bool add_classic_assignment(void *data, const struct consumer_topic *assigned)
{
    struct collector *c = data;
    if (assigned->partition_count >= c->budget)
        return false;
    c->budget -= 1 + (size_t)assigned->partition_count;
    const struct topic_meta *topic =
        view_visible_topic(c->session, assigned->name.data, (size_t)assigned->name.size);
    for (uint32_t i = 0; i < assigned->partition_count; i++)
        add_owned(c, topic, consumer_topic_partition(assigned, i));
    return true;
}

static json_t *describe_member(struct collector *c, const struct group_summary *group,
                               const struct group_member_view *m)
{
    c->member_id = value_of_text(m->id);
    if (group->kind != GROUP_KIND_CLASSIC) {
        for (size_t i = 0; i < m->assigned->count; i++)
            add_owned(c, view_visible_topic_by_id(c->session, m->assigned->items[i].topic_id),
                      m->assigned->items[i].partition);
    } else if (strcmp(group->protocol_type, CONSUMER_PROTOCOL_TYPE) == 0) {
        (void)consumer_assignment_read(m->assignment.data, m->assignment.size, add_classic_assignment, c);
    }
    return json_pack("{so so* so so sI}", "id", c->member_id, "instance",
                     m->instance_id != NULL ? value_of_text(m->instance_id) : NULL, "client_id",
                     value_of_text(m->client_id), "host", value_of_text(m->host + (m->host[0] == '/')),
                     "heartbeat_age_ms", (json_int_t)m->heartbeat_age_ms);
}

static void respond_with_lag(struct api_call *call, json_t *rows)
{
    json_t *result = call->state, *topics = json_array();
    int64_t total = 0, oldest_ms = 0;
    for (size_t i = 0; i < json_array_size(rows); i++) {
        json_t *row = json_array_get(rows, i);
        int64_t lag = row_integer(row, "lag"), lag_ms = row_integer(row, "lag_ms");
        total = total < 0 || lag < 0 ? -1 : total + lag;
        oldest_ms = oldest_ms < 0 || lag_ms < 0 ? -1 : MAX(oldest_ms, lag_ms);
        if (i == 0 || strcmp(row_topic(row), row_topic(json_array_get(rows, i - 1))) != 0)
            json_array_append(topics, json_object_get(row, "topic"));
    }
    if (total >= 0)
        row_set_integer(result, "lag", total);
    if (oldest_ms >= 0)
        row_set_integer(result, "lag_ms", oldest_ms);
    json_object_set_new(result, "topics", topics);
    api_respond(call, result);
}

static void on_described(struct group_req *base, int status)
{
    if (status != 0) {
        finish_or_forward(base, status);
        return;
    }
    struct api_call *call = base->data;
    const struct group_read_req *req = container_of(base, struct group_read_req, base);
    const struct group_description *group = req->description;
    struct collector c = collector_create(call);
    json_t *members = api_keep(call, json_array()), *result = call->state = summarize(&group->summary);
    for (size_t i = 0; i < group->summary.member_count; i++)
        json_array_append_new(members, describe_member(&c, &group->summary, &group->members[i]));
    group_each_offset(req, add_offset, &c);
    rows_sort(c.rows);
    if (call->operation->result == group_fields) { /* A list needs only the figures. */
        json_object_set(result, "members", members);
        json_object_set(result, "partitions", c.rows);
    }
    figures_gather_lag(call, c.rows, respond_with_lag);
}

static void get_group(struct api_call *call)
{
    group_describe(call->session, create_request(call, sizeof(struct group_read_req)), on_described);
}

/* ---- resetting ---- */

struct resetting {
    struct group_reset_req req;
    json_t *rows; /* One for each of req.resets. */
};

static void on_committed(struct group_req *req, int status)
{
    struct api_call *call = req->data;
    struct resetting *r = call->state;
    group_reset_close(&r->req);
    if (status == 0)
        position_respond(call, r->rows);
    else
        finish_or_forward(req, status);
}

static void on_ranges_found(struct api_call *call, json_t *rows)
{
    struct resetting *r = call->state;
    bool commits = !api_boolean(call, "dry_run");
    for (size_t i = 0; i < r->req.count; i++) {
        json_t *row = json_array_get(rows, i);
        if (json_object_get(row, "error") != NULL) {
            commits = false;
            break;
        }
        r->req.resets[i].after = position_target(call, row);
        row_set_integer(row, "after", r->req.resets[i].after);
    }
    if (commits) {
        group_reset_commit(call->session, &r->req, on_committed);
        return;
    }
    group_reset_close(&r->req);
    if (rows_check(call, rows))
        position_respond(call, rows);
}

static void on_reset_planned(struct group_req *base, int status)
{
    struct api_call *call = base->data;
    struct resetting *r = call->state;
    if (status != 0) {
        finish_or_forward(base, status);
        return;
    }
    r->rows = api_keep(call, json_array());
    for (const struct offset_reset *p = r->req.resets; p < r->req.resets + r->req.count; p++) {
        json_t *row = row_create(p->topic->name, p->partition);
        row_set_integer(row, "before", p->before);
        json_array_append_new(r->rows, row);
    }
    position_plan(call, r->rows, on_ranges_found);
}

static void reset_group(struct api_call *call)
{
    if (!position_check(call))
        return;
    struct resetting *r = call->state = create_request(call, sizeof(*r));
    r->req.topic = api_string(call, "topic", NULL);
    r->req.partition = api_integer(call, "partition", -1);
    group_reset_plan(call->session, &r->req, on_reset_planned);
}

/* ---- deleting ---- */

static void delete_group(struct api_call *call)
{
    group_delete(call->session, create_request(call, sizeof(struct group_delete_req)), finish_or_forward);
}

static void remove_member(struct api_call *call)
{
    struct static_member_req *req = create_request(call, sizeof(*req));
    req->instance_id = api_string(call, "instance", NULL);
    group_remove_static_member(call->session, req, finish_or_forward);
}

#define GROUP_PARAMETER STRING("group", REQUIRED, "The group's name.")

static const struct field group_parameter[] = {GROUP_PARAMETER, {0}};

static const struct field reset_fields[] = {
    STRING_IN("topic", OPTIONAL, 1, TOPIC_NAME_MAX, "Only this topic. The default is all with an offset."),
    POSITION_FIELDS,
    {0},
};

const struct api_operation group_leader_operations[] = {
    {"measureGroup", .body = group_parameter, .result = summary_fields,
     .relay_timeout_ms = 2 * FIGURES_TIMEOUT_MS, .run = get_group},
    {0},
};

const struct api_operation group_operations[] = {
    {"listGroups", "GET", "/v1/groups", "List the consumer groups, by name",
     "describe on the cluster, or on each listed group",
     .parameters = (const struct field[]){SEARCH_PARAMETER, FIGURES_PARAMETER, PAGE_PARAMETERS, {0}},
     .result = list_fields, .relay_timeout_ms = 2 * FIGURES_TIMEOUT_MS, .run = list_groups},
    {"getGroup", "GET", "/v1/groups/{group}", "Describe a group's members, offsets and lag",
     "describe on the group", .parameters = group_parameter, .result = group_fields, .run = get_group},
    {"deleteGroup", "DELETE", "/v1/groups/{group}", "Delete a group without members, and its offsets",
     "delete on the group", .parameters = group_parameter, .error_if_done = ERR_UNKNOWN_GROUP,
     .run = delete_group},
    {"resetGroup", "POST", "/v1/groups/{group}/reset", "Move the offsets of a group without members",
     "read on the group and on its topics", .parameters = group_parameter, .body = reset_fields,
     .result = position_result_fields, .is_idempotent = true, .run = reset_group},
    {"removeGroupMember", "DELETE", "/v1/groups/{group}/members/{instance}",
     "Remove a static member without waiting for its session timeout", "read on the group",
     .parameters = (const struct field[]){GROUP_PARAMETER,
                                          STRING("instance", REQUIRED, "The member's instance id."),
                                          {0}},
     .error_if_done = ERR_UNKNOWN_MEMBER, .run = remove_member},
    {0},
};
