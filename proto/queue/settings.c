/* Parses and checks queue settings; see settings.h. Applying a metadata command depends on these rules, so a
 * new setting or a different range changes the format. */
#include "proto/queue/settings.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include "proto/queue/setting_extent.h"
#include "proto/queue/subjects.h"
#include "proto/security/encrypted_text.h"
#include "proto/security/webhook_signature.h"
#include "proto/subject.h"
#include "proto/util/nearest.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define MS_PER_MINUTE INT64_C(60000)
#define MS_PER_DAY    INT64_C(86400000)
/* A hundred years. In nanoseconds and added to the current time, it still fits into 63 bits. */
#define DURATION_MAX_MS (36500 * MS_PER_DAY)

enum syntax { TEXT, CHOICE, NUMBER, SIZE, DURATION };

struct key {
    struct queue_setting_key public;
    enum syntax syntax;
    size_t offset, size; /* Of the field in struct queue_settings. */
    int64_t min, max;    /* The range of the value, or of a text's length. */
    enum setting_extent extent;
    bool allows_none;
    bool is_secret, lists_offsets, lists_subjects;
    enum { FOR_QUEUES, FOR_STREAMS, FOR_BOTH } scope;
    const char *choices[5]; /* In the order of the field's enum, followed by NULL. */
};

#define FIELD(name)                                                                                          \
    .offset = offsetof(struct queue_settings, name), .size = sizeof(((struct queue_settings *)0)->name)
#define RANGE(low, high) .min = (low), .max = (high)
#define LIMIT(low, high) RANGE(low, high), .allows_none = true
#define BOOLEAN          .choices = {"false", "true"}
#define WHOLE_QUEUE      .extent = EXTENT_WHOLE_QUEUE
#define EACH_PARTITION   .extent = EXTENT_EACH_PARTITION
#define SECRET           RANGE(1, QUEUE_NAME_MAX), .is_secret = true

