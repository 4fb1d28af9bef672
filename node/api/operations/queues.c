/* The operations on virtual hosts and queues. */
#include "node/api/operations/queues.h"
#include "node/api/management.h"
#include "node/api/operations/figures.h"
#include "node/api/operations/history.h"
#include "node/api/operations/policies.h"
#include "node/api/operations/redrives.h"
#include "node/api/values.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/definitions/vhost_settings.h"
#include "node/service/visible_owner.h"
#include "proto/queue/dependencies.h"
#include "proto/util/memory.h"
#include "schema/json_text.h"
#include <openssl/crypto.h>
#include <stdio.h>

const struct field queue_parameters[] = {QUEUE_PARAMETER, VHOST_PARAMETER, {0}};
const struct field created_fields[] = {BOOLEAN("created", REQUIRED, "False if it existed already."),
                                       NAMED("Declared")};

struct definition_req *api_definition_req(struct api_call *call)
{
    struct definition_req *req = api_allocate(call, sizeof(*req));
    req->data = call;
    return req;
}

struct inspect_req *api_inspect_req(struct api_call *call)
{
    struct inspect_req *req = api_allocate(call, sizeof(*req));
    req->data = call;
    req->timeout_ms = call->timeout_ms;
    return req;
}

static void cancel_inspect_req(struct api_call *call)
{
    struct inspect_req *req = call->state;
    async_cancel(&req->async);
}

struct inspect_req *api_cancelable_inspect_req(struct api_call *call)
{
    call->state = api_inspect_req(call);
    api_on_cancel(call, cancel_inspect_req);
    return call->state;
}

void api_find_queue(struct api_call *call, enum acl_operation operation, definition_cb cb)
{
    queue_find_ungated(call->session, api_definition_req(call), api_vhost(call),
                       api_string(call, "queue", NULL), operation, cb);
}

bool api_definition_failed(struct definition_req *req, int status)
{
    if (status != 0)
        api_fail_from(req->data, status, req->error);
    return status != 0;
}

void api_finish_definition(struct definition_req *req, int status)
{
    api_finish_from(req->data, status, req->error);
}

void api_finish_creation(struct definition_req *req, int status)
{
    if (!api_definition_failed(req, status))
        api_respond(req->data, json_pack("{sb}", "created", req->created));
}

void api_note_inexact(json_t *item, const char *text)
{
    json_t *value = json_string(text);
    if (text != NULL && value == NULL)
        json_object_set_new(item, "inexact", json_true());
    json_decref(value);
}

/* ---- virtual hosts ---- */

static const struct field vhost_fields[] = {
    STRING("name", REQUIRED, "The virtual host's name."),
    STRING("default_queue_type", REQUIRED, "The type of a durable queue that AMQP declares without one."),
    STRING("description", OPTIONAL, "A text for people."),
    STRING("tags", OPTIONAL, "Words for people and tools, separated by commas."), NAMED("Vhost")};
static const struct field vhost_body[] = {
    STRING("default_queue_type", OPTIONAL,
           AMQP_QUEUE_TYPE_NAMES ". It also changes an existing virtual host, but none of its queues."),
    STRING_IN("description", OPTIONAL, 0, VHOST_TEXT_MAX, "A text for people. An empty one removes it."),
    STRING_IN("tags", OPTIONAL, 0, VHOST_TEXT_MAX, "Words for people and tools, separated by commas."),
    {0}};
static const struct field vhost_parameter[] = {
    STRING_IN("vhost", REQUIRED, 1, QUEUE_NAME_MAX, "The virtual host's name."), {0}};

struct vhost_listing {
    const struct session *session;
    struct api_page page;
};

static void add_vhost(void *data, const char *vhost)
{
    struct vhost_listing *l = data;
    if (!api_page_includes_next(&l->page))
        return;
    const struct vhost_settings s = vhost_settings(l->session, vhost);
    json_array_append_new(l->page.items, json_pack("{so ss ss* ss*}", "name", value_of_text(vhost),
                                                   "default_queue_type", s.default_queue_type, "description",
                                                   s.description[0] != '\0' ? s.description : NULL, "tags",
                                                   s.tags[0] != '\0' ? s.tags : NULL));
}

static void on_vhosts_current(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return;
    struct vhost_listing listing = {call->session, api_page_start(call)};
    view_each_vhost(call->session, add_vhost, &listing);
    api_respond_page(call, &listing.page);
}

