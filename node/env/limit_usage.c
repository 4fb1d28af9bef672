/* Keeps the values and the usage of the limits; see limit_usage.h. */
#include "node/env/limit_usage.h"
#include "node/base/id_map.h"
#include "node/env/env_ops.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PEAK_PERIOD_MS = 10000, USER_NAMED_MS = 50000, LASTING_DELAY_MS = 30000, DELAY_GAP_MS = 2000 };

struct user_at_share {
    char *name; /* NULL in an unused slot. */
    uint64_t since_ms, last_ms, serious_until_ms;
};

struct limit_usage {
    uint64_t value, override; /* UINT64_MAX if not set. */
    uint64_t hits;
    limit_reader *read;
    const void *data;
    bool has_reports;
    struct id_map owners;      /* Maps an owner's address to its usage, unless that is 0. */
    uint64_t period, peaks[2]; /* The peaks of this period and of the one before. */
    char *message;
    struct user_at_share *users; /* NULL, or LIMIT_NAMED_USERS slots. */
    struct id_map pools;
};

static uint64_t or_unlimited(uint64_t value)
{
    return value != 0 ? value : UINT64_MAX;
}

void limit_usage_init(struct env *env)
{
    env->last_limit_hit = 0;
    env->has_shares = false;
    env->account_of = NULL;
    env->limits = memory_alloc(LIMIT_IDS * sizeof(*env->limits));
    for (unsigned id = 0; id < LIMIT_IDS; id++)
        env->limits[id] = (struct limit_usage){.value = limit_value(NULL, id), .override = UINT64_MAX};
}

void limit_usage_close(struct env *env)
{
    for (unsigned id = 0; id < LIMIT_IDS; id++) {
        id_map_close(&env->limits[id].owners);
        free(env->limits[id].message);
        id_map_close(&env->limits[id].pools);
        for (unsigned i = 0; env->limits[id].users != NULL && i < LIMIT_NAMED_USERS; i++)
            free(env->limits[id].users[i].name);
        free(env->limits[id].users);
    }
    free(env->limits);
}

uint64_t limit_value(const struct env *env, enum limit_id id)
{
    if (env == NULL)
        return or_unlimited(limit_spec(id)->value);
    return min_u64(env->limits[id].value, env->limits[id].override);
}

uint64_t limit_configure(struct env *env, enum limit_id id, uint64_t value)
{
    if (env == NULL)
        return value;
    env->limits[id].value = value;
    return limit_value(env, id);
}

void limit_override(struct env *env, enum limit_id id, uint64_t value)
{
    env->limits[id].override = or_unlimited(value);
}

/* Adds `used` to the current period, and returns the peak of both periods. */
static uint64_t update_peak(struct env *env, struct limit_usage *u, uint64_t used)
{
    uint64_t period = env_now_ms(env) / PEAK_PERIOD_MS;
    if (period != u->period) {
        u->peaks[1] = period == u->period + 1 ? u->peaks[0] : 0;
        u->peaks[0] = 0;
        u->period = period;
    }
    u->peaks[0] = max_u64(u->peaks[0], used);
    return max_u64(u->peaks[0], u->peaks[1]);
}

bool limit_admits(struct env *env, enum limit_id id, uint64_t wanted)
{
    if (wanted > limit_value(env, id)) {
        limit_reached(env, id);
        return false;
    }
    if (env != NULL)
        update_peak(env, &env->limits[id], wanted);
    return true;
}

bool limit_admits_up_to(struct env *env, enum limit_id id, uint64_t value, uint64_t wanted)
{
    value = limit_configure(env, id, or_unlimited(value));
    return env != NULL ? limit_admits(env, id, wanted) : wanted <= value;
}

void limit_reached(struct env *env, enum limit_id id)
{
    if (env == NULL)
        return;
    env->limits[id].hits++;
    env->last_limit_hit = id;
    update_peak(env, &env->limits[id], limit_value(env, id));
}

void limit_report(struct env *env, enum limit_id id, const void *owner, uint64_t used)
{
    if (env == NULL)
        return;
    env->limits[id].has_reports = true;
    id_map_set(&env->limits[id].owners, (uintptr_t)owner, (void *)(uintptr_t)used);
}

void limit_watch(struct env *env, enum limit_id id, limit_reader *read, const void *data)
{
    env->limits[id].read = read;
    env->limits[id].data = data;
}

void limit_unwatch(struct env *env, const void *data)
{
    for (unsigned id = 0; id < LIMIT_IDS; id++)
        if (env->limits[id].data == data)
            env->limits[id].read = NULL;
}

