/* The operations that list and adopt routes, and the lists of routes.h. */
#include "node/api/operations/routes.h"
#include "node/api/operations/figures.h"
#include "node/api/operations/queues.h"
#include "node/api/values.h"
#include "node/env/pace.h"
#include "node/service/groups/group_owners.h"
#include "node/service/groups/positions.h"
#include "node/service/queues/definitions/adoption.h"
#include "node/service/route_view.h"
#include <stdlib.h>
#include <string.h>

enum { TOPICS_MAX = 100 }; /* Whose groups one list has: a topic, and those that streams feed from it. */

#define END_KINDS "topic, group, queue, exchange, subject or url"
#define STATES    "running, paused, restricted or stopped"

static const struct field route_fields[] = {
    STRING("kind", REQUIRED,
           "group, queue, stream, webhook, push, dead_letters, redrive, binding, alternate, subscription, "
           "republish or capture."),
    STRING("from_kind", REQUIRED, END_KINDS "."),
    STRING("from", REQUIRED, "The name of the source."),
    STRING("to_kind", REQUIRED, END_KINDS "."),
    STRING("to", REQUIRED, "The name of the receiver. A URL has no path or query."),
    STRING("vhost", OPTIONAL, "The virtual host of its queues and exchanges."),
    STRING("filter", OPTIONAL, "Its selector, subjects or routing key."),
    STRING("protocol", OPTIONAL, "The protocol that manages the queue."),
    STRING("owner", OPTIONAL, "A user, or for a team's group Scope:SCOPE, unless it is unknown or hidden."),
    STRING("state", REQUIRED, STATES ". A restricted route serves other users than its owner."),
    STRING("reason", OPTIONAL, "Why it is not running."),
    NAMED("Route"),
};

const struct field route_list_fields[] = {
    OBJECT("items", REQUIRED | LIST, route_fields, "The routes of which the user may describe both ends."),
    BOOLEAN("omitted", REQUIRED, "True if there are other routes, which the user may not describe."),
    BOOLEAN("incomplete", REQUIRED,
            "True if a coordinator of groups is missing, or the list has reached 1,000."),
    NAMED("RouteList"),
};

static json_t *optional_text(const char *text)
{
    return text != NULL && text[0] != '\0' ? value_of_text(text) : NULL;
}

static json_t *describe_route(const struct route_view *r)
{
    return json_pack("{ss ss so ss so so* so* so* so* ss ss*}", "kind", route_type_name(r->type), "from_kind",
                     route_end_kind_name(r->from.kind), "from", value_of_text(r->from.name), "to_kind",
                     route_end_kind_name(r->to.kind), "to", value_of_text(r->to.name), "vhost",
                     optional_text(r->vhost), "filter", optional_text(r->filter), "protocol",
                     optional_text(r->protocol), "owner", optional_text(r->owner), "state",
                     route_state_name(r->state), "reason", r->reason);
}

/* ---- lists within other results ---- */

struct listing {
    const struct api_call *call;
    json_t *list;
    json_t *topics; /* An object whose keys are the topics that have occurred as sources, or NULL. */
    struct group_owners owners;
};

json_t *routes_create_list(void)
{
    return json_pack("{s[] sb sb}", "items", "omitted", false, "incomplete", false);
}

static void set_flag(json_t *list, const char *flag)
{
    json_object_set_new(list, flag, json_true());
}

static void add_route(void *data, const struct route_view *route)
{
    const struct listing *l = data;
    struct route_view shown;
    json_t *items = json_object_get(l->list, "items");
    if (l->topics != NULL && route->from.kind == END_TOPIC &&
        json_object_get(l->topics, route->from.name) == NULL) {
        if (json_object_size(l->topics) < TOPICS_MAX)
            json_object_set_new(l->topics, route->from.name, json_string(""));
        else
            set_flag(l->list, "incomplete");
    }
    if (!route_view_show(l->call->session, route, &shown))
        set_flag(l->list, "omitted");
    else if (json_array_size(items) == API_PAGE_MAX)
        set_flag(l->list, "incomplete");
    else
        json_array_append_new(items, describe_route(&shown));
}

void routes_add_of_account(const struct api_call *call, json_t *list, const char *user)
{
    route_view_each_of_user(call->service, user, add_route, &(struct listing){call, .list = list});
}

/* ---- the groups of topics ---- */

static void add_group(void *data, const char *group, const struct topic_meta *topic)
{
    struct listing *l = data;
    if (json_object_get(json_object_get(l->call->arguments, "topics"), topic->name) == NULL)
        return;
    const struct route_view route = route_view_of_group(
        l->call->service, topic->name, group, group_owners_find(&l->owners, l->call->service, group));
    add_route(l, &route);
}

/* It visits the hidden groups too, to report that there are some. */
static void list_local_groups(struct api_call *call)
{
    struct session all;
    struct listing l = {call, .list = routes_create_list()};
    session_init_internal(&all, &call->service->sessions);
    if (!group_list_readers(&all, add_group, &l))
        set_flag(l.list, "incomplete");
    group_owners_close(&l.owners);
    api_respond(call, l.list);
}

const struct api_operation reader_node_operations[] = {
    {"listNodeReaders", .body = (const struct field[]){MAP("topics", REQUIRED, ""), {0}}, .status = 200,
     .relay_timeout_ms = FIGURES_TIMEOUT_MS, .run = list_local_groups},
    {0},
};

