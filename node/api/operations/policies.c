/* The operations on policies, and the origin of a queue's settings. */
#include "node/api/operations/policies.h"
#include "node/api/values.h"
#include "proto/queue/dependencies.h"

/* ---- the policies of a queue ---- */

static void set_name(json_t *item, const char *member, const struct policy *p)
{
    if (p != NULL)
        json_object_set_new(item, member, value_of_text(p->name));
}

void api_set_queue_policies(json_t *item, const struct queue_meta *q)
{
    struct policy_outcome outcome;
    set_name(item, "policy", q->policy);
    set_name(item, "operator_policy", q->operator_policy);
    if (!q->has_policy_conflict)
        return;
    (void)view_inheritance(q, &outcome);
    json_object_set_new(item, "policy_conflict", value_of_text(outcome.conflict));
}

void api_set_setting_sources(json_t *item, const struct queue_meta *q)
{
    json_t *effective = json_object_get(item, "effective_settings"), *sources = json_object();
    struct policy_outcome outcome;
    const struct policy_subject subject = view_inheritance(q, &outcome);
    for (const struct queue_setting *s = q->set; s < q->set + q->set_count; s++)
        json_object_set_new(sources, s->name,
                            json_string((outcome.lifted & queue_setting_bit(s->name)) != 0 ? "implied"
                                        : policy_is_amqp_default(&subject, s->name)        ? "amqp-default"
                                                                                           : "queue"));
    for (const struct inherited_setting *s = outcome.items; s < outcome.items + outcome.count; s++) {
        if (s->is_in_conflict)
            continue;
        json_object_set_new(
            effective, s->name,
            value_of_text(s->value != NULL ? s->value : queue_setting_find(s->name)->default_value));
        json_object_set_new(sources, s->name,
                            json_string(s->from->is_operator ? "operator-policy" : "policy"));
    }
    if (outcome.has_implied_deadline && q->settings.consumer_timeout_ms == q->settings.lease_ms) {
        json_object_set(effective, "consumer-timeout", json_object_get(effective, "lease"));
        json_object_set_new(sources, "consumer-timeout", json_string("implied"));
    } else if (outcome.has_implied_deadline) {
        json_object_set_new(effective, "consumer-timeout",
                            json_sprintf("%dm", AMQP_CONSUMER_TIMEOUT_MS / 60000));
    }
    if (q->settings.dead_letter == DEAD_LETTER_EXCHANGE) /* An exchange changes the default. */
        json_object_set_new(effective, "dead-letter", json_string("exchange"));
    if (q->settings.dead_letter == DEAD_LETTER_EXCHANGE && json_object_get(sources, "dead-letter") == NULL)
        json_object_set(sources, "dead-letter", json_object_get(sources, "dead-letter-exchange"));
    if (!queue_keeps_unroutable(&q->settings) && json_object_get(effective, "dead-letter-strategy") != NULL)
        json_object_set_new(effective, "dead-letter-strategy", json_string("at-most-once"));
    json_object_set_new(item, "setting_sources", sources);
}

/* ---- describing ---- */

#define DEFINITION_FIELDS(flags)                                                                             \
    STRING_IN("pattern", REQUIRED, 0, PATTERN_TEXT_MAX,                                                      \
              "A regular expression, which may match anywhere in a name."),                                  \
        INTEGER_IN("priority", flags, INT32_MIN, INT32_MAX,                                                  \
                   "Of the policies that match, the highest one applies. The default is 0."),                \
        STRING("apply_to", flags, POLICY_TARGET_NAMES ", or several with commas. The default is queues."),   \
        MAP("settings", flags, "Queue settings, and alternate for exchanges."),                              \
        BOOLEAN("implies", OPTIONAL,                                                                         \
                "If false, the settings imply no others, as in RabbitMQ. The default is true."),             \
        STRING_IN("rabbitmq", OPTIONAL, 0, POLICY_RABBITMQ_MAX,                                              \
                  "The spelling and the hints that RabbitMQ's management API shows. It has no effect.")
#define SUMMARY_FIELDS                                                                                       \
    STRING("name", REQUIRED, "The policy's name."),                                                          \
        BOOLEAN("operator", REQUIRED, "True for an operator policy."), DEFINITION_FIELDS(REQUIRED),          \
        INTEGER("queue_count", REQUIRED, "The number of queues and streams that have it."),                  \
        INTEGER("exchange_count", REQUIRED, "The number of exchanges that have it."),                        \
        INTEGER("conflict_count", REQUIRED,                                                                  \
                "The number of those queues that cannot have one of its values.")

static const struct field summary_fields[] = {SUMMARY_FIELDS, NAMED("PolicySummary")};
static const struct field conflict_fields[] = {
    STRING("queue", REQUIRED, "The queue's name."),
    STRING("reason", REQUIRED, "The value that is not in effect, and why."), NAMED("PolicyConflict")};
