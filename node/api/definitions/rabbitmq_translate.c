/* From definitions.json to a document of definitions; see rabbitmq_translate.h. */
#include "node/api/definitions/rabbitmq_translate.h"
#include "node/api/definitions/definitions.h"
#include "node/api/permissions/permissions.h"
#include "node/security/names.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/definitions/vhost_settings.h"
#include "proto/amqp/conditions.h"
#include "proto/amqp/default_type.h"
#include "proto/amqp/policy.h"
#include "proto/security/imported_password.h"
#include "schema/json_text.h"
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#define DIFFERS     "differs"
#define UNSUPPORTED "unsupported"
#define INVALID     "invalid"

enum { PERMISSIONS_MAX = 20000, REASON_SIZE = 512 };
/* Upper estimates of what a translation adds to the memory of an item, and of a finding with its summary. */
enum { ITEM_BYTES = 384, FINDING_BYTES = 1536, FINDING_TEXT_FACTOR = 6 };

struct translator {
    const json_t *root;
    const char *only_vhost, *default_vhost;
    json_t *document, *report;
    json_t *omitted;  /* Its keys identify the queues and exchanges that do not move. */
    json_t *bindings; /* Its keys identify the bindings so far. RabbitMQ accepts one twice. */
    size_t permission_count;
    bool consumes;
    struct allowance *allowance;
    /* The current item. */
    const char *kind, *vhost, *name;
};

static const char *text_or(const json_t *object, const char *name, const char *fallback)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text != NULL ? text : fallback;
}

static bool is_blank(const json_t *value)
{
    return !json_is_number(value) && !json_is_true(value) &&
           json_object_size(value) + json_array_size(value) + json_string_length(value) == 0;
}

static void add_finding(struct translator *t, const char *outcome, const char *risk, json_t *reason)
{
    size_t text_bytes =
        strlen(t->name) + (t->vhost != NULL ? strlen(t->vhost) : 0) + json_string_length(reason);
    if (!allowance_take(t->allowance, FINDING_BYTES + FINDING_TEXT_FACTOR * text_bytes)) {
        json_decref(reason);
        return;
    }
    json_array_append_new(t->report, json_pack("{ss ss ss* ss so* ss*}", "outcome", outcome, "kind", t->kind,
                                               "vhost", t->vhost, "name", t->name, "reason", reason, "risk",
                                               t->consumes ? NULL : risk));
}

__attribute__((format(printf, 3, 4))) static void report(struct translator *t, const char *outcome,
                                                         const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    json_t *reason = json_vsprintf(format, arguments);
    va_end(arguments);
    add_finding(t, outcome, outcome, reason != NULL ? reason : json_string("the reason cannot be shown"));
}

/* Reports what cannot change which messages arrive. That includes a missing right, which causes an error. */
static void report_harmless(struct translator *t, const char *outcome, const char *reason)
{
    add_finding(t, outcome, NULL, json_string(reason));
}

static bool is_one_of(const char *name, const char *const *names)
{
    while (*names != NULL && strcmp(*names, name) != 0)
        names++;
    return *names != NULL;
}

/* Returns a member of an object. If it is absent, `create` makes it first. */
static json_t *member(struct translator *t, json_t *object, const char *key, json_t *(*create)(void))
{
    if (json_object_get(object, key) == NULL) {
        (void)allowance_take(t->allowance, ITEM_BYTES);
        json_object_set_new(object, key, create());
    }
    return json_object_get(object, key);
}

static json_t *vhost_object(struct translator *t, const char *vhost)
{
    return strcmp(vhost, DEFAULT_VHOST) == 0
               ? t->document
               : member(t, member(t, t->document, "vhosts", json_object), vhost, json_object);
}

static json_t *section_of(struct translator *t, const char *section)
{
    return member(t, vhost_object(t, t->vhost), section, json_object);
}

/* ---- virtual hosts ---- */

