#include "node/frontend/nats/jetstream/streams/config.h"

#include "node/api/values.h"
#include "node/base/assert.h"
#include "node/frontend/nats/jetstream/streams/captures.h"
#include "node/frontend/nats/jetstream/streams/subjects.h"
#include "node/frontend/nats/subjects/subjects.h"
#include "node/service/queues/definitions/definitions.h"
#include "proto/util/memory.h"
#include <inttypes.h>

static const int64_t ns_per_ms = 1000000;

#define NO_COPIES             "a stream cannot copy another one; let a consumer or `flotilla pipe` do that"
#define ATTRIBUTE_COMPRESSION JS_ATTRIBUTE("compression")

static const struct js_field fields[] = {
    {"name", .type = JS_STRING},
    {"subjects", .type = JS_STRINGS},
    {"description", .type = JS_STRING},
    {"metadata", .type = JS_STRING_MAP},
    {"num_replicas", .type = JS_INTEGER},
    {"max_age", .type = JS_INTEGER},
    {"max_bytes", .type = JS_INTEGER},
    {"max_msgs", .type = JS_INTEGER},
    {"max_msgs_per_subject", .type = JS_INTEGER},
    {"max_msg_size", .type = JS_INTEGER},
    {"max_consumers", .type = JS_INTEGER},
    {"duplicate_window", .type = JS_INTEGER},
    {"no_ack", .type = JS_BOOLEAN},
    {"sealed", .type = JS_BOOLEAN},
    {"deny_delete", .type = JS_BOOLEAN},
    {"deny_purge", .type = JS_BOOLEAN},
    {"allow_direct", .type = JS_BOOLEAN},
    {"allow_rollup_hdrs", .type = JS_BOOLEAN},
    {"discard_new_per_subject", .type = JS_BOOLEAN},
    {"retention", .type = JS_STRING},
    {"discard", .type = JS_STRING},
    {"storage", .type = JS_STRING},
    {"compression", .type = JS_STRING},
    {"consumer_limits", .type = JS_OBJECT},
    {"subject_transform", .type = JS_OBJECT},
    {"republish", .type = JS_OBJECT},
    {"mirror", .hint = NO_COPIES},
    {"mirror_direct", .hint = NO_COPIES},
    {"sources", .hint = NO_COPIES},
    {"placement", .hint = "the cluster places the replicas, and `flotilla partition` moves them"},
    {"first_seq", .accepted = "1", .hint = "sequences start at 1"},
    {"persist_mode", .accepted = "default"},
    {0},
};
static const struct js_field consumer_limit_fields[] = {
    {"inactive_threshold", .type = JS_INTEGER}, {"max_ack_pending", .type = JS_INTEGER}, {0}};

/* The form in which a setting stores a field. */
enum form {
    FORM_TEXT,
    FORM_FLAG,      /* "true", or not set. */
    FORM_RARE_FLAG, /* The same, but the field is left out if it is false. */
    FORM_CHOICE,    /* One of `choices`. It is not set for the first, which is the default. */
    FORM_DISCARD,   /* A choice, which includes discard_new_per_subject. */
    FORM_LIMIT,     /* -1 means none. */
    FORM_DURATION,  /* Milliseconds instead of nanoseconds, rounded up, and -1 instead of 0. */
    FORM_SUBJECTS,
    FORM_JSON,
    FORM_CONSUMER_LIMITS,
    FORM_TRANSFORM,
};

/* The first settings of a stream_config have this order. The limits are always set, so that no default of the
 * cluster deletes messages. */
