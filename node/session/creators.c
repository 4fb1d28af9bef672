/* Remembers which user has created which entries; see creators.h. */
#include "node/session/creators.h"
#include "node/cluster/cluster.h"
#include "node/config/config.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/session/pools.h"
#include "node/session/sessions.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    PENDING_MS = 5000, /* An entry that is not in its table counts this long, while it may be committed. */
    SWEEP_INTERVAL_MS = 1000, /* Limits the work that rejected requests cause. */
    SWEEP_MIN_ENTRIES = 64,
    SCALE = 1 << 30, /* The capacity of every table, in the unit of `cost`. */
};

struct created {
    UT_hash_handle hh;
    uint64_t cost, admitted_ms;
    char key[];
};

/* One user's entries in one table. Deletions are not reported, so a sweep finds them. */
struct creator {
    UT_hash_handle hh;
    enum creation_kind kind;
    struct created *entries;
    uint64_t held, swept_ms;
    uint64_t inherited; /* What the user owned beyond `entries` at the last sweep. */
    size_t swept_count;
    size_t key_bytes; /* Of `entries`. A key can be long although its entry costs little. */
    char id[];
};

static void remove_entry(struct creator *c, struct created *e)
{
    c->held -= e->cost;
    c->key_bytes -= e->hh.keylen;
    HASH_DEL(c->entries, e);
    free(e);
}

static void sweep(struct creator *c, const char *user, const struct charged_creation *creation,
                  uint64_t now_ms)
{
    uint64_t stored = 0;
    for (struct created *e = c->entries, *next; e != NULL; e = next) {
        next = e->hh.next;
        if (creation->exists(creation->context, e->key, e->hh.keylen))
            stored += e->cost;
        else if (now_ms - e->admitted_ms > PENDING_MS)
            remove_entry(c, e);
    }
    uint64_t owned =
        creation->owned != NULL ? (uint64_t)(creation->owned(creation->context, user) * SCALE) : 0;
    c->inherited = owned > stored ? owned - stored : 0;
    c->swept_ms = now_ms;
    c->swept_count = HASH_COUNT(c->entries);
}

/* Virtual hosts and topics come and go, and no further creation sweeps the entries of one that is gone. */
static void evict_unused(struct sessions *s, const struct charged_creation *creation)
{
    struct creator *c, *next;
    HASH_ITER (hh, s->creators, c, next) {
        if (c->kind != creation->kind)
            continue;
        while (c->entries != NULL && env_now_ms(s->env) - c->entries->admitted_ms > PENDING_MS &&
               !creation->exists(creation->context, c->entries->key, c->entries->hh.keylen))
            remove_entry(c, c->entries);
        if (c->entries == NULL) {
            HASH_DEL(s->creators, c);
            free(c);
        }
    }
}

static struct creator *creator_of(const struct session *session, const struct charged_creation *creation)
{
    char id[sizeof(session->account) + 40];
    size_t size = (size_t)snprintf(id, sizeof(id), "%d %" PRIu64 " %s", (int)creation->kind, creation->table,
                                   session->account);
    struct creator *c;
    HASH_FIND(hh, session->sessions->creators, id, size, c);
    if (c == NULL) {
        if (creation->kind == CREATES_ROUTING_COST || creation->kind == CREATES_TOPIC_QUEUE)
            evict_unused(session->sessions, creation);
        c = memory_zalloc(sizeof(*c) + size);
        c->kind = creation->kind;
        memcpy(c->id, id, size);
        HASH_ADD_KEYPTR(hh, session->sessions->creators, c->id, size, c);
    }
    return c;
}

/* A user who holds three quarters of the free space leaves a third of its holdings. */
static bool leaves_metadata_space(const struct sessions *s, const struct creator *c,
                                  const struct charged_creation *creation)
{
    if (creation->kind != CREATES_SCHEMA)
        return true;
    double table_bytes = (double)limit_value(s->env, LIMIT_REGISTRY_BYTES);
    double needed = creation->cost + ((double)(c->held + c->inherited) / SCALE + creation->cost) / 3;
    return cluster_metadata_has_room(s->cluster, (size_t)(needed * table_bytes));
}

static uint64_t memory_of(const struct creator *c, const struct charged_creation *creation)
{
    double fraction = (double)(c->held + c->inherited) / SCALE + creation->cost;
    return max_u64((uint64_t)(fraction * creation->memory_bytes), c->key_bytes + creation->key_size);
}