json_t *rabbitmq_join_tags(const json_t *tags)
{
    if (json_is_string(tags))
        return json_copy((json_t *)tags);
    struct bytes text = {0};
    bool is_valid = tags == NULL || json_is_null(tags) || json_is_array(tags);
    for (size_t i = 0; is_valid && i < json_array_size(tags) && text.size <= VHOST_TEXT_MAX; i++) {
        const json_t *tag = json_array_get(tags, i);
        is_valid = json_is_string(tag);
        bytes_append(&text, ",", i > 0);
        bytes_append(&text, json_string_value(tag), json_string_length(tag));
    }
    json_t *joined = is_valid ? json_stringn(text.size > 0 ? (const char *)text.data : "", text.size) : NULL;
    bytes_close(&text);
    return joined;
}

/* Takes over `text`, which is NULL if it was invalid. */
static void keep_vhost_text(struct translator *t, const char *vhost, const char *name, json_t *text)
{
    if (text != NULL && json_string_length(text) <= VHOST_TEXT_MAX)
        json_object_set(vhost_object(t, vhost), name, text);
    else
        report_harmless(t, DIFFERS,
                        "a description or tags that are not a text of at most 1,024 bytes are not kept");
    json_decref(text);
}

static void read_vhost_metadata(struct translator *t, const json_t *item, const char *vhost)
{
    const json_t *metadata = json_object_get(item, "metadata");
    const char *type =
        text_or(item, "default_queue_type", text_or(metadata, "default_queue_type", "undefined"));
    const char *description = text_or(item, "description", text_or(metadata, "description", ""));
    if (amqp_queue_type_find(type) != NULL)
        json_object_set_new(vhost_object(t, vhost), "default-queue-type", json_string(type));
    else if (type[0] != '\0' && strcmp(type, "undefined") != 0)
        report(t, INVALID, "its default queue type must be " AMQP_QUEUE_TYPE_NAMES);
    if (description[0] != '\0' && strcmp(description, "Default virtual host") != 0)
        keep_vhost_text(t, vhost, "description", json_string(description));
    const json_t *tags = json_object_get(is_blank(json_object_get(item, "tags")) ? metadata : item, "tags");
    if (!is_blank(tags))
        keep_vhost_text(t, vhost, "tags", rabbitmq_join_tags(tags));
    if (json_is_true(json_object_get(metadata, "protected_from_deletion")))
        report_harmless(t, DIFFERS, "it is not protected from deletion");
    if (!is_blank(json_object_get(item, "limits")))
        report_harmless(t, DIFFERS, "its limits do not apply; see flotilla quota");
}

static void translate_vhost(struct translator *t, const json_t *item)
{
    if (!access_name_is_valid(t->name)) {
        report(t, INVALID, "the name must be " NAME_RULE);
        return;
    }
    vhost_object(t, t->name);
    read_vhost_metadata(t, item, t->name);
}

/* ---- users and their permissions ---- */

json_t *rabbitmq_password_hash(const json_t *user)
{
    static const char prefix[] = "rabbit_password_hashing_";
    const char *hash = text_or(user, "password_hash", RABBITMQ_HIDDEN_HASH);
    const char *algorithm = text_or(user, "hashing_algorithm", "");
    if (hash[0] == '\0' || strcmp(hash, RABBITMQ_HIDDEN_HASH) == 0)
        return json_string(hash[0] == '\0' ? "none" : PASSWORD_HASH_UNKNOWN);
    if (strncmp(algorithm, prefix, strlen(prefix)) == 0)
        algorithm += strlen(prefix);
    /* Without a name, RabbitMQ takes the algorithm from its configuration. The length identifies it too. */
    for (enum password_algorithm a = PASSWORD_MD5; a <= PASSWORD_SHA_512; a++) {
        struct password_hash parsed;
        json_t *text = json_sprintf("%s:%s", password_algorithm_name(a), hash);
        if ((algorithm[0] == '\0' || strcasecmp(algorithm, password_algorithm_name(a)) == 0) &&
            password_hash_parse(json_string_value(text), &parsed))
            return text;
        json_decref(text);
    }
    return NULL;
}

