/* Combines the results of several nodes; see gather.h. */
#include "node/api/gather.h"
#include "node/api/problem.h"
#include "node/config/config.h"
#include "node/service/metadata_view.h"
#include "node/session/authorize.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct sort_entry {
    const char *name;
    uint32_t partition;
    json_t *item;
};

static int compare_entries(const void *a, const void *b)
{
    const struct sort_entry *x = a, *y = b;
    int order = strcmp(x->name, y->name);
    return order != 0 ? order : (x->partition > y->partition) - (x->partition < y->partition);
}

/* Sorts by the string member `key`, and then by the partition if the items have one. */
static void sort_items(json_t *items, const char *key)
{
    size_t count = json_array_size(items);
    struct sort_entry *entries = memory_alloc((count + 1) * sizeof(*entries));
    for (size_t i = 0; i < count; i++) {
        json_t *item = json_incref(json_array_get(items, i));
        const char *name = json_string_value(json_object_get(item, key));
        entries[i] = (struct sort_entry){name != NULL ? name : "", row_partition(item), item};
    }
    qsort(entries, count, sizeof(*entries), compare_entries);
    for (size_t i = 0; i < count; i++)
        json_array_set_new(items, i, entries[i].item);
    free(entries);
}

/* ---- rows ---- */

json_t *row_create(const char *topic, uint32_t partition)
{
    return json_pack("{ss sI}", "topic", topic, "partition", (json_int_t)partition);
}

const char *row_topic(const json_t *row)
{
    return json_string_value(json_object_get(row, "topic"));
}

uint32_t row_partition(const json_t *row)
{
    return (uint32_t)row_integer(row, "partition");
}

struct partition_id row_partition_id(const struct api_call *call, const json_t *row, enum acl_operation right)
{
    return partition_id_by_name(call->session, right, row_topic(row), strlen(row_topic(row)),
                                row_partition(row));
}

int64_t row_integer(const json_t *row, const char *name)
{
    const json_t *value = json_object_get(row, name);
    return value != NULL ? json_integer_value(value) : -1;
}

void row_set_integer(json_t *row, const char *name, int64_t value)
{
    json_object_set_new(row, name, json_integer(value));
}

void row_set_error(json_t *row, int error, const char *detail)
{
    char text[TOPIC_NAME_MAX + 200];
    snprintf(text, sizeof(text), "%s/%u: %s", row_topic(row), (unsigned)row_partition(row),
             detail != NULL && detail[0] != '\0' ? detail : error_text(error));
    json_object_set_new(row, "error", problem_create(problem_status(error), error, text));
}

void rows_sort(json_t *rows)
{
    sort_items(rows, "topic");
}

bool rows_check(struct api_call *call, json_t *rows)
{
    for (size_t i = 0; i < json_array_size(rows); i++) {
        json_t *problem = json_object_get(json_array_get(rows, i), "error");
        if (problem != NULL) {
            api_fail_with(call, problem);
            return false;
        }
    }
    return true;
}

struct row_gathering {
    struct api_call *call;
    json_t *rows;
    rows_cb done;
    size_t pending;
    struct share *shares;
};

/* The rows of one request to a leader. */
struct share {
    struct row_gathering *gathering;
    uint32_t node_id;
    json_t *rows;
    struct share *next;
};

/* Returns the partition's live leader. Otherwise sets the row's error and returns 0. */
static uint32_t find_leader(const struct api_call *call, json_t *row)
{
    const struct topic_meta *topic =
        view_visible_topic(call->session, row_topic(row), strlen(row_topic(row)));
    if (topic == NULL || row_partition(row) >= topic->partition_count) {
        int error = topic == NULL ? ERR_UNKNOWN_TOPIC : ERR_UNKNOWN_PARTITION;
        row_set_error(row, view_missing_error(call->service, error), NULL);
        return 0;
    }
    uint32_t leader = view_live_leader(call->service, &topic->partitions[row_partition(row)]);
    if (leader == 0)
        row_set_error(row, ERR_LEADER_NOT_AVAILABLE, NULL);
    return leader;
}

static void add_to_share(struct row_gathering *g, uint32_t node_id, json_t *row)
{
    struct share *share = g->shares;
    while (share != NULL && share->node_id != node_id)
        share = share->next;
    if (share == NULL || json_array_size(share->rows) == SCHEMA_ITEMS_MAX) {
        share = api_allocate(g->call, sizeof(*share));
        *share = (struct share){g, node_id, json_array(), g->shares};
        g->shares = share;
        g->pending++;
    }
    json_array_append(share->rows, row);
}

