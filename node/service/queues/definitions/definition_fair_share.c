/* Applies the user's share of the metadata's space to new queues, exchanges and bindings
 * (session/creators.h).
 *
 * A key is a letter for the kind, and then strings with their terminating zeros. A binding's arguments
 * follow, each as a struct argument_sizes and its bytes. */
#include "node/base/hash.h"
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/shares/state_memory.h"
#include "node/cluster/metadata/shares/usage.h"
#include "node/config/core_budget.h"
#include "node/env/limit_usage.h"
#include "node/service/queues/definitions/definition_op.h"
#include "node/session/creators.h"
#include "node/session/sessions.h"
#include <sys/param.h>

enum { RECORD_BYTES = 64 }; /* The estimated size of a record without its texts. */

struct argument_sizes {
    size_t key, value;
    size_t has_value;
};

static void put_text(struct bytes *key, const char *text)
{
    bytes_append(key, text, strlen(text) + 1);
}

static const char *next_text(const char **at)
{
    const char *text = *at;
    *at += strlen(text) + 1;
    return text;
}

static void put_binding(struct bytes *key, const struct binding_meta *b)
{
    put_text(key, b->source);
    put_text(key, b->routing_key);
    bytes_put_u8(key, b->to_exchange);
    for (size_t i = 0; i < b->argument_count; i++) {
        const struct record_header *a = &b->arguments[i];
        const struct argument_sizes sizes = {a->key_size, a->value != NULL ? a->value_size : 0,
                                             a->value != NULL};
        bytes_append(key, &sizes, sizeof(sizes));
        bytes_append(key, a->key, sizes.key);
        bytes_append(key, a->value, sizes.value);
    }
}

static bool binding_exists(const struct metadata *m, const char *vhost, const char *destination,
                           const char *at, const char *end)
{
    struct record_header arguments[BINDING_ARGUMENTS_MAX];
    struct binding_meta b = {.destination = destination, .arguments = arguments};
    b.source = next_text(&at);
    b.routing_key = next_text(&at);
    b.to_exchange = *at++ != 0;
    while (at < end && b.argument_count < BINDING_ARGUMENTS_MAX) {
        struct argument_sizes sizes;
        memcpy(&sizes, at, sizeof(sizes));
        at += sizeof(sizes);
        const unsigned char *value = sizes.has_value ? (const unsigned char *)at + sizes.key : NULL;
        arguments[b.argument_count++] = (struct record_header){at, sizes.key, value, sizes.value};
        at += sizes.key + sizes.value;
    }
    return metadata_has_binding(m, vhost, &b);
}

static bool exists(const void *metadata, const void *key, size_t key_size)
{
    const char *kind = key, *at = kind + 1;
    const char *vhost = next_text(&at);
    const char *name = next_text(&at);
    if (*kind == DEFINITION_BINDING)
        return binding_exists(metadata, vhost, name, at, kind + key_size);
    return *kind == DEFINITION_QUEUE ? metadata_queue(metadata, vhost, name) != NULL
                                     : metadata_exchange(metadata, vhost, name) != NULL;
}

static double owned(const void *metadata, const char *user)
{
    return metadata_created_definitions(metadata, user);
}

static struct bytes key_of(const struct definition_op *op, enum definition_kind kind)
{
    struct bytes key = {0};
    bytes_put_u8(&key, (uint8_t)kind);
    put_text(&key, op->vhost);
    put_text(&key, op->name);
    if (kind == DEFINITION_BINDING)
        put_binding(&key, &op->binding);
    return key;
}