static json_t *user_object(struct translator *t)
{
    return member(t, member(t, t->document, "users", json_object), t->name, json_object);
}

static bool check_user_name(struct translator *t)
{
    if (t->only_vhost != NULL)
        report(t, UNSUPPORTED, "the import into one virtual host covers no users");
    else if (!user_name_is_valid(t->name))
        report_harmless(t, UNSUPPORTED, "a user's name must be " USER_NAME_RULE);
    return t->only_vhost == NULL && user_name_is_valid(t->name);
}

static void add_permission(struct translator *t, const json_t *item)
{
    json_t *permission = permission_normalize(item), *differences = json_array();
    if (++t->permission_count > PERMISSIONS_MAX)
        report(t, INVALID, "a file has at most %d users and permissions; split it", PERMISSIONS_MAX);
    else if (permission == NULL || !permission_translate(t->name, permission, NULL, differences))
        report(t, INVALID, "a name, a pattern or a tag is missing, malformed or too long");
    else if (t->vhost == NULL)
        json_object_update(user_object(t), permission);
    else
        json_array_append(member(t, user_object(t), "permissions", json_array), permission);
    for (size_t i = 0; i < json_array_size(differences); i++)
        add_finding(t, DIFFERS, NULL, json_incref(json_array_get(differences, i)));
    json_decref(permission);
    json_decref(differences);
}

static void translate_user(struct translator *t, const json_t *item)
{
    if (!check_user_name(t))
        return;
    json_t *hash = rabbitmq_password_hash(item), *tags = json_object_get(item, "tags");
    if (hash == NULL)
        report_harmless(t, DIFFERS,
                        "its password hash is not one of MD5, SHA-256 or SHA-512; set a password with "
                        "flotilla user");
    if (text_or(item, "password", "")[0] != '\0')
        json_object_set(user_object(t), "password", json_object_get(item, "password"));
    else
        json_object_set_new(user_object(t), "password-hash",
                            hash != NULL ? json_incref(hash) : json_string(PASSWORD_HASH_UNKNOWN));
    json_decref(hash);
    json_t *permission = json_pack("{so}", "tags", is_blank(tags) ? json_array() : json_incref(tags));
    add_permission(t, permission);
    json_decref(permission);
    if (!is_blank(json_object_get(item, "limits")))
        report_harmless(t, DIFFERS, "its limits do not apply; see flotilla quota");
}

static void translate_permission(struct translator *t, const json_t *item)
{
    bool is_topic = strcmp(t->kind, "topic-permission") == 0;
    const json_t *exchange = json_object_get(item, "exchange");
    if (!check_user_name(t))
        return;
    if (json_object_get(item, "vhost") == NULL || is_topic != (exchange != NULL))
        report(t, INVALID, "it needs vhost, and exchange only if it is a topic permission");
    else if (json_is_string(exchange) && json_string_length(exchange) == 0)
        report_harmless(t, DIFFERS, "it is skipped, because the default exchange is no topic exchange");
    else
        add_permission(t, item);
}

/* ---- queues and exchanges ---- */

static const char *key_of(const char *kind, const char *vhost, const char *name,
                          char key[DEFINITION_TEXT_SIZE])
{
    snprintf(key, DEFINITION_TEXT_SIZE, "%s\n%s\n%s", kind, vhost, name);
    return key;
}

static void mark_omitted(struct translator *t)
{
    char key[DEFINITION_TEXT_SIZE];
    json_object_set_new_nocheck(t->omitted, key_of(t->kind, t->vhost, t->name, key), json_true());
}

static void omit(struct translator *t, const char *reason)
{
    mark_omitted(t);
    report(t, UNSUPPORTED, "%s", reason);
}

static void omit_transient(struct translator *t)
{
    mark_omitted(t);
    report_harmless(t, UNSUPPORTED,
                    "a queue that is not durable and deletes itself is declared only by its application");
}

