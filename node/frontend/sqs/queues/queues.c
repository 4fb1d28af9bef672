/* The actions that create, read, change and delete one queue. */
#include "node/frontend/sqs/queues/queues.h"
#include "node/frontend/sqs/call/permissions.h"
#include "node/frontend/sqs/queues/attributes.h"
#include "node/frontend/sqs/queues/translation.h"
#include "node/service/queue_protection.h"
#include "node/service/queues/inspect/inspect.h"
#include "proto/error.h"
#include <stdlib.h>
#include <string.h>

enum { NAME_LENGTH_MAX = 80 };

struct state {
    struct definition_req definition;
    struct inspect_req inspection;
    struct sqs_settings settings;
    struct sqs_error error;
};

static struct state *begin(struct sqs_call *call)
{
    struct state *s = call->state;
    s->definition.data = s->inspection.data = call;
    s->inspection.timeout_ms = SQS_LEADER_TIMEOUT_MS;
    return s;
}

/* Ends the call with `output`, or with the state's error if that is NULL. */
static void end(struct sqs_call *call, json_t *output)
{
    struct state *s = call->state;
    sqs_settings_close(&s->settings);
    if (output != NULL)
        sqs_respond(call, output);
    else
        sqs_fail(call, &s->error);
}

static void end_with_status(struct sqs_call *call, int status, const char *message)
{
    struct state *s = call->state;
    if (status != 0)
        sqs_error_from_status(&s->error, status, message);
    end(call, status == 0 ? json_object() : NULL);
}

/* Takes over `map`. SQS omits a map that is empty. */
static void end_with_map(struct sqs_call *call, const char *name, json_t *map)
{
    json_t *output = json_pack("{s:O*}", name, json_object_size(map) > 0 ? map : NULL);
    json_decref(map);
    end(call, output);
}

/* Returns the queue of QueueUrl. If it has been deleted, ends the call and returns NULL. */
static const struct queue_meta *queue_or_end(struct sqs_call *call)
{
    const struct queue_meta *q = view_queue(call->session, call->queue_id);
    if (q == NULL)
        end_with_status(call, ERR_UNKNOWN_QUEUE, NULL);
    return q;
}

static void on_changed(struct definition_req *req, int status)
{
    end_with_status(req->data, status, req->error->message);
}

/* ---- the life cycle ---- */

static void on_found(struct definition_req *req, int status)
{
    if (status == 0)
        end(req->data, json_pack("{s:o}", "QueueUrl", sqs_queue_url(req->data, req->name)));
    else
        end_with_status(req->data, status, req->error->message);
}

