/* Request-reply: one thread is a service that measures texts, and the other calls it
 * (docs/how-to/request-reply.md).
 *
 *     example_request_reply 127.0.0.1:9192 */
#include <flotilla_queues.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

enum { TIMEOUT_MS = 30000 };

static void check(int status, const char *error)
{
    if (status != 0) {
        fprintf(stderr, "%s\n", error);
        exit(1);
    }
}

/* Serves one request. A real service repeats the middle part. */
static void *serve(void *client)
{
    struct flotilla_receiver *receiver;
    const struct flotilla_message *request;
    char body[32];
    struct flotilla_sender *sender;
    char error[512];

    check(flotilla_sender_create(&sender, client, NULL, NULL, NULL, error, sizeof(error)), error);
    check(flotilla_receiver_create(&receiver, client, "length", NULL, TIMEOUT_MS, error, sizeof(error)),
          error);

    check(flotilla_receive(receiver, TIMEOUT_MS, &request, error, sizeof(error)), error);
    int size = snprintf(body, sizeof(body), "%zu bytes", request->body_size);
    struct flotilla_outgoing reply = FLOTILLA_OUTGOING(.body = body, .body_size = (size_t)size);
    if (flotilla_reply(sender, request, &reply, error, sizeof(error)) == 0)
        flotilla_ack(request, NULL, 0);
    else
        flotilla_reject(request, error, NULL, 0);

    flotilla_receiver_destroy(receiver);
    flotilla_sender_destroy(sender);
    return NULL;
}

static void call(struct flotilla_client *client)
{
    /* The request expires when its caller stops waiting. */
    struct flotilla_outgoing request =
        FLOTILLA_OUTGOING(.body = "flotilla", .body_size = 8, .ttl_ms = TIMEOUT_MS);
    const struct flotilla_message *reply;
    struct flotilla_sender *sender;
    char error[512];

    check(flotilla_sender_create(&sender, client, NULL, NULL, NULL, error, sizeof(error)), error);
    check(flotilla_request(sender, NULL, "length", &request, TIMEOUT_MS, &reply, error, sizeof(error)),
          error);
    printf("reply: %.*s\n", (int)reply->body_size, (const char *)reply->body);
    flotilla_result_free(reply);
    flotilla_sender_destroy(sender);
}

int main(int argc, char **argv)
{
    struct flotilla_options *options = flotilla_options_create();
    struct flotilla_client *client;
    char error[512];

    check(flotilla_options_set(options, "environment", "true", error, sizeof(error)), error);
    check(flotilla_client_create(&client, argc > 1 ? argv[1] : NULL, options, error, sizeof(error)), error);
    flotilla_options_destroy(options);
    check(flotilla_queue_create(client, &FLOTILLA_QUEUE(.name = "length"), TIMEOUT_MS, NULL, error,
                                sizeof(error)),
          error);

    pthread_t service;
    check(pthread_create(&service, NULL, serve, client), "cannot start a thread");
    call(client);
    pthread_join(service, NULL);
    flotilla_client_destroy(client);
    return 0;
}
