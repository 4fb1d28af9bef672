/* The harness for tests with real processes. A scenario consists of three nodes, one producer, two readers
 * and a verifier that records every acknowledgement. A test starts a scenario, injects faults and ends it.
 * Every acknowledged record must then have been read exactly once, in order, at its acknowledged offset.
 *
 * Nodes are numbered from 1. All functions fail the current cmocka test on an error. Set ONLY_TEST=PATTERN in
 * the environment to run only the matching tests. */
#ifndef CLUSTER_SUPPORT_HARNESS_H
#define CLUSTER_SUPPORT_HARNESS_H

#include "client/cli/local/local.h"
#include "flotilla.h"
#include "tests/cluster/support/workload.h"

struct scenario {
    struct local_cluster cluster;
    struct workload workload;
    /* The logins of the test's own requests and of the workload. Both are empty if the cluster is open. */
    struct client_profile admin, user;
    struct flotilla_client *client; /* Client for the test's own requests. */
    char bootstrap[256];
    const char *topic;
    uint64_t seed; /* Random state, seeded from SCENARIO_SEED or else from the clock. */
    bool verified;
    /* Path of each node's network namespace, or NULL for the test's namespace. */
    const char *networks[LOCAL_NODES_MAX];
};

struct scenario_options {
    const char *topic;
    uint32_t partitions;
    uint64_t count; /* Number of records to produce. */
    uint64_t rate;  /* Records per second. */
    /* The remaining fields are optional. */
    const char *const *config;       /* Topic settings: name, value, name, value, ... */
    size_t config_count;             /* Number of name-value pairs in `config`. */
    const char *const *node_options; /* Options of the form "--name=value", passed to every node. */
    size_t node_option_count;
    unsigned cores; /* As for local_create_with_cores. */
    /* Whether the cluster uses TLS and enforces ACLs. The workload then logs in as an ordinary user. */
    bool secure;
    /* Called after the directories are created and before any node starts. */
    void (*prepare)(struct scenario *s);
    /* Optional. Called when the configuration files exist, before the nodes start. */
    void (*configure)(struct scenario *s);
    /* Creates the topic, and sets `user` to one that may use it, in place of the harness. */
    void (*administer)(struct scenario *s);
};

/* A record count that outlasts any test. End such a workload with scenario_end_load. */
enum { SCENARIO_ENDLESS = 500000 };

/* Starts three nodes, creates the topic, and starts producing `count` records at `rate` per second for two
 * readers. scenario_end frees the result.
 *
 * If a test fails, its nodes are stopped before the next scenario starts or at exit. Their files are kept and
 * the directory is printed. */
struct scenario *scenario_start(const char *topic, uint32_t partitions, uint64_t count, uint64_t rate);
struct scenario *scenario_start_with(const struct scenario_options *options);
/* Starts a further cluster beside the running scenario, such as its standby. It has no topic and no load, so
 * only the options and functions for nodes apply. scenario_end frees the result. */
struct scenario *scenario_start_further(unsigned nodes, const struct scenario_options *options);
/* Waits until `count` records, or all records, are acknowledged. Fails the test after a minute without
 * progress. */
void scenario_wait_acknowledged(struct scenario *s, uint64_t count);
/* Waits for 2000 more acknowledgements, so the recovered cluster handles some load, and then stops
 * producing. */
void scenario_end_load(struct scenario *s);
/* Waits for the producer and the readers. Asserts that every record was acknowledged and that none was lost,
 * duplicated, reordered or altered. */
void scenario_verify(struct scenario *s);
/* Verifies the results if necessary, stops the cluster and frees the scenario. Fails the test if a node's log
 * contains a sanitizer report or a failed assertion, or if a node was lost (see local_check_none_lost). */
void scenario_end(struct scenario *s);
/* Rereads the topic from the beginning and verifies the records. Call scenario_verify first. */
void scenario_audit(struct scenario *s);
/* Rereads another topic and verifies it against `verifier`. Its records must come from the scenario's record
 * source. */
void scenario_audit_topic(struct scenario *s, const char *topic, const struct verifier *verifier);
/* Rereads a topic in the same way, but returns the result instead of failing the test. */
struct verifier_result scenario_reread(struct scenario *s, const char *topic,
                                       const struct verifier *verifier);
/* Waits until every node is up and every partition has its leader and all replicas in sync. */
void scenario_wait_settled(struct scenario *s);
unsigned scenario_leader(struct scenario *s, uint32_t partition);
unsigned scenario_random(struct scenario *s, unsigned below);
void scenario_kill(struct scenario *s, unsigned node);
void scenario_start_node(struct scenario *s, unsigned node);
/* Runs flotillad with a repair option, such as "--force-recover", on a stopped node. Waits until it has
 * logged `message` and exited. */
void scenario_repair(struct scenario *s, unsigned node, const char *option, const char *message);
/* Starts the node and waits until it is ready and all replicas are in sync. */
void scenario_restart_node(struct scenario *s, unsigned node);
/* Waits until the node responds to `path`, such as "/readyz", with the HTTP status 200. */
void scenario_wait_endpoint(struct scenario *s, unsigned node, const char *path);
/* Sends SIGTERM and waits until the node has exited. */
void scenario_stop_node(struct scenario *s, unsigned node);
/* Waits until this node leads the first partition. */
void scenario_wait_leader(struct scenario *s, unsigned node);
/* Waits until the first partition's preferred leader leads it, and returns that node. On a busy machine,
 * scenario_leader may return another one, to which the leadership would not return after a restart. */
unsigned scenario_preferred_leader(struct scenario *s);

/* Returns a metric of one node (see scrape_metric), or the sum over all running nodes if `node` is 0. */
double scenario_metric(struct scenario *s, unsigned node, const char *series);

/* Returns the size of a node's log file, for use as `from` below. */
long scenario_log_size(struct scenario *s, unsigned node);
/* Returns true if the node's log contains `text` after byte `from`. */
bool scenario_log_has(struct scenario *s, unsigned node, long from, const char *text);
void scenario_wait_log(struct scenario *s, unsigned node, long from, const char *text);

/* Waits until `condition(data)` holds; fails the test with `what` after `timeout_ms`. */
void wait_until(bool (*condition)(void *data), void *data, int64_t timeout_ms, const char *what);

#endif
