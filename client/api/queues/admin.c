/* Implements the administration calls for queues, exchanges and virtual hosts, which wrap operations. */
#include "client/api/queues/admin.h"
#include "client/api/admin/call.h"
#include "proto/error.h"
#include "proto/queue/message.h"
#include <string.h>

int queue_admin_check_name(const char *kind, const char *name, char *error, size_t error_size)
{
    if (name != NULL && name[0] != '\0' && strlen(name) <= QUEUE_NAME_MAX)
        return 0;
    return client_error(error, error_size, ERR_INVALID_ARGUMENT, "the name of the %s must have 1 to %d bytes",
                        kind, QUEUE_NAME_MAX);
}

/* Works like client_operation, in the client's virtual host unless the arguments name one. */
static int run(struct flotilla_client *client, const char *operation, json_t *arguments, int timeout_ms,
               json_t **result, char *error, size_t error_size)
{
    if (json_object_get(arguments, "vhost") == NULL &&
        json_object_set_new(arguments, "vhost", json_string(client->settings.vhost)) != 0) {
        json_decref(arguments);
        arguments = NULL;
    }
    return client_operation(client, operation, arguments, timeout_ms, result, error, error_size);
}

static int create(struct flotilla_client *client, const char *operation, json_t *arguments, int timeout_ms,
                  int *created, char *error, size_t error_size)
{
    json_t *result;
    int rc = run(client, operation, arguments, timeout_ms, &result, error, error_size);
    if (created != NULL)
        *created = json_is_true(json_object_get(result, "created"));
    json_decref(result);
    return rc;
}

/* ---- changing queues ---- */

/* Returns NULL if a name or a value is not UTF-8. */
static json_t *queue_arguments(const struct flotilla_queue *q)
{
    return json_pack("{ss so}", "queue", q->name, "settings",
                     client_pack_settings(q->settings, q->setting_count));
}

int flotilla_queue_create(struct flotilla_client *client, const struct flotilla_queue *queue, int timeout_ms,
                          int *created, char *error, size_t error_size)
{
    struct flotilla_queue q;
    int rc = client_copy_struct(&q, sizeof(q), queue, error, error_size);
    if (rc != 0)
        return rc;
    return create(client, "putQueue", queue_arguments(&q), timeout_ms, created, error, error_size);
}

int flotilla_queue_alter(struct flotilla_client *client, const struct flotilla_queue *queue, int timeout_ms,
                         char *error, size_t error_size)
{
    struct flotilla_queue q;
    int rc = client_copy_struct(&q, sizeof(q), queue, error, error_size);
    if (rc != 0)
        return rc;
    return run(client, "alterQueue", queue_arguments(&q), timeout_ms, NULL, error, error_size);
}

static uint64_t number_of(const json_t *object, const char *name)
{
    return (uint64_t)json_integer_value(json_object_get(object, name));
}

int flotilla_queue_purge(struct flotilla_client *client, const char *queue, int timeout_ms, uint64_t *count,
                         char *error, size_t error_size)
{
    json_t *result;
    int rc =
        run(client, "purgeQueue", json_pack("{ss}", "queue", queue), timeout_ms, &result, error, error_size);
    if (count != NULL)
        *count = number_of(result, "count");
    json_decref(result);
    return rc;
}

int flotilla_queue_delete(struct flotilla_client *client, const char *queue, unsigned conditions,
                          int timeout_ms, char *error, size_t error_size)
{
    if ((conditions & ~(unsigned)(FLOTILLA_IF_UNUSED | FLOTILLA_IF_EMPTY)) != 0)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT, "unknown condition for a deletion");
    json_t *arguments = json_pack("{ss sb sb}", "queue", queue, "if_unused", conditions & FLOTILLA_IF_UNUSED,
                                  "if_empty", conditions & FLOTILLA_IF_EMPTY);
    return run(client, "deleteQueue", arguments, timeout_ms, NULL, error, error_size);
}

/* ---- describing a queue ---- */

