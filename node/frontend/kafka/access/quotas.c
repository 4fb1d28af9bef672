/* Handles DescribeClientQuotas and AlterClientQuotas (KIP-546) for the byte rates of users and client ids. */
#include "node/frontend/kafka/access/handlers.h"
#include "node/frontend/kafka/admin/admin_call.h"
#include "node/service/access/access_admin.h"

enum { PART_USER, PART_CLIENT_ID, PARTS };
enum { MATCH_NAME, MATCH_DEFAULT, MATCH_ANY };

#define RATE_MAX 0x1p63

static const char *const part_names[PARTS] = {"user", "client-id"};
static const char *const rate_names[QUOTA_KINDS] = {"producer_byte_rate", "consumer_byte_rate"};

/* Returns the index of `name` in `names`, or -1. */
static int find_name(struct kafka_string name, const char *const *names, int count)
{
    for (int i = 0; i < count; i++)
        if (kafka_string_is(name, names[i]))
            return i;
    return -1;
}

/* ---- DescribeClientQuotas ---- */

struct description {
    struct request *request;
    const struct kafka_describe_client_quotas_request_component *filters[PARTS]; /* NULL if there is none. */
    bool strict;          /* If true, a part that has no filter must be unused. */
    bool selects_nothing; /* True for a filter on IP addresses, for which Flotilla has no quotas. */
    struct kafka_describe_client_quotas_response response;
    size_t count;
};

/* Returns why the filter is invalid, or NULL. */
static const char *read_filter(struct description *d, const struct kafka_describe_client_quotas_request *m)
{
    d->strict = m->strict;
    for (int32_t i = 0; i < m->components.count; i++) {
        const struct kafka_describe_client_quotas_request_component *c = &m->components.items[i];
        int part = find_name(c->entity_type, part_names, PARTS);
        if (c->match_type < MATCH_NAME || c->match_type > MATCH_ANY ||
            (c->match_type == MATCH_NAME && kafka_string_is_null(c->match)))
            return "a filter has an unknown match type, or lacks its name";
        if (kafka_string_is(c->entity_type, "ip"))
            d->selects_nothing = true;
        else if (part < 0 || d->filters[part] != NULL)
            return "a filter may name each of the entity types user and client-id once";
        else
            d->filters[part] = c;
    }
    return NULL;
}

static bool part_matches(const struct description *d, int part, enum quota_scope scope, const char *name)
{
    const struct kafka_describe_client_quotas_request_component *filter = d->filters[part];
    if (filter == NULL)
        return !d->strict || scope == QUOTA_UNUSED;
    if (filter->match_type == MATCH_NAME)
        return scope == QUOTA_NAMED && kafka_string_is(filter->match, name);
    return filter->match_type == MATCH_DEFAULT ? scope == QUOTA_DEFAULT : scope != QUOTA_UNUSED;
}

/* Kafka has no storage quotas. */
static bool matches(const struct description *d, const struct quota_meta *quota)
{
    const struct quota_entity *e = &quota->entity;
    bool has_rate = quota->bytes_per_s[QUOTA_PRODUCE] != 0 || quota->bytes_per_s[QUOTA_FETCH] != 0;
    return has_rate && !d->selects_nothing && part_matches(d, PART_USER, e->user_scope, e->user) &&
           part_matches(d, PART_CLIENT_ID, e->client_id_scope, e->client_id);
}

static void count_quota(void *data, const struct quota_meta *quota)
{
    struct description *d = data;
    d->count += matches(d, quota);
}

static void add_part(struct arena *arena, struct kafka_describe_client_quotas_response_entry *entry, int part,
                     enum quota_scope scope, const char *name)
{
    if (scope != QUOTA_UNUSED)
        entry->entity.items[entry->entity.count++] = (struct kafka_quota_entity_part){
            kafka_string_of(part_names[part]),
            kafka_string_of(scope == QUOTA_NAMED ? arena_strndup(arena, name, strlen(name)) : NULL)};
}

static void describe_quota(void *data, const struct quota_meta *quota)
{
    struct description *d = data;
    struct arena *arena = &d->request->arena;
    if (!matches(d, quota))
        return;
    struct kafka_describe_client_quotas_response_entry *entry =
        &d->response.entries.items[d->response.entries.count++];
    entry->entity.items = KAFKA_NEW(arena, quota_entity_part, PARTS);
    entry->values.items = KAFKA_NEW(arena, describe_client_quotas_response_value, QUOTA_KINDS);
    if (arena->ran_out)
        return;
    add_part(arena, entry, PART_USER, quota->entity.user_scope, quota->entity.user);
    add_part(arena, entry, PART_CLIENT_ID, quota->entity.client_id_scope, quota->entity.client_id);
    for (int kind = 0; kind < QUOTA_KINDS; kind++)
        if (quota->bytes_per_s[kind] != 0)
            entry->values.items[entry->values.count++] = (struct kafka_describe_client_quotas_response_value){
                kafka_string_of(rate_names[kind]), (double)quota->bytes_per_s[kind]};
}

