/* Tests that a reply to a request reaches its callback and its polls although the nodes' clocks disagree. */
#include "node/app/node_internal.h"
#include "node/env/env_ops.h"
#include "node/env/http_client.h"
#include "node/env/sabotage.h"
#include "node/service/queues/publish/callback_queues.h"
#include "node/service/requests/requests.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/unit/support/access_node.h"
#include "tests/unit/support/router_clients.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, SEVERAL_CHECKS_MS = 5000 };

static const int64_t days_ms = INT64_C(8) * 24 * 3600 * 1000;

static struct local_nodes nodes, *const cluster = &nodes;

/* ---- the caller's server ---- */

static bool is_server_up;
static unsigned callbacks;
static char forbidden_hosts[256]; /* Those of the last request. */

struct http_transfer {
    struct env_timer timer;
    struct http_outbound post;
};

struct server_link {
    struct http_client base;
    struct env *env;
};

static void on_response(struct env_timer *timer)
{
    struct http_transfer *t = container_of(timer, struct http_transfer, timer);
    callbacks += is_server_up;
    t->post.done(t->post.data,
                 &(struct http_outcome){.status = is_server_up ? 200 : 503, .retry_after_s = 10});
    free(t);
}

static struct http_transfer *post(struct http_client *client, const struct http_outbound *request)
{
    struct http_transfer *t = memory_zalloc(sizeof *t);
    t->post = *request;
    snprintf(forbidden_hosts, sizeof forbidden_hosts, "%s", request->cluster_hosts);
    if (strstr(request->url, "silent") == NULL)
        env_timer_start(((struct server_link *)client)->env, &t->timer, NS_PER_MS, on_response);
    return t;
}

static void stop(struct http_client *client, struct http_transfer *t)
{
    env_timer_stop(((struct server_link *)client)->env, &t->timer);
    free(t);
}

static void connect_to_server(unsigned node)
{
    static struct server_link links[NODES];
    links[node] = (struct server_link){{post, stop}, local_nodes_env(cluster, node)};
    links[node].env->http = &links[node].base;
}

/* ---- the tests ---- */

static void configure(struct node_config *config)
{
    snprintf(config->webhook_hosts, sizeof config->webhook_hosts, "caller.example");
}

static void on_submitted(struct submit_req *req, int status)
{
    *(struct call_outcome *)req->data = (struct call_outcome){true, status};
}

static void on_fetched(struct result_req *req, int status)
{
    *(struct call_outcome *)req->data = (struct call_outcome){true, status};
}

static unsigned replies_found;

static void on_found(struct result_req *req, const struct record *reply)
{
    (void)req;
    (void)reply;
    replies_found++;
}

static struct visitor visitor;
static struct submit_req request;

static void open_cluster(void **state)
{
    is_server_up = false;
    callbacks = replies_found = 0;
    local_nodes_open_simulated(cluster, 1, NODES, configure);
    *state = cluster;
    for (unsigned i = 0; i < NODES; i++)
        connect_to_server(i);
    visitor_init(&visitor, cluster, 0, NULL);
    visitor_declare(&visitor, "q", "callback-secret=whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA");
}

/* A node that starts while no two clocks agree uses the one that is furthest ahead. */
static void restart_first_node(void)
{
    local_nodes_stop_node(cluster, 0, true);
    local_nodes_start_node(cluster, 0);
    connect_to_server(0);
    visitor_init(&visitor, cluster, 0, NULL);
}

static void submit(int64_t result_ttl_ms)
{
    struct call_outcome outcome = {0};
    request = (struct submit_req){.data = &outcome,
                                  .vhost = VHOST_DEFAULT,
                                  "q",
                                  .callback_url = "http://caller.example/done",
                                  .result_ttl_ms = result_ttl_ms,
                                  .timeout_ms = AWAIT_MS};
    request_submit(&visitor.session, &request, on_submitted);
    assert_int_equal(await_call(cluster, &outcome), 0);
}

static void poll_result(void)
{
    struct call_outcome outcome = {0};
    struct result_req poll = {
        .data = &outcome, .ticket = request.ticket, .timeout_ms = AWAIT_MS, .found = on_found};
    result_fetch(&visitor.session, &poll, on_fetched);
    assert_int_equal(await_call(cluster, &outcome), 0);
}

static void reply_and_poll(void)
{
    static struct test_publisher worker;
    char address[QUEUE_NAME_MAX + 1];
    result_address_format(&request.address, address);
    test_publisher_open(&worker, &visitor, (struct publisher_options){0});
    test_publish(&worker, address, 1);
    test_publisher_confirm(&worker);
    publisher_destroy(worker.publisher);
    poll_result();
    assert_int_equal(replies_found, 1);
}

/* Expiry has the time to remove the callback first. */
static void await_callback(void)
{
    sim_run_for(cluster->sim, SEVERAL_CHECKS_MS * NS_PER_MS);
    is_server_up = true;
    AWAIT(callbacks > 0);
}

