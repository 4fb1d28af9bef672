/* The actions on one subscription. Subscribe takes these steps, of which each can be repeated:
 *
 *   find the topic -> find the subscription -> prepare the queue -> bind or renew -> ask for the confirmation
 */
#include "node/env/env.h"
#include "node/frontend/sqs/call/names.h"
#include "node/frontend/sqs/queues/attributes.h"
#include "node/frontend/sqs/sns/documents.h"
#include "node/frontend/sqs/sns/sns.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/definitions/delivery_policy.h"
#include "node/service/queues/publish/publisher.h"
#include "proto/error.h"
#include <string.h>

enum { CONFIRMATION_TIMEOUT_MS = 20 * 1000, QUEUE_SETTINGS = 8 };

struct state {
    struct sns_state base;
    char queue[QUEUE_NAME_MAX + 1];
    struct record_header arguments[SUBSCRIPTION_ARGUMENTS];
    size_t argument_count;
    struct queue_setting settings[QUEUE_SETTINGS]; /* For the queue of an HTTP subscription. */
    size_t setting_count;
    bool is_http, exists, is_pending;
    char token[SUBSCRIPTION_TOKEN_SIZE], digest[SUBSCRIPTION_TOKEN_SIZE];
    struct publisher *publisher;
};

/* ---- attributes ---- */

static void add_argument(struct state *s, enum subscription_argument argument, const char *value)
{
    const char *name = subscription_argument_name(argument);
    s->arguments[s->argument_count++] = (struct record_header){
        name, strlen(name), (const unsigned char *)value, value != NULL ? strlen(value) : 0};
}

/* Returns NULL for a value that stands for the default, which is not stored. */
static const char *stored_value(enum subscription_argument argument, const char *value)
{
    if (argument == SUBSCRIPTION_RAW && (strcasecmp(value, "true") == 0 || strcasecmp(value, "false") == 0))
        return strcasecmp(value, "true") == 0 ? "true" : NULL;
    bool is_default = argument == SUBSCRIPTION_FILTER_SCOPE
                          ? strcmp(value, "MessageAttributes") == 0
                          : argument != SUBSCRIPTION_RAW && strcmp(value, "{}") == 0;
    return is_default || value[0] == '\0' ? NULL : value;
}

static bool add_attribute(struct state *s, const char *name, const char *value)
{
    for (enum subscription_argument i = 0; value != NULL && i < SUBSCRIPTION_ATTRIBUTES; i++) {
        if (strcmp(name, subscription_argument_name(i)) == 0) {
            add_argument(s, i, stored_value(i, value));
            return true;
        }
    }
    if (strcmp(name, "ReplayPolicy") != 0 && strcmp(name, "SubscriptionRoleArn") != 0)
        return sns_invalid(&s->base.error, "AttributeName");
    return (value != NULL && value[0] == '\0') ||
           sns_invalid(&s->base.error, "Attributes Reason: %s is not supported, because %s.", name,
                       name[0] == 'R' ? "a topic keeps no messages" : "there is no Firehose");
}

static void add_setting(struct state *s, const char *name, const char *value)
{
    s->settings[s->setting_count++] = (struct queue_setting){name, value};
}

/* The queue's webhook obeys the rest of the DeliveryPolicy itself. */
static void add_queue_settings(struct sqs_call *call, const struct subscription *sub)
{
    struct state *s = call->state;
    struct delivery_policy policy;
    const char *target = sub->dead_letter_queue;
    (void)delivery_policy_parse(&policy, sub->arguments[SUBSCRIPTION_DELIVERY], NULL);
    add_setting(s, "dead-letter", target != NULL ? "queue" : "drop");
    add_setting(s, "dead-letter-queue", target != NULL ? sns_keep(call, json_string(target)) : NULL);
    add_setting(s, "rate", policy.rate != 0 ? sns_keep(call, json_sprintf("%d", policy.rate)) : NULL);
}

