/* The security policy of peer connections: who a TLS peer is, how long its connection stays valid, and what
 * the operator sees of rejected connections.
 *
 * TLS checks credentials only during the handshake. A removed CA or secret would therefore keep working for
 * as long as its connections last. To prevent that, a timer replaces every connection that is outdated: one
 * that was admitted by credentials other than the current ones, or whose peer's certificate has expired. */
#include "node/base/peer_host.h"
#include "node/rpc/internal.h"
#include "proto/node_id.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Each interval replaces connections with only one host. They are back before the next ones are closed, so a
 * leader keeps its majority. */
enum { RENEWAL_INTERVAL_MS = 250 };

static const char *const rejection_labels[REJECTIONS] = {
#define X(name, label) label,
    REJECTION_TABLE(X)
#undef X
};

/* ---- identity ---- */

/* Returns the node of this cluster that the URI names, or 0. */
static uint32_t node_of_uri(const char *uri, const char *cluster_id)
{
    char expected[TLS_NAME_SIZE];
    const char *slash = strrchr(uri, '/');
    uint32_t id = slash != NULL ? (uint32_t)strtoul(slash + 1, NULL, 10) : 0;
    keyring_peer_uri(cluster_id, id, expected);
    return strcmp(uri, expected) == 0 ? id : 0;
}

uint32_t security_certified_node(const struct env_stream *stream, const char *cluster_id)
{
    char name[TLS_NAME_SIZE];
    uint32_t id = 0;
    int rv = 0;
    for (unsigned i = 0; id == 0 && rv != ERR_NOT_FOUND; i++)
        if ((rv = tls_stream_certificate_name(stream, TLS_NAME_URI, i, name)) == 0)
            id = node_of_uri(name, cluster_id);
    return id;
}

int security_check_identity(const struct rpc *rpc, const struct env_stream *stream, uint32_t node_id,
                            struct error *error)
{
    if (!tls_stream_is_encrypted(stream) || tls_stream_used_psk(stream))
        return 0;

    uint32_t named = 0;
    char name[TLS_NAME_SIZE];
    int rv;
    for (unsigned i = 0; (rv = tls_stream_certificate_name(stream, TLS_NAME_URI, i, name)) != ERR_NOT_FOUND;
         i++) {
        uint32_t id = rv == 0 ? node_of_uri(name, rpc->cluster_id) : 0;
        if (id == 0)
            continue;
        if (node_id == 0 || id == host_of_node(node_id))
            return 0;
        named = id;
    }

    if (named != 0)
        return error_set(error, ERR_NODE_MISMATCH,
                         "the certificate belongs to node %u, not to node %u: check peers and node-id", named,
                         host_of_node(node_id));
    if (tls_stream_certificate_name(stream, TLS_NAME_URI, 0, name) == 0 ||
        tls_stream_certificate_name(stream, TLS_NAME_SUBJECT, 0, name) == 0)
        return error_set(error, ERR_NODE_MISMATCH,
                         "the certificate of %.200s does not belong to a peer in cluster %s", name,
                         rpc->cluster_id);
    return error_set(error, ERR_NODE_MISMATCH, "the certificate does not belong to a peer in cluster %s",
                     rpc->cluster_id);
}

/* ---- rejections ---- */

void stream_remote_host(const struct env_stream *stream, char host[REMOTE_HOST_SIZE])
{
    snprintf(host, REMOTE_HOST_SIZE, "%s", env_stream_peer(stream));
    host[peer_host_length(host)] = '\0';
}

bool security_is_peer_host(const struct rpc *rpc, const char *host)
{
    LIST_FOR_EACH (node, &rpc->peers) {
        if (host[0] != '\0' && strcmp(LIST_ITEM(node, struct rpc_peer, node)->remote_host, host) == 0)
            return true;
    }
    return false;
}

void security_report_rejection(struct rpc *rpc, const struct env_stream *stream, enum rejection rejection,
                               const char *reason)
{
    char host[REMOTE_HOST_SIZE], key[REMOTE_HOST_SIZE + 32], quoted[512];
    rpc->security.rejections[rejection]++;
    if (reason == NULL)
        return;
    /* All hosts other than the peers' share one rate limit per kind of rejection. Many addresses can thus
     * neither flood the log nor hide the lines about a peer. The limit ignores the text after the last colon.
     */
    stream_remote_host(stream, host);
    snprintf(key, sizeof key, "%s %s:", rejection_labels[rejection],
             security_is_peer_host(rpc, host) ? host : "");
    /* Any port scanner causes a malformed frame, whereas the other causes suggest a wrong setting. */
    LOG_LIMITED(&rpc->log_limit, env_now_ms(rpc->options.env), key, rpc->options.logger,
                rejection == REJECTION_MALFORMED ? LOG_WARN : LOG_ERROR, "rejected a peer",
                "from=%s reason=%s", env_stream_peer(stream), logger_quote(quoted, sizeof quoted, reason));
}

/* ---- renewal ---- */

/* Returns why a connection is outdated, or NULL if it is not. Plain text never is. */
static const char *why_outdated(const struct rpc *rpc, const struct env_stream *stream,
                                const struct tls_context *credentials)
{
    if (credentials == NULL)
        return NULL;
    /* The stream references its context, so a newer context cannot have the same address. */
    if (credentials != keyring_peer_context(rpc->options.keyring))
        return "this node's credentials have changed";
    int64_t expiry_ms = tls_stream_certificate_expiry_ms(stream);
    return expiry_ms != 0 && expiry_ms < env_wall_ms(rpc->options.env) ? "the peer's certificate has expired"
                                                                       : NULL;
}

