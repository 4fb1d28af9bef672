/* Turns a YAML document into definitions. */
#include "node/api/definitions/file.h"

#include "node/api/definitions/rabbitmq.h"
#include "node/api/permissions/permissions.h"
#include "proto/amqp/json.h"
#include "proto/queue/settings.h"
#include "proto/util/memory.h"
#include "schema/format.h"
#include <ctype.h>
#include <stdlib.h>
#include <string.h>

enum { TEXT_BYTES_MAX = 4096 };

struct file_reader {
    struct document file;
    struct definitions *set;
    const struct definition_sources *sources;
};

static bool field_is_true(struct file_reader *r, const struct document_entry *field)
{
    static const char *const booleans[] = {"false", "true"};
    const char *text = document_field_text(&r->file, field, "false");
    return text != NULL &&
           document_choose(&r->file, field->line, "value", text, booleans, COUNT_OF(booleans)) == 1;
}

/* ---- variables ---- */

static bool takes_variables(const struct definition *d, const char *key)
{
    return d->kind == KIND_USER
               ? strcmp(key, "password") == 0 || strcmp(key, "password-hash") == 0
               : d->kind == KIND_QUEUE && (queue_setting_is_secret(key) || strcmp(key, "webhook-url") == 0);
}

/* Replaces each ${NAME} with the variable. Returns NULL after a mistake. */
static const char *expand(struct file_reader *r, const struct document_entry *e, const char *text)
{
    const char *result = "";
    for (const char *start;
         (start = strstr(text, "${")) != NULL && !allowance_has_ended(r->set->allowance);) {
        const char *name = start + 2, *end = name;
        while (isalnum((unsigned char)*end) || *end == '_')
            end++;
        if (end == name || *end != '}') {
            mistake(r->file.mistakes, e->line,
                    "%s has an invalid variable; write ${NAME}, with letters, digits and _", e->key);
            return NULL;
        }
        name = definitions_copy(r->set, name, (size_t)(end - name));
        const char *value = r->sources->variable(r->sources->data, name);
        if (value == NULL || value[0] == 0 || strlen(result) + strlen(value) > TEXT_BYTES_MAX) {
            mistake(r->file.mistakes, e->line, "%s needs the environment variable %s, which is %s", e->key,
                    name,
                    value == NULL   ? "not set"
                    : value[0] == 0 ? "empty"
                                    : "too long");
            return NULL;
        }
        result = definitions_format(r->set, "%s%.*s%s", result, (int)(start - text), text, value);
        text = end + 1;
    }
    return definitions_format(r->set, "%s%s", result, text);
}

/* ---- topics, queues, exchanges and users ---- */

static void add_property(struct file_reader *r, struct definition *d, struct property p)
{
    size_t limit = d->kind == KIND_USER ? USER_PROPERTIES_MAX : PROPERTIES_MAX;
    for (size_t i = 0; i < d->property_count; i++) {
        if (strcmp(d->properties[i].name, p.name) == 0) {
            mistake(r->file.mistakes, p.line, "%s is already on line %zu; remove one of them", p.name,
                    d->properties[i].line);
            return;
        }
    }
    if (d->property_count == limit)
        mistake(r->file.mistakes, p.line, "a definition has at most %zu keys; remove %s", limit, p.name);
    else
        definitions_add_property(r->set, d, p);
}

static void read_property(struct file_reader *r, struct definition *d, const struct document_entry *e)
{
    bool is_bare_condition = d->kind == KIND_BINDING && document_is_null(e->value);
    /* Labels, attributes and policy documents are longer than other values. The operations check their
     * limits. */
    if (d->kind == KIND_BINDING ||
        ((d->kind == KIND_TOPIC || d->kind == KIND_QUEUE || d->kind == KIND_EXCHANGE) &&
         !takes_variables(d, e->key)))
        r->file.text_bytes_max = LABELS_BYTES_MAX;
    const char *value = is_bare_condition ? NULL : document_value(&r->file, e);
    r->file.text_bytes_max = TEXT_BYTES_MAX;
    bool may_be_secret = value != NULL && takes_variables(d, e->key);
    bool is_literal = r->set->findings != NULL; /* RabbitMQ's format has no variables. */
    bool has_variables = may_be_secret && !is_literal && strstr(value, "${") != NULL;
    bool is_secret = has_variables || (may_be_secret && (is_literal || strcmp(e->key, "password-hash") == 0));
    if (has_variables)
        value = expand(r, e, value);
    if (value != NULL || is_bare_condition)
        add_property(r, d, (struct property){e->key, value, e->line, is_secret});
}

