/* Handles HELLO, which negotiates the protocol version and checks the cluster id, and PING. */
#include "node/frontend/common/admission.h"
#include "node/frontend/native/dispatch.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include "proto/version.h"
#include <inttypes.h>
#include <string.h>

static int negotiate_version(const Flotilla__HelloRequest *m, uint32_t *version, struct error *error)
{
    uint32_t high = m->max_version < FRAME_PROTOCOL_MAX ? m->max_version : FRAME_PROTOCOL_MAX;
    uint32_t low = m->min_version > FRAME_PROTOCOL_MIN ? m->min_version : FRAME_PROTOCOL_MIN;
    *version = high;
    if (low <= high)
        return 0;
    return error_set(error, ERR_UNSUPPORTED_VERSION,
                     "the client supports protocol versions %" PRIu32 " to %" PRIu32 ", this node %d to %d",
                     m->min_version, m->max_version, FRAME_PROTOCOL_MIN, FRAME_PROTOCOL_MAX);
}

static int check_hello(const struct server *s, const Flotilla__HelloRequest *m, uint32_t *version,
                       struct error *error)
{
    int rv = negotiate_version(m, version, error);
    if (rv != 0)
        return rv;
    if (m->cluster_id[0] == '\0' || strcmp(m->cluster_id, s->config->cluster_id) == 0)
        return 0;
    return error_set(error, ERR_CLUSTER_MISMATCH,
                     "this node belongs to cluster %.63s, the client asked for %.63s", s->config->cluster_id,
                     m->cluster_id);
}

static void respond(struct request *r, uint32_t version)
{
    struct connection *c = r->connection;
    const struct node_config *config = r->server->config;
    const char *mechanisms[SASL_MECHANISMS];
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__HelloResponse response = FLOTILLA__HELLO_RESPONSE__INIT;
    response.status = &status;
    response.version = version;
    response.node_id = config->node_id;
    response.cluster_id = (char *)(uintptr_t)config->cluster_id;
    response.founding_id = view_founding_id(c->session.service);
    response.max_frame_size = FRAME_MAX_SIZE;
    response.mechanisms = (char **)(uintptr_t)mechanisms;
    response.n_mechanisms = login_mechanisms(&c->login, mechanisms);
    response.login_required = login_is_required(&c->login);
    if (c->session.is_authenticated)
        response.user = c->session.user;
    /* The version would show an attacker which vulnerabilities apply. */
    if (!response.login_required)
        response.software = (char *)(uintptr_t)version_of_node;
    request_respond(r, &response.base);
}

void native_hello(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__HelloRequest *m = (const Flotilla__HelloRequest *)message;
    struct connection *c = r->connection;
    struct server *s = r->server;
    struct error error;
    uint32_t version;
    int rv = check_hello(s, m, &version, &error);
    if (rv != 0) {
        LOG_REJECTION(c, "rejected a client handshake", "peer=%s error=%s", env_stream_peer(c->stream),
                      error_name(rv));
        request_fail(r, rv, error_describe(&error));
        connection_finish(c);
        return;
    }
    c->is_admin = strcmp(m->client_id, FRAME_ADMIN_CLIENT_ID) == 0;
    if (!admission_establish(c)) {
        /* This only ends the request. admission_establish has already sent the error. */
        request_fail(r, ERR_OVERLOADED, NULL);
        return;
    }
    connection_set_max_frame_size(c, FRAME_MAX_SIZE);
    c->input.max_header_size = NATIVE_HEADER_MAX_SIZE;
    native_connection_of(c)->keepalive_ms = m->keepalive_ms;
    session_set_client_id(&c->session, m->client_id, strlen(m->client_id));
    respond(r, version);
}

void native_ping(struct request *r, const ProtobufCMessage *message)
{
    (void)message;
    request_fail(r, 0, NULL); /* Error 0 sends a success status. */
}