/* clang-format off */
static const struct key keys[] = {
    {{"topic", "", "The topic that the queue reads. Without it, the queue has its own storage.", true},
     TEXT, FIELD(topic), WHOLE_QUEUE, RANGE(1, QUEUE_NAME_MAX), .scope = FOR_BOTH},
    {{"filter", "", "A selector that chooses the topic's records for an attached queue.", true},
     TEXT, FIELD(filter), WHOLE_QUEUE, RANGE(1, QUEUE_SETTING_VALUE_MAX)},
    {{"start", "latest", "The position in the topic at which an attached queue starts.", true},
     CHOICE, FIELD(start), WHOLE_QUEUE, .choices = {"latest", "earliest"}},
    {{"start-time", "none", "Starts an attached queue at the first record from this time on, in ms since the epoch.", true},
     NUMBER, FIELD(start_time_ms), WHOLE_QUEUE, LIMIT(0, INT64_MAX)},
    {{"start-offsets", "", "The offsets at which an attached queue starts in the listed partitions.", true},
     TEXT, FIELD(start_offsets), WHOLE_QUEUE, RANGE(1, QUEUE_SETTING_VALUE_MAX), .lists_offsets = true},
    {{"latest-before", "none", "Below this offset of a topic with subjects, an attached queue takes only the last record of each subject.", true},
     NUMBER, FIELD(latest_before), WHOLE_QUEUE, LIMIT(0, INT64_MAX)},
    {{"partitions", "1", "The number of partitions of the queue's own storage.", true},
     NUMBER, FIELD(partitions), WHOLE_QUEUE, RANGE(1, 256)},
    {{"replicas", "0", "The initial number of replicas of the queue's own storage; 0 is the cluster's default.", true},
     NUMBER, FIELD(replicas), WHOLE_QUEUE, RANGE(0, 7), .scope = FOR_BOTH},
    {{"priorities", "1", "The number of priority levels.", true},
     NUMBER, FIELD(priorities), WHOLE_QUEUE, RANGE(1, MESSAGE_PRIORITY_LEVELS)},
    {{"default-priority", "0", "The priority of a message that has none.", true},
     NUMBER, FIELD(default_priority), WHOLE_QUEUE, RANGE(0, MESSAGE_PRIORITY_LEVELS - 1)},
    {{"order", "none", "With key, only the oldest unsettled message of each key is delivered.", true},
     CHOICE, FIELD(ordered_by_key), WHOLE_QUEUE, .choices = {"none", "key"}},
    {{"auto-delete", "false", "Deletes the queue when its last consumer leaves.", true},
     CHOICE, FIELD(auto_delete), WHOLE_QUEUE, BOOLEAN},
    {{"stream", "false", "Makes the queue a stream: a topic to which exchanges route, and which consumers read from any offset.", true},
     CHOICE, FIELD(is_stream), WHOLE_QUEUE, BOOLEAN, .scope = FOR_BOTH},
    {{"subscription-of", "", "The exchange whose HTTP subscription the queue's webhook serves. The queue is deleted with that subscription.", true},
     TEXT, FIELD(subscription_of), WHOLE_QUEUE, RANGE(1, QUEUE_NAME_MAX)},

    {{"subjects", "", "Limits an attached queue to the records with these subjects. A change applies to the records after the last delivered one.", false},
     TEXT, FIELD(subjects), WHOLE_QUEUE, RANGE(1, QUEUE_SUBJECTS_BYTES_MAX), .lists_subjects = true},
    {{"deliver-subject", "", "The subject to which the queue of a push consumer sends its messages.", false},
     TEXT, FIELD(deliver_subject), WHOLE_QUEUE, RANGE(1, SUBJECT_MAX)},
    {{"hold", "true", "Unsettled messages of an attached queue suspend the topic's retention by age and its compaction.", false},
     CHOICE, FIELD(hold), WHOLE_QUEUE, BOOLEAN},
    {{"read-uncommitted", "false", "An attached queue also delivers the records of open and aborted transactions.", false},
     CHOICE, FIELD(reads_uncommitted), WHOLE_QUEUE, BOOLEAN},
    {{"lease", "30s", "The time that a consumer has to settle a message or to extend its lease. If it is set, consumer-timeout follows it.", false},
     DURATION, FIELD(lease_ms), WHOLE_QUEUE, RANGE(1, DURATION_MAX_MS)},
    {{"consumer-timeout", "none", "The lease for protocols that cannot extend one, such as AMQP. Unless it or lease is set, a new queue has 30m.", false},
     DURATION, FIELD(consumer_timeout_ms), WHOLE_QUEUE, LIMIT(1, DURATION_MAX_MS)},
    {{"max-attempts", "10", "The number of failures after which a message becomes a dead letter.", false},
     NUMBER, FIELD(max_attempts), WHOLE_QUEUE, LIMIT(1, INT64_MAX)},
    {{"backoff", "exponential", "The growth of the wait before each further attempt.", false},
     CHOICE, FIELD(backoff), WHOLE_QUEUE, .choices = {"exponential", "linear"}},
    {{"backoff-on", "failed", "The outcomes after which a message waits.", false},
     CHOICE, FIELD(backoff_on), WHOLE_QUEUE, .choices = {"failed", "released", "all", "none"}},
    {{"backoff-min", "1s", "The wait before the second attempt.", false},
     DURATION, FIELD(backoff_min_ms), WHOLE_QUEUE, RANGE(0, DURATION_MAX_MS)},
    {{"backoff-max", "5m", "The longest wait between two attempts.", false},
     DURATION, FIELD(backoff_max_ms), WHOLE_QUEUE, RANGE(0, DURATION_MAX_MS)},
    {{"jitter", "20", "Shortens each wait by a random share of up to this percentage.", false},
     NUMBER, FIELD(jitter_percent), WHOLE_QUEUE, RANGE(0, 100)},
    {{"delay", "0s", "The delay of a message that is published without its own.", false},
     DURATION, FIELD(delay_ms), WHOLE_QUEUE, RANGE(0, DURATION_MAX_MS)},
    {{"ttl", "none", "The time after which a message that was not delivered expires.", false},
     DURATION, FIELD(ttl_ms), WHOLE_QUEUE, LIMIT(0, DURATION_MAX_MS)},
    {{"expires", "none", "Deletes the queue after it was unused for this long.", false},
     DURATION, FIELD(expires_ms), WHOLE_QUEUE, LIMIT(1, DURATION_MAX_MS)},
    {{"max-length", "none", "The limit on ready messages in each partition.", false},
     NUMBER, FIELD(max_length), EACH_PARTITION, LIMIT(0, INT64_MAX)},
    {{"max-bytes", "none", "The limit on the bodies of the ready messages in each partition, or on the size of a stream.", false},
     SIZE, FIELD(max_bytes), EACH_PARTITION, LIMIT(0, INT64_MAX), .scope = FOR_BOTH},
    {{"max-age", "none", "The time for which a stream keeps its messages.", false},
     DURATION, FIELD(max_age_ms), WHOLE_QUEUE, LIMIT(1, DURATION_MAX_MS), .scope = FOR_STREAMS},
    {{"segment-bytes", "none", "The size of the files in which a stream stores and deletes its messages.", false},
     SIZE, FIELD(segment_bytes), WHOLE_QUEUE, LIMIT(1, INT64_MAX), .scope = FOR_STREAMS},
    {{"overflow", "drop-head", "The action when a message exceeds max-length or max-bytes, which hold in each partition.", false},
     CHOICE, FIELD(overflow), EACH_PARTITION, .choices = {"drop-head", "reject-publish", "reject-publish-dlx"}},
    {{"max-message-bytes", "none", "The limit on the body of a published message.", false},
     SIZE, FIELD(max_message_bytes), WHOLE_QUEUE, LIMIT(0, INT64_MAX)},
    {{"schema-validation", "none", "Rejects a message whose schema id, or whose payload, does not match schema-subject.", false},
     CHOICE, FIELD(schema_validation), WHOLE_QUEUE, .choices = {"none", "id", "payload"}},
    {{"schema-subject", "", "The subject of the schema registry for schema-validation, instead of NAME-value.", false},
     TEXT, FIELD(schema_subject), WHOLE_QUEUE, RANGE(1, QUEUE_NAME_MAX)},
    {{"max-in-flight", "none", "The limit on leased messages in each partition.", false},
     NUMBER, FIELD(max_in_flight), EACH_PARTITION, LIMIT(1, INT64_MAX)},
    {{"count-backlog", "false", "Makes the leader read the backlog ahead, so that a queue with a filter counts its ready messages exactly.", false},
     CHOICE, FIELD(counts_backlog), WHOLE_QUEUE, BOOLEAN},
    {{"single-active-consumer", "false", "Delivers to one consumer at a time in each partition.", false},
     CHOICE, FIELD(single_active_consumer), EACH_PARTITION, BOOLEAN},
    {{"key-affinity", "none", "Keeps the messages of a key with one consumer: until it leaves (sticky), or until consumers join or leave (balanced).", false},
     CHOICE, FIELD(key_affinity), WHOLE_QUEUE, .choices = {"none", "sticky", "balanced"}},
    {{"rate", "none", "The limit on deliveries per second, over all partitions.", false},
     NUMBER, FIELD(rate), WHOLE_QUEUE, LIMIT(1, 1000000000)},
    {{"dedup-window", "none", "Drops a message whose id was already published within this time. The ids are compared in each partition.", false},
     DURATION, FIELD(dedup_window_ms), EACH_PARTITION, LIMIT(1, DURATION_MAX_MS)},
    {{"dead-letter", "queue", "The destination of dead letters.", false},
     CHOICE, FIELD(dead_letter), WHOLE_QUEUE, .choices = {"queue", "exchange", "drop"}},
    {{"dead-letter-on", "all", "Which messages become dead letters: all; failed, which were rejected or have used up their attempts; or exhausted, only the latter. The others are dropped.", false},
     CHOICE, FIELD(dead_letter_on), WHOLE_QUEUE, .choices = {"all", "failed", "exhausted"}},
    {{"dead-letter-queue", "", "The queue for dead letters, instead of NAME.dead. It is created on demand.", false},
     TEXT, FIELD(dead_letter_queue), WHOLE_QUEUE, RANGE(1, QUEUE_NAME_MAX)},
    {{"dead-letter-exchange", "", "The exchange for dead letters. An empty name is the default exchange.", false},
     TEXT, FIELD(dead_letter_exchange), WHOLE_QUEUE, RANGE(0, QUEUE_NAME_MAX)},
    {{"dead-letter-routing-key", "", "Replaces the routing keys of a dead letter in that exchange.", false},
     TEXT, FIELD(dead_letter_routing_key), WHOLE_QUEUE, RANGE(0, QUEUE_NAME_MAX)},
    {{"dead-letter-strategy", "at-most-once", "With at-least-once, which needs overflow=reject-publish, every dead letter without a route waits. If unset, only a native queue's failed ones do.", false},
     CHOICE, FIELD(dead_letter_strategy), WHOLE_QUEUE, .choices = {"at-most-once", "at-least-once"}},
    {{"breaker", "none", "Pauses the queue if dead letters exceed this percentage of breaker-window, which is checked in each partition.", false},
     NUMBER, FIELD(breaker_percent), EACH_PARTITION, LIMIT(0, 99)},
    {{"breaker-window", "100", "The number of recently settled messages that the breaker evaluates in each partition.", false},
     NUMBER, FIELD(breaker_window), EACH_PARTITION, RANGE(1, 10000)},
    {{"paused", "false", "Stops deliveries. The breaker sets the value breaker.", false},
     CHOICE, FIELD(paused), WHOLE_QUEUE, .choices = {"false", "true", "breaker"}},
    {{"amqp-type", "none", "The type that an AMQP client declared. Policies select by it, and replace the defaults of that declaration.", false},
     CHOICE, FIELD(amqp_type), WHOLE_QUEUE, .choices = {"none", "classic", "quorum"}},
    {{"amqp-nack", "failed", "The outcome of a message that an AMQP 0-9-1 client requeues with basic.nack. A released one uses up no attempt.", false},
     CHOICE, FIELD(amqp_nack), WHOLE_QUEUE, .choices = {"failed", "released"}},

    {{SETTING_ACCESS_POLICY, "", "A policy document in JSON, whose Deny statements restrict every protocol.", false},
     TEXT, FIELD(access_policy), WHOLE_QUEUE, RANGE(1, POLICY_DOCUMENT_MAX), .scope = FOR_BOTH},
    {{SETTING_REDRIVE_ALLOW, "", "A document in JSON that names the queues whose dead letters this one accepts.", false},
     TEXT, FIELD(redrive_allow_policy), WHOLE_QUEUE, RANGE(1, 4096), .scope = FOR_BOTH},
    {{SETTING_ENCRYPTION, "false", "Requires the setting disks-encrypted on every node.", false},
     CHOICE, FIELD(requires_encryption), WHOLE_QUEUE, BOOLEAN, .scope = FOR_BOTH},

    {{"webhook-url", "", "The URL to which the cluster posts each message. The nodes' webhook-hosts must allow it.", false},
     TEXT, FIELD(webhook_url), WHOLE_QUEUE, RANGE(1, QUEUE_SETTING_VALUE_MAX)},
    {{"webhook-secret", "", "Signs the webhook's requests. It is never shown.", false},
     TEXT, FIELD(webhook_secret), WHOLE_QUEUE, SECRET},
    {{"webhook-timeout", "15s", "The time that the webhook has to respond.", false},
     DURATION, FIELD(webhook_timeout_ms), WHOLE_QUEUE, RANGE(1, 15 * MS_PER_MINUTE)},
    {{"webhook-concurrency", "8", "The limit on the webhook's requests in flight.", false},
     NUMBER, FIELD(webhook_concurrency), WHOLE_QUEUE, RANGE(1, 64)},
    {{"callback-secret", "", "Lets HTTP requests name a callback URL, and signs the callbacks. It is never shown.", false},
     TEXT, FIELD(callback_secret), WHOLE_QUEUE, SECRET},
};
/* clang-format on */

