/* Translates RabbitMQ's policies; see policy.h. */
#include "proto/amqp/policy.h"
#include "proto/amqp/arguments.h"
#include "proto/amqp/json.h"
#include "proto/queue/dependencies.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))
#define OWN_PREFIX      "flotilla-"
#define NO_KEYS         "definition must be an object with at least one key"
#define RETRY_PREFIX    "delayed-retry-"
#define OWN_TARGETS     OWN_PREFIX "apply-to"
#define OWN_IMPLIES     OWN_PREFIX "implies"
#define OWN_OVERFLOW    OWN_PREFIX POLICY_QUORUM_OVERFLOW
#define REJECT_DLX      "reject-publish-dlx"
#define SPELLING        "spelling"

enum { USUAL_REPLICAS = 3 };
enum syntax { HINT, REPLICAS, TEXT, NUMBER, MILLISECONDS, INTERVAL, REDELIVERIES, RETRY_TYPE };
enum { CLASSIC = POLICY_CLASSIC_QUEUES, QUORUM = POLICY_QUORUM_QUEUES, STREAMS = POLICY_STREAMS };

static const struct key {
    const char *name, *setting;
    enum syntax syntax;
    /* RabbitMQ skips a complete policy for these types of queues if it has the key. */
    unsigned excluded;
} keys[] = {
    {"alternate-exchange", POLICY_ALTERNATE, TEXT, 0},
    {"message-ttl", "ttl", MILLISECONDS, STREAMS},
    {"expires", "expires", MILLISECONDS, STREAMS},
    {"max-length", "max-length", NUMBER, STREAMS},
    {"max-length-bytes", "max-bytes", NUMBER, 0},
    {"overflow", "overflow", TEXT, STREAMS},
    {"dead-letter-exchange", "dead-letter-exchange", TEXT, STREAMS},
    {"dead-letter-routing-key", "dead-letter-routing-key", TEXT, STREAMS},
    {"dead-letter-strategy", "dead-letter-strategy", TEXT, CLASSIC | STREAMS},
    {"delivery-limit", "max-attempts", REDELIVERIES, CLASSIC | STREAMS},
    {"consumer-timeout", "consumer-timeout", MILLISECONDS, 0},
    {RETRY_PREFIX "type", "backoff-on", RETRY_TYPE, CLASSIC | STREAMS},
    {RETRY_PREFIX "min", "backoff-min", MILLISECONDS, CLASSIC | STREAMS},
    {RETRY_PREFIX "max", "backoff-max", MILLISECONDS, CLASSIC | STREAMS},
    {"max-age", "max-age", INTERVAL, CLASSIC | QUORUM},
    {"stream-max-segment-size-bytes", "segment-bytes", NUMBER, CLASSIC | QUORUM},

    {"initial-cluster-size", NULL, REPLICAS, CLASSIC | QUORUM},
    {"target-group-size", NULL, REPLICAS, CLASSIC | STREAMS},
    {"max-in-memory-length", NULL, HINT, CLASSIC | STREAMS},
    {"max-in-memory-bytes", NULL, HINT, CLASSIC | STREAMS},
    {"ha-mode", NULL, HINT, QUORUM | STREAMS},
    {"ha-params", NULL, HINT, QUORUM | STREAMS},
    {"ha-sync-mode", NULL, HINT, QUORUM | STREAMS},
    {"ha-sync-batch-size", NULL, HINT, 0},
    {"ha-promote-on-shutdown", NULL, HINT, QUORUM | STREAMS},
    {"ha-promote-on-failure", NULL, HINT, QUORUM | STREAMS},
    {"queue-mode", NULL, HINT, QUORUM | STREAMS},
    {"queue-master-locator", NULL, HINT, QUORUM | STREAMS},
    {"queue-leader-locator", NULL, HINT, 0},
    {"queue-version", NULL, HINT, 0},
    {"member-placement-tag", NULL, HINT, 0},
    {"stream-filter-size-bytes", NULL, HINT, 0},
    {"consumer-disconnected-timeout", NULL, HINT, 0},
};

/* A later entry selects more. */
static const struct {
    const char *name;
    unsigned targets;
} scopes[] = {{"classic_queues", CLASSIC},
              {"quorum_queues", QUORUM},
              {"streams", STREAMS},
              {"exchanges", POLICY_EXCHANGES},
              {"queues", CLASSIC | QUORUM | STREAMS},
              {"all", POLICY_ALL}};

static bool starts_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