/* Takes over `object`. A permission becomes a property, with its name and its text in JSON. */
static void add_permission(struct file_reader *r, struct definition *d, json_t *object, size_t line)
{
    json_t *permission = permission_normalize(object);
    char name[PERMISSION_NAME_SIZE], *text = json_dumps(permission, JSON_COMPACT);
    if (text == NULL || json_object_size(permission) != json_object_size(object))
        mistake(r->file.mistakes, line,
                "a permission has vhost, write, read and either configure or exchange, and tags are a short "
                "list");
    else
        add_property(r, d, (struct property){permission_name(permission, name), text, line, false});
    free(text);
    json_decref(permission);
    json_decref(object);
}

static void read_user_key(struct file_reader *r, struct definition *d, const struct document_entry *e)
{
    const yaml_node_t *item;
    if (strcmp(e->key, "tags") == 0) {
        json_t *tags = json_array();
        /* One excess entry makes a permission invalid. Aliases could add any number. */
        for (size_t i = 0; i <= PERMISSION_TAGS_MAX && (item = document_item(&r->file, e, i)) != NULL; i++)
            json_array_append_new(tags, json_string(document_text(&r->file, item, "a tag")));
        add_permission(r, d, json_pack("{so}", "tags", tags), e->line);
    } else if (strcmp(e->key, "permissions") == 0) {
        for (size_t i = 0; (item = document_item(&r->file, e, i)) != NULL; i++) {
            json_t *object = json_object();
            for (struct document_entry m = {0}; json_object_size(object) <= PERMISSION_TAGS_MAX &&
                                                document_next_entry(&r->file, item, "a permission", &m);)
                json_object_set_new(object, m.key, json_string(document_value(&r->file, &m)));
            add_permission(r, d, object, document_line(item));
        }
    } else if (strcmp(e->key, "roles") == 0) {
        mistake(r->file.mistakes, e->line,
                "a role lists its users; write \"roles: {ROLE: {users: [NAME]}}\" at the top level");
    } else if (takes_variables(d, e->key)) {
        read_property(r, d, e);
    } else {
        mistake(
            r->file.mistakes, e->line,
            "a user has only the keys password, password-hash, tags and permissions; remove the other one");
    }
}

static void add_implied(struct file_reader *r, struct definition *d, const char *name, const char *value)
{
    add_property(r, d, (struct property){name, value, d->line, false});
}

static void keep_declaration(struct file_reader *r, struct definition *d, const struct bytes *table)
{
    d->amqp.declaration = definitions_copy_bytes(r->set, table->data, table->size);
}

static bool read_declared_queue(struct file_reader *r, struct definition *d, const json_t *object,
                                struct amqp_argument_error *error)
{
    struct amqp_queue_plan plan = {0};
    bool is_valid = amqp_plan_queue_json(&plan, object, error);
    for (size_t i = 0; is_valid && i < plan.given_count; i++)
        add_implied(r, d, plan.settings[i].name, plan.settings[i].value);
    if (plan.is_transient)
        *error = (struct amqp_argument_error){"durable", "a queue that deletes itself must be durable"};
    is_valid &= !plan.is_transient;
    keep_declaration(r, d, &plan.declaration);
    amqp_queue_plan_close(&plan);
    return is_valid;
}

