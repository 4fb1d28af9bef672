/* Turns the steps of a plan into calls of other operations, which check the rights and write the audit log.
 * Steps that cannot depend on each other run concurrently, so the controller gets them in batches. */
#include "node/api/definitions/job.h"
#include "node/api/definitions/managed.h"
#include "node/api/definitions/policies.h"
#include "node/api/gather.h"
#include "node/api/operations/offsets.h"
#include "node/api/operations/queues.h"
#include "node/api/permissions/permissions.h"
#include "node/api/problem.h"
#include "node/api/values.h"
#include "proto/queue/dependencies.h"
#include "proto/security/access_json.h"
#include <inttypes.h>
#include <string.h>

enum { RULES_PER_CALL = SCHEMA_ITEMS_MAX, COUNTS_IN_FLIGHT = 64, ELECTION_WAIT_MS = 2000 };

static struct step *step_of(const struct apply_task *task)
{
    return &task->job->plan.steps[task->index];
}

static size_t count_steps(const struct apply_job *job)
{
    return job->plan.count;
}

/* ---- contents ---- */

/* `text` is what a deletion would destroy, or NULL; or the reason of an error. */
static void end_count(struct apply_task *task, int error, const char *text)
{
    if (error == 0 && text != NULL)
        step_of(task)->contents = definitions_format(&task->job->current, "%s", text);
    apply_task_end(task, error, text);
}

/* A count that is unknown, or negative, is not nothing. */
static void report_count(struct apply_task *task, int64_t count, const char *verb, const char *noun)
{
    char text[64];
    if (count < 0)
        snprintf(text, sizeof(text), "may hold %ss", noun);
    else
        snprintf(text, sizeof(text), "%s %" PRId64 " %s%s", verb, count, noun, count == 1 ? "" : "s");
    end_count(task, 0, count != 0 ? text : NULL);
}

static void count_records(struct apply_task *task);

static void on_offsets(struct apply_task *task, int error, json_t *page)
{
    const json_t *rows = json_object_get(page, "items"), *row;
    if (error != 0) {
        end_count(task, error != ERR_UNKNOWN_TOPIC ? error : 0,
                  error != ERR_UNKNOWN_TOPIC ? member_text(page, "detail") : NULL);
        return;
    }
    for (size_t i = 0; (row = json_array_get(rows, i)) != NULL; i++)
        if (row_integer(row, "end_offset") < 0 && apply_task_repeat(task, ELECTION_WAIT_MS))
            return;
    for (size_t i = 0; task->count >= 0 && (row = json_array_get(rows, i)) != NULL; i++) {
        int64_t count = offsets_count(row);
        task->count = count < 0 ? -1 : task->count + count;
    }
    task->position += API_PAGE_MAX;
    if (task->position < row_integer(page, "total"))
        count_records(task);
    else
        report_count(task, task->count, "holds", "record");
}

static void count_records(struct apply_task *task)
{
    apply_task_call(task, "listOffsets",
                    json_pack("{ss sI si}", "topic", step_of(task)->definition->name, "skip",
                              (json_int_t)task->position, "limit", API_PAGE_MAX),
                    on_offsets);
}

static void on_described(struct inspect_req *req, int status)
{
    const struct queue_stats *s = &req->stats;
    int64_t messages = (int64_t)(s->ready + s->in_flight + s->delayed + s->moving);
    if (status != 0)
        report_count(req->data, status == ERR_UNKNOWN_QUEUE ? 0 : -1, "holds", "message");
    else if (messages > 0)
        report_count(req->data, messages, "holds", "message");
    else
        report_count(req->data, s->consumers, "has", "consumer");
}

static void count_contents(struct apply_task *task)
{
    const struct definition *d = step_of(task)->definition;
    if (d->kind == KIND_TOPIC)
        count_records(task);
    else
        queue_describe(task->job->session, &task->inspect, d->queue_id, false, on_described);
}