static const char *text_of(const json_t *object, const char *name, const char *fallback)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text != NULL ? text : fallback;
}

/* ---- from RabbitMQ ---- */

static const struct key *find_key(const char *name)
{
    for (size_t i = 0; i < COUNT_OF(keys); i++)
        if (strcmp(keys[i].name, name) == 0)
            return &keys[i];
    return NULL;
}

const char *rabbitmq_policy_key(size_t index)
{
    return index < COUNT_OF(keys) ? keys[index].name : NULL;
}

/* Translates a delayed-retry-type to backoff-on, or back. Returns NULL for an invalid value. */
static const char *translate_retry_type(const char *text, bool exports)
{
    static const char *const pairs[][2] = {
        {"disabled", "none"}, {"all", "all"}, {"failed", "failed"}, {"returned", "released"}};
    for (size_t i = 0; text != NULL && i < COUNT_OF(pairs); i++)
        if (strcmp(text, pairs[i][exports]) == 0)
            return pairs[i][!exports];
    return NULL;
}

/* Returns the setting's text, or NULL if the value is invalid. */
static json_t *import_value(enum syntax syntax, const json_t *value)
{
    const char *text = json_string_value(value);
    int64_t number = json_integer_value(value);
    if (syntax == TEXT || syntax == RETRY_TYPE)
        return json_string(syntax == TEXT ? text : translate_retry_type(text, false));
    if (syntax == INTERVAL ? text == NULL || !amqp_parse_interval(amqp_text_of(text), &number)
                           : !json_is_integer(value))
        return NULL;
    if (syntax == REDELIVERIES)
        return number >= 0 && number < INT32_MAX ? json_sprintf("%" PRId64, number + 1) : json_string("none");
    return number >= 0 ? json_sprintf("%" PRId64 "%s", number, syntax == NUMBER ? "" : "ms") : NULL;
}

/* RabbitMQ takes the empty name for no alternate exchange. As a setting, it is the default exchange. */
static bool means_none(const struct key *key, const char *text)
{
    return strcmp(key->name, "alternate-exchange") == 0 && text != NULL && text[0] == '\0';
}

/* Returns the reason why the key cannot be imported, or NULL. */
static const char *import_key(json_t *settings, unsigned *targets, const char *name, const json_t *value)
{
    const struct key own = {name, starts_with(name, OWN_PREFIX) ? name + strlen(OWN_PREFIX) : NULL, TEXT, 0};
    const struct key *key = own.setting != NULL ? &own : find_key(name);
    if (key == NULL)
        return starts_with(name, "federation-") ? "needs federation, which Flotilla does not have"
                                                : "is not a known key of a policy";
    *targets &= ~key->excluded;
    if (key->syntax == REPLICAS && json_integer_value(value) > USUAL_REPLICAS)
        return "asks for more than three replicas, which a policy cannot give; remove it, and set replicas "
               "for each queue or as the cluster's default";
    if (key->setting != NULL && !means_none(key, json_string_value(value)) &&
        json_object_set_new(settings, key->setting, import_value(key->syntax, value)))
        return "has a value of the wrong type, or an invalid one";
    return NULL;
}

bool rabbitmq_policy_limit_replicas(json_t *definition)
{
    bool has_changed = false;
    for (const struct key *key = keys; key < keys + COUNT_OF(keys); key++) {
        json_t *value = json_object_get(definition, key->name);
        if (key->syntax == REPLICAS && json_integer_value(value) > USUAL_REPLICAS)
            has_changed |= json_integer_set(value, USUAL_REPLICAS) == 0;
    }
    return has_changed;
}

static bool has_retry_key(const json_t *definition)
{
    return json_object_get(definition, RETRY_PREFIX "type") != NULL ||
           json_object_get(definition, RETRY_PREFIX "min") != NULL ||
           json_object_get(definition, RETRY_PREFIX "max") != NULL;
}

/* Returns the settings that any retry key implies, which are those of the arguments x-delayed-retry-*. */
static json_t *implied_by_retries(const json_t *settings)
{
    return json_pack("{ss ss ss ss ss*}", "backoff-on", "all", "backoff", "linear", "jitter", "0",
                     "amqp-nack", "released", "backoff-max", text_of(settings, "backoff-min", NULL));
}

static bool rejects_to_dead_letters(const json_t *settings, const char *name)
{
    return strcmp(text_of(settings, name, ""), REJECT_DLX) == 0;
}

