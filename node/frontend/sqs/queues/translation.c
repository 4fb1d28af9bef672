#include "node/frontend/sqs/queues/translation.h"
#include "node/frontend/sqs/queues/attributes.h"
#include "node/service/queue_protection.h"
#include "node/service/queues/definitions/notifications.h"
#include "node/service/timestamps.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "schema/json_text.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ATTRIBUTE_THROUGHPUT_LIMIT SQS_MANAGER ".FifoThroughputLimit"
#define ATTRIBUTE_KEY_REUSE        SQS_MANAGER ".KmsDataKeyReusePeriodSeconds"
#define TAG_PREFIX                 SQS_MANAGER ".tag."

enum {
    MESSAGE_BYTES_MAX = 1 << 20,
    RETENTION_MAX_S = 14 * 24 * 3600,
    RECEIVE_COUNT_MAX = 1000,
    TAGS_MAX = 50,
    TAG_KEY_MAX = 128, /* In characters, like TAG_VALUE_MAX. */
    TAG_VALUE_MAX = 256,
    TAG_NAME_SIZE = sizeof(TAG_PREFIX) + 4 * TAG_KEY_MAX,
};

/* ---- lists of settings ---- */

/* An attribute occurs once and the tags are limited, so neither list can overflow. */
static void add(struct sqs_settings *s, const char *name, const char *value)
{
    struct queue_setting *entry =
        queue_setting_find(name) != NULL ? &s->items[s->count++] : &s->attributes[s->attribute_count++];
    *entry = (struct queue_setting){memory_strdup(name), value != NULL ? memory_strdup(value) : NULL};
}

static void add_number(struct sqs_settings *s, const char *name, int64_t number, const char *unit)
{
    char text[32];
    snprintf(text, sizeof(text), "%" PRId64 "%s", number, unit);
    add(s, name, text);
}

static void add_default(struct sqs_settings *s, const char *name, const char *value)
{
    if (queue_setting_value(s->items, s->count, name) == NULL)
        add(s, name, value);
}

void sqs_settings_add_defaults(struct sqs_settings *s, const struct session *session, const char *name)
{
    add_default(s, "ttl", "4d");
    add_default(s, "max-message-bytes", "1MiB");
    add_default(s, "max-attempts", "none");
    add_default(s, "backoff-on", "none");
    add_default(s, "dead-letter-on", "failed");
    if (sqs_name_is_fifo(name) || view_has_fifo_subscription(session, name))
        add_default(s, "dedup-window", "5m");
}

static void free_texts(struct queue_setting *list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        free((void *)list[i].name);
        free((void *)list[i].value);
    }
}

void sqs_settings_close(struct sqs_settings *s)
{
    free_texts(s->items, s->count);
    free_texts(s->attributes, s->attribute_count);
}

/* ---- setting attributes ----
 *
 * An attribute with its default value is not stored, so that CreateQueue finds an existing queue equivalent
 * whether or not the default was spelled out. */

struct translation {
    struct sqs_settings *settings;
    const struct session *session;
    bool is_new, is_fifo, is_partitioned;
    struct sqs_error *error;
};

struct attribute {
    const char *name;
    /* NULL if the attribute is read-only. */
    bool (*set)(const struct translation *t, const struct attribute *a, const char *value);
    const char *setting, *unit;
    int64_t min, max;
    const char *standard, *alternative; /* The default and the other valid value. */
    bool is_hint;                       /* It has no effect, so an existing queue may have another value. */
    bool is_count;
};

static bool reject_name(struct sqs_error *error, const char *name)
{
    return sqs_error_set(error, "InvalidAttributeName", "Unknown Attribute %s.", name);
}

ERROR_FORMAT(3)
static bool reject_value(const struct translation *t, const struct attribute *a, const char *format, ...)
{
    struct error reason;
    va_list arguments;
    va_start(arguments, format);
    error_vset(&reason, ERR_INVALID_ARGUMENT, format, arguments);
    va_end(arguments);
    return sqs_error_set(t->error, "InvalidAttributeValue", "Invalid value for the parameter %s. Reason: %s.",
                         a->name, error_describe(&reason));
}