/* Counting first keeps a run from deleting the bindings of a queue that it must then spare. */
static size_t counting_window(const struct apply_job *job, size_t index)
{
    const struct step *step = &job->plan.steps[index];
    bool is_needed = job->is_dry_run || !job->deletes_data;
    bool has_storage = step->definition->kind == KIND_TOPIC || step->definition->kind == KIND_QUEUE;
    return is_needed && step->action == STEP_DELETE && has_storage ? COUNTS_IN_FLIGHT : 0;
}

const struct apply_stage stage_count_contents = {
    .count = count_steps, .window = counting_window, .start = count_contents};

/* ---- ending a step ---- */

static void end_step(struct apply_task *task, int error, const char *detail)
{
    struct step *step = step_of(task);
    /* The reader of the result knows the document, but not the values of its variables. */
    if (error != 0 && task->may_quote_secret && definition_is_from_variable(step->definition, "webhook-url"))
        detail = "a webhook setting was rejected; the reason may quote a secret, and is not shown";

    step->has_run = true;
    step->error = error;
    if (error != 0) {
        step->error_detail = definitions_format(&task->job->current, "%s", detail);
        task->job->has_failed_step = true;
    }
    apply_task_end(task, 0, NULL);
}

static void on_step_done(struct apply_task *task, int error, json_t *body)
{
    if (json_object_get(body, "warning") != NULL)
        apply_job_warn(task->job, member_text(body, "warning"));
    end_step(task, error, member_text(body, "detail"));
}

/* An exchange can delete itself with its last binding, a queue when it is unused, and another run of the
 * document can have deleted anything. */
static void on_deleted(struct apply_task *task, int error, json_t *body)
{
    bool is_gone = error == ERR_UNKNOWN_EXCHANGE || error == ERR_UNKNOWN_QUEUE ||
                   error == ERR_UNKNOWN_TOPIC || error == ERR_UNKNOWN_VHOST ||
                   error == ERR_UNKNOWN_SCHEMA_SUBJECT || error == ERR_UNKNOWN_SCHEMA ||
                   error == ERR_NOT_FOUND;
    on_step_done(task, is_gone ? 0 : error, body);
}

/* ---- creating and changing ----
 *
 * Another run of the document may create a definition after this one has planned. The other operations accept
 * an equivalent definition, but those for topics and users reject every existing one. Their steps then
 * compare it themselves. */

static void end_as_conflict(struct apply_task *task, int error)
{
    end_step(task, error,
             "another client has just created it with other values; repeat the call to change it");
}

static void on_created(struct apply_task *task, int error, json_t *body)
{
    if (error != ERR_TOPIC_EXISTS || step_of(task)->definition->kind != KIND_TOPIC)
        on_step_done(task, error, body);
    else if (apply_has_topic(task->job, step_of(task)->definition))
        end_step(task, 0, "");
    else
        end_as_conflict(task, error);
}

static json_t *queue_arguments(const struct definition *d)
{
    return json_pack("{ss ss}", "queue", d->name, "vhost", d->vhost);
}

/* The file's own values must prevail over what its changes imply, so the node has to receive them. */
static void add_explicit_settings(json_t *settings, const struct step *step)
{
    const struct definition *d = step->definition;
    uint64_t lifted = 0;
    for (size_t i = 0; i < step->change_count; i++)
        lifted |= queue_setting_lifts(step->changes[i].name, step->changes[i].new_value);
    for (size_t i = 0; lifted != 0 && i < d->property_count; i++) {
        const struct property *p = &d->properties[i];
        if ((lifted & ~d->inherited_settings & queue_setting_bit(p->name)) != 0)
            json_object_set_new(settings, p->name, json_string(p->value));
    }
}

