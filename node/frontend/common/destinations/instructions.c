/* tests/unit/frontend/stomp/test_instructions.c tries each row, and finds it in the reference. */
#include "node/frontend/common/destinations/instructions.h"
#include "node/selector/jms_fields.h"
#include "proto/amqp/message.h"
#include "proto/error.h"
#include "proto/queue/exchange_delay.h"
#include "proto/queue/expiry.h"
#include "proto/util/minmax.h"
#include <strings.h>

#define NO_REPETITION   "a message is delivered once; send one for each time"
#define NO_MANAGEMENT   "messages cannot manage the broker; use the HTTP API"
#define NO_ADVISORIES   "advisory topics are not supported; read the topic of the cluster's events"
#define NO_SETTINGS     "a header cannot configure a queue; remove it, and configure the queue itself"
#define ONE_DESTINATION "a message has one destination; send one to each"
#define OWN_DEAD_LETTERS                                                                                     \
    "the dead letters of a queue go to NAME.dead; read that, or create this queue and set it as "            \
    "dead-letter-queue"

const struct instruction instructions[] = {
    /* Scheduling. */
    {"x-opt-delivery-time", IN_MESSAGE, EFFECT_DUE, HEADER_DUE},
    {"_AMQ_SCHED_DELIVERY", IN_MESSAGE, EFFECT_DUE, HEADER_DUE},
    {"AMQ_SCHEDULED_TIME", IN_MESSAGE, EFFECT_DUE, HEADER_DUE},
    {"flotilla-due", IN_MESSAGE, EFFECT_TIME, HEADER_DUE},
    {"x-opt-delivery-delay", IN_MESSAGE, EFFECT_DELAY, NULL},
    {"AMQ_SCHEDULED_DELAY", IN_MESSAGE, EFFECT_DELAY, NULL},
    {"x-delay", IN_MESSAGE, EFFECT_DELAY, HEADER_MAPPED_DELAY},
    {"x-opt-delivery-repeat", IN_MESSAGE, EFFECT_REJECTED_IF_SET, NO_REPETITION},
    {"x-opt-delivery-cron", IN_MESSAGE, EFFECT_REJECTED_IF_SET, NO_REPETITION},
    {"AMQ_SCHEDULED_REPEAT", IN_MESSAGE, EFFECT_REJECTED_IF_SET, NO_REPETITION},
    {"AMQ_SCHEDULED_CRON", IN_MESSAGE, EFFECT_REJECTED_IF_SET, NO_REPETITION},
    {"AMQ_SCHEDULER_ACTION", IN_MESSAGE, EFFECT_REJECTED, NO_MANAGEMENT},

    /* Duplicates, groups and routing. */
    {"_AMQ_DUPL_ID", IN_MESSAGE, EFFECT_DUPLICATE_ID, HEADER_DEDUP_ID},
    {"JMSXGroupID", IN_MESSAGE, EFFECT_GROUP, NULL},
    {"_AMQ_GROUP_ID", IN_MESSAGE, EFFECT_GROUP, NULL},
    {"JMSXGroupSeq", IN_MESSAGE, EFFECT_GROUP_SEQUENCE, HEADER_ENDS_KEY},
    {"_AMQ_GROUP_SEQUENCE", IN_MESSAGE, EFFECT_GROUP_SEQUENCE, HEADER_ENDS_KEY},
    {"_AMQ_LVQ_NAME", IN_MESSAGE, EFFECT_REJECTED,
     "a queue keeps every message; use a compacted topic for last values"},
    {"_AMQ_ROUTE_TO*", IN_MESSAGE, EFFECT_REJECTED, ONE_DESTINATION},
    {"x-cc", IN_TRANSFER, EFFECT_REJECTED, ONE_DESTINATION},

    /* What AMQP 1.0 has fields for. */
    {"message-id", IN_SEND, EFFECT_RENAMED, HEADER_MESSAGE_ID},
    {"amqp-message-id", IN_SEND, EFFECT_RENAMED, HEADER_MESSAGE_ID},
    {"JMSCorrelationID", IN_SEND, EFFECT_RENAMED, HEADER_CORRELATION_ID},
    {"JMSType", IN_SEND, EFFECT_RENAMED, "type"},
    {"priority", IN_SEND, EFFECT_NUMBER, HEADER_PRIORITY},
    {"JMSPriority", IN_SEND, EFFECT_NUMBER, HEADER_PRIORITY},
    {"expiration", IN_SEND, EFFECT_NUMBER, HEADER_TTL},
    {"expires", IN_SEND, EFFECT_TIME, HEADER_EXPIRES},
    {"JMSExpiration", IN_SEND, EFFECT_TIME, HEADER_EXPIRES},
    {"timestamp", IN_SEND, EFFECT_TIME, HEADER_CREATED},
    {"JMSTimestamp", IN_SEND, EFFECT_TIME, HEADER_CREATED},
    {"transformation", IN_SEND | IN_SUBSCRIBE, EFFECT_REJECTED,
     "a body is never converted; convert it in the client"},

    /* RabbitMQ declares a queue with these. */
    {"x-message-ttl", IN_SEND | IN_SUBSCRIBE, EFFECT_REJECTED, NO_SETTINGS},
    {"x-expires", IN_SEND | IN_SUBSCRIBE, EFFECT_REJECTED, NO_SETTINGS},
    {"x-max-length*", IN_SEND | IN_SUBSCRIBE, EFFECT_REJECTED, NO_SETTINGS},
    {"x-max-priority", IN_SEND | IN_SUBSCRIBE, EFFECT_REJECTED, NO_SETTINGS},
    {"x-max-age", IN_SEND | IN_SUBSCRIBE, EFFECT_REJECTED, NO_SETTINGS},
    {"x-overflow", IN_SEND | IN_SUBSCRIBE, EFFECT_REJECTED, NO_SETTINGS},
    {"x-dead-letter-*", IN_SEND | IN_SUBSCRIBE, EFFECT_REJECTED, NO_SETTINGS},
    {"x-queue-type", IN_SEND | IN_SUBSCRIBE, EFFECT_REJECTED, NO_SETTINGS},
    {"x-queue-*", IN_SUBSCRIBE, EFFECT_REJECTED, NO_SETTINGS},
    {"x-max-*", IN_SUBSCRIBE, EFFECT_REJECTED, NO_SETTINGS},
    {"auto-delete", IN_SUBSCRIBE, EFFECT_REJECTED_IF_SET, NO_SETTINGS},
    {"exclusive", IN_SUBSCRIBE, EFFECT_REJECTED_IF_SET, NO_SETTINGS},
    {"x-stream-*", IN_SUBSCRIBE, EFFECT_REJECTED, "STOMP cannot read a stream; attach a queue to its topic"},

    /* Consumers. ActiveMQ sets any option of a consumer from the prefix in the last row. */
    {"selector", IN_SUBSCRIBE, EFFECT_SELECTOR, NULL},
    {"activemq.selector", IN_SUBSCRIBE, EFFECT_SELECTOR, NULL},
    {"browser", IN_SUBSCRIBE, EFFECT_BROWSER, NULL},
    {"activemq.browser", IN_SUBSCRIBE, EFFECT_BROWSER, NULL},
    {"activemq.prefetchSize", IN_SUBSCRIBE, EFFECT_PREFETCH, NULL},
    {"prefetch-count", IN_SUBSCRIBE, EFFECT_PREFETCH, NULL},
    {"consumer-window-size", IN_SUBSCRIBE, EFFECT_WINDOW, NULL},
    {"activemq.priority", IN_SUBSCRIBE, EFFECT_PRIORITY, NULL},
    {"x-priority", IN_SUBSCRIBE, EFFECT_PRIORITY, NULL},
    {"priority", IN_ATTACH, EFFECT_PRIORITY, NULL},
    {"rabbitmq:priority", IN_ATTACH, EFFECT_PRIORITY, NULL},
    {"activemq.exclusive", IN_SUBSCRIBE, EFFECT_EXCLUSIVE, NULL},
    {"activemq.noLocal", IN_SUBSCRIBE, EFFECT_NO_LOCAL, NULL},
    {"no-local", IN_SUBSCRIBE, EFFECT_NO_LOCAL, NULL},
    {"activemq.subscriptionName", IN_SUBSCRIBE, EFFECT_SUBSCRIPTION_NAME, NULL},
    {"activemq.subcriptionName", IN_SUBSCRIBE, EFFECT_SUBSCRIPTION_NAME, NULL},
    {"durable-subscription-name", IN_SUBSCRIBE, EFFECT_SUBSCRIPTION_NAME, NULL},
    {"durable-subscriber-name", IN_SUBSCRIBE, EFFECT_SUBSCRIPTION_NAME, NULL},
    {"durable", IN_SUBSCRIBE, EFFECT_DURABLE, NULL},
    {"persistent", IN_SUBSCRIBE, EFFECT_DURABLE, NULL},
    {"activemq.dispatchAsync", IN_SUBSCRIBE, EFFECT_HINT, NULL},
    {"activemq.retroactive", IN_SUBSCRIBE, EFFECT_REJECTED_IF_SET,
     "a topic keeps no earlier messages; use a durable subscription"},
    {"activemq.maximumPendingMessageLimit", IN_SUBSCRIBE, EFFECT_REJECTED_IF_SET, NO_SETTINGS},
    {"activemq.*", IN_SUBSCRIBE, EFFECT_REJECTED_IF_SET, "a consumer has no such option; remove it"},

    /* Addresses. */
    {"*,", IN_ADDRESS, EFFECT_REJECTED,
     "composite destinations are not supported; use each destination separately"},
    {"*?", IN_ADDRESS, EFFECT_REJECTED, "destination options are not supported; remove the part from ? on"},
    {"ActiveMQ.Advisory.*", IN_ADDRESS, EFFECT_REJECTED, NO_ADVISORIES},
    {"activemq.notifications", IN_ADDRESS, EFFECT_REJECTED, NO_ADVISORIES},
    {"ActiveMQ.Scheduler.Management", IN_ADDRESS, EFFECT_REJECTED, NO_MANAGEMENT},
    {"ActiveMQ.Statistics.*", IN_ADDRESS, EFFECT_REJECTED, NO_MANAGEMENT},
    {"activemq.management", IN_ADDRESS, EFFECT_REJECTED, NO_MANAGEMENT},
    {"ActiveMQ.DLQ", IN_NEW_SOURCE, EFFECT_REJECTED, OWN_DEAD_LETTERS},
    {"DLQ", IN_NEW_SOURCE, EFFECT_REJECTED, OWN_DEAD_LETTERS},
    {"ExpiryQueue", IN_NEW_SOURCE, EFFECT_REJECTED, OWN_DEAD_LETTERS},
    {0},
};