enum { KEY_COUNT = sizeof keys / sizeof keys[0] };
_Static_assert(KEY_COUNT <= 64, "a set of settings is a mask of 64 bits");
_Static_assert(KEY_COUNT + 2 * LABELS_MAX <= QUEUE_SETTINGS_MAX, "a queue must be able to set every setting");

const struct queue_setting_key *queue_setting_key(size_t index)
{
    return index < KEY_COUNT ? &keys[index].public : NULL;
}

static const struct key *find_key(const char *name)
{
    for (size_t i = 0; i < KEY_COUNT; i++)
        if (strcmp(keys[i].public.name, name) == 0)
            return &keys[i];
    return NULL;
}

const struct queue_setting_key *queue_setting_find(const char *name)
{
    const struct key *key = find_key(name);
    return key != NULL ? &key->public : NULL;
}

enum setting_extent queue_setting_extent(const struct queue_setting_key *key)
{
    return ((const struct key *)key)->extent;
}

bool queue_setting_fits(const char *name, bool is_stream)
{
    const struct key *key = find_key(name);
    return key == NULL || key->scope != (is_stream ? FOR_QUEUES : FOR_STREAMS);
}

static size_t url_origin_length(const char *url)
{
    const char *separator = strstr(url, "://");
    size_t start = separator != NULL ? (size_t)(separator - url) + strlen("://") : 0;
    return start + strcspn(url + start, "/?");
}