/* Adds the changes of a topic or a queue. Returns false if there are none, other than of the replicas. */
static bool add_changes(json_t *arguments, const struct step *step)
{
    bool is_topic = step->definition->kind == KIND_TOPIC;
    json_t *settings = json_object();
    for (const struct property_change *c = step->changes; c != NULL && c < step->changes + step->change_count;
         c++) {
        bool is_replicas = strcmp(c->name, "replicas") == 0;
        if ((is_replicas && step->action == STEP_CHANGE) || managed_is_property(c->name))
            continue;
        if (is_topic && (is_replicas || strcmp(c->name, "partitions") == 0))
            row_set_integer(arguments, c->name, definition_number(step->definition, c->name));
        else
            json_object_set_new(settings, c->name,
                                c->new_value != NULL ? json_string(c->new_value) : json_null());
    }
    if (!is_topic) {
        add_explicit_settings(settings, step);
        json_object_set_new(arguments, "literal",
                            json_boolean(step->action == STEP_CREATE ||
                                         definition_get(step->definition, PROPERTY_MANAGER) == NULL));
    }
    bool has_settings = json_object_size(settings) > 0;
    if (has_settings)
        json_object_set(arguments, "settings", settings);
    json_decref(settings);
    managed_add_arguments(arguments, step);
    return has_settings || json_object_get(arguments, "partitions") != NULL;
}

/* This starts the moves, which the cluster completes in the background. */
static void on_altered(struct apply_task *task, int error, json_t *body)
{
    const struct definition *d = step_of(task)->definition;
    if (json_object_get(body, "on_failure") != NULL)
        step_of(task)->on_failure =
            definitions_format(&task->job->current, "%s", member_text(body, "on_failure"));
    if (error != 0 || !apply_step_changes(step_of(task), "replicas")) {
        on_step_done(task, error, body);
        return;
    }
    json_t *arguments = d->kind == KIND_QUEUE ? queue_arguments(d) : json_pack("{ss}", "topic", d->name);
    uint32_t replicas = definition_number(d, "replicas");
    /* The result is that of a creation from the same document (decision 19). */
    row_set_integer(arguments, "replicas", replicas == 2 && task->job->node_count >= 3 ? 3 : replicas);
    apply_task_call(task, "setReplicationFactor", arguments, on_step_done);
}

/* The settings change first, because a lower min.insync.replicas may allow the number of replicas. */
static void store_topic_or_queue(struct apply_task *task, const struct definition *d)
{
    bool is_new = step_of(task)->action == STEP_CREATE, is_queue = d->kind == KIND_QUEUE;
    json_t *arguments = is_queue ? queue_arguments(d) : json_pack("{ss}", is_new ? "name" : "topic", d->name);
    bool has_changes = d->amqp.json == NULL && add_changes(arguments, step_of(task));
    if (d->amqp.json != NULL)
        json_object_set_new(arguments, "amqp", json_string(d->amqp.json));
    if (is_new) {
        apply_task_call(task, is_queue ? "putQueue" : "createTopic", arguments, on_created);
    } else if (has_changes) {
        apply_task_call(task, is_queue ? "alterQueue" : "alterTopic", arguments, on_altered);
    } else {
        json_decref(arguments);
        on_altered(task, 0, NULL);
    }
}

static bool is_true(const struct definition *d, const char *name)
{
    const char *value = definition_get(d, name);
    return value != NULL && strcmp(value, "true") == 0;
}

static void store_exchange(struct apply_task *task, const struct definition *d)
{
    const char *type = definition_get(d, "type"), *alternate = definition_get(d, "alternate");
    if (d->amqp.json != NULL) {
        apply_task_call(task, "putExchange",
                        json_pack("{ss ss ss ss}", "exchange", d->name, "vhost", d->vhost, "type", type,
                                  "amqp", d->amqp.json),
                        on_step_done);
        return;
    }
    const struct step *step = step_of(task);
    json_t *settings = json_object();
    for (const struct property_change *c = step->changes; c != NULL && c < step->changes + step->change_count;
         c++)
        if (exchange_setting_exists(c->name))
            json_object_set_new(settings, c->name,
                                c->new_value != NULL ? json_string(c->new_value) : json_null());
    json_t *arguments =
        json_pack("{so ss ss ss ss* sb sb ss* ss*}", "settings", settings, "exchange", d->name, "vhost",
                  d->vhost, "type", type != NULL ? type : "direct", "alternate",
                  alternate != NULL && alternate[0] != 0 ? alternate : NULL, "internal",
                  is_true(d, "internal"), "auto_delete", is_true(d, "auto-delete"), "hash_header",
                  definition_get(d, "hash-header"), "hash_property", definition_get(d, "hash-property"));
    json_object_set_new(arguments, "delayed", json_boolean(is_true(d, "delayed")));
    managed_add_arguments(arguments, step);
    apply_task_call(task, "putExchange", arguments, on_step_done);
}