static bool matches(const char *pattern, const char *name, size_t size)
{
    if (pattern[0] == '*')
        return memchr(name, pattern[1], size) != NULL;
    size_t i = 0;
    while (i < size && pattern[i] == name[i] && pattern[i] != '*' && pattern[i] != '\0')
        i++;
    return pattern[i] == '*' || (pattern[i] == '\0' && i == size);
}

const struct instruction *instruction_find(enum instruction_place place, const char *name, size_t size)
{
    for (const struct instruction *row = instructions; row->name != NULL; row++)
        if ((row->places & place) != 0 && matches(row->name, name, size))
            return row;
    return NULL;
}

static bool has_value(const struct record_header *h, const char *text)
{
    return h->value_size == strlen(text) && strncasecmp((const char *)h->value, text, h->value_size) == 0;
}

int instruction_check(const struct instruction *row, const struct record_header *given, struct error *error)
{
    bool is_set = given->value_size > 0 && !has_value(given, "0") && !has_value(given, "false");
    if (row->effect != EFFECT_REJECTED && !(row->effect == EFFECT_REJECTED_IF_SET && is_set))
        return 0;
    return error_set(error, ERR_UNSUPPORTED, "%.*s is not supported: %s", (int)min_size(given->key_size, 100),
                     given->key, row->text);
}

