/* The actions on one topic. Its policies are settings of its exchange, and its other attributes and its tags
 * are attributes of that. */
#include "node/frontend/sqs/call/names.h"
#include "node/frontend/sqs/call/permissions.h"
#include "node/frontend/sqs/queues/attributes.h"
#include "node/frontend/sqs/sns/sns.h"
#include "node/service/queues/definitions/delivery_policy.h"
#include "proto/error.h"
#include <stdlib.h>
#include <string.h>

#define TAG_PREFIX SNS_ATTRIBUTE("tag.")

enum { TAGS_MAX = 50, TAG_KEY_MAX = 128, TAG_VALUE_MAX = 256, LIST_MAX = 64 };

struct state {
    struct sns_state base;
    struct queue_setting settings[2], attributes[2 * ATTRIBUTES_MAX];
    size_t setting_count, count, first_tag; /* The last two refer to `attributes`. */
};

/* ---- attributes ---- */

struct attribute {
    const char *name;
    const char *fallback;   /* The value if none is stored, or NULL. */
    const char *choices[3]; /* Any text is allowed if there are none. */
    bool is_for_fifo;
    const char *setting; /* The exchange's setting that holds it, or NULL. */
    const char *
        rejection; /* If not NULL, only the choices and an empty value are accepted, and nothing is stored. */
};

#define NO_FEEDBACK "there is no CloudWatch; use the metrics and the log of the nodes"
#define FEEDBACK(protocol)                                                                                   \
    {protocol "SuccessFeedbackRoleArn", .rejection = NO_FEEDBACK},                                           \
        {protocol "FailureFeedbackRoleArn", .rejection = NO_FEEDBACK},                                       \
    {                                                                                                        \
        protocol "SuccessFeedbackSampleRate", .choices = {"0"}, .rejection = NO_FEEDBACK                     \
    }

static const struct attribute attributes[] = {
    {"DisplayName", .fallback = ""},
    {"Policy", .setting = SETTING_ACCESS_POLICY},
    {"DeliveryPolicy", .setting = SETTING_DELIVERY_POLICY},
    {"ContentBasedDeduplication", "false", {"false", "true"}, .is_for_fifo = true},
    {"FifoThroughputScope", "Topic", {"Topic", "MessageGroup"}, .is_for_fifo = true},
    {"TracingConfig", .choices = {"PassThrough"},
     .rejection = "there is no X-Ray, but trace headers pass through"},
    {"SignatureVersion",
     .rejection = "messages have no signature, because only Amazon can make one that verifiers accept"},
    {"KmsMasterKeyId", .rejection = "there is no KMS; encrypt the disks of the nodes"},
    {"ArchivePolicy", .choices = {"{}"}, .rejection = "a topic keeps no messages; subscribe a stream to it"},
    FEEDBACK("HTTP"),
    FEEDBACK("SQS"),
    FEEDBACK("Lambda"),
    FEEDBACK("Firehose"),
    FEEDBACK("Application"),
    {0},
};

static const char *stored_name(struct sqs_call *call, const struct attribute *a)
{
    return sns_keep(call, json_sprintf(SNS_ATTRIBUTE("%s"), a->name));
}

static bool store(struct state *s, const char *name, const char *value)
{
    if (s->count == sizeof s->attributes / sizeof s->attributes[0])
        return sns_invalid(&s->base.error, "The request has too many attributes and tags.");
    s->attributes[s->count++] = (struct queue_setting){name, value};
    return true;
}

static bool add_attribute(struct sqs_call *call, const char *name, const char *value)
{
    struct state *s = call->state;
    const struct attribute *a = attributes;
    while (a->name != NULL && strcmp(a->name, name) != 0)
        a++;
    if (a->name == NULL || value == NULL)
        return sns_invalid(&s->base.error, "AttributeName Reason: %.128s cannot be set", name);
    const char *const *choice = a->choices;
    while (*choice != NULL && strcasecmp(*choice, value) != 0)
        choice++;
    if (*choice != NULL)
        value = *choice;
    else if (value[0] != '\0' && a->rejection != NULL)
        return sns_invalid(&s->base.error, "Attributes Reason: %s is not supported: %s.", name, a->rejection);
    else if (value[0] != '\0' && a->choices[0] != NULL)
        return sns_invalid(&s->base.error, "Attributes Reason: %s: Invalid value [%.64s]. Must be %s or %s.",
                           name, value, a->choices[1], a->choices[0]);
    bool is_default = value[0] == '\0' || (a->fallback != NULL && strcmp(value, a->fallback) == 0);
    if (a->is_for_fifo && !is_default && !sqs_name_is_fifo(s->base.topic))
        return sns_invalid(&s->base.error, "Attributes Reason: %s can only be set for FIFO topics", name);
    if (a->setting != NULL) /* A request names an attribute only once. */
        s->settings[s->setting_count++] = (struct queue_setting){a->setting, is_default ? NULL : value};
    return a->rejection != NULL || a->setting != NULL ||
           store(s, stored_name(call, a), is_default ? NULL : value);
}