static bool is_within_share(const struct sessions *s, const struct creator *c,
                            const struct charged_creation *creation)
{
    uint64_t used = (uint64_t)(creation->used * SCALE), own = c->held + c->inherited;
    /* These entries can be of any size, and are mostly part of `used` already. */
    if (creation->kind >= CREATES_ROUTING_COST)
        own += (uint64_t)(creation->cost * SCALE);
    return own < fair_share(SCALE, used > own ? used - own : 0, false) &&
           memory_of(c, creation) <= limit_value(s->env, LIMIT_USER_ENTRY_BYTES) &&
           leaves_metadata_space(s, c, creation);
}

bool creators_apply(const struct session *session)
{
    return strcmp(session_pool_user(session), FAIR_EVERYONE) != 0 &&
           !env_sabotaged(session->sessions->env, SABOTAGE_SHARE_IGNORED);
}

uint64_t creators_tag(const struct session *session)
{
    return creators_apply(session) ? user_tag(session->account) : 0;
}

const char *creators_requester(const struct session *session)
{
    return creators_apply(session) && !session_is_admin(session) ? session->account : NULL;
}

void creators_charge(const struct session *session, struct cluster_op *op)
{
    op->requester = creators_requester(session);
    op->is_unlimited = op->requester == NULL;
}

bool creators_admit(const struct session *session, const struct charged_creation *creation)
{
    if (!creators_apply(session) || creation->used >= 1 || session_is_admin(session))
        return true;
    struct creator *c = creator_of(session, creation);
    uint64_t now_ms = env_now_ms(session->sessions->env);
    struct created *e;
    HASH_FIND(hh, c->entries, creation->key, creation->key_size, e);
    uint64_t previous_cost = e != NULL ? e->cost : 0;
    if (e != NULL)
        remove_entry(c, e);
    bool is_doubtful =
        !is_within_share(session->sessions, c, creation) || (creation->owned != NULL && creation->used > 0.5);
    bool sweeps = c->swept_ms == 0 || HASH_COUNT(c->entries) > 2 * c->swept_count + SWEEP_MIN_ENTRIES ||
                  (is_doubtful && now_ms - c->swept_ms >= SWEEP_INTERVAL_MS);
    if (sweeps)
        sweep(c, session->account, creation, now_ms);
    /* An inherited entry that grows moves to `entries`, or it would count twice. */
    uint64_t adopted =
        sweeps || previous_cost == 0 ? min_u64(c->inherited, (uint64_t)(creation->owned_cost * SCALE)) : 0;
    c->inherited -= adopted;
    previous_cost = max_u64(previous_cost, adopted);
    bool is_admitted = is_within_share(session->sessions, c, creation);
    struct env *env = session->sessions->env;
    bool has_memory = limit_admits(env, LIMIT_USER_ENTRY_BYTES, memory_of(c, creation));
    if (!has_memory && creation->message != NULL)
        *creation->message = limit_message(env, LIMIT_USER_ENTRY_BYTES);
    if (!is_admitted && !has_memory)
        limit_share_reached(env, LIMIT_USER_ENTRY_BYTES, session->account);
    else if (!is_admitted && !leaves_metadata_space(session->sessions, c, creation))
        limit_share_reached(env, LIMIT_METADATA_BYTES, session->account);
    else if (!is_admitted &&
             fair_holding_is_large(c->held + c->inherited + (uint64_t)(creation->cost * SCALE), SCALE))
        limit_share_reached(env, creation->limit, session->account);
    else if (!is_admitted)
        limit_reached(env, creation->limit);
    if (!is_admitted && previous_cost == 0)
        return false;
    e = memory_zalloc(sizeof(*e) + creation->key_size);
    e->cost = is_admitted ? (uint64_t)(creation->cost * SCALE) : previous_cost;
    e->admitted_ms = now_ms;
    memcpy(e->key, creation->key, creation->key_size);
    HASH_ADD_KEYPTR(hh, c->entries, e->key, creation->key_size, e);
    c->held += e->cost;
    c->key_bytes += creation->key_size;
    return is_admitted;
}

void creators_close(struct sessions *s)
{
    while (s->creators != NULL) {
        struct creator *c = s->creators;
        while (c->entries != NULL)
            remove_entry(c, c->entries);
        HASH_DEL(s->creators, c);
        free(c);
    }
}