static json_t *select_members(const json_t *object, const struct field *fields)
{
    json_t *selected = json_object();
    for (const struct field *f = fields; f->name != NULL; f++) {
        json_t *value = json_object_get(object, f->name);
        if (value != NULL)
            json_object_set(selected, f->name, value);
    }
    return selected;
}

static json_t *encode_share(const struct share *share, const struct api_operation *operation)
{
    const struct field *row_fields = schema_find(operation->body, "rows")->members;
    json_t *rows = json_array(),
           *arguments = select_members(share->gathering->call->arguments, operation->body);
    for (size_t i = 0; i < json_array_size(share->rows); i++)
        json_array_append_new(rows, select_members(json_array_get(share->rows, i), row_fields));
    json_object_set_new(arguments, "rows", rows);
    return arguments;
}

static void release_rows(struct row_gathering *g)
{
    if (--g->pending == 0)
        g->done(g->call, g->rows);
}

static void on_share_done(void *data, unsigned status, json_t *body)
{
    struct share *share = data;
    for (size_t i = 0; i < json_array_size(share->rows); i++) {
        json_t *row = json_array_get(share->rows, i);
        json_t *result = json_array_get(json_object_get(body, "rows"), i);
        if (status >= 400 && body != NULL)
            json_object_set(row, "error", body);
        else if (json_object_update(row, result) != 0)
            row_set_error(row, ERR_UNKNOWN, "the leader's response is incomplete");
    }
    json_decref(share->rows);
    release_rows(share->gathering);
}

void gather_rows(struct api_call *call, const struct api_operation *operation, json_t *rows, rows_cb done)
{
    struct row_gathering *g = api_allocate(call, sizeof(*g));
    *g = (struct row_gathering){call, rows, done, .pending = 1};
    for (size_t i = 0; i < json_array_size(rows); i++) {
        uint32_t leader = find_leader(call, json_array_get(rows, i));
        if (leader != 0)
            add_to_share(g, leader, json_array_get(rows, i));
    }
    for (struct share *share = g->shares; share != NULL; share = share->next)
        api_run_on(call, share->node_id, operation, encode_share(share, operation), on_share_done, share);
    release_rows(g);
}

static void on_node_done(void *data, unsigned status, json_t *body)
{
    struct row_gathering *g = data;
    json_array_append(g->rows, status < 400 && body != NULL ? body : json_null());
    release_rows(g);
}

void gather_from_live_nodes(struct api_call *call, const struct api_operation *operation, json_t *arguments,
                            rows_cb done)
{
    struct row_gathering *g = api_allocate(call, sizeof(*g));
    struct node_view *nodes = api_allocate(call, view_max_nodes(call->service) * sizeof(*nodes));
    *g = (struct row_gathering){call, api_keep(call, json_array()), done, .pending = 1};
    for (size_t i = 0, count = view_nodes(call->service, nodes); i < count; i++) {
        if (!nodes[i].is_alive)
            continue;
        g->pending++;
        api_run_on(call, nodes[i].id, operation, json_incref(arguments), on_node_done, g);
    }
    json_decref(arguments);
    release_rows(g);
}

