/* Delivery guarantees: a queue stores a repeated message once, and delivers a message again if its
 * receiver ends without settling it (docs/how-to/duplicates-and-order.md).
 *
 *     example_guarantees 127.0.0.1:9192 */
#include <flotilla_queues.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { TIMEOUT_MS = 30000 };

static void check(int status, const char *error)
{
    if (status != 0) {
        fprintf(stderr, "%s\n", error);
        exit(1);
    }
}

static void on_confirmation(void *data, const struct flotilla_confirmation *confirmation)
{
    int *stored = data;
    *stored += confirmation->status == 0 && !confirmation->is_duplicate;
}

static void send_twice(struct flotilla_client *client)
{
    char id[32];
    snprintf(id, sizeof(id), "refund-%ld", (long)getpid()); /* Each run is a different refund. */
    struct flotilla_outgoing refund = FLOTILLA_OUTGOING(.body = "20 EUR", .body_size = 6, .id = id);
    struct flotilla_sender *sender;
    int stored = 0;
    char error[512];

    check(flotilla_sender_create(&sender, client, NULL, on_confirmation, &stored, error, sizeof(error)),
          error);
    for (int i = 0; i < 2; i++) {
        check(flotilla_send_async(sender, "refunds", &refund, NULL, error, sizeof(error)), error);
        check(flotilla_sender_flush(sender, -1, error, sizeof(error)), error);
    }
    flotilla_sender_destroy(sender);
    printf("sent 2, stored %d\n", stored);
}

static void receive(struct flotilla_client *client, bool settles)
{
    struct flotilla_receiver *receiver;
    const struct flotilla_message *message;
    char error[512];

    check(flotilla_receiver_create(&receiver, client, "refunds", NULL, TIMEOUT_MS, error, sizeof(error)),
          error);
    check(flotilla_receive(receiver, TIMEOUT_MS, &message, error, sizeof(error)), error);
    printf("delivery %u\n", (unsigned)message->deliveries);
    if (settles) {
        flotilla_ack(message, NULL, 0);
        /* After a successful flush, the message is never delivered again. */
        check(flotilla_receiver_flush(receiver, TIMEOUT_MS, error, sizeof(error)), error);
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

    const char *const settings[] = {"dedup-window", "1m"};
    check(flotilla_queue_create(client,
                                &FLOTILLA_QUEUE(.name = "refunds", .settings = settings, .setting_count = 1),
                                TIMEOUT_MS, NULL, error, sizeof(error)),
          error);
    send_twice(client);
    receive(client, false);
    receive(client, true);
    flotilla_client_destroy(client);
    return 0;
}