enum {
    MAX_AGE,
    MAX_BYTES,
    MAX_MESSAGES,
    MAX_PER_SUBJECT,
    RETENTION,
    STORAGE,
    MAX_CONSUMERS,
    CONSUMER_LIMITS,
    COMPRESSION
};
static const struct mapping {
    const char *field, *setting; /* A topic setting, an attribute, or NULL for a rule. */
    enum form form;
    bool is_final; /* An update cannot clear the flag. */
    const char *choices[3];
} mappings[] = {
    [MAX_AGE] = {"max_age", "retention.ms", .form = FORM_DURATION},
    [MAX_BYTES] = {"max_bytes", "retention.bytes", .form = FORM_LIMIT},
    [MAX_MESSAGES] = {"max_msgs", "retention.messages", .form = FORM_LIMIT},
    [MAX_PER_SUBJECT] = {"max_msgs_per_subject", "retention.subject.messages", .form = FORM_LIMIT},
    [RETENTION] = {"retention", "retention.policy", FORM_CHOICE,
                   .choices = {"limits", "interest", "workqueue"}},
    [STORAGE] = {"storage", NULL, FORM_CHOICE, .choices = {"file", "memory"}},
    [MAX_CONSUMERS] = {"max_consumers", "subjects.max.consumers", .form = FORM_LIMIT},
    [CONSUMER_LIMITS] = {"consumer_limits", ATTRIBUTE_CONSUMER_LIMITS, .form = FORM_CONSUMER_LIMITS},
    [COMPRESSION] = {"compression", ATTRIBUTE_COMPRESSION, FORM_CHOICE, .choices = {"none", "s2"}},
    {"discard", "retention.discard", FORM_DISCARD, .choices = {"old", "new"}},
    {"allow_rollup_hdrs", "retention.rollup", .form = FORM_FLAG},
    {"duplicate_window", TOPIC_CONFIG_DEDUP_WINDOW, .form = FORM_DURATION},
    {"subjects", TOPIC_SUBJECTS, .form = FORM_SUBJECTS},
    {"subject_transform", ATTRIBUTE_TRANSFORM, .form = FORM_TRANSFORM},
    {"republish", TOPIC_REPUBLISH, .form = FORM_TRANSFORM},
    {"max_msg_size", "subjects.max.message.bytes", .form = FORM_LIMIT},
    {"no_ack", ATTRIBUTE_NO_ACK, .form = FORM_RARE_FLAG},
    {"allow_direct", ATTRIBUTE_ALLOW_DIRECT, .form = FORM_FLAG},
    {"sealed", "subjects.sealed", FORM_FLAG, .is_final = true},
    {"deny_delete", ATTRIBUTE_DENY_DELETE, FORM_FLAG, .is_final = true},
    {"deny_purge", ATTRIBUTE_DENY_PURGE, FORM_FLAG, .is_final = true},
    {"description", JS_ATTRIBUTE("description"), .form = FORM_TEXT},
    {"metadata", JS_ATTRIBUTE("metadata"), .form = FORM_JSON},
};
enum { MAPPINGS = sizeof mappings / sizeof *mappings };

#define DISCARD_PER_SUBJECT "new-per-subject"

/* ---- values ---- */

static char *encode_number(int64_t number)
{
    char text[24];
    snprintf(text, sizeof text, "%" PRId64, number);
    return memory_strdup(text);
}

static int64_t decode_number(const char *text)
{
    return text != NULL ? strtoll(text, NULL, 10) : 0;
}

static int64_t clamp(int64_t number, int64_t min, int64_t max)
{
    return number < min ? min : number > max ? max : number;
}

static char *encode_subjects(const json_t *subjects)
{
    struct bytes text = {0};
    for (size_t i = 0; i < json_array_size(subjects); i++) {
        const json_t *subject = json_array_get(subjects, i);
        bytes_append(&text, json_string_value(subject), json_string_length(subject));
        bytes_put_u8(&text, i + 1 < json_array_size(subjects) ? ' ' : '\0');
    }
    return (char *)text.data;
}

static json_t *decode_subjects(const char *text)
{
    struct subject_list list;
    json_t *subjects = json_array();
    subject_list_parse(&list, text);
    for (size_t i = 0; i < list.count; i++)
        json_array_append_new(subjects, value_of_text(list.patterns[i]));
    return subjects;
}

