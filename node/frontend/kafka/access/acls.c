/* Handles DescribeAcls, CreateAcls and DeleteAcls. The enums of `struct acl` have Kafka's values. */
#include "node/frontend/kafka/access/handlers.h"
#include "node/frontend/kafka/admin/admin_call.h"
#include "node/service/access/access_admin.h"
#include <stdlib.h>

#define BAD_TEXT     "a name contains a zero byte"
#define NO_PRINCIPAL "User:" /* A rule with it is invalid. */

/* Converts a nullable string. Returns false if that fails, because NULL in a filter would match every value.
 */
static bool read_text(struct request *r, struct kafka_string text, const char **out)
{
    *out = kafka_string_is_null(text) ? NULL : kafka_request_text(r, text);
    return *out != NULL || kafka_string_is_null(text);
}

/* Kafka's clients cannot represent the rules for queues, exchanges and subjects, so they can neither see nor
 * change them. */
static enum acl_resource read_resource(int8_t type)
{
    if (type == ACL_RESOURCE_ANY)
        return ACL_KAFKA_ANY;
    return type <= ACL_TRANSACTIONAL_ID ? (enum acl_resource)type : 0;
}

static enum acl_operation read_operation(int8_t operation)
{
    if (operation == ACL_OPERATION_ANY)
        return ACL_KAFKA_OPERATION_ANY;
    return acl_operation_is_in_kafka((enum acl_operation)operation) ? (enum acl_operation)operation : 0;
}

/* Kafka also has resources and operations for delegation tokens and two-phase commit. */
static bool asks_for_missing_feature(const struct kafka_describe_acls_request *m)
{
    enum { LAST_RESOURCE = 7, LAST_OPERATION = 15 };
    return (m->resource_type_filter > ACL_TRANSACTIONAL_ID && m->resource_type_filter <= LAST_RESOURCE) ||
           (m->operation > ACL_IDEMPOTENT_WRITE && m->operation <= LAST_OPERATION);
}

/* A filter for what no rule can have selects nothing, because tools ask for each type in turn. */
static struct acl read_filter(struct request *r, const struct kafka_describe_acls_request *m)
{
    struct acl filter = {.resource = read_resource(m->resource_type_filter),
                         .pattern = (enum acl_pattern)m->pattern_type_filter,
                         .operation = read_operation(m->operation),
                         .permission = (enum acl_permission)m->permission_type};
    if (!asks_for_missing_feature(m) && read_text(r, m->resource_name_filter, &filter.name) &&
        read_text(r, m->principal_filter, &filter.principal) && read_text(r, m->host_filter, &filter.host))
        return filter;
    return (struct acl){ACL_KAFKA_ANY, filter.pattern, .principal = NO_PRINCIPAL,
                        .operation = ACL_KAFKA_OPERATION_ANY, .permission = filter.permission};
}

/* Copies text into the arena. The caller detects a failure by the arena's `ran_out`. */
static struct kafka_string keep_text(struct request *r, const char *text)
{
    return kafka_string_of(arena_strndup(&r->arena, text, strlen(text)));
}

/* ---- DescribeAcls ---- */

struct rule_list {
    const struct acl **rules; /* NULL while the rules are only counted. */
    size_t count;
};

static void list_rule(void *data, const struct acl *rule)
{
    struct rule_list *list = data;
    if (list->rules != NULL)
        list->rules[list->count] = rule;
    list->count++;
}

static int compare_resources(const void *left, const void *right)
{
    const struct acl *a = *(const struct acl *const *)left, *b = *(const struct acl *const *)right;
    int order = a->resource != b->resource ? (int)a->resource - (int)b->resource : strcmp(a->name, b->name);
    return order != 0 ? order : (int)a->pattern - (int)b->pattern;
}

