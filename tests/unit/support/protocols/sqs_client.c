/* Plays the part of the HTTP server for the SQS frontend; see sqs_client.h. */
#include "tests/unit/support/protocols/sqs_client.h"
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/frontend/sqs/server.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdarg.h>
#include <stdio.h>

enum { TIMEOUT_S = 120 };

static void run_handler(struct env_task *task)
{
    struct sqs_client *c = container_of(task, struct sqs_client, task);
    c->is_done = sqs_server_handle(server_state(&c->cluster->nodes[c->index]->server, &sqs_descriptor),
                                   &c->request, &c->response);
    if (c->is_done)
        c->output = json_loadb((const char *)c->response.body.data, c->response.body.size, 0, NULL);
}

static void resume(struct http_response *response)
{
    struct sqs_client *c = container_of(response, struct sqs_client, response);
    env_defer(local_nodes_env(c->cluster, c->index), &c->task, run_handler);
}

void sqs_client_send_bytes(struct sqs_client *c, const char *action, const void *body, size_t size)
{
    static const struct endpoint listener = {
        .name = "default", .protocol = "sqs", .address = {.host = "node", .port = 9324}};
    sqs_client_close(c);
    snprintf(c->target, sizeof(c->target), "AmazonSQS.%s", action != NULL ? action : "");
    c->headers[0] = (struct http_parameter){"X-Amz-Target", c->target};
    c->request = (struct http_request){.method = "POST",
                                       .path = "/",
                                       .headers = c->headers,
                                       .header_count = action != NULL,
                                       .host = "sqs.test",
                                       .peer = "10.0.0.7:4000",
                                       .listener = &listener};
    c->response = (struct http_response){.status = 200, .max_body_bytes = SIZE_MAX, .resume = resume};
    bytes_append(&c->request.body, body, size);
    if (c->user != NULL) {
        c->request.is_encrypted = true;
        c->request.certificate_expiry_ms = env_wall_ms(c->cluster->env) + TIMEOUT_S * 1000;
        snprintf(c->request.certificate_name, sizeof(c->request.certificate_name), "%s", c->user);
    }
    if (c->adjust != NULL)
        c->adjust(c);
    run_handler(&c->task);
}

__attribute__((format(printf, 3, 0))) static void send_formatted(struct sqs_client *c, const char *action,
                                                                 const char *format, va_list arguments)
{
    char *body;
    int size = vasprintf(&body, format, arguments);
    ASSERT(size >= 0);
    for (char *quote = body; (quote = strchr(quote, '\'')) != NULL;)
        *quote = '"';
    sqs_client_send_bytes(c, action, body, (size_t)size);
    free(body);
}

void sqs_client_send(struct sqs_client *c, const char *action, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    send_formatted(c, action, format, arguments);
    va_end(arguments);
}

static bool is_done(void *data)
{
    return ((const struct sqs_client *)data)->is_done;
}

const char *sqs_client_wait(struct sqs_client *c)
{
    ASSERT(sim_run_until(c->cluster->sim, TIMEOUT_S * NS_PER_S, is_done, c));
    const char *type = json_string_value(json_object_get(c->output, "__type"));
    ASSERT(c->output != NULL && (type == NULL) == (c->response.status == 200));
    ASSERT(type == NULL || json_string_length(json_object_get(c->output, "message")) > 0);
    return type != NULL ? strchr(type, '#') + 1 : "";
}

const char *sqs_client_call_form(struct sqs_client *c, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    send_formatted(c, NULL, format, arguments);
    va_end(arguments);
    ASSERT(sim_run_until(c->cluster->sim, TIMEOUT_S * NS_PER_S, is_done, c));
    ASSERT(c->response.status == 200 || sqs_client_element(c, "Message")[0] != '\0');
    return c->response.status == 200 ? "" : sqs_client_element(c, "Code");
}

const char *sqs_client_element(struct sqs_client *c, const char *name)
{
    char tag[96];
    free(c->element);
    c->element = strndup((const char *)c->response.body.data, c->response.body.size);
    snprintf(tag, sizeof(tag), "<%s>", name);
    char *text = strstr(c->element, tag);
    if (text == NULL)
        return name[0] == '\0' ? c->element : "";
    text += strlen(tag);
    text[strcspn(text, "<")] = '\0';
    return text;
}

void sqs_client_cancel(struct sqs_client *c)
{
    if (c->response.cancel != NULL)
        c->response.cancel(&c->response);
    c->response.cancel = NULL;
}

void sqs_client_close(struct sqs_client *c)
{
    if (c->response.state != NULL) {
        sqs_client_cancel(c);
        (void)sqs_client_wait(c);
    }
    bytes_close(&c->request.body);
    bytes_close(&c->response.body);
    json_decref(c->output);
    c->output = NULL;
    free(c->element);
    c->element = NULL;
}
