/* Produces one record and consumes it in a group. Run: flotilla topic create hello; hello */
#include <flotilla.h>
#include <stdio.h>

int main(int argc, char **argv)
{
    const char *bootstrap = argc > 1 ? argv[1] : "127.0.0.1:9192", *topic = "hello";
    char error[256] = "timed out";
    struct flotilla_client *client = NULL;
    struct flotilla_producer *producer = NULL;
    struct flotilla_consumer *consumer = NULL;
    struct flotilla_batch *batch = NULL;
    struct flotilla_options *options = flotilla_options_create();
    if (flotilla_options_set(options, "group", "outside", error, sizeof(error)) == 0 &&
        flotilla_options_from_environment(options, error, sizeof(error)) == 0 &&
        flotilla_client_create(&client, bootstrap, options, error, sizeof(error)) == 0 &&
        flotilla_producer_create(&producer, client, NULL, NULL, NULL, error, sizeof(error)) == 0 &&
        flotilla_produce_sync(producer, topic, FLOTILLA_PARTITION_ANY, FLOTILLA_TIMESTAMP_NOW, NULL, 0,
                              "hello", 5, NULL, 0, NULL, error, sizeof(error)) == 0 &&
        flotilla_consumer_create(&consumer, client, options, error, sizeof(error)) == 0 &&
        flotilla_consumer_join(consumer, &topic, 1, NULL, NULL, NULL, error, sizeof(error)) == 0)
        batch = flotilla_consumer_poll(consumer, 10000);
    const struct flotilla_record *record = batch != NULL ? flotilla_batch_next(batch) : NULL;
    printf("read: %.*s\n", record ? (int)record->value_size : 255, record ? (char *)record->value : error);
    flotilla_batch_release(batch);
    flotilla_consumer_destroy(consumer); /* Commits the offset and leaves the group. */
    flotilla_producer_destroy(producer);
    flotilla_client_destroy(client);
    flotilla_options_destroy(options);
    return record == NULL;
}