/* `bytes` is the size of the texts that the key does not contain. */
static int require_share(struct definition_op *op, enum definition_kind kind, size_t bytes)
{
    if (!creators_apply(op->session))
        return 0;
    const struct definition_counts n = metadata_definition_counts(op_metadata(op));
    struct bytes key = key_of(op, kind);
    static const enum limit_id shared_limits[] = {[DEFINITION_QUEUE] = LIMIT_QUEUES,
                                                  [DEFINITION_EXCHANGE] = LIMIT_EXCHANGES,
                                                  [DEFINITION_BINDING] = LIMIT_BINDINGS};
    enum limit_id limit = shared_limits[kind];
    size_t count = metadata_usage(op_metadata(op), limit, 0);
    size_t count_max = metadata_limit(op_metadata(op), limit);
    double bytes_max = (double)metadata_limit(op_metadata(op), LIMIT_STORED_DEFINITION_BYTES);
    const struct charged_creation creation = {
        .kind = CREATES_DEFINITION,
        .limit = (double)count / (double)count_max > (double)n.bytes / bytes_max
                     ? limit
                     : LIMIT_STORED_DEFINITION_BYTES,
        .key = key.data,
        .key_size = key.size,
        .cost = MAX(1.0 / (double)count_max, (double)(RECORD_BYTES + bytes + key.size) / bytes_max),
        .used = MAX((double)count / (double)count_max, (double)n.bytes / bytes_max),
        .exists = exists,
        .owned = owned,
        .context = op_metadata(op)};
    bool is_admitted = creators_admit(op->session, &creation);
    bytes_close(&key);
    return is_admitted ? 0
                       : op_fail(op, ERR_TOO_LARGE,
                                 "%s '%s': the user has its share of the limit %s, %s or metadata_bytes; "
                                 "delete unused ones",
                                 op->kind, op->name, limit_spec(limit)->name,
                                 limit_spec(LIMIT_STORED_DEFINITION_BYTES)->name);
}

int op_require_share(struct definition_op *op, enum definition_kind kind)
{
    if (kind == DEFINITION_QUEUE)
        return require_share(op, kind,
                             op->queue.declaration.size + management_bytes(&op->queue.management) +
                                 queue_settings_bytes(op->queue.settings, op->queue.setting_count));
    const struct exchange_meta *e = &op->exchange;
    return require_share(op, kind,
                         kind == DEFINITION_EXCHANGE
                             ? e->declaration.size + management_bytes(&e->management) +
                                   queue_settings_bytes(e->set, e->set_count)
                             : 0);
}

static const double memory_scale_bytes = 0x1p42; /* Only a scale, because no table limits these queues. */

static double owned_memory(const void *metadata, const char *user)
{
    return (double)queue_memory_of_account(metadata, user) / memory_scale_bytes;
}

int op_require_share_of_memory(struct definition_op *op, const char *topic)
{
    if (!creators_apply(op->session))
        return 0;
    const struct topic_meta *t = topic != NULL ? metadata_topic(op_metadata(op), topic) : NULL;
    const double partitions = t != NULL ? t->partition_count : 1;
    const double bytes = topic == NULL ? TRANSIENT_QUEUE_BYTES : partitions * ATTACHED_PARTITION_BYTES;
    const char *message = "";
    struct bytes key = key_of(op, DEFINITION_QUEUE);
    const struct charged_creation creation = {
        .kind = CREATES_QUEUE_STATE,
        .limit = LIMIT_USER_ENTRY_BYTES,
        .key = key.data,
        .key_size = key.size,
        .cost = bytes / memory_scale_bytes,
        .memory_bytes = memory_scale_bytes / core_budget_parts(op->session->sessions->config),
        .message = &message,
        .exists = exists,
        .owned = owned_memory,
        .context = op_metadata(op)};
    bool is_admitted = creators_admit(op->session, &creation);
    bytes_close(&key);
    return is_admitted ? 0 : op_fail(op, ERR_TOO_LARGE, "queue '%s': %s", op->name, message);
}

/* Returns the size of a list after the changes. */
static size_t changed_bytes(const struct queue_setting *set, size_t count,
                            const struct queue_setting *changes, size_t change_count)
{
    size_t bytes = queue_settings_bytes(changes, change_count);
    for (size_t i = 0; i < count; i++) {
        bool is_kept = true;
        for (size_t k = 0; k < change_count; k++)
            is_kept &= strcmp(set[i].name, changes[k].name) != 0;
        bytes += is_kept ? queue_settings_bytes(&set[i], 1) : 0;
    }
    return bytes;
}

static size_t changed_attribute_bytes(const struct management *m, const struct management *change)
{
    return changed_bytes(m->attributes, m->attribute_count, change->attributes, change->attribute_count);
}

int op_require_share_of_exchange(struct definition_op *op, const struct exchange_meta *e)
{
    size_t before = queue_settings_bytes(e->set, e->set_count) + management_bytes(&e->management);
    size_t after = changed_bytes(e->set, e->set_count, op->exchange.set, op->exchange.set_count) +
                   changed_attribute_bytes(&e->management, &op->exchange.management);
    return after <= before ? 0 : require_share(op, DEFINITION_EXCHANGE, after);
}

