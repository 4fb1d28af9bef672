/* The identity of a client session, and the charging of its quotas. */
#include "node/base/peer_host.h"
#include "node/cluster/cluster.h"
#include "node/env/sabotage.h"
#include "node/session/host_limits.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define NODE_USER "(node)"

void session_init(struct session *session, struct sessions *sessions, const struct endpoint *listener,
                  const char *peer)
{
    *session = (struct session){.sessions = sessions,
                                .service = sessions->service,
                                .id = ++sessions->last_id,
                                .user = SESSION_ANONYMOUS,
                                .account = SESSION_ANONYMOUS,
                                .frontend = listener->protocol,
                                .listener = listener->name,
                                .listener_protocol = listener->protocol,
                                .is_plaintext = listener->security == LISTENER_PLAINTEXT};
    snprintf(session->peer, sizeof(session->peer), "%s", peer);
}

void session_init_internal(struct session *session, struct sessions *sessions)
{
    *session = (struct session){.sessions = sessions,
                                .service = sessions->service,
                                .id = ++sessions->last_id,
                                .user = NODE_USER,
                                .account = NODE_USER,
                                .is_internal = true,
                                .frontend = "internal",
                                .listener = "internal"};
}

void session_init_delegated(struct session *session, struct sessions *sessions, const char *user,
                            const char *roles, const char *peer)
{
    *session = (struct session){.sessions = sessions,
                                .service = sessions->service,
                                .id = ++sessions->last_id,
                                .user = SESSION_ANONYMOUS,
                                .account = SESSION_ANONYMOUS,
                                .is_per_request = true,
                                .frontend = "internal",
                                .listener = "internal"};
    snprintf(session->peer, sizeof(session->peer), "%s", peer);
    if (user[0] != '\0')
        session_set_user(session, user);
    session_set_roles(session, roles);
}

void session_init_charged(struct session *session, const struct session *client)
{
    session_init_internal(session, client->sessions);
    if (!client->is_internal)
        session_set_user(session, client->user);
}

const char *sessions_account(const struct sessions *s, const char *user)
{
    return s->cluster != NULL ? metadata_account(cluster_metadata(s->cluster), user) : user;
}

const char *session_owner(const struct session *session)
{
    return session->is_internal && !session->is_authenticated && strcmp(session->user, NODE_USER) == 0
               ? NULL
               : session->user;
}

bool session_is_connected(const struct session *session)
{
    return !session->is_leaving &&
           (session->has_hung_up == NULL || !session->has_hung_up(session->transport));
}

void session_set_user(struct session *session, const char *user)
{
    snprintf(session->user, sizeof(session->user), "%s", user);
    snprintf(session->account, sizeof(session->account), "%s", sessions_account(session->sessions, user));
    session->is_authenticated = true;
}

void session_set_roles(struct session *session, const char *roles)
{
    if (strcmp(session->roles, roles) == 0)
        return;
    snprintf(session->roles, sizeof(session->roles), "%s", roles);
    session->role_changes++;
}

void session_set_local(struct session *session)
{
    session->is_local = true;
}

void session_set_local_host(struct session *session, const char *host)
{
    snprintf(session->local_host, sizeof(session->local_host), "%s", host);
}

void session_set_client_id(struct session *session, const char *id, size_t size)
{
    if (size >= sizeof(session->client_id))
        size = sizeof(session->client_id) - 1;
    if (size > 0)
        memcpy(session->client_id, id, size);
    session->client_id[size] = '\0';
}

static void log_delay(const struct session *session, enum quota_kind kind, uint32_t delay_ms)
{
    struct sessions *s = session->sessions;
    char user[USER_NAME_MAX + 3], quoted[SESSION_CLIENT_ID_SIZE + 2];
    LOG_LIMITED(&s->quota_log, env_now_ms(s->env), session->peer, s->logger, LOG_INFO,
                "a client is over its quota",
                "peer=%s listener=%s user=%s client_id=%s operation=%s wait_ms=%" PRIu32, session->peer,
                session->listener, logger_quote(user, sizeof(user), session->user),
                logger_quote(quoted, sizeof(quoted), session->client_id),
                kind == QUOTA_PRODUCE ? "produce" : "fetch", delay_ms);
}

/* The limit that applies to a session, and the parts of its identity that select the budget. */
struct limit {
    uint64_t bytes_per_s; /* 0 means no limit. */
    const char *user;     /* NULL if the budget does not depend on it. */
    bool per_client_id;
};

