/* libflotilla. See ../clients.py. */
#include <flotilla.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

enum { LANES = 3, PACE_MS = 200, ERROR_SIZE = 512 };

static struct flotilla_producer *producer;
static const char *name;

static void check(int status, const char *error)
{
    if (status != 0) {
        fprintf(stderr, "%s\n", error);
        exit(1);
    }
}

static void *produce(void *argument)
{
    int lane = *(int *)argument;
    char value[16], error[ERROR_SIZE];

    for (int number = 0;; number++) {
        size_t size = (size_t)snprintf(value, sizeof(value), "%d", number);
        if (flotilla_produce_sync(producer, name, lane,
                                  &FLOTILLA_NEW_RECORD(.value = value, .value_size = size), NULL, error,
                                  sizeof(error)) == 0) {
            printf("sent %d %d\n", lane, number);
        } else {
            printf("failed %s\n", error);
        }
        poll(NULL, 0, PACE_MS);
    }
    return NULL;
}

static void consume(struct flotilla_consumer *consumer)
{
    struct flotilla_batch *batch;
    const struct flotilla_record *r;
    char error[ERROR_SIZE];

    check(flotilla_consumer_poll(consumer, -1, &batch, error, sizeof(error)), error);
    while ((r = flotilla_batch_next(batch)) != NULL) {
        printf("received %d %.*s\n", (int)r->partition, (int)r->value_size, (const char *)r->value);
    }
    flotilla_batch_release(batch);
}

int main(int argc, char **argv)
{
    static int lanes[LANES] = {0, 1, 2};
    struct flotilla_options *options = flotilla_options_create();
    struct flotilla_client *client;
    struct flotilla_consumer *consumer;
    char error[ERROR_SIZE];

    check(argc != 3, "usage: torture_libflotilla HOST:PORT,... NAME");
    name = argv[2];
    setvbuf(stdout, NULL, _IOLBF, 0);
    check(flotilla_options_set(options, "group", name, error, sizeof(error)), error);
    check(flotilla_client_create(&client, argv[1], options, error, sizeof(error)), error);
    check(flotilla_producer_create(&producer, client, options, NULL, NULL, error, sizeof(error)), error);
    check(flotilla_consumer_create(&consumer, client, options, error, sizeof(error)), error);
    check(flotilla_consumer_join(consumer, &FLOTILLA_SUBSCRIPTION(.topics = &name, .topic_count = 1), error,
                                 sizeof(error)),
          error);
    for (int i = 0; i < LANES; i++) {
        pthread_t thread;
        check(pthread_create(&thread, NULL, produce, &lanes[i]), "cannot start a thread");
    }
    for (;;) {
        consume(consumer);
    }
}