int op_require_share_of_settings(struct definition_op *op, const struct queue_meta *q)
{
    const struct queue_setting *changes = op->alter.changes;
    size_t before = queue_settings_bytes(q->set, q->set_count) + management_bytes(&q->management);
    size_t after = changed_bytes(q->set, q->set_count, changes, op->alter.count) +
                   changed_attribute_bytes(&q->management, &op->alter.management);
    bool only_pauses = op->alter.count == 1 && strcmp(changes[0].name, "paused") == 0 &&
                       management_is_empty(&op->alter.management);
    return after <= before || only_pauses ? 0
                                          : require_share(op, DEFINITION_QUEUE, q->declaration.size + after);
}

static bool exists_for_op(const void *op, const void *key, size_t key_size)
{
    return exists(op_metadata(op), key, key_size);
}

static double owned_routing(const void *context, const char *user)
{
    const struct definition_op *op = context;
    return (double)metadata_created_bindings_cost(op_metadata(op), op->vhost, user) /
           (double)metadata_limit(op_metadata(op), LIMIT_ROUTING_COST);
}

int op_require_share_of_routing(struct definition_op *op, uint64_t cost)
{
    if (!creators_apply(op->session))
        return 0;
    struct bytes key = key_of(op, DEFINITION_BINDING);
    /* A binding that fills the budget exactly must not look like one that the budget rejects. */
    uint64_t used = MIN(metadata_bindings_cost(op_metadata(op), op->vhost) + cost,
                        metadata_limit(op_metadata(op), LIMIT_ROUTING_COST) - 1);
    const struct charged_creation creation = {
        .kind = CREATES_ROUTING_COST,
        .limit = LIMIT_ROUTING_COST,
        .table = hash_bytes(op->vhost, strlen(op->vhost)),
        .key = key.data,
        .key_size = key.size,
        .cost = (double)cost / (double)metadata_limit(op_metadata(op), LIMIT_ROUTING_COST),
        .used = (double)used / (double)metadata_limit(op_metadata(op), LIMIT_ROUTING_COST),
        .exists = exists_for_op,
        .owned = owned_routing,
        .context = op};
    bool is_admitted = creators_admit(op->session, &creation);
    bytes_close(&key);
    return is_admitted ? 0
                       : op_fail(op, ERR_TOO_LARGE,
                                 "the user has its share of the limit routing_cost in vhost "
                                 "'%s'; " COSTLY_BINDINGS_ADVICE,
                                 op->vhost);
}

/* Both sums are fractions of the limit. */
struct attached_queues {
    const struct definition_op *op;
    double cost, used, owned;
};

static void count_attached(void *data, const struct queue_meta *q)
{
    struct attached_queues *a = data;
    a->used += a->cost;
    a->owned += q->user != NULL && strcmp(sessions_account(a->op->session->sessions, q->user),
                                          a->op->session->account) == 0
                    ? a->cost
                    : 0;
}

static bool is_attached(const void *context, const void *key, size_t key_size)
{
    return exists_for_op(((const struct attached_queues *)context)->op, key, key_size);
}

static double owned_attached(const void *context, const char *user)
{
    (void)user;
    return ((const struct attached_queues *)context)->owned;
}

int op_require_share_of_topic(struct definition_op *op, const char *name)
{
    const struct topic_meta *topic = name != NULL ? metadata_topic(op_metadata(op), name) : NULL;
    if (topic == NULL || !creators_apply(op->session))
        return 0;
    struct attached_queues a = {op,
                                .cost = 1.0 / (double)metadata_limit(op_metadata(op), LIMIT_TOPIC_QUEUES)};
    metadata_each_queue_of_topic(op_metadata(op), topic->id, count_attached, &a);
    struct bytes key = key_of(op, DEFINITION_QUEUE);
    const struct charged_creation creation = {.kind = CREATES_TOPIC_QUEUE,
                                              .limit = LIMIT_TOPIC_QUEUES,
                                              .table = hash_bytes(topic->id, TOPIC_ID_SIZE),
                                              .key = key.data,
                                              .key_size = key.size,
                                              .cost = a.cost,
                                              .used = a.used,
                                              .exists = is_attached,
                                              .owned = owned_attached,
                                              .context = &a};
    bool is_admitted = creators_admit(op->session, &creation);
    bytes_close(&key);
    return is_admitted
               ? 0
               : op_fail(op, ERR_TOO_LARGE,
                         "the user has its share of the limit topic_queues on topic '%s'; delete unused ones",
                         name);
}
