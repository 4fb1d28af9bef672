/* Retries and dead letters: a call fails three times, and its dead letter keeps the error
 * (docs/how-to/work-queue.md).
 *
 *     example_retry 127.0.0.1:9192 */
#include <flotilla_queues.h>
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

enum { ATTEMPTS = 3 };

static void send_call(struct flotilla_client *client)
{
    struct flotilla_outgoing call = FLOTILLA_OUTGOING(.body = "POST /paid", .body_size = 10);
    struct flotilla_sender *sender;
    char error[512];

    check(flotilla_sender_create(&sender, client, NULL, NULL, NULL, error, sizeof(error)), error);
    check(flotilla_send(sender, "webhooks", &call, error, sizeof(error)), error);
    flotilla_sender_destroy(sender);
}

static void fail_every_attempt(struct flotilla_client *client)
{
    struct flotilla_receiver *receiver;
    const struct flotilla_message *message;
    char error[512];

    check(flotilla_receiver_create(&receiver, client, "webhooks", NULL, TIMEOUT_MS, error, sizeof(error)),
          error);
    for (int i = 0; i < ATTEMPTS; i++) {
        check(flotilla_receive(receiver, TIMEOUT_MS, &message, error, sizeof(error)), error);
        printf("attempt %u failed\n", (unsigned)message->failures + 1);
        /* For an error that no retry can fix, call flotilla_reject instead. */
        flotilla_retry(message, FLOTILLA_QUEUE_DEFAULT, "503 Service Unavailable", NULL, 0);
    }
    flotilla_receiver_destroy(receiver);
}

static void print_header(const struct flotilla_message *message, const char *name)
{
    const struct flotilla_header *header = flotilla_message_header(message, name);
    if (header != NULL)
        printf("%s: %.*s\n", name, (int)header->value_size, (const char *)header->value);
}

/* Dead letters are the messages of an ordinary queue. */
static void receive_dead_letter(struct flotilla_client *client)
{
    struct flotilla_receiver *receiver;
    const struct flotilla_message *message;
    char error[512];

    check(
        flotilla_receiver_create(&receiver, client, "webhooks.dead", NULL, TIMEOUT_MS, error, sizeof(error)),
        error);
    check(flotilla_receive(receiver, TIMEOUT_MS, &message, error, sizeof(error)), error);
    print_header(message, "flotilla-dead-reason");
    print_header(message, "flotilla-dead-error");
    flotilla_ack(message, NULL, 0);
    flotilla_receiver_destroy(receiver);
}

int main(int argc, char **argv)
{
    struct flotilla_options *options = flotilla_options_create();
    struct flotilla_client *client;
    char error[512];

    check(flotilla_options_set(options, "environment", "true", error, sizeof(error)), error);
    check(flotilla_client_create(&client, argc > 1 ? argv[1] : NULL, options, error, sizeof(error)), error);
    flotilla_options_destroy(options);

    const char *const settings[] = {"max-attempts", "3", "backoff-min", "100ms"};
    check(flotilla_queue_create(client,
                                &FLOTILLA_QUEUE(.name = "webhooks", .settings = settings, .setting_count = 2),
                                TIMEOUT_MS, NULL, error, sizeof(error)),
          error);
    /* The first dead letter would create this queue, but a receiver needs it to exist. */
    check(flotilla_queue_create(client, &FLOTILLA_QUEUE(.name = "webhooks.dead"), TIMEOUT_MS, NULL, error,
                                sizeof(error)),
          error);
    send_call(client);
    fail_every_attempt(client);
    receive_dead_letter(client);
    flotilla_client_destroy(client);
    return 0;
}