void routes_add_from_topic(struct api_call *call, json_t *list, const struct topic_meta *topic, rows_cb done)
{
    struct listing l = {call, list, .topics = json_pack("{ss}", topic->name, "")};
    if (!route_view_each_from_topic(call->service, topic, add_route, &l))
        set_flag(list, "incomplete");
    /* A client with a short timeout must also get the groups of the nodes that do respond. */
    struct api_operation *operation = api_allocate(call, sizeof(*operation));
    *operation = reader_node_operations[0];
    if (call->timeout_ms < operation->relay_timeout_ms)
        operation->relay_timeout_ms = (unsigned)call->timeout_ms;
    gather_from_live_nodes(call, operation, json_pack("{so}", "topics", l.topics), done);
}

static int compare_member(const json_t *a, const json_t *b, const char *member)
{
    const char *left = json_string_value(json_object_get(a, member)),
               *right = json_string_value(json_object_get(b, member));
    return strcmp(left != NULL ? left : "", right != NULL ? right : "");
}

static int compare_groups(const void *left, const void *right)
{
    const json_t *a = *(json_t *const *)left, *b = *(json_t *const *)right;
    int order = compare_member(a, b, "to");
    return order != 0 ? order : compare_member(a, b, "from");
}

void routes_add_groups(struct api_call *call, json_t *list, const json_t *rows)
{
    json_t **groups = api_allocate(call, (json_array_size(rows) * API_PAGE_MAX + 1) * sizeof(*groups));
    size_t count = 0;
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i), *found = json_object_get(row, "items");
        if (!json_is_false(json_object_get(row, "incomplete")))
            set_flag(list, "incomplete");
        if (json_is_true(json_object_get(row, "omitted")))
            set_flag(list, "omitted");
        for (size_t k = 0; k < json_array_size(found) && k < API_PAGE_MAX; k++)
            groups[count++] = json_array_get(found, k);
    }
    qsort(groups, count, sizeof(*groups), compare_groups);
    json_t *items = json_array();
    for (size_t i = 0; i < count; i++) {
        if (json_array_size(items) == API_PAGE_MAX)
            set_flag(list, "incomplete");
        else if (i == 0 ||
                 compare_groups(&groups[i], &groups[i - 1]) != 0) /* Its coordinator may be changing. */
            json_array_append(items, groups[i]);
    }
    json_array_extend(items, json_object_get(list, "items"));
    json_object_set_new(list, "items", items);
}

/* ---- all routes ---- */

struct paged_scan {
    struct api_call *call;
    struct api_page page;
    struct route_scan scan;
    struct pace pace;
};

static bool is_selected(const struct api_call *call, const char *parameter, const char *value)
{
    const char *wanted = api_string(call, parameter, NULL);
    return wanted == NULL || (value != NULL && strcmp(wanted, value) == 0);
}

static void add_to_page(void *data, const struct route_view *route)
{
    struct paged_scan *s = data;
    struct route_view shown;
    if (is_selected(s->call, "state", route_state_name(route->state)) &&
        route_view_show(s->call->session, route, &shown) && is_selected(s->call, "owner", shown.owner) &&
        api_page_includes_next(&s->page))
        json_array_append_new(s->page.items, describe_route(&shown));
}

static void continue_scan(struct pace *pace)
{
    struct paged_scan *s = container_of(pace, struct paged_scan, pace);
    struct service *service = s->call->service;
    while (pace_spend(service->env, pace, 2 * ROUTE_SCAN_STEP_COST, continue_scan)) {
        if (!route_scan_step(service, &s->scan, add_to_page, s)) {
            pace_stop(service->env, pace);
            api_respond_page(s->call, &s->page);
            return;
        }
    }
}

static void cancel_scan(struct api_call *call)
{
    struct paged_scan *s = call->state;
    pace_stop(call->service->env, &s->pace);
    json_decref(s->page.items);
    api_fail(call, ERR_CANCELED, NULL);
}

static void list_routes(struct api_call *call)
{
    bool is_state = false;
    for (enum route_state state = ROUTE_RUNNING; state <= ROUTE_STOPPED; state++)
        is_state |= is_selected(call, "state", route_state_name(state));
    if (!is_state) {
        api_fail(call, ERR_INVALID_ARGUMENT, "state must be " STATES);
        return;
    }
    struct paged_scan *s = call->state = api_allocate(call, sizeof(*s));
    *s = (struct paged_scan){call, api_page_start(call), .pace.owner = turn_owner_of(call->session->account)};
    api_on_cancel(call, cancel_scan);
    continue_scan(&s->pace);
}

static void adopt_route(struct api_call *call)
{
    route_adopt(call->session, api_definition_req(call), api_vhost(call), api_string(call, "queue", NULL),
                api_string(call, "exchange", NULL), api_finish_definition);
}

static const struct field list_parameters[] = {
    STRING_IN("owner", OPTIONAL, 1, USER_NAME_MAX, "Selects this user's routes, also after its deletion."),
    STRING("state", OPTIONAL, "Selects the routes that are " STATES "."),
    PAGE_PARAMETERS,
    {0},
};

static const struct field adoption_fields[] = {
    STRING_IN("exchange", OPTIONAL, 1, QUEUE_NAME_MAX,
              "Selects the queue's subscription to this exchange, instead of its webhook."),
    {0},
};

const struct api_operation route_operations[] = {
    {"listRoutes", "GET", "/v1/routes", "List the routes of all virtual hosts, with their owners and states",
     "describe on both ends of each listed route", .parameters = list_parameters,
     .result = (const struct field[]){PAGE_RESULT(route_fields), {0}}, .run = list_routes},
    {"adoptRoute", "POST", "/v1/queues/{queue}/adopt", "Become the owner of a webhook or a subscription",
     "read and alter on the queue; for a subscription, read on the exchange and write on the queue",
     .parameters = queue_parameters, .body = adoption_fields, .is_idempotent = true, .run = adopt_route},
    {0},
};