/* An attribute can have any value, so this keeps only strings. */
static json_t *decode_map(const char *text)
{
    json_t *stored = json_loads(text, 0, NULL), *map = json_object();
    for (void *it = json_object_iter(stored); it != NULL; it = json_object_iter_next(stored, it))
        if (json_is_string(json_object_iter_value(it)))
            json_object_set(map, json_object_iter_key(it), json_object_iter_value(it));
    json_decref(stored);
    return map;
}

/* Returns a new object with the positive limits. */
static json_t *consumer_limits_of(const json_t *object)
{
    json_t *limits = json_object();
    for (const struct js_field *f = consumer_limit_fields; f->name != NULL; f++)
        if (js_integer(object, f->name) > 0)
            json_object_set_new(limits, f->name, json_integer(js_integer(object, f->name)));
    return limits;
}

static json_t *decode_consumer_limits(const char *text)
{
    json_t *stored = text != NULL ? json_loads(text, 0, NULL) : NULL, *limits = consumer_limits_of(stored);
    json_decref(stored);
    return limits;
}

/* Returns the index of `text`, which may be NULL, in the choices, or -1. */
static int find_choice(const struct mapping *m, const char *text)
{
    for (int i = 0; text != NULL && i < (int)(sizeof m->choices / sizeof *m->choices); i++)
        if (m->choices[i] != NULL && strcmp(m->choices[i], text) == 0)
            return i;
    return -1;
}

/* Returns the setting's value, which the caller frees, or NULL if it is not set. */
static char *encode(const struct mapping *m, const json_t *config)
{
    const json_t *value = json_object_get(config, m->field);
    int64_t number = json_integer_value(value);
    if (m->form == FORM_DISCARD && js_boolean(config, "discard_new_per_subject"))
        return memory_strdup(DISCARD_PER_SUBJECT);
    switch (m->form) {
    case FORM_TEXT:
        return json_string_length(value) > 0 ? memory_strdup(json_string_value(value)) : NULL;
    case FORM_FLAG:
    case FORM_RARE_FLAG:
        return json_is_true(value) ? memory_strdup("true") : NULL;
    case FORM_CHOICE:
    case FORM_DISCARD:
        return find_choice(m, json_string_value(value)) > 0 ? memory_strdup(json_string_value(value)) : NULL;
    case FORM_LIMIT:
        return encode_number(number > 0 ? number : -1);
    case FORM_DURATION:
        return encode_number(number > 0 ? (number - 1) / ns_per_ms + 1 : -1);
    case FORM_SUBJECTS:
        return encode_subjects(value);
    case FORM_JSON:
    case FORM_CONSUMER_LIMITS:
        return json_object_size(value) > 0 ? json_dumps(value, JSON_COMPACT) : NULL;
    case FORM_TRANSFORM:
        return stream_transform_encode(value);
    }
    return NULL;
}

/* Returns the field's value, or NULL if the field is left out. */
static json_t *decode(const struct mapping *m, const char *text)
{
    int64_t number = decode_number(text);
    bool is_true = text != NULL && strcmp(text, "true") == 0;
    switch (m->form) {
    case FORM_TEXT:
        return text != NULL ? value_of_text(text) : NULL;
    case FORM_FLAG:
        return json_boolean(is_true);
    case FORM_RARE_FLAG:
        return is_true ? json_true() : NULL;
    case FORM_CHOICE:
    case FORM_DISCARD:
        return json_string(find_choice(m, text) > 0 ? text : m->choices[0]);
    case FORM_LIMIT:
        return json_integer(number > 0 ? number : -1);
    case FORM_DURATION:
        return json_integer(clamp(number, 0, INT64_MAX / ns_per_ms) * ns_per_ms);
    case FORM_SUBJECTS:
        return text != NULL ? decode_subjects(text) : NULL;
    case FORM_JSON:
        return text != NULL ? decode_map(text) : NULL;
    case FORM_CONSUMER_LIMITS:
        return decode_consumer_limits(text);
    case FORM_TRANSFORM:
        return stream_transform_decode(text);
    }
    return NULL;
}