static int group_by_resource(struct request *r, const struct rule_list *list,
                             struct kafka_describe_acls_response *response)
{
    struct kafka_describe_acls_response_resource *resources =
        KAFKA_NEW(&r->arena, describe_acls_response_resource, list->count);
    struct kafka_describe_acls_response_acl *acls =
        KAFKA_NEW(&r->arena, describe_acls_response_acl, list->count);
    int32_t count = 0;
    if (resources == NULL || acls == NULL)
        return ERR_TOO_LARGE;
    qsort(list->rules, list->count, sizeof(*list->rules), compare_resources);
    for (size_t i = 0; i < list->count; i++) {
        const struct acl *rule = list->rules[i];
        if (i == 0 || compare_resources(&list->rules[i - 1], &rule) != 0)
            resources[count++] = (struct kafka_describe_acls_response_resource){
                (int8_t)rule->resource, kafka_string_of(rule->name), (int8_t)rule->pattern, {&acls[i], 0}};
        resources[count - 1].acls.count++;
        acls[i] = (struct kafka_describe_acls_response_acl){
            kafka_string_of(rule->principal), kafka_string_of(rule->host), (int8_t)rule->operation,
            (int8_t)rule->permission};
    }
    response->resources.items = resources;
    response->resources.count = count;
    return 0;
}

static int describe(struct request *r, const struct acl *filter,
                    struct kafka_describe_acls_response *response)
{
    struct rule_list list = {0};
    int rv = admin_describe_acls(request_session(r), filter, list_rule, &list);
    if (rv != 0 || (rv = request_check_output(r)) != 0)
        return rv;
    list = (struct rule_list){request_array(r, list.count, sizeof(*list.rules)), 0};
    if (list.rules == NULL)
        return ERR_TOO_LARGE;
    admin_describe_acls(request_session(r), filter, list_rule, &list);
    return group_by_resource(r, &list, response);
}

void kafka_describe_acls(struct request *r)
{
    struct kafka_describe_acls_response response = kafka_describe_acls_response_default;
    const struct acl filter = read_filter(r, r->message);
    int rv = r->arena.ran_out ? ERR_TOO_LARGE : describe(r, &filter, &response);
    response.error_code = admin_error_from(rv);
    response.error_message = kafka_string_of(rv != 0 ? error_text(rv) : NULL);
    kafka_respond(r, &response);
}

/* ---- CreateAcls ---- */

/* All valid rules form the call's only item. They take effect together, so an allow rule is never in force
 * without the deny rule that limits it. */
struct creation {
    struct kafka_create_acls_response response;
    struct acl *rules;
    size_t count;
};

static void add_rule(struct request *r, struct creation *c,
                     const struct kafka_create_acls_request_creation *m,
                     struct kafka_create_acls_response_result *result)
{
    struct error error = {ERR_INVALID_ARGUMENT, .message = BAD_TEXT};
    struct acl rule = {.resource = read_resource(m->resource_type),
                       .pattern = (enum acl_pattern)m->resource_pattern_type,
                       .operation = read_operation(m->operation),
                       .permission = (enum acl_permission)m->permission_type};
    if (read_text(r, m->resource_name, &rule.name) && read_text(r, m->principal, &rule.principal) &&
        read_text(r, m->host, &rule.host) && admin_check_acl(&rule, &error) == 0)
        c->rules[c->count++] = rule;
    else
        *result = (struct kafka_create_acls_response_result){KAFKA_ERR_INVALID_REQUEST,
                                                             keep_text(r, error.message)};
}

static void begin_creation(struct admin_item *item, size_t index)
{
    struct creation *c = item->call->context;
    (void)index;
    item->req.timeout_ms = admin_timeout_ms(0);
    admin_create_acls(&item->call->session, &item->req, c->rules, c->count, admin_item_done);
}

static void respond_to_creation(struct admin_call *call)
{
    struct creation *c = call->context;
    for (int32_t i = 0; i < c->response.results.count; i++)
        if (c->response.results.items[i].error_code == KAFKA_ERR_NONE)
            c->response.results.items[i] = (struct kafka_create_acls_response_result){
                call->items[0].error, kafka_string_of(call->items[0].message)};
    kafka_respond(call->request, &c->response);
}

