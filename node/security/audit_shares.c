/* The sources of audit events, and the rule for their shares; see audit_shares.h. */
#include "node/security/audit_shares.h"
#include "node/base/assert.h"
#include "node/env/limit_usage.h"
#include "node/security/names.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    /* A source holds little up to this part of the limit, and at least up to these bytes. */
    LIGHT_DIVISOR = 256,
    LIGHT_MIN_BYTES = 2048,
    GUARANTEE_DIVISOR = 4,

    OPERATION_MAX = 63,
    CLIENT_MAX = 511, /* More than the name of any user or account. */
    KEY_FLAGS = 3,
    KEY_SIZE = KEY_FLAGS + OPERATION_MAX + 1 + CLIENT_MAX + 1,
};

void audit_shares_init(struct audit_shares *s, struct env *env, unsigned limit, uint64_t window_ms)
{
    *s = (struct audit_shares){.env = env, .limit = limit, .window_ms = window_ms};
}

void audit_shares_clear(struct audit_shares *s)
{
    env_timer_stop(s->env, &s->window);
    while (s->sources != NULL) {
        audit_shares_release(s, s->sources, s->sources->used);
        audit_shares_remove(s, s->sources);
    }
}

/* ---- sources ---- */

static void on_window_ended(struct env_timer *timer)
{
    audit_shares_clear(container_of(timer, struct audit_shares, window));
}

/* Writes the flags, the operation and the client, each text with its terminator. Returns the size. */
static size_t write_key(const struct audit_origin *o, char key[KEY_SIZE])
{
    key[0] = (char)o->is_user;
    key[1] = (char)o->kind;
    key[2] = (char)(o->operation != NULL ? 1 + o->allowed : 0);
    char *client = key + KEY_FLAGS +
                   sprintf(key + KEY_FLAGS, "%.*s", OPERATION_MAX, o->operation ? o->operation : "") + 1;
    return (size_t)(client + sprintf(client, "%.*s", CLIENT_MAX, o->client) + 1 - key);
}

static const char *user_of(const struct audit_origin *o)
{
    return o->is_user ? o->client : ANONYMOUS_USER;
}

/* Returns NULL if the source is new and its account has its share of the table. */
static struct audit_source *find_or_add(struct audit_shares *s, const struct audit_origin *origin)
{
    char key[KEY_SIZE];
    size_t size = write_key(origin, key);
    struct audit_source *source;
    HASH_FIND(hh, s->sources, key, size, source);
    if (source != NULL)
        return source;

    struct fair_hold row = {0};
    fair_table_open(&row, s->env, LIMIT_AUDIT_SOURCES, s, user_of(origin));
    if (origin->operation != NULL && fair_table_room(&row) == 0) {
        fair_hold_close(&row);
        limit_reached(s->env, LIMIT_AUDIT_SOURCES);
        return NULL;
    }
    fair_hold_set(&row, 1);
    source = memory_zalloc(sizeof(*source) + size);
    const char *operation = (const char *)memcpy(source->key, key, size) + KEY_FLAGS;
    source->origin = *origin;
    source->origin.operation = origin->operation != NULL ? operation : NULL;
    source->origin.client = operation + strlen(operation) + 1;
    source->row = row;
    list_init(&source->node);
    fair_table_open(&source->bytes, s->env, s->limit, s, user_of(origin));
    HASH_ADD_KEYPTR(hh, s->sources, source->key, size, source);
    limit_report(s->env, LIMIT_AUDIT_SOURCES, s, HASH_COUNT(s->sources));
    if (s->window_ms != 0 && !env_timer_running(&s->window))
        env_timer_start(s->env, &s->window, s->window_ms * NS_PER_MS, on_window_ended);
    return source;
}

struct audit_source *audit_shares_find(struct audit_shares *s, const struct audit_origin *origin)
{
    struct audit_source *source = find_or_add(s, origin);
    if (source != NULL)
        return source;
    const struct audit_origin rest = {.client = limit_account_of(s->env, user_of(origin)), .is_user = true};
    return find_or_add(s, &rest);
}

void audit_shares_remove(struct audit_shares *s, struct audit_source *source)
{
    ASSERT(source->used == 0);
    list_remove(&source->node);
    fair_hold_close(&source->bytes);
    fair_hold_close(&source->row);
    HASH_DEL(s->sources, source);
    free(source);
    limit_report(s->env, LIMIT_AUDIT_SOURCES, s, HASH_COUNT(s->sources));
}

/* ---- bytes ---- */

static bool admits(const struct audit_shares *s, const struct audit_source *source, uint64_t size)
{
    const uint64_t capacity = limit_value(s->env, s->limit);
    if (source->bytes.account == NULL)
        return s->used + size <= capacity;
    /* Many busy accounts together can leave nearly nothing, so each may always hold an equal part of a
     * quarter, as in a pool that applies back-pressure. */
    const uint64_t held = fair_hold_user_total(&source->bytes);
    if (held + size <= capacity / GUARANTEE_DIVISOR / HASH_COUNT(s->sources))
        return true;
    bool is_light = source->used + size <= max_u64(capacity / LIGHT_DIVISOR, LIGHT_MIN_BYTES);
    return (is_light ? size : held + 2 * size) <= fair_hold_room(&source->bytes);
}

static void set_used(struct audit_shares *s, struct audit_source *source, uint64_t used)
{
    s->used += used - source->used;
    source->used = used;
    fair_hold_set(&source->bytes, used);
    limit_report(s->env, s->limit, s, s->used);
}

bool audit_shares_take(struct audit_shares *s, struct audit_source *source, uint64_t size)
{
    if (admits(s, source, size)) {
        set_used(s, source, source->used + size);
        return true;
    }
    /* The status names the account only if it loses events. */
    if (source->bytes.account != NULL && limit_spec(s->limit)->effect != AT_LIMIT_EVICTS)
        fair_hold_deny(&source->bytes);
    else
        limit_reached(s->env, s->limit);
    return false;
}

void audit_shares_release(struct audit_shares *s, struct audit_source *source, uint64_t size)
{
    set_used(s, source, source->used - size);
}
