/* The table of a node's shared pools; see pools.h. */
#include "node/session/pools.h"
#include "node/base/assert.h"
#include "node/config/core_budget.h"
#include "node/config/memory_budget.h"
#include "node/env/limit_usage.h"
#include "node/session/authorize.h"
#include "node/session/host_limits.h"
#include "node/session/sessions.h"
#include "proto/batch.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "schema/json_text.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    MIB = 1024 * 1024,
    LARGE_OUTPUT_BYTES = 128 * 1024,
    SMALL_PARSED_BYTES = 16 * 1024,
    OUTPUT_AWAITED_MS = 1000,
};

#define SHARE_PREFIX "the user's share of "

struct pools {
    struct fair_pool items[POOLS_MAX];
    bool drops_holds[POOLS_MAX];
    char share_messages[POOLS_MAX][sizeof(SHARE_PREFIX) + LIMIT_MESSAGE_SIZE];
    unsigned count;
    struct log_limit log;
    struct fair_pool *output;
    uint64_t output_awaited_until_ms;
};

static uint64_t read_memory(const void *sessions, enum limit_id id)
{
    (void)id;
    return fair_memory_used(((const struct sessions *)sessions)->env);
}

static const char *account_of(const void *sessions, const char *user)
{
    return sessions_account(sessions, user);
}

void pools_open(struct sessions *s)
{
    const struct node_config *c = s->config;
    const struct pool_spec table[POOL_KINDS] = {
        [POOL_CONNECTIONS] = {LIMIT_CONNECTIONS, .capacity = c->max_connections},
        [POOL_HTTP_REQUESTS] = {LIMIT_HTTP_REQUESTS, .capacity = POOL_UNLISTED_REQUESTS, .drops_holds = true},
        [POOL_HTTP_WAITS] = {LIMIT_HTTP_WAITS, .capacity = POOL_UNLISTED_REQUESTS, .drops_holds = true},
        /* The reserve holds the largest body of the HTTP API. */
        [POOL_HTTP_BODY_BYTES] = {LIMIT_HTTP_BODY_BYTES, .capacity = max_u64(c->requests_bytes / 2, 32 * MIB),
                                  .drops_holds = true},
        [POOL_HTTP_RESPONSE_BYTES] = {LIMIT_HTTP_RESPONSE_BYTES,
                                      .capacity = core_budget_part(c, 64 * MIB, 32 * MIB)},
        [POOL_PUBLISH_BYTES] = {LIMIT_PUBLISH_BYTES, .capacity = c->queue_publish_bytes},
        [POOL_CONSUMERS] = {.limit = LIMIT_CONSUMERS},
        [POOL_DELIVERY_BYTES] = {LIMIT_DELIVERY_BYTES, .capacity = c->queue_delivery_bytes},
        [POOL_UNSETTLED_BYTES] = {LIMIT_UNSETTLED_BYTES, .capacity = max_u64(c->memory_bytes / 16, 16 * MIB)},
        [POOL_QUERY_BYTES] = {LIMIT_QUERY_BYTES, .capacity = memory_budget_table_bytes(c)},
        [POOL_CLIENT_STATE_BYTES] = {LIMIT_CLIENT_STATE_BYTES, .capacity = c->subscriptions_bytes},
        [POOL_RECEIVES] = {.limit = LIMIT_RECEIVES},
        [POOL_SUBSCRIPTION_BYTES] = {LIMIT_SUBSCRIPTION_BYTES, .capacity = memory_budget_table_bytes(c)},
        [POOL_SHARE_SESSIONS] = {.limit = LIMIT_SHARE_SESSIONS},
        [POOL_SHARE_PARTITIONS] = {.limit = LIMIT_SHARE_PARTITIONS},
        [POOL_RELAYED_BYTES] = {.limit = LIMIT_RELAYED_BYTES},
        [POOL_PARTITION_QUERIES] = {.limit = LIMIT_PARTITION_QUERIES},
        [POOL_SCHEMA_BYTES] = {.limit = LIMIT_SCHEMA_BYTES},
        [POOL_TRACES] = {.limit = LIMIT_TRACES},
        [POOL_SHARE_MEMBER_BYTES] = {LIMIT_SHARE_MEMBER_BYTES, .capacity = memory_budget_table_bytes(c)},
        [POOL_SETTLEMENT_BYTES] = {.limit = LIMIT_SETTLEMENT_BYTES},
        [POOL_DECODER_BYTES] = {LIMIT_DECODER_BYTES, .capacity = core_budget_part(c, 64 * MIB, 16 * MIB)},
        [POOL_WEBHOOK_REQUESTS] = {LIMIT_WEBHOOK_REQUESTS,
                                   .capacity = 128}, /* Until webhooks_create sets it. */
        [POOL_DEFINITION_JOBS] = {.limit = LIMIT_DEFINITION_JOBS},
        [POOL_PLAN_BYTES] = {LIMIT_PLAN_BYTES, .capacity = c->memory_bytes / 2},
        [POOL_API_READ_BYTES] = {LIMIT_API_READ_BYTES, .capacity = c->memory_bytes / 16, .drops_holds = true},
        [POOL_STREAM_BYTES] = {LIMIT_STREAM_BYTES, .capacity = memory_budget_table_bytes(c)},
    };
    (void)limit_configure(s->env, LIMIT_USER_BYTES, memory_budget_user_bytes(c));
    limit_watch(s->env, LIMIT_USER_BYTES, read_memory, s);
    s->pools = memory_zalloc(sizeof(*s->pools));
    limit_set_accounts(s->env, account_of, s);
    for (unsigned kind = 0; kind < POOL_KINDS; kind++)
        pools_add(s, table[kind]);
}