void kafka_create_acls(struct request *r)
{
    const struct kafka_create_acls_request *m = r->message;
    struct admin_call *call = admin_call_create(r, 1);
    if (call == NULL)
        return;
    struct creation *c = call->context = request_array(r, 1, sizeof(*c));
    struct acl *rules = request_array(r, (size_t)m->creations.count, sizeof(*rules));
    struct kafka_create_acls_response_result *results =
        KAFKA_NEW(&r->arena, create_acls_response_result, (size_t)m->creations.count);
    if (c == NULL || rules == NULL || results == NULL) {
        kafka_reject_too_large(r);
        return;
    }
    *c = (struct creation){.response.results = {results, m->creations.count}, .rules = rules};
    for (int32_t i = 0; i < m->creations.count; i++)
        add_rule(r, c, &m->creations.items[i], &results[i]);
    if (r->arena.ran_out)
        kafka_reject_too_large(r);
    else if (c->count == 0)
        respond_to_creation(call);
    else
        admin_call_run(call, begin_creation, respond_to_creation);
}

/* ---- DeleteAcls ---- */

struct deletion {
    struct acl filter;
    struct kafka_delete_acls_response_acl *deleted; /* In the arena. */
    size_t count, capacity;
};

static struct deletion *deletion_of(const struct admin_item *item)
{
    return (struct deletion *)item->call->context + (item - item->call->items);
}

static void on_rule_deleted(struct admin_req *req, const struct acl *rule)
{
    struct admin_item *item = req->data;
    struct deletion *d = deletion_of(item);
    struct request *r = item->call->request;
    if (d->count == d->capacity) {
        struct kafka_delete_acls_response_acl *larger = request_array(r, 2 * d->count + 1, sizeof(*larger));
        if (larger == NULL)
            return;
        for (size_t i = 0; i < d->count; i++)
            larger[i] = d->deleted[i];
        d->deleted = larger;
        d->capacity = 2 * d->count + 1;
    }
    d->deleted[d->count++] =
        (struct kafka_delete_acls_response_acl){.error_message = kafka_string_null(),
                                                .resource_type = (int8_t)rule->resource,
                                                .resource_name = keep_text(r, rule->name),
                                                .pattern_type = (int8_t)rule->pattern,
                                                .principal = keep_text(r, rule->principal),
                                                .host = keep_text(r, rule->host),
                                                .operation = (int8_t)rule->operation,
                                                .permission_type = (int8_t)rule->permission};
}

static void begin_deletion(struct admin_item *item, size_t index)
{
    (void)index;
    item->req.timeout_ms = admin_time_left_ms(item->call, 0);
    admin_delete_acls(&item->call->session, &item->req, &deletion_of(item)->filter, on_rule_deleted,
                      admin_item_done);
}

static void respond_to_deletion(struct admin_call *call)
{
    struct request *r = call->request;
    struct kafka_delete_acls_response_result *results =
        KAFKA_NEW(&r->arena, delete_acls_response_result, call->count);
    if (r->arena.ran_out) {
        kafka_reject_too_large(r);
        return;
    }
    for (size_t i = 0; i < call->count; i++) {
        const struct admin_item *item = &call->items[i];
        const struct deletion *d = deletion_of(item);
        results[i] = (struct kafka_delete_acls_response_result){
            item->error, kafka_string_of(item->message), {d->deleted, (int32_t)d->count}};
    }
    kafka_respond(r, &(struct kafka_delete_acls_response){.filter_results = {results, (int32_t)call->count}});
}

void kafka_delete_acls(struct request *r)
{
    const struct kafka_delete_acls_request *m = r->message;
    struct admin_call *call = admin_call_create(r, (size_t)m->filters.count);
    if (call == NULL)
        return;
    call->context = request_array(r, call->count, sizeof(struct deletion));
    for (size_t i = 0; call->context != NULL && i < call->count; i++)
        deletion_of(&call->items[i])->filter = read_filter(r, &m->filters.items[i]);
    if (r->arena.ran_out)
        kafka_reject_too_large(r);
    else
        admin_call_run(call, begin_deletion, respond_to_deletion);
}