/* It grants nothing, like every policy here. Tools that manage topics expect the attribute to exist. */
static const char *policy_text(struct sqs_call *call, const struct exchange_meta *topic)
{
    const char *own = queue_setting_value(topic->set, topic->set_count, SETTING_ACCESS_POLICY);
    if (own != NULL)
        return own;
    return sns_keep(
        call,
        json_sprintf("{\"Version\":\"2008-10-17\",\"Id\":\"__default_policy_ID\",\"Statement\":[{\"Sid\":\"__"
                     "default_statement_ID\","
                     "\"Effect\":\"Allow\",\"Principal\":{\"AWS\":\"*\"},\"Action\":[\"SNS:"
                     "GetTopicAttributes\",\"SNS:SetTopicAttributes\","
                     "\"SNS:AddPermission\",\"SNS:RemovePermission\",\"SNS:DeleteTopic\",\"SNS:Subscribe\","
                     "\"SNS:ListSubscriptionsByTopic\",\"SNS:Publish\"],\"Resource\":\"%s\","
                     "\"Condition\":{\"StringEquals\":{\"AWS:SourceOwner\":\"" SQS_ACCOUNT "\"}}}]}",
                     sns_keep(call, sns_topic_arn(call, topic->name))));
}

static void count_subscription(void *counts, const struct subscription *s)
{
    ((size_t *)counts)[s->is_pending]++;
}

static void on_found_for_attributes(struct definition_req *req, int status)
{
    struct sqs_call *call = req->data;
    const struct exchange_meta *topic = sns_found_topic(req, status);
    if (topic == NULL)
        return;
    size_t counts[2] = {0};
    bool is_fifo = sqs_name_is_fifo(topic->name);
    const struct delivery_policy policy = delivery_policy_in_effect(topic, NULL);
    view_each_subscription(call->session, topic, count_subscription, counts);
    json_t *map = json_pack("{so ss so so ss so ss*}", "TopicArn", sns_topic_arn(call, topic->name), "Owner",
                            SQS_ACCOUNT, "SubscriptionsConfirmed", json_sprintf("%zu", counts[0]),
                            "SubscriptionsPending", json_sprintf("%zu", counts[1]), "SubscriptionsDeleted",
                            "0", "EffectiveDeliveryPolicy", delivery_policy_describe(&policy, true),
                            "FifoTopic", is_fifo ? "true" : NULL);
    for (const struct attribute *a = attributes; a->name != NULL && a->rejection == NULL; a++) {
        const char *value = a->setting != NULL
                                ? queue_setting_value(topic->set, topic->set_count, a->setting)
                                : management_attribute(&topic->management, stored_name(call, a));
        if ((value != NULL || a->fallback != NULL) && (is_fifo || !a->is_for_fifo))
            json_object_set_new(map, a->name, json_string(value != NULL ? value : a->fallback));
    }
    json_object_set_new(map, "Policy", json_string(policy_text(call, topic)));
    sns_end(call, json_pack("{so}", "Attributes", map));
}

static void get_attributes(struct sqs_call *call)
{
    sns_find_topic(call, "TopicArn", ACL_DESCRIBE, on_found_for_attributes);
}

static struct exchange_meta exchange_of(const struct state *s, const char *manager)
{
    return (struct exchange_meta){VHOST_DEFAULT,
                                  s->base.topic,
                                  EXCHANGE_NOTIFICATION,
                                  .set = s->settings,
                                  .set_count = s->setting_count,
                                  .management = {manager, 0, s->attributes, s->count}};
}