TEST_FIXTURE(NULL, local_nodes_tear_down);

TEST(test_reply_through_node_with_wrong_clock_does_not_expire)
{
    open_cluster(state);
    submit(RESULT_TTL_DEFAULT_MS);

    sim_host_step_wall_clock(cluster->hosts[0], days_ms);
    sim_host_step_wall_clock(cluster->hosts[1], -days_ms);
    restart_first_node();
    AWAIT(cluster_clock_skewed(cluster->nodes[0]->cluster));
    reply_and_poll();

    sim_host_step_wall_clock(cluster->hosts[0], -days_ms);
    sim_host_step_wall_clock(cluster->hosts[1], days_ms);
    await_callback();
}

/* Behind a port mapping, the metadata has only the outer port. */
TEST(test_port_that_is_bound_but_not_advertised_is_forbidden_on_all_nodes)
{
    open_cluster(state);
    for (unsigned i = 0; i < NODES; i++)
        cluster->nodes[i]->listeners.items[0].bind.port = 80;
    submit(AWAIT_MS);
    reply_and_poll();
    await_callback();
    for (unsigned i = 0; i < NODES; i++)
        assert_non_null(strstr(forbidden_hosts, sim_host_name(cluster->hosts[i])));
}

/* Submits a request to "q" as `user`, and replies to it. */
static void call_and_reply(struct access_node *n, const char *user, const char *url, unsigned replies)
{
    const struct session session = access_node_session(n, user, "10.0.0.7:1");
    struct call_outcome outcome = {0};
    char address[QUEUE_NAME_MAX + 1];
    request = (struct submit_req){.data = &outcome,
                                  .vhost = VHOST_DEFAULT,
                                  "q",
                                  .callback_url = url,
                                  .result_ttl_ms = RESULT_TTL_DEFAULT_MS,
                                  .timeout_ms = AWAIT_MS};
    request_submit(&session, &request, on_submitted);
    assert_int_equal(await_call(&n->cluster, &outcome), 0);
    assert_true(result_address_format(&request.address, address));
    static struct test_publisher worker;
    visitor_init(&visitor, &n->cluster, 0, LOCAL_NODES_ADMIN);
    test_publisher_open(&worker, &visitor, (struct publisher_options){0});
    test_publish(&worker, address, replies);
    test_publisher_confirm(&worker);
    publisher_destroy(worker.publisher);
}

static bool callback_passes_silent_receivers(enum sabotage sabotage)
{
    static struct access_node n;
    access_node_open(&n, 1, configure);
    struct server_link link = {{post, stop}, local_nodes_env(&n.cluster, 0)};
    link.env->http = &link.base;
    link.env->sabotage = sabotage;
    is_server_up = true;
    callbacks = 0;
    access_node_add_rule(
        &n, (struct acl){ACL_QUEUE, ACL_LITERAL, "q", "User:*", ACL_WILDCARD, ACL_WRITE, ACL_ALLOW});
    visitor_init(&visitor, &n.cluster, 0, LOCAL_NODES_ADMIN);
    visitor_declare(&visitor, "q", "callback-secret=whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA");
    for (unsigned i = 0; i < 40; i++)
        call_and_reply(&n, "alice", "http://caller.example/silent", 1);
    call_and_reply(&n, "bob", "http://caller.example/done", 3);
    sim_run_for(n.cluster.sim, NS_PER_S);
    if (sabotage == SABOTAGE_NONE) { /* A worker cannot store more than one reply in bob's queues. */
        const struct metadata *m = cluster_metadata(n.cluster.nodes[0]->cluster);
        const struct queue_meta *results = results_queue_of(visitor.session.sessions, &request.address);
        assert_string_equal(results->user, "bob");
        assert_string_equal(callback_queue_of(m, &request.address)->user, "bob");
        assert_int_equal(visitor_describe(&visitor, results->id).ready, 1);
        assert_string_equal(callback_queue_of(m, &request.address)->name, CALLBACKS_QUEUE ".bob.pending");
        struct result_address forged[4] = {request.address, request.address, request.address,
                                           request.address};
        strcat(forged[0].callback_url, "/silent");
        forged[1].id[0] ^= 1;
        forged[2].expires_ms++;
        forged[3].target_id = 0;
        call_and_reply(&n, LOCAL_NODES_ADMIN, NULL, 1); /* This creates RESULTS_QUEUE. */
        for (unsigned i = 0; i < 4; i++)
            assert_null(results_queue_of(visitor.session.sessions, &forged[i]));
    }
    access_node_close(&n);
    return callbacks == 1;
}

TEST_WITH(test_silent_receivers_of_one_user_do_not_delay_the_callback_of_another, NULL, NULL)
{
    assert_true(callback_passes_silent_receivers(SABOTAGE_NONE));
    assert_false(callback_passes_silent_receivers(SABOTAGE_SHARE_IGNORED));
}