static bool read_declared_exchange(struct file_reader *r, struct definition *d, const json_t *object,
                                   struct amqp_argument_error *error)
{
    struct amqp_exchange_plan plan = {0};
    bool is_valid = amqp_plan_exchange_json(&plan, object, error);
    if (is_valid)
        add_implied(r, d, "type", plan.type);
    if (is_valid && plan.has_alternate)
        add_implied(r, d, "alternate", plan.alternate);
    if (plan.is_delayed)
        add_implied(r, d, "delayed", "true");
    if (plan.hash_header[0] != 0)
        add_implied(r, d, "hash-header", plan.hash_header);
    if (plan.hash_property[0] != 0)
        add_implied(r, d, "hash-property", plan.hash_property);
    if (json_is_true(json_object_get(object, "internal")))
        add_implied(r, d, "internal", "true");
    if (json_is_true(json_object_get(object, "auto_delete")))
        add_implied(r, d, "auto-delete", "true");
    keep_declaration(r, d, &plan.declaration);
    bytes_close(&plan.declaration);
    return is_valid;
}

static void read_declaration(struct file_reader *r, struct definition *d, const struct document_entry *e)
{
    const char *text = document_value(&r->file, e);
    if (text == NULL)
        return;
    struct amqp_argument_error error = {"the text", "expected a JSON object"};
    json_t *object = json_loads(text, 0, NULL);
    d->amqp.json = definitions_copy(r->set, text, strlen(text));
    if (d->property_count > 0)
        mistake(r->file.mistakes, e->line, "amqp excludes other settings; use its arguments instead");
    else if (!json_is_object(object) ||
             !(d->kind == KIND_QUEUE ? read_declared_queue : read_declared_exchange)(r, d, object, &error))
        mistake(r->file.mistakes, e->line, "amqp is invalid: %s: %s", error.name, error.reason);
    json_decref(object);
}

static void read_binding(struct file_reader *r, const struct definition *source, const yaml_node_t *node)
{
    enum { QUEUE, EXCHANGE, ROUTING_KEY, MATCH, COUNT };
    static const char *const keys[COUNT] = {"queue", "exchange", "routing-key", "match"};
    struct document_entry fields[COUNT] = {{0}};
    if (!document_read_fields(&r->file, node, "a binding", keys, COUNT, fields))
        return;
    bool to_queue = fields[QUEUE].key != NULL;
    if (to_queue == (fields[EXCHANGE].key != NULL)) {
        mistake(r->file.mistakes, document_line(node),
                "a binding needs one destination; give either queue or exchange");
        return;
    }
    const char *destination = document_value(&r->file, &fields[to_queue ? QUEUE : EXCHANGE]);
    const char *routing_key = document_field_text(&r->file, &fields[ROUTING_KEY], "");
    if (destination == NULL || routing_key == NULL)
        return;
    struct definition *d =
        definitions_add(r->set, KIND_BINDING, source->vhost, source->name, document_line(node));
    d->destination.kind = to_queue ? KIND_QUEUE : KIND_EXCHANGE;
    d->destination.name = definitions_copy(r->set, destination, strlen(destination));
    d->destination.routing_key = definitions_copy(r->set, routing_key, strlen(routing_key));
    for (struct document_entry e = {0};
         fields[MATCH].key != NULL && document_next_entry(&r->file, fields[MATCH].value, "match", &e);)
        read_property(r, d, &e);
}

/* Reads a section that maps names to settings. The section may be absent. */
static void read_section(struct file_reader *r, const struct document_entry *section,
                         enum definition_kind kind, const char *vhost)
{
    for (struct document_entry named = {0};
         section->key != NULL && document_next_entry(&r->file, section->value, section->key, &named);) {
        struct definition *d = definitions_add(r->set, kind, vhost, named.key, named.line);
        struct document_entry amqp = {0};
        for (struct document_entry e = {0}; document_next_entry(&r->file, named.value, named.key, &e);) {
            const yaml_node_t *item;
            if (kind == KIND_USER)
                read_user_key(r, d, &e);
            else if ((kind == KIND_QUEUE || kind == KIND_EXCHANGE) && strcmp(e.key, "amqp") == 0)
                amqp = e;
            else if (kind != KIND_EXCHANGE || strcmp(e.key, "bindings") != 0)
                read_property(r, d, &e);
            else
                for (size_t i = 0; (item = document_item(&r->file, &e, i)) != NULL; i++)
                    read_binding(r, d, item);
        }
        if (amqp.key != NULL)
            read_declaration(r, d, &amqp);
    }
}

