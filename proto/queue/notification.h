/* The stored names that belong to notification exchanges. They are those of Amazon SNS, whose topics these
 * exchanges are (decision 45), and every build must read them alike. */
#ifndef PROTO_QUEUE_NOTIFICATION_H
#define PROTO_QUEUE_NOTIFICATION_H

/* A message with this header is only for the subscriptions of that protocol. It is not stored. */
#define HEADER_SUBSCRIPTION_PROTOCOL "flotilla-sns-protocol"

/* The protocol of a subscription that delivers to a queue, and a format for scanf that ends before the name
 * in a queue's ARN. */
#define SUBSCRIPTION_TO_QUEUE   "sqs"
#define QUEUE_ARN_PREFIX_FORMAT "arn:%*[^:]:sqs:%*[^:]:%*[^:]:"

/* Formats for the start of the names of a topic's own queues, which take the topic's name. With the first,
 * one prefixed ACL covers all HTTP subscriptions. The second follows INTERNAL_QUEUE_PREFIX. */
#define SUBSCRIPTION_QUEUE_PREFIX "%.200s.sns-"
#define ORIGINALS_QUEUE_PREFIX    "sns.%.200s."

#endif