/* Looks the limit up on every call, so that a change applies to open connections. */
static struct limit find_limit(const struct session *session, enum quota_kind kind)
{
    const struct sessions *s = session->sessions;
    if (session->is_internal)
        return (struct limit){0};
    const struct quota_meta *quota =
        metadata_quota_for(cluster_metadata(s->cluster), kind, session->user, session->client_id);
    if (quota == NULL)
        return (struct limit){s->quotas[kind].default_bytes_per_s, NULL, true};
    return (struct limit){quota->bytes_per_s[kind],
                          quota->entity.user_scope != QUOTA_UNUSED ? session->user : NULL,
                          quota->entity.client_id_scope != QUOTA_UNUSED};
}

static struct limit find_scope_limit(const struct session *session, enum quota_kind kind)
{
    const struct quota_meta *quota =
        metadata_scope_quota(cluster_metadata(session->sessions->cluster), kind, session->user);
    return quota != NULL && !session->is_internal
               ? (struct limit){quota->bytes_per_s[kind], quota->entity.user, false}
               : (struct limit){0};
}

/* Writes the id of the budget and returns its size. A zero byte, which neither name contains, ends the user.
 */
static size_t budget_id(const struct session *session, const struct limit *limit, char id[QUOTA_ID_MAX])
{
    _Static_assert(sizeof(session->user) + sizeof(session->client_id) - 1 <= QUOTA_ID_MAX, "ids must fit");
    size_t user_size = limit->user != NULL ? (size_t)(stpcpy(id, limit->user) - id) + 1 : 0;
    size_t client_id_size = limit->per_client_id ? strlen(session->client_id) : 0;
    memcpy(id + user_size, session->client_id, client_id_size);
    return user_size + client_id_size;
}

static uint32_t charge_limit(const struct session *session, enum quota_kind kind, struct limit limit,
                             uint64_t bytes)
{
    struct sessions *s = session->sessions;
    struct traffic_quota *q = &s->quotas[kind];
    if (limit.bytes_per_s == 0)
        return 0;
    char id[QUOTA_ID_MAX];
    size_t id_size = budget_id(session, &limit, id);
    struct host_limits *host = host_limits_of(s->config);
    uint64_t now_ns = env_now_ns(s->env);
    uint32_t delay_ms = host != NULL ? host_limits_charge(host, kind, limit.per_client_id, now_ns, id,
                                                          id_size, limit.bytes_per_s, bytes)
                                     : quota_charge(limit.per_client_id ? &q->clients : &q->users, now_ns, id,
                                                    id_size, limit.bytes_per_s, bytes);
    return s->waives_quotas || env_sabotaged(s->env, SABOTAGE_QUOTA_IGNORED) ? 0 : delay_ms;
}

/* Works like session_charge, and records nothing. */
static uint32_t charge(const struct session *session, enum quota_kind kind, uint64_t bytes)
{
    uint32_t own_ms = charge_limit(session, kind, find_limit(session, kind), bytes);
    uint32_t scope_ms = charge_limit(session, kind, find_scope_limit(session, kind), bytes);
    return own_ms > scope_ms ? own_ms : scope_ms;
}

static uint32_t record_delay(const struct session *session, enum quota_kind kind, uint32_t delay_ms)
{
    if (delay_ms > 0) {
        histogram_record(&session->sessions->quotas[kind].delays_ns, delay_ms * NS_PER_MS);
        log_delay(session, kind, delay_ms);
    }
    return delay_ms;
}

uint32_t session_charge(const struct session *session, enum quota_kind kind, uint64_t bytes)
{
    return record_delay(session, kind, charge(session, kind, bytes));
}

uint32_t session_turn_ms(const struct session *session, enum quota_kind kind)
{
    uint32_t debt_ms = charge(session, kind, 0);
    if (debt_ms <= QUOTA_HEAD_START_MS)
        return 0;
    uint8_t lot;
    env_random_bytes(session->sessions->env, &lot, sizeof(lot));
    return record_delay(session, kind, debt_ms - 1 - lot % (unsigned)QUOTA_HEAD_START_MS);
}

bool session_is_overdrawn(const struct session *session)
{
    return charge(session, QUOTA_FETCH, 0) > QUOTA_BURST_MS;
}

size_t session_fetch_limit(const struct session *session)
{
    size_t own = quota_burst_bytes(find_limit(session, QUOTA_FETCH).bytes_per_s);
    size_t scope = quota_burst_bytes(find_scope_limit(session, QUOTA_FETCH).bytes_per_s);
    return own < scope ? own : scope;
}

void session_peer_host(const struct session *session, char host[SESSION_PEER_SIZE])
{
    memcpy(host, session->peer, SESSION_PEER_SIZE);
    host[peer_host_length(host)] = '\0';
}
