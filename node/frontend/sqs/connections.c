/* Registers HTTP connections with the service; see connections.h. */
#include "node/frontend/sqs/connections.h"
#include "node/service/admin/clients.h"
#include "proto/util/memory.h"

struct sqs_connection {
    struct client_entry entry;
    struct session session; /* Only for display. Each request has a session of its own. */
    struct http_connection *http;
};

static void on_disconnect(struct client_entry *entry, const char *reason)
{
    (void)reason;
    http_disconnect(container_of(entry, struct sqs_connection, entry)->http);
}

static void on_closed(void *state)
{
    struct sqs_connection *c = state;
    clients_remove(&c->entry);
    free(c);
}

static struct sqs_connection *connection_create(const struct http_request *request,
                                                const struct session *session)
{
    const char *agent = http_header(request, "User-Agent");
    struct sqs_connection *c = memory_alloc(sizeof(*c));
    *c = (struct sqs_connection){.entry = {&c->session, request->is_encrypted, .disconnect = on_disconnect},
                                 .http = request->connection};
    session_init(&c->session, session->sessions, request->listener, request->peer);
    if (agent != NULL) /* Its first word is the SDK's name and version. */
        session_set_client_id(&c->session, agent, strcspn(agent, " "));
    clients_add(&c->entry);
    return c;
}

void sqs_connection_record_request(const struct http_request *request, const struct session *session)
{
    if (request->connection == NULL)
        return;
    if (request->connection->state == NULL) {
        request->connection->state = connection_create(request, session);
        request->connection->closed = on_closed;
    }
    struct sqs_connection *c = request->connection->state;
    memcpy(c->session.user, session->user, sizeof(session->user));
    c->entry.bytes_in += request->body.size;
}

void sqs_connection_record_response(const struct http_request *request, size_t bytes)
{
    struct sqs_connection *c = request->connection != NULL ? request->connection->state : NULL;
    if (c != NULL)
        c->entry.bytes_out += bytes;
}

bool sqs_connection_has_user(const struct http_request *request, const char *user)
{
    const struct sqs_connection *c = request->connection->state;
    return c != NULL && strcmp(c->session.user, user) == 0;
}
