/* What the actions of Amazon SNS share (docs/reference/sqs.md#sns). The topic NAME is the x-sns exchange NAME
 * of the default virtual host. Internal to the frontend. */
#ifndef FRONTEND_SQS_SNS_SNS_H
#define FRONTEND_SQS_SNS_SNS_H

#include "node/frontend/sqs/call/call.h"
#include "node/service/queues/definitions/notifications.h"

#define SNS_MANAGER         "sns"
#define SNS_ATTRIBUTE(name) SNS_MANAGER "." name

extern const struct sqs_action sns_create_topic, sns_delete_topic, sns_get_topic_attributes,
    sns_set_topic_attributes;
extern const struct sqs_action sns_add_permission, sns_remove_permission;
extern const struct sqs_action sns_tag_resource, sns_untag_resource, sns_list_tags_for_resource;
extern const struct sqs_action sns_list_topics, sns_list_subscriptions, sns_list_subscriptions_by_topic;
extern const struct sqs_action sns_subscribe, sns_confirm_subscription, sns_unsubscribe;
extern const struct sqs_action sns_get_subscription_attributes, sns_set_subscription_attributes;
extern const struct sqs_action sns_publish, sns_publish_batch;

/* The first member of every action's state. */
struct sns_state {
    struct definition_req definition; /* Its `data` is the call. */
    struct sqs_error error;
    char topic[QUEUE_NAME_MAX + 1];
    char id[SUBSCRIPTION_ID_SIZE]; /* Of the subscription. */
    json_t *kept; /* An array of the strings that must outlive a call of the service, or NULL. */
};

/* Returns a parameter that is a string, or NULL. */
const char *sns_text(const struct sqs_call *call, const char *parameter);
/* Takes over a string, and returns its text, which is valid until sns_end. */
const char *sns_keep(struct sqs_call *call, json_t *string);

/* Ends the call with `output`, which it takes over, or with the state's error if that is NULL. */
void sns_end(struct sqs_call *call, json_t *output);
/* Ends the call with an error, unless `status` is 0. Returns true if it has. */
bool sns_ended(struct definition_req *req, int status);
/* A definition_cb that ends the call, without an output. */
void sns_finish(struct definition_req *req, int status);
/* Both fill `error` and return false. The first begins the message with "Invalid parameter: ". */
bool sns_invalid(struct sqs_error *error, const char *format, ...) __attribute__((format(printf, 2, 3)));
bool sns_error_from_status(struct sqs_error *error, int status, const char *message);

/* Reads the ARN in a parameter into the state. Only its names count. Ends the call and returns false if it is
 * invalid. */
bool sns_read_arn(struct sqs_call *call, const char *parameter, bool is_subscription);
/* Finds the topic of such an ARN, on which the session needs `right`, and calls `cb`. May end the call
 * instead. */
void sns_find_topic(struct sqs_call *call, const char *parameter, enum acl_operation right, definition_cb cb);
/* Returns the state's topic. After an error of sns_find_topic or a deletion, ends the call and returns NULL.
 */
const struct exchange_meta *sns_found_topic(struct definition_req *req, int status);

/* These return new values. */
json_t *sns_topic_arn(const struct sqs_call *call, const char *topic);
/* The object has the members of SNS's type Subscription. */
json_t *sns_describe_subscription(const struct sqs_call *call, const struct subscription *s);

void sns_new_id(const struct sqs_call *call, char id[SUBSCRIPTION_ID_SIZE]);

extern const struct sqs_service sns_service;

#endif