static void change_binding(struct apply_task *task, const struct definition *d)
{
    json_t *conditions = json_object();
    for (size_t i = 0; i < d->property_count; i++) {
        const struct property *p = &d->properties[i];
        json_object_set_new(conditions, p->name, p->value != NULL ? json_string(p->value) : json_null());
    }
    apply_task_call(task, step_of(task)->action == STEP_DELETE ? "unbind" : "bind",
                    json_pack("{ss ss ss sb ss so}", "exchange", d->name, "vhost", d->vhost, "destination",
                              d->destination.name, "to_exchange", d->destination.kind == KIND_EXCHANGE,
                              "routing_key", d->destination.routing_key, "arguments", conditions),
                    step_of(task)->action == STEP_DELETE ? on_deleted : on_step_done);
}

static void change_policy(struct apply_task *task, const struct definition *d)
{
    bool deletes = step_of(task)->action == STEP_DELETE;
    apply_task_call(task, deletes ? "deletePolicy" : "putPolicy", policy_definition_arguments(d, !deletes),
                    deletes ? on_deleted : on_step_done);
}

static void store_vhost(struct apply_task *task, const struct definition *d)
{
    apply_task_call(task, "putVhost",
                    json_pack("{ss ss* ss* ss*}", "vhost", d->name, "default_queue_type",
                              definition_get(d, "default-queue-type"), "description",
                              definition_get(d, "description"), "tags", definition_get(d, "tags")),
                    on_step_done);
}

static void on_level_set(struct apply_task *task, int error, json_t *body)
{
    const struct definition *d = step_of(task)->definition;
    if (error == 0 && d->schema.is_planned)
        apply_task_call(task, "registerSchema", apply_schema_arguments(d), on_step_done);
    else
        on_step_done(task, error, body);
}

/* The level changes first, because it decides whether the new version is accepted. */
static void store_schema(struct apply_task *task, const struct definition *d)
{
    const char *level = definition_get(d, "compatibility");
    if (apply_step_changes(step_of(task), "compatibility"))
        apply_task_call(
            task, "alterSchemaSettings",
            json_pack("{ss ss}", "subject", d->name, "compatibility", level != NULL ? level : "default"),
            on_level_set);
    else
        on_level_set(task, 0, NULL);
}

/* Returns new arguments with the user's name under `member`, and its password or hash. */
static json_t *password_arguments(const struct definition *d, const char *member)
{
    const char *hash = definition_get(d, "password-hash");
    return json_pack("{ss ss* ss*}", member, d->name, "password", definition_get(d, "password"),
                     "password_hash",
                     hash != NULL && strcmp(hash, PASSWORD_HASH_UNKNOWN) == 0 ? "none" : hash);
}

/* Returns the new arguments of a user's next change and stores its operation, or returns NULL. An existing
 * user's password comes after the permissions, because it may end the session. */
static json_t *next_user_change(struct apply_task *task, const char **operation)
{
    const struct step *step = step_of(task);
    const struct definition *d = step->definition;
    while ((size_t)task->position < step->change_count) {
        const struct property_change *c = &step->changes[task->position++];
        if (!permission_is_name(c->name))
            continue;
        json_t *arguments = json_loads(c->new_value, 0, NULL);
        json_object_set_new(arguments, "user", json_string(d->name));
        *operation = "setPermission";
        return arguments;
    }
    if ((size_t)task->position++ > step->change_count || step->action != STEP_CHANGE ||
        !(apply_step_changes(step, "password") || apply_step_changes(step, "password-hash")))
        return NULL;
    const struct definition *old = definitions_find(&task->job->current, d);
    json_t *arguments = password_arguments(d, "user");
    /* A new password must not be easier to crack than the one that it replaces. */
    if (old != NULL && old->iterations > SCRAM_ITERATIONS_MIN && definition_get(d, "password") != NULL)
        row_set_integer(arguments, "iterations", old->iterations);
    *operation = "setPassword";
    return arguments;
}

