/* From RabbitMQ's permissions to ACLs; see permissions.h. */
#include "node/api/permissions/permissions.h"
#include "node/api/permissions/name_pattern.h"
#include "node/security/names.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char *text_of(const json_t *object, const char *name)
{
    return json_string_value(json_object_get(object, name));
}

/* ---- the forms ---- */

static bool add_tags(json_t *list, const char *text)
{
    for (; text != NULL && *text != '\0'; text += strspn(text, ", ")) {
        size_t size = strcspn(text, ", ");
        if (size > ACL_NAME_MAX || json_array_size(list) == PERMISSION_TAGS_MAX)
            return false;
        if (size > 0)
            json_array_append_new(list, json_stringn(text, size));
        text += size;
    }
    return text != NULL;
}

static json_t *normalize_tags(const json_t *tags)
{
    json_t *list = json_array();
    bool is_valid = json_is_array(tags) || add_tags(list, json_string_value(tags));
    for (size_t i = 0; is_valid && i < json_array_size(tags); i++)
        is_valid = add_tags(list, json_string_value(json_array_get(tags, i)));
    json_t *permission = is_valid ? json_pack("{sO}", "tags", list) : NULL;
    json_decref(list);
    return permission;
}

json_t *permission_normalize(const json_t *object)
{
    if (json_object_get(object, "vhost") == NULL)
        return normalize_tags(json_object_get(object, "tags"));
    const char *const names[] = {
        "vhost", json_object_get(object, "exchange") != NULL ? "exchange" : "configure", "write", "read"};
    json_t *permission = json_object();
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        const char *text = text_of(object, names[i]);
        bool is_name = i == 0 || strcmp(names[i], "exchange") == 0;
        if (text == NULL || (is_name ? !access_name_is_valid(text) : strlen(text) > PERMISSION_PATTERN_MAX)) {
            json_decref(permission);
            return NULL;
        }
        json_object_set_new(permission, names[i], json_string(text));
    }
    return permission;
}

static char *text_or_empty(const json_t *object, const char *name)
{
    return (char *)(text_of(object, name) != NULL ? text_of(object, name) : "");
}

Flotilla__PermissionRecord permission_to_record(const char *user, const json_t *permission,
                                                char *tags[PERMISSION_TAGS_MAX])
{
    const json_t *list = json_object_get(permission, "tags");
    Flotilla__PermissionRecord record = FLOTILLA__PERMISSION_RECORD__INIT;
    record.user = (char *)user;
    record.vhost = text_or_empty(permission, "vhost");
    record.exchange = text_or_empty(permission, "exchange");
    record.configure = text_or_empty(permission, "configure");
    record.write = text_or_empty(permission, "write");
    record.read = text_or_empty(permission, "read");
    record.kind = record.exchange[0] != '\0' ? PERMISSION_TOPIC
                  : record.vhost[0] != '\0'  ? PERMISSION_VHOST
                                             : PERMISSION_TAGS;
    record.tags = tags;
    for (size_t i = 0; i < json_array_size(list) && i < PERMISSION_TAGS_MAX; i++)
        tags[record.n_tags++] = (char *)json_string_value(json_array_get(list, i));
    return record;
}

json_t *permission_from_record(const Flotilla__PermissionRecord *record)
{
    if (record->kind == PERMISSION_TAGS) {
        json_t *tags = json_array();
        for (size_t i = 0; i < record->n_tags; i++)
            json_array_append_new(tags, json_string(record->tags[i]));
        return json_pack("{so}", "tags", tags);
    }
    bool is_topic = record->kind == PERMISSION_TOPIC;
    return json_pack("{ss ss ss ss}", "vhost", record->vhost, is_topic ? "exchange" : "configure",
                     is_topic ? record->exchange : record->configure, "write", record->write, "read",
                     record->read);
}

const char *permission_name(const json_t *object, char name[PERMISSION_NAME_SIZE])
{
    const char *vhost = text_of(object, "vhost"), *exchange = text_of(object, "exchange");
    if (vhost == NULL)
        strcpy(name, "tags");
    else if (exchange != NULL)
        acl_scoped_name(vhost, exchange, stpcpy(name, "exchange "));
    else
        snprintf(name, PERMISSION_NAME_SIZE, "vhost %s", vhost);
    return name;
}

bool permission_is_name(const char *name)
{
    return strcmp(name, "tags") == 0 || strncmp(name, "exchange ", strlen("exchange ")) == 0 ||
           strncmp(name, "vhost ", strlen("vhost ")) == 0;
}

/* ---- rules ---- */

struct translation {
    const json_t *permission;
    const char *vhost;
    char principal[sizeof(ACL_USER_PREFIX) + USER_NAME_MAX];
    bool is_local; /* The user's rights apply only on the node's machine. */
    struct acl_table *rules;
    json_t *differences;
    struct name_pattern configure, write, read;
};

