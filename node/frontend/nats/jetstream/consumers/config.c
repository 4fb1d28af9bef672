#include "node/frontend/nats/jetstream/consumers/config.h"
#include "node/api/values.h"
#include "node/base/assert.h"
#include "node/frontend/nats/jetstream/consumers/wire.h"
#include "proto/queue/subjects.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { WAITING_DEFAULT = 512, NUMBER_SIZE = 48 };
#define DURATION_MAX_MS (INT64_C(36500) * 86400 * 1000) /* The limit of a queue's settings. */

/* The fields that are stored. */
static const struct consumer_property {
    const char *name, *key; /* The key is the attribute or the setting that stores the field. */
    const char *standard;   /* The default as JSON, or NULL if it is empty. */
    const char *fixed;      /* If no update may change the field, its name in the error. */
    const char *setting; /* The queue setting, if there is one, and its int64_t in struct queue_settings. */
    size_t offset;
    bool is_duration;
    bool is_plain;   /* A string that is stored without the quotes and escapes of JSON. */
    bool needs_acks; /* With ack_policy none, the field has no effect, and the setting keeps its default. */
} properties[] = {
/* clang-format off */
#define FIELD(field)          .name = field, .key = JS_ATTRIBUTE(field)
#define SETTING(name, member) .setting = name, .offset = offsetof(struct queue_settings, member)
    {FIELD("durable_name")},
    {FIELD("description")},
    {FIELD("metadata")},
    {FIELD("filter_subject")},
    {FIELD("filter_subjects")},
    {FIELD("deliver_policy"),     "\"all\"", .fixed = "deliver policy"},
    {FIELD("opt_start_seq"),      .fixed = "start sequence"},
    {FIELD("opt_start_time"),     .fixed = "start time"},
    {FIELD("ack_policy"),         "\"explicit\"", .fixed = "ack policy"},
    {FIELD("replay_policy"),      "\"instant\"", .fixed = "replay policy"},
    {FIELD("sample_freq")},
    {FIELD("ack_wait"),           "30000000000", SETTING("lease", lease_ms), .is_duration = true, .needs_acks = true},
    {FIELD("backoff")},
    {FIELD("max_deliver"),        "-1", SETTING("max-attempts", max_attempts), .needs_acks = true},
    {FIELD("max_ack_pending"),    "1000", SETTING("max-in-flight", max_in_flight), .needs_acks = true},
    {FIELD("idle_heartbeat"),     .fixed = "heart beats"},
    {FIELD("flow_control"),       .fixed = "flow control"},
    {"deliver_subject",           "deliver-subject", .is_plain = true},
    {FIELD("deliver_group"),      .is_plain = true},
    {FIELD("rate_limit_bps")},
    {FIELD("max_waiting"),        "512", .fixed = "max waiting"},
    {FIELD("max_batch")},
    {FIELD("max_bytes")},
    {FIELD("max_expires")},
    {FIELD("inactive_threshold"), SETTING("expires", expires_ms), .is_duration = true},
    {FIELD("headers_only")},
    {FIELD("mem_storage")},
    {FIELD("num_replicas"),       "0"},
    {0},
    /* clang-format on */
};

static bool has_text(const json_t *config, const char *name, const char *text)
{
    return strcmp(js_string(config, name), text) == 0;
}

static bool is_attribute(const char *name)
{
    return strncmp(name, JS_ATTRIBUTE(""), strlen(JS_ATTRIBUTE(""))) == 0;
}

static const char *stored(const struct queue_meta *q, const char *name)
{
    if (q == NULL)
        return NULL;
    return is_attribute(name) ? management_attribute(&q->management, name)
                              : queue_setting_value(q->set, q->set_count, name);
}

static bool texts_equal(const char *a, const char *b)
{
    return a == NULL || b == NULL ? a == b : strcmp(a, b) == 0;
}

/* ---- attributes ---- */

/* Without acknowledgements, the time to wait for them and their limit have no default. */
static const char *standard_of(const struct consumer_property *p, bool has_acks)
{
    return has_acks || !p->needs_acks || strcmp(p->name, "max_deliver") == 0 ? p->standard : NULL;
}

