/* Stores virtual hosts, queues, exchanges and bindings; see queue_tables.h. */
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/base/assert.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/binding_filter.h"
#include "node/cluster/metadata/queues/deleted_names.h"
#include "node/cluster/metadata/queues/holdings.h"
#include "node/cluster/metadata/queues/streams.h"
#include "node/cluster/metadata/queues/subscription.h"
#include "node/env/sabotage.h"
#include "node/security/access_policy.h"
#include "node/selector/selector.h"
#include "proto/amqp/arguments.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include "proto/queue/dependencies.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ORDER(a, b) (((a) > (b)) - ((a) < (b)))

static void *retain(struct queue_tables *t, const ProtobufCMessage *record)
{
    holdings_add(t, record);
    t->version++;
    return definition_copy(record);
}

/* Accounts for a record that the caller is about to free. */
static void release(struct queue_tables *t, const ProtobufCMessage *record)
{
    holdings_remove(t, record);
    t->version++;
}

/* Most changes of a record leave its policies as they are, and must not pay for compiling them. `former` is
 * the list before the change. */
static void compile_policy(struct policy_rules **rules, struct access_policy policy, const char *setting,
                           const struct queue_setting *former, size_t former_count)
{
    const char *former_text = queue_setting_value(former, former_count, setting);
    if (former_text != NULL && policy.text != NULL && strcmp(former_text, policy.text) == 0)
        return;
    policy_rules_destroy(*rules);
    *rules = strcmp(setting, SETTING_REDRIVE_ALLOW) == 0 ? redrive_policy_compile(policy.text)
                                                         : access_policy_compile(&policy);
}

static bool is_name(const char *name)
{
    return name[0] != '\0' && strlen(name) <= QUEUE_NAME_MAX;
}

/* ---- order ---- */

static int compare_vhost(const void *name, const void *item)
{
    return strcmp(name, ((const struct vhost_entry *)item)->name);
}

static int compare_queue_name(const void *name, const void *item)
{
    return strcmp(name, ((const struct queue_meta *)item)->name);
}

static int compare_queue_id(const void *id, const void *item)
{
    return ORDER(*(const uint64_t *)id, ((const struct queue_meta *)item)->id);
}

static int compare_exchange(const void *name, const void *item)
{
    return strcmp(name, ((const struct exchange_meta *)item)->name);
}

static int compare_transient(const void *key, const void *item)
{
    const struct queue_meta *a = key, *b = item;
    int order = ORDER(a->owner.node_id, b->owner.node_id);
    order = order != 0 ? order : ORDER(a->owner.boot, b->owner.boot);
    order = order != 0 ? order : ORDER(a->owner.session_id, b->owner.session_id);
    return order != 0 ? order : ORDER(a->id, b->id);
}

static int compare_bytes(const void *a, size_t a_size, const void *b, size_t b_size)
{
    return a_size != b_size || a_size == 0 ? ORDER(a_size, b_size) : memcmp(a, b, a_size);
}

static int compare_arguments(const void *left, const void *right)
{
    const struct record_header *a = left, *b = right;
    int order = compare_bytes(a->key, a->key_size, b->key, b->key_size);
    if (order == 0 && (a->value == NULL || b->value == NULL))
        return ORDER(a->value != NULL, b->value != NULL);
    return order != 0 ? order : compare_bytes(a->value, a->value_size, b->value, b->value_size);
}

/* The routing key comes first, because routing searches for it. */
static int compare_binding(const void *key, const void *item)
{
    const struct binding_meta *a = key, *b = item;
    int order = strcmp(a->routing_key, b->routing_key);
    order = order != 0 ? order : ORDER(a->to_exchange, b->to_exchange);
    order = order != 0 ? order : strcmp(a->destination, b->destination);
    order = order != 0 ? order : ORDER(a->argument_count, b->argument_count);
    for (size_t i = 0; order == 0 && i < a->argument_count; i++)
        order = compare_arguments(&a->arguments[i], &b->arguments[i]);
    return order;
}

/* ---- bindings ---- */

/* The caller frees the arguments of the result. */
static struct binding_meta binding_decode(const Flotilla__BindingRecord *record)
{
    struct record_header *arguments = memory_alloc(record->n_arguments * sizeof *arguments + 1);
    for (size_t i = 0; i < record->n_arguments; i++) {
        const Flotilla__BindingArgument *a = record->arguments[i];
        /* An empty field has no data, but a NULL value would match every header. */
        const unsigned char *value = a->value.len > 0 ? a->value.data : (const unsigned char *)"";
        arguments[i] = (struct record_header){a->name.len > 0 ? (const char *)a->name.data : "", a->name.len,
                                              a->has_value ? value : NULL, a->has_value ? a->value.len : 0};
    }
    qsort(arguments, record->n_arguments, sizeof *arguments, compare_arguments);
    return (struct binding_meta){record->source,      record->destination, record->to_exchange,
                                 record->routing_key, arguments,           record->n_arguments};
}