static void read_vhost(struct file_reader *r, const struct document_entry *vhost)
{
    static const char *const keys[] = {"exchanges",          "queues",      "policies", "operator-policies",
                                       "default-queue-type", "description", "tags"};
    struct document_entry fields[COUNT_OF(keys)] = {{0}};
    if (strcmp(vhost->key, DEFAULT_VHOST) == 0) {
        mistake(r->file.mistakes, vhost->line,
                "move the queues and exchanges of the default virtual host to the top level of the file");
        return;
    }
    struct definition *d = definitions_add(r->set, KIND_VHOST, vhost->key, vhost->key, vhost->line);
    document_read_fields(&r->file, vhost->value, vhost->key, keys, COUNT_OF(keys), fields);
    for (size_t i = 4; i < COUNT_OF(keys); i++)
        if (fields[i].key != NULL)
            read_property(r, d, &fields[i]);
    read_section(r, &fields[0], KIND_EXCHANGE, vhost->key);
    read_section(r, &fields[1], KIND_QUEUE, vhost->key);
    read_section(r, &fields[2], KIND_POLICY, vhost->key);
    read_section(r, &fields[3], KIND_OPERATOR_POLICY, vhost->key);
}

/* ---- schemas ---- */

static void read_schema_file(struct file_reader *r, struct definition *d, const struct document_entry *field)
{
    const char *path = document_value(&r->file, field), *format = d->schema.format;
    if (path == NULL)
        return;
    const char *text = r->sources->file(r->sources->data, path, &format);
    if (text == NULL) {
        mistake(r->file.mistakes, field->line,
                "cannot use %s as a schema; supply the file, or give its text as schema", path);
        return;
    }
    d->schema.path = definitions_format(r->set, "%s", path);
    d->schema.text = definitions_copy(r->set, text, strlen(text));
    d->schema.format = definitions_format(r->set, "%s", format != NULL ? format : "AVRO");
}

static void read_schema_text(struct file_reader *r, struct definition *d, const struct document_entry *field)
{
    r->file.text_bytes_max = SCHEMA_TEXT_MAX;
    const char *text = document_value(&r->file, field);
    r->file.text_bytes_max = TEXT_BYTES_MAX;
    d->schema.text = text != NULL ? definitions_copy(r->set, text, strlen(text)) : NULL;
    d->schema.format = d->schema.format != NULL ? d->schema.format : "AVRO";
}

static void read_schema(struct file_reader *r, const struct document_entry *named)
{
    enum { PATH, TEXT, FORMAT, COMPATIBILITY, REFERENCES, COUNT };
    static const char *const keys[COUNT] = {"file", "schema", "format", "compatibility", "references"};
    static const char *const formats[] = {"avro", "protobuf", "json"};
    static const char *const registry_formats[] = {"AVRO", "PROTOBUF", "JSON", NULL};
    struct document_entry fields[COUNT] = {{0}};
    if (!document_read_fields(&r->file, named->value, named->key, keys, COUNT, fields))
        return;
    struct definition *d = definitions_add(r->set, KIND_SCHEMA, DEFAULT_VHOST, named->key, named->line);
    const char *text = document_field_text(&r->file, &fields[FORMAT], NULL);
    if (text != NULL)
        d->schema.format = registry_formats[document_choose(&r->file, fields[FORMAT].line, "format", text,
                                                            formats, COUNT_OF(formats))];
    if (fields[COMPATIBILITY].key != NULL)
        read_property(r, d, &fields[COMPATIBILITY]);
    for (struct document_entry e = {0};
         fields[REFERENCES].key != NULL &&
         document_next_entry(&r->file, fields[REFERENCES].value, "references", &e);)
        if ((text = document_value(&r->file, &e)) != NULL)
            definitions_add_reference(r->set, d, (struct property){e.key, text, e.line, false});
    if ((fields[PATH].key != NULL) == (fields[TEXT].key != NULL))
        mistake(r->file.mistakes, named->line, "a schema needs one text; give either file or schema");
    else if (fields[PATH].key != NULL)
        read_schema_file(r, d, &fields[PATH]);
    else
        read_schema_text(r, d, &fields[TEXT]);
}

