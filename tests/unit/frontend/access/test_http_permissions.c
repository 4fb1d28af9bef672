/* Tests the rights of every path of the HTTP port; see support/permissions/rights.h. */
#include "node/app/node_internal.h"
#include "node/frontend/http/endpoints.h"
#include "proto/util/units.h"
#include "tests/unit/support/permissions/rights.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

#pragma GCC diagnostic ignored "-Wmissing-field-initializers" /* Most rows set only the first columns. */

/* clang-format off */
static const struct {
    const char *path;
    struct right right; /* Zero if the path needs no login. */
    unsigned status;    /* For a client that is admitted. */
} http_rows[] = {
    {"/livez", {0}, 200},
    {"/readyz", {0}, 200},
    {"/stopz", {0}, 200},
    {"/", {0}, 404}, /* Only flotillad has the console's files. */
    {"/console/", {0}, 404},
    {"/auth/", {0}, 404}, /* unit/frontend/access/sessions checks the paths below it. */
    {"/openapi.json", {0}, 200},
    {"/v1/", {0}, 503}, /* The API is not started here. cluster/http/api checks the rights of its operations. */
    {"/metrics", CLUSTER(MONITOR), 200},
    {"/crl/", {0}, 404}, /* This node has no CRL. tests/cluster/security/test_revocation.py fetches one. */
};
/* clang-format on */

/* Returns the HTTP status for a client whose certificate names `user`, or that has none if `user` is NULL. */
static unsigned http_status(struct access_node *node, const char *path, const char *user)
{
    struct node *n = node->cluster.nodes[0];
    struct endpoints endpoints = {.service = &n->service,
                                  .metrics = &n->metrics,
                                  .keyring = n->keyring,
                                  .logins = &n->server.http_logins,
                                  .api = &(struct api){.monitoring = &n->monitoring},
                                  .access_control = ACCESS_ENFORCE};
    struct http_request request = {.method = "GET",
                                   .peer = "10.0.0.7:4000",
                                   .listener = &n->listeners.items[0].advertised,
                                   .is_encrypted = true};
    struct http_response response = {.status = 200, .max_body_bytes = SIZE_MAX};
    bytes_init(&response.body);
    snprintf(request.path, sizeof(request.path), "%s", path);
    if (user != NULL) {
        request.certificate_expiry_ms = env_wall_ms(node->cluster.env) + 60 * 1000;
        snprintf(request.certificate_name, sizeof(request.certificate_name), "%s", user);
    }
    while (!endpoints_handle(&endpoints, &request, &response))
        ;
    bytes_close(&response.body);
    return response.status;
}

TEST_WITH(test_http_path_needs_exactly_its_right, rights_set_up, rights_tear_down)
{
    struct access_node *node = *state;
    const struct resource_names names = {.topic = "t", .group = "g"};
    sim_run_for(node->cluster.sim, NS_PER_S); /* Lets the node become ready. */
    for (size_t i = 0; i < COUNT(http_rows); i++) {
        const char *path = http_rows[i].path;
        if (http_rows[i].right.operation == 0) {
            assert_int_equal(http_status(node, path, NULL), http_rows[i].status);
            continue;
        }
        assert_int_equal(http_status(node, path, NULL), 401);
        assert_int_equal(http_status(node, path, "alice"), 403);
        grant_all_but(node, &names, http_rows[i].right, (struct right){0});
        assert_int_equal(http_status(node, path, "alice"), 403);
        access_node_delete_rules(node, NULL);
        access_node_add_rule(node, rule_for(&names, http_rows[i].right));
        assert_int_equal(http_status(node, path, "alice"), http_rows[i].status);
        access_node_delete_rules(node, NULL);
    }
}

static void check_path_has_rule(const char *path)
{
    size_t i = 0;
    while (i < COUNT(http_rows) && strcmp(http_rows[i].path, path) != 0)
        i++;
    if (i == COUNT(http_rows))
        fail_msg("%s has no row in " __FILE__, path);
    check_is_documented(path);
}

TEST(test_every_request_type_has_a_documented_rule)
{
    for (size_t i = 0; endpoints_path(i) != NULL; i++)
        check_path_has_rule(endpoints_path(i));
}