static const char *copy_text(void *result, const char *text, const char *fallback)
{
    return text != NULL ? strcpy(client_result_alloc(result, strlen(text) + 1), text) : fallback;
}

static const char *text_of(void *result, const json_t *object, const char *name, const char *fallback)
{
    return copy_text(result, json_string_value(json_object_get(object, name)), fallback);
}

static const struct flotilla_queue_stats *unpack_stats(void *result, const json_t *q)
{
    const json_t *list = json_object_get(q, "positions"), *p;
    struct flotilla_queue_stats *stats = client_result_alloc(result, sizeof(*stats));
    const struct flotilla_queue_position **positions =
        client_result_alloc(result, json_array_size(list) * sizeof(*positions));
    for (size_t i = 0; (p = json_array_get(list, i)) != NULL; i++) {
        struct flotilla_queue_position *position = client_result_alloc(result, sizeof(*position));
        *position = (struct flotilla_queue_position){(int64_t)number_of(p, "ack_floor"),
                                                     (int64_t)number_of(p, "next_offset"),
                                                     (int64_t)number_of(p, "end_offset")};
        positions[i] = position;
    }
    *stats = (struct flotilla_queue_stats){
        .ready = number_of(q, "ready"),
        .in_flight = number_of(q, "in_flight"),
        .delayed = number_of(q, "delayed"),
        .moving = number_of(q, "moving"),
        .is_estimate = json_is_true(json_object_get(q, "estimated")),
        .oldest_age_ms = number_of(q, "oldest_age_ms"),
        .consumers = (uint32_t)number_of(q, "consumers"),
        .acknowledged = number_of(q, "acknowledged"),
        .retried = number_of(q, "retried"),
        .dead_lettered = number_of(q, "dead_lettered"),
        .expired = number_of(q, "expired"),
        .dropped = number_of(q, "dropped"),
        .purged = number_of(q, "purged"),
        .lost = number_of(q, "lost"),
        .is_state_full = json_is_true(json_object_get(q, "state_full")),
        .hot_key = text_of(result, q, "hot_key", ""),
        .delivered = number_of(q, "delivered"),
        .positions = positions,
        .position_count = json_array_size(list),
    };
    return stats;
}

static void unpack_settings(struct flotilla_queue_info *info, const json_t *q)
{
    json_t *all = json_object_get(q, "effective_settings"), *value;
    const struct flotilla_config_entry **settings =
        client_result_alloc(info, json_object_size(all) * sizeof(*settings));
    const char *name;
    json_object_foreach (all, name, value) {
        struct flotilla_config_entry *entry = client_result_alloc(info, sizeof(*entry));
        entry->name = copy_text(info, name, "");
        entry->value = copy_text(info, json_string_value(value), "");
        entry->is_default = json_object_get(json_object_get(q, "settings"), name) == NULL;
        settings[info->setting_count++] = entry;
    }
    info->settings = settings;
    info->paused = text_of(info, all, "paused", "false");
}

static void unpack_queue(struct flotilla_queue_info *info, const json_t *q)
{
    info->name = text_of(info, q, "name", "");
    info->topic = text_of(info, q, "topic", "");
    info->storage = json_is_true(json_object_get(q, "transient")) ? FLOTILLA_STORAGE_TRANSIENT
                    : info->topic[0] != '\0'                      ? FLOTILLA_STORAGE_ATTACHED
                                                                  : FLOTILLA_STORAGE_OWN;
    info->partition_count = (uint32_t)number_of(q, "partitions");
    info->leader_id = (uint32_t)number_of(q, "leader");
    info->stats = json_object_get(q, "ready") != NULL ? unpack_stats(info, q) : NULL;
    info->dead_letter_queue = text_of(info, q, "dead_letter_queue", "");
    info->dead_letters =
        json_object_get(q, "dead_letters") != NULL ? (int64_t)number_of(q, "dead_letters") : -1;
    info->created_ms = (int64_t)number_of(q, "created_ms");
    info->changed_ms = (int64_t)number_of(q, "changed_ms");
    unpack_settings(info, q);
}

