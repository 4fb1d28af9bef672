/* Tests the operations of the schema registry, their rights and the cache of compiled schemas, on simulated
 * nodes. */
#include "node/app/node_internal.h"
#include "node/cluster/schemas/compiler.h"
#include "node/service/metadata_view.h"
#include "node/service/schemas/registry.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include "tests/unit/run_until.h"
#include "tests/unit/support/access_node.h"
#include <stdio.h>

#define RECORD(name, fields) "{\"type\":\"record\",\"name\":\"" name "\",\"fields\":[" fields "]}"
#define FIELD(type)          "{\"name\":\"f\",\"type\":\"" type "\"}"
#define INT                  RECORD("R", FIELD("int"))
#define LONG                 RECORD("R", FIELD("long"))
#define STRING               RECORD("R", FIELD("string"))

#define TEXT(literal)      .schema.text = literal, .schema.size = strlen(literal)
#define USING(...)         .schema.references = &(struct registry_reference){__VA_ARGS__}, .schema.reference_count = 1
#define REQUEST(name, ...) (&(struct registry_request){.operation = REGISTRY_##name, .subject = __VA_ARGS__})
/* These run an operation. The variable arguments are the subject and further fields of the request. */
#define RUN(session, name, ...)     run(&session, REQUEST(name, __VA_ARGS__))
#define OK(name, ...)               assert_int_equal(RUN(admin, name, __VA_ARGS__), 0)
#define FAILS(status, name, ...)    assert_int_equal(RUN(admin, name, __VA_ARGS__), status)
#define YIELDS(expected, name, ...) (OK(name, __VA_ARGS__), assert_string_equal(last.summary, expected))
#define REJECTS(why, name, ...)                                                                              \
    (FAILS(ERR_INVALID_ARGUMENT, name, __VA_ARGS__), assert_int_equal(last.cause, REGISTRY_##why))

struct call {
    bool is_done;
    int status;
    enum registry_cause cause;
    size_t problems;
    char summary[256]; /* The setting, or SUBJECT/VERSION=ID for each entry. */
    char text[1024];   /* The last schema, or else the message. */
    struct registry_call registry;
};

static struct access_node node;
static struct session admin, alice;
static struct call last;

static void on_done(struct registry_call *req, const struct registry_result *r)
{
    struct call *c = req->data;
    assert_false(c->is_done);
    *c = (struct call){true, r->status, r->cause, r->problem_count, .summary = ""};
    snprintf(c->text, sizeof(c->text), "%s", r->message);
    if (r->setting != NULL)
        snprintf(c->summary, sizeof(c->summary), "%s%s", r->is_inherited ? "global " : "", r->setting);
    for (size_t i = 0; i < r->count; i++) {
        const struct registry_entry *e = &r->entries[i];
        size_t at = strlen(c->summary);
        snprintf(c->summary + at, sizeof(c->summary) - at, "%s%s/%d=%d", i > 0 ? " " : "", e->subject,
                 e->version, e->id);
        if (e->schema.text != NULL)
            snprintf(c->text, sizeof(c->text), "%s", e->schema.text);
    }
}

static bool is_done(void *data)
{
    return ((struct call *)data)->is_done;
}

static int await(struct call *c)
{
    run_until(node.cluster.env, is_done, c, 60000);
    return c->status;
}

static int run(const struct session *session, const struct registry_request *request)
{
    last.is_done = false;
    last.registry.data = &last;
    registry_submit(session, &last.registry, request, on_done);
    assert_false(last.is_done);
    return await(&last);
}

static int set_up(void **)
{
    access_node_open(&node, 1, NULL);
    admin = access_node_session(&node, LOCAL_NODES_ADMIN, "127.0.0.1:1");
    alice = access_node_session(&node, "alice", "127.0.0.1:2");
    return 0;
}

static int tear_down(void **)
{
    access_node_close(&node);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void allow(enum acl_operation operation, const char *subject)
{
    access_node_add_rule(&node, alice_may(operation, ACL_SCHEMA, subject));
}

TEST(test_equal_schemas_share_an_id)
{
    YIELDS("a/1=1", REGISTER, "a", TEXT(INT));
    YIELDS("a/2=2", REGISTER, "a", TEXT(LONG));
    YIELDS("a/1=1", REGISTER, "a", TEXT(" " INT));
    YIELDS("b/1=2", REGISTER, "b", TEXT(LONG));
    YIELDS("a/2=2", LOOK_UP, "a", TEXT(LONG "\n"));
    YIELDS("a/2=2", READ_VERSION, "a", .version = REGISTRY_LATEST);
    YIELDS("a/2=2 b/1=2", LIST_USES, NULL, .id = 2);
    YIELDS("a/2=2 b/1=2", LIST_SUBJECTS, NULL);
    YIELDS("a/1=1 a/2=2", LIST_SCHEMAS, NULL, .prefix = "a");
    FAILS(ERR_UNKNOWN_SCHEMA, LOOK_UP, "b", TEXT(INT));
    FAILS(ERR_UNKNOWN_SCHEMA, READ_ID, NULL, .id = 3);
    FAILS(ERR_UNKNOWN_SCHEMA_VERSION, READ_VERSION, "b", .version = 2);
    FAILS(ERR_UNKNOWN_SCHEMA_SUBJECT, LIST_VERSIONS, "c");
}

TEST(test_invalid_requests_are_rejected)
{
    FAILS(ERR_INVALID_SCHEMA, REGISTER, "a", TEXT("{"));
    FAILS(ERR_INVALID_SCHEMA, REGISTER, "a", TEXT(INT), .schema.format = "XML");
    FAILS(ERR_INVALID_SCHEMA, REGISTER, "a", TEXT(INT), USING("X", "missing", 1));
    REJECTS(INVALID_SUBJECT, REGISTER, "a\n", TEXT(INT));
    REJECTS(INVALID_SUBJECT, REGISTER, "\xff", TEXT(INT));
    REJECTS(INVALID_SUBJECT, REGISTER, ":.context:a", TEXT(INT));
    REJECTS(INVALID_SUBJECT, SET_MODE, "", .setting = "READONLY");
    REJECTS(INVALID_VERSION, DELETE_VERSION, "a", .version = 0);
    REJECTS(INVALID_SETTING, SET_COMPATIBILITY, "a", .setting = "IMPORT");
}

TEST(test_each_level_checks_its_directions_and_versions)
{
    /* The candidate, LONG, can read INT but not FLOAT, and FLOAT but not INT can read it. */
    static const char *const subjects[] = {"int", "float", "int-first", "float-first"};
    static const char *const rows[][2] = {{"NONE", "++++"},
                                          {"BACKWARD", "+-++"},
                                          {"FORWARD", "-+++"},
                                          {"FULL", "--++"},
                                          {"BACKWARD_TRANSITIVE", "+-+-"},
                                          {"FORWARD_TRANSITIVE", "-+-+"},
                                          {"FULL_TRANSITIVE", "----"}};
    OK(SET_COMPATIBILITY, NULL, .setting = "NONE");
    for (size_t i = 0; i < 4; i++) {
        OK(REGISTER, subjects[i], TEXT(i % 2 == 0 ? INT : RECORD("R", FIELD("float"))));
        if (i >= 2)
            OK(REGISTER, subjects[i], TEXT(LONG));
    }
    for (size_t row = 0; row < sizeof(rows) / sizeof(rows[0]); row++) {
        char verdicts[5] = "";
        OK(SET_COMPATIBILITY, NULL, .setting = rows[row][0]);
        for (size_t i = 0; i < 4; i++) {
            OK(CHECK, subjects[i], TEXT(LONG));
            verdicts[i] = last.problems == 0 ? '+' : '-';
        }
        assert_string_equal(verdicts, rows[row][1]);
    }
    OK(CHECK, "int-first", TEXT(INT), .version = 1);
    assert_int_equal(last.problems, 0);
    OK(CHECK, "int-first", TEXT(LONG), .version = REGISTRY_LATEST);
    assert_int_equal(last.problems, 0);
    OK(DELETE_VERSION, "int-first", .version = 1);
    OK(CHECK, "int-first", TEXT(LONG));
    assert_int_equal(last.problems, 0);
}

TEST(test_rejection_names_the_field_and_the_rule)
{
    OK(REGISTER, "a", TEXT(INT));
    FAILS(ERR_INCOMPATIBLE_SCHEMA, REGISTER, "a", TEXT(STRING));
    assert_non_null(strstr(last.text, "TYPE_MISMATCH at $.f"));
    FAILS(ERR_INCOMPATIBLE_SCHEMA, REGISTER, "a", TEXT("{}"), .schema.format = "JSON");
    assert_true(local_nodes_metric(&node.cluster, 0, "flotilla_schema_incompatible_total") == 2);
}

TEST(test_racing_registrations_are_checked_against_each_other)
{
    struct call first = {0};
    first.registry.data = &first;
    registry_submit(&admin, &first.registry, REQUEST(REGISTER, "a", TEXT(INT)), on_done);
    FAILS(ERR_INCOMPATIBLE_SCHEMA, REGISTER, "a", TEXT(STRING));
    assert_int_equal(await(&first), 0);
    assert_true(local_nodes_metric(&node.cluster, 0, "flotilla_schema_conflicts_total") > 0);
}

TEST(test_references_resolve_in_every_format)
{
    OK(REGISTER, "a", TEXT(INT));
    OK(REGISTER, "b", TEXT(RECORD("B", FIELD("R"))), USING("R", "a", REGISTRY_LATEST));
    YIELDS("b/1=2", LIST_REFERRERS, "a", .version = 1);
    REJECTS(REFERENCED, DELETE_SUBJECT, "a");

    OK(REGISTER, "j", TEXT("{\"type\":\"string\"}"), .schema.format = "JSON");
    OK(REGISTER, "k", TEXT("{\"$ref\":\"j.json\"}"), .schema.format = "JSON", USING("j.json", "j", 1));
    FAILS(ERR_INCOMPATIBLE_SCHEMA, REGISTER, "k", TEXT("{\"type\":\"number\"}"), .schema.format = "JSON");

    OK(REGISTER, "p", TEXT("syntax='proto3'; message P {}"), .schema.format = "PROTOBUF");
    OK(REGISTER, "q", TEXT("syntax='proto3'; import 'p.proto'; message Q { P p = 1; }"),
       .schema.format = "PROTOBUF", USING("p.proto", "p", 1));
    OK(READ_ID, NULL, .id = 6, .serialized = true);
    const struct call serialized = last;
    assert_null(strchr(serialized.text, ' '));
    YIELDS("q/1=6", LOOK_UP, "q", TEXT(serialized.text), .schema.format = "PROTOBUF",
           USING("p.proto", "p", 1));
}

TEST(test_chain_of_references_is_limited)
{
    char name[16];
    OK(SET_COMPATIBILITY, NULL, .setting = "NONE");
    OK(REGISTER, "a", TEXT("\"int\""));
    for (int i = 1; i <= SCHEMA_UNIT_REFERENCES_MAX; i++) {
        snprintf(name, sizeof(name), "n%d", i);
        OK(REGISTER, "a", TEXT("\"int\""), USING(name, "a", i));
    }
    FAILS(ERR_INVALID_SCHEMA, REGISTER, "a", TEXT("\"int\""), USING("last", "a", REGISTRY_LATEST));
}

TEST(test_deletion_is_soft_first)
{
    OK(REGISTER, "a", TEXT(INT));
    OK(REGISTER, "a", TEXT(LONG));
    REJECTS(NOT_SOFT_DELETED, DELETE_SUBJECT, "a", .permanent = true);
    YIELDS("a/2=2", DELETE_VERSION, "a", .version = REGISTRY_LATEST);
    REJECTS(SOFT_DELETED, DELETE_VERSION, "a", .version = 2);
    YIELDS("a/1=1", DELETE_SUBJECT, "a");
    REJECTS(SOFT_DELETED, DELETE_SUBJECT, "a");
    YIELDS("", LIST_SUBJECTS, NULL);
    OK(READ_ID, NULL, .id = 1);
    YIELDS("a/1=1 a/2=2", DELETE_SUBJECT, "a", .permanent = true);
    FAILS(ERR_UNKNOWN_SCHEMA, READ_ID, NULL, .id = 1);
}

TEST(test_id_is_read_through_the_subjects_that_still_have_it)
{
    OK(REGISTER, "b", TEXT(INT));
    OK(REGISTER, "a", TEXT(INT));
    OK(DELETE_SUBJECT, "a");
    OK(REGISTER, "a", TEXT(INT));
    OK(REGISTER, "a", TEXT(LONG));
    OK(DELETE_VERSION, "a", .version = 1, .permanent = true);
    YIELDS("a/2=1", READ_ID, NULL, .id = 1);
    YIELDS("b/1=1", READ_ID, "b", .id = 1);
    OK(DELETE_VERSION, "a", .version = 2);
    OK(DELETE_VERSION, "a", .version = 2, .permanent = true);
    YIELDS("b/1=1", READ_ID, "a", .id = 1);
}

TEST(test_import_keeps_ids_and_skips_the_check)
{
    REJECTS(NOT_PERMITTED, REGISTER, "a", TEXT(INT), .id = 7);
    YIELDS("IMPORT", SET_MODE, "a", .setting = "import");
    YIELDS("a/3=7", REGISTER, "a", TEXT(INT), .id = 7, .version = 3);
    REJECTS(NOT_PERMITTED, REGISTER, "a", TEXT(STRING), .id = 7);
    YIELDS("a/4=9", REGISTER, "a", TEXT(STRING), .id = 9);
    YIELDS("IMPORT", SET_MODE, "a");
    OK(SET_MODE, NULL, .setting = "READONLY");
    YIELDS("global READONLY", GET_MODE, "a");
    REJECTS(NOT_PERMITTED, REGISTER, "a", TEXT(LONG));
    YIELDS("a/3=7", REGISTER, "a", TEXT(INT));
}

#define BAD_DEFAULT RECORD("R", "{\"name\":\"f\",\"type\":\"int\",\"default\":null}")
#define GROUP       "message M { optional group G = 1 {} }"

TEST(test_import_keeps_schemas_that_registration_rejects)
{
    FAILS(ERR_INVALID_SCHEMA, REGISTER, "a", TEXT(BAD_DEFAULT));
    OK(SET_MODE, NULL, .setting = "IMPORT");
    YIELDS("a/1=7", REGISTER, "a", TEXT(BAD_DEFAULT), .id = 7);
    YIELDS("b/1=8", REGISTER, "b", TEXT(GROUP), .schema.format = "PROTOBUF", .id = 8);
    FAILS(ERR_INVALID_SCHEMA, REGISTER, "c", TEXT("\xff"), .id = 9);
    /* Another registry may have two ids for what is one schema here. */
    YIELDS("a/2=9", REGISTER, "a", TEXT(" " BAD_DEFAULT), .id = 9, .version = 2);
    OK(SET_MODE, NULL, .setting = "READWRITE");
    YIELDS("b/1=8", READ_ID, NULL, .id = 8);
    assert_string_equal(last.text, GROUP);
    YIELDS("b/1=8", REGISTER, "b", TEXT(GROUP), .schema.format = "PROTOBUF");
    YIELDS("b/1=8", LOOK_UP, "b", TEXT(GROUP), .schema.format = "PROTOBUF");
    FAILS(ERR_INVALID_SCHEMA, REGISTER, "b", TEXT("message M {}"), .schema.format = "PROTOBUF");
    assert_non_null(strstr(last.text, "set the compatibility to NONE"));
    OK(REGISTER, "a", TEXT(BAD_DEFAULT));
    FAILS(ERR_INVALID_SCHEMA, REGISTER, "c", TEXT(BAD_DEFAULT));
    FAILS(ERR_INCOMPATIBLE_SCHEMA, REGISTER, "a", TEXT(STRING));
    YIELDS("a/3=10", REGISTER, "a", TEXT(LONG));
}

TEST(test_each_operation_needs_its_right)
{
    const struct {
        enum acl_operation right;
        const struct registry_request *request;
    } rows[] = {
        {ACL_WRITE, REQUEST(REGISTER, "a", TEXT(LONG))},
        {ACL_READ, REQUEST(LOOK_UP, "a", TEXT(INT))},
        {ACL_READ, REQUEST(CHECK, "a", TEXT(INT))},
        {ACL_READ, REQUEST(READ_VERSION, "a", .version = 1)},
        {ACL_READ, REQUEST(READ_ID, NULL, .id = 1)},
        {ACL_READ, REQUEST(LIST_USES, NULL, .id = 1)},
        {ACL_DESCRIBE, REQUEST(LIST_VERSIONS, "a")},
        {ACL_DESCRIBE, REQUEST(LIST_REFERRERS, "a", .version = 1)},
        {ACL_DESCRIBE_CONFIGS, REQUEST(GET_MODE, "a")},
        {ACL_DESCRIBE_CONFIGS, REQUEST(GET_COMPATIBILITY, "a")},
        {ACL_ALTER_CONFIGS, REQUEST(SET_MODE, "a", .setting = "READWRITE")},
        {ACL_ALTER_CONFIGS, REQUEST(SET_COMPATIBILITY, "a", .setting = "FULL")},
        {ACL_DELETE, REQUEST(DELETE_VERSION, "a", .version = 1)},
        {ACL_DELETE, REQUEST(DELETE_SUBJECT, "a")},
    };
    OK(REGISTER, "a", TEXT(INT));
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct acl denial = alice_may(rows[i].right, ACL_SCHEMA, "a");
        denial.permission = ACL_DENY;
        access_node_add_rule(&node, denial);
        allow(ACL_ALL, "a");
        assert_int_equal(run(&alice, rows[i].request), ERR_SCHEMA_DENIED);
        access_node_delete_rules(&node, NULL);
        allow(rows[i].right, "a");
        assert_int_equal(run(&alice, rows[i].request), 0);
    }
    allow(ACL_ALL, "*");
    assert_int_equal(RUN(alice, SET_COMPATIBILITY, NULL, .setting = "NONE"), ERR_CLUSTER_DENIED);
    assert_int_equal(RUN(alice, SET_MODE, "a", .setting = "IMPORT"), ERR_CLUSTER_DENIED);
}

TEST(test_ids_lists_and_references_do_not_bypass_rights)
{
    const struct registry_request *indirect =
        REQUEST(REGISTER, "c", TEXT(RECORD("C", FIELD("B"))), USING("B", "b", 1));
    OK(REGISTER, "secret", TEXT(INT));
    OK(REGISTER, "b", TEXT(RECORD("B", FIELD("R"))), USING("R", "secret", 1));
    allow(ACL_READ, "b");
    allow(ACL_WRITE, "c");
    assert_int_equal(RUN(alice, READ_ID, "b", .id = 1), ERR_SCHEMA_DENIED);
    assert_null(strstr(last.text, "secret"));
    assert_int_equal(RUN(alice, REGISTER, "c", TEXT(INT), USING("X", "missing", 1)), ERR_SCHEMA_DENIED);
    assert_int_equal(run(&alice, indirect), ERR_SCHEMA_DENIED);
    RUN(alice, LIST_SUBJECTS, NULL);
    assert_string_equal(last.summary, "b/1=2");
    allow(ACL_READ, "secret");
    assert_int_equal(run(&alice, indirect), 0);
    RUN(alice, LIST_SCHEMAS, NULL);
    assert_string_equal(last.summary, "b/1=2 secret/1=1");
}

TEST(test_unit_outlives_eviction_and_deletion)
{
    struct metrics metrics;
    struct schema_work work = {.steps_left = 1000};
    OK(REGISTER, "a", TEXT(INT));
    OK(REGISTER, "a", TEXT(LONG));
    metrics_init(&metrics);
    const struct metadata *m = view_metadata(admin.service);
    struct schema_compiler *compiler = schema_compiler_create(&metrics, 1);
    struct schema_unit *units[4];
    for (size_t i = 0; i < 4; i++)
        units[i] = schema_compiler_get(compiler, m, metadata_schema(m, i == 2 ? 2 : 1));
    assert_ptr_equal(units[0], units[1]);
    assert_ptr_not_equal(units[0], units[3]);
    schema_compiler_destroy(compiler);
    metrics_close(&metrics);
    OK(DELETE_SUBJECT, "a");
    OK(DELETE_SUBJECT, "a", .permanent = true);
    for (size_t i = 0; i < 4; i++) {
        assert_int_equal(schema_avro.validate(schema_unit_compile(units[i], &work.problem), "\2", 1, &work),
                         0);
        schema_unit_unref(units[i]);
    }
}

TEST(test_operations_of_two_users_take_turns)
{
    enum { COUNT = 100 };
    static struct call calls[COUNT];
    OK(REGISTER, "a", TEXT(INT));
    allow(ACL_READ, "a");
    for (size_t i = 0; i < COUNT; i++) {
        calls[i].registry.data = &calls[i];
        registry_submit(&alice, &calls[i].registry, REQUEST(CHECK, "a", TEXT(LONG)), on_done);
    }
    OK(CHECK, "a", TEXT(LONG));
    assert_false(calls[COUNT / 2].is_done);
    assert_int_equal(await(&calls[COUNT - 1]), 0);
}

TEST(test_every_operation_completes_under_overload_and_shutdown)
{
    enum { COUNT = 1100 };
    static struct call calls[COUNT];
    size_t overloaded = 0, stopped = 0;
    for (size_t i = 0; i < COUNT; i++) {
        calls[i].registry.data = &calls[i];
        registry_submit(&admin, &calls[i].registry, REQUEST(REGISTER, "a", TEXT(INT)), on_done);
    }
    await(&calls[COUNT / 8]);
    local_nodes_stop_node(&node.cluster, 0, false);
    for (size_t i = 0; i < COUNT; i++) {
        assert_true(calls[i].is_done);
        overloaded += calls[i].status == ERR_OVERLOADED;
        stopped += calls[i].status == ERR_SHUTTING_DOWN;
    }
    assert_true(overloaded > 0 && stopped > 0);
}

TEST_WITH(test_nodes_see_each_others_changes_and_read_ids_alone, NULL, NULL)
{
    struct session sessions[3];
    local_nodes_open_simulated(&node.cluster, 1, 3, NULL);
    for (size_t i = 0; i < 3; i++)
        session_init_internal(&sessions[i], &node.cluster.nodes[i]->service.sessions);
    for (int id = 1; id <= 6; id++) {
        assert_int_equal(RUN(sessions[id % 3], REGISTER, "a", TEXT(INT)), 0);
        assert_int_equal(RUN(sessions[(id + 1) % 3], READ_ID, NULL, .id = id), 0);
        assert_int_equal(RUN(sessions[id % 3], DELETE_SUBJECT, "a"), 0);
        assert_int_equal(RUN(sessions[(id + 1) % 3], LIST_VERSIONS, "a"), ERR_UNKNOWN_SCHEMA_SUBJECT);
        assert_int_equal(RUN(sessions[id % 3], DELETE_SUBJECT, "a", .permanent = true), 0);
    }
    admin = sessions[0];
    OK(REGISTER, "a", TEXT(INT));
    local_nodes_stop_node(&node.cluster, 1, false);
    local_nodes_stop_node(&node.cluster, 2, false);
    sim_run_for(node.cluster.sim, 10 * NS_PER_S);
    FAILS(ERR_TIMED_OUT, READ_ID, NULL, .id = 8);
    /* Operations that wait for the controller must not exclude those that do not need it. */
    static struct call waiting[1100];
    for (size_t i = 0; i < sizeof(waiting) / sizeof(waiting[0]); i++) {
        waiting[i].registry.data = &waiting[i];
        registry_submit(&admin, &waiting[i].registry, REQUEST(LIST_SUBJECTS, NULL), on_done);
    }
    await(&waiting[sizeof(waiting) / sizeof(waiting[0]) - 1]);
    FAILS(ERR_OVERLOADED, READ_ID, NULL, .id = 8);
    OK(READ_ID, NULL, .id = 7);
    local_nodes_close(&node.cluster);
}