/* Returns 1 if the value is to be stored, 0 if not, or ERR_PROTOCOL. */
static int apply_number(enum instruction_effect effect, const struct record_header *given,
                        struct publication *p)
{
    int64_t number;
    if ((effect == EFFECT_DUE || effect == EFFECT_DELAY) &&
        (given->value_size == 0 || given->value[0] == '-'))
        return 0;
    if (!message_header_number(given, &number))
        return ERR_PROTOCOL;
    if (effect == EFFECT_DELAY) {
        p->delay_ms = min_i64(number, AMQP_DURATION_MAX_MS);
        p->has_delay = message_header(&p->record, HEADER_DUE) == NULL;
        return number > 0;
    }
    if (effect == EFFECT_DUE && number > 0) /* A delay of 0 must not cancel the time. */
        p->has_delay = false;
    return effect == EFFECT_NUMBER || number > 0;
}

/* Has the results of apply_number. */
static int apply_effect(enum instruction_effect effect, const struct record_header *given,
                        struct publication *p)
{
    int32_t sequence;
    switch (effect) {
    case EFFECT_NUMBER:
    case EFFECT_TIME:
    case EFFECT_DUE:
    case EFFECT_DELAY:
        return apply_number(effect, given, p);
    case EFFECT_DUPLICATE_ID:
        p->needs_dedup |= given->value_size > 0;
        return 1;
    case EFFECT_GROUP:
        if (p->record.key == NULL) {
            p->record.key = given->value;
            p->record.key_size = given->value_size;
        }
        return 0;
    case EFFECT_GROUP_SEQUENCE:
        return jms_group_sequence(given, &sequence) ? sequence < 0 : ERR_PROTOCOL;
    default:
        return effect == EFFECT_RENAMED;
    }
}

int instruction_apply(const struct instruction *row, const struct record_header *given, struct publication *p,
                      struct record_header *added, struct error *error)
{
    *added = (struct record_header){0};
    int result = apply_effect(row->effect, given, p);
    if (result < 0)
        return error_set(error, result, "invalid message: %s must be a whole number %s", row->name,
                         row->effect == EFFECT_GROUP_SEQUENCE ? "of 32 bits" : "that is not negative");

    if (result > 0 && row->text != NULL && message_header(&p->record, row->text) == NULL)
        *added = (struct record_header){row->text, strlen(row->text), given->value, given->value_size};
    return instruction_check(row, given, error);
}