int flotilla_queue_describe(struct flotilla_client *client, const char *queue, int timeout_ms,
                            const struct flotilla_queue_info **out, char *error, size_t error_size)
{
    json_t *result;
    int rc =
        run(client, "getQueue", json_pack("{ss}", "queue", queue), timeout_ms, &result, error, error_size);
    struct flotilla_queue_info *info = rc == 0 ? client_result_create(sizeof(*info)) : NULL;
    if (info != NULL)
        unpack_queue(info, result);
    else if (rc == 0)
        rc = client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    json_decref(result);
    *out = info;
    return rc;
}

/* ---- exchanges and bindings ---- */

int flotilla_exchange_create(struct flotilla_client *client, const struct flotilla_exchange *exchange,
                             int timeout_ms, int *created, char *error, size_t error_size)
{
    struct flotilla_exchange e;
    int rc = client_copy_struct(&e, sizeof(e), exchange, error, error_size);
    if (rc != 0)
        return rc;
    const char *alternate = e.alternate != NULL && e.alternate[0] != '\0' ? e.alternate : NULL;
    json_t *arguments = json_pack("{ss ss ss* sb sb}", "exchange", e.name, "type", e.type, "alternate",
                                  alternate, "internal", e.internal, "auto_delete", e.auto_delete);
    return create(client, "putExchange", arguments, timeout_ms, created, error, error_size);
}

int flotilla_exchange_delete(struct flotilla_client *client, const char *exchange, unsigned conditions,
                             int timeout_ms, char *error, size_t error_size)
{
    if ((conditions & ~(unsigned)FLOTILLA_IF_UNUSED) != 0)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "the only condition for deleting an exchange is FLOTILLA_IF_UNUSED");
    return run(client, "deleteExchange", json_pack("{ss sb}", "exchange", exchange, "if_unused", conditions),
               timeout_ms, NULL, error, error_size);
}

static int change_binding(struct flotilla_client *client, const char *operation,
                          const struct flotilla_binding *binding, int timeout_ms, char *error,
                          size_t error_size)
{
    struct flotilla_binding b;
    int rc = client_copy_struct(&b, sizeof(b), binding, error, error_size);
    if (rc != 0)
        return rc;
    if (b.arguments == NULL && b.argument_count > 0)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "the binding's arguments are NULL but have a count");
    json_t *map = json_object();
    for (size_t i = 0; i < b.argument_count; i++) {
        const struct flotilla_header *a = &b.arguments[i];
        json_object_setn_new(map, a->key, a->key_size,
                             a->value != NULL ? json_stringn(a->value, a->value_size) : json_null());
    }
    if (json_object_size(map) != b.argument_count) {
        json_decref(map);
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "the conditions of a binding must be UTF-8, and have different names");
    }
    json_t *arguments =
        json_pack("{ss ss sb ss* so}", "exchange", b.exchange, "destination", b.destination, "to_exchange",
                  b.to_exchange, "routing_key", b.routing_key, "arguments", map);
    return run(client, operation, arguments, timeout_ms, NULL, error, error_size);
}

int flotilla_bind(struct flotilla_client *client, const struct flotilla_binding *binding, int timeout_ms,
                  char *error, size_t error_size)
{
    return change_binding(client, "bind", binding, timeout_ms, error, error_size);
}

int flotilla_unbind(struct flotilla_client *client, const struct flotilla_binding *binding, int timeout_ms,
                    char *error, size_t error_size)
{
    return change_binding(client, "unbind", binding, timeout_ms, error, error_size);
}

/* ---- virtual hosts ---- */

int flotilla_vhost_create(struct flotilla_client *client, const char *vhost, int timeout_ms, int *created,
                          char *error, size_t error_size)
{
    return create(client, "putVhost", json_pack("{ss}", "vhost", vhost), timeout_ms, created, error,
                  error_size);
}

int flotilla_vhost_delete(struct flotilla_client *client, const char *vhost, int timeout_ms, char *error,
                          size_t error_size)
{
    return run(client, "deleteVhost", json_pack("{ss}", "vhost", vhost), timeout_ms, NULL, error, error_size);
}
