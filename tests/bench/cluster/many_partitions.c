/* Benchmarks with many partitions: topic creation, and failover of a node that leads many partitions. */
#include "tests/bench/support/bench.h"

#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>

enum { TIMEOUT_MS = 60000, POLL_MS = 10 };

static double ms_since(uint64_t began_ns)
{
    return (double)(cli_now_ns() - began_ns) / 1e6;
}

/* ---- producing to every partition ---- */

static void on_delivery(void *data, const struct flotilla_delivery *d)
{
    _Atomic unsigned *failed = data;
    *failed += d->status != 0;
}

static struct flotilla_producer *open_producer(struct bench_cluster *b, _Atomic unsigned *failed)
{
    struct flotilla_producer *producer = NULL;
    char error[512] = "";
    if (flotilla_producer_create(&producer, b->client, NULL, on_delivery, failed, error, sizeof(error)) !=
        0) {
        cli_error(b->command, "%s", error);
    }
    return producer;
}

static bool send_to(struct flotilla_producer *producer, const char *topic, size_t partition)
{
    struct flotilla_new_record outgoing = FLOTILLA_NEW_RECORD(.value = "scale", .value_size = 5);
    return flotilla_produce(producer, topic, (int32_t)partition, &outgoing, NULL, 0) == 0;
}

static bool produce_to_all(struct flotilla_producer *producer, const char *topic, uint32_t partitions)
{
    bool ok = true;
    for (uint32_t i = 0; ok && i < partitions; i++) {
        ok = send_to(producer, topic, i);
    }
    return ok && flotilla_producer_flush(producer, TIMEOUT_MS, NULL, 0) == 0;
}

/* Destroys the producer. Returns false if any record failed. */
static bool close_producer(struct bench_cluster *b, struct flotilla_producer *producer,
                           _Atomic unsigned *failed)
{
    if (producer != NULL) {
        flotilla_producer_destroy(producer);
    }
    if (*failed > 0) {
        cli_error(b->command, "%u records failed", (unsigned)*failed);
    }
    return *failed == 0;
}

/* ---- leaders ---- */

/* Returns the number of partitions that `node` leads. For node 0, returns the number without a leader. */
static uint32_t count_led(const struct flotilla_topic_info *info, unsigned node)
{
    uint32_t led = 0;
    for (size_t i = 0; i < info->partition_count; i++) {
        led += info->partitions[i]->leader_id == node;
    }
    return led;
}

/* Waits until every partition has a leader and `node` leads at least `led` of them. Returns the topic's
 * description, which the caller frees, or NULL on a timeout. */
static const struct flotilla_topic_info *wait_for_leaders(struct bench_cluster *b, const char *topic,
                                                          unsigned node, uint32_t led)
{
    uint64_t deadline = cli_now_ns() + TIMEOUT_MS * 1000000ull;
    while (cli_now_ns() < deadline) {
        const struct flotilla_topic_info *info = NULL;
        if (flotilla_topic_describe(b->client, topic, TIMEOUT_MS, &info, NULL, 0) == 0) {
            if (count_led(info, 0) == 0 && count_led(info, node) >= led) {
                return info;
            }
            flotilla_result_free(info);
        }
        cli_sleep_ms(POLL_MS);
    }
    cli_error(b->command, "the partitions of %s do not have the expected leaders after %d ms", topic,
              TIMEOUT_MS);
    return NULL;
}

/* ---- measurements ---- */

bool bench_create_topic(struct bench_cluster *b, uint32_t partitions, double *led_ms, double *written_ms)
{
    char topic[64];
    _Atomic unsigned failed = 0;
    struct flotilla_producer *producer = open_producer(b, &failed);
    uint64_t began = cli_now_ns();
    bool ok = producer != NULL && bench_create_unique_topic(b, "scale", partitions, topic, sizeof(topic));
    const struct flotilla_topic_info *info = ok ? wait_for_leaders(b, topic, 0, 0) : NULL;
    *led_ms = ms_since(began);
    ok = info != NULL && produce_to_all(producer, topic, partitions);
    *written_ms = ms_since(began);
    flotilla_result_free(info);
    return close_producer(b, producer, &failed) && ok;
}

/* Kills the node and measures the time until every partition that it led has acknowledged a record. Returns
 * false on an error. */
static bool time_failover(struct bench_cluster *b, struct flotilla_producer *producer, const char *topic,
                          unsigned node, uint32_t led, struct samples *s)
{
    const struct flotilla_topic_info *info = wait_for_leaders(b, topic, node, led);
    uint64_t began = cli_now_ns();
    bool ok = info != NULL && local_signal(&b->local, node, SIGKILL);
    for (size_t i = 0; ok && i < info->partition_count; i++) {
        ok = info->partitions[i]->leader_id != node || send_to(producer, topic, i);
    }
    ok = ok && flotilla_producer_flush(producer, TIMEOUT_MS, NULL, 0) == 0;
    samples_add(s, cli_now_ns() - began);
    flotilla_result_free(info);
    return ok;
}

bool bench_mass_failover(struct bench_cluster *b, struct bench_report *r, uint32_t led, unsigned times)
{
    char topic[64];
    _Atomic unsigned failed = 0;
    struct samples s = {NULL, 0, 0, false};
    uint32_t partitions = led * b->local.count;
    struct flotilla_producer *producer = open_producer(b, &failed);
    bool ok = producer != NULL && bench_create_unique_topic(b, "failover", partitions, topic, sizeof(topic));
    for (unsigned i = 0; ok && i < times; i++) {
        unsigned node = b->local.nodes[0].id;
        double start_ms;
        ok = produce_to_all(producer, topic, partitions) &&
             time_failover(b, producer, topic, node, led, &s) && bench_stop_and_start(b, node, 0, &start_ms);
    }
    if (ok) {
        bench_add(r, samples_ms(&s, 0.5), "ms",
                  "kill -9 of the leader of %u partitions, until all accept records, p50", led);
        bench_target_at_most(bench_add(r, samples_ms(&s, 1), "ms", "  slowest of %u", times), 1000);
    }
    samples_close(&s);
    return close_producer(b, producer, &failed) && ok;
}