bool queue_setting_is_secret(const char *name)
{
    const struct key *key = find_key(name);
    return key != NULL && key->is_secret;
}

static bool url_may_hold_token(const char *url)
{
    enum { TOKEN_LENGTH_MIN = 16 };
    for (const char *slash = url + url_origin_length(url); *slash == '/';) {
        size_t length = strcspn(++slash, "/");
        if (length >= TOKEN_LENGTH_MIN)
            return true;
        slash += length;
    }
    return strchr(url, '?') != NULL;
}

bool queue_setting_needs_encryption(const char *name, const char *value)
{
    return queue_setting_is_secret(name) || (strcmp(name, "webhook-url") == 0 && url_may_hold_token(value));
}

bool queue_setting_is_encrypted(const char *name, const char *value)
{
    return encrypted_text_key_id(value) != 0 &&
           (queue_setting_is_secret(name) || strcmp(name, "webhook-url") == 0);
}

int queue_setting_logged_length(const char *name, const char *shown)
{
    return (int)(queue_setting_needs_encryption(name, shown) ? url_origin_length(shown) : strlen(shown));
}

const char *queue_setting_shown(const char *name, const char *value)
{
    return value != NULL && (queue_setting_is_secret(name) || queue_setting_is_encrypted(name, value))
               ? QUEUE_SETTING_HIDDEN
               : value;
}

const char *queue_setting_value(const struct queue_setting *set, size_t count, const char *name)
{
    while (count-- > 0)
        if (strcmp(set[count].name, name) == 0)
            return set[count].value;
    return NULL;
}

