/* Converts a classic group into a group of the engine, and back; see engine_classic.h. */
#include "node/coordinator/native/engine_internal.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "proto/kafka/consumer_protocol.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Owns the memory of the members that a draft has taken from a classic group. */
struct conversion {
    Flotilla__ClassicValue *group;
    size_t count;
    struct converted_member {
        Flotilla__MemberValue *value;
        struct member_assignment share; /* Only `assigned` is set. */
    } members[];
};

void conversion_free(struct conversion *c)
{
    if (c == NULL)
        return;
    for (size_t i = 0; i < c->count; i++) {
        if (c->members[i].value != NULL)
            flotilla__member_value__free_unpacked(c->members[i].value, NULL);
        member_assignment_close(&c->members[i].share);
    }
    flotilla__classic_value__free_unpacked(c->group, NULL);
    free(c);
}

static void add_record(const struct draft *d, Flotilla__GroupRecord kind, const ProtobufCMessage *value,
                       struct group_records *records)
{
    Flotilla__GroupKey key = FLOTILLA__GROUP_KEY__INIT;
    key.group = d->group->name;
    key.record = kind;
    group_records_add(records, &key, value);
}

/* ---- from a classic group ---- */

/* Returns true for the assignors of Kafka's clients, whose user data only repeats the previous assignment. */
static bool is_standard_assignor(const char *name)
{
    return strcmp(name, "range") == 0 || strcmp(name, "roundrobin") == 0 || strcmp(name, "sticky") == 0 ||
           strcmp(name, "cooperative-sticky") == 0;
}

static bool needs_own_assignor(const Flotilla__ClassicValue *group, const Flotilla__ClassicMember *m)
{
    /* Between two generations there is no assignment, and only the subscription shows the assignor's needs.
     */
    return !is_standard_assignor(group->protocol) &&
           (m->assignment.len > 0
                ? consumer_assignment_has_user_data(m->assignment.data, m->assignment.len)
                : consumer_subscription_has_user_data(m->subscription.data, m->subscription.len));
}

static Flotilla__MemberValue *value_of(const Flotilla__ClassicValue *group, const Flotilla__ClassicMember *m)
{
    const struct classic_protocol protocol = {group->protocol, {m->subscription.data, m->subscription.len}};
    const struct classic_join join = {.instance_id = m->instance_id,
                                      .client_id = m->client_id,
                                      .client_host = m->client_host,
                                      .protocols = &protocol,
                                      .protocol_count = 1,
                                      .session_timeout_ms = (int32_t)m->session_timeout_ms,
                                      .rebalance_timeout_ms = (int32_t)m->rebalance_timeout_ms};
    Flotilla__MemberValue *value = classic_member_value(&join);
    if (value != NULL) {
        value->joined_epoch = value->classic->generation =
            m->generation != 0 ? m->generation : group->generation;
        value->classic->is_converted = true;
    }
    return value;
}

/* Decodes the members and their assignments. Returns the reason why the group cannot convert, or NULL. */
static const char *decode_members(const struct draft *d, struct conversion *c, size_t *bytes)
{
    if (c->group->protocol_type[0] != '\0' && strcmp(c->group->protocol_type, CONSUMER_PROTOCOL_TYPE) != 0)
        return "the classic group cannot convert, because its members are not consumers; use another group "
               "id";
    for (size_t i = 0; i < c->count; i++) {
        const Flotilla__ClassicMember *m = c->group->members[i];
        struct converted_member *to = &c->members[i];
        if (needs_own_assignor(c->group, m))
            return "the classic group cannot convert while it runs, because its custom assignor has user "
                   "data; "
                   "change to a standard assignor, or stop its members first";
        to->value = value_of(c->group, m);
        if (to->value == NULL ||
            !classic_add_assigned(d->topics, m->assignment.data, m->assignment.len, &to->share.assigned))
            return "the classic group cannot convert while it runs, because a subscription or an assignment "
                   "is "
                   "malformed or too large; stop its members first";
        to->value->sequence = i + 1;
        *bytes += member_value_bytes(to->value);
    }
    const struct engine *e = d->group->engine;
    bool fits = limit_admits_up_to(e->settings.env, LIMIT_MEMBER_BYTES, e->settings.table_bytes_max,
                                   e->table->bytes + e->in_flight_bytes + *bytes);
    return fits ? NULL : limit_message(e->settings.env, LIMIT_MEMBER_BYTES);
}

/* Gives the member those of `claimed` that have no owner yet. */
static void claim(struct draft_member *m, const struct partition_set *claimed, struct partition_set *taken)
{
    struct partition_set free_ones = {0};
    partition_set_minus(claimed, taken, &free_ones);
    partition_set_add(&m->share.assigned, &free_ones);
    partition_set_add(taken, &free_ones);
    partition_set_close(&free_ones);
}

/* A member owns its last assignment. A cooperative one may also still hold the partitions that it reported
 * when it joined, which the group's leader has then given to nobody. */
static void assign_owners(struct draft *d)
{
    struct conversion *c = d->conversion;
    struct partition_set taken = {0};
    for (size_t i = 0; i < c->count; i++)
        claim(&d->members[i], &c->members[i].share.assigned, &taken);
    for (size_t i = 0; i < c->count; i++) {
        const ProtobufCBinaryData subscription = c->group->members[i]->subscription;
        struct draft_member *m = &d->members[i];
        struct partition_set owned = {0};
        (void)classic_add_owned(d->topics, subscription.data, subscription.len, &owned);
        claim(m, &owned, &taken);
        partition_set_close(&owned);
        partition_set_copy(&m->share.target, &m->share.assigned);
        partition_set_add(&c->members[i].share.assigned, &m->share.assigned);
    }
    partition_set_close(&taken);
}