static void omit_for_argument(struct translator *t, const struct amqp_argument_error *error)
{
    char reason[REASON_SIZE];
    snprintf(reason, sizeof(reason), "%s is not accepted: %s", error->name, error->reason);
    omit(t, reason);
}

static bool check_name(struct translator *t)
{
    if (t->name[0] == '\0' || strlen(t->name) > QUEUE_NAME_MAX)
        report(t, INVALID, "a name has 1 to %d bytes", QUEUE_NAME_MAX);
    else if (definition_name_is_reserved(t->name))
        omit(t, "names that begin with amq. are reserved");
    else
        return true;
    return false;
}

/* Adds the declaration to the document, and reports the arguments that it lacks. */
static void declare(struct translator *t, const char *section, const json_t *item, const struct bytes *table)
{
    static const char *const hints[] = {"x-queue-mode",
                                        "x-queue-version",
                                        "x-queue-master-locator",
                                        "x-queue-leader-locator",
                                        "x-max-in-memory-length",
                                        "x-max-in-memory-bytes",
                                        "x-quorum-initial-group-size",
                                        "x-quorum-target-group-size",
                                        "x-initial-cluster-size",
                                        "x-ha-policy",
                                        NULL};
    const struct amqp_text declaration = {(const char *)table->data, table->size};
    json_t *declared = amqp_declaration_to_json(declaration);
    const char *name;
    json_t *value;
    json_object_foreach (json_object_get(item, "arguments"), name, value)
        if (amqp_table_find(amqp_declaration_hints(declaration), name, &(struct amqp_value){0}))
            add_finding(t, DIFFERS, is_one_of(name, hints) ? NULL : name,
                        json_sprintf("the argument %s has no effect", name));
    json_object_del(declared, "exclusive");
    /* If the file states no default type either, that of the cluster's virtual host applies. */
    if (json_object_get(declared, AMQP_DEFAULT_TYPE_FLAG) == NULL &&
        json_object_get(json_object_get(item, "arguments"), "x-queue-type") == NULL)
        json_object_del(json_object_get(declared, "arguments"), "x-queue-type");
    char *text = json_dumps(declared, JSON_COMPACT);
    json_object_set_new(section_of(t, section), t->name, json_pack("{ss}", "amqp", text));
    free(text);
    json_decref(declared);
}

/* Returns a new copy of a queue without the type "undefined", which some versions export for none. */
static json_t *without_undefined_type(const json_t *item)
{
    json_t *queue = json_deep_copy(item);
    if (is_blank(json_object_get(queue, "arguments")))
        json_object_set_new(queue, "arguments", json_object());
    json_t *arguments = json_object_get(queue, "arguments");
    if (strcmp(text_or(arguments, "x-queue-type", ""), "undefined") == 0)
        json_object_del(arguments, "x-queue-type");
    return queue;
}

static void translate_queue(struct translator *t, const json_t *item)
{
    struct amqp_queue_plan plan = {0};
    struct amqp_argument_error error;
    struct queue_settings settings;
    struct error invalid;
    if (!check_name(t))
        return;
    json_t *queue = without_undefined_type(item);
    const char *default_type = text_or(vhost_object(t, t->vhost), "default-queue-type", "classic");
    if (!amqp_plan_queue_json_with_default(&plan, queue, default_type, &error))
        omit_for_argument(t, &error);
    else if (plan.is_transient)
        omit_transient(t);
    else if (queue_settings_parse(&settings, plan.settings, plan.setting_count, &invalid) != 0)
        omit(t, error_describe(&invalid));
    else
        declare(t, "queues", queue, &plan.declaration);
    amqp_queue_plan_close(&plan);
    json_decref(queue);
}

static bool is_predefined(const char *name)
{
    return definition_is_predefined(&(struct definition){.kind = KIND_EXCHANGE, .name = name});
}