static void differ(struct translation *t, const char *text)
{
    json_array_append_new(t->differences, json_string(text));
}

static void add_rule(struct translation *t, struct acl rule)
{
    static const char *const hosts[] = {ACL_WILDCARD, NULL, "127.0.0.1", "::1", NULL};
    rule.principal = t->principal;
    for (size_t i = t->is_local && rule.permission == ACL_ALLOW ? 2 : 0; t->rules != NULL && hosts[i]; i++) {
        rule.host = hosts[i];
        (void)acl_table_add(t->rules, &rule);
    }
}

/* Writes the resource name for a term. Returns false if no rule can have it. */
static bool name_term(const struct translation *t, const struct pattern_term *term,
                      char name[ACL_SCOPED_NAME_SIZE])
{
    acl_scoped_name(t->vhost, term->text, name);
    if (name[0] == '\0')
        strcpy(name, ACL_DEFAULT_VHOST_PREFIX);
    return access_name_is_valid(name) && strcmp(name, ACL_WILDCARD) != 0;
}

static bool is_empty_name(const struct pattern_term *term)
{
    return !term->is_prefix && term->text[0] == '\0';
}

static void add_terms(struct translation *t, const struct pattern_term *terms, size_t count, struct acl rule)
{
    char name[ACL_SCOPED_NAME_SIZE];
    for (size_t i = 0; t->rules != NULL && i < count; i++) {
        rule.pattern = terms[i].is_prefix ? ACL_PREFIXED : ACL_LITERAL;
        rule.name = name;
        if (!is_empty_name(&terms[i]) && name_term(t, &terms[i], name))
            add_rule(t, rule);
    }
}

static void grant(struct translation *t, const struct name_pattern *pattern, enum acl_resource resource,
                  enum acl_operation operation)
{
    struct acl rule = {.resource = resource, .operation = operation, .permission = ACL_ALLOW};
    add_terms(t, pattern->allowed, pattern->allowed_count, rule);
    rule.permission = ACL_DENY;
    add_terms(t, pattern->denied, pattern->allowed_count > 0 ? pattern->denied_count : 0, rule);
}

/* ---- the rights in a virtual host ---- */

static void report_pattern(struct translation *t, const char *right, const struct name_pattern *pattern)
{
    json_t *first = pattern->allowed_count > 0 ? json_string(pattern->allowed[0].text) : NULL;
    const char *expression = text_of(t->permission, right);
    json_array_append_new(
        t->differences,
        first == NULL
            ? json_sprintf("the %s pattern '%s' cannot be translated and grants nothing; use "
                           "flotilla acl grant",
                           right, expression)
            : json_sprintf("the %s pattern '%s' may grant less: only %s '%s'%s; use flotilla acl "
                           "grant for other names",
                           right, expression, pattern->allowed[0].is_prefix ? "the prefix" : "the name",
                           json_string_value(first),
                           pattern->allowed_count > 1 ? " and the other alternatives" : ""));
    json_decref(first);
}

static void read_pattern(struct translation *t, const char *right, struct name_pattern *pattern)
{
    char name[ACL_SCOPED_NAME_SIZE];
    size_t kept = 0;
    name_pattern_translate(text_of(t->permission, right), pattern);
    for (size_t i = 0; i < pattern->allowed_count; i++) {
        if (is_empty_name(&pattern->allowed[i]))
            continue;
        if (name_term(t, &pattern->allowed[i], name))
            pattern->allowed[kept++] = pattern->allowed[i];
        else
            pattern->is_exact = false;
    }
    pattern->allowed_count = kept;
    for (size_t i = 0; i < pattern->denied_count; i++) {
        if (!is_empty_name(&pattern->denied[i]) && !name_term(t, &pattern->denied[i], name)) {
            pattern->allowed_count = 0;
            pattern->is_exact = false;
        }
    }
    if (!pattern->is_exact)
        report_pattern(t, right, pattern);
}

/* Returns true if the user may create an exchange, bind queues to it and publish to it. */
static bool may_own_exchange(const struct translation *t)
{
    const struct name_pattern *const patterns[] = {&t->configure, &t->write, &t->read};
    for (size_t i = 0; i < sizeof(patterns) / sizeof(patterns[0]); i++) {
        for (size_t k = 0; k < patterns[i]->allowed_count; k++) {
            char name[ACL_NAME_MAX + 2];
            const struct pattern_term *term = &patterns[i]->allowed[k];
            strcpy(stpcpy(name, term->text), term->is_prefix ? "x" : "");
            if (strncmp(name, "amq.", strlen("amq.")) != 0 && name_pattern_selects(&t->configure, name) &&
                name_pattern_selects(&t->write, name) && name_pattern_selects(&t->read, name))
                return true;
        }
    }
    return false;
}

