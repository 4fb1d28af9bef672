/* The tables of SNS, and the steps that its actions share; see sns.h. */
#include "node/frontend/sqs/sns/sns.h"
#include "node/env/env.h"
#include "node/frontend/common/error_message.h"
#include "node/frontend/sqs/call/names.h"
#include "node/frontend/sqs/call/service.h"
#include "node/frontend/sqs/messages/text.h"
#include "node/frontend/sqs/sns/documents.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

static const struct sqs_action *const actions[] = {
    &sns_create_topic,
    &sns_delete_topic,
    &sns_get_topic_attributes,
    &sns_set_topic_attributes,
    &sns_add_permission,
    &sns_remove_permission,
    &sns_tag_resource,
    &sns_untag_resource,
    &sns_list_tags_for_resource,
    &sns_list_topics,
    &sns_list_subscriptions,
    &sns_list_subscriptions_by_topic,
    &sns_subscribe,
    &sns_confirm_subscription,
    &sns_unsubscribe,
    &sns_get_subscription_attributes,
    &sns_set_subscription_attributes,
    &sns_publish,
    &sns_publish_batch,
    NULL,
};

static const struct sqs_member members[] = {
    {"Attributes", MEMBER_MAP, NULL, "key", "value"},
    {"MessageAttributes", MEMBER_MAP, NULL, "Name", "Value"},
    {"ActionName", .kind = MEMBER_LIST},
    {"AWSAccountId", .kind = MEMBER_LIST},
    {"PublishBatchRequestEntries", .kind = MEMBER_LIST},
    {"TagKeys", .kind = MEMBER_LIST},
    {"Tags", .kind = MEMBER_LIST},
    {"ReturnSubscriptionArn", .kind = MEMBER_BOOLEAN},
    {0},
};

static const struct sqs_error_kind errors[] = {
    {"AccessDenied", 403, "AuthorizationError"},
    {"InternalFailure", 500, "InternalError"},
    {"InvalidAttributeValue", 400, "InvalidParameter"},
    {"InvalidParameterValue", 400, "InvalidParameter"},
    {"MissingParameter", 400, "InvalidParameter"},
    {"NotFound", 404, "NotFound"},
    {"RequestThrottled", 429, "Throttled"},
    {"ResourceNotFound", 404, "ResourceNotFound"},
    {0},
};

const struct sqs_service sns_service = {"sns",   "2010-03-31", "http://sns.amazonaws.com/doc/2010-03-31/",
                                        actions, members,      errors};

const char *sns_text(const struct sqs_call *call, const char *parameter)
{
    return json_string_value(json_object_get(call->input, parameter));
}

const char *sns_keep(struct sqs_call *call, json_t *string)
{
    struct sns_state *s = call->state;
    if (s->kept == NULL)
        s->kept = json_array();
    json_array_append_new(s->kept, string);
    return json_string_value(string);
}

/* ---- errors ---- */

void sns_end(struct sqs_call *call, json_t *output)
{
    struct sns_state *s = call->state;
    json_decref(s->kept);
    if (output != NULL)
        sqs_respond(call, output);
    else
        sqs_fail(call, &s->error);
}

bool sns_invalid(struct sqs_error *error, const char *format, ...)
{
    struct error reason;
    va_list arguments;
    va_start(arguments, format);
    error_vset(&reason, ERR_INVALID_ARGUMENT, format, arguments);
    va_end(arguments);
    return sqs_error_set(error, "InvalidParameter", "Invalid parameter: %s", error_describe(&reason));
}

bool sns_error_from_status(struct sqs_error *error, int status, const char *message)
{
    if (status == ERR_UNKNOWN_EXCHANGE)
        return sqs_error_set(error, "NotFound", "Topic does not exist");
    if (status == ERR_NOT_FOUND || status == ERR_UNKNOWN_QUEUE)
        return sqs_error_set(error, "NotFound", "Subscription does not exist");
    if (status == ERR_DEFINITION_DIFFERS || status == ERR_INVALID_CONFIG || status == ERR_INVALID_ARGUMENT)
        return sns_invalid(error, "%s", error_message_or_text(status, message));
    return sqs_error_from_status(error, status, message);
}

bool sns_ended(struct definition_req *req, int status)
{
    if (status == 0)
        return false;
    struct sqs_call *call = req->data;
    sns_error_from_status(&((struct sns_state *)call->state)->error, status, req->error->message);
    sns_end(call, NULL);
    return true;
}