/* RabbitMQ's quorum queues take reject-publish-dlx for drop-head. OWN_OVERFLOW can undo that. */
static void import_quorum_overflow(json_t *settings)
{
    if (rejects_to_dead_letters(settings, POLICY_QUORUM_OVERFLOW))
        json_object_del(settings, POLICY_QUORUM_OVERFLOW);
    else if (rejects_to_dead_letters(settings, "overflow"))
        json_object_update_missing_new(settings, json_pack("{ss}", POLICY_QUORUM_OVERFLOW, "drop-head"));
}

/* RabbitMQ accepts a key that does nothing for the policy's targets. */
static void remove_idle_settings(json_t *settings, unsigned targets)
{
    const char *name;
    json_t *value;
    void *next;
    json_object_foreach_safe (settings, next, name, value)
        if ((policy_setting_targets(name) & targets) == 0)
            json_object_del(settings, name);
}

static struct policy policy_of(json_t *settings, struct queue_setting set[POLICY_SETTINGS_MAX + 1])
{
    struct policy p = {.name = "-", .targets = POLICY_ALL, .settings = set, .rabbitmq = ""};
    const char *name;
    json_t *value;
    json_object_foreach (settings, name, value)
        if (p.setting_count <= POLICY_SETTINGS_MAX)
            set[p.setting_count++] = (struct queue_setting){name, json_string_value(value)};
    return p;
}

static bool is_valid(json_t *settings, const char *pattern, bool is_operator, struct error *error)
{
    struct queue_setting set[POLICY_SETTINGS_MAX + 1];
    struct policy p = policy_of(settings, set);
    p.is_operator = is_operator;
    p.pattern = pattern;

    return policy_check(&p, NULL, error) == 0;
}

/* RabbitMQ drops a message at its delivery-limit, and has no wait between the attempts. */
static const char *usual_implies(const json_t *settings)
{
    return json_object_get(settings, "max-attempts") != NULL ? "false" : "true";
}

static const char *scope_of(const json_t *policy)
{
    const char *scope = text_of(policy, "apply-to", "");
    return scope[0] != '\0' ? scope : "all";
}

static unsigned scope_targets(const char *scope)
{
    for (size_t i = 0; i < COUNT_OF(scopes); i++)
        if (strcmp(scopes[i].name, scope) == 0)
            return scopes[i].targets;
    return 0;
}

/* Returns an object with "apply_to" and "settings", or NULL with an error. */
static json_t *import_definition(const json_t *policy, const char *pattern, bool is_operator,
                                 struct error *error)
{
    json_t *definition = json_object_get(policy, "definition"), *value;
    const char *name, *fault;
    char text[POLICY_TARGETS_SIZE];
    unsigned targets = scope_targets(scope_of(policy)), own_targets = 0;
    if (targets == 0 || !json_is_object(definition)) {
        (void)error_set(error, ERR_INVALID_ARGUMENT, "%s",
                        targets != 0
                            ? NO_KEYS
                            : "apply-to must be all, queues, classic_queues, quorum_queues, streams or "
                              "exchanges");
        return NULL;
    }
    json_t *settings = json_object();
    json_object_foreach (definition, name, value) {
        const char *word = text_of(definition, name, "");
        if (strcmp(name, OWN_IMPLIES) == 0)
            fault = strcmp(word, "true") == 0 || strcmp(word, "false") == 0 ? NULL : "must be true or false";
        else if (strcmp(name, OWN_TARGETS) != 0)
            fault = import_key(settings, &targets, name, value);
        else
            fault = policy_targets_parse(word, &own_targets) ? NULL : "must be " POLICY_TARGET_NAMES;
        if (fault != NULL) {
            (void)error_set(error, ERR_INVALID_ARGUMENT, "%.64s %s", name, fault);
            json_decref(settings);
            return NULL;
        }
    }
    if (json_object_get(definition, OWN_TARGETS) != NULL)
        targets = own_targets & scope_targets(scope_of(policy));
    if (has_retry_key(definition))
        json_object_update_missing_new(settings, implied_by_retries(settings));
    import_quorum_overflow(settings);
    if (!is_valid(settings, pattern, is_operator, error)) {
        json_decref(settings);
        return NULL;
    }
    remove_idle_settings(settings, targets);
    const bool implies = strcmp(text_of(definition, OWN_IMPLIES, usual_implies(settings)), "true") == 0;
    return json_pack("{ss so so*}", "apply_to", policy_targets_text(targets, text), "settings", settings,
                     "implies", implies ? NULL : json_false());
}

static json_t *derive_definition(const json_t *item);

