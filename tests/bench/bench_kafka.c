/* Measures reads and failover of one cluster through librdkafka, and the client's own limit for reads. The
 * commands on its command line kill and restart node {}. tests/bench/librdkafka.py starts the cluster. */
#include "tests/bench/kafka_client.h"
#include "tests/bench/kafka_stub.h"
#include <stdio.h>
#include <stdlib.h>

enum { READ_RECORDS = 600000 /* Each record is 1 KiB. */, FILL_MAX_S = 60, KILLS = 5 };

static void print_read(const char *source, struct read_figures f)
{
    if (f.mb_per_s == 0) {
        fprintf(stderr, "not measured without root: consume from %s\n", source);
        return;
    }
    printf("consume from %s: %.0f MB/s, with CPU times of %.2f s/GB for the nodes and %.2f for the client\n",
           source, f.mb_per_s, f.node_cpu_s, f.client_cpu_s);
}

static void measure_consuming(struct meter *m)
{
    char topic[TOPIC_SIZE];
    meter_create_topic(m, topic, PARTITIONS);
    rd_kafka_t *client = meter_client(m, RD_KAFKA_PRODUCER, "5");
    meter_produce(m, client, topic, FILL_MAX_S, READ_RECORDS);
    rd_kafka_destroy(client);
    print_read("the page cache", meter_consume(m, topic, false));
    print_read("the disk", meter_consume(m, topic, true));
}

/* Measures the client's maximum read rate on this machine, using the stub broker. */
static void measure_client_limit(double seconds)
{
    struct kafka_stub stub;
    kafka_stub_start(&stub, PARTITIONS, READ_RECORDS / PARTITIONS);
    struct meter m = {.bootstrap = stub.bootstrap, .seconds = seconds, .processes = {{stub.pid}, 1}};
    print_read("a stub broker", meter_consume(&m, "limit", false));
    kafka_stub_stop(&stub);
}

int main(int argc, char **argv)
{
    struct meter m = {.kills = KILLS};
    if (argc != 6 || !host_processes_parse(&m.processes, argv[2]))
        meter_die("usage", "BOOTSTRAP PID,... SECONDS KILL_COMMAND RESTART_COMMAND");
    m.bootstrap = argv[1];
    m.seconds = atof(argv[3]);
    m.kill = argv[4];
    m.revive = argv[5];
    measure_client_limit(m.seconds);
    measure_consuming(&m);
    meter_fail_over(&m);
    printf("pause after kill -9 of the leader: median %.0f ms, longest %.0f ms\n", meter_quantile_ms(&m, 0.5),
           meter_quantile_ms(&m, 1));
    free(m.latencies_ms);
    return 0;
}