static void list_vhosts(struct api_call *call)
{
    vhost_find(call->session, api_definition_req(call), VHOST_DEFAULT, on_vhosts_current);
}

struct vhost_change {
    struct definition_req req;
    struct vhost_settings settings;
    bool is_created;
};

static void on_vhost_altered(struct definition_req *req, int status)
{
    req->created = container_of(req, struct vhost_change, req)->is_created;
    api_finish_creation(req, status);
}

static void on_vhost_exists(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    struct vhost_change *c = container_of(req, struct vhost_change, req);
    c->is_created = req->created;
    const struct vhost_settings *s = &c->settings;
    if (status != 0 || (s->default_queue_type == NULL && s->description == NULL && s->tags == NULL))
        api_finish_creation(req, status);
    else
        vhost_alter(call->session, req, api_vhost(call), s, on_vhost_altered);
}

static void put_vhost(struct api_call *call)
{
    const char *type = api_string(call, "default_queue_type", NULL);
    struct vhost_change *c = api_allocate(call, sizeof(*c));
    *c = (struct vhost_change){{.data = call},
                               .settings = {type != NULL ? amqp_queue_type_find(type) : NULL,
                                            api_string(call, "description", NULL),
                                            api_string(call, "tags", NULL)}};
    if (type != NULL && c->settings.default_queue_type == NULL)
        api_fail(call, ERR_INVALID_ARGUMENT, "the default queue type must be " AMQP_QUEUE_TYPE_NAMES);
    else
        vhost_create(call->session, &c->req, api_vhost(call), on_vhost_exists);
}

static void delete_vhost(struct api_call *call)
{
    vhost_delete(call->session, api_definition_req(call), api_vhost(call), api_finish_definition);
}

/* ---- describing queues ---- */

#define SUMMARY_FIELDS                                                                                       \
    STRING("name", REQUIRED, "The queue's name."),                                                           \
        BOOLEAN("transient", REQUIRED, "True if the queue is only in one node's memory."),                   \
        BOOLEAN("exclusive", OPTIONAL, "True if it belongs to one connection. Others get no figures."),      \
        MAP("settings", REQUIRED, "The settings that were set for this queue, and its labels."),             \
        INTEGER("partitions", OPTIONAL, "Absent if the user may not describe the queue's topic."),           \
        STRING("owner", OPTIONAL, "The user whose storage quota applies, unless anonymous or hidden."),      \
        INTEGER("created_ms", OPTIONAL | CLUSTER_TIME, "The time of its creation."),                         \
        INTEGER("changed_ms", OPTIONAL | CLUSTER_TIME, "The time of the last change of a setting."),         \
        STRING("topic", OPTIONAL, "The topic to which the queue is attached, or which the stream is."),      \
        BOOLEAN("stream", OPTIONAL,                                                                          \
                "True for a stream. Its figures are `leader`, `ready` and `published`."),                    \
        STRING("dead_letter_queue", OPTIONAL, "The queue that receives its dead letters."),                  \
        STRING("dead_letters_of", OPTIONAL | LIST, "The queues whose dead letters it receives."),            \
        MANAGEMENT_FIELDS, QUEUE_POLICY_FIELDS, INEXACT_FIELD

static const struct field summary_fields[] = {
    SUMMARY_FIELDS, QUEUE_FIGURE_FIELDS,
    OBJECT("sample", OPTIONAL, object_sample_fields, "With `backlog`: the newest sample in its history."),
    NAMED("QueueSummary")};
static const struct field position_fields[] = {
    INTEGER("partition", REQUIRED, "The partition."),
    INTEGER("ack_floor", REQUIRED, "No message below this offset is unsettled."),
    INTEGER("next_offset", REQUIRED, "The first offset that the queue has not examined."),
    INTEGER("end_offset", REQUIRED, "The offset after the last record."),
    NAMED("QueuePosition"),
};
static const struct field queue_fields[] = {
    SUMMARY_FIELDS,
    MAP("effective_settings", REQUIRED, "All settings, with the values of policies and the defaults."),
    SETTING_SOURCES_FIELD,
    STRING("on_failure", REQUIRED, "What happens to a failing message, in one sentence."),
    BINDING_LIST_FIELDS,
    QUEUE_FIGURE_FIELDS,
    OBJECT("positions", OPTIONAL | LIST, position_fields, "The progress in each partition."),
    OBJECT("redrive", OPTIONAL, redrive_fields, "The newest redrive."),
    NAMED("Queue"),
};

