/* Follows docs/how-to/certificates.md under load: secures an open cluster by rolling restarts, and then
 * rotates its credentials. No record may fail or be lost, and a rotation must cause no election. */
#include "tests/cluster/support/harness.h"
#include "tests/cluster/support/scrape.h"
#include "tests/unit/support/certificates.h"
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, PARTITIONS = 3, CONNECTIONS = 2 * (NODES - 1), TIMEOUT_MS = 60000, PATH_SIZE = 4300 };
enum credentials { CERTIFICATES = 1, SECRET = 2 };

/* ---- files ---- */

/* Replaces a node's file with the concatenation of two texts, atomically. */
static void install(struct scenario *s, unsigned node, const char *name, const char *first,
                    const char *second)
{
    char path[PATH_SIZE], temporary[PATH_SIZE];
    local_node_path(&s->cluster, node, name, path, sizeof(path));
    local_node_path(&s->cluster, node, "new", temporary, sizeof(temporary));
    FILE *file = fopen(temporary, "we");
    assert_non_null(file);
    fprintf(file, "%s%s", first, second);
    assert_int_equal(fclose(file), 0);
    assert_int_equal(rename(temporary, path), 0);
}

/* The certificate and its key share a file, so they change together. */
static void install_certificate(struct scenario *s, unsigned node, const struct certificate *ca)
{
    struct certificate c;
    char names[128];
    snprintf(names, sizeof(names), "URI:flotilla://%s/node/%u", s->cluster.cluster_id, node);
    certificate_create(&c, ca, &(struct certificate_options){.names = names});
    install(s, node, "node.pem", c.pem, c.key_pem);
}

static void install_all(struct scenario *s, const char *name, const char *first, const char *second)
{
    for (unsigned node = 1; node <= NODES; node++)
        install(s, node, name, first, second);
}

static void create_secret(char line[66])
{
    unsigned char bytes[32];
    assert_int_equal(getrandom(bytes, sizeof(bytes), 0), sizeof(bytes));
    for (size_t i = 0; i < sizeof(bytes); i++)
        snprintf(line + 2 * i, 4, "%02x\n", bytes[i]);
}

/* ---- rolling restarts ---- */

static void wait_for_progress(struct scenario *s)
{
    scenario_wait_acknowledged(s, s->workload.verifier.acknowledged + 100);
}

static void set_options(struct scenario *s, unsigned node, const char *mode, unsigned credentials)
{
    char at[PATH_SIZE];
    local_node_path(&s->cluster, node, "", at, sizeof(at));
    FILE *options = fmemopen(s->cluster.extra, sizeof(s->cluster.extra), "w");
    /* With this timeout, a busy machine causes no election. A renewal that left a link down, or that was
     * mistaken for a peer's death, would still cause one. */
    fprintf(options, "--election-timeout=2s\n--peer-security=%s\n", mode);
    if (credentials & CERTIFICATES)
        fprintf(options,
                "--peer-cert-file=%s/node.pem\n--peer-key-file=%s/node.pem\n--peer-ca-file=%s/ca.pem\n", at,
                at, at);
    if (credentials & SECRET)
        fprintf(options, "--peer-secret-file=%s/secret\n", at);
    assert_int_equal(fclose(options), 0);
}

static void restart_all(struct scenario *s, const char *mode, unsigned credentials)
{
    for (unsigned node = 1; node <= NODES; node++) {
        scenario_stop_node(s, node);
        set_options(s, node, mode, credentials);
        scenario_restart_node(s, node);
        wait_for_progress(s);
    }
}

static bool all_are_encrypted_and_current(void *data)
{
    return scenario_metric(data, 0, "flotilla_rpc_connections_outdated") == 0 &&
           scenario_metric(data, 0, "flotilla_rpc_connection_encrypted") == NODES * CONNECTIONS;
}

static bool preferred_replicas_lead(void *data)
{
    struct scenario *s = data;
    const struct flotilla_topic_info *info = NULL;
    if (flotilla_topic_describe(s->client, s->topic, 2000, &info, NULL, 0) != 0)
        return false;
    bool lead = true;
    for (size_t i = 0; i < info->partition_count; i++)
        lead = lead && info->partitions[i]->leader_id == info->partitions[i]->replicas[0];
    flotilla_result_free(info);
    return lead;
}