struct binding_entry *tables_binding(const struct vhost_entry *vhost, const struct binding_meta *binding)
{
    const struct exchange_entry *source = tables_exchange(vhost, binding->source);
    if (source == NULL)
        return NULL;
    struct record_header *sorted = memory_alloc(binding->argument_count * sizeof *sorted + 1);
    for (size_t i = 0; i < binding->argument_count; i++)
        sorted[i] = binding->arguments[i];
    qsort(sorted, binding->argument_count, sizeof *sorted, compare_arguments);
    struct binding_meta key = *binding;
    key.arguments = sorted;
    struct binding_entry *found = sorted_set_find(&source->bindings, &key, compare_binding);
    free(sorted);
    return found;
}

const Flotilla__Author *metadata_binding_author(const struct metadata *m, const char *vhost,
                                                const struct binding_meta *binding)
{
    const struct binding_entry *b = tables_binding(tables_vhost(m->queues, vhost), binding);
    return b != NULL ? b->record->author : NULL;
}

const struct binding_meta *queue_find_binding(const struct queue_meta *q,
                                              bool (*matches)(void *data, const struct binding_meta *b,
                                                              const Flotilla__Author *author),
                                              void *data)
{
    LIST_FOR_EACH (node, &((const struct queue_entry *)q)->inbound) {
        const struct binding_entry *b = LIST_ITEM(node, struct binding_entry, inbound);
        if (matches(data, &b->meta, b->record->author))
            return &b->meta;
    }
    return NULL;
}

static int compare_source_and_binding(const void *left, const void *right)
{
    const struct binding_meta *const *a = left, *const *b = right;
    int order = strcmp((*a)->source, (*b)->source);
    return order != 0 ? order : compare_binding(*a, *b);
}

void metadata_each_binding_to(const struct metadata *m, const char *vhost, const char *queue,
                              void (*each)(void *data, const struct binding_meta *b), void *data)
{
    const struct vhost_entry *v = tables_vhost(m->queues, vhost);
    struct queue_entry *q = tables_queue(v, queue);
    const struct binding_entry *b;
    struct bytes found = {0};
    if (q != NULL) {
        LIST_FOR_EACH (node, &q->inbound) {
            b = LIST_ITEM(node, struct binding_entry, inbound);
            bytes_append(&found, &b, sizeof b);
        }
    }
    /* A subscription only names its queue, so it is not in that list. */
    for (size_t i = 0; v != NULL && i < v->exchanges.count; i++) {
        if ((b = tables_subscription(v->exchanges.items[i], queue)) != NULL)
            bytes_append(&found, &b, sizeof b);
    }
    const struct binding_meta **sorted = (void *)found.data;
    if (found.size > 0)
        qsort(sorted, found.size / sizeof b, sizeof b, compare_source_and_binding);
    for (size_t i = 0; i < found.size / sizeof b; i++)
        each(data, sorted[i]);
    bytes_close(&found);
}

struct binding_entry *tables_binding_of(const struct queue_tables *t, const Flotilla__BindingRecord *record)
{
    struct binding_meta key = binding_decode(record);
    struct binding_entry *found = tables_binding(tables_vhost(t, record->vhost), &key);
    free((void *)key.arguments);
    return found;
}

static int compile_selector(enum exchange_type source, const Flotilla__BindingRecord *record,
                            struct selector **selector)
{
    const struct binding_meta binding = binding_decode(record);
    int rc = source == EXCHANGE_SELECTOR ? binding_compile_selector(&binding, selector, NULL)
                                         : binding_compile_filter(source, &binding, selector, NULL);
    free((void *)binding.arguments);
    return rc;
}

static void note_author(const struct queue_tables *t, struct binding_entry *b)
{
    if (b->subscription != NULL)
        b->subscription->author = b->record->author;
    if (b->queue != NULL)
        b->queue->meta.bound = t->version;
}

void tables_set_binding_author(struct queue_tables *t, struct binding_entry *b,
                               const Flotilla__Author *author)
{
    release(t, &b->record->base);
    tables_set_author(&b->record->author, author);
    holdings_add(t, &b->record->base);
    note_author(t, b);
}

static void insert_binding(struct queue_tables *t, struct binding_entry *b)
{
    note_author(t, b);
    if (b->queue != NULL)
        b->queue->meta.binding_count++;
    sorted_set_insert(&b->source->bindings, &b->meta, compare_binding, b);
    t->binding_count++;
    b->source->vhost->bindings_cost += binding_cost(b->source->meta.type, &b->meta, b->selector);
}

static void binding_destroy(void *item);

static int put_subscription(struct queue_tables *t, struct exchange_entry *topic,
                            const Flotilla__BindingRecord *record)
{
    struct binding_entry *former = tables_subscription(topic, record->destination),
                         *b = memory_zalloc(sizeof *b);
    b->source = topic;
    b->record = retain(t, &record->base);
    b->meta = binding_decode(b->record);
    b->subscription = subscription_compile(topic->meta.vhost, &b->meta, NULL);
    if (b->subscription == NULL) {
        release(t, &b->record->base);
        binding_destroy(b);
        return ERR_INVALID_ARGUMENT;
    }
    list_init(&b->inbound);
    insert_binding(t, b);
    if (former != NULL)
        tables_remove_binding(t, former);
    return 0;
}