static void set_partitions(const struct session *session, json_t *item, const struct queue_meta *q)
{
    const struct topic_meta *topic;
    if (q->storage != QUEUE_ATTACHED)
        row_set_integer(item, "partitions", q->settings.partitions);
    else if ((topic = view_visible_topic_by_id(session, q->topic_id)) != NULL)
        row_set_integer(item, "partitions", topic->partition_count);
}

static json_t *summarize(const struct session *session, const struct queue_meta *q)
{
    char dead[QUEUE_NAME_MAX + 1];
    json_t *settings = json_object();
    const struct policy_subject subject = view_subject(q);
    const uint64_t lifted = queue_settings_lifted(&subject, q->policy, q->operator_policy);
    for (const struct queue_setting *s = q->set; s < q->set + q->set_count; s++) {
        char decrypted[SECRET_TEXT_SIZE];
        if (lifted != 0 && (lifted & queue_setting_bit(s->name)) != 0)
            continue;
        const char *value =
            queue_setting_is_secret(s->name) ? NULL : view_queue_setting(session, q, s->name, decrypted);
        json_object_set_new(settings, s->name, value_of_text(value != NULL ? value : QUEUE_SETTING_HIDDEN));
    }
    json_t *result = json_pack("{so sb so}", "name", value_of_text(q->name), "transient",
                               q->storage == QUEUE_TRANSIENT, "settings", settings);
    if (q->owner.session_id != 0)
        json_object_set_new(result, "exclusive", json_true());
    api_note_inexact(result, q->name);
    for (size_t i = 0; i < q->set_count; i++)
        api_note_inexact(result, q->set[i].value);
    set_partitions(session, result, q);
    api_set_queue_policies(result, q);
    api_set_management(result, &q->management);
    char scoped[ACL_SCOPED_NAME_SIZE];
    acl_scoped_name(q->vhost, q->name, scoped);
    if (view_visible_owner(session, ACL_QUEUE, scoped, q->user) != NULL)
        json_object_set_new(result, "owner", value_of_text(q->user));
    if (q->created_ms != 0)
        json_object_set_new(result, "created_ms", json_integer(q->created_ms));
    if (q->changed_ms != 0)
        json_object_set_new(result, "changed_ms", json_integer(q->changed_ms));
    if (q->storage == QUEUE_STREAM)
        json_object_set_new(result, "stream", json_true());
    if (q->storage == QUEUE_STREAM || q->storage == QUEUE_ATTACHED)
        json_object_set_new(result, "topic", value_of_text(view_queue_topic_name(session, q)));
    if (view_dead_letter_queue(session, q, dead))
        json_object_set_new(result, "dead_letter_queue", value_of_text(dead));
    return result;
}

static void add_origin(void *item, const struct queue_meta *q)
{
    if (json_object_get(item, "dead_letters_of") == NULL)
        json_object_set_new(item, "dead_letters_of", json_array());
    json_array_append_new(json_object_get(item, "dead_letters_of"), value_of_text(q->name));
}

static json_t *summarize_with_origins(const struct session *session, const struct queue_meta *q)
{
    json_t *item = summarize(session, q);
    view_each_dead_letter_source(session, q->vhost, q->name, add_origin, item);
    return item;
}

static const struct field list_parameters[] = {
    VHOST_PARAMETER,
    SEARCH_PARAMETER,
    FIGURES_PARAMETER,
    BOOLEAN("fold", OPTIONAL, "Omit NAME.dead if the list has the queue NAME, whose dead letters go there."),
    BOOLEAN("backlog", OPTIONAL, "Only the queues with ready messages in their newest sample."),
    PAGE_PARAMETERS,
    {0}};

/* Returns the length of NAME if `name` is NAME.dead, or else 0. */
static size_t owner_name_length(const char *name)
{
    const char *suffix = strrchr(name, '.');
    return suffix != NULL && strcmp(suffix, ".dead") == 0 ? (size_t)(suffix - name) : 0;
}

/* Returns true if the item of another queue counts the messages of `q` as its dead letters. That item must
 * not be folded itself, and must have figures, which an exclusive queue lacks. */
