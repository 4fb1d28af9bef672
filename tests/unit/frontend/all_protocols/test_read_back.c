/* Tests what tools such as Terraform rely on: a declaration reads back as it was made, repeating it changes
 * nothing, and a question about a missing feature has an empty answer. */
#include "node/frontend/management/management.h"
#include "node/frontend/management/routes.h"
#include "proto/amqp/arguments.h"
#include "tests/unit/frontend/all_protocols/fixture.h"

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

#define HINTS "'x-queue-mode':'lazy','x-count':3,'durable':'no','x-more':{'list':[1.5,true,null]}"
#define QUEUE(arguments)                                                                                     \
    {                                                                                                        \
        "/queues/%2F/", "{'durable':true,'auto_delete':false,'arguments':{" arguments "}}"                   \
    }
#define QUORUM "'x-queue-type':'quorum',"

static const struct {
    const char *path, *body; /* The row's number completes the path. */
} declarations[] = {
    QUEUE("'x-queue-type':'classic'," HINTS),
    QUEUE(QUORUM "'x-quorum-initial-group-size':3,'x-message-ttl':0,'x-expires':900000,'x-max-length':1"),
    QUEUE(QUORUM "'x-max-length-bytes':9,'x-overflow':'reject-publish','x-delivery-limit':-1"),
    QUEUE(QUORUM "'x-dead-letter-exchange':'','x-dead-letter-routing-key':'7'"),
    QUEUE(QUORUM "'x-dead-letter-exchange':'e','x-dead-letter-strategy':'at-most-once','x-max-priority':2"),
    QUEUE(QUORUM "'x-delayed-retry-type':'all','x-delayed-retry-min':1,'x-delayed-retry-max':2"),
    QUEUE(QUORUM "'x-single-active-consumer':true,'x-consumer-timeout':60000,'x-rate':5"),
    QUEUE(QUORUM "'x-topic':'t','x-filter':'a = 1','x-order':'key'"),
    QUEUE(QUORUM "'x-schema-validation':'id','x-schema-subject':'s'"),
    QUEUE("'x-queue-type':'stream','x-max-age':'7D','x-stream-max-segment-size-bytes':1000000,"
          "'x-stream-filter-size-bytes':16,'x-initial-cluster-size':3"),
    {"/exchanges/%2F/", "{'type':'topic','internal':true,'arguments':{'alternate-exchange':'a'," HINTS "}}"},
    {"/exchanges/%2F/", "{'type':'direct','arguments':{'x-delayed-type':'fanout','hash-header':'h'}}"},
    {"/exchanges/%2F/",
     "{'type':'x-delayed-message','durable':false,'arguments':{'x-delayed-type':'topic'}}"},
    {"/exchanges/%2F/", "{'type':'x-consistent-hash','arguments':{'hash-header':'h'}}"},
    {"/policies/%2F/",
     "{'pattern':'^p','apply-to':'queues','priority':1,'definition':{'max-length':3,'queue-mode':'lazy'}}"},
    {"/operator-policies/%2F/",
     "{'pattern':'^p','apply-to':'queues','priority':0,'definition':{'message-ttl':9}}"},
    {"/vhosts/", "{'default_queue_type':'quorum'}"},
};

static json_t *last_result;

static void keep_result(json_t *result)
{
    json_decref(last_result);
    last_result = json_incref(result);
}

static int set_up(void **state)
{
    (void)state;
    scene_open(creators);
    scene.management.inspect = keep_result;
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    keep_result(NULL);
    scene_close();
    return 0;
}

static void request(const char *method, size_t row, const char *body)
{
    char line[1024];
    snprintf(line, sizeof line, "%s /api%sn%zu %s", method, declarations[row].path, row, body);
    if (body[0] == '\0')
        line[strlen(line) - 1] = '\0';
    if (registry_client_call(&scene.management, line) >= 300)
        fail_msg("%s: %s", line, scene.management.body);
}

static void assert_reads_back(size_t row)
{
    json_t *declared = json_loads(text("%s", declarations[row].body), 0, NULL), *value;
    const char *name;
    request("GET", row, "");
    json_object_foreach (declared, name, value)
        if (!json_equal(value, json_object_get(last_result, name)))
            fail_msg("row %zu reads back with %s %s", row, name,
                     json_dumps(json_object_get(last_result, name), JSON_ENCODE_ANY));
    json_decref(declared);
}

static void export_definitions(char **document)
{
    require("exportDefinitions", "{'rabbitmq':true}");
    *document = strdup(json_string_value(json_object_get(scene.result, "document")));
}

static void test_declaration_reads_back_and_can_be_repeated(void **state)
{
    char *before, *after;
    (void)state;
    require("registerSchema", "{'subject':'s','format':'JSON','schema':'{}'}");
    for (size_t row = 0; row < COUNT_OF(declarations); row++) {
        request("PUT", row, declarations[row].body);
        assert_reads_back(row);
    }
    export_definitions(&before);
    assert_non_null(strstr(before, "x-queue-mode"));
    for (size_t row = 0; row < COUNT_OF(declarations); row++) {
        request("PUT", row, declarations[row].body);
        assert_reads_back(row);
    }
    export_definitions(&after);
    assert_string_equal(before, after);
    free(before);
    free(after);
}

static void test_every_known_argument_has_a_row(void **state)
{
    (void)state;
    for (size_t i = 0; amqp_queue_argument(i) != NULL; i++) {
        char quoted[64];
        bool is_covered = false;
        snprintf(quoted, sizeof quoted, "'%s'", amqp_queue_argument(i));
        for (size_t row = 0; row < COUNT_OF(declarations); row++)
            is_covered |= strstr(declarations[row].body, quoted) != NULL;
        if (!is_covered)
            fail_msg("%s needs a row in `declarations`", quoted);
    }
}

static void test_hints_of_an_amqp_client_read_back_but_are_not_compared(void **state)
{
    (void)state;
    assert_true(create_with_amqp("x-queue-mode=lazy"));
    assert_true(create_with_amqp("x-queue-version=2"));
    assert_true(create_with_amqp(""));
    assert_int_equal(registry_client_call(&scene.management, "GET /api/queues/%2F/q?columns=arguments"), 200);
    assert_string_equal(scene.management.body,
                        "{'arguments':{'x-queue-type':'classic','x-queue-mode':'lazy'}}\n");
}

static void test_management_lists_of_missing_features_are_empty(void **state)
{
    (void)state;
    assert_int_equal(registry_client_call(&scene.management, "PUT /api/vhosts/v {}"), 201);
    for (const struct api_operation *o = management_missing_feature_routes; o->id != NULL; o++) {
        char line[128] = "GET ", *out = line + strlen(line);
        for (const char *at = o->path; *at != '\0'; at = *at == '{' ? strchr(at, '}') + 1 : at + 1)
            *out++ = *at == '{' ? 'v' : *at;
        assert_int_equal(registry_client_call(&scene.management, line), 200);
        assert_string_equal(scene.management.body, "[]\n");
    }
    assert_int_equal(registry_client_call(&scene.management, "GET /api/vhost-limits/absent"), 404);
    assert_int_equal(
        registry_client_call(&scene.management, "PUT /api/vhost-limits/v/max-queues {'value':1}"), 404);
    assert_non_null(strstr(scene.management.body, "quota"));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_declaration_reads_back_and_can_be_repeated),
        cmocka_unit_test(test_every_known_argument_has_a_row),
        TEST(test_hints_of_an_amqp_client_read_back_but_are_not_compared),
        TEST(test_management_lists_of_missing_features_are_empty),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
