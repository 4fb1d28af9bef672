/* Tests the REST API of the schema registry with requests that other registries have mishandled.
 * tests/compat/registry has the tests with real clients. */
#include "node/app/node_internal.h"
#include "proto/util/units.h"
#include "tests/unit/support/protocols/registry_client.h"
#include <string.h>

#include "tests/runner/c_test.h"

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

TEST_FIXTURE(set_up, local_nodes_tear_down);

/* Some tools read the global level as that of the empty subject. */
TEST(test_path_may_end_with_a_slash)
{
    expect("GET /config/", 200, "BACKWARD");
    expect("POST /subjects/a/versions/ {" INT "}", 200, "'id':1");
    expect("GET /subjects/", 200, "['a']");
    /* An empty variable in a script must not widen a deletion. */
    expect("DELETE /config/", 405, "");
}

TEST(test_default_context_may_be_named)
{
    expect(REGISTER(":.:a", RECORD("A", "`int`")), 200, "'id':1");
    expect(REGISTER("b", RECORD("B", "`A`") USING(REFERENCE("A", ":.:a"))), 200, "'id':2");
    expect("GET /subjects?subjectPrefix=:.:", 200, "['a','b']");
    expect("GET /schemas/ids/1?subject=:.:", 200, "record");
    expect(REGISTER(":.other:a", INT), 42208, "contexts");
}

TEST(test_member_with_only_empty_members_counts_as_omitted)
{
    expect(REGISTER("a", INT ",'metadata':{'tags':null,'properties':{}},'ruleSet':{'domainRules':[]}"), 200,
           "'id':1");
    expect(REGISTER("a", INT ",'metadata':{'properties':{'owner':'x'}}"), 400, "not supported");
}

TEST(test_avro_schema_may_be_reached_under_two_names)
{
    expect(REGISTER("a", RECORD("A", "`int`")), 200, "");
    expect(REGISTER("b", RECORD("B", "`A`") USING(REFERENCE("A", "a"))), 200, "");
    expect(REGISTER("c", RECORD("C", "[`A`,`B`]") USING(REFERENCE("B", "b") "," REFERENCE("a.avsc", "a"))),
           200, "");
}

TEST(test_soft_deleted_reference_stays_readable_but_takes_no_new_referrer)
{
    const char *referrer = REGISTER("b", RECORD("B", "`A`") USING(REFERENCE("A", "a")));
    expect(REGISTER("a", RECORD("A", "`int`")), 200, "");
    expect(referrer, 200, "");
    expect("DELETE /subjects/b", 200, "");
    expect("DELETE /subjects/a", 200, "");
    expect(REGISTER("a", RECORD("A", "`int`")), 200, "{'id':1,'version':2}");
    expect("GET /subjects/a/versions/1?deleted=true", 200, "'id':1");
    expect(referrer, 42201, "soft-deleted");
}

TEST(test_normalize_does_not_change_which_schemas_are_equal)
{
#define JSON(normalize, text)                                                                                \
    "POST /subjects/a/versions?normalize=" normalize " {'schemaType':'JSON','schema':'" text "'}"
    expect(JSON("true", "{`type`:`null`,`title`:`t`}"), 200, "'id':1");
    expect(JSON("false", "{ `type`: `null`, `title`: `t` }"), 200, "'id':1");
    expect(JSON("true", "{`title`:`t`,`type`:`null`}"), 200, "'id':2");
}