static bool folds_into_owner(const struct session *session, const struct queue_meta *q, const char *search)
{
    const struct queue_meta *owner;
    size_t length = owner_name_length(q->name);
    if (length == 0)
        return false;
    char name[QUEUE_NAME_MAX + 1] = "", target[QUEUE_NAME_MAX + 1];
    memcpy(name, q->name, length);
    return owner_name_length(name) == 0 && strcasestr(name, search) != NULL &&
           view_queue_by_name(session, q->vhost, name, &owner) && owner != NULL &&
           owner->owner.session_id == 0 && queue_dead_letter_target(owner, target) &&
           strcmp(target, q->name) == 0;
}

struct listing {
    struct api_call *call;
    struct api_page page;
    bool folds, needs_backlog;
};

static void add_queue(void *data, const struct queue_meta *q)
{
    struct listing *l = data;
    if ((l->folds && folds_into_owner(l->call->session, q, l->page.search)) ||
        (l->needs_backlog && !history_has_backlog(l->call, q->id)) ||
        !api_page_includes_name(&l->page, q->name))
        return;
    json_t *item = summarize_with_origins(l->call->session, q);
    if (l->needs_backlog)
        json_object_set_new(item, "sample", history_newest_sample(l->call, "queue", q->name, ""));
    json_array_append_new(l->page.items, item);
}

static void on_queues_current(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return;
    struct listing l = {call, api_page_start(call), api_boolean(call, "fold"), api_boolean(call, "backlog")};
    view_each_queue(call->session, api_vhost(call), add_queue, &l);
    if (api_boolean(call, "figures"))
        figures_respond_queues(call, l.page.items,
                               json_pack("{so sI}", "items", l.page.items, "total", (json_int_t)l.page.total),
                               NULL);
    else
        api_respond_page(call, &l.page);
}

static void list_queues(struct api_call *call)
{
    vhost_find(call->session, api_definition_req(call), api_vhost(call), on_queues_current);
}

static void add_progress(struct api_call *call, uint64_t queue_id, json_t *result,
                         const struct inspect_req *req)
{
    const struct queue_meta *q = view_queue(call->session, queue_id);
    json_t *positions = json_array();
    for (uint32_t i = 0; i < req->partition_count; i++) {
        const struct queue_position *p = &req->partitions[i].position;
        json_array_append_new(positions,
                              json_pack("{si sI sI sI}", "partition", (int)i, "ack_floor",
                                        (json_int_t)p->ack_floor, "next_offset", (json_int_t)p->next_offset,
                                        "end_offset", (json_int_t)p->end_offset));
    }
    json_object_set_new(result, "positions", positions);
    if (q != NULL && q->move_task_count > 0)
        json_object_set_new(result, "redrive",
                            redrive_describe(call->session, q->move_tasks[0], &req->stats));
}

/* The result has the documentation's order, with the labels at the end. */
static json_t *with_defaults(json_t *settings, bool is_stream)
{
    json_t *all = json_object();
    const struct queue_setting_key *key;
    for (size_t i = 0; (key = queue_setting_key(i)) != NULL; i++)
        if (queue_setting_fits(key->name, is_stream))
            json_object_set_new(all, key->name, json_string(key->default_value));
    json_object_update(all, settings);
    return all;
}

static void on_found_for_describe(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    const struct queue_meta *q = status == 0 ? view_queue(call->session, req->queue_id) : NULL;
    if (q == NULL) {
        api_fail_from(call, status != 0 ? status : ERR_UNKNOWN_QUEUE, req->error);
        return;
    }
    json_t *result = summarize_with_origins(call->session, q),
           *items = api_keep(call, json_pack("[O]", result));
    json_object_set_new(result, "effective_settings",
                        with_defaults(json_object_get(result, "settings"), q->storage == QUEUE_STREAM));
    api_set_setting_sources(result, q);
    const struct topic_meta *topic =
        q->storage == QUEUE_ATTACHED ? view_visible_topic_by_id(call->session, q->topic_id) : NULL;
    if (topic != NULL && topic_config_is_indexed(&topic->config)) /* Its expiry asks no queue. */
        json_object_set_new(json_object_get(result, "effective_settings"), "hold", json_string("false"));
    char summary[FAILURE_SUMMARY_SIZE];
    json_object_set_new(result, "on_failure",
                        value_of_text(queue_failure_summary(q->name, &q->settings, summary)));
    api_set_bindings(call, result);
    figures_respond_queues(call, items, result, add_progress);
}