static bool set_number(const struct translation *t, const struct attribute *a, const char *value)
{
    int64_t number;
    if (!sqs_parse_number(value, a->min, a->max, &number))
        return reject_value(t, a, "Must be an integer from %" PRId64 " to %" PRId64, a->min, a->max);

    if (number == 0 && strcmp(a->setting, "lease") == 0)
        add_number(t->settings, a->setting, SQS_ZERO_LEASE_MS, "ms");
    else if (number == 0)
        add(t->settings, a->setting, NULL);
    else
        add_number(t->settings, a->setting, number, a->unit);
    return true;
}

static bool set_fifo(const struct translation *t, const struct attribute *a, const char *value)
{
    if (strcasecmp(value, t->is_fifo ? "true" : "false") != 0)
        return reject_value(t, a,
                            t->is_new ? "Must be true or false" : "Modifying queue type is not supported");
    if (t->is_new && t->is_fifo)
        add(t->settings, "order", "key");
    return true;
}

static bool set_option(const struct translation *t, const struct attribute *a, const char *value)
{
    bool is_default = value[0] == '\0' || strcasecmp(value, a->standard) == 0;
    if (!is_default && strcasecmp(value, a->alternative) != 0)
        return reject_value(t, a, "Must be %s or %s", a->standard, a->alternative);

    add(t->settings, a->setting, is_default ? NULL : a->alternative);
    return true;
}

static bool set_fifo_option(const struct translation *t, const struct attribute *a, const char *value)
{
    if (!t->is_fifo)
        return strcasecmp(value, a->standard) == 0 || reject_name(t->error, a->name);
    if (t->is_partitioned && strcmp(a->setting, SQS_ATTRIBUTE_DEDUPLICATION_SCOPE) == 0 &&
        strcasecmp(value, a->alternative) != 0)
        return reject_value(t, a, "Must be messageGroup, because the queue has several partitions");
    return set_option(t, a, value);
}

static bool set_kms_key(const struct translation *t, const struct attribute *a, const char *value)
{
    return value[0] == '\0' ||
           sqs_error_set(t->error, "UnsupportedOperation",
                         "The attribute %s is not supported; use SqsManagedSseEnabled instead.", a->name);
}

static bool set_key_reuse(const struct translation *t, const struct attribute *a, const char *value)
{
    if (value[0] == '\0')
        add(t->settings, a->setting, NULL);
    return value[0] == '\0' || set_number(t, a, value);
}

/* The service checks the document. It is stored verbatim, because deployment tools compare what they read. */
static bool set_document(const struct translation *t, const struct attribute *a, const char *value)
{
    add(t->settings, a->setting, value[0] == '\0' || strcmp(value, "{}") == 0 ? NULL : value);
    return true;
}

/* Returns NULL, or the reason why the policy is invalid. */
static const char *add_redrive_policy(const struct translation *t, json_t *policy)
{
    const char *arn, *name;
    const struct queue_meta *target;
    json_t *limit;
    if (json_unpack(policy, "{s:s,s:o!}", "deadLetterTargetArn", &arn, "maxReceiveCount", &limit) != 0)
        return "Must be a JSON object with the members deadLetterTargetArn and maxReceiveCount";
    int64_t count = json_integer_value(limit);
    if (json_is_string(limit) ? !sqs_parse_number(json_string_value(limit), 1, RECEIVE_COUNT_MAX, &count)
                              : count < 1 || count > RECEIVE_COUNT_MAX)
        return "maxReceiveCount must be an integer from 1 to 1000";
    if ((name = sqs_arn_queue_name(arn)) == NULL)
        return "Invalid value for deadLetterTargetArn";
    if (!view_queue_by_name(t->session, VHOST_DEFAULT, name, &target) || target == NULL)
        return "Dead letter target does not exist";
    if (sqs_queue_is_fifo(target) != t->is_fifo)
        return "Dead-letter queue must be same type of queue as the source";
    add_number(t->settings, "max-attempts", count, "");
    add(t->settings, "dead-letter-queue", name);
    add(t->settings, "dead-letter", NULL);
    add(t->settings, "dead-letter-exchange", NULL);
    add(t->settings, "dead-letter-routing-key", NULL);
    return NULL;
}

