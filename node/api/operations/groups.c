/* The operations on consumer groups. Those on one group run on its coordinator. */
#include "node/api/operations/figures.h"
#include "node/api/operations/offsets.h"
#include "node/api/values.h"
#include "node/monitor/consumer_lag.h"
#include "node/service/groups/lag.h"
#include "node/service/groups/positions.h"
#include "node/service/groups/reset.h"
#include "node/service/groups/share_offsets.h"
#include "proto/kafka/consumer_protocol.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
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
    struct api_call *call = req->data;
    const char *reason = error_describe(req->error);
    const char *instance = api_string(call, "instance", NULL);
    if (status == ERR_NOT_LEADER) {
        api_forward_to_leader(call, req->call.route.leader_id);
        return;
    }

    if (status == 0)
        api_respond(call, NULL);
    else if (status == ERR_UNKNOWN_MEMBER && instance != NULL)
        api_fail_format(call, status, "group %s has no member with the instance id %s", req->group, instance);
    else if (status == ERR_UNKNOWN_GROUP && req->error->message[0] == '\0')
        api_fail_format(call, status, "there is no group %s", req->group);
    else
        api_fail_format(call, status, "group %s: %s", req->group,
                        status == ERR_LEADER_NOT_AVAILABLE ? "its coordinator is missing or changing"
                                                           : reason);
}

/* ---- listing ---- */

#define SUMMARY_FIELDS                                                                                       \
    STRING("name", REQUIRED, "The group's name."),                                                           \
        STRING("state", REQUIRED,                                                                            \
               "empty, stable, reconciling, preparing-rebalance or completing-rebalance."),                  \
        STRING("protocol", REQUIRED,                                                                         \
               "native, classic, consumer (KIP-848), mixed (native and Kafka) or share. It may be empty "    \
               "without members."),                                                                          \
        STRING("assignor", REQUIRED, "The assignment strategy; may be empty."),                              \
        INTEGER("epoch", REQUIRED, "The group's epoch or generation."),                                      \
        INTEGER("member_count", REQUIRED, "The number of members.")

#define FIGURE_FIELDS                                                                                        \
    INTEGER("lag", OPTIONAL, "The sum of the partitions' lags. It is absent if one of them is unknown."),    \
        INTEGER("lag_ms", OPTIONAL, "The age of the oldest unread record. It is absent if one is unknown."), \
        INTEGER("missed", OPTIONAL,                                                                          \
                "The sum of the partitions' missed records. It is absent if it is unknown."),                \
        STRING("topics", OPTIONAL | LIST, "The topics in which the group has an offset or a subscriber.")

static const struct field summary_fields[] = {SUMMARY_FIELDS, FIGURE_FIELDS, NAMED("GroupSummary")};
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

static const struct field assignment_fields[] = {
    STRING("topic", REQUIRED, "The topic's name."),
    INTEGER("partitions", REQUIRED | LIST, "The partitions' numbers, in ascending order."),
    NAMED("MemberAssignment"),
};

static const struct field member_fields[] = {
    STRING("id", REQUIRED, "The member's id."),
    STRING("name", REQUIRED,
           "The client id for display, with the instance id, or a number if a host repeats it."),
    STRING("instance", OPTIONAL, "The instance id of a static member."),
    STRING("client_id", REQUIRED, "The name that the client has given itself."),
    STRING("host", REQUIRED, "The client's address."),
    INTEGER("heartbeat_age_ms", REQUIRED, "The time since its last heartbeat."),
    INTEGER("epoch", REQUIRED, "The member's epoch or generation."),
    STRING("rack", OPTIONAL, "The client's rack."),
    STRING("topics", REQUIRED | LIST, "The topics to which it subscribes by name."),
    STRING("pattern", OPTIONAL, "The pattern to which it subscribes."),
    OBJECT("assigned", REQUIRED | LIST, assignment_fields, "The partitions that it may read now."),
    OBJECT("target", REQUIRED | LIST, assignment_fields, "The partitions that it owns after the rebalance."),
    NAMED("GroupMember"),
};