static const struct field get_parameters[] = {
    QUEUE_PARAMETER,
    VHOST_PARAMETER,
    BOOLEAN("renew", OPTIONAL, "Also restart the timer of expires, as a passive declaration does in AMQP."),
    {0}};

static void on_renewed(struct inspect_req *req, int status)
{
    if (status != 0)
        api_fail_from(req->data, status, req->error);
    else
        api_find_queue(req->data, ACL_DESCRIBE, on_found_for_describe);
}

static void on_found_for_renewal(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (!api_definition_failed(req, status))
        queue_describe(call->session, api_inspect_req(call), req->queue_id, true, on_renewed);
}

static void get_queue(struct api_call *call)
{
    api_find_queue(call, ACL_DESCRIBE,
                   api_boolean(call, "renew") ? on_found_for_renewal : on_found_for_describe);
}

/* ---- changing queues ---- */

static const struct field settings_body[] = {
    MAP("settings", OPTIONAL, "Queue settings, such as max-attempts. A null value selects the default."),
    {0}};

#define LITERAL_FIELD                                                                                        \
    BOOLEAN(                                                                                                 \
        "literal", OPTIONAL,                                                                                 \
        "Accepts settings that have no effect yet, and a null value never restores a protocol's default.")

static const struct field change_body[] = {
    MAP("settings", OPTIONAL, "The settings to change. A null value selects the default."),
    LITERAL_FIELD,
    {0}};
static const struct field change_result[] = {
    STRING("on_failure", OPTIONAL, "What now happens to a failing message, if that has changed."), {0}};

static enum settings_origin origin_of(const struct api_call *call)
{
    return api_boolean(call, "literal") ? SETTINGS_OF_DOCUMENT : SETTINGS_OF_API;
}

static const struct field creation_body[] = {
    MAP("settings", OPTIONAL, "Queue settings, such as max-attempts. A null value selects the default."),
    LITERAL_FIELD,
    MANAGEMENT_FIELDS,
    AMQP_FIELD("durable, auto_delete and arguments"),
    {0}};

/* A declaration has no notation for a default, other than leaving the setting out. */
static void remove_defaults(json_t *map)
{
    const char *name;
    json_t *value;
    void *next;
    json_object_foreach_safe (map, next, name, value)
        if (json_is_null(value))
            json_object_del(map, name);
}

struct creation {
    struct definition_req declared;
    struct inspect_req ready;
};

static const struct field creation_fields[] = {
    BOOLEAN("created", REQUIRED, "False if it existed already."),
    BOOLEAN("awaits_bucket", OPTIONAL, "True if the search for its start-time still waits for the bucket."),
    {0}};

/* A user who may create the queue but not describe it cannot wait for its leaders. */
static void on_ready(struct inspect_req *req, int status)
{
    struct api_call *call = req->data;
    bool awaits_bucket = status == ERR_TIMED_OUT && req->stats.awaits_bucket;
    if (status != 0 && status != ERR_QUEUE_DENIED && !awaits_bucket)
        api_fail_from(call, status, req->error);
    else
        api_respond(call, json_pack("{sb so*}", "created",
                                    container_of(req, struct creation, ready)->declared.created,
                                    "awaits_bucket", awaits_bucket ? json_true() : NULL));
}

static void on_declared(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return;
    const struct queue_meta *q = view_queue(call->session, req->queue_id);
    if (!req->created && q != NULL && !api_management_agrees(call, &q->management))
        return;
    api_on_cancel(call, cancel_inspect_req);
    queue_describe(call->session, call->state, req->queue_id, false, on_ready);
}