void sns_finish(struct definition_req *req, int status)
{
    if (!sns_ended(req, status))
        sns_end(req->data, json_object());
}

/* ---- ARNs ---- */

static bool parse_arn(struct sns_state *s, const char *parameter, const char *arn, bool is_subscription)
{
    enum { NAME_ELEMENT = 6 };
    size_t elements = 1;
    const char *name = "";
    for (const char *at = arn; *at != '\0'; at++)
        if (*at == ':' && ++elements == NAME_ELEMENT)
            name = at + 1;
    if (elements < NAME_ELEMENT)
        return sns_invalid(&s->error, "%s Reason: An ARN must have at least 6 elements, not %zu", parameter,
                           elements);
    size_t size = strcspn(name, ":");
    if (strncmp(arn, "arn:", 4) != 0 || size == 0 || size > QUEUE_NAME_MAX ||
        (!is_subscription && name[size] != '\0'))
        return sns_invalid(&s->error, "%s", parameter);
    if (is_subscription && (name[size] == '\0' || !sqs_is_uuid(name + size + 1, strlen(name + size + 1))))
        return sns_invalid(&s->error, "SubscriptionId");
    memcpy(s->topic, name, size);
    if (is_subscription)
        memcpy(s->id, name + size + 1, sizeof s->id);
    return true;
}

bool sns_read_arn(struct sqs_call *call, const char *parameter, bool is_subscription)
{
    struct sns_state *s = call->state;
    const char *arn = sns_text(call, parameter);
    s->definition.data = call;
    bool is_valid = arn != NULL
                        ? parse_arn(s, parameter, arn, is_subscription)
                        : sns_invalid(&s->error, "%s Reason: no value for required parameter", parameter);
    if (!is_valid)
        sns_end(call, NULL);
    return is_valid;
}

void sns_find_topic(struct sqs_call *call, const char *parameter, enum acl_operation right, definition_cb cb)
{
    struct sns_state *s = call->state;
    if (sns_read_arn(call, parameter, false))
        notification_topic_find(call->session, &s->definition, s->topic, right, cb);
}

const struct exchange_meta *sns_found_topic(struct definition_req *req, int status)
{
    const struct sqs_call *call = req->data;
    const struct exchange_meta *topic =
        status == 0 ? view_notification_topic(call->session, ((const struct sns_state *)call->state)->topic)
                    : NULL;
    return sns_ended(req, topic != NULL ? 0 : status != 0 ? status : ERR_UNKNOWN_EXCHANGE) ? NULL : topic;
}

json_t *sns_topic_arn(const struct sqs_call *call, const char *topic)
{
    char region[SQS_REGION_SIZE], arn[SNS_ARN_SIZE];
    return json_string(sns_format_arn(sqs_region(call, region), topic, NULL, arn));
}

/* The URL of an HTTP subscription is a setting of its queue, which encrypts it if it may hold a token. */
static json_t *endpoint_of(const struct sqs_call *call, const struct subscription *s)
{
    char decrypted[SECRET_TEXT_SIZE];
    const struct queue_meta *q = NULL;
    if (!s->is_http)
        return sqs_queue_arn(call, s->queue);
    (void)view_queue_by_name(call->session, s->vhost, s->queue, &q);
    const char *url = q != NULL ? view_queue_setting(call->session, q, "webhook-url", decrypted) : NULL;
    return json_string(url != NULL ? url : "");
}

json_t *sns_describe_subscription(const struct sqs_call *call, const struct subscription *s)
{
    char own[SQS_REGION_SIZE], arn[SNS_ARN_SIZE], topic[SNS_ARN_SIZE];
    const char *region =
        s->arguments[SUBSCRIPTION_REGION] != NULL ? s->arguments[SUBSCRIPTION_REGION] : sqs_region(call, own);
    return json_pack("{ss ss ss so? ss}", "SubscriptionArn", sns_format_arn(region, s->topic, s->id, arn),
                     "Owner", SQS_ACCOUNT, "Protocol", s->protocol, "Endpoint", endpoint_of(call, s),
                     "TopicArn", sns_format_arn(region, s->topic, NULL, topic));
}

void sns_new_id(const struct sqs_call *call, char id[SUBSCRIPTION_ID_SIZE])
{
    unsigned char random[SQS_UUID_BYTES];
    env_random_bytes(call->session->service->env, random, sizeof random);
    sqs_format_uuid(random, 4, id);
}
