#include "node/api/definitions/check.h"

#include "node/api/definitions/managed.h"
#include "node/api/definitions/policies.h"
#include "node/api/definitions/schemas.h"
#include "node/api/permissions/permissions.h"
#include "node/security/acl_table.h"
#include "node/security/names.h"
#include "node/selector/selector.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/definitions/notifications.h"
#include "node/service/queues/definitions/vhost_settings.h"
#include "proto/queue/dependencies.h"
#include "proto/security/imported_password.h"
#include "proto/util/memory.h"
#include "proto/util/nearest.h"
#include "proto/util/setting_value.h"
#include <stdlib.h>
#include <string.h>

enum { PARTITIONS_LIMIT = 10000 };

/* ---- topics ---- */

bool check_topic_values_agree(const char *name, const char *a, const char *b)
{
    const struct topic_config_key *key = topic_config_key(name);
    int64_t left, right;
    if (strcmp(a, b) == 0)
        return true;
    /* A setting without a field, such as a subject, has no parsed value to compare. */
    return key != NULL && key->field_size > 0 &&
           (key->support == TOPIC_CONFIG_SUPPORTED || key->support == TOPIC_CONFIG_OWN) &&
           topic_config_parse(key, a, &left, NULL) == 0 && topic_config_parse(key, b, &right, NULL) == 0 &&
           left == right;
}

static void check_count(struct mistakes *m, const struct property *p, long max)
{
    long value = strtol(p->value, NULL, 10);
    if (p->value[strspn(p->value, "0123456789")] != 0 || value < 1 || value > max)
        mistake(m, p->line, "%s=%s is invalid; allowed: 1 to %ld", p->name, p->value, max);
}

/* Replaces a value with a unit by the plain number that a cluster stores. */
static void check_topic_setting(struct mistakes *m, struct definitions *set, struct property *p,
                                struct topic_config *config)
{
    char number[SETTING_NUMBER_SIZE];
    struct error error;
    const char *value = setting_convert(p->name, p->value, number, &error);
    if (value == NULL)
        mistake(m, p->line, "%s", error_describe(&error));
    else if (topic_config_set(config, p->name, value, &error) != 0)
        mistake(m, p->line, "%s", error_describe(&error));
    else
        p->value = definitions_copy(set, value, strlen(value));
}

static void check_topic_property(struct mistakes *m, struct definitions *set, struct property *p,
                                 struct topic_config *config)
{
    static const char *const counts[] = {"partitions", "replicas"};
    const char *nearest = nearest_name(p->name, counts, COUNT_OF(counts));
    if (nearest != NULL && strcmp(nearest, p->name) == 0)
        check_count(m, p, nearest == counts[0] ? PARTITIONS_LIMIT : PARTITION_REPLICAS_MAX);
    else if (nearest != NULL)
        mistake(m, p->line, "unknown setting %s, did you mean %s?", p->name, nearest);
    else if (label_key(p->name) == NULL && strlen(p->value) > topic_config_value_max(p->name))
        mistake(m, p->line, "%s is too long; allowed: %zu bytes", p->name, topic_config_value_max(p->name));
    else
        check_topic_setting(m, set, p, config);
}

static void check_topic(struct mistakes *m, struct definitions *set, struct definition *d)
{
    if (topic_name_check(d->name) != 0)
        mistake(m, d->line, "\"%s\" is not a topic name; use 1 to %d letters, digits, '.', '_' and '-'",
                d->name, TOPIC_NAME_MAX);
    else if (topic_name_is_internal(d->name) ||
             strncmp(d->name, PRIVATE_TOPIC_PREFIX, strlen(PRIVATE_TOPIC_PREFIX)) == 0)
        mistake(m, d->line, "the name %s is reserved for the cluster; remove or rename the topic", d->name);
    struct topic_config config;
    struct error error;
    topic_config_defaults(&config);
    managed_check(m, set, d, RULES_OF_TOPICS);
    for (size_t i = 0; i < d->property_count; i++)
        if (!managed_is_property(d->properties[i].name))
            check_topic_property(m, set, &d->properties[i], &config);
    if (topic_config_check(&config, &error) != 0)
        mistake(m, definition_line(d, "min.compaction.lag.ms"), "%s", error_describe(&error));
}

/* ---- queues, exchanges and bindings ---- */