static const char *why_outbound_is_outdated(const struct rpc_peer *p)
{
    return p->state == PEER_UP ? why_outdated(p->rpc, p->stream, p->credentials) : NULL;
}

static const char *why_inbound_is_outdated(const struct rpc_peer *p)
{
    const struct tls_context *credentials;
    const struct env_stream *stream = inbound_stream(p, &credentials);
    return why_outdated(p->rpc, stream, credentials);
}

/* Replaces one outdated connection of the peer. Returns false if it has none. */
static bool renew_connection(struct rpc_peer *p)
{
    const char *inbound = why_inbound_is_outdated(p);
    const char *reason = inbound != NULL ? inbound : why_outbound_is_outdated(p);
    if (reason == NULL)
        return false;
    LOG(p->rpc->options.logger, LOG_INFO, "renewing a peer connection", "peer=%u direction=%s reason=\"%s\"",
        p->id, inbound != NULL ? "inbound" : "outbound", reason);
    if (inbound != NULL)
        inbound_close_peer(p);
    else
        peer_reconnect(p);
    return true;
}

static void on_renewal(struct env_timer *timer)
{
    struct rpc *rpc = container_of(timer, struct rpc, security.renewal);
    env_timer_start(rpc->options.env, timer, RENEWAL_INTERVAL_MS * NS_PER_MS, on_renewal);
    uint32_t first = 0;
    LIST_FOR_EACH (node, &rpc->peers) {
        struct rpc_peer *p = LIST_ITEM(node, struct rpc_peer, node);
        if ((first == 0 || nodes_share_host(first, p->id)) && renew_connection(p))
            first = p->id;
    }
}

/* ---- metrics ---- */

static double read_outdated(void *data)
{
    const struct rpc *rpc = data;
    unsigned count = 0;
    LIST_FOR_EACH (node, &rpc->peers) {
        const struct rpc_peer *p = LIST_ITEM(node, struct rpc_peer, node);
        count += why_inbound_is_outdated(p) != NULL;
        count += why_outbound_is_outdated(p) != NULL;
    }
    return count;
}

static double read_outbound_encrypted(void *data)
{
    const struct rpc_peer *p = data;
    return p->state == PEER_UP && p->credentials != NULL;
}

static double read_inbound_encrypted(void *data)
{
    const struct tls_context *credentials;
    return inbound_stream(data, &credentials) != NULL && credentials != NULL;
}

static void add_encryption_metric(struct rpc_peer *p, struct metric *metric, const char *direction,
                                  double (*read)(void *data))
{
    char labels[64];
    snprintf(labels, sizeof labels, "peer=\"%u\",direction=\"%s\"", p->id, direction);
    metrics_add_gauge(p->rpc->options.metrics, metric, "flotilla_rpc_connection_encrypted",
                      "1 if the connection to or from a peer is up and uses TLS.", labels, read, p);
}

/* The cores of a host share their credentials, so the link to core 0 stands for all of them. */
static bool has_metrics(const struct rpc_peer *p)
{
    return p->rpc->options.metrics != NULL && core_of_node(p->id) == 0 &&
           !nodes_share_host(p->id, p->rpc->options.node_id);
}

void security_add_peer(struct rpc_peer *p)
{
    if (!has_metrics(p))
        return;
    add_encryption_metric(p, &p->outbound_encrypted, "outbound", read_outbound_encrypted);
    add_encryption_metric(p, &p->inbound_encrypted, "inbound", read_inbound_encrypted);
}

void security_remove_peer(struct rpc_peer *p)
{
    if (!has_metrics(p))
        return;
    metrics_remove(&p->outbound_encrypted);
    metrics_remove(&p->inbound_encrypted);
}

static void add_metrics(struct rpc *rpc)
{
    struct security *s = &rpc->security;
    metrics_add_gauge(rpc->options.metrics, &s->outdated_metric, "flotilla_rpc_connections_outdated",
                      "Peer connections that await renewal after a change or an expiry of credentials.", "",
                      read_outdated, rpc);
    for (unsigned i = 0; i < REJECTIONS; i++) {
        char labels[32];
        snprintf(labels, sizeof labels, "reason=\"%s\"", rejection_labels[i]);
        metrics_add_counter(
            rpc->options.metrics, &s->rejection_metrics[i], "flotilla_rpc_handshakes_rejected_total",
            "Connections to the peer port that did not pass the handshake.", labels, &s->rejections[i]);
    }
}

/* ---- start and end ---- */

void security_init(struct rpc *rpc)
{
    const struct rpc_options *o = &rpc->options;
    if (o->metrics != NULL)
        add_metrics(rpc);
    if (o->security == PEER_SECURITY_OFF)
        return;
    ASSERT(o->keyring != NULL && keyring_peer_context(o->keyring) != NULL);
    env_timer_start(o->env, &rpc->security.renewal, RENEWAL_INTERVAL_MS * NS_PER_MS, on_renewal);
}

void security_close(struct rpc *rpc)
{
    struct security *s = &rpc->security;
    env_timer_stop(rpc->options.env, &s->renewal);
    if (rpc->options.metrics == NULL)
        return;
    metrics_remove(&s->outdated_metric);
    for (unsigned i = 0; i < REJECTIONS; i++)
        metrics_remove(&s->rejection_metrics[i]);
}