static void set_field(json_t *config, const struct mapping *m, const char *text)
{
    if (m->form == FORM_DISCARD && text != NULL && strcmp(text, DISCARD_PER_SUBJECT) == 0) {
        json_object_set_new(config, "discard_new_per_subject", json_true());
        text = "new";
    }
    json_t *value = decode(m, text);
    if (value != NULL)
        json_object_set_new(config, m->field, value);
}

/* ---- requests ---- */

static bool check_durations(json_t *body, struct js_error *error)
{
    enum { AGE_MIN_MS = 100, WINDOW_DEFAULT_MS = 120000 };
    int64_t age = js_integer(body, "max_age"), window = js_integer(body, "duplicate_window");
    int64_t longest = age != 0 ? age : INT64_MAX;
    if (longest < AGE_MIN_MS * ns_per_ms)
        return js_error_set(error, JS_STREAM_INVALID_CONFIG, "max_age must be 0 or at least %d ms",
                            AGE_MIN_MS);
    if (window != 0 && (window < AGE_MIN_MS * ns_per_ms || window > longest))
        return js_error_set(error, JS_STREAM_INVALID_CONFIG,
                            "duplicate_window must be 0, or between %d ms and max_age", AGE_MIN_MS);
    if (window == 0)
        json_object_set_new(body, "duplicate_window",
                            json_integer(clamp(WINDOW_DEFAULT_MS * ns_per_ms, 0, longest)));
    return true;
}

static bool check_choices(const json_t *body, struct js_error *error)
{
    for (const struct mapping *m = mappings; m < mappings + MAPPINGS; m++) {
        const char *text = js_string(body, m->field);
        if (m->choices[0] != NULL && text[0] != '\0' && find_choice(m, text) < 0)
            return js_error_set(error, JS_INVALID_JSON, "invalid JSON: %s cannot be '%.100s'", m->field,
                                text);
    }
    if (js_boolean(body, "deny_purge") && js_boolean(body, "allow_rollup_hdrs"))
        return js_error_set(error, JS_STREAM_INVALID_CONFIG, "roll-ups require the purge permission");
    if (!js_boolean(body, "discard_new_per_subject"))
        return true;
    if (strcmp(js_string(body, "discard"), "new") != 0)
        return js_error_set(error, JS_STREAM_INVALID_CONFIG,
                            "discard new per subject requires discard new policy to be set");
    return js_integer(body, "max_msgs_per_subject") > 0 ||
           js_error_set(error, JS_STREAM_INVALID_CONFIG,
                        "discard new per subject requires max msgs per subject > 0");
}

static bool check_identity(const char *name, const json_t *body, struct js_error *error)
{
    int64_t replicas = js_integer(body, "num_replicas");
    if (strcmp(js_string(body, "name"), name) != 0)
        return js_error_set(error, JS_STREAM_NAME_MISMATCH, "stream name in subject does not match request");
    if (topic_name_check(name) != 0)
        return js_error_set(error,
                            strpbrk(name, "/\\") != NULL ? JS_STREAM_NAME_HAS_PATH : JS_STREAM_INVALID_CONFIG,
                            "a stream's name has 1 to %d of a-z A-Z 0-9 _ -", TOPIC_NAME_MAX);
    if (replicas < 0 || replicas > PARTITION_REPLICAS_MAX)
        return js_error_set(error, replicas < 0 ? JS_NEGATIVE_REPLICAS : JS_STREAM_INVALID_CONFIG,
                            "num_replicas must be between 0 and %d", PARTITION_REPLICAS_MAX);
    return true;
}