static void check_name(struct mistakes *m, const struct definition *d)
{
    if (d->name[0] == 0 || strlen(d->name) > QUEUE_NAME_MAX)
        mistake(m, d->line, "a name has 1 to %d bytes; rename the %s", QUEUE_NAME_MAX,
                definition_kind_name(d->kind));
    else if (definition_name_is_reserved(d->name) && !definition_is_predefined(d))
        mistake(m, d->line, "names that begin with amq. are reserved; rename %s", d->name);
}

/* `topic` applies unless the queue names one, and may be NULL. */
static bool parse_queue(const struct definition *queue, const char *topic, struct queue_settings *settings,
                        const char **setting, struct error *error)
{
    struct queue_setting *set = memory_zalloc((queue->property_count + 1) * sizeof(*set));
    size_t count = 0;
    set[count++] = (struct queue_setting){"topic", topic};
    for (size_t i = 0; i < queue->property_count; i++)
        if (!managed_is_property(queue->properties[i].name))
            set[count++] = (struct queue_setting){queue->properties[i].name, queue->properties[i].value};
    int rc = queue_settings_check(settings, set, count, setting, error);
    free(set);

    if (rc != 0 && error != NULL && error->may_quote_secret && definition_hides(queue, *setting))
        (void)error_set(error, rc, "%s is invalid or too long", *setting);
    return rc == 0;
}

bool check_queue_settings(const struct definition *queue, struct queue_settings *settings,
                          struct error *error)
{
    const char *setting;
    return parse_queue(queue, NULL, settings, &setting, error);
}

bool check_presence_matters(const struct definition *queue, const char *name, const char *value)
{
    const char *stream = definition_get(queue, "stream");
    if (stream != NULL && strcmp(stream, "true") == 0) /* A stream rejects these, also with their defaults. */
        return queue_setting_idle_reason(&(struct queue_settings){.is_stream = true}, name, value) != NULL;
    return strcmp(name, "hold") == 0 || strcmp(name, "lease") == 0 || strcmp(name, "consumer-timeout") == 0 ||
           (definition_get(queue, PROPERTY_MANAGER) != NULL && queue_setting_lifts(name, value) != 0);
}

/* A managed queue inherits its topic, which only the plan can know. The plan checks the settings again. */
static bool is_valid_if_attached(const struct definition *queue, struct queue_settings *settings)
{
    const char *setting;
    return parse_queue(queue, "inherited", settings, &setting, NULL);
}

static void check_queue(struct mistakes *m, struct definitions *set, struct definition *d)
{
    struct queue_settings settings;
    struct selector *selector = NULL;
    struct error cause;
    const char *setting;
    struct error error;
    check_name(m, d);
    managed_check(m, set, d, RULES_OF_QUEUES);
    if (definition_get(d, "paused") != NULL)
        mistake(m, definition_line(d, "paused"),
                "paused is a state and not part of the file; remove it, and use `flotilla queue pause`");
    else if (!parse_queue(d, NULL, &settings, &setting, &error) && !is_valid_if_attached(d, &settings))
        mistake(m, definition_line(d, setting), "%s", error_describe(&error));
    else if (settings.filter != NULL && selector_compile(settings.filter, &selector, &cause) != 0)
        mistake(m, definition_line(d, "filter"), "invalid filter: %s; see docs/reference/filters.md",
                error_describe(&cause));
    else if (settings.dead_letter_queue != NULL && strcmp(settings.dead_letter_queue, d->name) == 0)
        mistake(m, definition_line(d, "dead-letter-queue"), "dead-letter-queue must be another queue");
    selector_destroy(selector);
}

static bool has_type(const struct definition *exchange, enum exchange_type type)
{
    const char *name = definition_get(exchange, "type");
    return name != NULL && exchange_type_parse(name) == type;
}

static void check_exchange_property(struct mistakes *m, const struct property *p)
{
    if (strcmp(p->name, "type") == 0) {
        if (exchange_type_parse(p->value) == 0)
            mistake(m, p->line,
                    "type=%s is invalid; allowed: direct, fanout, topic, headers, " EXCHANGE_SELECTOR_NAME
                    ", "
                    "x-consistent-hash, " EXCHANGE_NOTIFICATION_NAME,
                    p->value);
    } else if (strcmp(p->name, "alternate") == 0) {
        if (strlen(p->value) > QUEUE_NAME_MAX)
            mistake(m, p->line, "alternate is too long; allowed: %d bytes", QUEUE_NAME_MAX);
    } else if (strcmp(p->name, "internal") == 0 || strcmp(p->name, "auto-delete") == 0 ||
               strcmp(p->name, "delayed") == 0 || strcmp(p->name, "must-exist") == 0) {
        if (strcmp(p->value, "true") != 0 && strcmp(p->value, "false") != 0)
            mistake(m, p->line, "%s=%s is invalid; allowed: false, true", p->name, p->value);
    } else if (strcmp(p->name, "hash-header") != 0 && strcmp(p->name, "hash-property") != 0) {
        mistake(m, p->line,
                "unknown key \"%s\"; allowed: type, alternate, internal, auto-delete, bindings, hash-header, "
                "hash-property, delayed",
                p->name);
    }
}