static bool set_redrive_policy(const struct translation *t, const struct attribute *a, const char *value)
{
    if (value[0] == '\0' || strcmp(value, "{}") == 0) {
        add(t->settings, "max-attempts", "none");
        add(t->settings, "dead-letter-queue", NULL);
        return true;
    }
    json_t *policy = json_text_load_small(value, 0);
    const char *reason = add_redrive_policy(t, policy);
    json_decref(policy);
    return reason == NULL ||
           sqs_error_set(t->error, "InvalidParameterValue",
                         "Value %.300s for parameter %s is invalid. Reason: %s.", value, a->name, reason);
}

static const struct attribute attributes[] = {
    {"VisibilityTimeout", set_number, "lease", "s", .max = SQS_VISIBILITY_MAX_S},
    {"DelaySeconds", set_number, "delay", "s", .max = SQS_DELAY_MAX_S},
    {"MessageRetentionPeriod", set_number, "ttl", "s", .min = 1, .max = RETENTION_MAX_S},
    {"MaximumMessageSize", set_number, "max-message-bytes", "", .min = 1024, .max = MESSAGE_BYTES_MAX},
    {"ReceiveMessageWaitTimeSeconds", set_number, SQS_ATTRIBUTE_RECEIVE_WAIT, "", .max = SQS_WAIT_MAX_S},
    {"RedrivePolicy", .set = set_redrive_policy},
    {"FifoQueue", .set = set_fifo},
    {"ContentBasedDeduplication", set_fifo_option, SQS_ATTRIBUTE_CONTENT_DEDUPLICATION, .standard = "false",
     .alternative = "true"},
    {"DeduplicationScope", set_fifo_option, SQS_ATTRIBUTE_DEDUPLICATION_SCOPE, .standard = "queue",
     .alternative = "messageGroup"},
    {"FifoThroughputLimit", set_fifo_option, ATTRIBUTE_THROUGHPUT_LIMIT, .standard = "perQueue",
     .alternative = "perMessageGroupId"},
    {"RedriveAllowPolicy", set_document, .setting = SETTING_REDRIVE_ALLOW},
    {"Policy", set_document, .setting = SETTING_ACCESS_POLICY},
    {"SqsManagedSseEnabled", set_option, SETTING_ENCRYPTION, .standard = "false", .alternative = "true"},
    {"KmsMasterKeyId", .set = set_kms_key},
    {"KmsDataKeyReusePeriodSeconds", set_key_reuse, ATTRIBUTE_KEY_REUSE, "", .min = 60, .max = 86400,
     .is_hint = true},
    {.name = "QueueArn"},
    {.name = "CreatedTimestamp"},
    {.name = "LastModifiedTimestamp"},
    {"ApproximateNumberOfMessages", .is_count = true},
    {"ApproximateNumberOfMessagesNotVisible", .is_count = true},
    {"ApproximateNumberOfMessagesDelayed", .is_count = true},
    {"All", .is_count = true},
    {0},
};

static const struct attribute *find_attribute(const char *name)
{
    for (const struct attribute *a = attributes; a->name != NULL; a++)
        if (strcmp(a->name, name) == 0)
            return a;
    return NULL;
}

static bool add_attributes(const struct translation *t, json_t *values, bool wants_hints)
{
    const char *key;
    json_t *value;
    json_object_foreach (values, key, value) {
        const struct attribute *a = find_attribute(key);
        if (a == NULL || a->set == NULL)
            return reject_name(t->error, key);
        if (json_string_value(value) == NULL)
            return reject_value(t, a, "Must be a string");
        if (a->is_hint == wants_hints && !a->set(t, a, json_string_value(value)))
            return false;
    }
    return true;
}

bool sqs_settings_add_attributes(struct sqs_settings *settings, const struct session *session,
                                 const char *name, const struct queue_meta *q, json_t *values,
                                 struct sqs_error *error)
{
    const struct translation t = {settings,
                                  session,
                                  .is_new = q == NULL,
                                  .is_fifo = q != NULL ? sqs_queue_is_fifo(q) : sqs_name_is_fifo(name),
                                  .is_partitioned = q != NULL && q->settings.partitions > 1,
                                  .error = error};
    bool is_valid = add_attributes(&t, values, false);
    settings->compared_count = settings->count;
    settings->compared_attribute_count = settings->attribute_count;
    return is_valid && add_attributes(&t, values, true);
}