const struct queue_setting *queue_settings_difference(const struct queue_setting *set, size_t count,
                                                      const struct queue_setting *changes,
                                                      size_t change_count)
{
    for (size_t i = 0; i < change_count; i++) {
        const char *value = queue_setting_value(set, count, changes[i].name), *wanted = changes[i].value;
        if (value == NULL || wanted == NULL ? value != wanted : strcmp(value, wanted) != 0)
            return &changes[i];
    }
    return NULL;
}

size_t queue_settings_bytes(const struct queue_setting *set, size_t count)
{
    size_t bytes = 0;
    for (size_t i = 0; i < count; i++)
        bytes += set[i].value != NULL ? strlen(set[i].name) + strlen(set[i].value) : 0;
    return bytes;
}

static int add_label(struct label_usage *usage, const char *name, const char *value, struct error *error)
{
    return label_usage_add(usage, name, value, error);
}

int exchange_setting_check(struct label_usage *usage, const char *name, const char *value,
                           struct error *error)
{
    if (label_key(name) != NULL)
        return value != NULL ? add_label(usage, name, value, error) : 0;

    size_t limit;
    if (strcmp(name, SETTING_ACCESS_POLICY) == 0)
        limit = POLICY_DOCUMENT_MAX;
    else if (strcmp(name, SETTING_DELIVERY_POLICY) == 0)
        limit = 4096;
    else
        return error_set(error, ERR_INVALID_CONFIG,
                         "unknown exchange setting %.64s; allowed: " SETTING_ACCESS_POLICY
                         ", " SETTING_DELIVERY_POLICY ", label.KEY",
                         name);

    if (value != NULL && strlen(value) > limit)
        return error_set(error, ERR_INVALID_CONFIG, "%s is too long; allowed: %zu bytes", name, limit);
    return 0;
}

/* ---- lists of offsets ---- */

/* Reads a decimal number and advances `text`. Returns -1 if there is none, or if it could overflow. */
static int64_t read_number(const char **text)
{
    enum { DIGITS_MAX = 18 };
    size_t digits = strspn(*text, "0123456789");
    int64_t value = digits > 0 && digits <= DIGITS_MAX ? strtoll(*text, NULL, 10) : -1;
    *text += digits;
    return value;
}

/* Sets `offset` if the list has an entry for the partition. Returns false if the list is malformed. */
static bool find_offset(const char *list, uint32_t partition, int64_t *offset)
{
    for (;; list++) {
        int64_t index = read_number(&list);
        int64_t value = index >= 0 && *list++ == ':' ? read_number(&list) : -1;
        if (value < 0)
            return false;
        if (index == partition)
            *offset = value;
        if (*list != ',')
            return *list == '\0';
    }
}

int64_t queue_settings_start_offset(const struct queue_settings *s, uint32_t partition)
{
    int64_t offset = -1;
    return s->start_offsets != NULL && find_offset(s->start_offsets, partition, &offset) ? offset : -1;
}

/* ---- one setting ---- */

static bool parse_choice(const struct key *key, const char *text, int64_t *value)
{
    for (*value = 0; key->choices[*value] != NULL; ++*value)
        if (strcmp(key->choices[*value], text) == 0)
            return true;
    return false;
}

/* Parses any syntax but TEXT. */
static bool parse_value(const struct key *key, const char *text, int64_t *value)
{
    if (key->syntax == CHOICE)
        return parse_choice(key, text, value);
    if (key->allows_none && strcmp(text, "none") == 0) {
        *value = QUEUE_NO_LIMIT;
        return true;
    }
    bool has_unit = text[strspn(text, "0123456789.")] != '\0';
    bool is_valid;
    if (key->syntax == DURATION) /* The unit is required, because "30" could mean seconds or milliseconds. */
        is_valid = (has_unit || strcmp(text, "0") == 0) && units_parse_duration(text, value);
    else
        is_valid = (key->syntax == SIZE || (!has_unit && strchr(text, '.') == NULL)) &&
                   units_parse_size(text, value);
    return is_valid && *value >= key->min && *value <= key->max;
}

static bool subjects_are_valid(const char *text)
{
    struct queue_subjects subjects;
    return queue_subjects_parse(&subjects, text);
}

/* Stores the value in the key's field. Returns false if the key does not allow it. */
static bool assign(struct queue_settings *settings, const struct key *key, const char *text)
{
    char *field = (char *)settings + key->offset;
    int64_t value = (int64_t)strlen(text);
    if (key->syntax == TEXT) {
        memcpy(field, &text, sizeof text);
        if (queue_setting_is_encrypted(key->public.name, text))
            return value <= ENCRYPTED_TEXT_LENGTH(key->max);
        return value >= key->min && value <= key->max &&
               (!key->is_secret || webhook_secrets_are_valid(text)) &&
               (!key->lists_subjects || subjects_are_valid(text)) &&
               (!key->lists_offsets || find_offset(text, 0, &value));
    }
    if (value > QUEUE_NAME_MAX || !parse_value(key, text, &value))
        return false;
    if (key->size == sizeof(bool))
        memcpy(field, &(bool){value != 0}, key->size);
    else if (key->size == sizeof(uint32_t))
        memcpy(field, &(uint32_t){(uint32_t)value}, key->size);
    else
        memcpy(field, &value, key->size);
    return true;
}

