/* The routes of queues, with their counts and rates. */
#include "node/api/operations/figures.h"
#include "node/api/values.h"
#include "node/frontend/management/resources.h"
#include "node/monitor/objects.h"
#include "node/service/queues/definitions/policies.h"
#include "node/service/queues/definitions/vhost_settings.h"
#include "proto/amqp/policy.h"
#include <math.h>
#include <stdio.h>

enum { RATE_AGE_MAX_MS = 30 * 1000 }; /* A rate outlasts an election, during which there are no samples. */

const struct queue_meta *management_find_queue(const struct api_call *call, const json_t *item)
{
    const struct queue_meta *q;
    return view_queue_by_name(call->session, management_text(item, "vhost"), management_text(item, "name"),
                              &q)
               ? q
               : NULL;
}

/* ---- measuring. It adds QUEUE_FIGURE_FIELDS to the items. ---- */

static void add_no_details(struct api_call *call, uint64_t queue_id, json_t *item,
                           const struct inspect_req *described)
{
    (void)call;
    (void)queue_id;
    (void)item;
    (void)described;
}

/* A request for a single queue waits for an election. */
static void measure(struct api_call *call)
{
    json_t *items = json_object_get(call->arguments, "items");
    for (size_t i = 0; i < json_array_size(items); i++) {
        json_t *item = json_array_get(items, i);
        const struct queue_meta *q = management_find_queue(call, item);
        json_object_del(item, "dead_letter_queue"); /* Its count is not needed. */
        if (q != NULL && q->storage == QUEUE_STREAM)
            json_object_set_new(item, "stream", json_true());
    }
    figures_respond_queues(call, items, NULL, json_array_size(items) == 1 ? add_no_details : NULL);
}

static const struct api_operation measure_queues = {"measureManagedQueues", .run = measure};

static bool is_measured(const json_t *item)
{
    return json_object_get(item, "ready") != NULL;
}

/* Only its own connection may count an exclusive queue. */
static bool can_measure(const struct queue_meta *q)
{
    return q != NULL && q->owner.session_id == 0;
}

/* ---- figures. An unknown one is NaN. ---- */

enum figure {
    MESSAGES,
    READY,
    UNACKNOWLEDGED,
    LEVELS,
    PUBLISH = LEVELS,
    ACK,
    REDELIVER,
    DELIVER_GET,
    FIGURES
};

static const char *const figure_names[FIGURES] = {
    "messages", "messages_ready", "messages_unacknowledged", "publish", "ack", "redeliver", "deliver_get"};

struct figures {
    double values[FIGURES], rates[FIGURES];
};

static void set_levels(double levels[LEVELS], double ready, double in_flight, double delayed)
{
    levels[MESSAGES] = ready + in_flight + delayed;
    levels[READY] = ready;
    levels[UNACKNOWLEDGED] = in_flight;
}

struct sampling {
    double *rates, levels[LEVELS];
    int64_t time_ms; /* Of `levels`, or 0. */
};

static void add_sample(void *data, const struct series_sample *sample)
{
    struct sampling *s = data;
    const double *v = sample->values;
    double levels[LEVELS];
    set_levels(levels, v[QUEUE_SERIES_READY], v[QUEUE_SERIES_IN_FLIGHT], v[QUEUE_SERIES_DELAYED]);
    if (!isnan(v[QUEUE_SERIES_PUBLISHED])) {
        s->rates[PUBLISH] = v[QUEUE_SERIES_PUBLISHED];
        s->rates[ACK] = v[QUEUE_SERIES_ACKNOWLEDGED];
        s->rates[REDELIVER] = v[QUEUE_SERIES_RETRIED];
        s->rates[DELIVER_GET] = s->rates[ACK] + s->rates[REDELIVER]; /* The history has no deliveries. */
    }
    if (isnan(levels[MESSAGES]))
        return;
    for (size_t i = 0; i < LEVELS; i++) {
        if (s->time_ms != 0 && sample->time_ms > s->time_ms)
            s->rates[i] = (levels[i] - s->levels[i]) * 1000 / (double)(sample->time_ms - s->time_ms);
        s->levels[i] = levels[i];
    }
    s->time_ms = sample->time_ms;
}