/* Returns false if the original is too long. */
static bool keep_spelling(json_t *body, const json_t *policy)
{
    json_t *derived = derive_definition(body), *definition = json_object_get(policy, "definition");
    json_t *original = json_pack("{ss sO}", "apply-to", scope_of(policy), SPELLING, definition);
    bool follows = strcmp(scope_of(derived), scope_of(policy)) == 0 &&
                   json_equal(json_object_get(derived, "definition"), definition);
    char *text = follows ? NULL : json_dumps(original, JSON_COMPACT | JSON_SORT_KEYS);
    bool fits = text == NULL || strlen(text) <= POLICY_RABBITMQ_MAX;
    if (text != NULL)
        json_object_set_new(body, "rabbitmq", json_string(text));
    free(text);
    json_decref(original);
    json_decref(derived);
    return fits;
}

static json_t *import_policy(const json_t *policy, bool is_operator, struct error *error)
{
    const char *pattern = text_of(policy, "pattern", NULL);
    const json_t *given = json_object_get(policy, "priority");
    json_int_t priority = json_integer_value(given);
    if (pattern == NULL || (given != NULL && !json_is_null(given) && !json_is_integer(given)) ||
        priority < INT32_MIN || priority > INT32_MAX) {
        (void)error_set(error, ERR_INVALID_ARGUMENT, "%s",
                        pattern == NULL ? "pattern must be a string"
                                        : "priority must be an integer of 32 bits");
        return NULL;
    }
    json_t *rest = import_definition(policy, pattern, is_operator, error);
    if (rest == NULL)
        return NULL;
    json_t *body = json_pack("{ss sI}", "pattern", pattern, "priority", priority);
    json_object_update_new(body, rest);
    if (keep_spelling(body, policy))
        return body;
    (void)error_set(error, ERR_INVALID_ARGUMENT, "definition has more than %d bytes", POLICY_RABBITMQ_MAX);
    json_decref(body);
    return NULL;
}

json_t *rabbitmq_policy_import(const json_t *policy, bool is_operator, struct error *error)
{
    json_t *body = import_policy(policy, is_operator, error);
    if (body == NULL || json_object_size(json_object_get(policy, "definition")) > 0)
        return body;
    (void)error_set(error, ERR_INVALID_ARGUMENT, NO_KEYS);
    json_decref(body);
    return NULL;
}

json_t *rabbitmq_policy_import_known(const json_t *policy, bool is_operator, json_t *omitted,
                                     struct error *error)
{
    json_t *known = json_deep_copy(policy), *value;
    const char *name;
    json_object_foreach (json_object_get(policy, "definition"), name, value) {
        if (find_key(name) != NULL || starts_with(name, OWN_PREFIX))
            continue;
        json_array_append_new(omitted, json_string(name));
        json_object_del(json_object_get(known, "definition"), name);
    }
    json_t *body = import_policy(known, is_operator, error);
    json_decref(known);
    return body;
}

json_t *rabbitmq_policy_entry(const json_t *body)
{
    json_t *entry = json_pack(
        "{ss so ss}", "pattern", text_of(body, "pattern", ""), "priority",
        json_sprintf("%" JSON_INTEGER_FORMAT, json_integer_value(json_object_get(body, "priority"))),
        "apply-to", text_of(body, "apply_to", "queues"));
    json_object_update_new(entry, json_deep_copy(json_object_get(body, "settings")));
    if (json_is_false(json_object_get(body, "implies")))
        json_object_set_new(entry, "implies", json_string("false"));
    if (text_of(body, "rabbitmq", NULL) != NULL)
        json_object_set_new(entry, "rabbitmq", json_string(text_of(body, "rabbitmq", NULL)));
    return entry;
}

/* ---- to RabbitMQ ---- */

/* Returns the key's value, or NULL if RabbitMQ cannot express it. */
static json_t *export_value(enum syntax syntax, const char *text)
{
    int64_t number;
    if (syntax == TEXT || syntax == RETRY_TYPE)
        return json_string(syntax == TEXT ? text : translate_retry_type(text, true));
    if (!(syntax == MILLISECONDS || syntax == INTERVAL ? units_parse_duration : units_parse_size)(text,
                                                                                                  &number))
        return syntax == REDELIVERIES ? json_integer(-1) : NULL;
    if (syntax == INTERVAL)
        return number % 1000 == 0 ? json_sprintf("%" PRId64 "s", number / 1000) : NULL;
    return json_integer(syntax == REDELIVERIES ? number - 1 : number);
}