static void secure_cluster(struct scenario *s, unsigned credentials)
{
    restart_all(s, "accept", credentials);
    assert_true(scenario_metric(s, 0, "flotilla_rpc_connection_encrypted") == 0);
    restart_all(s, "prefer", credentials);
    wait_until(all_are_encrypted_and_current, s, TIMEOUT_MS, "all connections are encrypted");
    restart_all(s, "require", credentials);
    wait_until(preferred_replicas_lead, s, TIMEOUT_MS, "the leaderships have moved back");
}

/* ---- rotation ---- */

static int64_t sum_of_leader_epochs(struct scenario *s)
{
    const struct flotilla_topic_info *info = NULL;
    int64_t sum = 0;
    assert_int_equal(flotilla_topic_describe(s->client, s->topic, TIMEOUT_MS, &info, NULL, 0), 0);
    for (size_t i = 0; i < info->partition_count; i++)
        sum += info->partitions[i]->leader_epoch;
    flotilla_result_free(info);
    return sum;
}

struct reload {
    struct scenario *scenario;
    unsigned count;
};

static bool all_have_reloaded(void *data)
{
    const struct reload *r = data;
    return scenario_metric(r->scenario, 0, "flotilla_tls_reloads_total{kind=\"peer\"") == NODES * r->count;
}

/* Makes all nodes load the files of the rotation's step number `step` at the same time. */
static void complete_step(struct scenario *s, unsigned step)
{
    for (unsigned node = 1; node <= NODES; node++)
        assert_true(local_signal(&s->cluster, node, SIGHUP));
    wait_until(all_have_reloaded, &(struct reload){s, step}, TIMEOUT_MS,
               "the nodes have reloaded their files");
    wait_until(all_are_encrypted_and_current, s, TIMEOUT_MS, "all connections are renewed");
    wait_for_progress(s);
}

static struct scenario *start(void **cores)
{
    return scenario_start_with(&(struct scenario_options){"orders", PARTITIONS, SCENARIO_ENDLESS, 1000,
                                                          .cores = *(unsigned *)*cores});
}

static void end(struct scenario *s)
{
    scenario_end_load(s);
    scenario_verify(s);
    scenario_audit(s);
    scenario_end(s);
}

#define TEST_ON_ONE_AND_TWO_CORES(name)                                                                      \
    TEST_CASE(#name, name, NULL, NULL, &(unsigned){1});                                                      \
    TEST_CASE(#name " on two cores", name, NULL, NULL, &(unsigned){2});                                      \
    TEST_FUNCTION(name)

TEST_ON_ONE_AND_TWO_CORES(test_migration_and_ca_rotation_lose_nothing)
{
    struct certificate old, new;
    struct scenario *s = start(state);
    certificate_create_authority(&old, "old");
    certificate_create_authority(&new, "new");
    install_all(s, "ca.pem", old.pem, "");
    for (unsigned node = 1; node <= NODES; node++)
        install_certificate(s, node, &old);
    secure_cluster(s, CERTIFICATES);

    int64_t epochs = sum_of_leader_epochs(s);
    install_all(s, "ca.pem", old.pem, new.pem);
    complete_step(s, 1);
    for (unsigned node = 1; node <= NODES; node++)
        install_certificate(s, node, &new);
    complete_step(s, 2);
    install_all(s, "ca.pem", new.pem, "");
    complete_step(s, 3);
    assert_int_equal(sum_of_leader_epochs(s), epochs);
    end(s);
}

TEST_ON_ONE_AND_TWO_CORES(test_migration_and_secret_rotation_lose_nothing)
{
    char old[66], new[66];
    struct scenario *s = start(state);
    create_secret(old);
    create_secret(new);
    install_all(s, "secret", old, "");
    secure_cluster(s, SECRET);

    int64_t epochs = sum_of_leader_epochs(s);
    install_all(s, "secret", old, new);
    complete_step(s, 1);
    install_all(s, "secret", new, old);
    complete_step(s, 2);
    install_all(s, "secret", new, "");
    complete_step(s, 3);
    assert_int_equal(sum_of_leader_epochs(s), epochs);
    end(s);
}
