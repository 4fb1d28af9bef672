#include "client/cli/apply/cluster.h"

#include "proto/queue/settings.h"
#include <string.h>

enum { STATUS_TIMEOUT_MS = 2000 }; /* The status waits for every node, also for one that hangs. */

struct survey {
    const struct cli_command *command;
    struct cli_session *s;
    const struct definitions *wanted;
    struct definitions *set;
};

int cluster_select_vhost(const struct cli_command *command, struct cli_session *s, const char *vhost)
{
    if (strcmp(s->target.vhost != NULL ? s->target.vhost : DEFAULT_VHOST, vhost) == 0)
        return 0;
    flotilla_client_destroy(s->client);
    s->target.vhost = vhost;
    s->error[0] = 0;
    return session_open_for_messages(command, s) < 0 ? 0 : FLOTILLA_ERR_INVALID_ARGUMENT;
}

size_t cluster_node_count(struct cli_session *s)
{
    const struct flotilla_cluster_info *info;
    if (flotilla_cluster_status(s->client, STATUS_TIMEOUT_MS, &info, NULL, 0) != 0)
        return 0;
    size_t count = info->node_count;
    flotilla_result_free(info);
    return count;
}

static bool is_wanted(const struct survey *v, const struct definition *d)
{
    return v->wanted == NULL || definitions_find(v->wanted, d) != NULL;
}

static bool is_kind_wanted(const struct survey *v, enum definition_kind kind, const char *vhost)
{
    for (size_t i = 0; v->wanted != NULL && i < v->wanted->count; i++) {
        const struct definition *d = v->wanted->items[i];
        if (d->kind == kind && (vhost == NULL || strcmp(d->vhost, vhost) == 0))
            return true;
    }
    return v->wanted == NULL;
}

static void add_text(struct survey *v, struct definition *d, const char *name, const char *value)
{
    definitions_add_property(v->set, d, (struct property){name, value, 0});
}

static void add_number(struct survey *v, struct definition *d, const char *name, size_t number)
{
    char text[24];
    snprintf(text, sizeof(text), "%zu", number);
    add_text(v, d, name, text);
}

/* ---- topics ---- */

static int read_topic(struct survey *v, const char *name)
{
    const struct flotilla_topic_info *topic;
    int rc = flotilla_topic_describe(v->s->client, name, session_timeout(v->s), &topic, CLI_ERROR(*v->s));
    if (rc != 0)
        return rc == FLOTILLA_ERR_UNKNOWN_TOPIC ? 0 : rc; /* It was deleted after the listing. */
    struct definition *d = definitions_add(v->set, KIND_TOPIC, DEFAULT_VHOST, name, 0);
    add_number(v, d, "partitions", topic->partition_count);
    if (topic->partition_count > 0)
        add_number(v, d, "replicas", topic->partitions[0]->replication_factor);
    for (size_t i = 0; i < topic->config_count; i++)
        if (!topic->config[i]->is_default)
            add_text(v, d, topic->config[i]->name, topic->config[i]->value);
    if (topic->config_count == 0) { /* Every topic has settings, so the node has withheld them. */
        snprintf(CLI_ERROR(*v->s), "reading the settings of topic %s needs the right describe-configs", name);
        rc = FLOTILLA_ERR_TOPIC_DENIED;
    }
    flotilla_result_free(topic);
    return rc;
}

static int read_topics(struct survey *v)
{
    const struct flotilla_topics *list = NULL;
    int rc = flotilla_topic_list(v->s->client, session_timeout(v->s), &list, CLI_ERROR(*v->s));
    for (size_t i = 0; rc == 0 && i < list->count; i++) {
        const struct definition key = {
            .kind = KIND_TOPIC, .vhost = DEFAULT_VHOST, .name = list->topics[i]->name};
        if (list->topics[i]->internal)
            continue;
        if (is_wanted(v, &key))
            rc = read_topic(v, key.name);
        else
            definitions_add(v->set, key.kind, key.vhost, key.name, 0);
    }
    flotilla_result_free(list);
    return rc;
}

/* ---- queues ---- */

static bool is_temporary(const struct flotilla_queue_info *queue)
{
    return queue->storage == FLOTILLA_STORAGE_TRANSIENT || definition_name_is_reserved(queue->name);
}

static bool is_default(const struct flotilla_config_entry *setting)
{
    const struct queue_setting_key *key = queue_setting_find(setting->name);
    /* An empty value is never a default: as dead-letter-exchange, it selects the default exchange. */
    return setting->is_default ||
           (key != NULL && setting->value[0] != 0 && strcmp(setting->value, key->default_value) == 0);
}

