/* Tests the REST API of the schema registry with requests that other registries have mishandled, and across
 * an upgrade. tests/compat/registry has the tests with real clients. */
#include "node/app/node_internal.h"
#include "proto/util/units.h"
#include "tests/unit/support/schemas/registry_client.h"
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

#define REGISTER(subject, members) "POST /subjects/" subject "/versions {" members "}"
#define INT                        "'schema':'`int`'"
#define RECORD(name, type)                                                                                   \
    "'schema':'{`type`:`record`,`name`:`" name "`,`fields`:[{`name`:`f`,`type`:" type "}]}'"
#define USING(references)        ",'references':[" references "]"
#define REFERENCE(name, subject) "{'name':'" name "','subject':'" subject "','version':1}"

static struct local_nodes cluster;

static void expect(const char *line, int code, const char *text)
{
    struct registry_client client = {.cluster = &cluster};
    if (registry_client_call(&client, line) != code || strstr(client.body, text) == NULL)
        fail_msg("%s: expected %d and %s, received %s", line, code, text, client.body);
}

static int set_up(void **state)
{
    local_nodes_open_simulated(*state = &cluster, 1, 1, NULL);
    return 0;
}

/* Some tools read the global level as that of the empty subject. */
static void test_path_may_end_with_a_slash(void **state)
{
    (void)state;
    expect("GET /config/", 200, "BACKWARD");
    expect("POST /subjects/a/versions/ {" INT "}", 200, "'id':1");
    expect("GET /subjects/", 200, "['a']");
    /* An empty variable in a script must not widen a deletion. */
    expect("DELETE /config/", 405, "");
}

static void test_default_context_may_be_named(void **state)
{
    (void)state;
    expect(REGISTER(":.:a", RECORD("A", "`int`")), 200, "'id':1");
    expect(REGISTER("b", RECORD("B", "`A`") USING(REFERENCE("A", ":.:a"))), 200, "'id':2");
    expect("GET /subjects?subjectPrefix=:.:", 200, "['a','b']");
    expect("GET /schemas/ids/1?subject=:.:", 200, "record");
    expect(REGISTER(":.other:a", INT), 42208, "contexts");
}

static void test_member_with_only_empty_members_counts_as_omitted(void **state)
{
    (void)state;
    expect(REGISTER("a", INT ",'metadata':{'tags':null,'properties':{}},'ruleSet':{'domainRules':[]}"), 200,
           "'id':1");
    expect(REGISTER("a", INT ",'metadata':{'properties':{'owner':'x'}}"), 400, "not supported");
}

static void test_avro_schema_may_be_reached_under_two_names(void **state)
{
    (void)state;
    expect(REGISTER("a", RECORD("A", "`int`")), 200, "");
    expect(REGISTER("b", RECORD("B", "`A`") USING(REFERENCE("A", "a"))), 200, "");
    expect(REGISTER("c", RECORD("C", "[`A`,`B`]") USING(REFERENCE("B", "b") "," REFERENCE("a.avsc", "a"))),
           200, "");
}

static void test_soft_deleted_reference_stays_readable_but_takes_no_new_referrer(void **state)
{
    (void)state;
    const char *referrer = REGISTER("b", RECORD("B", "`A`") USING(REFERENCE("A", "a")));
    expect(REGISTER("a", RECORD("A", "`int`")), 200, "");
    expect(referrer, 200, "");
    expect("DELETE /subjects/b", 200, "");
    expect("DELETE /subjects/a", 200, "");
    expect(REGISTER("a", RECORD("A", "`int`")), 200, "{'id':1,'version':2}");
    expect("GET /subjects/a/versions/1?deleted=true", 200, "'id':1");
    expect(referrer, 42201, "soft-deleted");
}

static void test_normalize_does_not_change_which_schemas_are_equal(void **state)
{
    (void)state;
#define JSON(normalize, text)                                                                                \
    "POST /subjects/a/versions?normalize=" normalize " {'schemaType':'JSON','schema':'" text "'}"
    expect(JSON("true", "{`type`:`null`,`title`:`t`}"), 200, "'id':1");
    expect(JSON("false", "{ `type`: `null`, `title`: `t` }"), 200, "'id':1");
    expect(JSON("true", "{`title`:`t`,`type`:`null`}"), 200, "'id':2");
}

static void use_previous_level(struct node_config *config)
{
    config->max_feature_level = FEATURE_SCHEMAS - 1;
}

static void on_upgraded(struct cluster_op *op)
{
    assert_int_equal(op->status, 0);
}

static void test_registry_is_empty_and_read_only_until_the_upgrade(void **state)
{
    struct cluster_op upgrade = {0};
    local_nodes_open_simulated(*state = &cluster, 1, 3, use_previous_level);
    for (unsigned i = 0; i < cluster.count; i++) {
        sim_run_for(cluster.sim, 6 * NS_PER_S);
        local_nodes_stop_node(&cluster, i, true);
        cluster.configs[i].max_feature_level = FEATURE_SCHEMAS;
        local_nodes_start_node(&cluster, i);
        expect("GET /subjects", 200, "[]");
        expect(REGISTER("a", INT), 42205, "flotilla cluster upgrade");
    }
    sim_run_for(cluster.sim, 2 * NS_PER_S);
    cluster_upgrade(cluster.nodes[0]->cluster, &upgrade, 0, on_upgraded);
    sim_run_for(cluster.sim, 2 * NS_PER_S);
    expect(REGISTER("a", INT), 200, "'id':1");
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, local_nodes_tear_down)
    const struct CMUnitTest tests[] = {
        TEST(test_path_may_end_with_a_slash),
        TEST(test_default_context_may_be_named),
        TEST(test_member_with_only_empty_members_counts_as_omitted),
        TEST(test_avro_schema_may_be_reached_under_two_names),
        TEST(test_soft_deleted_reference_stays_readable_but_takes_no_new_referrer),
        TEST(test_normalize_does_not_change_which_schemas_are_equal),
        cmocka_unit_test_teardown(test_registry_is_empty_and_read_only_until_the_upgrade,
                                  local_nodes_tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