int tables_add_binding(struct queue_tables *t, const Flotilla__BindingRecord *record)
{
    const struct vhost_entry *vhost = tables_vhost(t, record->vhost);
    struct binding_entry ends = {.source = tables_exchange(vhost, record->source)};
    if (ends.source != NULL && ends.source->meta.type == EXCHANGE_NOTIFICATION)
        return tables_binding_of(t, record) != NULL ? ERR_EXISTS : put_subscription(t, ends.source, record);
    if (record->to_exchange)
        ends.exchange = tables_exchange(vhost, record->destination);
    else
        ends.queue = tables_queue(vhost, record->destination);
    if (ends.source == NULL || (record->to_exchange && ends.exchange == NULL))
        return ERR_UNKNOWN_EXCHANGE;
    if (!record->to_exchange && ends.queue == NULL)
        return ERR_UNKNOWN_QUEUE;
    if (strlen(record->routing_key) > QUEUE_NAME_MAX || record->n_arguments > BINDING_ARGUMENTS_MAX)
        return ERR_INVALID_ARGUMENT;
    if (tables_binding_of(t, record) != NULL)
        return ERR_EXISTS;
    if (compile_selector(ends.source->meta.type, record, &ends.selector) != 0)
        return ERR_INVALID_SELECTOR;
    if (ends.source->meta.type == EXCHANGE_CONSISTENT_HASH) {
        ends.weight = binding_weight(record->routing_key);
        ends.seed = crc32c(record->to_exchange ? 1 : 0, record->destination, strlen(record->destination));
        if (ends.weight == 0)
            return ERR_INVALID_ARGUMENT;
    }

    struct binding_entry *b = memory_dup(&ends, sizeof ends);
    b->record = retain(t, &record->base);
    b->meta = binding_decode(b->record);
    list_push(b->queue != NULL ? &b->queue->inbound : &b->exchange->inbound, &b->inbound);
    insert_binding(t, b);
    return 0;
}

static void binding_destroy(void *item)
{
    struct binding_entry *b = item;
    flotilla__binding_record__free_unpacked(b->record, NULL);
    selector_destroy(b->selector);
    subscription_destroy(b->subscription);
    free((void *)b->meta.arguments);
    free(b);
}

/* The exchanges that a change is about to delete. A list replaces recursion, because a chain of auto-delete
 * exchanges can be thousands long. */
struct removal {
    struct list doomed;
    const Flotilla__Cleanup *cleanup; /* May be NULL. */
};

static bool is_renewed(const struct exchange_entry *e, const Flotilla__Cleanup *cleanup)
{
    enum { RENEWAL_MS = 60 * 1000 };
    return cleanup != NULL && e->record->renewed_version > cleanup->cause_version &&
           (uint64_t)e->record->renewed_ms + RENEWAL_MS >= (uint64_t)cleanup->time_ms;
}

/* Removes the binding, and dooms an auto-delete exchange that this ends. */
static void unbind(struct queue_tables *t, struct binding_entry *b, struct removal *removal)
{
    struct exchange_entry *source = b->source;
    sorted_set_remove(&source->bindings, &b->meta, compare_binding);
    list_remove(&b->inbound);
    t->binding_count--;
    if (b->queue != NULL)
        b->queue->meta.binding_count--;
    source->vhost->bindings_cost -= binding_cost(source->meta.type, &b->meta, b->selector);
    release(t, &b->record->base);
    binding_destroy(b);
    if (source->meta.auto_delete && source->bindings.count == 0 && list_empty(&source->doomed) &&
        !is_renewed(source, removal->cleanup))
        list_push(&removal->doomed, &source->doomed);
}

static void unbind_inbound(struct queue_tables *t, struct list *inbound, struct removal *removal)
{
    while (!list_empty(inbound))
        unbind(t, LIST_ITEM(list_last(inbound), struct binding_entry, inbound), removal);
}

/* ---- exchanges ---- */

struct exchange_entry *tables_exchange(const struct vhost_entry *vhost, const char *name)
{
    return vhost != NULL ? sorted_set_find(&vhost->exchanges, name, compare_exchange) : NULL;
}

static struct exchange_entry *exchange_create(struct vhost_entry *vhost, const char *name,
                                              enum exchange_type type)
{
    struct exchange_entry *e = memory_zalloc(sizeof *e);
    e->meta = (struct exchange_meta){.vhost = vhost->name, .name = name, .type = type};
    e->vhost = vhost;
    list_init(&e->inbound);
    list_init(&e->doomed);
    sorted_set_insert(&vhost->exchanges, name, compare_exchange, e);
    return e;
}

static void exchange_destroy(void *item)
{
    struct exchange_entry *e = item;
    sorted_set_clear(&e->bindings, binding_destroy);
    flotilla__exchange_record__free_unpacked(e->record, NULL);
    policy_rules_destroy(e->meta.access_rules);
    free((void *)e->meta.set);
    management_release(&e->meta.management);
    free(e);
}

/* The tables keep the record as it is, so unlike a change, it may neither remove nor repeat an attribute. */
static bool is_storable(const Flotilla__Management *record, uint32_t allowed)
{
    struct merged_management merged;
    return record == NULL || (management_merge_record(&merged, NULL, record, allowed, NULL) == 0 &&
                              merged.value.attribute_count == record->n_attributes);
}

static bool has_valid_settings(const Flotilla__ExchangeRecord *record)
{
    struct label_usage usage = {0};
    for (size_t i = 0; i < record->n_settings; i++)
        if (exchange_setting_check(&usage, record->settings[i]->name, record->settings[i]->value, NULL) != 0)
            return false;
    return is_storable(record->management, RULES_OF_EXCHANGES);
}