/* Returns the text of the field's attribute, which the caller frees, or NULL for the default. */
static char *stored_form(const json_t *config, const struct consumer_property *p)
{
    json_t *value = json_object_get(config, p->name);
    if (js_is_empty(value) && json_object_size(value) == 0)
        return NULL;
    if (p->is_plain)
        return memory_strdup(json_string_value(value));
    char *text = json_dumps(value, JSON_COMPACT | JSON_SORT_KEYS | JSON_ENCODE_ANY);
    if (!texts_equal(text, standard_of(p, !has_text(config, "ack_policy", "none"))))
        return text;
    free(text);
    return NULL;
}

static bool differs(const json_t *config, const struct queue_meta *q, const struct consumer_property *p)
{
    char *value = stored_form(config, p);
    bool is_equal = texts_equal(value, stored(q, p->key));
    free(value);
    return !is_equal;
}

static bool changes_filters(const json_t *config, const struct queue_meta *q)
{
    for (const struct consumer_property *p = properties; p->name != NULL; p++)
        if (strncmp(p->name, "filter_", strlen("filter_")) == 0 && differs(config, q, p))
            return true;
    return false;
}

bool js_consumer_config_fits(const json_t *config, struct js_error *error)
{
    for (const struct consumer_property *p = properties; p->name != NULL; p++) {
        char *value = stored_form(config, p);
        bool fits = value == NULL || strlen(value) <= ATTRIBUTE_VALUE_MAX;
        free(value);
        if (!fits)
            return js_error_set(
                error, strcmp(p->name, "metadata") == 0 ? JS_CONSUMER_LONG_METADATA : JS_CONSUMER_INVALID,
                "%s exceeds %d bytes as JSON", p->name, ATTRIBUTE_VALUE_MAX);
    }
    return true;
}

bool js_consumer_config_equals(const json_t *config, const struct queue_meta *q)
{
    const struct consumer_property *p = properties;
    while (p->name != NULL && !differs(config, q, p))
        p++;
    return p->name == NULL;
}

bool js_consumer_config_check_update(const json_t *config, const struct queue_meta *q, struct js_error *error)
{
    bool was_push = q->settings.deliver_subject != NULL;
    for (const struct consumer_property *p = properties; p->name != NULL; p++) {
        if (p->fixed != NULL && differs(config, q, p))
            return js_error_set(error, JS_CONSUMER_INVALID, "%s can not be updated", p->fixed);
        if (strcmp(p->name, "deliver_subject") == 0 && was_push == has_text(config, p->name, ""))
            return js_error_set(error, JS_CONSUMER_INVALID, "can not update %s consumer to %s based",
                                was_push ? "push" : "pull", was_push ? "pull" : "push");
    }
    return true;
}

/* ---- settings ---- */

static void add(struct js_consumer_settings *s, const char *name, const char *value)
{
    ASSERT(s->count < sizeof s->items / sizeof *s->items);
    ASSERT(s->management.attribute_count < sizeof s->attributes / sizeof *s->attributes);
    struct queue_setting *entry =
        is_attribute(name) ? &s->attributes[s->management.attribute_count++] : &s->items[s->count++];
    *entry = (struct queue_setting){name, value != NULL ? memory_strdup(value) : NULL};
}

void js_consumer_settings_close(struct js_consumer_settings *s)
{
    while (s->count > 0)
        free((char *)s->items[--s->count].value);
    while (s->management.attribute_count > 0)
        free((char *)s->attributes[--s->management.attribute_count].value);
}

static void add_setting(struct js_consumer_settings *s, const struct consumer_property *p, int64_t number,
                        const struct queue_meta *q)
{
    char text[NUMBER_SIZE] = "none";
    if (number == 0 && p->standard != NULL)
        number = strtoll(p->standard, NULL, 10);
    if (number > 0)
        snprintf(text, sizeof text, "%" PRId64 "%s",
                 p->is_duration ? min_i64(js_duration_ms(number), DURATION_MAX_MS) : number,
                 p->is_duration ? "ms" : "");
    if (!texts_equal(text, stored(q, p->setting)))
        add(s, p->setting, text);
}