/* Adds the present number of replicas. The setting holds only the initial one. */
static int read_queue_replicas(struct survey *v, struct definition *d)
{
    const struct flotilla_placement *placement = NULL;
    int rc = flotilla_queue_reassign(v->s->client, d->name, NULL, session_timeout(v->s), &placement,
                                     CLI_ERROR(*v->s));
    if (rc == 0 && placement->partition_count > 0)
        add_number(v, d, "replicas", placement->partitions[0]->replication_factor);
    flotilla_result_free(placement);
    return rc;
}

static int add_queue(struct survey *v, const char *vhost, const struct flotilla_queue_info *queue)
{
    struct definition *d = definitions_add(v->set, KIND_QUEUE, vhost, queue->name, 0);
    for (size_t i = 0; i < queue->setting_count; i++) {
        const struct flotilla_config_entry *setting = queue->settings[i];
        if (strcmp(setting->name, "replicas") == 0)
            d->has_default_replicas = is_default(setting);
        else if (strcmp(setting->name, "paused") != 0 && !is_default(setting) &&
                 !queue_setting_is_secret(setting->name))
            add_text(v, d, setting->name, setting->value);
    }
    bool needs_replicas = v->wanted != NULL || !d->has_default_replicas;
    return queue->storage == FLOTILLA_STORAGE_OWN && needs_replicas ? read_queue_replicas(v, d) : 0;
}

static int read_queue(struct survey *v, const char *vhost, const struct flotilla_queue_info *listed)
{
    const struct definition key = {.kind = KIND_QUEUE, .vhost = vhost, .name = listed->name};
    if (is_temporary(listed) || !is_wanted(v, &key)) {
        definitions_add(v->set, KIND_QUEUE, vhost, key.name, 0)->is_temporary = is_temporary(listed);
        return 0;
    }
    const struct flotilla_queue_info *queue;
    int rc = flotilla_queue_describe(v->s->client, key.name, session_timeout(v->s), &queue, CLI_ERROR(*v->s));
    if (rc != 0)
        return rc == FLOTILLA_ERR_UNKNOWN_QUEUE ? 0 : rc; /* It was deleted after the listing. */
    rc = add_queue(v, vhost, queue);
    flotilla_result_free(queue);
    return rc;
}

/* ---- exchanges ---- */

static const char *argument_text(struct survey *v, const struct definition *d, const void *data, size_t size)
{
    char title[DEFINITION_TEXT_SIZE];
    if (data == NULL)
        return NULL;
    if (v->wanted == NULL && memchr(data, 0, size) != NULL)
        cli_line(stderr, "warning: a condition of %s is cut off at a zero byte", definition_title(d, title));
    return definitions_copy(v->set, data, size);
}

static void add_binding(struct survey *v, const char *vhost, const struct flotilla_binding *binding)
{
    struct definition *d = definitions_add(v->set, KIND_BINDING, vhost, binding->exchange, 0);
    const char *routing_key = binding->routing_key != NULL ? binding->routing_key : "";
    d->destination.kind = binding->to_exchange ? KIND_EXCHANGE : KIND_QUEUE;
    d->destination.name = definitions_copy(v->set, binding->destination, strlen(binding->destination));
    d->destination.routing_key = definitions_copy(v->set, routing_key, strlen(routing_key));
    for (size_t i = 0; i < binding->argument_count; i++) {
        const struct flotilla_header *a = &binding->arguments[i];
        const char *name = argument_text(v, d, a->key != NULL ? a->key : "", a->key_size);
        add_text(v, d, name, argument_text(v, d, a->value, a->value_size));
    }
}

static int read_exchange(struct survey *v, const char *vhost, const struct flotilla_exchange_info *listed)
{
    const struct flotilla_exchange *e = listed->exchange;
    if (e->name[0] == 0)
        return 0;
    struct definition *d = definitions_add(v->set, KIND_EXCHANGE, vhost, e->name, 0);
    if (!definition_is_predefined(d) && strcmp(e->type, "direct") != 0)
        add_text(v, d, "type", e->type);
    if (e->alternate != NULL)
        add_text(v, d, "alternate", e->alternate);
    if (e->internal)
        add_text(v, d, "internal", "true");
    if (e->auto_delete)
        add_text(v, d, "auto-delete", "true");
    if (listed->binding_count == 0 || !is_wanted(v, d))
        return 0;
    const struct flotilla_exchange_info *info = NULL;
    int rc =
        flotilla_exchange_describe(v->s->client, e->name, session_timeout(v->s), &info, CLI_ERROR(*v->s));
    for (size_t i = 0; rc == 0 && i < info->binding_count; i++)
        add_binding(v, vhost, info->bindings[i]);
    flotilla_result_free(info);
    return rc;
}

