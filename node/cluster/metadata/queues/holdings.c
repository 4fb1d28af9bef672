/* Sums the records of each account, and applies the rule of security/fair_pool.h; see holdings.h. */
#include "node/cluster/metadata/queues/holdings.h"
#include "node/base/assert.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/security/fair_pool.h"
#include "node/security/user_tag.h"
#include "proto/util/memory.h"
#include <stddef.h>
#include <stdlib.h>

enum resource { BYTES, QUEUES, EXCHANGES, BINDINGS, GROUPS, RESOURCES };

static const enum limit_id shared_limits[] = {LIMIT_STORED_DEFINITION_BYTES, LIMIT_QUEUES, LIMIT_EXCHANGES,
                                              LIMIT_BINDINGS, LIMIT_GROUP_SETTINGS};

static const struct record_type {
    const ProtobufCMessageDescriptor *descriptor;
    size_t account_offset;
    enum resource counted; /* BYTES if only its size counts. */
} record_types[] = {
    {&flotilla__queue_record__descriptor, offsetof(Flotilla__QueueRecord, charged_to), QUEUES},
    {&flotilla__binding_record__descriptor, offsetof(Flotilla__BindingRecord, creator), BINDINGS},
    {&flotilla__exchange_record__descriptor, offsetof(Flotilla__ExchangeRecord, charged_to), EXCHANGES},
    {&flotilla__policy_record__descriptor, offsetof(Flotilla__PolicyRecord, charged_to), BYTES},
    {&flotilla__group_settings_record__descriptor, offsetof(Flotilla__GroupSettingsRecord, creator), GROUPS},
};

struct holding {
    uint64_t account;
    uint64_t held[RESOURCES];
};

static const struct record_type *type_of(const ProtobufCMessage *record)
{
    const struct record_type *type = record_types;
    for (; type->descriptor != record->descriptor; type++)
        ASSERT(type + 1 < record_types + sizeof record_types / sizeof record_types[0]);
    return type;
}

static uint64_t *account_field(const ProtobufCMessage *record)
{
    return (uint64_t *)((uintptr_t)record + type_of(record)->account_offset);
}

/* A record that an administrator or an earlier version has stored counts for its owner. */
static uint64_t account_of(const ProtobufCMessage *record)
{
    const uint64_t charged_to = *account_field(record);
    if (charged_to == 0 && type_of(record)->counted == QUEUES)
        return user_tag(((const Flotilla__QueueRecord *)record)->user);
    if (charged_to == 0 && type_of(record)->counted == EXCHANGES)
        return ((const Flotilla__ExchangeRecord *)record)->creator;
    return charged_to;
}

static int compare_account(const void *key, const void *item)
{
    const uint64_t a = *(const uint64_t *)key, b = ((const struct holding *)item)->account;
    return (a > b) - (a < b);
}

void holdings_add(struct queue_tables *t, const ProtobufCMessage *record)
{
    const uint64_t account = account_of(record), size = definition_size(record);
    struct holding *h = sorted_set_find(&t->holdings, &account, compare_account);
    if (h == NULL) {
        h = memory_dup(&(struct holding){.account = account}, sizeof *h);
        sorted_set_insert(&t->holdings, &account, compare_account, h);
    }
    t->bytes += size;
    h->held[BYTES] += size;
    h->held[type_of(record)->counted] += type_of(record)->counted != BYTES;
}

void holdings_remove(struct queue_tables *t, const ProtobufCMessage *record)
{
    const uint64_t account = account_of(record), size = definition_size(record);
    struct holding *h = sorted_set_find(&t->holdings, &account, compare_account);
    ASSERT(h != NULL && h->held[BYTES] >= size);
    t->bytes -= size;
    h->held[BYTES] -= size;
    h->held[type_of(record)->counted] -= type_of(record)->counted != BYTES;
    if (h->held[BYTES] == 0)
        free(sorted_set_remove(&t->holdings, &account, compare_account));
}

uint64_t holdings_total(const struct metadata *m, enum limit_id id)
{
    const struct queue_tables *t = m->queues;
    const uint64_t totals[RESOURCES] = {t->bytes, t->queues.count, t->exchange_count, t->binding_count,
                                        t->groups.count};
    for (enum resource resource = 0; resource < RESOURCES; resource++)
        if (shared_limits[resource] == id)
            return totals[resource];
    return 0;
}

/* `vacated` is what another account is about to pass to this one. */
static struct holding_usage usage_of(const struct metadata *m, uint64_t account, enum resource resource,
                                     uint64_t vacated)
{
    const struct holding *h = sorted_set_find(&m->queues->holdings, &account, compare_account);
    const uint64_t held = h != NULL ? h->held[resource] : 0;
    const uint64_t others = holdings_total(m, shared_limits[resource]) - held - vacated;
    return (struct holding_usage){held,
                                  fair_share(metadata_limit(m, shared_limits[resource]), others, false)};
}

struct holding_usage holdings_usage(const struct metadata *m, uint64_t account, enum limit_id id)
{
    for (enum resource resource = 0; resource < RESOURCES; resource++)
        if (shared_limits[resource] == id)
            return usage_of(m, account, resource, 0);
    return (struct holding_usage){0, UINT64_MAX};
}

static bool is_within_share(const struct metadata *m, const ProtobufCMessage *before,
                            const ProtobufCMessage *after)
{
    const uint64_t account = account_of(after), former_bytes = before != NULL ? definition_size(before) : 0;
    const bool is_own = before != NULL && account_of(before) == account;
    const struct holding_usage bytes = usage_of(m, account, BYTES, is_own ? 0 : former_bytes);
    if (bytes.held - (is_own ? former_bytes : 0) + definition_size(after) > bytes.share)
        return false;
    if (is_own || type_of(after)->counted == BYTES)
        return true;
    const struct holding_usage count = usage_of(m, account, type_of(after)->counted, before != NULL);
    return count.held < count.share;
}

int holdings_admit(const struct metadata *m, const Flotilla__MetadataCommand *command,
                   const ProtobufCMessage *before, ProtobufCMessage *after, size_t allowance_bytes)
{
    if (command->has_share && (before == NULL || definition_size(after) > definition_size(before))) {
        if (command->requester != 0)
            *account_field(after) = command->requester;
        if (*account_field(after) != 0 && !is_within_share(m, before, after))
            return ERR_TOO_LARGE;
    }
    const uint64_t limit = metadata_limit(m, LIMIT_STORED_DEFINITION_BYTES) + allowance_bytes;
    return m->queues->bytes + definition_size(after) <= limit ? 0 : ERR_TOO_LARGE;
}