/* Points the exchange's public struct to a copy of the record. */
static void adopt_exchange_record(struct queue_tables *t, struct exchange_entry *e,
                                  const Flotilla__ExchangeRecord *record)
{
    Flotilla__ExchangeRecord *copy = e->record = retain(t, &record->base);
    struct queue_setting *settings = memory_alloc(copy->n_settings * sizeof *settings + 1);
    for (size_t i = 0; i < copy->n_settings; i++)
        settings[i] = (struct queue_setting){copy->settings[i]->name, copy->settings[i]->value};
    e->meta.name = copy->name;
    e->meta.is_internal = copy->is_internal;
    e->meta.auto_delete = copy->auto_delete;
    e->meta.is_delayed = copy->is_delayed ||
                         amqp_declaration_is_delayed(
                             (struct amqp_text){(const char *)copy->declaration.data, copy->declaration.len});
    e->meta.alternate = copy->has_alternate ? copy->alternate : NULL;
    e->meta.hash_header = copy->hash_header[0] != '\0' ? copy->hash_header : NULL;
    e->meta.hash_property = copy->hash_property[0] != '\0' ? copy->hash_property : NULL;
    e->meta.declaration = (struct declaration){copy->declaration.data, copy->declaration.len};
    e->meta.management = management_decode(copy->management);
    compile_policy(
        &e->meta.access_rules,
        (struct access_policy){ACCESS_POLICY_TOPIC, copy->name,
                               queue_setting_value(settings, copy->n_settings, SETTING_ACCESS_POLICY)},
        SETTING_ACCESS_POLICY, e->meta.set, e->meta.set_count);
    free((void *)e->meta.set);
    e->meta.set = settings;
    e->meta.set_count = copy->n_settings;
    tables_match_exchange(e);
}

int tables_update_exchange(struct queue_tables *t, struct exchange_entry *e,
                           const Flotilla__ExchangeRecord *record)
{
    Flotilla__ExchangeRecord *former = e->record; /* `record` may point into it. */
    if (!has_valid_settings(record))
        return ERR_INVALID_CONFIG;
    release(t, &former->base);
    management_release(&e->meta.management);
    tables_unmatch_exchange(e);
    e->generation = 0;
    adopt_exchange_record(t, e, record);
    flotilla__exchange_record__free_unpacked(former, NULL);
    return 0;
}

int tables_add_exchange(struct queue_tables *t, const Flotilla__ExchangeRecord *record)
{
    struct vhost_entry *vhost = tables_vhost(t, record->vhost);
    if (vhost == NULL)
        return ERR_UNKNOWN_VHOST;
    if (!is_name(record->name) || exchange_type_name(record->type) == NULL ||
        strlen(record->alternate) > QUEUE_NAME_MAX || !has_valid_settings(record) ||
        (record->type == EXCHANGE_NOTIFICATION && !notification_topic_name_is_valid(record->name)))
        return ERR_INVALID_ARGUMENT;
    if (tables_exchange(vhost, record->name) != NULL)
        return ERR_EXISTS;

    vhost->declared_exchanges++;
    adopt_exchange_record(t, exchange_create(vhost, record->name, record->type), record);
    t->exchange_count++;
    return 0;
}

void tables_renew_exchange(struct queue_tables *t, struct exchange_entry *exchange, uint64_t version,
                           int64_t time_ms)
{
    holdings_remove(t, &exchange->record->base);
    exchange->record->renewed_version = version;
    exchange->record->renewed_ms = time_ms;
    holdings_add(t, &exchange->record->base);
}

static void remove_doomed(struct queue_tables *t, struct removal *removal)
{
    while (!list_empty(&removal->doomed)) {
        struct exchange_entry *e = LIST_ITEM(list_first(&removal->doomed), struct exchange_entry, doomed);
        while (e->bindings.count > 0)
            unbind(t, e->bindings.items[e->bindings.count - 1], removal);
        unbind_inbound(t, &e->inbound, removal);
        list_remove(&e->doomed);
        sorted_set_remove(&e->vhost->exchanges, e->meta.name, compare_exchange);
        e->vhost->declared_exchanges--;
        tables_unmatch_exchange(e);
        t->exchange_count--;
        release(t, &e->record->base);
        exchange_destroy(e);
    }
}

void tables_remove_exchange(struct queue_tables *t, struct exchange_entry *exchange)
{
    struct removal removal = {0};
    list_init(&removal.doomed);
    list_push(&removal.doomed, &exchange->doomed);
    remove_doomed(t, &removal);
}

void tables_remove_binding(struct queue_tables *t, struct binding_entry *binding)
{
    struct removal removal = {0};
    list_init(&removal.doomed);
    unbind(t, binding, &removal);
    remove_doomed(t, &removal);
}

/* ---- queues ---- */

struct queue_entry *tables_queue(const struct vhost_entry *vhost, const char *name)
{
    return vhost != NULL ? sorted_set_find(&vhost->queues, name, compare_queue_name) : NULL;
}

struct queue_entry *tables_queue_by_id(const struct queue_tables *t, uint64_t id)
{
    return sorted_set_find(&t->queues, &id, compare_queue_id);
}