void sqs_settings_add_policy(struct sqs_settings *settings, const char *text)
{
    add(settings, SETTING_ACCESS_POLICY, text[0] != '\0' ? text : NULL);
}

/* ---- reading attributes ---- */

bool sqs_check_attribute_names(json_t *names, bool *needs_stats, struct sqs_error *error)
{
    *needs_stats = false;
    for (size_t i = 0; i < json_array_size(names); i++) {
        const char *name = json_string_value(json_array_get(names, i));
        if (name == NULL)
            return sqs_error_set(error, "InvalidParameterValue", "AttributeNames must be a list of strings.");
        const struct attribute *a = find_attribute(name);
        if (a == NULL)
            return reject_name(error, name);
        *needs_stats |= a->is_count;
    }
    return true;
}

bool sqs_redrive_target(const struct queue_meta *q, char name[QUEUE_NAME_MAX + 1])
{
    queue_dead_letter_name(q->name, &q->settings, name);
    return q->settings.dead_letter == DEAD_LETTER_QUEUE && q->settings.max_attempts != QUEUE_NO_LIMIT;
}

static void put_number(json_t *all, const char *name, int64_t number)
{
    json_object_set_new(all, name, json_sprintf("%" PRId64, number));
}

static void put_duration(json_t *all, const char *name, int64_t duration_ms)
{
    if (duration_ms != QUEUE_NO_LIMIT)
        put_number(all, name, (duration_ms + 999) / 1000);
}

static void put_verbatim_attributes(json_t *all, const struct queue_meta *q)
{
    for (const struct attribute *a = attributes; a->name != NULL; a++)
        if (a->set == set_document || a->is_hint)
            json_object_set_new(all, a->name,
                                json_string(a->is_hint
                                                ? management_attribute(&q->management, a->setting)
                                                : queue_setting_value(q->set, q->set_count, a->setting)));
}

static void put_redrive_policy(json_t *all, const struct sqs_call *call, const struct queue_meta *q)
{
    char target[QUEUE_NAME_MAX + 1];
    if (!sqs_redrive_target(q, target))
        return;
    json_t *policy = json_pack("{s:o,s:I}", "deadLetterTargetArn", sqs_queue_arn(call, target),
                               "maxReceiveCount", (json_int_t)q->settings.max_attempts);
    char *text = json_dumps(policy, 0);
    json_object_set_new(all, "RedrivePolicy", json_string(text));
    free(text);
    json_decref(policy);
}

static void put_fifo_options(json_t *all, const struct queue_meta *q)
{
    json_object_set_new(all, "FifoQueue", json_string("true"));
    for (const struct attribute *a = attributes; a->name != NULL; a++) {
        if (a->set != set_fifo_option)
            continue;
        const char *value = management_attribute(&q->management, a->setting);
        bool is_set = value != NULL && strcmp(value, a->alternative) == 0;
        json_object_set_new(all, a->name, json_string(is_set ? a->alternative : a->standard));
    }
    if (sqs_queue_deduplicates_per_group(q))
        json_object_set_new(all, "DeduplicationScope", json_string("messageGroup"));
}

static json_t *all_attributes(const struct sqs_call *call, const struct queue_meta *q,
                              const struct queue_stats *stats)
{
    int64_t max_bytes = q->settings.max_message_bytes;
    json_t *all = json_object();
    json_object_set_new(all, "QueueArn", sqs_queue_arn(call, q->name));
    put_number(all, "ApproximateNumberOfMessages", (int64_t)stats->ready);
    put_number(all, "ApproximateNumberOfMessagesNotVisible", (int64_t)(stats->in_flight + stats->moving));
    put_number(all, "ApproximateNumberOfMessagesDelayed", (int64_t)stats->delayed);
    const struct service *service = call->session->service;
    put_number(all, "CreatedTimestamp", service_timestamp_of(service, q->created_ms) / 1000);
    put_number(all, "LastModifiedTimestamp", service_timestamp_of(service, q->changed_ms) / 1000);
    put_number(all, "MaximumMessageSize",
               max_bytes == QUEUE_NO_LIMIT || max_bytes > MESSAGE_BYTES_MAX ? MESSAGE_BYTES_MAX : max_bytes);
    put_duration(all, "VisibilityTimeout", sqs_queue_visibility_timeout_ms(q));
    put_duration(all, "MessageRetentionPeriod", q->settings.ttl_ms);
    put_duration(all, "DelaySeconds", q->settings.delay_ms);
    put_duration(all, "ReceiveMessageWaitTimeSeconds", sqs_queue_receive_wait_ms(q));
    json_object_set_new(all, "SqsManagedSseEnabled",
                        json_string(queue_is_encrypted(call->session->service, q) ? "true" : "false"));
    put_verbatim_attributes(all, q);
    put_redrive_policy(all, call, q);
    if (sqs_queue_is_fifo(q))
        put_fifo_options(all, q);
    return all;
}