static const struct field progress_fields[] = {
    OFFSET_ROW_FIELDS,
    STRING("member", OPTIONAL, "The id of the member that owns the partition."),
    INTEGER("other_members", OPTIONAL, "The number of further members of a share group that read it."),
    INTEGER("committed_offset", OPTIONAL, "The next offset that the group reads."),
    INTEGER("initial_offset", OPTIONAL, "Before the first commit: where the owner began to read, if known."),
    INTEGER("commit_time_ms", OPTIONAL | CLUSTER_TIME, "The time of the commit."),
    STRING("metadata", OPTIONAL, "The text that the client has committed with the offset."),
    INTEGER("lag", OPTIONAL, "The offsets that remain to be read, or a share group's unsettled records."),
    INTEGER("lag_ms", OPTIONAL, "The age of the oldest unread record; 0 only if there is none."),
    INTEGER("missed", OPTIONAL,
            "The records that the group has missed, because retention or a trim has overtaken it. "
            "It is absent below feature level 2, and for a share group, whose queue counts them as lost."),
    INTEGER("blocking_producer_id", OPTIONAL, "The producer whose open transaction holds the next record."),
    NAMED("GroupPartition"),
};

static const struct field group_fields[] = {
    SUMMARY_FIELDS,
    OBJECT("members", REQUIRED | LIST, member_fields, "The members."),
    OBJECT("partitions", REQUIRED | LIST, progress_fields,
           "The partitions with a committed offset or a subscriber. A topic that the members have dropped "
           "has no lag."),
    FIGURE_FIELDS,
    NAMED("Group"),
};

/* Builds one row for each partition that a group uses. */
struct collector {
    const struct session *session;
    bool counts_missed;
    json_t *rows, *rows_by_name;
    json_t *topics;     /* Those of the member whose subscription is being read. */
    json_t *share_lags; /* See struct describing. */
    /* The number of topics and partitions that may still be decoded, for all classic members together. */
    size_t subscribed_budget, assigned_budget;
};