/* Writes the record's settings to `set`, which has space for QUEUE_SETTINGS_MAX, and parses them. */
static int parse_settings(const Flotilla__QueueRecord *record, struct queue_setting *set,
                          struct queue_settings *settings)
{
    if (record->n_settings > QUEUE_SETTINGS_MAX)
        return ERR_INVALID_CONFIG;
    for (size_t i = 0; i < record->n_settings; i++)
        set[i] = (struct queue_setting){record->settings[i]->name, record->settings[i]->value};
    if (!is_storable(record->management, RULES_OF_QUEUES))
        return ERR_INVALID_CONFIG;
    uint32_t rules = record->management != NULL ? record->management->rules : 0;
    int rc = queue_settings_parse(settings, set, record->n_settings, NULL);
    return rc == 0 && rules_conflict(rules, settings) != NULL ? ERR_INVALID_CONFIG : rc;
}

int tables_check_queue(const struct queue_tables *t, const Flotilla__QueueRecord *record,
                       struct queue_settings *settings)
{
    struct queue_setting set[QUEUE_SETTINGS_MAX];
    const struct vhost_entry *vhost = tables_vhost(t, record->vhost);
    if (vhost == NULL)
        return ERR_UNKNOWN_VHOST;
    if (!is_name(record->name) || (record->owner_node_id == 0 && record->owner_session_id != 0))
        return ERR_INVALID_ARGUMENT;
    if (tables_queue(vhost, record->name) != NULL)
        return ERR_EXISTS;
    int rc = parse_settings(record, set, settings);
    return rc == 0 && record->owner_node_id != 0 && !queue_settings_fit_transient(settings)
               ? ERR_INVALID_CONFIG
               : rc;
}

bool queue_dead_letter_target(const struct queue_meta *q, char name[QUEUE_NAME_MAX + 1])
{
    const struct queue_settings *s = &q->settings;
    bool uses_default_exchange = s->dead_letter == DEAD_LETTER_EXCHANGE &&
                                 (s->dead_letter_exchange == NULL || s->dead_letter_exchange[0] == '\0');
    if (s->dead_letter == DEAD_LETTER_QUEUE)
        queue_dead_letter_name(q->name, s, name);
    else if (uses_default_exchange && s->dead_letter_routing_key != NULL)
        snprintf(name, QUEUE_NAME_MAX + 1, "%s", s->dead_letter_routing_key);
    else
        return false;
    return true;
}

static int compare_target(const void *name, const void *item)
{
    return strcmp(name, ((const struct queue_entry *)item)->dead_letter_target);
}

static int compare_target_and_name(const void *key, const void *item)
{
    const struct queue_entry *q = key;
    int order = compare_target(q->dead_letter_target, item);
    return order != 0 ? order : compare_queue_name(q->meta.name, item);
}

/* `target` may be NULL. */
static void set_dead_letter_target(struct queue_entry *q, const char *target)
{
    if (q->dead_letter_target != NULL) {
        if (target != NULL && compare_target(target, q) == 0)
            return;
        sorted_set_remove(&q->vhost->dead_letter_sources, q, compare_target_and_name);
    }
    free(q->dead_letter_target);
    q->dead_letter_target = target != NULL ? memory_strdup(target) : NULL;
    if (target != NULL)
        sorted_set_insert(&q->vhost->dead_letter_sources, q, compare_target_and_name, q);
}

static void index_dead_letters(struct queue_entry *q)
{
    char target[QUEUE_NAME_MAX + 1];
    set_dead_letter_target(q, queue_dead_letter_target(&q->meta, target) ? target : NULL);
}

void metadata_each_dead_letter_source(const struct metadata *m, const char *vhost, const char *target,
                                      void (*each)(void *data, const struct queue_meta *q), void *data)
{
    const struct vhost_entry *v = tables_vhost(m->queues, vhost);
    if (v == NULL)
        return;
    const struct sorted_set *sources = &v->dead_letter_sources;
    for (size_t i = sorted_set_position(sources, target, compare_target);
         i < sources->count && compare_target(target, sources->items[i]) == 0; i++)
        each(data, sources->items[i]);
}

void tables_note_queue_change(struct queue_tables *t, struct queue_entry *q)
{
    const struct queue_settings *s = &q->meta.settings;
    q->meta.changed = ++t->version;
    index_dead_letters(q);
    tables_list_change(t->changes, (struct listed_change){.id = q->meta.id});
    sorted_set_remove(&t->with_jobs, &q->meta.id, compare_queue_id);
    if (s->webhook_url != NULL || s->webhook_secret != NULL || s->callback_secret != NULL ||
        s->requires_encryption || q->meta.move_task_count > 0)
        sorted_set_insert(&t->with_jobs, &q->meta.id, compare_queue_id, q);
}