static void add_setting(struct stream_config *config, const char *name, char *value)
{
    ASSERT(config->count < STREAM_SETTINGS_MAX);
    config->settings[config->count++] = (struct topic_config_entry){.name = name, .value = value};
}

bool stream_config_parse(struct stream_config *config, const char *name, json_t *body, bool is_update,
                         struct js_error *error)
{
    json_t *limits = json_object_get(body, "consumer_limits");
    /* nats-py sets this for every bucket. It only permits the header Nats-TTL, which is still rejected. */
    if (strncmp(name, "KV_", strlen("KV_")) == 0)
        json_object_del(body, "allow_msg_ttl");
    if (!is_update && js_boolean(body, "mirror_direct") && !json_is_object(json_object_get(body, "mirror")))
        return js_error_set(error, JS_STREAM_INVALID_CONFIG,
                            "stream has no mirror but does have mirror direct");
    if (!js_fields_check(body, fields, JS_STREAM_INVALID_CONFIG, error) ||
        !js_fields_check(limits, consumer_limit_fields, JS_STREAM_INVALID_CONFIG, error) ||
        !check_choices(body, error) || !check_identity(name, body, error))
        return false;
    if (js_boolean(body, "sealed") && !is_update)
        return js_error_set(error, JS_STREAM_INVALID_CONFIG,
                            "stream configuration for create can not be sealed");
    if (js_integer(body, "max_msg_size") > INT32_MAX)
        return js_error_set(error, JS_STREAM_INVALID_CONFIG, "max_msg_size must be at most %d", INT32_MAX);
    if (!stream_check_subjects(name, body, error) || !check_durations(body, error) ||
        !stream_check_transforms(body, is_update, error))
        return false;
    json_object_set_new(body, "consumer_limits", consumer_limits_of(limits));
    if (js_boolean(body, "sealed"))
        json_object_update_new(body, json_pack("{s:i,s:s,s:b,s:b,s:b}", "max_age", 0, "discard", "new",
                                               "deny_delete", true, "deny_purge", true, "allow_rollup_hdrs",
                                               false));
    /* Clients send 1 when the application has made no choice. */
    int64_t replicas = js_integer(body, "num_replicas");
    config->replicas = replicas > 1 ? (uint32_t)replicas : 0;
    for (size_t i = 0; i < MAPPINGS; i++)
        add_setting(config, mappings[i].setting, encode(&mappings[i], body));
    return true;
}

void stream_config_close(struct stream_config *config)
{
    while (config->count > 0)
        free((char *)config->settings[--config->count].value);
}

/* The disk is freed by entire segments, so a limit needs segments that are a fraction of it. */
static char *segment_limit(int64_t limit, int64_t min, int64_t max)
{
    enum { SEGMENTS = 8 };
    return limit > 0 ? encode_number(clamp(limit / SEGMENTS, min, max)) : NULL;
}

void stream_config_complete(struct stream_config *config, const struct topic_meta *topic, int64_t now_ms)
{
    enum {
        SEGMENT_MS_MIN = 1000,
        SEGMENT_MS_MAX = 7 * 24 * 3600 * 1000,
        SEGMENT_BYTES_MIN = 64 << 10,
        SEGMENT_BYTES_MAX = 256 << 20,
        BATCH_BYTES = SUBJECT_MESSAGE_MAX_BYTES + (256 << 10), /* Fits the largest message as a record. */
    };
    int64_t age_ms = decode_number(config->settings[MAX_AGE].value);
    int64_t bytes = decode_number(config->settings[MAX_BYTES].value);
    add_setting(config, "cleanup.policy", memory_strdup("delete"));
    if (topic == NULL || topic->config.retention_ms != age_ms)
        add_setting(config, "segment.ms", segment_limit(age_ms, SEGMENT_MS_MIN, SEGMENT_MS_MAX));
    if (topic == NULL || topic->config.retention_bytes != bytes)
        add_setting(config, "segment.bytes", segment_limit(bytes, SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX));
    /* S2 is an extension of Snappy. */
    bool compresses = config->settings[COMPRESSION].value != NULL;
    if (compresses !=
        (topic != NULL && management_attribute(&topic->management, ATTRIBUTE_COMPRESSION) != NULL))
        add_setting(config, "compression.type", compresses ? memory_strdup("snappy") : NULL);
    if (topic_captures(topic))
        return;
    add_setting(config, ATTRIBUTE_CREATED, encode_number(now_ms));
    if (topic == NULL) /* The producers of an existing topic may depend on their own timestamps. */
        add_setting(config, "message.timestamp.type", memory_strdup("LogAppendTime"));
    if (topic == NULL || topic->config.max_message_bytes < BATCH_BYTES)
        add_setting(config, "max.message.bytes", encode_number(BATCH_BYTES));
}