static struct collector collector_create(struct api_call *call)
{
    size_t budget = 2 * view_max_partitions_per_response(call->service);
    return (struct collector){call->session,
                              false,
                              api_keep(call, json_array()),
                              api_keep(call, json_object()),
                              .subscribed_budget = budget,
                              .assigned_budget = budget};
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

static json_t *text_unless_empty(const char *text)
{
    return text != NULL && text[0] != '\0' ? value_of_text(text) : NULL;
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
    if (c->counts_missed)
        row_set_integer(row, "missed", commit->missed);
    if (commit->metadata_size > 0) {
        char *text =
            memcpy(memory_zalloc(commit->metadata_size + 1), commit->metadata, commit->metadata_size);
        json_object_set_new(row, "metadata", value_of_text(text));
        free(text);
    }
}

static void add_owner(json_t *row, json_t *owner)
{
    const json_t *first = json_object_get(row, "member");
    if (first == NULL)
        json_object_set(row, "member", owner);
    else if (first != owner)
        row_set_integer(row, "other_members", json_integer_value(json_object_get(row, "other_members")) + 1);
}

/* Lists a sorted set by topic. If `owner` is not NULL, also sets it as the member of the partitions' rows. */
static json_t *list_partitions(struct collector *c, const struct partition_set *set, json_t *owner)
{
    json_t *list = json_array(), *numbers = NULL;
    const struct topic_meta *previous = NULL;
    for (size_t i = 0; i < set->count; i++) {
        const struct topic_meta *topic = view_visible_topic_by_id(c->session, set->items[i].topic_id);
        if (topic == NULL)
            continue;
        if (topic != previous) {
            numbers = json_array();
            json_array_append_new(list, json_pack("{ss so}", "topic", topic->name, "partitions", numbers));
        }
        previous = topic;
        json_array_append_new(numbers, json_integer(set->items[i].partition));
        if (owner != NULL)
            add_owner(find_or_add_row(c, topic, set->items[i].partition), owner);
    }
    return list;
}

static bool add_subscribed(void *data, const struct consumer_topic *subscribed)
{
    struct collector *c = data;
    if (c->subscribed_budget == 0)
        return false;
    c->subscribed_budget--;
    const struct topic_meta *topic =
        view_visible_topic(c->session, subscribed->name.data, (size_t)subscribed->name.size);
    if (topic != NULL)
        json_array_append_new(c->topics, json_string(topic->name));
    return true;
}

static json_t *describe_member(struct collector *c, const struct group_summary *group,
                               const struct group_member_view *m)
{
    bool is_classic = group->kind == GROUP_KIND_CLASSIC;
    struct partition_set decoded = {0};
    json_t *id = value_of_text(m->id);
    c->topics = json_array();
    for (size_t i = 0; i < m->topic_count; i++)
        json_array_append_new(c->topics, value_of_text(m->topics[i]));
    if (is_classic && strcmp(group->protocol_type, CONSUMER_PROTOCOL_TYPE) == 0)
        (void)consumer_subscription_read(m->subscription.data, m->subscription.size, add_subscribed, c);
    if (is_classic)
        (void)group_read_assignment(c->session->service, group->protocol_type, m->assignment,
                                    &c->assigned_budget, &decoded);
    partition_set_sort(&decoded);
    json_t *assigned = list_partitions(c, is_classic ? &decoded : m->assigned, id);
    json_t *target = is_classic ? json_incref(assigned) : list_partitions(c, m->target, NULL);
    if (m->revoking != NULL)
        json_decref(list_partitions(c, m->revoking, id));
    partition_set_close(&decoded);
    return json_pack("{so so* so so sI sI so* so so* so so}", "id", id, "instance",
                     text_unless_empty(m->instance_id), "client_id", value_of_text(m->client_id), "host",
                     value_of_text(m->host + (m->host[0] == '/')), "heartbeat_age_ms",
                     (json_int_t)m->heartbeat_age_ms, "epoch", (json_int_t)m->epoch, "rack",
                     text_unless_empty(m->rack), "topics", c->topics, "pattern",
                     text_unless_empty(m->pattern), "assigned", assigned, "target", target);
}

/* Many applications keep their library's default client id, so it alone does not distinguish members. */
static void name_members(json_t *members)
{
    json_t *counts = json_object(), *member;
    for (size_t i = 0; (member = json_array_get(members, i)) != NULL; i++) {
        const char *id, *client_id, *host, *instance = NULL;
        json_unpack(member, "{ss ss ss s?s}", "id", &id, "client_id", &client_id, "host", &host, "instance",
                    &instance);
        const char *name = client_id[0] != '\0' ? client_id : id;
        if (instance != NULL) {
            json_object_set_new(member, "name", json_sprintf("%s (%s)", name, instance));
            continue;
        }
        json_t *key = json_sprintf("%s %s", host, name);
        int count = (int)json_integer_value(json_object_get(counts, json_string_value(key))) + 1;
        json_object_set_new(counts, json_string_value(key), json_integer(count));
        json_object_set_new(member, "name",
                            count > 1 ? json_sprintf("%s #%d", name, count) : json_string(name));
        json_decref(key);
    }
    json_decref(counts);
}

struct describing {
    struct group_read_req req;
    json_t *result;
    /* A share group settles records in any order, so its lag does not follow from its offsets. This array has
     * the `row` and the `lag` of each of its partitions. */
    json_t *share_lags;
    json_t *dropped_topics; /* Its keys are the names of those that have no lag. */
    bool is_partial;        /* True if the group subscribes to more partitions than a response may have. */
};

/* Returns false if there are too many partitions. */
static bool add_subscribed_rows(struct collector *c, const struct group_summary *group)
{
    struct partition_set all = {0};
    size_t budget = 4 * view_max_partitions_per_response(c->session->service);
    bool is_complete = group_find_subscribed(c->session->service, group, &budget, &all);
    for (size_t i = 0; is_complete && i < all.count; i++)
        (void)find_or_add_row(c, view_visible_topic_by_id(c->session, all.items[i].topic_id),
                              all.items[i].partition);
    partition_set_close(&all);
    return is_complete;
}

static void add_share_lag(void *data, const uint8_t *topic_id, const struct share_offset *offset)
{
    struct collector *c = data;
    json_t *row = find_or_add_row(c, view_visible_topic_by_id(c->session, topic_id), offset->partition);
    if (row != NULL)
        json_array_append_new(c->share_lags,
                              json_pack("{sO sI}", "row", row, "lag", (json_int_t)offset->lag));
}

static void add_initial_offsets(const struct monitor *m, const char *group, json_t *rows)
{
    for (size_t i = 0; i < json_array_size(rows); i++) {
        json_t *row = json_array_get(rows, i);
        if (row_integer(row, "committed_offset") >= 0)
            continue;
        int64_t offset = consumer_lag_initial_offset(m, group, row_topic(row), row_partition(row));
        if (offset >= 0)
            row_set_integer(row, "initial_offset", offset);
    }
}

static void find_dropped_topics(struct api_call *call, const struct group_summary *group, const json_t *rows)
{
    struct describing *d = call->state;
    struct dropped_topics dropped = {.service = call->service, .group = group};
    d->dropped_topics = api_keep(call, json_object());
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);
        if (json_object_get(row, "member") == NULL && dropped_topics_include(&dropped, row_topic(row)))
            json_object_set_new(d->dropped_topics, row_topic(row), json_true());
    }
    dropped_topics_close(&dropped);
}

