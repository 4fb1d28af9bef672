#include "tests/bench/cluster/steady/nodes.h"

#include "client/cli/util/operation.h"
#include "tests/cluster/support/scrape.h"
#include <math.h>
#include <stdlib.h>
#include <string.h>

enum {
    POLL_MS = 3000,
    POLLS_MAX = 200,
    LIGHT_POLLS = 120, /* A load is light if it would need more polls to write as much as the WAL holds. */
    WAL_FILES_MIN = 16,
    /* The added load spreads over many partitions, because large appends bypass the WAL. */
    FILL_PARTITIONS_PER_NODE = 16,
    FILL_RATE_PER_NODE = 400,
    FILL_RECORD_BYTES = 16384,
};

static const char *const series[NODE_VALUES] = {
    [CPU_SECONDS] = "flotilla_cpu_seconds_total",
    [FRAMES] = "flotilla_wal_sync_seconds_count",
    [FRAME_SYNCS] = "flotilla_disk_syncs_total{kind=\"frame\"",
    [OTHER_SYNCS] = "flotilla_disk_syncs_total{kind=\"other\"",
    [WAL_WRITTEN] = "flotilla_wal_written_bytes_total",
    [WAL_USED] = "flotilla_wal_used_bytes",
    [WAL_LIMIT] = "flotilla_wal_limit_bytes",
    [BACKUP_CUTS] = "flotilla_backup_cuts_total",
    [BACKUP_BYTES] = "flotilla_bucket_sent_bytes_total",
};

/* ---- metrics ---- */

static bool read_listener(const struct bench_cluster *b, const json_t *listener, double values[NODE_VALUES])
{
    char address[300];
    int status = 0;
    const char *host = cli_member_text(listener, "host");
    bool has_tls = strcmp(cli_member_text(listener, "security"), "plaintext") != 0;
    snprintf(address, sizeof(address), strchr(host, ':') != NULL ? "[%s]:%d" : "%s:%d", host,
             (int)cli_member_integer(listener, "port"));
    char *page = scrape_address(address, has_tls ? &b->target.profile : NULL, "/metrics", &status);
    for (unsigned i = 0; status == 200 && i < NODE_VALUES; i++) {
        double value = scrape_sum(page, series[i]);
        values[i] = value < 0 ? NAN : value;
    }
    free(page);
    return status == 200;
}

static bool read_node(const struct bench_cluster *b, const json_t *node, double values[NODE_VALUES])
{
    const json_t *listeners = cli_member(node, "listeners");
    for (size_t i = 0; i < json_array_size(listeners); i++) {
        const json_t *listener = json_array_get(listeners, i);
        if (strcmp(cli_member_text(listener, "protocol"), PROTOCOL_HTTP) == 0 &&
            read_listener(b, listener, values)) {
            return true;
        }
    }
    cli_error(b->command,
              "cannot read the metrics of node %d; this host must reach an HTTP listener of each node, "
              "and a login needs TLS and the right to monitor the cluster",
              (int)cli_member_integer(node, "id"));
    return false;
}

bool nodes_read(struct bench_cluster *b, struct node_values *values)
{
    struct error error;
    json_t *cluster;
    *values = (struct node_values){.count = 0};
    if (cli_cluster_status(b->client, (int)b->target.timeout_ms, &cluster, &error) != 0) {
        cli_error(b->command, "cannot list the nodes: %s", error.message);
        return false;
    }
    const json_t *nodes = cli_member(cluster, "nodes");
    bool ok = true;
    for (; ok && values->count < json_array_size(nodes) && values->count < LOCAL_NODES_MAX; values->count++) {
        ok = read_node(b, json_array_get(nodes, values->count), values->of[values->count]);
        for (unsigned i = 0; i < NODE_VALUES; i++) {
            values->total[i] += values->of[values->count][i];
        }
    }
    json_decref(cluster);
    return ok;
}

/* ---- the warm-up ---- */

struct warm_up {
    struct node_values first, now;
    /* The written bytes at which a node has recycled a file, or 0 while that is unknown. */
    double goals[LOCAL_NODES_MAX];
    char topic[64]; /* That of the added load; empty until it is needed. */
};

/* A WAL that has written more than its files in use can hold has released a file. That file is the next one
 * that it prepares, so it is recycled at most one file's size later. */
static bool has_recycled(struct warm_up *w, unsigned node)
{
    const double *v = w->now.of[node];
    if (w->goals[node] == 0 && v[WAL_WRITTEN] > v[WAL_USED]) {
        w->goals[node] = v[WAL_WRITTEN] + v[WAL_LIMIT] / WAL_FILES_MIN;
    }
    return v[WAL_WRITTEN] >= v[WAL_LIMIT] || (w->goals[node] > 0 && v[WAL_WRITTEN] >= w->goals[node]);
}

/* It takes the average since the first poll, because one stall must not decide. */
static bool is_light(const struct warm_up *w, unsigned node, unsigned poll)
{
    const double *v = w->now.of[node];
    return poll >= 2 && (v[WAL_WRITTEN] - w->first.of[node][WAL_WRITTEN]) / poll * LIGHT_POLLS < v[WAL_LIMIT];
}

static bool add_load(struct bench_cluster *b, struct warm_up *w)
{
    struct bench_load_result result;
    const struct bench_load load = {.partitions = w->now.count * FILL_PARTITIONS_PER_NODE,
                                    .record_size = FILL_RECORD_BYTES,
                                    .seconds = POLL_MS / 1000.0,
                                    .acks = "all",
                                    .rate = w->now.count * FILL_RATE_PER_NODE,
                                    .has_keys = true};
    if (w->topic[0] == 0 &&
        !bench_create_unique_topic(b, "warm-up", load.partitions, w->topic, sizeof(w->topic))) {
        return false;
    }
    bool ok = bench_produce(b->client, w->topic, &load, &result);
    if (!ok) {
        cli_error(b->command, "the load of the warm-up has failed: %s", result.error);
    }
    bench_load_close(&result);
    return ok;
}

bool nodes_warm_up(struct bench_cluster *b, int64_t settle_ms, const _Atomic bool *canceled)
{
    struct warm_up w = {.topic = ""};
    bool adds_load = false;
    for (unsigned poll = 0; poll < POLLS_MAX; poll++) {
        bool is_steady = true;
        if ((canceled != NULL && *canceled) || !nodes_read(b, &w.now)) {
            return false;
        }
        if (poll == 0) {
            w.first = w.now;
        }
        for (unsigned node = 0; node < w.now.count; node++) {
            if (!has_recycled(&w, node)) {
                is_steady = false;
                adds_load = adds_load || is_light(&w, node, poll);
            }
        }
        if (is_steady) {
            fprintf(stderr, "  every WAL has recycled a file%s\n", adds_load ? ", with an added load" : "");
            cli_sleep_ms(adds_load ? settle_ms : 0);
            return true;
        }
        if (!adds_load) {
            cli_sleep_ms(POLL_MS);
        } else if (!add_load(b, &w)) {
            return false;
        }
    }
    cli_error(b->command,
              "a WAL has recycled no file in ten minutes; check flotilla_wal_used_bytes, or lower wal-bytes");
    return false;
}