void queue_setting_allowed(const struct queue_setting_key *public, char *text, size_t size)
{
    const struct key *key = (const struct key *)public;
    const char *none = key->allows_none ? ", or none" : "";
    switch (key->syntax) {
    case TEXT:
        if (key->is_secret)
            snprintf(text, size, "whsec_ and 24 to 64 bytes in base64");
        else if (key->lists_subjects)
            snprintf(text, size, "up to %d patterns such as orders.* eu.>, in %" PRId64 " bytes",
                     QUEUE_SUBJECTS_MAX, key->max);
        else if (key->lists_offsets)
            snprintf(text, size, "a list such as 0:120,3:77, of up to %" PRId64 " bytes", key->max);
        else
            snprintf(text, size, "%" PRId64 " to %" PRId64 " bytes", key->min, key->max);
        break;
    case CHOICE:
        for (size_t i = 0, used = 0; key->choices[i] != NULL && used < size; i++)
            used += (size_t)snprintf(text + used, size - used, "%s%s", i > 0 ? ", " : "", key->choices[i]);
        break;
    case NUMBER:
        if (key->max == INT64_MAX)
            snprintf(text, size, "%" PRId64 " or more%s", key->min, none);
        else
            snprintf(text, size, "%" PRId64 " to %" PRId64 "%s", key->min, key->max, none);
        break;
    case SIZE:
        snprintf(text, size, "a size such as 64MiB%s", none);
        break;
    case DURATION:
        if (key->max < MS_PER_DAY)
            snprintf(text, size, "%" PRId64 "ms to %" PRId64 "m%s", key->min, key->max / MS_PER_MINUTE, none);
        else
            snprintf(text, size, "%" PRId64 "ms to %" PRId64 "d%s", key->min, key->max / MS_PER_DAY, none);
        break;
    }
}

const char *queue_setting_placeholder(const struct queue_setting_key *public)
{
    static const char *const words[] = {
        [TEXT] = "TEXT", [CHOICE] = "VALUE", [NUMBER] = "N", [SIZE] = "SIZE", [DURATION] = "TIME"};
    return words[((const struct key *)public)->syntax];
}

const char *queue_setting_with_unit(const char *name, const char *value, char *out)
{
    const struct key *key = (const struct key *)queue_setting_find(name);
    int64_t plain;
    if (key != NULL && key->syntax == DURATION && units_parse_duration(value, &plain))
        return units_format_duration((uint64_t)plain, out);
    if (key != NULL && key->syntax == SIZE && units_parse_size(value, &plain))
        return units_format_size((uint64_t)plain, out);
    return value;
}

static int reject_name(const char *name, struct error *error)
{
    const char *names[KEY_COUNT];
    for (size_t i = 0; i < KEY_COUNT; i++)
        names[i] = keys[i].public.name;

    const char *nearest = nearest_name(name, names, KEY_COUNT);
    if (nearest != NULL)
        return error_set(error, ERR_INVALID_CONFIG, "unknown queue setting %.64s; did you mean %s?", name,
                         nearest);
    return error_set(error, ERR_INVALID_CONFIG,
                     "unknown queue setting %.64s; see docs/reference/queue-settings.md", name);
}

static int reject_value(const struct key *key, const char *value, struct error *error)
{
    if (error == NULL)
        return ERR_INVALID_CONFIG;

    const char *name = key->public.name;
    const char *syntax = key->syntax == DURATION ? "a duration with one unit (ms, s, min, h or d), " : "";
    char allowed[96];
    queue_setting_allowed(&key->public, allowed, sizeof allowed);
    (void)error_set(error, ERR_INVALID_CONFIG, "%s=%.64s is invalid; allowed: %s%s", name,
                    queue_setting_shown(name, value), syntax, allowed);

    if (strcmp(name, "backoff") == 0)
        error_append(error, ". backoff-min and backoff-max set the waits");
    error->may_quote_secret = strcmp(name, "webhook-url") == 0;
    return error->code;
}

/* ---- all settings ---- */

/* The violation of a rule that involves several settings. */
struct conflict {
    const char *setting; /* As in queue_settings_check. */
    const char *text;    /* NULL if no rule is violated. */
};
#define NO_CONFLICT ((struct conflict){0})