/* A stream has the history of its topic. */
static void add_topic_sample(void *data, const struct series_sample *sample)
{
    const double *v = sample->values;
    add_sample(data, &(struct series_sample){sample->time_ms,
                                             {[QUEUE_SERIES_PUBLISHED] = v[TOPIC_SERIES_APPENDED],
                                              [QUEUE_SERIES_READY] = v[TOPIC_SERIES_RECORDS]}});
}

static double number_of(const json_t *item, const char *name)
{
    const json_t *value = json_object_get(item, name);
    return value != NULL ? json_number_value(value) : NAN;
}

static struct figures figures_of(const struct api_call *call, const struct queue_meta *q, const json_t *item)
{
    struct figures f = {.values = {[PUBLISH] = number_of(item, "published"),
                                   [ACK] = number_of(item, "acknowledged"),
                                   [REDELIVER] = number_of(item, "retried"),
                                   [DELIVER_GET] = number_of(item, "delivered")}};
    set_levels(f.values, number_of(item, "ready"), number_of(item, "in_flight"), number_of(item, "delayed"));
    if (q->storage == QUEUE_STREAM) /* It retains its messages, whoever has read them. */
        set_levels(f.values, number_of(item, "ready"), 0, 0);
    /* Until a new queue has samples, its rates are the averages since its creation. */
    int64_t now_ms = service_time_ms(call->service), age_ms = now_ms - q->created_ms;
    for (size_t i = 0; i < FIGURES; i++)
        f.rates[i] =
            age_ms > RATE_AGE_MAX_MS ? NAN : f.values[i] * 1000 / (double)(age_ms > 1000 ? age_ms : 1000);
    struct sampling sampling = {.rates = f.rates};
    struct object_reader reader = {call->session, now_ms - RATE_AGE_MAX_MS, add_sample, &sampling,
                                   call->monitoring->monitor};
    const struct topic_meta *topic;
    if (q->storage != QUEUE_STREAM) {
        objects_read_queue(&reader, q->id);
    } else if ((topic = view_visible_topic_by_id(call->session, q->topic_id)) != NULL) {
        reader.each = add_topic_sample;
        objects_read_topic(&reader, topic);
    }
    return f;
}

/* Sets the levels in `object`, and returns the totals as a new object, which is NULL if none is known. */
static json_t *write_figures(const struct figures *f, json_t *object)
{
    json_t *stats = json_object();
    for (size_t i = 0; i < FIGURES; i++) {
        char details[48];
        json_t *target = i < LEVELS ? object : stats;
        snprintf(details, sizeof(details), "%s_details", figure_names[i]);
        if (!isnan(f->values[i]))
            json_object_set_new(target, figure_names[i], json_integer((json_int_t)f->values[i]));
        if (!isnan(f->values[i]) && !isnan(f->rates[i]))
            json_object_set_new(target, details, json_pack("{sf}", "rate", round(f->rates[i] * 10) / 10));
    }
    if (json_object_size(stats) > 0)
        return stats;
    json_decref(stats);
    return NULL;
}

/* ---- the totals of the overview ---- */

struct summing {
    management_cb next;
    json_t *items;
};

static void on_all_measured(struct api_call *call, json_t *results)
{
    const struct summing *s = call->state;
    struct figures sum = {0};
    (void)results;
    for (size_t i = 0; i < json_array_size(s->items); i++) {
        const struct queue_meta *q = management_find_queue(call, json_array_get(s->items, i));
        struct figures f =
            can_measure(q) ? figures_of(call, q, json_array_get(s->items, i)) : (struct figures){0};
        /* The deliveries of a stream are not counted. */
        for (size_t k = 0; k < (q != NULL && q->storage == QUEUE_STREAM ? ACK : FIGURES); k++) {
            sum.values[k] += f.values[k];
            sum.rates[k] += f.rates[k];
        }
    }
    json_t *totals = json_object(), *stats = write_figures(&sum, totals);
    s->next(call, api_keep(call, json_pack("{so so*}", "queue_totals", totals, "message_stats", stats)));
}