json_t *sqs_queue_attributes(const struct sqs_call *call, const struct queue_meta *q,
                             const struct queue_stats *stats, json_t *names)
{
    json_t *all = all_attributes(call, q, stats), *selected = json_object();
    for (size_t i = 0; i < json_array_size(names); i++) {
        const char *name = json_string_value(json_array_get(names, i));
        if (strcmp(name, "All") == 0) {
            json_decref(selected);
            return all;
        }
        if (json_object_get(all, name) != NULL)
            json_object_set(selected, name, json_object_get(all, name));
    }
    json_decref(all);
    return selected;
}

/* ---- tags ---- */

json_t *sqs_queue_tags(const struct queue_meta *q)
{
    json_t *tags = json_object();
    const struct queue_setting *all = q->management.attributes;
    for (size_t i = 0; i < q->management.attribute_count; i++)
        if (strncmp(all[i].name, TAG_PREFIX, strlen(TAG_PREFIX)) == 0)
            json_object_set_new(tags, all[i].name + strlen(TAG_PREFIX), json_string(all[i].value));
    return tags;
}

static size_t count_characters(const char *utf8)
{
    size_t count = 0;
    for (; *utf8 != '\0'; utf8++)
        count += (*utf8 & 0xc0) != 0x80;
    return count;
}

static bool reject_tag_key(struct sqs_error *error)
{
    return sqs_error_set(error, "InvalidParameterValue",
                         "Tag keys must be between 1 and %d characters in length.", TAG_KEY_MAX);
}

static bool add_tag(struct sqs_settings *settings, const char *key, const char *value,
                    struct sqs_error *error)
{
    char name[TAG_NAME_SIZE];
    if (key == NULL || key[0] == '\0' || count_characters(key) > TAG_KEY_MAX)
        return reject_tag_key(error);
    snprintf(name, sizeof(name), TAG_PREFIX "%s", key);
    add(settings, name, value);
    return true;
}

bool sqs_settings_add_tags(struct sqs_settings *settings, const char *name, const struct queue_meta *q,
                           json_t *tags, struct sqs_error *error)
{
    json_t *merged = q != NULL ? sqs_queue_tags(q) : json_object(), *value;
    json_object_update(merged, tags);
    size_t count = json_object_size(merged);
    json_decref(merged);
    if (count > TAGS_MAX)
        return sqs_error_set(error, "InvalidParameterValue", "Too many tags added for queue %s.", name);
    const char *key;
    json_object_foreach (tags, key, value) {
        if (json_string_value(value) == NULL || count_characters(json_string_value(value)) > TAG_VALUE_MAX)
            return sqs_error_set(error, "InvalidParameterValue",
                                 "Tag values must be strings of at most %d characters.", TAG_VALUE_MAX);
        if (!add_tag(settings, key, json_string_value(value), error))
            return false;
    }
    return true;
}

bool sqs_settings_remove_tags(struct sqs_settings *settings, json_t *keys, struct sqs_error *error)
{
    if (json_array_size(keys) == 0)
        return reject_tag_key(error);
    if (json_array_size(keys) > TAGS_MAX)
        return sqs_error_set(error, "InvalidParameterValue", "TagKeys may have at most %d keys.", TAGS_MAX);
    for (size_t i = 0; i < json_array_size(keys); i++)
        if (!add_tag(settings, json_string_value(json_array_get(keys, i)), NULL, error))
            return false;
    return true;
}