static bool has_polling_join(const struct engine_group *g)
{
    LIST_FOR_EACH (node, &g->events) {
        const struct event *event = LIST_ITEM(node, struct event, node);
        if (event->kind == EVENT_JOIN && event->poll != NULL)
            return true;
    }
    return false;
}

void draft_import_classic(struct draft *d)
{
    const struct engine *e = d->group->engine;
    if (d->count > 0 || e->effects.copy_classic == NULL || !has_polling_join(d->group))
        return;
    Flotilla__ClassicValue *group = e->effects.copy_classic(e->data, d->group->name);
    if (group == NULL)
        return;
    struct conversion *c = memory_zalloc(sizeof(*c) + group->n_members * sizeof(c->members[0]));
    size_t bytes = 0;
    c->group = group;
    c->count = group->n_members;
    d->obstacle = decode_members(d, c, &bytes);
    if (d->obstacle != NULL) {
        conversion_free(c);
        return;
    }
    d->conversion = c;
    d->added_bytes += bytes;
    d->creator = group->creator;
    if (d->epoch <= group->generation)
        d->epoch = (int64_t)group->generation + 1;
    for (size_t i = 0; i < c->count; i++) {
        struct draft_member *m = draft_add(d, group->members[i]->member_id, c->members[i].value);
        m->described = true;
        m->converted = &c->members[i].share;
    }
    if (!SABOTAGED(e->settings.drops_owners))
        assign_owners(d);
}

/* ---- to a classic group ---- */

const char *draft_common_protocol(const struct draft *d, const Flotilla__MemberValue *value,
                                  const struct draft_member *except)
{
    for (size_t k = 0; k < value->classic->n_protocols; k++) {
        const char *protocol = value->classic->protocols[k];
        bool is_common = true;
        for (const struct draft_member *m = d->members; m != NULL && m < d->members + d->count && is_common;
             m++)
            is_common = m == except || m->value->classic == NULL || classic_supports(m->value, protocol);
        if (is_common)
            return protocol;
    }
    return NULL;
}

struct exported_member {
    Flotilla__ClassicMember message;
    struct bytes subscription, assignment;
    char host[64];
};

static void export_member(const struct engine *e, const struct draft_member *m, struct exported_member *out)
{
    const Flotilla__MemberValue *value = m->value;
    Flotilla__ClassicMember *to = &out->message;
    struct partition_set owned = {0};
    bytes_init(&out->subscription);
    bytes_init(&out->assignment);
    consumer_subscription_write(&out->subscription, (const char *const *)value->topics, value->n_topics);
    partition_set_copy(&owned, &m->share.assigned);
    partition_set_add(&owned, &m->share.revoking);
    (void)classic_write_assignment(e, &owned, &out->assignment);
    partition_set_close(&owned);
    snprintf(out->host, sizeof(out->host), "/%s", value->host);
    flotilla__classic_member__init(to);
    to->member_id = (char *)(uintptr_t)m->id;
    to->instance_id = value->instance_id;
    to->client_id = value->client_id;
    to->client_host = out->host;
    to->session_timeout_ms = value->session_timeout_ms;
    to->rebalance_timeout_ms = value->revocation_timeout_ms;
    to->subscription = (ProtobufCBinaryData){out->subscription.size, out->subscription.data};
    to->assignment = (ProtobufCBinaryData){out->assignment.size, out->assignment.data};
    to->generation = (int32_t)value->classic->generation;
}

/* Writes the records that replace the group with a classic one. Returns false if that has no capacity; the
 * engine then keeps serving the members, and the group's next transition tries again. */
static bool export_group(const struct draft *d, struct group_records *records)
{
    const struct engine *e = d->group->engine;
    const char *protocol = draft_common_protocol(d, d->members[0].value, NULL);
    if (protocol == NULL)
        return false;
    struct exported_member *members = memory_alloc(d->count * sizeof(*members));
    Flotilla__ClassicValue value = FLOTILLA__CLASSIC_VALUE__INIT;
    value.protocol_type = (char *)(uintptr_t)CONSUMER_PROTOCOL_TYPE;
    value.protocol = (char *)(uintptr_t)protocol;
    value.generation = (int32_t)d->epoch;
    value.creator = d->creator;
    value.members = memory_alloc(d->count * sizeof(value.members[0]));
    value.n_members = d->count;
    for (size_t i = 0; i < d->count; i++) {
        export_member(e, &d->members[i], &members[i]);
        value.members[i] = &members[i].message;
    }
    bool fits = e->effects.classic_fits(e->data, d->group->name, &value);
    if (fits) {
        add_record(d, FLOTILLA__GROUP_RECORD__GROUP_RECORD_GROUP, NULL, records);
        add_record(d, FLOTILLA__GROUP_RECORD__GROUP_RECORD_CLASSIC, &value.base, records);
    }
    for (size_t i = 0; i < d->count; i++) {
        bytes_close(&members[i].subscription);
        bytes_close(&members[i].assignment);
    }
    free(value.members);
    free(members);
    return fits;
}

/* ---- the decision ---- */

static bool has_only_classic_members(const struct draft *d)
{
    for (size_t i = 0; i < d->count; i++)
        if (d->members[i].value->classic == NULL)
            return false;
    return true;
}

bool draft_convert(struct draft *d, struct engine_transition *transition)
{
    if (d->conversion != NULL) {
        /* If every join was rejected, the classic group continues undisturbed. */
        transition->converts = !has_only_classic_members(d);
        if (transition->converts)
            add_record(d, FLOTILLA__GROUP_RECORD__GROUP_RECORD_CLASSIC, NULL, &transition->records);
        return transition->converts;
    }
    transition->converts =
        d->count > 0 && has_only_classic_members(d) && export_group(d, &transition->records);
    return !transition->converts;
}