static struct conflict check_storage(const struct queue_settings *s)
{
    if (s->topic == NULL) {
        if (s->start_offsets != NULL || s->start_time_ms != QUEUE_NO_LIMIT)
            return (struct conflict){
                "start-time", "start-time and start-offsets apply only to an attached queue; set topic too"};
        if (s->subjects != NULL || s->latest_before != QUEUE_NO_LIMIT)
            return (struct conflict){
                "subjects", "subjects and latest-before apply only to an attached queue; set topic too"};
        if (s->reads_uncommitted)
            return (struct conflict){"read-uncommitted",
                                     "read-uncommitted applies only to an attached queue; set topic too"};
        bool is_misplaced = s->filter != NULL || s->start != QUEUE_START_LATEST || !s->hold;
        if (is_misplaced)
            return (struct conflict){"filter",
                                     "filter, start and hold apply only to an attached queue; set topic too"};
        return NO_CONFLICT;
    }
    if (s->partitions != 1 || s->replicas != 0)
        return (struct conflict){
            "", "an attached queue has the partitions and replicas of its topic; remove these settings"};
    if (s->is_stream && (s->max_age_ms != QUEUE_NO_LIMIT || s->max_bytes != QUEUE_NO_LIMIT ||
                         s->segment_bytes != QUEUE_NO_LIMIT))
        return (struct conflict){
            "", "a stream with the setting topic has that topic's retention; remove max-age, max-bytes and "
                "segment-bytes"};
    if (s->overflow != OVERFLOW_DROP_HEAD)
        return (struct conflict){
            "", "an attached queue cannot reject the topic's records; overflow must be drop-head"};
    if (s->dedup_window_ms != QUEUE_NO_LIMIT)
        return (struct conflict){
            "", "an attached queue cannot drop the topic's records; dedup-window must be none"};
    if (s->delay_ms != 0 || s->max_message_bytes != QUEUE_NO_LIMIT)
        return (struct conflict){
            "",
            "an attached queue takes the topic's records as they are; remove delay and max-message-bytes"};
    if (s->schema_validation != CONTRACT_NONE || s->schema_subject != NULL)
        return (struct conflict){
            "",
            "an attached queue has the contract of its topic; remove schema-validation and schema-subject, "
            "and set the topic's value.schema.validation"};
    if (s->start != QUEUE_START_LATEST && s->start_time_ms != QUEUE_NO_LIMIT)
        return (struct conflict){"start-time", "start-time excludes start=earliest; remove one of them"};
    return NO_CONFLICT;
}

static bool has_default(const struct queue_settings *s, const struct key *key)
{
    struct queue_settings defaults = {0};
    if (key->syntax != TEXT)
        (void)assign(&defaults, key, key->public.default_value);
    return queue_settings_agree(s, &defaults, key->public.name);
}

/* Returns a key that is set although it does not apply to this kind of queue, or NULL. `values` has the text
 * of each key that is set. */
static const struct key *find_out_of_scope(const struct queue_settings *s, const char *const *values)
{
    for (size_t i = 0; i < KEY_COUNT; i++)
        if (values[i] != NULL && keys[i].scope == (s->is_stream ? FOR_QUEUES : FOR_STREAMS) &&
            !has_default(s, &keys[i]))
            return &keys[i];
    return NULL;
}

static struct conflict check_delivery(const struct queue_settings *s)
{
    if (s->ordered_by_key && s->priorities > 1)
        return (struct conflict){"order", "order=key excludes priorities; remove one of them"};
    if ((s->subjects != NULL || s->latest_before != QUEUE_NO_LIMIT) && s->priorities > 1)
        return (struct conflict){"subjects",
                                 "subjects and latest-before exclude priorities; remove one of them"};
    if (s->key_affinity != KEY_AFFINITY_NONE && s->webhook_url != NULL)
        return (struct conflict){
            "key-affinity",
            "key-affinity needs connected consumers, so it excludes webhooks; use order=key instead"};
    if (s->default_priority >= s->priorities)
        return (struct conflict){"default-priority", "default-priority must be below priorities"};
    if (s->backoff_min_ms > s->backoff_max_ms)
        return (struct conflict){"backoff-min", "backoff-min must not exceed backoff-max; set both"};
    if (s->webhook_url != NULL && s->auto_delete)
        return (struct conflict){
            "webhook-url", "webhook-url excludes auto-delete, because an election would delete the queue"};
    return NO_CONFLICT;
}

