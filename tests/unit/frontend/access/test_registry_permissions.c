/* Extends test_permissions.c to the REST API of the schema registry. Each route is called without a login,
 * without rights, with every right but the one that it needs, and with only that one. A route fails this test
 * until it has a row. */
#include "node/frontend/http/registry/confluent.h"
#include "tests/unit/support/access_node.h"
#include "tests/unit/support/protocols/registry_client.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

#pragma GCC diagnostic ignored "-Wmissing-field-initializers" /* Most rows set only the first columns. */

#define COUNT(array)       (sizeof(array) / sizeof((array)[0]))
#define SUBJECT(operation) ACL_##operation, ACL_SCHEMA
#define CLUSTER(operation) ACL_##operation, ACL_CLUSTER
#define NAME               "secret"
#define INT                "{'schema':'`int`'}"

/* The rows run in order, on a subject that has one version at first. */
static const struct row {
    const char *route;
    enum acl_operation operation; /* 0 if a login suffices. */
    enum acl_resource resource;
    const char *body;
    bool filters; /* The route omits the subject instead of failing. */
} rows[] = {
    {"GET /contexts"},
    {"GET /schemas/types"},
    {"GET /subjects", SUBJECT(DESCRIBE), .filters = true},
    {"GET /schemas", SUBJECT(READ), .filters = true},
    {"GET /schemas/ids/{schemaId}", SUBJECT(READ)},
    {"GET /schemas/ids/{schemaId}/schema", SUBJECT(READ)},
    {"GET /schemas/ids/{schemaId}/subjects", SUBJECT(READ)},
    {"GET /schemas/ids/{schemaId}/versions", SUBJECT(READ)},
    {"POST /subjects/{subjectName}", SUBJECT(READ), INT},
    {"POST /subjects/{subjectName}/versions", SUBJECT(WRITE), "{'schema':'`long`'}"},
    {"GET /subjects/{subjectName}/versions", SUBJECT(DESCRIBE)},
    {"GET /subjects/{subjectName}/versions/{versionId}", SUBJECT(READ)},
    {"GET /subjects/{subjectName}/versions/{versionId}/schema", SUBJECT(READ)},
    {"GET /subjects/{subjectName}/versions/{versionId}/referencedby", SUBJECT(DESCRIBE)},
    {"POST /compatibility/subjects/{subjectName}/versions", SUBJECT(READ), INT},
    {"POST /compatibility/subjects/{subjectName}/versions/{versionId}", SUBJECT(READ), INT},
    {"PUT /config", CLUSTER(ALTER_CONFIGS), "{'compatibility':'FULL'}"},
    {"GET /config", CLUSTER(DESCRIBE_CONFIGS)},
    {"DELETE /config", CLUSTER(ALTER_CONFIGS)},
    {"PUT /config/{subjectName}", SUBJECT(ALTER_CONFIGS), "{'compatibility':'FULL'}"},
    {"GET /config/{subjectName}", SUBJECT(DESCRIBE_CONFIGS)},
    {"DELETE /config/{subjectName}", SUBJECT(ALTER_CONFIGS)},
    {"PUT /mode", CLUSTER(ALTER_CONFIGS), "{'mode':'READONLY'}"},
    {"GET /mode", CLUSTER(DESCRIBE_CONFIGS)},
    {"DELETE /mode", CLUSTER(ALTER_CONFIGS)},
    {"PUT /mode/{subjectName}", SUBJECT(ALTER_CONFIGS), "{'mode':'READONLY'}"},
    {"GET /mode/{subjectName}", SUBJECT(DESCRIBE_CONFIGS)},
    {"DELETE /mode/{subjectName}", SUBJECT(ALTER_CONFIGS)},
    {"DELETE /subjects/{subjectName}/versions/{versionId}", SUBJECT(DELETE)},
    {"DELETE /subjects/{subjectName}", SUBJECT(DELETE)},
};

static struct access_node node;

static void expect(const struct row *row, const char *user, int expected)
{
    char line[256], *end = line;
    for (const char *c = row->route; *c != '\0'; c++) {
        if (*c == '{') {
            end = stpcpy(end, strstr(c, "{subjectName}") == c ? NAME : "1");
            c = strchr(c, '}');
        } else {
            *end++ = *c;
        }
    }
    sprintf(end, " %s", row->body != NULL ? row->body : "");
    struct registry_client client = {.cluster = &node.cluster, .user = user};
    int code = registry_client_call(&client, line);
    bool reveals = strstr(client.body, NAME) != NULL && strstr(line, NAME) == NULL;
    if (row->filters && code == 200 && !reveals)
        code = CONFLUENT_DENIED;
    if (code != expected || (code != 200 && reveals))
        fail_msg("%s: expected %d, received %s", line, expected, client.body);
}

static void check_right(const struct row *row)
{
    const struct acl right =
        alice_may(row->operation, row->resource, row->resource == ACL_SCHEMA ? NAME : ACL_CLUSTER_NAME);
    struct acl others[] = {right, alice_may(ACL_ALL, ACL_SCHEMA, "*"), alice_may(ACL_ALL, ACL_TOPIC, "*"),
                           alice_may(ACL_ALL, ACL_CLUSTER, ACL_CLUSTER_NAME)};
    others[0].permission = ACL_DENY;
    expect(row, "alice", CONFLUENT_DENIED);
    access_node_add_rules(&node, others, COUNT(others));
    expect(row, "alice", CONFLUENT_DENIED);
    access_node_delete_rules(&node, NULL);
    access_node_add_rule(&node, right);
    expect(row, "alice", 200);
    access_node_delete_rules(&node, NULL);
}

TEST(test_route_needs_exactly_its_right)
{
    access_node_open(&node, 1, NULL);
    expect(&(struct row){"POST /subjects/" NAME "/versions", .body = INT}, LOCAL_NODES_ADMIN, 200);
    for (size_t i = 0; i < COUNT(rows); i++) {
        expect(&rows[i], NULL, 401);
        if (rows[i].operation != 0)
            check_right(&rows[i]);
        else
            expect(&rows[i], "alice", 200);
    }
    access_node_close(&node);
}

TEST(test_every_route_has_a_row)
{
    for (const struct api_operation *o = confluent_operations; o->id != NULL; o++) {
        size_t i = 0;
        while (i < COUNT(rows) && strcmp(rows[i].route, o->id) != 0)
            i++;
        if (i == COUNT(rows))
            fail_msg("%s has no row", o->id);
    }
}