static void continue_user(struct apply_task *task, int error, json_t *body)
{
    const struct definition *d = step_of(task)->definition;
    const char *operation;
    const json_t *difference;
    /* The translation of RabbitMQ's format has reported them already. */
    for (size_t i = 0; task->job->wanted.findings == NULL &&
                       (difference = json_array_get(json_object_get(body, "differences"), i)) != NULL;
         i++)
        apply_job_warn(task->job, definitions_format(&task->job->current, "user \"%s\": %s", d->name,
                                                     json_string_value(difference)));
    json_t *arguments = error == 0 ? next_user_change(task, &operation) : NULL;
    if (arguments != NULL)
        apply_task_call(task, operation, arguments, continue_user);
    else
        on_step_done(task, error, body);
}

static void on_password_compared(struct apply_task *task, int error, bool matches)
{
    if (error != 0)
        end_step(task, error, error_text(error));
    else if (matches)
        continue_user(task, 0, NULL);
    else
        end_as_conflict(task, ERR_EXISTS);
}

static void on_caught_up_with_user(struct admin_req *req, int status)
{
    struct apply_task *task = req->data;
    if (status != 0)
        end_step(task, status, req->error->message);
    else
        apply_compare_password(task, step_of(task)->definition, on_password_compared);
}

static void on_user_created(struct apply_task *task, int error, json_t *body)
{
    if (error == ERR_EXISTS)
        admin_catch_up(task->job->session, &task->admin, on_caught_up_with_user);
    else
        continue_user(task, error, body);
}

/* Makes a dry run of each change before the first real one, so that a rejection leaves the user as it was. */
static void check_user(struct apply_task *task, int error, json_t *body)
{
    const struct step *step = step_of(task);
    const char *operation;
    if (error != 0 && error != ERR_NOT_FOUND) {
        on_step_done(task, error, body);
        return;
    }
    json_t *arguments = next_user_change(task, &operation);
    if (arguments != NULL) {
        json_object_set_new(arguments, "dry_run", json_true());
        apply_task_call(task, operation, arguments, check_user);
        return;
    }
    task->position = 0;
    if (step->action == STEP_CREATE)
        apply_task_call(task, "createUser", password_arguments(step->definition, "name"), on_user_created);
    else
        continue_user(task, 0, NULL);
}

static void store_user(struct apply_task *task, const struct definition *d)
{
    (void)d;
    check_user(task, 0, NULL);
}

static void on_rules_created(struct apply_task *task, int error, json_t *body)
{
    for (size_t i = task->index; error == 0 && i < (size_t)task->position; i++)
        task->job->plan.steps[i].has_run = task->job->plan.steps[i].action == STEP_CREATE;
    on_step_done(task, error, body);
}

/* Creates as many of the following new ACLs as one call takes. A call is atomic, so with up to RULES_PER_CALL
 * new rules, none takes effect without the others. */
static void store_rules(struct apply_task *task, const struct definition *first)
{
    struct apply_job *job = task->job;
    json_t *rules = json_pack("[o]", acl_to_json(&first->rule));
    for (; job->next < job->plan.count && json_array_size(rules) < RULES_PER_CALL; job->next++) {
        const struct step *step = &job->plan.steps[job->next];
        if (step->action == STEP_CREATE && step->definition->kind == KIND_ACL)
            json_array_append_new(rules, acl_to_json(&step->definition->rule));
        else if (step->action != STEP_UNCHANGED)
            break;
    }
    task->position = (int64_t)job->next;
    apply_task_call(task, "createAcls", json_pack("{so}", "rules", rules), on_rules_created);
}

/* ---- deleting. The cluster may have changed since the plan, so each deletion has a condition. ---- */

/* The registry rejects this while another schema refers to the subject. */
static void delete_schema(struct apply_task *task, const struct definition *d)
{
    apply_task_call(task, "deleteSchema", json_pack("{ss}", "subject", d->name), on_deleted);
}

static void delete_topic(struct apply_task *task, const struct definition *d)
{
    apply_task_call(
        task, "deleteTopic",
        json_pack("{ss sb sb}", "topic", d->name, "if_unused", true, "if_empty", !task->job->deletes_data),
        on_deleted);
}

