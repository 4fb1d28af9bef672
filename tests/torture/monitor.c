/* Implements the thread that samples acknowledgements and committed offsets. */
#include "tests/torture/monitor.h"

#include "client/cli/base/connect_profile.h"
#include "tests/torture/torture.h"

enum { SAMPLE_INTERVAL_MS = 100, QUERY_TIMEOUT_MS = 2000, PROGRESS_TIMEOUT_MS = 3 * PAUSE_LIMIT_MS };
/* For a client that has had no acknowledgement yet. On a busy machine, a JVM takes a minute to start. */
enum { START_TIMEOUT_MS = 240000 };

static void query_commits(struct monitor *monitor, struct monitored_client *client)
{
    const struct flotilla_offsets *list = NULL;
    uint64_t offsets[VERIFIER_PARTITIONS_MAX] = {0};
    commits_query_begin(client->commits);
    if (flotilla_group_offsets(monitor->connection, client->group, client->topic, QUERY_TIMEOUT_MS, &list,
                               NULL, 0) != 0) {
        return;
    }
    for (size_t i = 0; i < list->count; i++) {
        const struct flotilla_group_offset *entry = list->offsets[i];
        if (entry->partition < client->partitions && entry->offset > 0) {
            offsets[entry->partition] = (uint64_t)entry->offset;
        }
    }
    flotilla_result_free(list);
    commits_query_end(client->commits, offsets);
}

const _Atomic uint64_t *monitor_committed(const struct monitored_client *client)
{
    return client->kafka != NULL ? client->commits->confirmed : client->commits->stored;
}

static void sample(struct monitor *monitor, struct pause_meter *meter, const _Atomic uint64_t *counters)
{
    uint64_t values[VERIFIER_PARTITIONS_MAX];
    for (unsigned p = 0; p < meter->partitions; p++) {
        values[p] = counters[p];
    }
    uint64_t now_ns = cli_now_ns();
    pause_sample(meter, values, now_ns, monitor->available_since_ns);
}

static void *monitor_main(void *argument)
{
    struct monitor *monitor = argument;
    while (!monitor->stop) {
        for (unsigned i = 0; i < monitor->count; i++) {
            struct monitored_client *client = &monitor->clients[i];
            query_commits(monitor, client);
            sample(monitor, &client->ack_pause, client->produced->acknowledged_in);
            sample(monitor, &client->commit_pause, monitor_committed(client));
        }
        cli_sleep_ms(SAMPLE_INTERVAL_MS);
    }
    return NULL;
}

void monitor_start(struct monitor *monitor, const char *bootstrap, const struct client_profile *profile)
{
    for (unsigned i = 0; i < monitor->count; i++) {
        struct monitored_client *client = &monitor->clients[i];
        client->ack_pause = client->commit_pause = (struct pause_meter){.partitions = client->partitions};
    }
    monitor_expect_outage(monitor);
    assert_int_equal(cli_connect_profile(&monitor->connection, bootstrap, profile, NULL, NULL, 0), 0);
    assert_int_equal(pthread_create(&monitor->thread, NULL, monitor_main, monitor), 0);
}

void monitor_stop(struct monitor *monitor)
{
    monitor->stop = true;
    pthread_join(monitor->thread, NULL);
    flotilla_client_destroy(monitor->connection);
}

void monitor_expect_outage(struct monitor *monitor)
{
    monitor->available_since_ns = PAUSE_OUTAGE;
}

void monitor_expect_service(struct monitor *monitor, uint64_t since_ns)
{
    monitor->available_since_ns = since_ns;
}

static void wait_for_partition(const struct monitored_client *client, unsigned partition,
                               uint64_t acknowledged, uint64_t began_ns)
{
    unsigned timeout_ms = acknowledged == 0 ? START_TIMEOUT_MS : PROGRESS_TIMEOUT_MS;
    for (;;) {
        bool has_acks = client->produced->acknowledged_in[partition] > acknowledged;
        /* Offsets start at 0 and have no gaps, so a committed offset above `acknowledged` covers a new
         * record. */
        if (has_acks && monitor_committed(client)[partition] > acknowledged) {
            return;
        }
        if (client->kafka != NULL && client->kafka->errors > 0) {
            fail_msg("%s: %s", client->library, client->kafka->first_error);
        }
        if (cli_now_ns() - began_ns > (uint64_t)timeout_ms * 1000000) {
            fail_msg("%s, group %s: no %s in partition %u for %u s", client->library, client->group,
                     has_acks ? "commit" : "acknowledgement", partition, timeout_ms / 1000);
        }
        cli_sleep_ms(5);
    }
}

void monitor_wait_progress(struct monitor *monitor)
{
    uint64_t acknowledged[MONITOR_CLIENTS_MAX][VERIFIER_PARTITIONS_MAX];
    uint64_t began_ns = cli_now_ns();
    for (unsigned i = 0; i < monitor->count; i++) {
        for (unsigned p = 0; p < VERIFIER_PARTITIONS_MAX; p++) {
            acknowledged[i][p] = monitor->clients[i].produced->acknowledged_in[p];
        }
    }
    for (unsigned i = 0; i < monitor->count; i++) {
        for (unsigned p = 0; p < monitor->clients[i].partitions; p++) {
            wait_for_partition(&monitor->clients[i], p, acknowledged[i][p], began_ns);
        }
    }
}