static struct conflict check_dead_letters(const struct queue_settings *s)
{
    if (s->dead_letter_on != DEAD_LETTER_ON_ALL && s->overflow == OVERFLOW_REJECT_PUBLISH_DLX)
        return (struct conflict){"overflow",
                                 "overflow=reject-publish-dlx needs dead-letter-on=all; use reject-publish"};
    if (s->dead_letter != DEAD_LETTER_QUEUE && s->dead_letter_queue != NULL)
        return (struct conflict){"dead-letter-queue", "dead-letter-queue needs dead-letter=queue"};
    if (s->dead_letter == DEAD_LETTER_EXCHANGE && s->dead_letter_exchange == NULL)
        return (struct conflict){"dead-letter", "dead-letter=exchange needs dead-letter-exchange"};
    if (s->dead_letter != DEAD_LETTER_EXCHANGE &&
        (s->dead_letter_exchange != NULL || s->dead_letter_routing_key != NULL))
        return (struct conflict){
            "dead-letter-exchange",
            "dead-letter-exchange and dead-letter-routing-key need dead-letter=exchange"};
    return NO_CONFLICT;
}

static bool is_repeated_later(const struct queue_setting *set, size_t count, size_t index)
{
    for (size_t i = index + 1; i < count; i++)
        if (strcmp(set[i].name, set[index].name) == 0)
            return true;
    return false;
}

static int check_labels(const struct queue_setting *set, size_t count, struct error *error)
{
    struct label_usage usage = {0};
    int rc = 0;
    for (size_t i = 0; i < count && rc == 0; i++)
        if (label_key(set[i].name) != NULL && set[i].value != NULL && !is_repeated_later(set, count, i))
            rc = add_label(&usage, set[i].name, set[i].value, error);
    return rc;
}

int queue_settings_check(struct queue_settings *settings, const struct queue_setting *set, size_t count,
                         const char **setting, struct error *error)
{
    const char *values[KEY_COUNT] = {NULL};
    *settings = (struct queue_settings){0};
    *setting = "";
    for (size_t i = 0; i < count; i++) {
        if (label_key(set[i].name) != NULL)
            continue;
        const struct key *key = find_key(set[i].name);
        if (key == NULL) {
            *setting = set[i].name;
            return reject_name(set[i].name, error);
        }
        values[key - keys] = set[i].value;
    }

    for (size_t i = 0; i < KEY_COUNT; i++) {
        const char *value =
            values[i] != NULL || keys[i].syntax == TEXT ? values[i] : keys[i].public.default_value;
        if (value != NULL && !assign(settings, &keys[i], value)) {
            *setting = keys[i].public.name;
            return reject_value(&keys[i], value, error);
        }
    }
    if (settings->dead_letter_exchange != NULL && values[find_key("dead-letter") - keys] == NULL)
        settings->dead_letter = DEAD_LETTER_EXCHANGE;

    const struct key *misplaced = find_out_of_scope(settings, values);
    if (misplaced != NULL) {
        *setting = misplaced->public.name;
        return error_set(error, ERR_INVALID_CONFIG,
                         settings->is_stream ? "%s does not apply to a stream; remove it"
                                             : "%s applies only to a stream",
                         *setting);
    }
    if (settings->is_stream) /* It has no dead letters. */
        settings->dead_letter = DEAD_LETTER_DROP;

    struct conflict conflict = check_storage(settings);
    if (conflict.text == NULL)
        conflict = check_delivery(settings);
    if (conflict.text == NULL)
        conflict = check_dead_letters(settings);
    if (conflict.text != NULL) {
        *setting = conflict.setting;
        return error_set(error, ERR_INVALID_CONFIG, "%s", conflict.text);
    }
    return check_labels(set, count, error);
}

int queue_settings_parse(struct queue_settings *settings, const struct queue_setting *set, size_t count,
                         struct error *error)
{
    const char *setting;
    return queue_settings_check(settings, set, count, &setting, error);
}

bool queue_settings_agree(const struct queue_settings *a, const struct queue_settings *b, const char *name)
{
    const struct key *key = find_key(name);
    const void *left = (const char *)a + key->offset, *right = (const char *)b + key->offset;
    if (key->syntax != TEXT)
        return memcmp(left, right, key->size) == 0;
    const char *left_text = *(const char *const *)left, *right_text = *(const char *const *)right;
    return left_text == NULL || right_text == NULL ? left_text == right_text
                                                   : strcmp(left_text, right_text) == 0;
}

void queue_dead_letter_name(const char *queue, const struct queue_settings *settings,
                            char name[QUEUE_NAME_MAX + 1])
{
    enum { NAME_SIZE = QUEUE_NAME_MAX + 1 };
    size_t length = strlen(queue);
    if (settings->dead_letter_queue != NULL)
        snprintf(name, NAME_SIZE, "%s", settings->dead_letter_queue);
    else if (length + sizeof ".dead" <= NAME_SIZE)
        snprintf(name, NAME_SIZE, "%s.dead", queue);
    else /* The checksum keeps apart the queues whose names differ only in the part that is cut off. */
        snprintf(name, NAME_SIZE, "%.*s-%08" PRIx32 ".dead", (int)(NAME_SIZE - sizeof "-12345678.dead"),
                 queue, crc32c(0, queue, length));
}