/* Checks the subscription that the state's arguments make of `former`, and adds the settings of its queue. */
static bool check_changes(struct sqs_call *call, const struct subscription *former, const char *prefix)
{
    struct state *s = call->state;
    struct record_header merged[2 * SUBSCRIPTION_ARGUMENTS];
    struct error error;
    const struct binding_meta binding = {
        s->base.topic, s->queue,
        false,         "",
        merged,        subscription_merge(former, s->arguments, s->argument_count, merged)};
    struct subscription *sub = subscription_check(VHOST_DEFAULT, &binding, &error);
    if (sub == NULL)
        return sns_invalid(&s->base.error, "%s%s", prefix, error_describe(&error));
    bool is_valid =
        sub->dead_letter_queue == NULL || !sqs_name_is_fifo(s->queue) ||
        sqs_name_is_fifo(sub->dead_letter_queue) ||
        sns_invalid(&s->base.error,
                    "%sRedrivePolicy: must use a FIFO queue as DLQ for a FIFO Subscription to a FIFO Topic.",
                    prefix);
    if (sub->is_http)
        add_queue_settings(call, sub);
    subscription_destroy(sub);
    return is_valid;
}

/* Returns the state's subscription. After an error or a deletion, ends the call and returns NULL. */
static const struct subscription *found_subscription(struct definition_req *req, int status)
{
    const struct sqs_call *call = req->data;
    const struct sns_state *s = call->state;
    const struct subscription *sub = status == 0 ? view_subscription(call->session, s->topic, s->id) : NULL;
    return sns_ended(req, sub != NULL ? 0 : status != 0 ? status : ERR_NOT_FOUND) ? NULL : sub;
}

static void find_subscription(struct sqs_call *call, definition_cb cb)
{
    struct sns_state *s = call->state;
    if (sns_read_arn(call, "SubscriptionArn", true))
        subscription_find(call->session, &s->definition, s->topic, s->id, cb);
}

static void on_found_for_get(struct definition_req *req, int status)
{
    struct sqs_call *call = req->data;
    const struct subscription *sub = found_subscription(req, status);
    if (sub == NULL)
        return;
    json_t *map = sns_describe_subscription(call, sub);
    json_object_update_new(map, json_pack("{ss ss ss ss}", "PendingConfirmation",
                                          sub->is_pending ? "true" : "false", "ConfirmationWasAuthenticated",
                                          sub->is_http ? "false" : "true", "RawMessageDelivery", "false",
                                          "FilterPolicyScope", "MessageAttributes"));
    for (enum subscription_argument i = 0; i < SUBSCRIPTION_ATTRIBUTES; i++)
        if (sub->arguments[i] != NULL)
            json_object_set_new(map, subscription_argument_name(i), json_string(sub->arguments[i]));
    if (sub->filter == NULL)
        json_object_del(map, "FilterPolicyScope");
    if (sub->is_http) {
        const struct delivery_policy policy =
            delivery_policy_in_effect(view_notification_topic(call->session, sub->topic), sub);
        json_object_set_new(map, "EffectiveDeliveryPolicy", delivery_policy_describe(&policy, false));
    }
    sns_end(call, json_pack("{so}", "Attributes", map));
}

static void get_attributes(struct sqs_call *call)
{
    find_subscription(call, on_found_for_get);
}

static void on_queue_altered(struct definition_req *req, int status)
{
    struct sqs_call *call = req->data;
    struct state *s = call->state;
    if (!sns_ended(req, status))
        subscription_alter(call->session, req, s->base.topic, s->base.id, s->arguments, s->argument_count,
                           sns_finish);
}

/* The queue changes first, so that an attribute is never shown without being in effect. */
static void on_found_for_set(struct definition_req *req, int status)
{
    struct sqs_call *call = req->data;
    struct state *s = call->state;
    const struct subscription *sub = found_subscription(req, status);
    const char *name = sns_text(call, "AttributeName"), *value = sns_text(call, "AttributeValue");
    if (sub == NULL)
        return;
    strcpy(s->queue, sub->queue);
    if (!add_attribute(s, name, value != NULL ? value : "") || !check_changes(call, sub, ""))
        sns_end(call, NULL);
    else if (sub->is_http && strcmp(name, "RedrivePolicy") == 0)
        queue_alter(call->session, req, VHOST_DEFAULT, s->queue, s->settings, 2, on_queue_altered);
    else if (sub->is_http && strcmp(name, "DeliveryPolicy") == 0)
        queue_alter(call->session, req, VHOST_DEFAULT, s->queue, s->settings + 2, 1, on_queue_altered);
    else
        on_queue_altered(req, 0);
}

