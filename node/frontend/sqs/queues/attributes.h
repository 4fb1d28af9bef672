/* The SQS attributes of a queue that affect its messages. Any protocol may have created the queue, so an
 * attribute that is missing or invalid has its default. All functions are pure. Internal to the frontend. */
#ifndef FRONTEND_SQS_QUEUES_ATTRIBUTES_H
#define FRONTEND_SQS_QUEUES_ATTRIBUTES_H

#include "node/service/queues/definitions/definitions.h"
#include "proto/queue/profile.h"

#define SQS_ATTRIBUTE_CONTENT_DEDUPLICATION SQS_MANAGER ".ContentBasedDeduplication"
#define SQS_ATTRIBUTE_DEDUPLICATION_SCOPE   SQS_MANAGER ".DeduplicationScope"
#define SQS_ATTRIBUTE_RECEIVE_WAIT          SQS_MANAGER ".ReceiveMessageWaitTimeSeconds"

enum {
    SQS_WAIT_MAX_S = 20,
    SQS_DELAY_MAX_S = 900,
    SQS_VISIBILITY_MAX_S = 12 * 3600,
    SQS_ZERO_LEASE_MS = 1, /* The shortest lease stands for a visibility timeout of 0. */
};

bool sqs_name_is_fifo(const char *name);
/* Returns true if the queue has order=key and a name that ends with ".fifo". */
bool sqs_queue_is_fifo(const struct queue_meta *q);
bool sqs_queue_deduplicates_by_content(const struct queue_meta *q);
/* Returns true if DeduplicationScope is messageGroup. Partitions detect their duplicates separately, so
 * several of them imply that. */
bool sqs_queue_deduplicates_per_group(const struct queue_meta *q);
int64_t sqs_queue_receive_wait_ms(const struct queue_meta *q);
int64_t sqs_queue_visibility_timeout_ms(const struct queue_meta *q); /* May be 0. */

/* Returns false unless `text` consists of decimal digits, with a value from `min` to `max`. */
bool sqs_parse_number(const char *text, int64_t min, int64_t max, int64_t *value);

#endif