enum pool_kind pools_add(struct sessions *s, struct pool_spec spec)
{
    struct pools *p = s->pools;
    ASSERT(p->count < POOLS_MAX);
    fair_pool_init(&p->items[p->count], s->env, s->metrics, spec.limit);
    if (spec.capacity != 0)
        fair_pool_resize(&p->items[p->count], spec.capacity);
    p->drops_holds[p->count] = spec.drops_holds;
    return p->count++;
}

unsigned pools_count(const struct sessions *s)
{
    return s->pools->count;
}

void pools_close(struct sessions *s)
{
    for (unsigned kind = 0; kind < s->pools->count; kind++) {
        if (s->pools->drops_holds[kind])
            fair_pool_drop_holds(&s->pools->items[kind]);
        fair_pool_close(&s->pools->items[kind]);
    }
    limit_unwatch(s->env, s);
    limit_set_accounts(s->env, NULL, NULL);
    free(s->pools);
    s->pools = NULL;
}

struct fair_pool *sessions_pool(const struct sessions *s, enum pool_kind kind)
{
    return &s->pools->items[kind];
}

static bool is_charged(const struct session *session)
{
    return session->is_internal && session->is_authenticated;
}

const char *session_pool_user(const struct session *session)
{
    bool has_users = session->sessions->config->security.access_control != ACCESS_OFF;
    return has_users && (!session->is_internal || is_charged(session)) ? session->account : FAIR_EVERYONE;
}

bool session_is_admin(const struct session *session)
{
    return !is_charged(session) && authorize_permits(session, ACL_OPERATE, ACL_CLUSTER, ACL_CLUSTER_NAME);
}

static void log_denial(const struct session *session, const char *user, const struct fair_pool *pool)
{
    struct sessions *s = session->sessions;
    char quoted[USER_NAME_MAX + 3];
    LOG_LIMITED(&s->pools->log, env_now_ms(s->env), session->peer, s->logger, LOG_WARN,
                "a user has reached its share of a pool",
                "pool=%s user=%s peer=%s used=%" PRIu64 " capacity=%" PRIu64, limit_spec(pool->limit)->name,
                logger_quote(quoted, sizeof(quoted), user), session->peer, pool->used, pool->capacity);
}

bool session_take_as(const struct session *session, const char *user, bool is_admin, enum pool_kind kind,
                     uint64_t amount, struct fair_hold *hold)
{
    struct fair_pool *pool = sessions_pool(session->sessions, kind);
    if (fair_pool_take(pool, user, is_admin, amount, hold))
        return true;
    log_denial(session, user, pool);
    return false;
}

bool session_take(const struct session *session, enum pool_kind kind, uint64_t amount, struct fair_hold *hold)
{
    const char *user = session_pool_user(session);
    /* The ACLs are consulted only if they make a difference. */
    bool needs_reserve = amount > fair_pool_room(sessions_pool(session->sessions, kind), user, false);
    return session_take_as(session, user, needs_reserve && session_is_admin(session), kind, amount, hold);
}

bool session_overdraw(const struct session *session, enum pool_kind kind, uint64_t amount,
                      struct fair_hold *hold)
{
    struct fair_hold taken = {0};
    fair_hold_open(&taken, sessions_pool(session->sessions, kind), session_pool_user(session));
    bool is_admitted = fair_hold_admits(&taken, 0);
    if (is_admitted && hold != NULL) {
        fair_hold_copy(hold, &taken);
        fair_hold_set(hold, amount);
    }
    fair_hold_close(&taken);
    return is_admitted;
}