static void set_attributes(struct sqs_call *call)
{
    find_subscription(call, on_found_for_set);
}

/* ---- Subscribe, from the last step to the first ---- */

static void respond_with_arn(struct sqs_call *call, const char *region)
{
    const struct sns_state *s = call->state;
    char arn[SNS_ARN_SIZE];
    sns_end(call, json_pack("{ss}", "SubscriptionArn", sns_format_arn(region, s->topic, s->id, arn)));
}

static void finish_subscribing(struct sqs_call *call)
{
    char region[SQS_REGION_SIZE];
    if (((struct state *)call->state)->is_pending &&
        !json_is_true(json_object_get(call->input, "ReturnSubscriptionArn")))
        sns_end(call, json_pack("{ss}", "SubscriptionArn", "pending confirmation"));
    else
        respond_with_arn(call, sqs_region(call, region));
}

static void on_request_stored(void *data, const struct publish_result *result)
{
    struct sqs_call *call = data;
    struct state *s = call->state;
    if (result->status != 0)
        sns_error_from_status(&s->base.error, result->status, result->message);
    publisher_destroy(s->publisher);
    if (result->status != 0)
        sns_end(call, NULL);
    else
        finish_subscribing(call);
}

static void ignore_writable(void *data)
{
    (void)data;
}

static void ask_for_confirmation(struct sqs_call *call, const struct subscription *sub)
{
    struct state *s = call->state;
    char id[SUBSCRIPTION_ID_SIZE];
    struct bytes body = {0};
    sns_new_id(call, id);
    sns_write_confirmation(sub, id, s->token, service_wall_ms(call->session->service), &body);
    const struct record_header headers[] = {
        {HEADER_MESSAGE_ID, strlen(HEADER_MESSAGE_ID), (const unsigned char *)id, strlen(id)},
        {HEADER_SNS_TYPE, strlen(HEADER_SNS_TYPE), (const unsigned char *)SNS_CONFIRMATION,
         strlen(SNS_CONFIRMATION)}};
    s->publisher = publisher_create(call->session,
                                    &(struct publisher_options){VHOST_DEFAULT, CONFIRMATION_TIMEOUT_MS,
                                                                .data = call, .completed = on_request_stored,
                                                                .writable = ignore_writable});
    publisher_send(
        s->publisher,
        &(struct publication){
            "", s->queue,
            .record = {.value = body.data, .value_size = body.size, .headers = headers, .header_count = 2},
            .own_header_count = 2, .is_mandatory = true});
    bytes_close(&body);
}

static void on_bound(struct definition_req *req, int status)
{
    struct sqs_call *call = req->data;
    const struct subscription *sub = found_subscription(req, status);
    if (sub != NULL && ((struct state *)call->state)->is_pending)
        ask_for_confirmation(call, sub);
    else if (sub != NULL)
        finish_subscribing(call);
}

static void on_queue_prepared(struct definition_req *req, int status)
{
    struct sqs_call *call = req->data;
    struct state *s = call->state;
    if (sns_ended(req, status))
        return;
    if (s->exists)
        subscription_alter(call->session, req, s->base.topic, s->base.id, s->arguments, s->argument_count,
                           on_bound);
    else
        binding_add(
            call->session, req, VHOST_DEFAULT,
            &(struct binding_meta){s->base.topic, s->queue, false, "", s->arguments, s->argument_count},
            on_bound);
}

/* A FIFO topic repeats a fan-out that may have been interrupted, so its queues must detect duplicates. */
static void prepare_queue(struct sqs_call *call)
{
    static const struct queue_setting window = {"dedup-window", "5m"};
    struct state *s = call->state;
    const struct queue_meta *q = NULL;
    (void)view_queue_by_name(call->session, VHOST_DEFAULT, s->queue, &q);
    if (s->is_http)
        queue_declare(call->session, &s->base.definition,
                      &(struct queue_declaration){VHOST_DEFAULT, s->queue, s->settings, s->setting_count,
                                                  .compared_count = s->exists ? 0 : s->setting_count,
                                                  .management = {.manager = SNS_MANAGER}},
                      on_queue_prepared);
    else if (sqs_name_is_fifo(s->base.topic) && q != NULL &&
             (q->settings.dedup_window_ms == QUEUE_NO_LIMIT ||
              q->settings.dedup_window_ms < FIFO_TOPIC_WINDOW_MS))
        queue_alter(call->session, &s->base.definition, VHOST_DEFAULT, s->queue, &window, 1,
                    on_queue_prepared);
    else
        on_queue_prepared(&s->base.definition, 0);
}

