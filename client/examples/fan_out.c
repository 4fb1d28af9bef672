/* Fan-out: one record of a topic reaches the queues of three services (docs/how-to/routing.md).
 * The topic user.registered must exist.
 *
 *     example_fan_out 127.0.0.1:9192 */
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

enum { SERVICES = 3 };

static void produce(struct flotilla_client *client)
{
    struct flotilla_producer *producer;
    char error[512];

    check(flotilla_producer_create(&producer, client, NULL, NULL, NULL, error, sizeof(error)), error);
    struct flotilla_new_record outgoing = FLOTILLA_NEW_RECORD(.value = "ada", .value_size = 3);
    check(flotilla_produce_sync(producer, "user.registered", FLOTILLA_PARTITION_ANY, &outgoing, NULL, error,
                                sizeof(error)),
          error);
    flotilla_producer_destroy(producer);
}

static void receive_one(struct flotilla_client *client, const char *queue)
{
    struct flotilla_receiver *receiver;
    const struct flotilla_message *message;
    char error[512];

    check(flotilla_receiver_create(&receiver, client, queue, NULL, TIMEOUT_MS, error, sizeof(error)), error);
    check(flotilla_receive(receiver, TIMEOUT_MS, &message, error, sizeof(error)), error);
    printf("%s received %.*s\n", queue, (int)message->body_size, (const char *)message->body);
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

    const char *const queues[SERVICES] = {"crm", "newsletter", "analytics"};
    const char *const attached[] = {"topic", "user.registered"};
    for (int i = 0; i < SERVICES; i++)
        check(flotilla_queue_create(
                  client, &FLOTILLA_QUEUE(.name = queues[i], .settings = attached, .setting_count = 1),
                  TIMEOUT_MS, NULL, error, sizeof(error)),
              error);
    produce(client);
    for (int i = 0; i < SERVICES; i++)
        receive_one(client, queues[i]);
    flotilla_client_destroy(client);
    return 0;
}