static void add_subjects(struct js_consumer_settings *s, const json_t *config, const struct queue_meta *q)
{
    struct bytes text = {0};
    const char *filter;
    for (size_t i = 0; (filter = js_consumer_config_filter(config, i)) != NULL && strcmp(filter, ">") != 0;
         i++) {
        if (i > 0)
            text.data[text.size - 1] = ' ';
        bytes_append(&text, filter, strlen(filter) + 1);
    }
    if (!texts_equal((char *)text.data, stored(q, "subjects")))
        add(s, "subjects", (char *)text.data);
    if (text.size > 0 && stored(q, "count-backlog") == NULL)
        add(s, "count-backlog", "true");
    bytes_close(&text);
}

/* For a creation, `q` is NULL. */
void js_consumer_settings_for_update(struct js_consumer_settings *s, const json_t *config,
                                     const struct queue_meta *q)
{
    bool has_acks = !has_text(config, "ack_policy", "none");
    s->management.manager = JS_MANAGER;
    s->management.rules = RULE_NUMBERS_DELIVERIES | RULE_REDELIVERS_IN_ORDER | RULE_LIMITS_UNSETTLED |
                          RULE_RECHECKS_ATTEMPTS | RULE_ALLOWS_LONG_LEASES | RULE_CLAIMS_SUBJECTS |
                          RULE_ADVISES_DEATHS;
    if (has_acks)
        s->management.rules |= RULE_REJECTS_REMOVED;
    if (has_text(config, "replay_policy", "original"))
        s->management.rules |= RULE_KEEPS_ORIGINAL_PACE;
    s->management.attributes = s->attributes;
    for (const struct consumer_property *p = properties; p->name != NULL; p++) {
        char *value = stored_form(config, p);
        if (differs(config, q, p))
            add(s, p->key, value);
        free(value);
        int64_t number = js_integer(config, p->name);
        if (p->setting != NULL && (has_acks || !p->needs_acks) &&
            (q == NULL || number != 0 || stored(q, p->key) != NULL))
            add_setting(s, p, number, q);
    }
    if (changes_filters(config, q))
        add_subjects(s, config, q);
}

void js_consumer_settings_for_creation(struct js_consumer_settings *s, const json_t *config,
                                       const char *stream, struct js_consumer_start start)
{
    char text[NUMBER_SIZE];
    add(s, "topic", stream);
    if (start.offset == 0) {
        add(s, "start", "earliest");
    } else if (start.offset > 0) {
        snprintf(text, sizeof text, "0:%" PRId64, start.offset);
        add(s, "start-offsets", text);
    }
    if (start.latest_before > 0) {
        snprintf(text, sizeof text, "%" PRId64, start.latest_before);
        add(s, "latest-before", text);
        add(s, "count-backlog", "true");
    }
    /* These give a queue the behavior of NATS. No update changes them, so an operator can. */
    add(s, "hold", "false");
    add(s, "backoff-min", "0ms");
    add(s, "dead-letter", "drop");
    if (has_text(config, "ack_policy", "none"))
        add(s, "max-attempts", "none");
    js_consumer_settings_for_update(s, config, NULL);
}

/* ---- reading. An attribute can have any value. ---- */

static json_t *load(const char *text)
{
    return text != NULL ? json_loads(text, JSON_DECODE_ANY, NULL) : NULL;
}

json_t *js_consumer_attribute(const struct queue_meta *q, const char *field)
{
    char name[64];
    snprintf(name, sizeof name, JS_ATTRIBUTE("%s"), field);
    return load(stored(q, name));
}

/* Returns a new value, or NULL if the field is omitted. */
static json_t *value_of(const struct queue_meta *q, const struct consumer_property *p)
{
    if (p->is_plain)
        return stored(q, p->key) != NULL ? value_of_text(stored(q, p->key)) : NULL;
    bool has_acks = js_consumer_needs_acks(q);
    json_t *value = load(stored(q, p->key) != NULL ? stored(q, p->key) : standard_of(p, has_acks));
    if (p->setting == NULL || (p->needs_acks && !has_acks))
        return value;
    int64_t number, wanted = json_integer_value(value);
    memcpy(&number, (const char *)&q->settings + p->offset, sizeof number);
    /* The attribute is more precise, as long as the setting agrees with it. */
    if (wanted != 0 && number == (wanted < 0       ? QUEUE_NO_LIMIT
                                  : p->is_duration ? min_i64(js_duration_ms(wanted), DURATION_MAX_MS)
                                                   : wanted))
        return value;
    json_decref(value);
    if (!p->is_duration)
        return json_integer(number);
    return number != QUEUE_NO_LIMIT ? json_integer(number * (int64_t)NS_PER_MS) : NULL;
}

