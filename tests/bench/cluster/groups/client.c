/* Measures the CPU cost of the client library at 100,000 small records per second. */
#include "tests/bench/support/bench.h"

#include <stdlib.h>
#include <string.h>

enum { RATE = 100000, TICK_US = 1000, RECORD_SIZE = 100, PARTITIONS = 12, FLUSH_MS = 30000 };
static const double SECONDS = 5;

/* Sends the records in one burst per tick, because a sleep per record would cost more CPU time than the
 * record itself. Returns 0 or a library error. */
static int send_at_rate(struct flotilla_producer *producer, const char *topic, char *error, size_t error_size)
{
    const char value[RECORD_SIZE] = "an example event from a service";
    uint64_t began = cli_now_ns(), due = began;
    int status = 0;
    while (status == 0 && due < began + (uint64_t)(SECONDS * 1e9)) {
        for (int i = 0; status == 0 && i < RATE / (1000000 / TICK_US); i++) {
            struct flotilla_new_record outgoing =
                FLOTILLA_NEW_RECORD(.value = value, .value_size = sizeof(value));
            status = flotilla_produce(producer, topic, FLOTILLA_PARTITION_ANY, &outgoing, error, error_size);
        }
        due += TICK_US * 1000;
        uint64_t now = cli_now_ns();
        if (now + 1000000 <= due) {
            cli_sleep_ms((int64_t)(due - now) / 1000000);
        }
    }
    return status != 0 ? status : flotilla_producer_flush(producer, FLUSH_MS, error, error_size);
}

bool bench_client_cost(struct bench_cluster *b, struct bench_report *r)
{
    struct flotilla_producer *producer = NULL;
    char topic[64], error[512] = "";
    if (!bench_create_unique_topic(b, "client", PARTITIONS, topic, sizeof(topic)) ||
        flotilla_producer_create(&producer, b->client, NULL, NULL, NULL, error, sizeof(error)) != 0) {
        return false;
    }
    fprintf(stderr, "client: measuring CPU time at %d records/s\n", RATE);
    double cpu = bench_client_cpu_seconds();
    uint64_t began = cli_now_ns();
    int status = send_at_rate(producer, topic, error, sizeof(error));
    cpu = bench_client_cpu_seconds() - cpu;
    double seconds = (double)(cli_now_ns() - began) / 1e9;
    if (status != 0) {
        cli_error(b->command, "cannot measure the client's CPU time: %s", error);
    }
    flotilla_producer_destroy(producer);
    bench_add(r, RATE * SECONDS / seconds, "records/s", "client: produced, %d B each, acks=all", RECORD_SIZE);
    bench_target_at_most(bench_add(r, cpu / seconds, "cores", "client: CPU time at %d records/s", RATE), 0.5);
    return status == 0;
}