/* Returns false if it has failed the call. */
static bool declare_like_amqp(struct api_call *call, struct queue_declaration *d)
{
    struct amqp_queue_plan plan = {0};
    struct amqp_argument_error error = {"the text", "expected a JSON object, and no settings beside it"};
    json_t *object = json_text_load_small(api_string(call, "amqp", NULL), 0);
    bool is_valid = json_is_object(object) && d->setting_count == 0 &&
                    amqp_plan_queue_json_with_default(
                        &plan, object, vhost_default_queue_type(call->session, d->vhost), &error);
    json_decref(object);
    if (is_valid) {
        struct queue_setting *settings = api_allocate(call, sizeof(plan.settings));
        for (size_t i = 0; i < plan.setting_count; i++)
            settings[i] = (struct queue_setting){
                plan.settings[i].name,
                strcpy(api_allocate(call, strlen(plan.settings[i].value) + 1), plan.settings[i].value)};
        *d = (struct queue_declaration){d->vhost,
                                        d->name,
                                        settings,
                                        plan.setting_count,
                                        plan.is_transient,
                                        .declaration = api_copy_declaration(call, &plan.declaration),
                                        .compared_count = plan.given_count,
                                        .has_arguments = plan.has_arguments};
    } else {
        api_fail_amqp(call, &error);
    }
    amqp_queue_plan_close(&plan);
    return is_valid;
}

static void put_queue(struct api_call *call)
{
    struct queue_declaration *d = api_allocate(call, sizeof(*d));
    remove_defaults(json_object_get(call->arguments, "settings"));
    d->vhost = api_vhost(call);
    d->name = api_string(call, "queue", NULL);
    d->settings = api_setting_list(call, "settings", &d->setting_count);
    d->compared_count = d->setting_count;
    d->origin = origin_of(call);
    if (api_string(call, "amqp", NULL) != NULL && !declare_like_amqp(call, d))
        return;
    if (!api_management(call, &d->management))
        return;
    struct creation *c = api_allocate(call, sizeof(*c));
    *c = (struct creation){{.data = call}, {.data = call, .timeout_ms = call->timeout_ms}};
    call->state = &c->ready;
    queue_declare(call->session, &c->declared, d, on_declared);
}

struct alteration {
    struct definition_req req;
    char former_summary[FAILURE_SUMMARY_SIZE];
};

static void on_altered(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    char summary[FAILURE_SUMMARY_SIZE];
    if (api_definition_failed(req, status))
        return;
    const struct queue_meta *q = view_queue(call->session, req->queue_id);
    bool has_changed = q != NULL && strcmp(queue_failure_summary(q->name, &q->settings, summary),
                                           container_of(req, struct alteration, req)->former_summary) != 0;
    api_respond(call, json_pack("{so*}", "on_failure", has_changed ? value_of_text(summary) : NULL));
}

static void alter_queue(struct api_call *call)
{
    size_t count;
    const struct queue_setting *settings = api_setting_list(call, "settings", &count);
    const char *name = api_string(call, "queue", NULL);
    const struct queue_meta *q;
    struct alteration *a = api_allocate(call, sizeof(*a));
    *a = (struct alteration){.req.data = call};
    if (view_queue_by_name(call->session, api_vhost(call), name, &q) && q != NULL)
        (void)queue_failure_summary(q->name, &q->settings, a->former_summary);
    queue_alter_from(call->session, &a->req, api_vhost(call), name, settings, count, origin_of(call),
                     on_altered);
}

static const struct field comparison_fields[] = {
    STRING("matching", REQUIRED | LIST, "The secrets among the settings that have the given value."), {0}};

/* A secret has at least 24 random bytes, so a comparison does not help to guess it. */
static void on_found_for_comparison(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return;
    const struct queue_meta *q = view_queue(call->session, req->queue_id);
    json_t *matching = json_array(), *value;
    const char *name;
    json_object_foreach (json_object_get(call->arguments, "settings"), name, value) {
        char decrypted[SECRET_TEXT_SIZE];
        const char *stored = q != NULL && queue_setting_is_secret(name)
                                 ? view_queue_setting(call->session, q, name, decrypted)
                                 : NULL;
        if (stored != NULL && json_is_string(value) && strlen(stored) == json_string_length(value) &&
            CRYPTO_memcmp(stored, json_string_value(value), strlen(stored)) == 0)
            json_array_append_new(matching, json_string(name));
    }
    api_respond(call, json_pack("{so}", "matching", matching));
}

static void check_secrets(struct api_call *call)
{
    api_find_queue(call, ACL_DESCRIBE, on_found_for_comparison);
}

static const struct field seek_body[] = {
    INTEGER_IN("partition", REQUIRED, 0, TOPIC_PARTITIONS_MAX - 1, "The partition."),
    INTEGER_IN("offset", REQUIRED, 0, INT64_MAX, "The offset of the next message."),
    {0},
};
static const struct field seek_result[] = {
    INTEGER("offset", REQUIRED, "That offset, limited to the partition's range."), {0}};