/* ---- virtual hosts and ACLs ---- */

static int read_vhost(struct survey *v, const char *vhost)
{
    if (!is_kind_wanted(v, KIND_QUEUE, vhost) && !is_kind_wanted(v, KIND_EXCHANGE, vhost))
        return 0;
    const struct flotilla_queues *queues = NULL;
    const struct flotilla_exchanges *exchanges = NULL;
    struct cli_session *s = v->s;
    int rc = cluster_select_vhost(v->command, s, vhost);
    if (rc == 0)
        rc = flotilla_queue_list(s->client, 0, session_timeout(s), &queues, CLI_ERROR(*s));
    for (size_t i = 0; rc == 0 && i < queues->count; i++)
        rc = read_queue(v, vhost, queues->queues[i]);
    if (rc == 0)
        rc = flotilla_exchange_list(s->client, session_timeout(s), &exchanges, CLI_ERROR(*s));
    for (size_t i = 0; rc == 0 && i < exchanges->count; i++)
        rc = read_exchange(v, vhost, exchanges->exchanges[i]);
    flotilla_result_free(queues);
    flotilla_result_free(exchanges);
    return rc;
}

static int read_other_vhosts(struct survey *v)
{
    const struct flotilla_vhosts *list = NULL;
    int rc = flotilla_vhost_list(v->s->client, session_timeout(v->s), &list, CLI_ERROR(*v->s));
    for (size_t i = 0; rc == 0 && i < list->count; i++)
        if (strcmp(list->names[i], DEFAULT_VHOST) != 0)
            rc = read_vhost(v, definitions_add(v->set, KIND_VHOST, list->names[i], list->names[i], 0)->name);
    flotilla_result_free(list);
    return rc;
}

static int read_rules(struct survey *v)
{
    const struct flotilla_acls *list = NULL;
    int rc = flotilla_acl_list(v->s->client, NULL, session_timeout(v->s), &list, CLI_ERROR(*v->s));
    for (size_t i = 0; rc == 0 && i < list->count; i++) {
        const struct flotilla_acl *r = list->rules[i];
        const struct acl rule = {(enum acl_resource)r->resource,
                                 (enum acl_pattern)r->pattern,
                                 r->name,
                                 r->principal,
                                 r->host,
                                 (enum acl_operation)r->operation,
                                 (enum acl_permission)r->permission};
        definitions_add_rule(v->set, &rule, 0);
    }
    flotilla_result_free(list);
    if (rc == FLOTILLA_ERR_CLUSTER_DENIED && v->wanted == NULL) {
        cli_line(stderr,
                 "warning: the ACLs are omitted, because they need the right to describe the cluster");
        return 0;
    }
    return rc == FLOTILLA_ERR_SECURITY_DISABLED && v->wanted == NULL ? 0 : rc;
}

/* A binding whose queue was not listed counts too: the queue is new, or the user may not see it. */
static void mark_temporary_bindings(struct definitions *set)
{
    for (size_t i = 0; i < set->count; i++) {
        struct definition *d = set->items[i];
        if (d->kind != KIND_BINDING || d->destination.kind != KIND_QUEUE)
            continue;
        const struct definition *queue =
            definitions_find_name(set, KIND_QUEUE, d->vhost, d->destination.name);
        d->is_temporary = queue == NULL || queue->is_temporary;
    }
}

int cluster_read(const struct cli_command *command, struct cli_session *s, const struct definitions *wanted,
                 struct definitions *set)
{
    struct survey v = {command, s, wanted, set};
    int rc = read_topics(&v);
    if (rc == 0 && is_kind_wanted(&v, KIND_ACL, NULL))
        rc = read_rules(&v);
    if (rc == 0)
        rc = read_vhost(&v, DEFAULT_VHOST);
    if (rc == 0 && is_kind_wanted(&v, KIND_VHOST, NULL))
        rc = read_other_vhosts(&v);
    definitions_sort(set);
    mark_temporary_bindings(set);
    return rc;
}
