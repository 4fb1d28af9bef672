/* Applies the user's shares of memory, of a topic's queues and of the cost of routing to new queues and
 * bindings (session/creators.h).
 *
 * A key is a letter for the kind, and then strings with their terminating zeros. A binding's arguments
 * follow, each as a struct argument_sizes and its bytes. */
#include "node/base/hash.h"
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/shares/state_memory.h"
#include "node/config/core_budget.h"
#include "node/env/limit_usage.h"
#include "node/service/queues/definitions/definition_op.h"
#include "node/session/creators.h"
#include "node/session/sessions.h"
#include <sys/param.h>

enum definition_kind { DEFINITION_QUEUE = 'q', DEFINITION_BINDING = 'b' };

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
    return metadata_queue(metadata, vhost, name) != NULL;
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
