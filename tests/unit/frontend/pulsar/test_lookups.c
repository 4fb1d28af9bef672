/* Tests that a node which is behind reports no Pulsar topic as missing. */
#include "node/service/admin/admin.h"
#include "node/service/metadata_view.h"
#include "proto/util/units.h"
#include "tests/unit/support/protocols/pulsar_client.h"
#include "tests/unit/support/router_clients.h"

#include "tests/runner/c_test.h"

static struct local_nodes nodes, *const cluster = &nodes;
static struct visitor at_controller;
static struct pulsar_client client;
static unsigned behind; /* The client's node. */

static int set_up(void **)
{
    local_nodes_open_simulated(cluster, 1, 3, pulsar_enable);
    sim_run_for(cluster->sim, 3 * NS_PER_S);
    visitor_init(&at_controller, cluster, 0, NULL);
    unsigned controller = view_controller(at_controller.session.service) - 1;
    visitor_init(&at_controller, cluster, controller, NULL);
    behind = (controller + 1) % 3;
    pulsar_client_open(&client, cluster, behind);
    return 0;
}

static int tear_down(void **)
{
    pulsar_client_close(&client);
    local_nodes_close(cluster);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void cut_off(void)
{
    for (unsigned i = 1; i < 3; i++)
        sim_link_cut(cluster->hosts[(behind + i) % 3], cluster->hosts[behind]);
}

static void heal_after(uint64_t ms)
{
    sim_run_for(cluster->sim, ms * NS_PER_MS);
    sim_heal_all(cluster->sim);
}

static void on_changed(struct admin_req *req, int status)
{
    (void)req;
    (void)status;
}

static void create_unnoticed(void)
{
    static struct admin_req req;
    cut_off();
    admin_create_topic(&at_controller.session, &req, &(struct topic_spec){.name = "t", .partitions = 2},
                       on_changed);
    AWAIT(view_visible_topic(&at_controller.session, "t", 1) != NULL);
}

/* Repeats the request as long as clients would. */
static void expect_topic(const char *name, uint64_t outage_ms)
{
    Pulsar__Partitions request = PULSAR__PARTITIONS__INIT;
    request.topic = PULSAR_TEXT(name);
    pulsar_client_send(&client, PULSAR__COMMAND__TYPE__PARTITIONS, &request);
    heal_after(outage_ms);
    const Pulsar__PartitionsResponse *response = pulsar_client_receive(&client)->partitions_response;
    for (unsigned i = 0; i < 10 && response->has_failed && response->code == PULSAR__CODE__NOT_READY; i++)
        response =
            pulsar_client_call(&client, PULSAR__COMMAND__TYPE__PARTITIONS, &request)->partitions_response;
    assert_false(response->has_failed);
}

TEST(test_topic_is_created_once_the_metadata_is_current_again)
{
    cut_off();
    struct visitor own;
    visitor_init(&own, cluster, behind, NULL);
    AWAIT(!view_is_current(own.session.service));
    expect_topic("t", 10);
}

TEST(test_new_partition_is_found_on_a_node_that_is_behind)
{
    static struct admin_req req;
    create_unnoticed();
    expect_topic("t-partition-1", 50);
    cut_off();
    admin_alter_topic(&at_controller.session, &req, &(struct topic_spec){.name = "t", .partitions = 3},
                      on_changed);
    AWAIT(view_visible_topic(&at_controller.session, "t", 1)->partition_count == 3);
    expect_topic("t-partition-2", 3000);
}

TEST(test_list_has_a_new_topic_on_a_node_that_is_behind)
{
    create_unnoticed();
    Pulsar__ListTopics list = PULSAR__LIST_TOPICS__INIT;
    list.namespace_name = PULSAR_TEXT("public/default");
    pulsar_client_send(&client, PULSAR__COMMAND__TYPE__LIST_TOPICS, &list);
    heal_after(50);
    const Pulsar__ListTopicsResponse *response = pulsar_client_receive(&client)->list_topics_response;
    assert_non_null(response);
    assert_int_equal(response->n_topics, 2);
}