/* Points the queue's public struct to a copy of the record, whose settings are valid. */
static void adopt_record(struct queue_tables *t, struct queue_entry *q, const Flotilla__QueueRecord *record)
{
    struct queue_setting *set = memory_alloc(record->n_settings * sizeof *set + 1);
    q->record = retain(t, &record->base);
    int rc = parse_settings(q->record, set, &q->meta.settings);
    ASSERT(rc == 0);
    q->meta.name = q->record->name;
    q->meta.user = q->record->user[0] != '\0' ? q->record->user : NULL;
    q->meta.management = management_decode(q->record->management);
    q->meta.topic_author = q->record->topic_author;
    q->meta.webhook_author = q->record->webhook_author;
    q->meta.dead_letter_author = q->record->dead_letter_author;
    struct access_policy policy = {ACCESS_POLICY_QUEUE, q->meta.name, q->meta.settings.access_policy};
    compile_policy(&q->meta.access_rules, policy, SETTING_ACCESS_POLICY, q->meta.set, q->meta.set_count);
    policy.text = q->meta.settings.redrive_allow_policy;
    compile_policy(&q->meta.redrive_rules, policy, SETTING_REDRIVE_ALLOW, q->meta.set, q->meta.set_count);
    free((void *)q->meta.set);
    q->meta.charged_to = record->charged_to;
    q->meta.set = set;
    q->meta.set_count = record->n_settings;
    q->meta.chosen = 0;
    for (size_t i = 0; i < record->n_settings; i++)
        q->meta.chosen |= q->record->settings[i]->is_chosen ? queue_setting_bit(set[i].name) : 0;
    q->meta.has_default_deadline = record->has_default_deadline;
    q->meta.declaration = (struct declaration){q->record->declaration.data, q->record->declaration.len};
    q->meta.move_tasks = (const Flotilla__MoveTaskRecord *const *)q->record->move_tasks;
    q->meta.move_task_count = q->record->n_move_tasks;
    q->meta.created_ms = record->created_ms;
    q->meta.unsubscribed_partitions = record->unsubscribed_partitions;
    q->meta.changed_ms = record->changed_ms;
    tables_match_queue(t, q);
    tables_note_queue_change(t, q);
}

static struct topic_entry *inbox_of(const struct metadata *m, const Flotilla__QueueRecord *record)
{
    return tables_topic_by_id(m, record->inbox_topic_id.data, record->inbox_topic_id.len);
}

static void link_inbox(struct metadata *m, struct queue_entry *q)
{
    struct topic_entry *inbox = inbox_of(m, q->record);
    if (inbox == NULL || q->meta.inbox != NULL)
        return;
    q->meta.inbox = &inbox->meta;
    sorted_set_insert(&inbox->queues, &q->meta.id, compare_queue_id, q);
}

size_t tables_transient_through(const struct queue_tables *t, struct queue_owner owner)
{
    return sorted_set_position(&t->transient, &(struct queue_meta){.id = UINT64_MAX, .owner = owner},
                               compare_transient);
}

static int add_queue(struct metadata *m, const Flotilla__QueueRecord *record)
{
    struct queue_tables *t = m->queues;
    struct queue_settings settings;
    int rc = tables_check_queue(t, record, &settings);
    if (rc != 0)
        return rc;
    if (record->id <= t->last_queue_id || record->id >= QUEUE_LOG_TRANSIENT)
        return ERR_INVALID_ARGUMENT;
    struct topic_entry *topic = tables_topic_by_id(m, record->topic_id.data, record->topic_id.len);
    bool is_transient = record->owner_node_id != 0;
    bool is_public = settings.topic != NULL || settings.is_stream;
    if (!is_transient && (topic == NULL || topic->meta.queue_id != (is_public ? 0 : record->id)))
        return ERR_UNKNOWN_TOPIC;
    if (settings.is_stream && (topic->meta.internal || topic->meta.partition_count != 1 ||
                               topic_awaits_queues(&topic->meta.config)))
        return ERR_INVALID_TOPIC;
    if (settings.is_stream && topic_stream(m, topic->meta.id) != NULL)
        return ERR_IN_USE;
    const struct topic_entry *inbox = inbox_of(m, record);
    if (record->inbox_topic_id.len > 0 &&
        (inbox == NULL || inbox->meta.queue_id != record->id || settings.topic == NULL))
        return ERR_UNKNOWN_TOPIC;

    struct queue_entry *q = memory_zalloc(sizeof *q);
    q->vhost = tables_vhost(t, record->vhost);
    q->meta.id = t->last_queue_id = record->id;
    t->added_queues++;
    q->meta.vhost = q->vhost->name;
    list_init(&q->inbound);
    adopt_record(t, q, record);
    sorted_set_insert(&t->queues, &q->meta.id, compare_queue_id, q);
    sorted_set_insert(&q->vhost->queues, q->meta.name, compare_queue_name, q);
    q->vhost->queue_name_bytes += strlen(q->meta.name);
    if (is_transient) {
        q->meta.storage = QUEUE_TRANSIENT;
        q->meta.owner =
            (struct queue_owner){record->owner_node_id, record->owner_boot, record->owner_session_id};
        sorted_set_insert(&t->transient, &q->meta, compare_transient, q);
    } else {
        q->meta.storage = settings.is_stream ? QUEUE_STREAM : is_public ? QUEUE_ATTACHED : QUEUE_OWN_TOPIC;
        memcpy(q->meta.topic_id, topic->meta.id, TOPIC_ID_SIZE);
        sorted_set_insert(&topic->queues, &q->meta.id, compare_queue_id, q);
        if (q->meta.storage == QUEUE_ATTACHED)
            sorted_set_insert(&t->attached, &q->meta.id, compare_queue_id, q);
    }
    if (stream_owns_topic(&q->meta)) {
        sorted_set_insert(&q->vhost->streams, q->meta.name, compare_queue_name, q);
        q->vhost->stream_name_bytes += strlen(q->meta.name);
    }
    link_inbox(m, q);
    tables_sync_stream(m, q);
    return 0;
}

