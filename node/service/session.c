/* The identity of a client session, and the charging of its quotas. */
#include "node/service/session.h"
#include "node/service/service.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

void session_init(struct session *session, struct service *service, const struct endpoint *listener,
                  const char *peer)
{
    *session = (struct session){.service = service,
                                .id = ++service->sessions,
                                .user = SESSION_ANONYMOUS,
                                .frontend = listener_protocol_name(listener->protocol),
                                .listener = listener->name};
    snprintf(session->peer, sizeof(session->peer), "%s", peer);
}

void session_set_user(struct session *session, const char *user)
{
    snprintf(session->user, sizeof(session->user), "%s", user);
    session->is_authenticated = true;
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
    struct service *s = session->service;
    char quoted[SESSION_CLIENT_ID_SIZE + 2];
    LOG_LIMITED(&s->quota_log, env_now_ms(s->env), session->peer, s->logger, LOG_INFO,
                "a client is over its quota",
                "peer=%s listener=%s client_id=%s operation=%s wait_ms=%" PRIu32, session->peer,
                session->listener, logger_quote(quoted, sizeof(quoted), session->client_id),
                kind == QUOTA_PRODUCE ? "produce" : "fetch", delay_ms);
}

uint32_t session_charge(const struct session *session, enum quota_kind kind, uint64_t bytes)
{
    struct service *s = session->service;
    struct service_quota *q = &s->quotas[kind];
    if (q->clients.bytes_per_s == 0)
        return 0;
    uint32_t delay_ms =
        quota_charge(&q->clients, env_now_ns(s->env), session->client_id, strlen(session->client_id), bytes);
    if (delay_ms == 0 || s->draining)
        return 0;
    histogram_record(&q->delays_ns, delay_ms * NS_PER_MS);
    log_delay(session, kind, delay_ms);
    return delay_ms;
}

size_t session_fetch_limit(const struct session *session)
{
    return quota_burst_bytes(&session->service->quotas[QUOTA_FETCH].clients);
}

void session_peer_host(const struct session *session, char host[SESSION_PEER_SIZE])
{
    memcpy(host, session->peer, SESSION_PEER_SIZE);
    char *port = strrchr(host, ':');
    if (port != NULL)
        *port = '\0';
}