/* ---- ACLs ---- */

/* Adds a copy of `rule` for each operation of the list, which may be absent. Returns their number. */
static size_t read_operations(struct file_reader *r, const struct document_entry *list, struct acl rule,
                              enum acl_permission permission)
{
    const char *names[ACL_OPERATION_END - ACL_ALL];
    for (size_t i = 0; i < COUNT_OF(names); i++)
        names[i] = acl_operation_name((enum acl_operation)(ACL_ALL + i));
    const yaml_node_t *item;
    size_t count = 0;
    for (; list->key != NULL && (item = document_item(&r->file, list, count)) != NULL; count++) {
        const char *name = document_text(&r->file, item, "an operation");
        size_t index = name != NULL ? document_choose(&r->file, document_line(item), "operation", name, names,
                                                      COUNT_OF(names))
                                    : 0;
        rule.operation = (enum acl_operation)(ACL_ALL + index);
        rule.permission = permission;
        if (name != NULL && index < COUNT_OF(names))
            definitions_add_rule(r->set, &rule, document_line(item));
    }
    return count;
}

static const char *principal_of(struct file_reader *r, const char *user)
{
    bool has_prefix = acl_user_of(user) != NULL || acl_role_of(user) != NULL;
    return has_prefix ? user : definitions_format(r->set, ACL_USER_PREFIX "%s", user);
}

/* `role` is the principal of the enclosing role, or NULL. */
static void read_acl(struct file_reader *r, const yaml_node_t *node, const char *role)
{
    enum { CLUSTER = 9, USER, PREFIX, HOST, ALLOW, DENY, COUNT };
    static const enum acl_resource resources[CLUSTER] = {ACL_TOPIC, ACL_GROUP,    ACL_TRANSACTIONAL_ID,
                                                         ACL_QUEUE, ACL_EXCHANGE, ACL_SUBJECT,
                                                         ACL_ROLE,  ACL_SCOPE,    ACL_SCHEMA};
    static const char *const keys[COUNT] = {
        "topic",   "group", "transactional-id", "queue", "exchange", "subject", "role", "scope", "schema",
        "cluster", "user",  "prefix",           "host",  "allow",    "deny"};
    struct document_entry fields[COUNT] = {{0}};
    size_t before = r->file.mistakes->count;
    if (!document_read_fields(&r->file, node, "an ACL", keys, COUNT, fields))
        return;
    struct acl rule = {.resource = ACL_CLUSTER, .name = ACL_CLUSTER_NAME};
    size_t resource_count = field_is_true(r, &fields[CLUSTER]);
    for (size_t i = 0; i < CLUSTER; i++) {
        if (fields[i].key != NULL) {
            rule = (struct acl){.resource = resources[i], .name = document_value(&r->file, &fields[i])};
            resource_count++;
        }
    }
    rule.pattern = field_is_true(r, &fields[PREFIX]) ? ACL_PREFIXED : ACL_LITERAL;
    rule.host = document_field_text(&r->file, &fields[HOST], ACL_WILDCARD);
    const char *user = document_field_text(&r->file, &fields[USER], role);
    if (role != NULL && fields[USER].key != NULL)
        mistake(r->file.mistakes, fields[USER].line, "a role's ACL has no user; list it in the role's users");
    if (resource_count != 1 || (fields[USER].key == NULL && role == NULL))
        mistake(r->file.mistakes, document_line(node),
                "an ACL needs user, and exactly one of topic, group, transactional-id, queue, exchange, "
                "subject, schema, scope and \"cluster: true\"");
    if (r->file.mistakes->count > before)
        return;
    rule.principal = principal_of(r, user);
    size_t count = read_operations(r, &fields[ALLOW], rule, ACL_ALLOW);
    count += read_operations(r, &fields[DENY], rule, ACL_DENY);
    if (count == 0 && r->file.mistakes->count == before)
        mistake(r->file.mistakes, document_line(node),
                "an ACL needs operations; add a line such as \"allow: [read]\"");
}