/* The definition that an export builds. */
struct export
{
    json_t *definition;
    json_t *missing; /* The settings that it does not express yet. */
    unsigned targets;
    bool has_retries; /* The settings have everything that a retry key implies. */
};

/* Adds a key as its author wrote it, if that still agrees with the settings and the targets. */
static void export_spelled(struct export *e, const json_t *item, const char *name, json_t *value)
{
    json_t *imported = json_object();
    unsigned allowed = POLICY_ALL;
    bool agrees = import_key(imported, &allowed, name, value) == NULL &&
                  (e->has_retries || !starts_with(name, RETRY_PREFIX) || (e->targets & POLICY_QUEUES) == 0);
    const char *setting = json_object_iter_key(json_object_iter(imported));
    if (agrees && setting != NULL && (policy_setting_targets(setting) & e->targets) != 0)
        agrees = json_equal(json_object_get(imported, setting),
                            json_object_get(json_object_get(item, "settings"), setting));
    else /* It has no effect, as long as it excludes none of the targets. */
        agrees = agrees && (allowed & e->targets) == e->targets;
    if (agrees)
        json_object_set(e->definition, name, value);
    if (agrees && setting != NULL)
        json_object_del(e->missing, setting);
    json_decref(imported);
}

static void export_setting(struct export *e, const char *name, const char *text)
{
    char own[sizeof OWN_PREFIX + 64];
    for (const struct key *key = keys; key < keys + COUNT_OF(keys); key++)
        if (key->setting != NULL && strcmp(key->setting, name) == 0 && !means_none(key, text) &&
            (e->has_retries || !starts_with(key->name, RETRY_PREFIX)) &&
            json_object_set_new(e->definition, key->name, export_value(key->syntax, text)) == 0)
            return;
    snprintf(own, sizeof own, OWN_PREFIX "%s", name);
    json_object_set_new(e->definition, own, json_string(text));
}

/* Returns the "apply-to" with which the keys select the targets, and prefers `spelled`. If there is none, it
 * adds a key that names them. */
static const char *export_scope(struct export *e, const char *spelled)
{
    char text[POLICY_TARGETS_SIZE];
    unsigned allowed = POLICY_ALL;
    const char *name;
    json_t *value;
    json_object_foreach (e->definition, name, value)
        allowed &= find_key(name) != NULL ? ~find_key(name)->excluded : allowed;
    if (scope_targets(spelled) != 0 && (scope_targets(spelled) & allowed) == e->targets)
        return spelled;
    size_t scope = 0;
    while ((scopes[scope].targets & e->targets) != e->targets)
        scope++;
    if ((scopes[scope].targets & allowed) != e->targets || json_object_size(e->definition) == 0)
        json_object_set_new(e->definition, OWN_TARGETS, json_string(policy_targets_text(e->targets, text)));
    return scopes[scope].name;
}

/* Returns an "apply-to" and a "definition" whose import has the item's targets and settings. */
static json_t *derive_definition(const json_t *item)
{
    json_t *settings = json_object_get(item, "settings"), *implied = implied_by_retries(settings), *value;
    json_t *original = json_loads(text_of(item, "rabbitmq", ""), 0, NULL);
    struct export e = {json_object(), json_deep_copy(settings),
                       .has_retries = strcmp(text_of(settings, "amqp-nack", ""), "released") == 0};
    const char *name;
    (void)policy_targets_parse(text_of(item, "apply_to", "queues"), &e.targets);
    json_object_foreach (implied, name, value)
        e.has_retries &= json_object_get(settings, name) != NULL;
    json_object_foreach (json_object_get(original, SPELLING), name, value)
        export_spelled(&e, item, name, value);
    if (json_object_get(settings, POLICY_QUORUM_OVERFLOW) != NULL)
        json_object_del(e.missing, POLICY_QUORUM_OVERFLOW);
    else if (rejects_to_dead_letters(settings, "overflow") && (e.targets & QUORUM) != 0)
        json_object_set_new(e.definition, OWN_OVERFLOW, json_string(REJECT_DLX));
    json_object_foreach (e.missing, name, value)
        if (json_is_string(value) && !(e.has_retries && json_equal(value, json_object_get(implied, name))))
            export_setting(&e, name, json_string_value(value));
    if (e.has_retries && !has_retry_key(e.definition))
        json_object_set_new(e.definition, RETRY_PREFIX "type", json_string("all"));
    struct queue_setting set[POLICY_SETTINGS_MAX + 1];
    const struct policy p = policy_of(settings, set);
    const char *implies = json_is_false(json_object_get(item, "implies")) ? "false" : "true";
    if (policy_can_imply(&p) && strcmp(implies, usual_implies(settings)) != 0)
        json_object_set_new(e.definition, OWN_IMPLIES, json_string(implies));
    const char *scope = export_scope(&e, text_of(original, "apply-to", ""));
    json_t *result = json_pack("{ss so}", "apply-to", scope, "definition", e.definition);
    json_decref(e.missing);
    json_decref(implied);
    json_decref(original);
    return result;
}

