/* Produces one record and consumes it in a group. Run: flotilla topic create hello; hello */
#include <flotilla.h>
#include <stdio.h>

int main(int argc, char **argv)
{
    const char *bootstrap = argc > 1 ? argv[1] : NULL, *topic = "hello";
    char error[256] = "";
    struct flotilla_client *client = NULL;
    struct flotilla_producer *producer = NULL;
    struct flotilla_consumer *consumer = NULL;
    struct flotilla_batch *batch = NULL;
    struct flotilla_options *options = flotilla_options_create();
    struct flotilla_new_record hello = FLOTILLA_NEW_RECORD(.value = "hello", .value_size = 5);
    struct flotilla_subscription subscription = FLOTILLA_SUBSCRIPTION(.topics = &topic, .topic_count = 1);
    if (flotilla_options_set(options, "group", "outside", error, sizeof(error)) == 0 &&
        flotilla_options_set(options, "environment", "true", error, sizeof(error)) == 0 &&
        flotilla_client_create(&client, bootstrap, options, error, sizeof(error)) == 0 &&
        flotilla_producer_create(&producer, client, NULL, NULL, NULL, error, sizeof(error)) == 0 &&
        flotilla_produce_sync(producer, topic, FLOTILLA_PARTITION_ANY, &hello, NULL, error, sizeof(error)) ==
            0 &&
        flotilla_consumer_create(&consumer, client, options, error, sizeof(error)) == 0 &&
        flotilla_consumer_join(consumer, &subscription, error, sizeof(error)) == 0)
        flotilla_consumer_poll(consumer, 10000, &batch, error, sizeof(error));
    const struct flotilla_record *record = batch != NULL ? flotilla_batch_next(batch) : NULL;
    printf("read: %.*s\n", record ? (int)record->value_size : 255, record ? (char *)record->value : error);
    flotilla_batch_release(batch);
    flotilla_consumer_destroy(consumer); /* Commits the offset and leaves the group. */
    flotilla_producer_destroy(producer);
    flotilla_client_destroy(client);
    flotilla_options_destroy(options);
    return record == NULL;
}