static void read_role(struct file_reader *r, const struct document_entry *named)
{
    enum { ACLS, USERS, COUNT };
    static const char *const keys[COUNT] = {"acls", "users"};
    struct document_entry fields[COUNT] = {{0}};
    if (!document_read_fields(&r->file, named->value, named->key, keys, COUNT, fields))
        return;
    const char *principal = definitions_format(r->set, ACL_ROLE_PREFIX "%s", named->key), *user;
    const yaml_node_t *item;
    for (size_t i = 0; fields[ACLS].key != NULL && (item = document_item(&r->file, &fields[ACLS], i)) != NULL;
         i++)
        read_acl(r, item, principal);
    for (size_t i = 0;
         fields[USERS].key != NULL && (item = document_item(&r->file, &fields[USERS], i)) != NULL; i++) {
        if ((user = document_text(&r->file, item, "a user")) == NULL)
            continue;
        const struct acl rule = acl_membership(principal_of(r, user), named->key);
        definitions_add_rule(r->set, &rule, document_line(item));
    }
}

/* ---- the document ---- */

static void read_root(struct file_reader *r, const yaml_node_t *root)
{
    enum {
        TOPICS,
        EXCHANGES,
        QUEUES,
        VHOSTS,
        ACLS,
        USERS,
        SCHEMAS,
        POLICIES,
        OPERATOR_POLICIES,
        ROLES,
        QUEUE_TYPE,
        DESCRIPTION,
        TAGS,
        COUNT
    };
    static const char *const keys[COUNT] = {"topics",
                                            "exchanges",
                                            "queues",
                                            "vhosts",
                                            "acls",
                                            "users",
                                            "schemas",
                                            "policies",
                                            "operator-policies",
                                            "roles",
                                            "default-queue-type",
                                            "description",
                                            "tags"};
    static const enum definition_kind kinds[] = {
        KIND_TOPIC, KIND_EXCHANGE, KIND_QUEUE,  KIND_VHOST,           KIND_ACL,
        KIND_USER,  KIND_SCHEMA,   KIND_POLICY, KIND_OPERATOR_POLICY, KIND_ACL};
    struct document_entry fields[COUNT] = {{0}};
    document_read_fields(&r->file, root, "the file", keys, COUNT, fields);
    for (size_t i = 0; i < COUNT_OF(kinds); i++) {
        r->set->sections |= (unsigned)(fields[i].key != NULL) << kinds[i];
        if (fields[i].key != NULL && document_is_null(fields[i].value))
            r->set->blank_section_line = fields[i].line;
    }
    for (struct document_entry e = {0};
         fields[SCHEMAS].key != NULL && document_next_entry(&r->file, fields[SCHEMAS].value, "schemas", &e);)
        read_schema(r, &e);
    struct definition *vhost = NULL; /* The default one is a definition only for its settings. */
    for (size_t i = QUEUE_TYPE; i < COUNT; i++) {
        if (fields[i].key == NULL)
            continue;
        if (vhost == NULL)
            vhost = definitions_add(r->set, KIND_VHOST, DEFAULT_VHOST, DEFAULT_VHOST, fields[i].line);
        read_property(r, vhost, &fields[i]);
    }
    read_section(r, &fields[USERS], KIND_USER, DEFAULT_VHOST);
    read_section(r, &fields[TOPICS], KIND_TOPIC, DEFAULT_VHOST);
    read_section(r, &fields[EXCHANGES], KIND_EXCHANGE, DEFAULT_VHOST);
    read_section(r, &fields[QUEUES], KIND_QUEUE, DEFAULT_VHOST);
    read_section(r, &fields[POLICIES], KIND_POLICY, DEFAULT_VHOST);
    read_section(r, &fields[OPERATOR_POLICIES], KIND_OPERATOR_POLICY, DEFAULT_VHOST);
    for (struct document_entry e = {0};
         fields[VHOSTS].key != NULL && document_next_entry(&r->file, fields[VHOSTS].value, "vhosts", &e);)
        read_vhost(r, &e);
    const yaml_node_t *item;
    for (size_t i = 0; fields[ACLS].key != NULL && (item = document_item(&r->file, &fields[ACLS], i)) != NULL;
         i++)
        read_acl(r, item, NULL);
    for (struct document_entry e = {0};
         fields[ROLES].key != NULL && document_next_entry(&r->file, fields[ROLES].value, "roles", &e);)
        read_role(r, &e);
    r->set->has_acls = fields[ACLS].key != NULL;
    r->set->has_roles = fields[ROLES].key != NULL;
    if (document_is_too_large(&r->file))
        mistake(r->file.mistakes, 1, "the definitions need more than %d MiB; split the file",
                DOCUMENT_RESULT_BYTES_MAX >> 20);
}

