#include "node/cluster/metadata/queues/subscription.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/selector/filter_policy.h"
#include "proto/util/memory.h"
#include "schema/json_text.h"
#include <jansson.h>
#include <sodium.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define NAME_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"

enum { PLAIN_ARGUMENT_MAX = 1024 };

/* An argument is either JSON, one of `choices`, or consists of `characters`, which JSON strings need not
 * escape. */
static const struct {
    const char *name;
    const char *choices[4];
    const char *characters;
} syntax[SUBSCRIPTION_ARGUMENTS] = {
    [SUBSCRIPTION_RAW] = {"RawMessageDelivery", .choices = {"true", "false"}},
    [SUBSCRIPTION_FILTER] = {.name = "FilterPolicy"},
    [SUBSCRIPTION_FILTER_SCOPE] = {"FilterPolicyScope", .choices = {"MessageBody", "MessageAttributes"}},
    [SUBSCRIPTION_REDRIVE] = {.name = "RedrivePolicy"},
    [SUBSCRIPTION_DELIVERY] = {.name = "DeliveryPolicy"},
    [SUBSCRIPTION_PROTOCOL] = {"Protocol", .choices = {SUBSCRIPTION_TO_QUEUE, "http", "https"}},
    [SUBSCRIPTION_PENDING] = {"PendingConfirmation", .choices = {"true", "false"}},
    [SUBSCRIPTION_TOKEN_DIGEST] = {"TokenDigest", .characters = NAME_CHARACTERS},
    [SUBSCRIPTION_REGION] = {"Region", .characters = NAME_CHARACTERS},
    [SUBSCRIPTION_BASE_URL] = {"BaseUrl", .characters = NAME_CHARACTERS ".~:/[]"},
};

const char *subscription_argument_name(enum subscription_argument argument)
{
    return syntax[argument].name;
}

bool notification_topic_name_is_valid(const char *name)
{
    size_t stem = strspn(name, NAME_CHARACTERS);
    return stem > 0 && (name[stem] == '\0' || strcmp(name + stem, ".fifo") == 0) &&
           strlen(name) <= QUEUE_NAME_MAX;
}

void subscription_id(const char *topic, const char *queue, char id[SUBSCRIPTION_ID_SIZE])
{
    unsigned char b[16];
    char names[2 * QUEUE_NAME_MAX + 2], hex[2 * sizeof b + 1];
    snprintf(names, sizeof names, "%s:%s", topic, queue);
    crypto_generichash(b, sizeof b, (const unsigned char *)names, strlen(names), NULL, 0);
    b[6] = 0x80 | (b[6] & 0x0f); /* The version and the variant (RFC 9562, section 5.8). */
    b[8] = 0x80 | (b[8] & 0x3f);
    sodium_bin2hex(hex, sizeof hex, b, sizeof b);
    snprintf(id, SUBSCRIPTION_ID_SIZE, "%.8s-%.4s-%.4s-%.4s-%.12s", hex, hex + 8, hex + 12, hex + 16,
             hex + 20);
}

/* ---- compiling ---- */

__attribute__((format(printf, 2, 3))) static bool reject(struct error *error, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    (void)error_vset(error, ERR_INVALID_ARGUMENT, format, arguments);
    va_end(arguments);
    return false;
}

static bool has_value(const struct subscription *s, enum subscription_argument argument, const char *value)
{
    return s->arguments[argument] != NULL && strcmp(s->arguments[argument], value) == 0;
}

static bool check_value(const struct subscription *s, enum subscription_argument i, struct error *error)
{
    const char *value = s->arguments[i], *const *choices = syntax[i].choices;
    if (syntax[i].characters != NULL)
        return value[strspn(value, syntax[i].characters)] == '\0' ||
               reject(error, "%s: Invalid value [%.64s].", syntax[i].name, value);
    for (size_t k = 0; choices[k] != NULL; k++)
        if (has_value(s, i, choices[k]))
            return true;
    if (choices[0] != NULL)
        return reject(error, "%s: Invalid value [%.64s]. Must be %s or %s.", syntax[i].name, value,
                      choices[0], choices[1]);
    json_t *object = i != SUBSCRIPTION_FILTER ? json_text_load_small(value, 0) : json_object();
    bool is_valid = json_is_object(object);
    json_decref(object);
    return is_valid || reject(error, "%s: failed to parse JSON.", syntax[i].name);
}

static bool read_argument(struct subscription *s, const struct record_header *h, struct error *error)
{
    enum subscription_argument i = 0;
    while (i < SUBSCRIPTION_ARGUMENTS && !message_header_has_name(h, syntax[i].name))
        i++;
    if (i == SUBSCRIPTION_ARGUMENTS || s->arguments[i] != NULL)
        return reject(error,
                      "the argument '%.*s' is unknown or repeated; use the attributes of a subscription",
                      (int)(h->key_size < 64 ? h->key_size : 64), h->key);
    size_t limit = i == SUBSCRIPTION_FILTER ? FILTER_POLICY_BYTES_MAX : PLAIN_ARGUMENT_MAX;
    if (h->value_size == 0 || h->value_size > limit || memchr(h->value, 0, h->value_size) != NULL)
        return reject(error, "%s: must be text of 1 to %zu bytes.", syntax[i].name, limit);
    s->arguments[i] = memcpy(memory_zalloc(h->value_size + 1), h->value, h->value_size);
    return check_value(s, i, error);
}