/* The mark keeps a setting that a user removes later from returning with the next snapshot. */
int tables_add_queue(struct metadata *m, const Flotilla__QueueRecord *record)
{
    const struct amqp_text declaration = {(const char *)record->declaration.data, record->declaration.len};
    struct queue_setting added[AMQP_UPGRADES_MAX];
    size_t count =
        record->is_upgraded || declaration.size == 0 ? 0 : amqp_declaration_upgrade(declaration, added);
    if (count == 0 || record->n_settings > QUEUE_SETTINGS_MAX)
        return add_queue(m, record);
    Flotilla__QueueSettingRecord items[AMQP_UPGRADES_MAX], *all[QUEUE_SETTINGS_MAX + AMQP_UPGRADES_MAX];
    Flotilla__QueueRecord upgraded = *record;
    upgraded.is_upgraded = true;
    upgraded.settings = all;
    for (size_t i = 0; i < record->n_settings; i++)
        all[i] = record->settings[i];
    for (size_t i = 0; i < count; i++) {
        size_t at = 0;
        while (at < upgraded.n_settings && strcmp(all[at]->name, added[i].name) < 0)
            at++;
        if (at < upgraded.n_settings && strcmp(all[at]->name, added[i].name) == 0)
            continue;
        memmove(all + at + 1, all + at, (upgraded.n_settings++ - at) * sizeof all[0]);
        flotilla__queue_setting_record__init(all[at] = &items[i]);
        items[i].name = (char *)added[i].name;
        items[i].value = (char *)added[i].value;
    }
    return add_queue(m, &upgraded);
}

int tables_update_queue(struct metadata *m, struct queue_entry *queue, const Flotilla__QueueRecord *record)
{
    struct queue_tables *t = m->queues;
    struct queue_setting set[QUEUE_SETTINGS_MAX];
    struct queue_settings settings;
    int rc = parse_settings(record, set, &settings);
    if (rc != 0)
        return rc;
    Flotilla__QueueRecord *former = queue->record; /* `record` may point into it. */
    release(t, &former->base);
    management_release(&queue->meta.management);
    adopt_record(t, queue, record);
    link_inbox(m, queue);
    tables_sync_stream(m, queue);
    flotilla__queue_record__free_unpacked(former, NULL);
    return 0;
}

static void queue_destroy(void *item)
{
    struct queue_entry *q = item;
    flotilla__queue_record__free_unpacked(q->record, NULL);
    policy_rules_destroy(q->meta.access_rules);
    policy_rules_destroy(q->meta.redrive_rules);
    free((void *)q->meta.set);
    management_release(&q->meta.management);
    free(q->dead_letter_target);
    free(q->stream_limits);
    free(q);
}

void tables_remove_queue(struct metadata *m, struct queue_entry *queue, const Flotilla__Cleanup *cleanup)
{
    struct queue_tables *t = m->queues;
    struct removal removal = {.cleanup = cleanup};
    list_init(&removal.doomed);
    unbind_inbound(t, &queue->inbound, &removal);
    remove_doomed(t, &removal);
    tables_unmatch_queue(t, queue);
    set_dead_letter_target(queue, NULL);
    deleted_names_add(m, &queue->meta);
    if (!SABOTAGED(t->hides_deletions))
        tables_list_change(t->changes, (struct listed_change){.id = queue->meta.id});
    sorted_set_remove(&t->with_jobs, &queue->meta.id, compare_queue_id);
    sorted_set_remove(&t->queues, &queue->meta.id, compare_queue_id);
    if (sorted_set_remove(&queue->vhost->streams, queue->meta.name, compare_queue_name) != NULL)
        queue->vhost->stream_name_bytes -= strlen(queue->meta.name);
    queue->vhost->queue_name_bytes -= strlen(queue->meta.name);
    sorted_set_remove(&queue->vhost->queues, queue->meta.name, compare_queue_name);
    if (queue->meta.storage == QUEUE_TRANSIENT) {
        sorted_set_remove(&t->transient, &queue->meta, compare_transient);
    } else {
        struct topic_entry *topic = tables_topic_by_id(m, queue->meta.topic_id, TOPIC_ID_SIZE);
        sorted_set_remove(&topic->queues, &queue->meta.id, compare_queue_id);
        sorted_set_remove(&t->attached, &queue->meta.id, compare_queue_id);
        if (queue->meta.storage == QUEUE_OWN_TOPIC)
            tables_remove_topic(m, topic);
    }
    if (queue->meta.inbox != NULL) {
        struct topic_entry *inbox = inbox_of(m, queue->record);
        sorted_set_remove(&inbox->queues, &queue->meta.id, compare_queue_id);
        tables_remove_topic(m, inbox);
    }
    release(t, &queue->record->base);
    queue_destroy(queue);
}

/* ---- virtual hosts ---- */

struct vhost_entry *tables_vhost(const struct queue_tables *t, const char *name)
{
    return sorted_set_find(&t->vhosts, name, compare_vhost);
}