/* Leaves the arguments to bind with or, for an existing subscription, those to change. */
static bool plan_subscription(struct sqs_call *call, const struct subscription *existing)
{
    struct state *s = call->state;
    struct record_header given[2 * SUBSCRIPTION_ARGUMENTS];
    char region[SQS_REGION_SIZE];
    for (size_t i = 0; existing != NULL && i < s->argument_count; i++) {
        enum subscription_argument k = 0;
        while (!message_header_has_name(&s->arguments[i], subscription_argument_name(k)))
            k++;
        const char *value = existing->arguments[k], *wanted = (const char *)s->arguments[i].value;
        if (value == NULL || wanted == NULL ? value != wanted : strcmp(value, wanted) != 0)
            return sns_invalid(&s->base.error,
                               "Attributes Reason: Subscription already exists with different attributes");
    }
    s->exists = existing != NULL;
    s->is_pending = s->exists ? existing->is_pending : s->is_http;
    s->argument_count =
        s->exists ? 0 : subscription_merge(&(struct subscription){0}, s->arguments, s->argument_count, given);
    memcpy(s->arguments, given, s->argument_count * sizeof given[0]);
    if (!s->exists || s->is_pending) {
        add_argument(s, SUBSCRIPTION_REGION, sns_keep(call, json_string(sqs_region(call, region))));
        add_argument(s, SUBSCRIPTION_BASE_URL, sns_keep(call, sqs_base_url(call)));
    }
    if (s->is_pending) {
        subscription_new_token(call->session->service, s->token, s->digest);
        add_argument(s, SUBSCRIPTION_TOKEN_DIGEST, s->digest);
    }
    if (s->is_http && !s->exists) {
        add_argument(s, SUBSCRIPTION_PROTOCOL, sns_text(call, "Protocol"));
        add_argument(s, SUBSCRIPTION_PENDING, "true");
    }
    if (s->is_http) {
        add_setting(s, "webhook-url", sns_text(call, "Endpoint"));
        add_setting(s, "subscription-of", s->base.topic);
        add_setting(s, "max-attempts", "none");
    }
    return check_changes(call, s->exists ? existing : &(struct subscription){0}, "Attributes Reason: ");
}

static void on_searched(struct definition_req *req, int status)
{
    struct sqs_call *call = req->data;
    struct state *s = call->state;
    if (status != ERR_NOT_FOUND && sns_ended(req, status))
        return;
    if (plan_subscription(call, view_subscription(call->session, s->base.topic, s->base.id)))
        prepare_queue(call);
    else
        sns_end(call, NULL);
}

static bool read_endpoint(struct state *s, const char *protocol, const char *endpoint)
{
    struct sqs_error *error = &s->base.error;
    const char *queue = sqs_arn_queue_name(endpoint);
    bool is_fifo = sqs_name_is_fifo(s->base.topic);
    s->is_http = strcmp(protocol, "http") == 0 || strcmp(protocol, "https") == 0;
    if (!s->is_http && strcmp(protocol, "sqs") != 0)
        return sns_invalid(
            error,
            "Protocol Reason: %.64s is not supported; this cluster delivers only to sqs, http and https",
            protocol);
    if (s->is_http && is_fifo)
        return sns_invalid(error, "Invalid protocol type: %s", protocol);
    if (s->is_http && (strncmp(endpoint, protocol, strlen(protocol)) != 0 ||
                       strncmp(endpoint + strlen(protocol), "://", 3) != 0))
        return sns_invalid(error, "Endpoint must match the specified protocol");
    if (!s->is_http && queue == NULL)
        return sns_invalid(error, "SQS endpoint ARN");
    if (!s->is_http && !is_fifo && sqs_name_is_fifo(queue))
        return sns_invalid(error, "Invalid parameter: Endpoint Reason: FIFO SQS Queues can not be subscribed "
                                  "to standard SNS topics");
    if (s->is_http)
        subscription_name_queue(s->base.topic, endpoint, s->queue);
    else
        strcpy(s->queue, queue);
    subscription_id(s->base.topic, s->queue, s->base.id);
    return true;
}