static void check_exchange(struct mistakes *m, struct definitions *set, struct definition *d)
{
    managed_check(m, set, d, RULES_OF_EXCHANGES);
    check_name(m, d);
    for (size_t i = 0; i < d->property_count; i++) {
        if (definition_is_predefined(d))
            mistake(m, d->properties[i].line, "%s is predefined and takes only bindings; remove %s", d->name,
                    d->properties[i].name);
        else if (!managed_is_property(d->properties[i].name) &&
                 (!exchange_setting_exists(d->properties[i].name) || !has_type(d, EXCHANGE_NOTIFICATION)))
            check_exchange_property(m, &d->properties[i]);
    }
    const char *type = definition_get(d, "type");
    const char *fault = exchange_check_hash(
        &(struct exchange_meta){.type = type != NULL ? exchange_type_parse(type) : EXCHANGE_DIRECT,
                                .hash_header = definition_get(d, "hash-header"),
                                .hash_property = definition_get(d, "hash-property")});
    if (fault != NULL)
        mistake(m, d->line, "%s", fault);
}

static bool is_headers_exchange(const struct definition *d)
{
    return has_type(d, EXCHANGE_HEADERS) || strcmp(d->name, "amq.headers") == 0 ||
           strcmp(d->name, "amq.match") == 0;
}

static void check_selector(struct mistakes *m, const struct definition *binding)
{
    struct error error;
    struct selector *selector = NULL;
    const char *term = definition_get(binding, BINDING_SELECTOR);
    if (term == NULL)
        mistake(m, binding->line,
                "a binding of an " EXCHANGE_SELECTOR_NAME " exchange needs " BINDING_SELECTOR);
    else if (selector_compile_term(term, strlen(term), &selector, &error) != 0)
        mistake(m, definition_line(binding, BINDING_SELECTOR), "invalid " BINDING_SELECTOR ": %s",
                error_describe(&error));
    selector_destroy(selector);
}

static void check_subscription(struct mistakes *m, const struct definition *d)
{
    struct error error;
    struct record_header arguments[PROPERTIES_MAX];
    struct binding_meta binding = {d->name,
                                   d->destination.name,
                                   d->destination.kind == KIND_EXCHANGE,
                                   d->destination.routing_key,
                                   arguments,
                                   0};
    for (const struct property *p = d->properties;
         binding.argument_count < d->property_count && binding.argument_count < PROPERTIES_MAX; p++)
        arguments[binding.argument_count++] =
            (struct record_header){p->name, strlen(p->name), (const unsigned char *)p->value,
                                   p->value != NULL ? strlen(p->value) : 0};
    struct subscription *s = subscription_check(d->vhost, &binding, &error);
    if (s == NULL)
        mistake(m, d->line, "%s", error_describe(&error));
    subscription_destroy(s);
}

static void check_binding(struct mistakes *m, const struct definitions *set, const struct definition *d)
{
    if (strlen(d->destination.routing_key) > QUEUE_NAME_MAX)
        mistake(m, d->line, "routing-key is too long; allowed: %d bytes", QUEUE_NAME_MAX);
    const struct definition *source = definitions_find_name(set, KIND_EXCHANGE, d->vhost, d->name);
    if (has_type(source, EXCHANGE_SELECTOR))
        check_selector(m, d);
    if (has_type(source, EXCHANGE_NOTIFICATION))
        check_subscription(m, d);
    if (has_type(source, EXCHANGE_CONSISTENT_HASH) && binding_weight(d->destination.routing_key) == 0)
        mistake(m, d->line, "routing-key is the binding's weight; allowed: 1 to %d", BINDING_WEIGHT_MAX);
    if (!is_headers_exchange(source))
        return;
    for (size_t i = 0; i < d->property_count; i++) {
        const struct property *p = &d->properties[i];
        const struct record_header argument = {p->name, strlen(p->name), (const unsigned char *)p->value,
                                               p->value != NULL ? strlen(p->value) : 0};
        if (!binding_has_valid_match(&(struct binding_meta){.arguments = &argument, .argument_count = 1}))
            mistake(m, p->line, "x-match is invalid; allowed: all, any, all-with-x, any-with-x");
    }
}