json_t *rabbitmq_policy_export(const json_t *item)
{
    json_t *policy =
        json_pack("{ss* ss sI}", "name", text_of(item, "name", NULL), "pattern", text_of(item, "pattern", ""),
                  "priority", json_integer_value(json_object_get(item, "priority")));
    json_object_update_new(policy, derive_definition(item));
    return policy;
}

json_t *rabbitmq_policy_merge(const json_t *item, const json_t *operator_item)
{
    json_t *merged = json_object(), *value;
    const json_t *const items[] = {item, operator_item};
    const char *name;
    for (size_t i = 0; i < COUNT_OF(items); i++) {
        json_t *policy = items[i] != NULL ? rabbitmq_policy_export(items[i]) : NULL;
        json_object_foreach (json_object_get(policy, "definition"), name, value) {
            const json_t *earlier = json_object_get(merged, name);
            const struct key *key = find_key(name);
            /* A negative limit means none, so the numbers are compared as unsigned ones. */
            if (!json_is_integer(earlier) || !json_is_integer(value) || key == NULL || key->setting == NULL ||
                (uint64_t)json_integer_value(value) < (uint64_t)json_integer_value(earlier))
                json_object_set(merged, name, value);
        }
        json_decref(policy);
    }
    json_object_del(merged, OWN_TARGETS);
    json_object_del(merged, OWN_IMPLIES);
    json_object_del(merged, OWN_OVERFLOW);
    return merged;
}

json_t *rabbitmq_altered_settings(const void *declaration, size_t size, const struct queue_settings *own)
{
    json_t *names = json_array(), *queue = amqp_declaration_to_json((struct amqp_text){declaration, size});
    struct amqp_queue_plan plan = {0};
    struct amqp_argument_error error;
    struct queue_settings declared;
    const struct queue_setting_key *key;
    bool is_valid = amqp_plan_queue_json(&plan, queue, &error) &&
                    queue_settings_parse(&declared, plan.settings, plan.setting_count, NULL) == 0;
    for (size_t i = 0; is_valid && (key = queue_setting_key(i)) != NULL; i++)
        if (!queue_settings_agree(&declared, own, key->name) && policy_allows_setting(key->name, false))
            json_array_append_new(names, json_string(key->name));
    amqp_queue_plan_close(&plan);
    json_decref(queue);
    return names;
}

void rabbitmq_definition_set(json_t *definition, const char *name, const char *value)
{
    export_setting(&(struct export){.definition = definition}, name, value);
}

/* ---- from 1.0.0-rc.1 ---- */

static void add_missing(struct policy *p, struct queue_setting *set, const char *name, const char *value)
{
    if (!p->is_operator && (p->targets & POLICY_QUEUES) != 0 && policy_value(p, name) == NULL)
        set[p->setting_count++] = (struct queue_setting){name, value};
}

char *rabbitmq_policy_upgrade(struct policy *p, struct queue_setting *set)
{
    json_t *original = strlen(p->rabbitmq) <= POLICY_RABBITMQ_MAX ? json_loads(p->rabbitmq, 0, NULL) : NULL;
    json_t *definition = json_object_get(original, "definition");
    char *text = NULL;
    if (definition != NULL) {
        const char *strategy = text_of(definition, "dead-letter-strategy", "");
        if (strcmp(strategy, "at-least-once") == 0)
            add_missing(p, set, "dead-letter-strategy", "at-least-once");
        else if (strcmp(strategy, "at-most-once") == 0)
            add_missing(p, set, "dead-letter-strategy", "at-most-once");
        if (has_retry_key(definition))
            add_missing(p, set, "amqp-nack", "released");
        json_object_set(original, SPELLING, definition);
        json_object_del(original, "definition");
        p->rabbitmq = text = memory_checked(json_dumps(original, JSON_COMPACT | JSON_SORT_KEYS));
    }
    json_decref(original);
    return text;
}