static void on_topic_found(struct definition_req *req, int status)
{
    struct sqs_call *call = req->data;
    struct state *s = call->state;
    json_t *attributes = json_object_get(call->input, "Attributes"), *value;
    const char *name;
    if (sns_ended(req, status))
        return;
    bool is_valid = read_endpoint(s, sns_text(call, "Protocol"), sns_text(call, "Endpoint"));
    json_object_foreach (attributes, name, value)
        is_valid = is_valid && add_attribute(s, name, json_string_value(value));
    if (is_valid)
        subscription_find(call->session, req, s->base.topic, s->base.id, on_searched);
    else
        sns_end(call, NULL);
}

static void subscribe(struct sqs_call *call)
{
    sns_find_topic(call, "TopicArn", ACL_READ, on_topic_found);
}

/* ---- confirming and ending ---- */

/* A request without a signature has no region, so that of its ARN counts. */
static void on_confirmed(struct definition_req *req, int status)
{
    struct sqs_call *call = req->data;
    char region[SQS_REGION_SIZE];
    if (status == ERR_NOT_FOUND) {
        sns_invalid(&((struct sns_state *)call->state)->error, "Token");
        sns_end(call, NULL);
    } else if (!sns_ended(req, status)) {
        bool has_region = sscanf(sns_text(call, "TopicArn"), "arn:%*[^:]:sns:%32[a-z0-9-]", region) == 1;
        respond_with_arn(call, has_region ? region : NULL);
    }
}

static void confirm(struct sqs_call *call)
{
    struct sns_state *s = call->state;
    if (sns_read_arn(call, "TopicArn", false))
        subscription_confirm(call->session, &s->definition, s->topic, sns_text(call, "Token"), s->id,
                             on_confirmed);
}

static void unsubscribe(struct sqs_call *call)
{
    struct sns_state *s = call->state;
    if (sns_read_arn(call, "SubscriptionArn", true))
        subscription_remove(call->session, &s->definition, s->topic, s->id, sns_finish);
}

/* ---- the actions ---- */

static const struct sqs_parameter subscribe_parameters[] = {{"TopicArn", JSON_STRING, true},
                                                            {"Protocol", JSON_STRING, true},
                                                            {"Endpoint", JSON_STRING, true},
                                                            {"Attributes", JSON_OBJECT, false},
                                                            {"ReturnSubscriptionArn", JSON_TRUE, false},
                                                            {0}};
/* With access control, Unsubscribe always needs a login. */
static const struct sqs_parameter confirm_parameters[] = {{"TopicArn", JSON_STRING, true},
                                                          {"Token", JSON_STRING, true},
                                                          {"AuthenticateOnUnsubscribe", JSON_STRING, false},
                                                          {0}};
static const struct sqs_parameter arn_parameters[] = {{"SubscriptionArn", JSON_STRING, false}, {0}};
static const struct sqs_parameter set_parameters[] = {{"SubscriptionArn", JSON_STRING, true},
                                                      {"AttributeName", JSON_STRING, true},
                                                      {"AttributeValue", JSON_STRING, false},
                                                      {0}};

#define ACTION(name, parameters, ...)                                                                        \
    {                                                                                                        \
        name, parameters, 0, sizeof(struct state), .run = __VA_ARGS__                                        \
    }
const struct sqs_action sns_subscribe = ACTION("Subscribe", subscribe_parameters, subscribe);
const struct sqs_action sns_confirm_subscription =
    ACTION("ConfirmSubscription", confirm_parameters, confirm, .needs_no_login = true);
const struct sqs_action sns_unsubscribe = ACTION("Unsubscribe", arn_parameters, unsubscribe);
const struct sqs_action sns_get_subscription_attributes =
    ACTION("GetSubscriptionAttributes", arn_parameters, get_attributes);
const struct sqs_action sns_set_subscription_attributes =
    ACTION("SetSubscriptionAttributes", set_parameters, set_attributes);