static bool read_redrive_policy(struct subscription *s, struct error *error)
{
    if (s->arguments[SUBSCRIPTION_REDRIVE] == NULL)
        return true;
    json_t *policy = json_text_load_small(s->arguments[SUBSCRIPTION_REDRIVE], 0);
    const char *arn = json_string_value(json_object_get(policy, "deadLetterTargetArn"));
    int start = 0;
    if (arn != NULL && json_object_size(policy) == 1)
        (void)sscanf(arn, QUEUE_ARN_PREFIX_FORMAT "%n", &start);
    if (start > 0 && arn[start] != '\0' && strlen(arn + start) <= QUEUE_NAME_MAX)
        s->dead_letter_queue = memory_strdup(arn + start);
    json_decref(policy);
    return s->dead_letter_queue != NULL ||
           reject(error, "RedrivePolicy: deadLetterTargetArn is an invalid arn");
}

static bool read_filter_policy(struct subscription *s, struct error *error)
{
    const char *text = s->arguments[SUBSCRIPTION_FILTER];
    if (text == NULL)
        return true;
    enum filter_scope scope =
        has_value(s, SUBSCRIPTION_FILTER_SCOPE, "MessageBody") ? FILTER_BODY : FILTER_ATTRIBUTES;
    s->filter = filter_policy_compile(text, strlen(text), scope, error);
    if (s->filter == NULL)
        error_wrap(error, "FilterPolicy");
    return s->filter != NULL;
}

struct subscription *subscription_compile(const char *vhost, const struct binding_meta *binding,
                                          struct error *error)
{
    struct subscription *s = memory_alloc(sizeof *s);
    *s = (struct subscription){vhost, binding->source, .queue = binding->destination};
    bool is_valid = (!binding->to_exchange && binding->routing_key[0] == '\0' && s->queue[0] != '\0' &&
                     strlen(s->queue) <= QUEUE_NAME_MAX) ||
                    reject(error, "a binding of an " EXCHANGE_NOTIFICATION_NAME
                                  " exchange needs a queue and an empty routing key");
    for (size_t i = 0; is_valid && i < binding->argument_count; i++)
        is_valid = read_argument(s, &binding->arguments[i], error);
    if (!is_valid || !read_redrive_policy(s, error) || !read_filter_policy(s, error)) {
        subscription_destroy(s);
        return NULL;
    }
    subscription_id(s->topic, s->queue, s->id);
    s->protocol = s->arguments[SUBSCRIPTION_PROTOCOL] != NULL ? s->arguments[SUBSCRIPTION_PROTOCOL]
                                                              : SUBSCRIPTION_TO_QUEUE;
    s->is_http = strcmp(s->protocol, SUBSCRIPTION_TO_QUEUE) != 0;
    s->is_raw = has_value(s, SUBSCRIPTION_RAW, "true");
    s->is_pending = has_value(s, SUBSCRIPTION_PENDING, "true");
    return s;
}

void subscription_destroy(struct subscription *s)
{
    if (s == NULL)
        return;
    for (size_t i = 0; i < SUBSCRIPTION_ARGUMENTS; i++)
        free(s->arguments[i]);
    free(s->dead_letter_queue);
    filter_policy_destroy(s->filter);
    free(s);
}

size_t subscription_merge(const struct subscription *s, const struct record_header *changes, size_t count,
                          struct record_header *merged)
{
    const struct record changed = {.headers = changes, .header_count = count};
    size_t used = 0;
    for (size_t i = 0; i < SUBSCRIPTION_ARGUMENTS; i++)
        if (s->arguments[i] != NULL && message_header(&changed, syntax[i].name) == NULL)
            merged[used++] =
                (struct record_header){syntax[i].name, strlen(syntax[i].name),
                                       (const unsigned char *)s->arguments[i], strlen(s->arguments[i])};
    for (size_t i = 0; i < count; i++)
        if (changes[i].value != NULL)
            merged[used++] = changes[i];
    return used;
}

/* ---- the tables ---- */

static int compare_queue(const void *queue, const void *binding)
{
    return strcmp(queue, ((const struct binding_meta *)binding)->destination);
}

struct binding_entry *tables_subscription(const struct exchange_entry *topic, const char *queue)
{
    return topic != NULL && topic->meta.type == EXCHANGE_NOTIFICATION
               ? sorted_set_find(&topic->bindings, queue, compare_queue)
               : NULL;
}

const struct subscription *metadata_subscription(const struct metadata *m, const char *vhost,
                                                 const char *topic, const char *queue)
{
    const struct binding_entry *b =
        tables_subscription(tables_exchange(tables_vhost(m->queues, vhost), topic), queue);
    return b != NULL ? b->subscription : NULL;
}

void metadata_each_subscription(const struct exchange_meta *topic,
                                void (*each)(void *data, const struct subscription *s), void *data)
{
    const struct sorted_set *bindings = &((const struct exchange_entry *)topic)->bindings;
    for (size_t i = 0; topic->type == EXCHANGE_NOTIFICATION && i < bindings->count; i++)
        each(data, ((const struct binding_entry *)bindings->items[i])->subscription);
}

/* ---- routing ---- */

uint64_t subscription_cost(const struct binding_meta *binding)
{
    enum { FILTER_BYTE_COST = 8 };
    const struct record arguments = {.headers = binding->arguments, .header_count = binding->argument_count};
    const struct record_header *filter = message_header(&arguments, syntax[SUBSCRIPTION_FILTER].name);
    return SUBSCRIPTION_COST + (filter != NULL ? FILTER_BYTE_COST * filter->value_size : 0);
}