static void alter_if_valid(struct sqs_call *call, bool is_valid)
{
    struct state *s = call->state;
    const struct exchange_meta change = exchange_of(s, NULL);
    if (is_valid)
        exchange_alter(call->session, &s->base.definition, &change, sns_finish);
    else
        sns_end(call, NULL);
}

static void set_attributes(struct sqs_call *call)
{
    const char *value = sns_text(call, "AttributeValue");
    if (sns_read_arn(call, "TopicArn", false))
        alter_if_valid(call,
                       add_attribute(call, sns_text(call, "AttributeName"), value != NULL ? value : ""));
}

/* ---- permissions ---- */

static bool read_list(struct sqs_call *call, const char *parameter, const char *texts[LIST_MAX + 1])
{
    json_t *list = json_object_get(call->input, parameter);
    for (size_t i = 0; i < json_array_size(list); i++)
        if (i == LIST_MAX || (texts[i] = json_string_value(json_array_get(list, i))) == NULL)
            return sns_invalid(&((struct sns_state *)call->state)->error, "%s", parameter);
    return true;
}

static void on_found_for_permission(struct definition_req *req, int status)
{
    struct sqs_call *call = req->data;
    struct state *s = call->state;
    const struct exchange_meta *topic = sns_found_topic(req, status);
    const char *accounts[LIST_MAX + 1] = {0}, *actions[LIST_MAX + 1] = {0}, *label = sns_text(call, "Label");
    char *text = NULL;
    struct error error;
    if (topic == NULL)
        return;
    const struct access_policy policy = {ACCESS_POLICY_TOPIC, topic->name, policy_text(call, topic)};
    if (!read_list(call, "AWSAccountId", accounts) || !read_list(call, "ActionName", actions)) {
        sns_end(call, NULL);
        return;
    }
    bool adds = json_object_get(call->input, "ActionName") != NULL;
    text = adds ? access_policy_add_permission(&policy, sns_keep(call, sns_topic_arn(call, topic->name)),
                                               label, accounts, actions, &error)
                : access_policy_remove_permission(&policy, label, &error);
    /* Unlike SQS, SNS removes a missing label without an error. */
    bool is_valid = text != NULL ? add_attribute(call, "Policy", sns_keep(call, json_string(text)))
                                 : !adds || sns_invalid(&s->base.error, "%s", error_describe(&error));
    free(text);
    alter_if_valid(call, is_valid);
}

static void change_permission(struct sqs_call *call)
{
    sns_find_topic(call, "TopicArn", ACL_ALTER, on_found_for_permission);
}

/* ---- tags ---- */

static bool is_tag(const char *name)
{
    return strncmp(name, TAG_PREFIX, strlen(TAG_PREFIX)) == 0;
}

static size_t count_characters(const char *text)
{
    size_t count = 0;
    for (; *text != '\0'; text++)
        count += ((unsigned char)*text & 0xc0) != 0x80;
    return count;
}

/* `topic` is NULL for a new one. */
static bool add_tags(struct sqs_call *call, const struct exchange_meta *topic)
{
    static const struct sqs_parameter members[] = {
        {"Key", JSON_STRING, true}, {"Value", JSON_STRING, false}, {0}};
    struct state *s = call->state;
    json_t *tags = json_object_get(call->input, "Tags");
    size_t total = json_array_size(tags);
    for (size_t i = 0; total <= TAGS_MAX && i < json_array_size(tags); i++) {
        json_t *tag = json_array_get(tags, i);
        if (!sqs_check_parameters(tag, members, &s->base.error))
            return false;
        const char *key = json_string_value(json_object_get(tag, "Key")),
                   *value = json_string_value(json_object_get(tag, "Value"));
        const char *name = sns_keep(call, json_sprintf(TAG_PREFIX "%s", key));
        if (key[0] == '\0' || count_characters(key) > TAG_KEY_MAX ||
            (value != NULL && count_characters(value) > TAG_VALUE_MAX))
            return sns_invalid(&s->base.error,
                               "Tags Reason: A key has 1 to %d characters, and a value at most %d",
                               TAG_KEY_MAX, TAG_VALUE_MAX);
        if (queue_setting_value(s->attributes, s->count, name) != NULL)
            return sns_invalid(&s->base.error, "Duplicated keys are not allowed.");
        if (!store(s, name, value != NULL ? value : ""))
            return false;
    }
    for (size_t i = 0; topic != NULL && i < topic->management.attribute_count; i++)
        total += is_tag(topic->management.attributes[i].name) &&
                 queue_setting_value(s->attributes, s->count, topic->management.attributes[i].name) == NULL;
    return total <= TAGS_MAX ||
           sqs_error_set(&s->base.error, "TagLimitExceeded",
                         "Could not complete request: tag quota of per resource exceeded");
}