/* In RabbitMQ, write on a queue allows binding it, and write on amq.default allows sending to every queue.
 * Here one right allows both, so a queue gets it only if the user could do both. */
static void grant_writing_queues(struct translation *t)
{
    bool may_send = name_pattern_selects(&t->write, "amq.default");
    if (may_send || may_own_exchange(t))
        grant(t, &t->write, ACL_QUEUE, ACL_WRITE);
    else if (t->write.allowed_count > 0 && t->read.allowed_count > 0)
        differ(t, "the user cannot bind queues, because that right would also let it send to them; use "
                  "flotilla acl grant if it must");
    if (may_send && !name_pattern_selects_all(&t->write) &&
        strcmp(text_of(t->permission, "write"), ".+") != 0)
        differ(t, "the default exchange reaches only the queues that the write pattern matches");
}

static void translate_vhost(struct translation *t)
{
    read_pattern(t, "configure", &t->configure);
    read_pattern(t, "write", &t->write);
    read_pattern(t, "read", &t->read);
    for (enum acl_resource resource = ACL_QUEUE; resource <= ACL_EXCHANGE; resource++) {
        grant(t, &t->configure, resource, ACL_CREATE);
        grant(t, &t->configure, resource, ACL_DELETE);
        grant(t, &t->read, resource, ACL_READ);
    }
    grant(t, &t->write, ACL_EXCHANGE, ACL_WRITE);
    grant_writing_queues(t);
    if (t->is_local)
        differ(t, "guest has its rights only on a node's own machine, which is RabbitMQ's default");
}

/* ---- topic permissions and tags ---- */

static bool translate_topic(struct translation *t)
{
    char name[ACL_SCOPED_NAME_SIZE];
    acl_scoped_name(t->vhost, text_of(t->permission, "exchange"), name);
    if (!access_name_is_valid(name))
        return false;
    for (enum acl_operation operation = ACL_READ; operation <= ACL_WRITE; operation++) {
        const char *right = acl_operation_name(operation);
        name_pattern_translate(text_of(t->permission, right), &t->read);
        if (name_pattern_selects_all(&t->read))
            continue;
        add_rule(t, (struct acl){ACL_EXCHANGE, ACL_LITERAL, name, .operation = operation, ACL_DENY});
        json_array_append_new(t->differences,
                              json_sprintf("rights do not depend on routing keys, so the user cannot %s the "
                                           "exchange at all",
                                           operation == ACL_READ ? "bind to" : "publish to"));
    }
    return true;
}

static void allow(struct translation *t, enum acl_operation operation, enum acl_resource resource)
{
    add_rule(t, (struct acl){resource, ACL_LITERAL, resource == ACL_CLUSTER ? ACL_CLUSTER_NAME : ACL_WILDCARD,
                             .operation = operation, ACL_ALLOW});
}

static void translate_tag(struct translation *t, const char *tag)
{
    if (strcmp(tag, "administrator") == 0) {
        allow(t, ACL_ALL, ACL_CLUSTER);
        allow(t, ACL_DESCRIBE, ACL_QUEUE);
        allow(t, ACL_DESCRIBE, ACL_EXCHANGE);
    } else if (strcmp(tag, "monitoring") == 0) {
        allow(t, ACL_DESCRIBE, ACL_CLUSTER); /* The authorizer adds the user's virtual hosts. */
        differ(t, "the tag monitoring also shows the users, their ACLs, and all policies and alerts");
    } else if (strcmp(tag, "policymaker") == 0) {
        differ(t, "the tag policymaker allows policies only in virtual hosts where the user may configure, "
                  "write and read every name");
    } else if (strcmp(tag, "impersonator") == 0) {
        differ(t, "the tag impersonator grants nothing; a message's user-id must be its publisher");
    }
}

bool permission_translate(const char *user, const json_t *permission, struct acl_table *rules,
                          json_t *differences)
{
    if (!user_name_is_valid(user))
        return false;
    struct translation *t = memory_alloc(sizeof(*t));
    const json_t *tags = json_object_get(permission, "tags");
    bool is_valid = true;
    t->permission = permission;
    t->vhost = text_of(permission, "vhost");
    t->is_local = strcmp(user, "guest") == 0;
    t->rules = rules;
    t->differences = differences;
    snprintf(t->principal, sizeof(t->principal), ACL_USER_PREFIX "%s", user);
    for (size_t i = 0; i < json_array_size(tags); i++)
        translate_tag(t, json_string_value(json_array_get(tags, i)));
    if (json_object_get(permission, "exchange") != NULL)
        is_valid = translate_topic(t);
    else if (tags == NULL)
        translate_vhost(t);
    free(t);
    return is_valid;
}