/* The controller rejects this unless the virtual host is empty. */
static void delete_vhost(struct apply_task *task, const struct definition *d)
{
    apply_task_call(task, "deleteVhost", json_pack("{ss}", "vhost", d->name), on_deleted);
}

static void delete_exchange(struct apply_task *task, const struct definition *d)
{
    apply_task_call(task, "deleteExchange",
                    json_pack("{ss ss sb}", "exchange", d->name, "vhost", d->vhost, "if_unused", true),
                    on_deleted);
}

static void delete_queue(struct apply_task *task, const struct definition *d)
{
    bool is_careful = !task->job->deletes_data;
    apply_task_call(task, "deleteQueue",
                    json_pack("{ss ss sb sb}", "queue", d->name, "vhost", d->vhost, "if_unused",
                              is_careful && !is_true(d, "stream"), "if_empty", is_careful),
                    on_deleted);
}

static void delete_user(struct apply_task *task, const struct definition *d)
{
    apply_task_call(task, "deleteUser", json_pack("{ss}", "user", d->name), on_deleted);
}

static void delete_permission(struct apply_task *task, const struct definition *d)
{
    apply_task_call(task, "deletePermission",
                    json_pack("{ss ss* ss*}", "user", definition_get(d, "user"), "vhost",
                              definition_get(d, "vhost"), "exchange", definition_get(d, "exchange")),
                    on_deleted);
}

static void delete_rule(struct apply_task *task, const struct definition *d)
{
    apply_task_call(task, "deleteAcls", acl_to_json(&d->rule), on_deleted);
}

/* ---- the stage ---- */

static const struct {
    void (*store)(struct apply_task *task, const struct definition *d);
    void (*remove)(struct apply_task *task, const struct definition *d);
    size_t window; /* The controller takes queues, exchanges and bindings in batches. */
} kinds[] = {
    [KIND_SCHEMA] = {store_schema, delete_schema, 1},
    [KIND_TOPIC] = {store_topic_or_queue, delete_topic, 16},
    [KIND_VHOST] = {store_vhost, delete_vhost, 1},
    [KIND_EXCHANGE] = {store_exchange, delete_exchange, 256},
    [KIND_QUEUE] = {store_topic_or_queue, delete_queue, 256},
    [KIND_BINDING] = {change_binding, change_binding, 256},
    [KIND_POLICY] = {change_policy, change_policy, 1},
    [KIND_OPERATOR_POLICY] = {change_policy, change_policy, 1},
    [KIND_USER] = {store_user, delete_user, 1},
    [KIND_ACL] = {store_rules, delete_rule, 1},
    [KIND_PERMISSION] = {NULL, delete_permission, 1},
};

static size_t execution_window(const struct apply_job *job, size_t index)
{
    const struct step *step = &job->plan.steps[index], *last = job->last_started;
    bool is_paused = job->pause_ms != 0 && env_now_ms(job->env) >= job->pause_ms;
    if (!apply_step_is_due(step) || job->has_failed_step || is_paused)
        return 0;
    bool is_alike = last != NULL && last->definition->kind == step->definition->kind &&
                    (last->action == STEP_DELETE) == (step->action == STEP_DELETE);
    return is_alike ? kinds[step->definition->kind].window : 1;
}

static void execute_step(struct apply_task *task)
{
    struct apply_job *job = task->job;
    const struct step *step = step_of(task);
    int64_t duration_ms = api_integer(job->call, "pause_after_ms", 0);
    uint64_t now_ms = env_now_ms(job->env), planning_ms = now_ms - job->started_ms;
    /* The next call plans again, which must not take most of the time. */
    if (job->last_started == NULL && duration_ms > 0)
        job->pause_ms = now_ms + ((uint64_t)duration_ms > planning_ms ? (uint64_t)duration_ms : planning_ms);
    job->last_started = step;
    if (step->action == STEP_DELETE)
        kinds[step->definition->kind].remove(task, step->definition);
    else
        kinds[step->definition->kind].store(task, step->definition);
}

const struct apply_stage stage_execute = {
    .count = count_steps, .window = execution_window, .start = execute_step};