static int describe(struct description *d)
{
    struct request *r = d->request;
    int rv = admin_describe_quotas(request_session(r), NULL, count_quota, d);
    if (rv != 0 || (rv = request_check_output(r)) != 0)
        return rv;
    d->response.entries.items = KAFKA_NEW(&r->arena, describe_client_quotas_response_entry, d->count);
    if (d->response.entries.items != NULL)
        admin_describe_quotas(request_session(r), NULL, describe_quota, d);
    return r->arena.ran_out ? ERR_TOO_LARGE : 0;
}

void kafka_describe_client_quotas(struct request *r)
{
    struct description d = {.request = r, .response = kafka_describe_client_quotas_response_default};
    const char *problem = read_filter(&d, r->message);
    int rv = problem == NULL ? describe(&d) : ERR_INVALID_ARGUMENT;
    if (rv != 0)
        d.response.entries.count = KAFKA_NULL;
    d.response.error_code = admin_error_from(rv);
    d.response.error_message = kafka_string_of(problem == NULL && rv != 0 ? error_text(rv) : problem);
    kafka_respond(r, &d.response);
}

/* ---- AlterClientQuotas ---- */

struct alteration {
    struct quota_entity entity;
    struct quota_change change;
};

/* The next two functions return why the entry is invalid, or NULL. */

static const char *read_entity(struct request *r, const struct kafka_alter_client_quotas_request_entry *m,
                               struct quota_entity *entity)
{
    for (int32_t i = 0; i < m->entity.count; i++) {
        const struct kafka_quota_entity_part *p = &m->entity.items[i];
        int part = find_name(p->entity_type, part_names, PARTS);
        enum quota_scope *scope = part == PART_USER ? &entity->user_scope : &entity->client_id_scope;
        const char **name = part == PART_USER ? &entity->user : &entity->client_id;
        if (part < 0 || *scope != QUOTA_UNUSED)
            return "a quota applies to one user, one client-id, or one of each";
        *scope = kafka_string_is_null(p->entity_name) ? QUOTA_DEFAULT : QUOTA_NAMED;
        if (*scope == QUOTA_NAMED && (*name = kafka_request_text(r, p->entity_name)) == NULL)
            return "a name contains a zero byte";
    }
    return NULL;
}

static const char *read_change(const struct kafka_alter_client_quotas_request_entry *m,
                               struct quota_change *change)
{
    for (int32_t i = 0; i < m->ops.count; i++) {
        const struct kafka_alter_client_quotas_request_op *op = &m->ops.items[i];
        int kind = find_name(op->key, rate_names, QUOTA_KINDS);
        /* Tools that reconcile quotas remove every kind that they do not set. */
        if (kind < 0 && op->remove)
            continue;
        if (kind < 0)
            return "Flotilla supports only the quotas producer_byte_rate and consumer_byte_rate";
        if (change->changes[kind])
            return "the request changes this quota more than once";
        /* The comparisons are false for NaN. */
        if (!op->remove && !(op->value >= 1 && op->value <= RATE_MAX))
            return "a byte rate must be between 1 and 2^63";
        change->changes[kind] = true;
        change->bytes_per_s[kind] = op->remove ? 0 : (uint64_t)op->value;
    }
    return NULL;
}

static void begin(struct admin_item *item, size_t index)
{
    struct request *r = item->call->request;
    const struct kafka_alter_client_quotas_request *m = r->message;
    struct alteration *a = (struct alteration *)item->call->context + index;
    const char *problem = read_entity(r, &m->entries.items[index], &a->entity);
    if (problem != NULL || (problem = read_change(&m->entries.items[index], &a->change)) != NULL) {
        admin_reject(item, KAFKA_ERR_INVALID_REQUEST, problem);
        return;
    }
    item->req.timeout_ms = admin_time_left_ms(item->call, 0);
    item->req.validate_only = m->validate_only;
    admin_alter_quota(&item->call->session, &item->req, &a->entity, &a->change, admin_item_done);
}

static void respond(struct admin_call *call)
{
    struct request *r = call->request;
    const struct kafka_alter_client_quotas_request *m = r->message;
    struct kafka_alter_client_quotas_response_entry *entries =
        KAFKA_NEW(&r->arena, alter_client_quotas_response_entry, call->count);
    if (entries == NULL) {
        kafka_reject_too_large(r);
        return;
    }
    for (size_t i = 0; i < call->count; i++) {
        entries[i].error_code = call->items[i].error;
        entries[i].error_message = kafka_string_of(call->items[i].message);
        entries[i].entity.items = m->entries.items[i].entity.items;
        entries[i].entity.count = m->entries.items[i].entity.count;
    }
    kafka_respond(r,
                  &(struct kafka_alter_client_quotas_response){.entries = {entries, (int32_t)call->count}});
}

void kafka_alter_client_quotas(struct request *r)
{
    const struct kafka_alter_client_quotas_request *m = r->message;
    struct admin_call *call = admin_call_create(r, (size_t)m->entries.count);
    if (call == NULL)
        return;
    call->context = request_array(r, call->count, sizeof(struct alteration));
    if (call->context == NULL)
        kafka_reject_too_large(r);
    else
        admin_call_run(call, begin, respond);
}
