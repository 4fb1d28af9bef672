/* Delayed delivery: messages arrive in the order of their due times (docs/how-to/delays-and-rates.md).
 *
 *     example_delay 127.0.0.1:9192 */
#include <flotilla_queues.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { TIMEOUT_MS = 30000 };

static void check(int status, const char *error)
{
    if (status != 0) {
        fprintf(stderr, "%s\n", error);
        exit(1);
    }
}

static void send_timers(struct flotilla_client *client)
{
    const struct {
        const char *text;
        int64_t delay_ms;
    } timers[] = {{"third", 2000}, {"first", 100}, {"second", 1000}};
    struct flotilla_sender *sender;
    char error[512];

    check(flotilla_sender_create(&sender, client, NULL, NULL, NULL, error, sizeof(error)), error);
    for (size_t i = 0; i < sizeof(timers) / sizeof(timers[0]); i++) {
        struct flotilla_outgoing message =
            FLOTILLA_OUTGOING(.body = timers[i].text, .body_size = strlen(timers[i].text),
                              .delay_ms = timers[i].delay_ms);
        check(flotilla_send_async(sender, "timers", &message, NULL, error, sizeof(error)), error);
    }
    check(flotilla_sender_flush(sender, -1, error, sizeof(error)), error);
    flotilla_sender_destroy(sender);
}

static void receive_timers(struct flotilla_client *client)
{
    struct flotilla_receiver *receiver;
    const struct flotilla_message *message;
    char error[512];

    check(flotilla_receiver_create(&receiver, client, "timers", NULL, TIMEOUT_MS, error, sizeof(error)),
          error);
    for (int i = 0; i < 3; i++) {
        check(flotilla_receive(receiver, TIMEOUT_MS, &message, error, sizeof(error)), error);
        printf("%.*s\n", (int)message->body_size, (const char *)message->body);
        flotilla_ack(message, NULL, 0);
    }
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
    check(flotilla_queue_create(client, &FLOTILLA_QUEUE(.name = "timers"), TIMEOUT_MS, NULL, error,
                                sizeof(error)),
          error);
    send_timers(client);
    receive_timers(client);
    flotilla_client_destroy(client);
    return 0;
}
