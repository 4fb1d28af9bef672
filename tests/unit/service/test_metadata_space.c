/* Tests the limit on the total size of the metadata, on a simulated node with a reduced capacity. */
#include "node/app/node_internal.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/operations/schema_changes.h"
#include "node/cluster/queue_changes.h"
#include "proto/error.h"
#include "proto/label.h"
#include "proto/util/units.h"
#include "tests/unit/run_until.h"
#include "tests/unit/support/access_node.h"
#include <stdio.h>

enum { CAPACITY_BYTES = 96 << 10, FILLER_BYTES = 2000, ATTEMPTS = CAPACITY_BYTES / FILLER_BYTES };

static struct access_node node;
static struct cluster *cluster;
static struct cluster_op op;
static char filler[FILLER_BYTES + 1];

static struct error op_error;

static void on_done(struct cluster_op *done)
{
    error_copy(&op_error, done->error);
    done->data = done;
}

static bool is_done(void *data)
{
    return ((struct cluster_op *)data)->data != NULL;
}

static int await(void)
{
    run_until(node.cluster.env, is_done, &op, 60000);
    int status = op.status;
    if (status != 0)
        assert_non_null(strstr(op_error.message, "limit metadata_bytes"));
    op = (struct cluster_op){0};
    return status;
}

static int add_topic(const char *name)
{
    const struct topic_config_entry label = {.name = LABEL_PREFIX "a", .value = filler};
    cluster_create_topic(cluster, &op, name, 1, 1, &label, 1, on_done);
    return await();
}

static int label_topic(const char *name)
{
    const struct topic_config_entry label = {.name = LABEL_PREFIX "b", .value = filler};
    cluster_alter_topic(cluster, &op, name, 0, &label, 1, on_done);
    return await();
}

static int add_queue(const char *name)
{
    const struct queue_setting label = {LABEL_PREFIX "a", filler};
    cluster_create_queue(cluster, &op, &(struct queue_spec){"/", name, &label, .setting_count = 1}, on_done);
    return await();
}

static int change_schema(enum schema_action action, const char *name)
{
    char text[FILLER_BYTES] = "";
    const struct schema_change change = {action, name,
                                         metadata_schema_revision(cluster_metadata(cluster), name),
                                         .schema = {.text = strcpy(text, name), .size = sizeof(text)}};
    cluster_change_schemas(cluster, &op, &change, on_done);
    return await();
}

static int add_schema(const char *name)
{
    return change_schema(SCHEMA_REGISTER, name);
}

/* Repeats the change until it is rejected, which must happen just below the limit. */
static void fill(int (*change)(const char *name), size_t limit)
{
    char name[16];
    int status = 0;
    for (unsigned i = 0; i < ATTEMPTS && status == 0; i++) {
        snprintf(name, sizeof(name), "n%u", i);
        status = change(name);
    }
    assert_int_equal(status, ERR_TOO_LARGE);
    struct bytes snapshot = {0};
    metadata_snapshot(cluster_metadata(cluster), &snapshot);
    assert_in_range(snapshot.size, limit - 2 * FILLER_BYTES, limit + FILLER_BYTES / 10);
    assert_int_equal(local_nodes_metric(&node.cluster, 0, "flotilla_metadata_bytes"), snapshot.size);
    bytes_close(&snapshot);
}

static void reduce_capacity(void)
{
    cluster = node.cluster.nodes[0]->cluster;
    cluster->metadata_log.space.capacity_bytes = CAPACITY_BYTES;
}

static int set_up(void **)
{
    memset(filler, 'x', FILLER_BYTES);
    access_node_open(&node, 1, NULL);
    reduce_capacity();
    return 0;
}

static int tear_down(void **)
{
    access_node_close(&node);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_tables_share_the_limit_even_after_a_restart)
{
    fill(add_schema, CAPACITY_BYTES / 4 * 3);
    local_nodes_stop_node(&node.cluster, 0, true);
    local_nodes_start_node(&node.cluster, 0);
    reduce_capacity();
    assert_int_equal(add_topic("t"), ERR_TOO_LARGE);
    assert_int_equal(add_queue("q"), ERR_TOO_LARGE);
}

TEST(test_full_metadata_accepts_adjustments_and_then_only_deletions)
{
    assert_int_equal(add_queue("q"), 0);
    assert_int_equal(add_schema("s"), 0);
    fill(add_topic, CAPACITY_BYTES / 4 * 3);
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_TOPIC, "t"));
    fill(label_topic, CAPACITY_BYTES / 6 * 5);

    cluster->metadata_log.space.capacity_bytes = 0;
    access_node_delete_rules(&node, NULL);
    assert_int_equal(change_schema(SCHEMA_DELETE_SOFTLY, "s"), 0);
    assert_int_equal(change_schema(SCHEMA_DELETE_PERMANENTLY, "s"), 0);
    cluster_delete_queue(cluster, &op, metadata_queue(cluster_metadata(cluster), "/", "q")->id, on_done);
    assert_int_equal(await(), 0);
    /* Two of these make up for the filter of deleted names, which the first deletion of a queue adds. */
    for (char name[] = "n0"; name[1] < '5'; name[1]++) {
        cluster_delete_topic(cluster, &op, name, on_done);
        assert_int_equal(await(), 0);
    }
    reduce_capacity();
    sim_run_for(node.cluster.sim, 5 * NS_PER_S);
    assert_int_equal(add_schema("s"), 0);
}