void limit_format(const struct env *env, enum limit_id id, char *text, size_t size)
{
    const struct limit_spec *spec = limit_spec(id);
    snprintf(text, size, "the limit %s is reached (%" PRIu64 " %s per %s); %s", spec->name,
             limit_value(env, id), spec->unit, spec->scope, spec->remedy);
}

int limit_error(const struct env *env, enum limit_id id, int code, struct error *error)
{
    (void)error_set_code(error, code);
    if (error != NULL)
        limit_format(env, id, error->message, sizeof error->message);
    return code;
}

const char *limit_message(struct env *env, enum limit_id id)
{
    if (env == NULL)
        return limit_spec(id)->remedy;
    struct limit_usage *u = &env->limits[id];
    if (u->message == NULL)
        u->message = memory_alloc(LIMIT_MESSAGE_SIZE);
    limit_format(env, id, u->message, LIMIT_MESSAGE_SIZE);
    return u->message;
}

const char *limit_last_message(struct env *env)
{
    return limit_message(env, env->last_limit_hit);
}

uint64_t limit_used(struct env *env, enum limit_id id)
{
    struct limit_usage *u = &env->limits[id];
    if (u->read != NULL)
        return u->read(u->data, id);
    if (!u->has_reports)
        return update_peak(env, u, 0);
    uint64_t most = 0;
    size_t cursor = 0;
    for (void *used; (used = id_map_next(&u->owners, &cursor)) != NULL;)
        most = max_u64(most, (uintptr_t)used);
    return most;
}

const uint64_t *limit_hits(const struct env *env, enum limit_id id)
{
    return &env->limits[id].hits;
}

/* ---- the users' shares ---- */

void limit_enable_shares(struct env *env, bool has_shares)
{
    env->has_shares = has_shares;
}

bool limit_has_shares(const struct env *env)
{
    return env != NULL && env->has_shares;
}

void limit_set_accounts(struct env *env, const char *(*account_of)(const void *data, const char *user),
                        const void *data)
{
    env->account_of = account_of;
    env->accounts = data;
}

const char *limit_account_of(const struct env *env, const char *user)
{
    return env->account_of != NULL ? env->account_of(env->accounts, user) : user;
}

/* A new user replaces the one that was recorded longest ago. */
static struct user_at_share *slot_of(struct limit_usage *u, const char *user)
{
    if (u->users == NULL)
        u->users = memory_zalloc(LIMIT_NAMED_USERS * sizeof(*u->users));
    struct user_at_share *oldest = u->users;
    for (struct user_at_share *slot = u->users; slot < u->users + LIMIT_NAMED_USERS; slot++) {
        if (slot->name != NULL && strcmp(slot->name, user) == 0)
            return slot;
        if (slot->last_ms < oldest->last_ms)
            oldest = slot;
    }
    free(oldest->name);
    *oldest = (struct user_at_share){.name = memory_strdup(user)};
    return oldest;
}

static void record_user(struct env *env, enum limit_id id, const char *user, uint64_t serious_after_ms)
{
    if (!limit_has_shares(env) || user == NULL)
        return;
    struct user_at_share *slot = slot_of(&env->limits[id], user);
    uint64_t now_ms = env_now_ms(env);
    if (now_ms - slot->last_ms > DELAY_GAP_MS)
        slot->since_ms = now_ms;
    slot->last_ms = now_ms;
    if (now_ms - slot->since_ms >= serious_after_ms)
        slot->serious_until_ms = now_ms + USER_NAMED_MS;
}

void limit_share_reached(struct env *env, enum limit_id id, const char *user)
{
    record_user(env, id, user, 0);
}

void limit_share_delayed(struct env *env, enum limit_id id, const char *user)
{
    record_user(env, id, user, LASTING_DELAY_MS);
}

unsigned limit_users_at_share(struct env *env, enum limit_id id, bool only_serious,
                              const char *users[LIMIT_NAMED_USERS])
{
    unsigned count = 0;
    for (unsigned i = 0; env->limits[id].users != NULL && i < LIMIT_NAMED_USERS; i++) {
        const struct user_at_share *slot = &env->limits[id].users[i];
        uint64_t until_ms = only_serious ? slot->serious_until_ms : slot->last_ms + USER_NAMED_MS;
        if (slot->name != NULL && env_now_ms(env) < until_ms)
            users[count++] = slot->name;
    }
    return count;
}

struct id_map *limit_pools(struct env *env, enum limit_id id)
{
    return &env->limits[id].pools;
}