static void on_all_listed(struct api_call *call, json_t *items)
{
    ((struct summing *)call->state)->items = items;
    management_measure(call, &measure_queues, items, on_all_measured);
}

void management_sum_queues(struct api_call *call, management_cb next)
{
    struct summing *s = call->state = api_allocate(call, sizeof(*s));
    s->next = next;
    management_list(call, "listQueues", NULL, on_all_listed);
}

/* ---- describing ---- */

/* A queue of another protocol has no declaration. */
static json_t *describe_definition(const struct queue_meta *q)
{
    json_t *object = amqp_declaration_to_json(management_declaration(q->declaration));
    json_t *defaults = json_pack("{sb sb sb}", "durable", q->storage != QUEUE_TRANSIENT, "auto_delete",
                                 q->settings.auto_delete, "exclusive", q->owner.session_id != 0);
    json_object_update_missing(object, defaults);
    json_decref(defaults);
    const char *type = management_text(json_object_get(object, "arguments"), "x-queue-type");
    if (type[0] == '\0')
        type = q->storage == QUEUE_STREAM ? "stream" : q->storage == QUEUE_TRANSIENT ? "classic" : "quorum";
    json_object_set_new(object, "type", json_string(type));
    if (q->settings.max_attempts != QUEUE_NO_LIMIT && q->storage != QUEUE_STREAM)
        json_object_set_new(object, "delivery_limit", json_integer(q->settings.max_attempts - 1));
    else if (strcmp(type, "quorum") == 0)
        json_object_set_new(object, "delivery_limit", json_string("unlimited"));
    return object;
}

/* `arguments` must stay as declared, or a client could not declare the queue with them. So what Flotilla's
 * own interfaces have changed since appears where RabbitMQ shows its overrides. */
static void add_alterations(json_t *definition, const struct queue_meta *q)
{
    struct queue_settings own;
    struct policy_outcome outcome;
    if (q->declaration.size == 0 || q->changed_ms == q->created_ms)
        return;
    (void)view_inheritance(q, &outcome);
    (void)queue_settings_parse(&own, q->set, q->set_count, NULL);
    json_t *names = rabbitmq_altered_settings(q->declaration.data, q->declaration.size, &own);
    for (size_t i = 0; i < json_array_size(names); i++) {
        const char *name = json_string_value(json_array_get(names, i));
        const char *value = queue_setting_value(q->set, q->set_count, name);
        if (queue_settings_agree(&own, &outcome.settings, name))
            rabbitmq_definition_set(definition, name,
                                    value != NULL ? value : queue_setting_find(name)->default_value);
    }
    json_decref(names);
}

static json_t *describe(struct api_call *call, json_t *item)
{
    const struct queue_meta *q = management_find_queue(call, item);
    if (q == NULL)
        return NULL;
    json_t *object =
        json_pack("{ss ss}", "name", management_text(item, "name"), "vhost", management_text(item, "vhost"));
    json_object_update_new(object, describe_definition(q));
    management_set_policies(object, q->policy, q->operator_policy);
    add_alterations(json_object_get(object, "effective_policy_definition"), q);
    json_int_t node_id = is_measured(item) ? row_integer(item, "leader") : q->owner.node_id;
    if (node_id > 0) {
        json_object_set_new(object, "node", management_node_name(node_id));
        json_object_set_new(object, "leader", management_node_name(node_id));
        json_object_set_new(object, "state", json_string("running"));
    }
    if (!is_measured(item))
        return object;
    struct figures f = figures_of(call, q, item);
    management_copy(object, "consumers", item, "consumers");
    management_copy(object, "messages_delayed", item, "delayed");
    management_copy(object, "messages_dlx", item, "waiting_dead_letters");
    json_object_set_new(object, "message_stats", write_figures(&f, object));
    return object;
}