static bool remove_tags(struct sqs_call *call)
{
    const char *keys[LIST_MAX + 1] = {0};
    bool is_valid = read_list(call, "TagKeys", keys);
    for (size_t i = 0; is_valid && keys[i] != NULL; i++)
        is_valid = store(call->state, sns_keep(call, json_sprintf(TAG_PREFIX "%s", keys[i])), NULL);
    return is_valid;
}

static json_t *list_tags(const struct exchange_meta *topic)
{
    json_t *tags = json_array();
    for (size_t i = 0; i < topic->management.attribute_count; i++)
        if (is_tag(topic->management.attributes[i].name))
            json_array_append_new(tags, json_pack("{ss ss}", "Key",
                                                  topic->management.attributes[i].name + strlen(TAG_PREFIX),
                                                  "Value", topic->management.attributes[i].value));
    return json_pack("{so}", "Tags", tags);
}

/* The three actions on tags differ in their parameters. */
static void on_found_for_tags(struct definition_req *req, int status)
{
    struct sqs_call *call = req->data;
    const struct exchange_meta *topic;
    if (status == ERR_UNKNOWN_EXCHANGE) {
        sqs_error_set(&((struct sns_state *)call->state)->error, "ResourceNotFound",
                      "Resource does not exist");
        sns_end(call, NULL);
    } else if ((topic = sns_found_topic(req, status)) == NULL) {
        return;
    } else if (json_object_get(call->input, "Tags") != NULL) {
        alter_if_valid(call, add_tags(call, topic));
    } else if (json_object_get(call->input, "TagKeys") != NULL) {
        alter_if_valid(call, remove_tags(call));
    } else {
        sns_end(call, list_tags(topic));
    }
}

static void serve_tags(struct sqs_call *call)
{
    sns_find_topic(call, "ResourceArn", ACL_DESCRIBE, on_found_for_tags);
}

/* ---- the life cycle ---- */

/* An existing topic must match only the attributes and the tags that the request names. Returns NULL, or the
 * error's text. */
static const char *find_difference(const struct state *s, const struct exchange_meta *topic)
{
    const struct queue_setting *other = queue_settings_difference(
        topic->management.attributes, topic->management.attribute_count, s->attributes, s->count);
    if ((other != NULL && other < s->attributes + s->first_tag) ||
        queue_settings_difference(topic->set, topic->set_count, s->settings, s->setting_count) != NULL)
        return "Attributes Reason: Topic already exists with different attributes";
    return other != NULL ? "Tags Reason: Topic already exists with different tags" : NULL;
}

static void on_declared(struct definition_req *req, int status)
{
    struct sqs_call *call = req->data;
    struct state *s = call->state;
    if (sns_ended(req, status))
        return;
    const struct exchange_meta *topic =
        req->created ? NULL : view_notification_topic(call->session, s->base.topic);
    const char *difference = topic != NULL ? find_difference(s, topic) : NULL;
    if (difference != NULL) {
        sns_invalid(&s->base.error, "%s", difference);
        sns_end(call, NULL);
        return;
    }
    sns_end(call, json_pack("{so}", "TopicArn", sns_topic_arn(call, s->base.topic)));
}

static bool read_new_topic(struct sqs_call *call)
{
    struct state *s = call->state;
    json_t *map = json_object_get(call->input, "Attributes"), *value;
    const char *name = sns_text(call, "Name"), *fifo = json_string_value(json_object_get(map, "FifoTopic")),
               *key;
    bool is_fifo = fifo != NULL && strcasecmp(fifo, "true") == 0;
    if (!notification_topic_name_is_valid(name) || sqs_name_is_fifo(name) != is_fifo)
        return sns_invalid(
            &s->base.error,
            "Topic Name Reason: A name has 1 to %d ASCII letters, digits, underscores and hyphens, and ends "
            "with .fifo exactly if FifoTopic is true",
            QUEUE_NAME_MAX);
    if (json_string_length(json_object_get(call->input, "DataProtectionPolicy")) > 0)
        return sns_invalid(
            &s->base.error,
            "DataProtectionPolicy is not supported: messages are not inspected for personal data.");
    strcpy(s->base.topic, name);
    json_object_foreach (map, key, value)
        if (strcmp(key, "FifoTopic") != 0 && !add_attribute(call, key, json_string_value(value)))
            return false;
    s->first_tag = s->count;
    return add_tags(call, NULL);
}