struct topic_spec stream_config_spec(struct stream_config *config, const char *name)
{
    struct topic_spec spec = {.name = name,
                              .config = config->of_topic,
                              .management = {JS_MANAGER, .attributes = config->attributes}};
    for (size_t i = 0; i < config->count; i++) {
        const struct topic_config_entry *e = &config->settings[i];
        if (i == STORAGE)
            spec.management.rules = e->value != NULL ? RULE_COUNTS_MEMORY_SIZE : 0;
        else if (topic_config_key(e->name) != NULL)
            config->of_topic[spec.config_count++] = *e;
        else
            config->attributes[spec.management.attribute_count++] = (struct queue_setting){e->name, e->value};
    }
    return spec;
}

/* ---- existing topics ---- */

static uint32_t replicas_of(const struct topic_meta *topic)
{
    return partition_target(&topic->partitions[0]).count;
}

static void set_current_field(json_t *config, const struct service *s, const struct topic_meta *topic,
                              const struct mapping *m)
{
    if (m == &mappings[STORAGE]) {
        set_field(config, m, m->choices[topic->config.counts_as_memory]);
        return;
    }
    const struct topic_config_key *key = topic_config_key(m->setting);
    if (key == NULL) {
        set_field(config, m, management_attribute(&topic->management, m->setting));
        return;
    }
    const struct setting_view view = view_setting(s, topic, key);
    set_field(config, m, setting_view_value(&view));
}

/* Returns a new object with the fields that the topic's settings store. */
static json_t *current_fields(const struct service *s, const struct topic_meta *topic)
{
    json_t *config = json_object();
    for (const struct mapping *m = mappings; m < mappings + MAPPINGS; m++)
        set_current_field(config, s, topic, m);
    return config;
}

static json_t *wanted_fields(const struct stream_config *config)
{
    json_t *wanted = json_object();
    for (size_t i = 0; i < MAPPINGS; i++)
        set_field(wanted, &mappings[i], config->settings[i].value);
    return wanted;
}

bool stream_has_replicas(const struct topic_meta *stream, int64_t requested)
{
    return requested == 0 || requested == 1 || requested == replicas_of(stream) ||
           (requested == 2 && replicas_of(stream) == 3);
}

bool stream_config_equals(const struct stream_config *config, const struct service *s,
                          const struct topic_meta *stream)
{
    json_t *wanted = wanted_fields(config), *current = current_fields(s, stream);
    bool is_equal = stream_has_replicas(stream, config->replicas) && json_equal(wanted, current);
    json_decref(wanted);
    json_decref(current);
    return is_equal;
}

static bool differs(const json_t *a, const json_t *b, size_t mapping)
{
    return !json_equal(json_object_get(a, mappings[mapping].field),
                       json_object_get(b, mappings[mapping].field));
}

/* A client that creates a stream may not know that the topic exists. It must neither delete the topic's
 * records nor undo a limit that was set for it. */
