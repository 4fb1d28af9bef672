/* Plays the part of the HTTP server for the schema registry and the management API; see registry_client.h. */
#include "tests/unit/support/protocols/registry_client.h"
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/frontend/http/endpoints.h"
#include "node/frontend/http/registry/confluent.h"
#include "node/frontend/management/management.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum { TIMEOUT_S = 120 };

static bool is_management(const struct registry_client *c)
{
    return strncmp(c->request.path, "/api/", strlen("/api/")) == 0;
}

static void run_handler(struct env_task *task)
{
    struct registry_client *c = container_of(task, struct registry_client, task);
    struct endpoints *e = server_state(&c->cluster->nodes[0]->server, &http_descriptor);
    c->is_done = is_management(c) ? management_handle(e->api, &c->request, &c->response)
                                  : endpoints_handle(e, &c->request, &c->response);
}

static void resume(struct http_response *response)
{
    struct registry_client *c = container_of(response, struct registry_client, response);
    env_defer(c->cluster->env, &c->task, run_handler);
}

static void parse_line(struct http_request *r, char *rest)
{
    r->method = strsep(&rest, " ");
    char *query = strsep(&rest, " ");
    snprintf(r->path, sizeof(r->path), "%s", query != NULL ? strsep(&query, "?") : "");
    while (query != NULL && r->query_count < HTTP_QUERY_MAX) {
        char *value = strsep(&query, "&"), *name = strsep(&value, "=");
        r->query[r->query_count++] = (struct http_parameter){name, value != NULL ? value : ""};
    }
    for (; rest != NULL && *rest != '\0'; rest++) {
        if (*rest == '`')
            bytes_put_u8(&r->body, '\\');
        bytes_append(&r->body, *rest == '`' || *rest == '\'' ? "\"" : rest, 1);
    }
}

static void end_request(struct registry_client *c)
{
    bytes_close(&c->request.body);
    bytes_close(&c->response.body);
    free(c->line);
    c->line = NULL;
}

void registry_client_send(struct registry_client *c, const char *line)
{
    ASSERT(c->line == NULL);
    c->line = memory_strdup(line);
    c->request = (struct http_request){.peer = "10.0.0.7:4000",
                                       .listener = &c->cluster->nodes[0]->listeners.items[0].advertised,
                                       .is_encrypted = true};
    c->response = (struct http_response){.status = 200, .max_body_bytes = SIZE_MAX, .resume = resume};
    parse_line(&c->request, c->line);
    if (c->user != NULL) {
        c->request.certificate_expiry_ms = env_wall_ms(c->cluster->env) + TIMEOUT_S * 1000;
        snprintf(c->request.certificate_name, sizeof(c->request.certificate_name), "%s", c->user);
    }
    if (confluent_has_path(c->request.path) || is_management(c))
        run_handler(&c->task);
    else
        end_request(c);
}

static bool is_done(void *data)
{
    return ((const struct registry_client *)data)->is_done;
}

int registry_client_wait(struct registry_client *c)
{
    if (c->line == NULL)
        return 0;
    ASSERT(sim_run_until(c->cluster->sim, TIMEOUT_S * NS_PER_S, is_done, c));
    const struct bytes *body = &c->response.body;
    int code = 200;
    if (is_management(c)) {
        json_t *result =
            body->size > 0 ? json_loadb((const char *)body->data, body->size, JSON_ALLOW_NUL, NULL) : NULL;
        code = (int)c->response.status;
        ASSERT(code < 400 || json_string_length(json_object_get(result, "reason")) > 0);
        ASSERT(body->size > 0 || code == 201 || code == 204);
        if (c->inspect != NULL)
            c->inspect(result);
        json_decref(result);
    } else if (c->response.status != 200) {
        const char *message;
        json_t *error = json_loadb((const char *)body->data, body->size, 0, NULL);
        ASSERT(json_unpack(error, "{si ss !}", "error_code", &code, "message", &message) == 0);
        ASSERT(message[0] != '\0' && (code < 1000 ? code : code / 100) == (int)c->response.status);
        json_decref(error);
    }
    ASSERT(body->size > 0 || is_management(c));
    snprintf(c->body, sizeof(c->body), "%.*s", (int)body->size,
             body->size > 0 ? (const char *)body->data : "");
    for (char *quote = c->body; (quote = strchr(quote, '"')) != NULL;)
        *quote = '\'';
    end_request(c);
    return code;
}

int registry_client_call(struct registry_client *c, const char *line)
{
    registry_client_send(c, line);
    return registry_client_wait(c);
}