/* Reports the setting `subjects` if an operator has changed it. */
static void correct_filters(json_t *config, const struct queue_meta *q)
{
    struct js_consumer_settings changes = {0};
    struct queue_subjects subjects;
    add_subjects(&changes, config, q);
    bool is_changed =
        q->settings.filter == NULL && changes.count > 0 && strcmp(changes.items[0].name, "subjects") == 0;
    js_consumer_settings_close(&changes);
    if (!is_changed)
        return;
    json_t *filters = json_array();
    queue_subjects_parse(&subjects, q->settings.subjects);
    for (size_t at = 0; at < subjects.size; at += strlen(subjects.patterns + at) + 1)
        json_array_append_new(filters, value_of_text(subjects.patterns + at));
    json_object_del(config, "filter_subject");
    json_object_set_new(config, "filter_subjects", filters);
}

json_t *js_consumer_config_of(const struct queue_meta *q)
{
    json_t *config = json_pack("{s:o}", "name", value_of_text(js_consumer_name(q)));
    /* Another protocol may have created the queue. A policy's expires does not change its kind. */
    if (stored(q, "expires") == NULL || texts_equal(stored(q, "expires"), "none"))
        json_object_set(config, "durable_name", json_object_get(config, "name"));
    for (const struct consumer_property *p = properties; p->name != NULL; p++) {
        json_t *value = value_of(q, p);
        if (value != NULL)
            json_object_set_new(config, p->name, value);
    }
    if (!has_text(config, "deliver_subject", ""))
        json_object_del(config, "max_waiting");
    correct_filters(config, q);
    return config;
}

bool js_consumer_needs_acks(const struct queue_meta *q)
{
    return !texts_equal(stored(q, JS_ATTRIBUTE("ack_policy")), "\"none\"");
}

bool js_consumer_acks_all(const struct queue_meta *q)
{
    return texts_equal(stored(q, JS_ATTRIBUTE("ack_policy")), "\"all\"");
}

bool js_consumer_has_headers_only(const struct queue_meta *q)
{
    return texts_equal(stored(q, JS_ATTRIBUTE("headers_only")), "true");
}

/* As in NATS, only the ack_policy `explicit` has samples. */
int64_t js_consumer_sampled_percent(const struct queue_meta *q)
{
    const char *text = stored(q, JS_ATTRIBUTE("sample_freq"));
    bool applies = text != NULL && text[0] == '"' && stored(q, JS_ATTRIBUTE("ack_policy")) == NULL;
    return applies ? strtoll(text + 1, NULL, 10) : 0;
}

int64_t js_consumer_backoff_ms(const struct queue_meta *q, uint32_t delivery)
{
    json_t *waits = load(stored(q, JS_ATTRIBUTE("backoff")));
    size_t count = json_array_size(waits);
    int64_t wait_ns =
        count > 0 ? json_integer_value(json_array_get(waits, (delivery < count ? delivery : count) - 1)) : 0;
    json_decref(waits);
    return js_duration_ms(wait_ns);
}

static int64_t limit_of(const struct queue_meta *q, const char *attribute, int64_t standard)
{
    const char *text = stored(q, attribute);
    int64_t limit = text != NULL ? strtoll(text, NULL, 10) : 0;
    return limit > 0 ? limit : standard;
}

struct js_pull_limits js_consumer_pull_limits(const struct queue_meta *q)
{
    return (struct js_pull_limits){.waiting = limit_of(q, JS_ATTRIBUTE("max_waiting"), WAITING_DEFAULT),
                                   .batch = limit_of(q, JS_ATTRIBUTE("max_batch"), INT64_MAX),
                                   .bytes = limit_of(q, JS_ATTRIBUTE("max_bytes"), INT64_MAX),
                                   .expires_ns = limit_of(q, JS_ATTRIBUTE("max_expires"), INT64_MAX)};
}