static const struct field policy_fields[] = {
    SUMMARY_FIELDS, STRING("queues", REQUIRED | LIST, "The first 1,000 queues and streams that have it."),
    STRING("exchanges", REQUIRED | LIST, "The first 1,000 exchanges that have it."),
    OBJECT("conflicts", REQUIRED | LIST, conflict_fields, "The first 1,000 conflicts."), NAMED("Policy")};
static const struct field put_result[] = {
    SUMMARY_FIELDS,
    BOOLEAN("created", REQUIRED, "False if a policy with this name existed."),
    STRING("warning", OPTIONAL, "Present if a queue cannot have one of its values."),
    {0}};

json_t *api_summarize_policy(const struct policy *p)
{
    char targets[POLICY_TARGETS_SIZE];
    json_t *settings = json_object();
    for (size_t i = 0; i < p->setting_count; i++)
        json_object_set_new(settings, p->settings[i].name, value_of_text(p->settings[i].value));
    return json_pack("{so sb so si ss so so* so* sI sI sI}", "name", value_of_text(p->name), "operator",
                     p->is_operator, "pattern", value_of_text(p->pattern), "priority", (int)p->priority,
                     "apply_to", policy_targets_text(p->targets, targets), "settings", settings, "rabbitmq",
                     p->rabbitmq[0] != '\0' ? value_of_text(p->rabbitmq) : NULL, "implies",
                     !p->implies && policy_can_imply(p) ? json_false() : NULL, "queue_count",
                     (json_int_t)p->queue_count, "exchange_count", (json_int_t)p->exchange_count,
                     "conflict_count", (json_int_t)p->conflict_count);
}

static void add_policy(void *page, const struct policy *p)
{
    if (api_page_includes_name(page, p->name))
        json_array_append_new(((struct api_page *)page)->items, api_summarize_policy(p));
}

static void on_policies_current(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return;
    struct api_page page = api_page_start(call);
    view_each_policy(call->session, api_vhost(call), add_policy, &page);
    api_respond_page(call, &page);
}

static void list_policies(struct api_call *call)
{
    vhost_find(call->session, api_definition_req(call), api_vhost(call), on_policies_current);
}

/* The objects that have a policy. */
struct policy_targets {
    const struct policy *policy;
    json_t *queues, *exchanges, *conflicts;
};

/* Returns the reason why a value of the policy does nothing for this queue, or NULL. RabbitMQ's policies
 * commonly give overflow and dead-letter-strategy to all queues, for those that have a limit or an exchange.
 */
static json_t *describe_idle_value(const struct policy *p, const struct queue_meta *q)
{
    for (size_t i = 0; i < p->setting_count; i++) {
        const struct queue_setting *s = &p->settings[i];
        if (strcmp(s->name, "overflow") == 0 || strcmp(s->name, "dead-letter-strategy") == 0 ||
            !queue_setting_fits(s->name, q->settings.is_stream))
            continue;
        const char *reason = queue_setting_idle_reason(&q->settings, s->name, s->value);
        if (reason != NULL)
            return json_sprintf("%s %s", s->name, reason);
    }
    return NULL;
}

static void add_queue(void *data, const struct queue_meta *q)
{
    struct policy_targets *h = data;
    struct policy_outcome outcome;
    if (q->policy != h->policy && q->operator_policy != h->policy)
        return;
    if (json_array_size(h->queues) < API_PAGE_MAX)
        json_array_append_new(h->queues, value_of_text(q->name));
    if (json_array_size(h->conflicts) == API_PAGE_MAX)
        return;
    if (q->has_policy_conflict)
        (void)view_inheritance(q, &outcome);
    json_t *reason = q->has_policy_conflict && policy_is_in_conflict(&outcome, h->policy)
                         ? value_of_text(outcome.conflict)
                         : describe_idle_value(h->policy, q);
    if (reason != NULL)
        json_array_append_new(h->conflicts,
                              json_pack("{so so}", "queue", value_of_text(q->name), "reason", reason));
}

static void add_exchange(void *data, const struct exchange_meta *e)
{
    struct policy_targets *h = data;
    if (e->policy == h->policy && json_array_size(h->exchanges) < API_PAGE_MAX)
        json_array_append_new(h->exchanges, value_of_text(e->name));
}

/* Returns the policy that the call names. Otherwise fails the call, and returns NULL. */
static const struct policy *found_policy(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return NULL;
    const struct policy *p = view_policy(call->session, api_vhost(call), api_string(call, "policy", NULL),
                                         api_boolean(call, "operator"));
    if (p == NULL)
        api_fail(call, ERR_NOT_FOUND, "another client has just deleted the policy");
    return p;
}