bool forward_to_named_host(struct api_call *call, enum acl_operation right)
{
    char text[64];
    uint32_t host_id = (uint32_t)api_integer(call, "node", 0);
    if (host_id == host_of_node(call->service->config->node_id))
        return false;
    int denial = authorize(call->session, right, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (denial != 0) {
        api_fail(call, denial, NULL);
    } else if (view_live_core(call->service, host_id) != 0) {
        api_forward(call, view_live_core(call->service, host_id));
    } else if (core_of_node(host_id) == 0 && view_node(call->service, host_id) != NULL) {
        api_fail(call, ERR_TIMED_OUT, "the node is down or unreachable");
    } else {
        snprintf(text, sizeof(text), "there is no node %u", host_id);
        bool knows_nodes = view_is_loaded(call->service) && view_controller(call->service) != 0;
        api_fail(call, knows_nodes ? ERR_NOT_FOUND : ERR_LEADER_NOT_AVAILABLE, text);
    }
    return true;
}

/* ---- lists ---- */

#define NO_COORDINATOR "the list would be incomplete, because a coordinator is missing or changing"

struct list_gathering {
    struct api_call *call;
    const struct coordinated_list *list;
    json_t *items, *problem;
    int64_t total;
    int64_t uncovered; /* The partitions of the internal topic that no node has reported. */
    size_t pending;
};

static uint32_t count_led(const struct service *s, const struct topic_meta *topic, uint32_t node_id)
{
    uint32_t count = 0;
    for (uint32_t i = 0; topic != NULL && i < topic->partition_count; i++)
        count += view_live_leader(s, &topic->partitions[i]) == node_id;
    return count;
}

/* Omits the items that come after the page even without those of the other nodes. */
static void respond_with_local_items(struct api_call *call, const struct coordinated_list *list,
                                     const struct topic_meta *topic)
{
    json_t *items = api_keep(call, json_array());
    int error = list->list_local(call, items);
    if (error != 0 && list->respond == NULL) {
        api_fail(call, error, NO_COORDINATOR);
        return;
    }
    size_t total = json_array_size(items);
    size_t wanted = (size_t)(api_integer(call, "skip", 0) + api_integer(call, "limit", API_PAGE_DEFAULT));
    sort_items(items, list->key);
    for (size_t i = total; i > wanted; i--)
        json_array_remove(items, i - 1);
    uint32_t covered = error == 0 ? count_led(call->service, topic, call->service->config->node_id) : 0;
    api_respond(call, json_pack("{sO sI sI}", "items", items, "total", (json_int_t)total, "partitions",
                                (json_int_t)covered));
}

static json_t *select_page(struct list_gathering *g)
{
    struct api_page page = api_page_start(g->call);
    sort_items(g->items, g->list->key);
    for (size_t i = 0; i < json_array_size(g->items); i++)
        if (api_page_includes_next(&page))
            json_array_append(page.items, json_array_get(g->items, i));
    return json_pack("{so sI so*}", "items", page.items, "total", (json_int_t)g->total, "incomplete",
                     g->uncovered != 0 ? json_true() : NULL);
}

static void release_list(struct list_gathering *g)
{
    if (--g->pending > 0)
        return;
    if (g->list->respond != NULL)
        g->list->respond(g->call, select_page(g));
    else if (g->problem != NULL)
        api_fail_with(g->call, g->problem);
    else if (g->uncovered != 0)
        api_fail(g->call, ERR_LEADER_NOT_AVAILABLE, NO_COORDINATOR);
    else
        api_respond(g->call, select_page(g));
}

static void on_listed(void *data, unsigned status, json_t *body)
{
    struct list_gathering *g = data;
    if (status >= 400) {
        g->problem = api_keep(g->call, json_incref(body));
    } else {
        json_array_extend(g->items, json_object_get(body, "items"));
        g->total += json_integer_value(json_object_get(body, "total"));
        g->uncovered -= json_integer_value(json_object_get(body, "partitions"));
    }
    release_list(g);
}

static void ask_coordinators(struct list_gathering *g, const struct topic_meta *topic)
{
    struct api_call *call = g->call;
    struct node_view *nodes = api_allocate(call, view_max_nodes(call->service) * sizeof(*nodes));
    size_t count = view_nodes(call->service, nodes);
    g->uncovered = topic->partition_count;
    for (size_t i = 0; i < count; i++) {
        if (count_led(call->service, topic, nodes[i].id) == 0)
            continue;
        g->pending++;
        api_run_on(call, nodes[i].id, call->operation, json_incref(call->arguments), on_listed, g);
    }
}

void gather_list(struct api_call *call, const struct coordinated_list *list)
{
    const struct topic_meta *topic;
    int error = view_find_routable_topic(call->session, list->topic, &topic);
    /* The cluster creates an internal topic on its first use, so without it the list is empty. */
    if (error != 0 && error != ERR_UNKNOWN_TOPIC) {
        api_fail(call, error, NULL);
    } else if (call->is_relayed) {
        respond_with_local_items(call, list, topic);
    } else {
        struct list_gathering *g = api_allocate(call, sizeof(*g));
        *g = (struct list_gathering){call, list, api_keep(call, json_array()), .pending = 1};
        if (topic != NULL)
            ask_coordinators(g, topic);
        release_list(g);
    }
}