const char *session_pool_message(const struct session *session, enum pool_kind kind)
{
    struct pools *p = session->sessions->pools;
    const struct fair_pool *pool = &p->items[kind];
    const char *message = limit_message(session->sessions->env, pool->denied_limit);
    if (strcmp(session_pool_user(session), FAIR_EVERYONE) == 0 || pool->used >= fair_pool_capacity(pool))
        return message;
    snprintf(p->share_messages[kind], sizeof(p->share_messages[kind]), SHARE_PREFIX "%s", message);
    return p->share_messages[kind];
}

static bool has_memory_for_connection(const struct session *session, uint64_t bytes)
{
    struct env *env = session->sessions->env;
    struct fair_pool *pool = sessions_pool(session->sessions, POOL_CONNECTIONS);
    struct fair_hold probe = {0};
    fair_hold_open(&probe, pool, session_pool_user(session));
    bool fits =
        fair_hold_user_total(&probe) * bytes <= fair_share(limit_value(env, LIMIT_USER_BYTES), 0, false) ||
        session_is_admin(session);
    fair_hold_close(&probe);
    pool->denied_limit = fits ? LIMIT_CONNECTIONS : LIMIT_USER_BYTES;
    if (!fits) {
        limit_reached(env, LIMIT_USER_BYTES);
        limit_share_reached(env, LIMIT_USER_BYTES, session_pool_user(session));
    }
    return fits;
}

bool session_take_connection(const struct session *session, uint64_t bytes, struct fair_hold *hold,
                             struct host_slot *slot)
{
    const struct node_config *c = session->sessions->config;
    struct host_limits *host = host_limits_of(c);
    if (!has_memory_for_connection(session, bytes))
        return false;
    if (host == NULL)
        return session_take(session, POOL_CONNECTIONS, 1, hold);
    /* The core's own pool only counts, for the metrics. */
    struct fair_pool *pool = sessions_pool(session->sessions, POOL_CONNECTIONS);
    const char *user = session_pool_user(session);
    if (!host_limits_take_share(host, c->max_connections, user, session_is_admin(session), slot)) {
        limit_reached(session->sessions->env, LIMIT_CONNECTIONS);
        limit_share_reached(session->sessions->env, LIMIT_CONNECTIONS, user);
        log_denial(session, user,
                   &(struct fair_pool){.limit = pool->limit,
                                       .used = host_limits_connections(host),
                                       .capacity = c->max_connections});
        return false;
    }
    fair_hold_open(hold, pool, user);
    fair_hold_set(hold, 1);
    return true;
}

bool session_take_parsed(const struct session *session, const void *text, size_t size, struct fair_hold *hold)
{
    size_t bytes = json_text_memory(text, size) - size;
    return bytes <= SMALL_PARSED_BYTES || session_take(session, POOL_HTTP_BODY_BYTES, bytes, hold);
}

/* ---- large output ---- */

void pools_set_output(struct sessions *s, struct fair_pool *output)
{
    s->pools->output = output;
}

/* Fetches wait at clients_bytes, and the largest one adds a batch. They alone thus stay below the ceiling. */
bool pools_output_is_excessive(const struct sessions *s)
{
    const struct pools *p = s->pools;
    return p->output != NULL && p->output->used + p->items[POOL_HTTP_RESPONSE_BYTES].used >
                                    2 * s->config->clients_bytes + BATCH_MAX_SIZE;
}

bool pools_output_is_awaited(const struct sessions *s)
{
    return env_now_ms(s->env) < s->pools->output_awaited_until_ms;
}

static bool holds_much(struct fair_pool *pool, const struct session *session)
{
    struct fair_hold probe = {0};
    fair_hold_open(&probe, pool, session_pool_user(session));
    bool must_wait = fair_hold_must_wait(&probe, 0, true) &&
                     (pools_output_is_excessive(session->sessions) || fair_hold_lacks_memory(&probe));
    fair_hold_close(&probe);
    return must_wait;
}

bool session_may_output(const struct session *session, size_t bytes)
{
    struct sessions *s = session->sessions;
    if (bytes <= LARGE_OUTPUT_BYTES || s->pools->output == NULL ||
        (!holds_much(s->pools->output, session) &&
         !holds_much(sessions_pool(s, POOL_HTTP_RESPONSE_BYTES), session)))
        return true;
    limit_reached(s->env, LIMIT_OUTPUT_BYTES);
    s->pools->output_awaited_until_ms = env_now_ms(s->env) + OUTPUT_AWAITED_MS;
    return false;
}