/* An autoscaler decodes an absent count as 0, and would stop all consumers. It selects its queues by name, so
 * such a request fails instead. */
static bool check_measured(struct api_call *call, const json_t *item)
{
    bool is_selected = api_string(call, "queue", NULL) != NULL || api_boolean(call, "use_regex");
    if (!is_selected || is_measured(item) || api_boolean(call, "disable_stats") ||
        !can_measure(management_find_queue(call, item)))
        return true;
    api_fail_format(
        call, ERR_LEADER_NOT_AVAILABLE,
        "the counts of queue '%s' are unknown, because its leader does not respond; retry, or add "
        "disable_stats=true",
        management_text(item, "name"));
    return false;
}

static bool wants_figures(const struct api_call *call)
{
    return !api_boolean(call, "disable_stats") || api_boolean(call, "enable_queue_totals");
}

static void on_listed(struct api_call *call, json_t *items)
{
    static const struct management_kind measured = {&measure_queues, describe, check_measured},
                                        defined = {.describe = describe};
    management_respond_list(call, json_incref(items), wants_figures(call) ? &measured : &defined);
}

static void list_queues(struct api_call *call)
{
    management_list(call, "listQueues", NULL, on_listed);
}

static void on_measured(struct api_call *call, json_t *results)
{
    (void)results;
    if (check_measured(call, call->state))
        management_respond_item(call, describe(call, call->state));
}

/* Like a list, this also shows the exclusive queue of another connection. */
static void on_found(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (status != ERR_QUEUE_LOCKED && api_definition_failed(req, status))
        return;
    call->state = json_pack("{ss ss}", "vhost", api_vhost(call), "name", api_string(call, "queue", ""));
    json_t *items = api_keep(call, json_pack("[o]", call->state));
    if (wants_figures(call))
        management_measure(call, &measure_queues, items, on_measured);
    else
        on_measured(call, NULL);
}

static void get_queue(struct api_call *call)
{
    api_find_queue(call, ACL_DESCRIBE, on_found);
}

/* ---- declaring. putQueue takes only settings, so this calls the service as the AMQP frontend does. ---- */

json_t *management_declared(struct api_call *call)
{
    json_t *body = json_object_get(call->arguments, ARGUMENT_BODY),
           *durable = json_object_get(body, "durable");
    if (durable == NULL || json_is_null(durable))
        json_object_set_new(body, "durable", json_false());
    return body;
}

void management_fail_difference(struct definition_req *req, const char *kind, struct declaration received,
                                struct declaration current)
{
    struct api_call *call = req->data;
    struct amqp_difference d;
    struct error error;
    error_copy(&error, req->error);
    if (current.size > 0 &&
        amqp_declarations_differ(management_declaration(received), management_declaration(current), &d)) {
        struct amqp_text none = amqp_text_of("none"), given = d.received.data != NULL ? d.received : none,
                         stored = d.current.data != NULL ? d.current : none;
        error_set(&error, ERR_DEFINITION_DIFFERS,
                  "inequivalent arg '%.*s' for %s '%s' in vhost '%s': received '%.*s' but current is '%.*s'",
                  (int)d.name.size, d.name.data, kind, api_string(call, kind, ""), api_vhost(call),
                  (int)given.size, given.data, (int)stored.size, stored.data);
    }
    api_fail(call, ERR_DEFINITION_DIFFERS, error.message);
}

struct declaring {
    struct amqp_queue_plan plan;
    struct queue_declaration declaration;
    bool is_created;
};

static void on_ready(struct api_call *call, json_t *results)
{
    (void)results;
    api_respond_with(call, ((struct declaring *)call->state)->is_created ? 201 : 204, NULL);
}

