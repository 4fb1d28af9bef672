/* Spawns a Kafka driver process, feeds it records and reads its events. */
#include "tests/torture/kafka_client.h"

#include "client/cli/workload/source.h"
#include "proto/util/minmax.h"
#include "tests/cluster/support/users.h"
#include "tests/torture/torture.h"
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { CREATE_TIMEOUT_MS = 60000, FEED_INTERVAL_MS = 5, LINE_SIZE = 1024 };

/* Returns false when the driver has exited. */
static bool feed_record(struct kafka_client *client, uint64_t number)
{
    const struct workload_source *source = &client->verifier.source;
    char scratch[LINE_SIZE], line[LINE_SIZE];
    const void *key, *value;
    size_t key_size, value_size;
    source->message(source->data, number, &key, &key_size, &value, &value_size, scratch, sizeof(scratch));
    snprintf(line, sizeof(line), "%" PRIu64 " %.*s %.*s\n", number, (int)key_size, (const char *)key,
             (int)value_size, (const char *)value);
    return send(client->driver.socket, line, strlen(line), MSG_NOSIGNAL) == (ssize_t)strlen(line);
}

static void *feeder_main(void *argument)
{
    struct kafka_client *client = argument;
    uint64_t start_ns = cli_now_ns();
    while (!client->load_ends && client->sent < client->verifier.produced.count) {
        uint64_t due = (cli_now_ns() - start_ns) / 1000000 * client->rate / 1000;
        if (client->sent >= due) {
            cli_sleep_ms(FEED_INTERVAL_MS);
        } else if (feed_record(client, client->sent)) {
            client->sent++;
        } else {
            break;
        }
    }
    client->is_feeding = false;
    return NULL;
}

static void *listener_main(void *argument)
{
    struct kafka_client *client = argument;
    FILE *events = fdopen(fcntl(client->driver.socket, F_DUPFD_CLOEXEC, 0), "r");
    char *line = NULL;
    size_t capacity = 0;
    ssize_t size;
    if (events == NULL) {
        abort();
    }
    /* Killing the driver may cut its last line short. */
    while ((size = getline(&line, &capacity, events)) > 0 && line[size - 1] == '\n') {
        line[size - 1] = '\0';
        kafka_verifier_enter(&client->verifier, line);
    }
    if (!client->is_stopping) {
        kafka_verifier_enter(&client->verifier, "error the driver exited");
    }
    free(line);
    fclose(events);
    return NULL;
}

void kafka_client_start(struct kafka_client *client, struct scenario *scenario,
                        const struct scenario_options *options)
{
    char error[512] = "";
    if (flotilla_topic_create(scenario->client,
                              &FLOTILLA_TOPIC(.name = client->name, .partitions = KAFKA_PARTITIONS,
                                              .replicas = NODES, .settings = options->config,
                                              .setting_count = options->config_count),
                              CREATE_TIMEOUT_MS, error, sizeof(error)) != 0) {
        fail_msg("cannot create %s: %s", client->name, error);
    }
    struct client_profile user = {.tls = false};
    if (scenario->cluster.secure && !user_create(&scenario->cluster, scenario->client, client->name,
                                                 client->name, &client->name, 1, &user)) {
        fail_msg("%s", scenario->cluster.error);
    }
    kafka_verifier_init(&client->verifier, workload_orders, options->count);
    snprintf(client->log_path, sizeof(client->log_path), "%s/%s.log", scenario->cluster.directory,
             client->name);
    int status = driver_start(&client->driver, client->command, &scenario->cluster, client->name,
                              client->name, &user, client->log_path);
    if (status != 0) {
        fail_msg("cannot start %s: %s", client->command[0], strerror(status));
    }
    client->rate = min_u64(scenario->workload.rate, KAFKA_RATE_MAX);
    client->is_feeding = true;
    assert_int_equal(pthread_create(&client->listener, NULL, listener_main, client), 0);
    assert_int_equal(pthread_create(&client->feeder, NULL, feeder_main, client), 0);
}

void kafka_client_end_load(struct kafka_client *client)
{
    client->load_ends = true;
}

void kafka_client_stop(struct kafka_client *client)
{
    client->load_ends = true;
    client->is_stopping = true;
    driver_kill(&client->driver);
    pthread_join(client->feeder, NULL);
    pthread_join(client->listener, NULL);
    close(client->driver.socket);
}

void kafka_client_close(struct kafka_client *client)
{
    kafka_verifier_close(&client->verifier);
    unlink(client->log_path);
}