static void translate_exchange(struct translator *t, const json_t *item)
{
    struct amqp_exchange_plan plan = {0};
    struct amqp_argument_error error;
    char reason[REASON_SIZE];
    if (t->name[0] == '\0' || is_predefined(t->name) || !check_name(t))
        return;
    if (!amqp_plan_exchange_json(&plan, item, &error)) {
        omit_for_argument(t, &error);
    } else if (exchange_type_parse(plan.type) == 0) {
        snprintf(reason, sizeof(reason), "the type '%s' is not one of " EXCHANGE_TYPE_NAMES, plan.type);
        omit(t, reason);
    } else {
        declare(t, "exchanges", item, &plan.declaration);
    }
    bytes_close(&plan.declaration);
}

/* ---- bindings ---- */

/* Returns the new conditions, or NULL if one of them cannot be stored. */
static json_t *conditions_of(const json_t *arguments)
{
    json_t *conditions = amqp_conditions_from_json(arguments);
    if (json_object_size(conditions) <= BINDING_ARGUMENTS_MAX)
        return conditions;
    json_decref(conditions);
    return NULL;
}

static bool is_omitted(const struct translator *t, const char *kind, const char *name)
{
    char key[DEFINITION_TEXT_SIZE];
    return json_object_get(t->omitted, key_of(kind, t->vhost, name, key)) != NULL ||
           (definition_name_is_reserved(name) && !is_predefined(name));
}

static void add_binding(struct translator *t, const char *source, json_t *binding)
{
    json_t *exchanges = section_of(t, "exchanges"), *identity = json_pack("[sso]", t->vhost, source, binding);
    char *key = json_dumps(identity, JSON_COMPACT | JSON_SORT_KEYS);
    bool is_new = json_object_get(t->bindings, key) == NULL;
    json_object_set_new(t->bindings, key, json_true());
    if (json_object_get(exchanges, source) == NULL && !is_predefined(source))
        json_object_set_new(exchanges, source, json_pack("{ss}", "must-exist", "true"));
    if (is_new)
        json_array_append(member(t, member(t, exchanges, source, json_object), "bindings", json_array),
                          binding);
    free(key);
    json_decref(identity);
}

static void translate_binding(struct translator *t, const json_t *item)
{
    const char *source = text_or(item, "source", NULL), *destination = text_or(item, "destination", ""),
               *kind = text_or(item, "destination_type", "");
    json_t *conditions = conditions_of(json_object_get(item, "arguments"));
    if (source == NULL || destination[0] == '\0' ||
        (strcmp(kind, "queue") != 0 && strcmp(kind, "exchange") != 0))
        report(t, INVALID, "it needs source, destination and destination_type");
    else if (is_omitted(t, "exchange", source) || is_omitted(t, kind, destination))
        /* An omitted destination has its own finding, but RabbitMQ's built-in sources are not in the file. */
        add_finding(t, UNSUPPORTED, is_omitted(t, kind, destination) ? NULL : UNSUPPORTED,
                    json_string("its source or its destination is not supported"));
    else if (conditions == NULL)
        report(t, UNSUPPORTED, "it may have %d arguments, which must fit an AMQP table",
               BINDING_ARGUMENTS_MAX);
    else if (source[0] != '\0') /* The default exchange needs no bindings. */
        add_binding(t, source,
                    json_pack("{ss ss sO}", kind, destination, "routing-key",
                              text_or(item, "routing_key", ""), "match", conditions));
    json_decref(conditions);
}

/* ---- policies and parameters ---- */

/* A policy is never left out. Its queues would get one of lower priority, or keep their own limits without
 * its overflow and its dead-letter exchange, and either deletes messages that RabbitMQ keeps. */