int tables_add_vhost(struct queue_tables *t, const char *name)
{
    if (!is_name(name))
        return ERR_INVALID_ARGUMENT;
    if (tables_vhost(t, name) != NULL)
        return ERR_EXISTS;
    struct vhost_entry *vhost = memory_zalloc(sizeof *vhost + strlen(name) + 1);
    Flotilla__VhostRecord record = FLOTILLA__VHOST_RECORD__INIT;
    record.name = strcpy(vhost->name, name);
    vhost->record = definition_copy(&record.base);
    sorted_set_insert(&t->vhosts, name, compare_vhost, vhost);
    exchange_create(vhost, "amq.direct", EXCHANGE_DIRECT);
    exchange_create(vhost, "amq.fanout", EXCHANGE_FANOUT);
    exchange_create(vhost, "amq.headers", EXCHANGE_HEADERS);
    exchange_create(vhost, "amq.match", EXCHANGE_HEADERS);
    exchange_create(vhost, "amq.topic", EXCHANGE_TOPIC);
    t->version++;
    return 0;
}

int tables_update_vhost(struct queue_tables *t, const Flotilla__VhostRecord *record)
{
    struct vhost_entry *vhost = tables_vhost(t, record->name);
    if (vhost == NULL)
        return ERR_UNKNOWN_VHOST;
    vhost->record = definition_replace(vhost->record, &record->base);
    t->version++;
    return 0;
}

static void vhost_destroy(void *item)
{
    struct vhost_entry *vhost = item;
    sorted_set_clear(&vhost->exchanges, exchange_destroy);
    sorted_set_clear(&vhost->queues, NULL);
    sorted_set_clear(&vhost->dead_letter_sources, NULL);
    sorted_set_clear(&vhost->streams, NULL);
    tables_free_policies(vhost);
    definition_free(vhost->record);
    free(vhost);
}

void tables_remove_vhost(struct queue_tables *t, struct vhost_entry *vhost)
{
    ASSERT(vhost->queues.count == 0 && vhost->declared_exchanges == 0);
    for (size_t i = 0; i < vhost->exchanges.count; i++) { /* The predefined exchanges may bind each other. */
        struct exchange_entry *e = vhost->exchanges.items[i];
        while (e->bindings.count > 0)
            tables_remove_binding(t, e->bindings.items[e->bindings.count - 1]);
    }
    for (size_t i = 0; i < vhost->policies.count; i++)
        holdings_remove(t, &((struct policy_entry *)vhost->policies.items[i])->record->base);
    t->policy_count -= vhost->policies.count;
    vhost_destroy(sorted_set_remove(&t->vhosts, vhost->name, compare_vhost));
    t->version++;
}

/* ---- all tables ---- */

void queue_tables_init(struct queue_tables *t, struct change_list *changes)
{
    *t = (struct queue_tables){.changes = changes};
    (void)tables_add_vhost(t, VHOST_DEFAULT);
}

void queue_tables_close(struct queue_tables *t)
{
    sorted_set_clear(&t->vhosts, vhost_destroy);
    sorted_set_clear(&t->queues, queue_destroy);
    sorted_set_clear(&t->transient, NULL);
    sorted_set_clear(&t->attached, NULL);
    sorted_set_clear(&t->with_jobs, NULL);
    sorted_set_clear(&t->groups, definition_free);
    sorted_set_clear(&t->holdings, free);
    sorted_set_clear(&t->saved_cursors, definition_free);
    free(t->deleted_names);
    for (size_t i = 0; i < t->receipt_count; i++)
        flotilla__queue_receipt__free_unpacked(t->receipts[i], NULL);
}

void queue_tables_set_version(struct queue_tables *t, uint64_t version)
{
    t->version = version;
    for (size_t i = 0; i < t->queues.count; i++)
        ((struct queue_meta *)t->queues.items[i])->changed = version;
}

/* ---- the settings of share groups ---- */

static int compare_group(const void *name, const void *record)
{
    return strcmp(name, ((const Flotilla__GroupSettingsRecord *)record)->group);
}

const Flotilla__GroupSettingsRecord *tables_group(const struct queue_tables *t, const char *name)
{
    return sorted_set_find(&t->groups, name, compare_group);
}

int tables_put_group(struct queue_tables *t, const Flotilla__GroupSettingsRecord *record)
{
    if (record->group[0] == '\0' || strlen(record->group) > QUEUE_NAME_MAX)
        return ERR_INVALID_GROUP;
    Flotilla__GroupSettingsRecord *old = tables_group(t, record->group) != NULL
                                             ? sorted_set_remove(&t->groups, record->group, compare_group)
                                             : NULL;
    if (record->n_settings > 0) {
        sorted_set_insert(&t->groups, record->group, compare_group, definition_copy(&record->base));
        holdings_add(t, &record->base);
    }
    if (old != NULL) { /* `record` may point into it. */
        holdings_remove(t, &old->base);
        definition_free(old);
    }
    return 0;
}

void queue_record_set_author(Flotilla__QueueRecord *record, uint32_t parts, Flotilla__Author *author)
{
    if (parts & AUTHORED_TOPIC)
        record->topic_author = author;
    if (parts & AUTHORED_WEBHOOK)
        record->webhook_author = author;
    if (parts & AUTHORED_DEAD_LETTERS)
        record->dead_letter_author = author;
}