static void on_found(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    const struct policy *p = found_policy(req, status);
    if (p == NULL)
        return;
    struct policy_targets h = {p, json_array(), json_array(), json_array()};
    json_t *result = api_summarize_policy(p);
    view_each_queue(call->session, p->vhost, add_queue, &h);
    view_each_exchange(call->session, p->vhost, add_exchange, &h);
    json_object_update_new(result, json_pack("{so so so}", "queues", h.queues, "exchanges", h.exchanges,
                                             "conflicts", h.conflicts));
    api_respond(call, result);
}

static struct policy *decode_name(struct api_call *call)
{
    struct policy *p = api_allocate(call, sizeof(*p));
    p->vhost = api_vhost(call);
    p->name = api_string(call, "policy", NULL);
    p->is_operator = api_boolean(call, "operator");
    p->pattern = api_string(call, "pattern", "");
    p->rabbitmq = api_string(call, "rabbitmq", "");
    return p;
}

static void get_policy(struct api_call *call)
{
    policy_find(call->session, api_definition_req(call), decode_name(call), on_found);
}

/* ---- changing ---- */

static void on_put(struct definition_req *req, int status)
{
    const struct policy *p = found_policy(req, status);
    if (p == NULL)
        return;
    json_t *result = api_summarize_policy(p);
    json_object_set_new(result, "created", json_boolean(req->created));
    struct policy_targets h = {p, json_array(), NULL, json_array()};
    const struct api_call *call = req->data;
    view_each_queue(call->session, p->vhost, add_queue, &h);
    const size_t listed = json_array_size(h.conflicts);
    json_decref(h.queues);
    json_decref(h.conflicts);
    if (p->conflict_count > 0 || listed > 0)
        json_object_set_new(result, "warning",
                            json_sprintf("policy %s is not completely in effect for %zu of its queues; "
                                         "`flotilla policy describe` shows why",
                                         p->name, listed > p->conflict_count ? listed : p->conflict_count));
    api_respond(req->data, result);
}

static void put_policy(struct api_call *call)
{
    struct policy *p = decode_name(call);
    json_t *map = json_object_get(call->arguments, "settings"), *value;
    struct queue_setting *settings = api_allocate(call, json_object_size(map) * sizeof(*settings));
    const char *name;
    json_object_foreach (map, name, value)
        if (!json_is_null(value))
            settings[p->setting_count++] = (struct queue_setting){name, json_string_value(value)};
    p->settings = settings;
    p->implies = !json_is_false(json_object_get(call->arguments, "implies"));
    p->priority = (int32_t)api_integer(call, "priority", 0);
    if (policy_targets_parse(api_string(call, "apply_to", "queues"), &p->targets))
        policy_put(call->session, api_definition_req(call), p, on_put);
    else
        api_fail(call, ERR_INVALID_ARGUMENT,
                 "apply_to must be " POLICY_TARGET_NAMES ", or several with commas");
}

static void delete_policy(struct api_call *call)
{
    policy_delete(call->session, api_definition_req(call), decode_name(call), api_finish_definition);
}

static const struct field policy_parameters[] = {
    STRING_IN("policy", REQUIRED, 1, QUEUE_NAME_MAX, "The policy's name."),
    VHOST_PARAMETER,
    BOOLEAN("operator", OPTIONAL, "True for an operator policy, which caps the limits of queues."),
    {0}};

#define RIGHT_TO_SEE "monitor on the cluster, or on all queues of the virtual host"
#define RIGHT_TO_CHANGE                                                                                      \
    "alter on the cluster; except for an operator policy, alter, read, write and delete on all queues and "  \
    "exchanges of the virtual host suffice"

const struct api_operation policy_operations[] = {
    {"listPolicies", "GET", "/v1/policies", "List the policies and the operator policies, by precedence",
     RIGHT_TO_SEE ", for each listed policy",
     .parameters = (const struct field[]){VHOST_PARAMETER, SEARCH_PARAMETER, PAGE_PARAMETERS, {0}},
     .result = (const struct field[]){PAGE_RESULT(summary_fields), {0}}, .run = list_policies},
    {"getPolicy", "GET", "/v1/policies/{policy}", "Describe a policy, and list the objects that have it",
     RIGHT_TO_SEE, .parameters = policy_parameters, .result = policy_fields, .run = get_policy},
    {"putPolicy", "PUT", "/v1/policies/{policy}", "Create or replace a policy", RIGHT_TO_CHANGE,
     .parameters = policy_parameters, .body = (const struct field[]){DEFINITION_FIELDS(OPTIONAL), {0}},
     .result = put_result, .run = put_policy},
    {"deletePolicy", "DELETE", "/v1/policies/{policy}", "Delete a policy", RIGHT_TO_CHANGE,
     .parameters = policy_parameters, .error_if_done = ERR_NOT_FOUND, .run = delete_policy},
    {0},
};