/* ---- users ---- */

static void check_password_hash(struct mistakes *m, const struct definition *d, const struct property *p)
{
    if (definition_get(d, "password") != NULL)
        mistake(m, p->line, "give either password or password-hash");
    else if (strcmp(p->value, PASSWORD_HASH_UNKNOWN) != 0 &&
             !password_hash_parse(p->value, &(struct password_hash){0}))
        mistake(m, p->line, "password-hash must be none, or RabbitMQ's hash after md5:, sha256: or sha512:");
}

static void check_user(struct mistakes *m, const struct definition *d)
{
    if (!access_name_is_valid(d->name))
        mistake(m, d->line, "the name of a user must be " NAME_RULE);
    for (size_t i = 0; i < d->property_count; i++) {
        const struct property *p = &d->properties[i];
        if (permission_is_name(p->name))
            continue;
        if (strcmp(p->name, "password-hash") == 0)
            check_password_hash(m, d, p);
        else if (!p->is_secret)
            mistake(
                m, p->line,
                "a password does not belong in the file; write ${NAME}, and set that environment variable");
        else if (strlen(p->value) > SCRAM_PASSWORD_MAX || strpbrk(p->value, "\r\n") != NULL)
            mistake(m, p->line, "a password is one line of at most %d bytes", SCRAM_PASSWORD_MAX);
    }
}

/* ---- all definitions ---- */

static void check_rule(struct mistakes *m, struct definitions *set, struct definition *d)
{
    const char *fault = acl_check(&d->rule);
    char address[ACL_ADDRESS_SIZE];
    if (fault != NULL)
        mistake(m, d->line, "%s", fault);
    else if (acl_normalize_address(d->rule.host, address) != NULL)
        d->rule.host = definitions_copy(set, address, strlen(address));
}

static void check_vhost(struct mistakes *m, const struct definition *d)
{
    const char *type = definition_get(d, "default-queue-type");
    if (!access_name_is_valid(d->name))
        mistake(m, d->line, "the name of a virtual host must be " NAME_RULE);
    if (type != NULL && amqp_queue_type_find(type) == NULL)
        mistake(m, definition_line(d, "default-queue-type"),
                "default-queue-type must be " AMQP_QUEUE_TYPE_NAMES);
    for (size_t i = 0; i < d->property_count; i++)
        if (strlen(d->properties[i].value) > VHOST_TEXT_MAX)
            mistake(m, definition_line(d, d->properties[i].name), "%s must have at most %d bytes",
                    d->properties[i].name, VHOST_TEXT_MAX);
}

static void check_one(struct mistakes *m, struct definitions *set, struct definition *d)
{
    switch (d->kind) {
    case KIND_SCHEMA:
        schema_check_level(m, d);
        if (d->schema.reference_count > PROPERTIES_MAX) /* The registry checks its own, lower limit later. */
            mistake(m, d->line, "the schema has too many references");
        break;
    case KIND_USER:
        check_user(m, d);
        break;
    case KIND_TOPIC:
        check_topic(m, set, d);
        break;
    case KIND_VHOST:
        check_vhost(m, d);
        break;
    case KIND_EXCHANGE:
        check_exchange(m, set, d);
        break;
    case KIND_QUEUE:
        check_queue(m, set, d);
        break;
    case KIND_BINDING:
        check_binding(m, set, d);
        break;
    case KIND_POLICY:
    case KIND_OPERATOR_POLICY:
        policy_definition_check(m, set, d);
        break;
    case KIND_PERMISSION:
        break;
    case KIND_ACL:
        check_rule(m, set, d);
        break;
    }
}

void definitions_check(struct definitions *set, struct mistakes *m)
{
    for (size_t i = 0; i < set->count && !allowance_has_ended(set->allowance); i++)
        check_one(m, set, set->items[i]);
    if (allowance_has_ended(set->allowance))
        return;
    definitions_sort(set);
    const struct definition *circular = schemas_order(set);
    if (circular != NULL)
        mistake(m, circular->line, "the references of schema \"%s\" form a cycle, or are nested too deeply",
                circular->name);
    for (size_t i = 1; i < set->count; i++) {
        const struct definition *a = set->items[i - 1], *b = set->items[i];
        char title[DEFINITION_TEXT_SIZE];
        if (definition_compare(a, b) == 0)
            mistake(m, a->line > b->line ? a->line : b->line, "%s is already on line %zu; remove one of them",
                    definition_title(a, title), a->line > b->line ? b->line : a->line);
    }
}