static void translate_policy(struct translator *t, const json_t *item)
{
    struct error error;
    bool is_operator = strcmp(t->kind, "operator-policy") == 0;
    json_t *policy = json_deep_copy(item), *omitted = json_array();
    bool had_more_replicas = rabbitmq_policy_limit_replicas(json_object_get(policy, "definition"));
    json_t *body = rabbitmq_policy_import_known(policy, is_operator, omitted, &error);
    if (body == NULL)
        report(t, INVALID, "%s; correct the policy, because its queues could lose messages without it",
               error_describe(&error));
    else
        json_object_set_new(section_of(t, is_operator ? "operator-policies" : "policies"), t->name,
                            rabbitmq_policy_entry(body));
    for (size_t i = 0; body != NULL && i < json_array_size(omitted); i++) {
        const char *key = json_string_value(json_array_get(omitted, i));
        add_finding(t, DIFFERS, key,
                    json_sprintf("it applies without %s, which Flotilla does not have", key));
    }
    if (body != NULL && had_more_replicas)
        report_harmless(t, DIFFERS,
                        "it applies without its number of replicas; set replicas for each queue or as the "
                        "cluster's default");
    json_decref(body);
    json_decref(omitted);
    json_decref(policy);
}

/* The value is never quoted, because the addresses of shovels and upstreams contain passwords. */
static void translate_parameter(struct translator *t, const json_t *item)
{
    const char *component = text_or(item, "component", "");
    if (strcmp(component, "operator_policy") == 0) {
        t->kind = "operator-policy";
        translate_policy(t, json_object_get(item, "value"));
    } else if (strcmp(component, "shovel") == 0) {
        report(t, UNSUPPORTED, "Flotilla has no shovels; see flotilla pipe");
    } else if (strncmp(component, "federation", strlen("federation")) == 0) {
        report(t, UNSUPPORTED, "Flotilla has no federation");
    } else if (strcmp(component, "vhost-limits") == 0) {
        report_harmless(t, UNSUPPORTED, "virtual hosts have no limits; see flotilla quota");
    } else {
        report(t, UNSUPPORTED, "Flotilla has no parameters of the component '%s'", component);
    }
}

static void translate_global_parameter(struct translator *t, const json_t *item)
{
    static const char *const descriptive[] = {"cluster_name", "cluster_tags",
                                              "imported_definition_hash_value", NULL};
    /* Every export has this one, which configures nothing. */
    if (strcmp(t->name, "internal_cluster_id") != 0 && !is_blank(json_object_get(item, "value")))
        add_finding(t, UNSUPPORTED, is_one_of(t->name, descriptive) ? NULL : UNSUPPORTED,
                    json_string("Flotilla has no global parameters"));
}

/* ---- the file ---- */

static const struct section {
    const char *name, *kind;
    const char *naming_member; /* NULL for a binding. */
    bool has_vhost;
    void (*translate)(struct translator *t, const json_t *item);
} sections[] = {
    {"vhosts", "vhost", "name", false, translate_vhost},
    {"users", "user", "name", false, translate_user},
    {"permissions", "permission", "user", true, translate_permission},
    {"topic_permissions", "topic-permission", "user", true, translate_permission},
    {"exchanges", "exchange", "name", true, translate_exchange},
    {"queues", "queue", "name", true, translate_queue},
    {"bindings", "binding", NULL, true, translate_binding},
    {"policies", "policy", "name", true, translate_policy},
    {"parameters", "parameter", "name", true, translate_parameter},
    {"global_parameters", "global-parameter", "name", false, translate_global_parameter},
};

bool rabbitmq_is_definitions(const json_t *root)
{
    for (size_t i = 0; i < COUNT_OF(sections); i++)
        if (json_is_array(json_object_get(root, sections[i].name)))
            return true;
    return json_object_get(root, "rabbit_version") != NULL ||
           json_object_get(root, "rabbitmq_version") != NULL;
}