static void create_topic(struct sqs_call *call)
{
    struct state *s = call->state;
    s->base.definition.data = call;
    bool is_valid = read_new_topic(call);
    const struct exchange_meta exchange = exchange_of(s, SNS_MANAGER);
    if (is_valid)
        exchange_declare(call->session, &s->base.definition, &exchange, on_declared);
    else
        sns_end(call, NULL);
}

static void on_deleted(struct definition_req *req, int status)
{
    sns_finish(req, status != ERR_UNKNOWN_EXCHANGE ? status : 0);
}

static void on_found_for_deletion(struct definition_req *req, int status)
{
    struct sqs_call *call = req->data;
    if (status != 0)
        on_deleted(req, status);
    else
        exchange_delete(call->session, req, VHOST_DEFAULT, ((struct sns_state *)call->state)->topic, false,
                        on_deleted);
}

static void delete_topic(struct sqs_call *call)
{
    sns_find_topic(call, "TopicArn", ACL_DELETE, on_found_for_deletion);
}

/* ---- the actions ---- */

static const struct sqs_parameter create_parameters[] = {{"Name", JSON_STRING, true},
                                                         {"Attributes", JSON_OBJECT, false},
                                                         {"Tags", JSON_ARRAY, false},
                                                         {"DataProtectionPolicy", JSON_STRING, false},
                                                         {0}};
static const struct sqs_parameter arn_parameters[] = {{"TopicArn", JSON_STRING, true}, {0}};
static const struct sqs_parameter set_parameters[] = {{"TopicArn", JSON_STRING, true},
                                                      {"AttributeName", JSON_STRING, true},
                                                      {"AttributeValue", JSON_STRING, false},
                                                      {0}};
static const struct sqs_parameter add_parameters[] = {{"TopicArn", JSON_STRING, true},
                                                      {"Label", JSON_STRING, true},
                                                      {"AWSAccountId", JSON_ARRAY, true},
                                                      {"ActionName", JSON_ARRAY, true},
                                                      {0}};
static const struct sqs_parameter remove_parameters[] = {
    {"TopicArn", JSON_STRING, true}, {"Label", JSON_STRING, true}, {0}};
static const struct sqs_parameter resource_parameters[] = {{"ResourceArn", JSON_STRING, true}, {0}};
static const struct sqs_parameter tag_parameters[] = {
    {"ResourceArn", JSON_STRING, true}, {"Tags", JSON_ARRAY, true}, {0}};
static const struct sqs_parameter untag_parameters[] = {
    {"ResourceArn", JSON_STRING, true}, {"TagKeys", JSON_ARRAY, true}, {0}};

#define ACTION(name, parameters, function)                                                                   \
    {                                                                                                        \
        name, parameters, 0, sizeof(struct state), .run = function                                           \
    }
const struct sqs_action sns_create_topic = ACTION("CreateTopic", create_parameters, create_topic);
const struct sqs_action sns_delete_topic = ACTION("DeleteTopic", arn_parameters, delete_topic);
const struct sqs_action sns_get_topic_attributes =
    ACTION("GetTopicAttributes", arn_parameters, get_attributes);
const struct sqs_action sns_set_topic_attributes =
    ACTION("SetTopicAttributes", set_parameters, set_attributes);
const struct sqs_action sns_add_permission = ACTION("AddPermission", add_parameters, change_permission);
const struct sqs_action sns_remove_permission =
    ACTION("RemovePermission", remove_parameters, change_permission);
const struct sqs_action sns_tag_resource = ACTION("TagResource", tag_parameters, serve_tags);
const struct sqs_action sns_untag_resource = ACTION("UntagResource", untag_parameters, serve_tags);
const struct sqs_action sns_list_tags_for_resource =
    ACTION("ListTagsForResource", resource_parameters, serve_tags);