static bool check_adoption(const json_t *wanted, const json_t *current, const struct topic_meta *topic,
                           struct js_error *error)
{
    for (size_t i = MAX_AGE; i <= RETENTION; i++) {
        const struct mapping *m = &mappings[i];
        int64_t limit = js_integer(wanted, m->field), before = js_integer(current, m->field);
        bool is_lower = limit > 0 && (before <= 0 || limit < before);
        if (differs(wanted, current, i) &&
            (is_lower || i == RETENTION || topic_setting(topic, m->setting) != NULL))
            return js_error_set(error, JS_STREAM_EXISTS,
                                "stream name already in use by a topic with another %s; create the stream "
                                "with the same %s, and then update it",
                                m->setting, m->field);
    }
    return true;
}

struct limit_check {
    const json_t *limits;
    const char *violator;
};

static void check_consumer(void *data, const struct queue_meta *q)
{
    struct limit_check *check = data;
    int64_t idle_ns = js_integer(check->limits, "inactive_threshold");
    int64_t pending = js_integer(check->limits, "max_ack_pending");
    if ((idle_ns > 0 && q->settings.expires_ms > (idle_ns - 1) / ns_per_ms + 1) ||
        (pending > 0 && q->settings.max_in_flight > pending))
        check->violator = q->name;
}

static bool check_update(const json_t *wanted, const json_t *current, const struct session *session,
                         const struct topic_meta *stream, struct js_error *error)
{
    for (size_t i = STORAGE; i <= MAX_CONSUMERS; i++)
        if (differs(wanted, current, i))
            return js_error_set(error, JS_STREAM_INVALID_CONFIG, "an update cannot change %s",
                                mappings[i].field);
    if (differs(wanted, current, RETENTION) && (strcmp(js_string(wanted, "retention"), "workqueue") == 0 ||
                                                strcmp(js_string(current, "retention"), "workqueue") == 0))
        return js_error_set(error, JS_STREAM_INVALID_CONFIG,
                            "an update cannot change retention to or from workqueue");
    for (const struct mapping *m = mappings; m < mappings + MAPPINGS; m++)
        if (m->is_final && js_boolean(current, m->field) && !js_boolean(wanted, m->field))
            return js_error_set(error, JS_STREAM_INVALID_CONFIG, "an update cannot cancel %s", m->field);
    struct limit_check check = {.limits = json_object_get(wanted, "consumer_limits")};
    if (differs(wanted, current, CONSUMER_LIMITS))
        view_each_queue_of_topic(session, stream->id, check_consumer, &check);
    return check.violator == NULL || js_error_set(error, JS_STREAM_UPDATE_FAILED,
                                                  "change to limits violates consumers: %s", check.violator);
}

bool stream_config_check_change(const struct stream_config *config, const struct session *session,
                                const struct topic_meta *topic, struct js_error *error)
{
    if (topic->partition_count > 1 || topic_config_compacts(&topic->config))
        return js_error_set(
            error, JS_STREAM_EXISTS,
            "stream name already in use by a topic that is compacted or has several partitions");
    if (!stream_has_replicas(topic, config->replicas))
        return js_error_set(
            error, JS_STREAM_INVALID_CONFIG,
            "a change of num_replicas is not supported; run `flotilla topic alter %s --replicas %" PRIu32 "`",
            topic->name, config->replicas);
    json_t *wanted = wanted_fields(config), *current = current_fields(session->service, topic);
    bool is_allowed = topic_captures(topic) ? check_update(wanted, current, session, topic, error)
                                            : check_adoption(wanted, current, topic, error);
    json_decref(wanted);
    json_decref(current);
    return is_allowed;
}

json_t *stream_config_to_json(const struct service *s, const struct topic_meta *stream)
{
    json_t *config = json_pack("{s:s,s:i,s:b}", "name", stream->name, "num_replicas",
                               (int)replicas_of(stream), "mirror_direct", false);
    json_object_update_new(config, current_fields(s, stream));
    return config;
}