static void translate_item(struct translator *t, const struct section *section, const json_t *item)
{
    size_t findings = json_array_size(t->report);
    json_t *name = section->naming_member != NULL
                       ? json_incref(json_object_get(item, section->naming_member))
                       : json_sprintf("%s -> %s %s, key '%s'", text_or(item, "source", ""),
                                      text_or(item, "destination_type", ""), text_or(item, "destination", ""),
                                      text_or(item, "routing_key", ""));
    t->kind = section->kind;
    t->name = json_is_string(name) ? json_string_value(name) : "";
    t->vhost = !section->has_vhost     ? NULL
               : t->only_vhost != NULL ? t->only_vhost
                                       : text_or(item, "vhost", t->default_vhost);
    if (!json_is_string(name))
        report(t, INVALID, "it needs %s", section->naming_member);
    else if (t->vhost != NULL && !access_name_is_valid(t->vhost))
        report(t, INVALID, "the name of its virtual host must be " NAME_RULE);
    else if (t->only_vhost != NULL && section->translate == translate_vhost)
        report(t, UNSUPPORTED, "the import into one virtual host creates no others");
    else
        section->translate(t, item);
    if (json_array_size(t->report) == findings && !t->consumes)
        add_finding(t, "moves", NULL, NULL);
    json_decref(name);
}

/* Reports the members that are no known lists. Those in the first line describe the file, and the others the
 * virtual host that it was exported from. */
static void check_sections(struct translator *t)
{
    static const char *const ignored[] = {"rabbit_version",
                                          "rabbitmq_version",
                                          "product_name",
                                          "product_version",
                                          "explanation",
                                          "rabbitmq_definition_format",
                                          "original_cluster_name",
                                          "original_vhost_name",
                                          "flotilla_warnings",
                                          "description",
                                          "metadata",
                                          "limits",
                                          "tags",
                                          "default_queue_type"};
    json_t *value;
    t->kind = "section";
    t->vhost = NULL;
    json_object_foreach ((json_t *)t->root, t->name, value) {
        bool is_known = false, is_ignored = is_blank(value);
        for (size_t i = 0; i < COUNT_OF(sections); i++)
            is_known |= strcmp(sections[i].name, t->name) == 0;
        for (size_t i = 0; i < COUNT_OF(ignored); i++)
            is_ignored |= strcmp(ignored[i], t->name) == 0;
        if (!is_ignored && !is_known)
            report(t, UNSUPPORTED, "Flotilla does not know this section of RabbitMQ's format");
        else if (!is_ignored && !json_is_array(value))
            report(t, INVALID, "it must be a list");
    }
}

static void translate_section(struct translator *t, const struct section *section)
{
    json_t *items = json_object_get(t->root, section->name), *item;
    for (size_t i = 0; (item = json_array_get(items, i)) != NULL; i++) {
        size_t copy_bytes = PARSED_OBJECT_BYTES * json_dumpb(item, NULL, 0, JSON_COMPACT);
        if (!allowance_take(t->allowance, ITEM_BYTES + 2 * strlen(t->default_vhost) + copy_bytes))
            return;
        translate_item(t, section, item);
        allowance_release(t->allowance, copy_bytes);
        if (t->consumes)
            json_array_set_new(items, i, json_null());
    }
}

static struct rabbitmq_translation translate(const json_t *root, const char *vhost, bool consumes,
                                             struct allowance *allowance)
{
    const char *own = vhost != NULL ? vhost : text_or(root, "original_vhost_name", DEFAULT_VHOST);
    struct translator t = {root,
                           vhost,
                           own,
                           json_object(),
                           json_array(),
                           json_object(),
                           json_object(),
                           .consumes = consumes,
                           .allowance = allowance,
                           .kind = "vhost",
                           .name = own};
    read_vhost_metadata(&t, root, own);
    for (const struct section *s = sections; s < sections + COUNT_OF(sections); s++)
        translate_section(&t, s);
    check_sections(&t);
    json_decref(t.omitted);
    json_decref(t.bindings);
    return (struct rabbitmq_translation){t.document, t.report};
}

struct rabbitmq_translation rabbitmq_translate(const json_t *root, const char *vhost)
{
    return translate(root, vhost, false, NULL);
}

struct rabbitmq_translation rabbitmq_consume(json_t *root, const char *vhost, struct allowance *allowance)
{
    return translate(root, vhost, true, allowance);
}

void rabbitmq_translation_close(struct rabbitmq_translation *translation)
{
    json_decref(translation->document);
    json_decref(translation->report);
}