static bool check_new_name(const char *name, json_t *attributes, struct sqs_error *error)
{
    const char *fifo = json_string_value(json_object_get(attributes, "FifoQueue"));
    bool is_fifo = fifo != NULL && strcasecmp(fifo, "true") == 0;
    size_t stem = strspn(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_");
    if (stem > 0 && strlen(name) <= NAME_LENGTH_MAX && strcmp(name + stem, is_fifo ? ".fifo" : "") == 0)
        return true;
    return sqs_error_set(
        error, "InvalidParameterValue",
        is_fifo ? "The name of a FIFO queue can only include alphanumeric characters, hyphens, or "
                  "underscores, must end with .fifo suffix and be 1 to 80 in length."
                : "Can only include alphanumeric characters, hyphens, or underscores. 1 to 80 in length");
}

/* An existing queue must match only the attributes that the request names. */
static void create_queue(struct sqs_call *call)
{
    struct state *s = begin(call);
    const char *name = json_string_value(json_object_get(call->input, "QueueName"));
    json_t *attributes = json_object_get(call->input, "Attributes");
    bool is_valid =
        check_new_name(name, attributes, &s->error) &&
        sqs_settings_add_attributes(&s->settings, call->session, name, NULL, attributes, &s->error);
    if (!is_valid ||
        !sqs_settings_add_tags(&s->settings, name, NULL, json_object_get(call->input, "tags"), &s->error)) {
        end(call, NULL);
        return;
    }
    sqs_settings_add_defaults(&s->settings, call->session, name);
    const struct queue_declaration declaration = {
        VHOST_DEFAULT,
        name,
        s->settings.items,
        s->settings.count,
        .compared_count = s->settings.compared_count,
        .management = {SQS_MANAGER, sqs_name_is_fifo(name) ? RULE_REAPPLIES_DELAY : 0, s->settings.attributes,
                       s->settings.attribute_count},
        .compared_attribute_count = s->settings.compared_attribute_count};
    queue_declare(call->session, &s->definition, &declaration, on_found);
}

static void get_queue_url(struct sqs_call *call)
{
    queue_find(call->session, &begin(call)->definition, VHOST_DEFAULT,
               json_string_value(json_object_get(call->input, "QueueName")), ACL_DESCRIBE, on_found);
}

static void delete_queue(struct sqs_call *call)
{
    queue_delete(call->session, &begin(call)->definition, VHOST_DEFAULT, call->queue_name, on_changed);
}

static void cancel_inspection(struct sqs_call *call)
{
    async_cancel(&((struct state *)call->state)->inspection.async);
}

static void on_purged(struct inspect_req *req, int status)
{
    end_with_status(req->data, status, req->error->message);
}

static void purge_queue(struct sqs_call *call)
{
    call->cancel = cancel_inspection;
    queue_purge_with_leases(call->session, &begin(call)->inspection, call->queue_id, on_purged);
}

/* ---- attributes and tags ---- */

static void on_described(struct inspect_req *req, int status)
{
    struct sqs_call *call = req->data;
    const struct queue_meta *q;
    if (status != 0)
        end_with_status(call, status, req->error->message);
    else if ((q = queue_or_end(call)) != NULL)
        end_with_map(
            call, "Attributes",
            sqs_queue_attributes(call, q, &req->stats, json_object_get(call->input, "AttributeNames")));
}

static void get_queue_attributes(struct sqs_call *call)
{
    struct state *s = begin(call);
    bool needs_stats;
    call->cancel = cancel_inspection;
    if (!sqs_check_attribute_names(json_object_get(call->input, "AttributeNames"), &needs_stats, &s->error))
        end(call, NULL);
    else if (needs_stats)
        queue_describe(call->session, &s->inspection, call->queue_id, false, on_described);
    else
        on_described(&s->inspection, 0);
}

static void alter_if_valid(struct sqs_call *call, bool is_valid)
{
    struct state *s = call->state;
    if (is_valid)
        queue_alter_managed(
            call->session, &s->definition, VHOST_DEFAULT, call->queue_name, s->settings.items,
            s->settings.count,
            &(struct management){NULL, 0, s->settings.attributes, s->settings.attribute_count}, on_changed);
    else
        end(call, NULL);
}

static void set_queue_attributes(struct sqs_call *call)
{
    struct state *s = begin(call);
    json_t *attributes = json_object_get(call->input, "Attributes");
    const struct queue_meta *q = queue_or_end(call);
    if (q != NULL)
        alter_if_valid(call, sqs_settings_add_attributes(&s->settings, call->session, q->name, q, attributes,
                                                         &s->error));
}

static void tag_queue(struct sqs_call *call)
{
    struct state *s = begin(call);
    json_t *tags = json_object_get(call->input, "Tags");
    const struct queue_meta *q;
    if (json_object_size(tags) == 0) {
        sqs_error_set(&s->error, "MissingParameter", "The request must contain the parameter Tags.");
        end(call, NULL);
    } else if ((q = queue_or_end(call)) != NULL) {
        alter_if_valid(call, sqs_settings_add_tags(&s->settings, q->name, q, tags, &s->error));
    }
}

static void untag_queue(struct sqs_call *call)
{
    struct state *s = begin(call);
    alter_if_valid(
        call, sqs_settings_remove_tags(&s->settings, json_object_get(call->input, "TagKeys"), &s->error));
}

static void list_queue_tags(struct sqs_call *call)
{
    const struct queue_meta *q = queue_or_end(call);
    if (q != NULL)
        end_with_map(call, "Tags", sqs_queue_tags(q));
}

/* ---- permissions, which are statements of the policy ---- */

enum { PERMISSION_ITEMS_MAX = 7 };

/* Frees `text`. If that is NULL, the call fails with `error`. */
static void change_policy(struct sqs_call *call, char *text, const struct error *error)
{
    struct state *s = call->state;
    if (text != NULL)
        sqs_settings_add_policy(&s->settings, text);
    else
        sqs_error_set(&s->error, "InvalidParameterValue", "%s", error_describe(error));
    free(text);
    alter_if_valid(call, s->settings.count > 0);
}

static bool read_list(struct sqs_call *call, const char *name, const char *texts[PERMISSION_ITEMS_MAX + 1])
{
    struct sqs_error *error = &((struct state *)call->state)->error;
    json_t *list = json_object_get(call->input, name);
    if (json_array_size(list) > PERMISSION_ITEMS_MAX)
        return sqs_error_set(error, "OverLimit", "%zu %s were found, maximum allowed is %d.",
                             json_array_size(list), name, PERMISSION_ITEMS_MAX);
    for (size_t i = 0; i < json_array_size(list); i++)
        if ((texts[i] = json_string_value(json_array_get(list, i))) == NULL)
            return sqs_error_set(error, "InvalidParameterValue", "%s must be a list of strings.", name);
    return true;
}

static void add_permission(struct sqs_call *call)
{
    struct error error;
    begin(call);
    const char *accounts[PERMISSION_ITEMS_MAX + 1] = {NULL}, *actions[PERMISSION_ITEMS_MAX + 1] = {NULL};
    const struct queue_meta *q;
    if (!read_list(call, "AWSAccountIds", accounts) || !read_list(call, "Actions", actions)) {
        end(call, NULL);
    } else if ((q = queue_or_end(call)) != NULL) {
        const struct access_policy policy = queue_access_policy(q);
        json_t *arn = sqs_queue_arn(call, q->name);
        char *text = access_policy_add_permission(&policy, json_string_value(arn),
                                                  json_string_value(json_object_get(call->input, "Label")),
                                                  accounts, actions, &error);
        json_decref(arn);
        change_policy(call, text, &error);
    }
}

static void remove_permission(struct sqs_call *call)
{
    struct error error;
    begin(call);
    const struct queue_meta *q = queue_or_end(call);
    if (q == NULL)
        return;
    const struct access_policy policy = queue_access_policy(q);
    char *text = access_policy_remove_permission(
        &policy, json_string_value(json_object_get(call->input, "Label")), &error);
    change_policy(call, text, &error);
}

/* ---- the actions ---- */

static const struct sqs_parameter create_parameters[] = {
    {"QueueName", JSON_STRING, true}, {"Attributes", JSON_OBJECT, false}, {"tags", JSON_OBJECT, false}, {0}};
static const struct sqs_parameter name_parameters[] = {
    {"QueueName", JSON_STRING, true}, {"QueueOwnerAWSAccountId", JSON_STRING, false}, {0}};
static const struct sqs_parameter url_parameters[] = {{"QueueUrl", JSON_STRING, true}, {0}};
static const struct sqs_parameter get_parameters[] = {
    {"QueueUrl", JSON_STRING, true}, {"AttributeNames", JSON_ARRAY, false}, {0}};
static const struct sqs_parameter set_parameters[] = {
    {"QueueUrl", JSON_STRING, true}, {"Attributes", JSON_OBJECT, true}, {0}};
static const struct sqs_parameter tag_parameters[] = {
    {"QueueUrl", JSON_STRING, true}, {"Tags", JSON_OBJECT, true}, {0}};
static const struct sqs_parameter untag_parameters[] = {
    {"QueueUrl", JSON_STRING, true}, {"TagKeys", JSON_ARRAY, true}, {0}};
static const struct sqs_parameter grant_parameters[] = {{"QueueUrl", JSON_STRING, true},
                                                        {"Label", JSON_STRING, true},
                                                        {"AWSAccountIds", JSON_ARRAY, true},
                                                        {"Actions", JSON_ARRAY, true},
                                                        {0}};
static const struct sqs_parameter label_parameters[] = {
    {"QueueUrl", JSON_STRING, true}, {"Label", JSON_STRING, true}, {0}};

const struct sqs_action sqs_create_queue = {"CreateQueue", create_parameters, 0, sizeof(struct state),
                                            .run = create_queue};
const struct sqs_action sqs_get_queue_url = {"GetQueueUrl", name_parameters, 0, sizeof(struct state),
                                             .run = get_queue_url};
const struct sqs_action sqs_delete_queue = {"DeleteQueue", url_parameters, ACL_DELETE, sizeof(struct state),
                                            .run = delete_queue};
const struct sqs_action sqs_purge_queue = {"PurgeQueue", url_parameters, ACL_DELETE, sizeof(struct state),
                                           .run = purge_queue};
const struct sqs_action sqs_get_queue_attributes = {"GetQueueAttributes", get_parameters, ACL_DESCRIBE,
                                                    sizeof(struct state), .run = get_queue_attributes};
const struct sqs_action sqs_set_queue_attributes = {"SetQueueAttributes", set_parameters, ACL_ALTER,
                                                    sizeof(struct state), .run = set_queue_attributes};
const struct sqs_action sqs_tag_queue = {"TagQueue", tag_parameters, ACL_ALTER, sizeof(struct state),
                                         .run = tag_queue};
const struct sqs_action sqs_untag_queue = {"UntagQueue", untag_parameters, ACL_ALTER, sizeof(struct state),
                                           .run = untag_queue};
const struct sqs_action sqs_list_queue_tags = {"ListQueueTags", url_parameters, ACL_DESCRIBE,
                                               sizeof(struct state), .run = list_queue_tags};
const struct sqs_action sqs_add_permission = {"AddPermission", grant_parameters, ACL_ALTER,
                                              sizeof(struct state), .run = add_permission};
const struct sqs_action sqs_remove_permission = {"RemovePermission", label_parameters, ACL_ALTER,
                                                 sizeof(struct state), .run = remove_permission};
