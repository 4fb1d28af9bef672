/* Load levelling: a queue takes a burst of 400 orders, and delivers 200 per second
 * (docs/how-to/delays-and-rates.md).
 *
 *     example_levelling 127.0.0.1:9192 */
#include <flotilla_queues.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

enum { TIMEOUT_MS = 30000 };

static void check(int status, const char *error)
{
    if (status != 0) {
        fprintf(stderr, "%s\n", error);
        exit(1);
    }
}

enum { ORDERS = 400 };

static double now_s(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static void send_burst(struct flotilla_client *client)
{
    struct flotilla_outgoing order = FLOTILLA_OUTGOING(.body = "1 ticket", .body_size = 8);
    struct flotilla_sender *sender;
    char error[512];

    check(flotilla_sender_create(&sender, client, NULL, NULL, NULL, error, sizeof(error)), error);
    for (int i = 0; i < ORDERS; i++)
        check(flotilla_send_async(sender, "tickets", &order, NULL, error, sizeof(error)), error);
    check(flotilla_sender_flush(sender, -1, error, sizeof(error)), error);
    flotilla_sender_destroy(sender);
}

/* The queue limits the rate, so the receiver needs no timer. */
static void drain(struct flotilla_client *client)
{
    struct flotilla_receiver *receiver;
    const struct flotilla_message *message;
    char error[512];

    check(flotilla_receiver_create(&receiver, client, "tickets", NULL, TIMEOUT_MS, error, sizeof(error)),
          error);
    for (int i = 0; i < ORDERS; i++) {
        check(flotilla_receive(receiver, TIMEOUT_MS, &message, error, sizeof(error)), error);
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

    const char *const settings[] = {"rate", "200"};
    check(flotilla_queue_create(client,
                                &FLOTILLA_QUEUE(.name = "tickets", .settings = settings, .setting_count = 1),
                                TIMEOUT_MS, NULL, error, sizeof(error)),
          error);
    double start_s = now_s();
    send_burst(client);
    double sent_s = now_s();
    drain(client);
    printf("sent %d orders in %.2f s, and drained them in %.2f s\n", ORDERS, sent_s - start_s,
           now_s() - sent_s);
    flotilla_client_destroy(client);
    return 0;
}