static void on_declared(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    struct declaring *d = call->state;
    struct amqp_queue_plan plan = d->plan; /* The end of the call frees `d`. */
    const struct queue_meta *q = view_queue(call->session, req->queue_id);
    d->is_created = req->created;
    if (status == ERR_DEFINITION_DIFFERS && q != NULL) {
        management_fail_difference(req, "queue", d->declaration.declaration, q->declaration);
    } else if (!api_definition_failed(req, status)) {
        /* Measuring waits for the leader, so that a list has the new queue's counts. */
        json_t *items = json_pack("[{ss ss}]", "vhost", api_vhost(call), "name", d->declaration.name);
        management_measure(call, &measure_queues, api_keep(call, items), on_ready);
    }
    amqp_queue_plan_close(&plan);
}

static void put_queue(struct api_call *call)
{
    struct declaring *d = call->state = api_allocate(call, sizeof(*d));
    struct amqp_argument_error error;
    const char *name = api_string(call, "queue", "");
    const char *default_type = vhost_default_queue_type(call->session, api_vhost(call));
    if (!amqp_plan_queue_json_with_default(&d->plan, management_declared(call), default_type, &error)) {
        struct error failure;
        error_set(&failure, ERR_INVALID_ARGUMENT, "invalid arg '%s' for queue '%s' in vhost '%s': %s",
                  error.name, name, api_vhost(call), error.reason);
        amqp_queue_plan_close(&d->plan);
        api_fail(call, failure.code, error_describe(&failure));
        return;
    }
    d->declaration =
        (struct queue_declaration){.vhost = api_vhost(call),
                                   .name = name,
                                   .settings = d->plan.settings,
                                   .setting_count = d->plan.setting_count,
                                   .is_transient = d->plan.is_transient,
                                   .declaration = {d->plan.declaration.data, d->plan.declaration.size},
                                   .compared_count = d->plan.given_count,
                                   .has_arguments = d->plan.has_arguments};
    queue_declare(call->session, api_definition_req(call), &d->declaration, on_declared);
}

/* ---- deleting and purging ---- */

static json_t *queue_arguments(const struct api_call *call)
{
    return json_pack("{ss ss}", "vhost", api_vhost(call), "queue", api_string(call, "queue", ""));
}

static void delete_queue(struct api_call *call)
{
    json_t *arguments = queue_arguments(call);
    management_copy(arguments, "if_unused", call->arguments, "if-unused");
    management_copy(arguments, "if_empty", call->arguments, "if-empty");
    management_run(call, "deleteQueue", arguments, management_respond_done);
}

static void purge_queue(struct api_call *call)
{
    management_run(call, "purgeQueue", queue_arguments(call), management_respond_done);
}

#define STATS_PARAMETERS BOOLEAN("disable_stats", OPTIONAL, ""), BOOLEAN("enable_queue_totals", OPTIONAL, "")

static const struct field list_parameters[] = {PATH_NAME("vhost"), LIST_PARAMETERS, STATS_PARAMETERS, {0}};
static const struct field parameters[] = {PATH_NAME("vhost"),
                                          PATH_NAME("queue"),
                                          COLUMNS_PARAMETER,
                                          STATS_PARAMETERS,
                                          BOOLEAN("if-unused", OPTIONAL, ""),
                                          BOOLEAN("if-empty", OPTIONAL, ""),
                                          {0}};

const struct api_operation management_queue_routes[] = {
    ROUTE("GET", "/queues", .parameters = list_parameters, .run = list_queues),
    ROUTE("GET", "/queues/detailed", .parameters = list_parameters, .run = list_queues),
    ROUTE("GET", "/queues/{vhost}", .parameters = list_parameters, .run = list_queues),
    ROUTE("GET", "/queues/{vhost}/{queue}", .parameters = parameters, .run = get_queue),
    ROUTE("PUT", "/queues/{vhost}/{queue}", .parameters = parameters, .run = put_queue),
    ROUTE("DELETE", "/queues/{vhost}/{queue}", .parameters = parameters, .run = delete_queue),
    ROUTE("DELETE", "/queues/{vhost}/{queue}/contents", .parameters = parameters, .run = purge_queue),
    {0},
};