static void respond_with_lag(struct api_call *call, json_t *rows)
{
    const struct describing *d = call->state;
    json_t *result = d->result, *topics = json_array();
    int64_t total = d->is_partial ? -1 : 0, oldest_ms = total;
    for (size_t i = 0; i < json_array_size(d->share_lags); i++) {
        const json_t *item = json_array_get(d->share_lags, i);
        json_t *row = json_object_get(item, "row");
        if (row_integer(item, "lag") >= 0)
            row_set_integer(row, "lag", row_integer(item, "lag"));
        else
            json_object_del(row, "lag");
    }
    for (size_t i = 0; i < json_array_size(rows); i++) {
        json_t *row = json_array_get(rows, i);
        int64_t lag = row_integer(row, "lag"), lag_ms = row_integer(row, "lag_ms");
        if (json_object_get(row, "member") == NULL &&
            json_object_get(d->dropped_topics, row_topic(row)) != NULL) {
            lag = lag_ms = 0;
            json_object_del(row, "lag");
            json_object_del(row, "lag_ms");
            json_object_del(row, "blocking_producer_id");
        }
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

static int64_t sum_missed(const json_t *rows)
{
    int64_t sum = 0;
    for (size_t i = 0; i < json_array_size(rows); i++)
        sum += MAX(row_integer(json_array_get(rows, i), "missed"), 0);
    return sum;
}

static void on_described(struct group_req *base, int status)
{
    if (status != 0) {
        finish_or_forward(base, status);
        return;
    }
    struct api_call *call = base->data;
    struct describing *d = call->state;
    const struct group_description *group = d->req.description;
    struct collector c = collector_create(call);
    json_t *members = api_keep(call, json_array()), *result = d->result = summarize(&group->summary);
    for (size_t i = 0; i < group->summary.member_count; i++)
        json_array_append_new(members, describe_member(&c, &group->summary, &group->members[i]));
    d->is_partial = !add_subscribed_rows(&c, &group->summary);
    c.counts_missed = group->summary.kind != GROUP_KIND_SHARE && groups_count_missed(call->service);
    group_each_offset(&d->req, add_offset, &c);
    if (c.counts_missed)
        row_set_integer(result, "missed", sum_missed(c.rows));
    add_initial_offsets(call->monitoring->monitor, base->group, c.rows);
    d->share_lags = c.share_lags = api_keep(call, json_array());
    if (d->req.positions != NULL)
        share_offsets_each_lag(&d->req, add_share_lag, &c);
    rows_sort(c.rows);
    find_dropped_topics(call, &group->summary, c.rows);
    if (call->operation->result == group_fields) { /* A list needs only the figures. */
        name_members(members);
        json_object_set(result, "members", members);
        json_object_set(result, "partitions", c.rows);
    }
    if (api_boolean(call, "skip_lag"))
        api_respond(call, result);
    else
        figures_gather_lag(call, c.rows, respond_with_lag);
}

static void get_group(struct api_call *call)
{
    struct describing *d = call->state = create_request(call, sizeof(*d));
    group_describe(call->session, &d->req, on_described);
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
        r->req.resets[i].after =
            r->req.needs_offset ? offsets_shift(row, row_integer(row, "before"), api_integer(call, "by", 0))
                                : position_target(call, row);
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

static void select_topics(struct api_call *call, struct group_reset_req *req)
{
    json_t *list = json_object_get(call->arguments, "topics"), *names = api_keep(call, json_object()), *value;
    const char *name = api_string(call, "topic", NULL);
    if (name != NULL)
        json_object_set_new(names, name, json_null());
    for (size_t i = 0; i < json_array_size(list); i++)
        json_object_set_new(names, json_string_value(json_array_get(list, i)), json_null());
    const char **distinct = api_allocate(call, json_object_size(names) * sizeof(*distinct));
    json_object_foreach (names, name, value)
        distinct[req->topic_count++] = name;
    req->topics = distinct;
}

/* A shift is an operation of its own, because it must not be repeated after a lost response. */
static void plan_reset(struct api_call *call)
{
    struct resetting *r = call->state = create_request(call, sizeof(*r));
    select_topics(call, &r->req);
    r->req.partition = api_integer(call, "partition", -1);
    r->req.needs_offset = json_object_get(call->arguments, "by") != NULL;
    group_reset_plan(call->session, &r->req, on_reset_planned);
}

static void reset_group(struct api_call *call)
{
    if (position_check(call))
        plan_reset(call);
}

/* ---- deleting ---- */

static void on_offsets_deleted(struct group_req *base, int status)
{
    partition_set_close(&container_of(base, struct group_delete_req, base)->partitions);
    finish_or_forward(base, status);
}

static void delete_group(struct api_call *call)
{
    struct group_delete_req *req = create_request(call, sizeof(*req));
    if (api_string(call, "topic", NULL) == NULL) {
        group_delete(call->session, req, finish_or_forward);
        return;
    }
    const struct topic_meta *topic = api_find_topic(call, ACL_READ);
    if (topic == NULL)
        return;
    for (uint32_t i = 0; i < topic->partition_count; i++)
        partition_set_append(&req->partitions, topic->id, i);
    group_delete_offsets(call->session, req, on_offsets_deleted);
}

static void remove_member(struct api_call *call)
{
    struct static_member_req *req = create_request(call, sizeof(*req));
    req->instance_id = api_string(call, "instance", NULL);
    group_remove_static_member(call->session, req, finish_or_forward);
}

#define GROUP_PARAMETER STRING("group", REQUIRED, "The group's name.")
#define TOPICS_FIELD                                                                                         \
    STRING_IN("topics", OPTIONAL | LIST, 1, TOPIC_NAME_MAX,                                                  \
              "Only these topics. The default is all with an offset.")

static const struct field group_parameter[] = {GROUP_PARAMETER, {0}};

static const struct field reset_fields[] = {
    STRING_IN("topic", OPTIONAL, 1, TOPIC_NAME_MAX, "Short for a list of one in topics."),
    TOPICS_FIELD,
    POSITION_FIELDS,
    {0},
};

static const struct field shift_fields[] = {
    INTEGER("by", REQUIRED, "The number of offsets. A negative number moves back."),
    TOPICS_FIELD,
    INTEGER_IN("partition", OPTIONAL, 0, INT32_MAX, "Only this partition. The default is all."),
    BOOLEAN("dry_run", OPTIONAL, "Return the result, and change nothing."),
    {0},
};

const struct api_operation group_leader_operations[] = {
    {"measureGroup", .body = group_parameter, .result = summary_fields,
     .relay_timeout_ms = 2 * FIGURES_TIMEOUT_MS, .run = get_group},
    {0},
};

const struct api_operation group_operations[] = {
    {"listGroups", "GET", "/v1/groups", "List the consumer groups, by name",
     "monitor on the cluster, or on each listed group",
     .parameters = (const struct field[]){SEARCH_PARAMETER, FIGURES_PARAMETER, PAGE_PARAMETERS, {0}},
     .result = list_fields, .relay_timeout_ms = 2 * FIGURES_TIMEOUT_MS, .run = list_groups},
    {"getGroup", "GET", "/v1/groups/{group}", "Describe a group's members, offsets and lag",
     "describe on the group",
     .parameters = (const struct field[]){GROUP_PARAMETER,
                                          BOOLEAN("skip_lag", OPTIONAL,
                                                  "Omit all that the partitions' leaders report."),
                                          {0}},
     .result = group_fields, .run = get_group},
    {"deleteGroup", "DELETE", "/v1/groups/{group}", "Delete a group without members, and its offsets",
     "delete on the group, and read on the topic if one is given",
     .parameters =
         (const struct field[]){
             GROUP_PARAMETER,
             STRING_IN("topic", OPTIONAL, 1, TOPIC_NAME_MAX,
                       "Delete only the offsets in this topic, to which no member may subscribe."),
             {0}},
     .error_if_done = ERR_UNKNOWN_GROUP, .run = delete_group},
    {"resetGroup", "POST", "/v1/groups/{group}/reset", "Move the offsets of a group without members",
     "read on the group and on its topics", .parameters = group_parameter, .body = reset_fields,
     .result = position_result_fields, .moves_positions = true, .is_idempotent = true, .run = reset_group},
    {"shiftGroup", "POST", "/v1/groups/{group}/shift",
     "Move the offsets of a group without members by a distance", "read on the group and on its topics",
     .parameters = group_parameter, .body = shift_fields, .result = position_result_fields,
     .moves_positions = true, .run = plan_reset},
    {"removeGroupMember", "DELETE", "/v1/groups/{group}/members/{instance}",
     "Remove a static member without waiting for its session timeout", "read on the group",
     .parameters = (const struct field[]){GROUP_PARAMETER,
                                          STRING("instance", REQUIRED, "The member's instance id."),
                                          {0}},
     .error_if_done = ERR_UNKNOWN_MEMBER, .gate = API_GATE_PARTITION, .run = remove_member},
    {0},
};