/* Returns the value of an escape such as \u00e9 at the start of `text`, or 0. */
static unsigned long escape_at(const char *text, size_t size)
{
    char digits[5] = "";
    if (size >= 6 && text[0] == '\\' && text[1] == 'u')
        memcpy(digits, text + 2, 4);
    return strspn(digits, "0123456789abcdefABCDEF") == 4 ? strtoul(digits, NULL, 16) : 0;
}

/* JSON escapes a character above U+FFFF as a surrogate pair, which YAML rejects. Rewrites those in place, for
 * as long as the text looks like JSON, and returns the new size. */
static size_t join_surrogates(char *text, size_t size)
{
    size_t from = 0, to = 0;
    bool is_quoted = false;
    while (from < size &&
           (is_quoted || strchr("\"{}[]:, \t\r\n+-.0123456789Eaeflnrstu", text[from]) != NULL)) {
        unsigned long high = escape_at(text + from, size - from);
        unsigned long low = high >> 10 == 0xD800 >> 10 ? escape_at(text + from + 6, size - from - 6) : 0;
        if (low >> 10 == 0xDC00 >> 10) {
            to +=
                (size_t)snprintf(text + to, 12, "\\U%08lX", 0x10000 + ((high & 0x3FF) << 10 | (low & 0x3FF)));
            from += 12;
            continue;
        }
        is_quoted ^= text[from] == '"';
        if (text[from] == '\\' && from + 1 < size)
            text[to++] = text[from++];
        text[to++] = text[from++];
    }
    memmove(text + to, text + from, size - from);
    return to + size - from;
}

void definitions_read(struct definitions *set, const char *text, size_t size,
                      const struct definition_sources *sources, struct mistakes *mistakes)
{
    struct file_reader r = {{.mistakes = mistakes,
                             .text_bytes_max = TEXT_BYTES_MAX,
                             .allowance = set->allowance,
                             .result = &set->arena},
                            set,
                            sources};
    char *copy = rabbitmq_convert(set, text, size, mistakes);
    if (copy != NULL)
        size = strlen(copy);
    else if (allowance_take(set->allowance, size))
        copy = memcpy(memory_alloc(size + 1), text, size);
    else
        return;
    if (set->findings == NULL && set->only_vhost != NULL)
        mistake(mistakes, 1, "a virtual host can be chosen only for a file in RabbitMQ's format");
    size = size > 0 && copy[0] == '{' ? join_surrogates(copy, size) : size;
    const yaml_node_t *root =
        document_load(&r.file, copy, size, "`flotilla export` prints one to start from");
    free(copy);
    allowance_release(set->allowance, size);
    if (root != NULL)
        read_root(&r, root);
    document_close(&r.file);
    definitions_sort(set);
}
