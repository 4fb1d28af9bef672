/* The JSON documents that SNS sends to subscribers, and the headers of the records that hold them. They have
 * no signature. All functions are pure. */
#ifndef FRONTEND_SQS_SNS_DOCUMENTS_H
#define FRONTEND_SQS_SNS_DOCUMENTS_H

#include "node/service/queues/definitions/notifications.h"

#define HEADER_SNS_SUBJECT  "flotilla-sns-subject"
#define HEADER_SNS_SEQUENCE "flotilla-sns-sequence"
#define HEADER_SNS_TYPE     "flotilla-sns-type" /* The body is a document of this type. */
#define SNS_NOTIFICATION    "Notification"
#define SNS_CONFIRMATION    "SubscriptionConfirmation"

enum { SNS_ARN_SIZE = 400 };

/* Writes the ARN of a topic or, unless `id` is NULL, of a subscription, and returns `out`. `region` may be
 * NULL. */
const char *sns_format_arn(const char *region, const char *topic, const char *id, char out[SNS_ARN_SIZE]);

/* Each subscription's envelope is the message's part, followed by the subscription's part. Both functions
 * append. */
void sns_write_message_part(const struct record *message, const char *id, struct bytes *out);
void sns_write_subscription_part(const struct subscription *s, struct bytes *out);

void sns_write_confirmation(const struct subscription *s, const char *id, const char *token, int64_t now_ms,
                            struct bytes *out);

#endif