static void on_sought(struct inspect_req *req, int status)
{
    if (status != 0)
        api_fail_from(req->data, status, req->error);
    else
        api_respond(req->data, json_pack("{sI}", "offset", (json_int_t)req->cursor.offset));
}

static void on_found_for_seek(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (!api_definition_failed(req, status))
        queue_seek(call->session, api_cancelable_inspect_req(call), req->queue_id,
                   (uint32_t)api_integer(call, "partition", 0), api_integer(call, "offset", 0), on_sought);
}

static void seek_queue(struct api_call *call)
{
    api_find_queue(call, ACL_READ, on_found_for_seek);
}

static void on_deleted(struct inspect_req *req, int status)
{
    api_finish_from(req->data, status, req->error);
}

static void on_found_for_delete(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    unsigned conditions = (api_boolean(call, "if_unused") ? IF_UNUSED : 0u) |
                          (api_boolean(call, "if_empty") ? IF_EMPTY : 0u) | IF_QUEUES_EMPTY;
    if (!api_definition_failed(req, status))
        queue_delete_under(call->session, api_cancelable_inspect_req(call), req->queue_id, conditions,
                           on_deleted);
}

static void delete_queue(struct api_call *call)
{
    api_find_queue(call, ACL_DELETE, on_found_for_delete);
}

static const struct field delete_parameters[] = {
    QUEUE_PARAMETER,
    VHOST_PARAMETER,
    BOOLEAN("if_unused", OPTIONAL, "Fail if the queue has consumers, or messages that a receive has leased."),
    BOOLEAN("if_empty", OPTIONAL, "Fail if the queue has messages in any state."),
    {0},
};

const struct api_operation queue_operations[] = {
    {"listVhosts", "GET", "/v1/vhosts", "List the virtual hosts",
     "monitor on the cluster, or on all queues of each listed one",
     .parameters = (const struct field[]){PAGE_PARAMETERS, {0}},
     .result = (const struct field[]){PAGE_RESULT(vhost_fields), {0}}, .run = list_vhosts},
    {"putVhost", "PUT", "/v1/vhosts/{vhost}", "Create a virtual host, unless it exists",
     "alter on the cluster", .parameters = vhost_parameter, .body = vhost_body, .result = created_fields,
     .run = put_vhost},
    {"deleteVhost", "DELETE", "/v1/vhosts/{vhost}", "Delete an empty virtual host", "alter on the cluster",
     .parameters = vhost_parameter, .error_if_done = ERR_UNKNOWN_VHOST, .run = delete_vhost},
    {"listQueues", "GET", "/v1/queues", "List the queues, by name", "describe on each listed queue",
     .parameters = list_parameters, .result = (const struct field[]){PAGE_RESULT(summary_fields), {0}},
     .run = list_queues},
    {"getQueue", "GET", "/v1/queues/{queue}",
     "Describe a queue, with the counts of its messages if its leaders respond", "describe on the queue",
     .parameters = get_parameters, .result = queue_fields, .run = get_queue},
    {"putQueue", "PUT", "/v1/queues/{queue}",
     "Create a queue, unless it exists with these settings, and wait for its leaders", "create on the queue",
     .parameters = queue_parameters, .body = creation_body, .result = creation_fields, .run = put_queue},
    {"alterQueue", "PATCH", "/v1/queues/{queue}", "Change a queue's settings, or pause or resume it",
     "alter on the queue", .parameters = queue_parameters, .body = change_body, .result = change_result,
     .run = alter_queue},
    {"checkQueueSecrets", "POST", "/v1/queues/{queue}/secrets/check",
     "Test whether a queue has these secrets", "describe on the queue", .parameters = queue_parameters,
     .body = settings_body, .result = comparison_fields, .is_read = true, .run = check_secrets},
    {"seekQueue", "POST", "/v1/queues/{queue}/seek",
     "Restart an attached queue at an offset of one partition", "read on the queue and its topic",
     .parameters = queue_parameters, .body = seek_body, .result = seek_result, .is_idempotent = true,
     .run = seek_queue},
    {"deleteQueue", "DELETE", "/v1/queues/{queue}", "Delete a queue with its messages", "delete on the queue",
     .parameters = delete_parameters, .error_if_done = ERR_UNKNOWN_QUEUE, .run = delete_queue},
    {0},
};
