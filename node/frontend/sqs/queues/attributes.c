#include "node/frontend/sqs/queues/attributes.h"
#include <stdlib.h>
#include <string.h>

static const char *attribute_of(const struct queue_meta *q, const char *name)
{
    const char *value = management_attribute(&q->management, name);
    return value != NULL ? value : "";
}

bool sqs_parse_number(const char *text, int64_t min, int64_t max, int64_t *value)
{
    size_t digits = strspn(text, "0123456789");
    *value = strtoll(text, NULL, 10);
    return digits > 0 && text[digits] == '\0' && *value >= min && *value <= max;
}

bool sqs_name_is_fifo(const char *name)
{
    const char *suffix = strrchr(name, '.');
    return suffix != NULL && strcmp(suffix, ".fifo") == 0;
}

bool sqs_queue_is_fifo(const struct queue_meta *q)
{
    return q->settings.ordered_by_key && sqs_name_is_fifo(q->name);
}

bool sqs_queue_deduplicates_by_content(const struct queue_meta *q)
{
    return strcmp(attribute_of(q, SQS_ATTRIBUTE_CONTENT_DEDUPLICATION), "true") == 0;
}

bool sqs_queue_deduplicates_per_group(const struct queue_meta *q)
{
    return strcmp(attribute_of(q, SQS_ATTRIBUTE_DEDUPLICATION_SCOPE), "messageGroup") == 0 ||
           q->settings.partitions > 1;
}

int64_t sqs_queue_receive_wait_ms(const struct queue_meta *q)
{
    int64_t wait_s;
    return sqs_parse_number(attribute_of(q, SQS_ATTRIBUTE_RECEIVE_WAIT), 0, SQS_WAIT_MAX_S, &wait_s)
               ? wait_s * 1000
               : 0;
}

int64_t sqs_queue_visibility_timeout_ms(const struct queue_meta *q)
{
    return q->settings.lease_ms == SQS_ZERO_LEASE_MS ? 0 : q->settings.lease_ms;
}
