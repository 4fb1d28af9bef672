/* Tests the evolution of Pulsar schemas. */
#include "node/app/node_internal.h"
#include "node/cluster/operations/schema_changes.h"
#include "tests/unit/frontend/pulsar/producers/fixture.h"
#include <stdio.h>

/* Returns a record with one field, which is valid until the next call. Each has another name. */
static Pulsar__Schema *schema_of(Pulsar__Schema__Type type, const char *field_type)
{
    static char text[128];
    static unsigned count;
    static Pulsar__Schema schema = PULSAR__SCHEMA__INIT;
    snprintf(text, sizeof text,
             "{\"type\":\"record\",\"name\":\"R%u\",\"fields\":[{\"name\":\"a\",\"type\":\"%s\"}]}", count++,
             field_type);
    schema.name = PULSAR_TEXT("t");
    schema.type = type;
    schema.definition = PULSAR_BYTES(text);
    return &schema;
}

static const Pulsar__AddSchemaResponse *add_schema(Pulsar__Schema__Type type, const char *field_type)
{
    Pulsar__AddSchema request = PULSAR__ADD_SCHEMA__INIT;
    request.topic = PULSAR_TEXT("t");
    request.schema = schema_of(type, field_type);
    return pulsar_client_call(&first, PULSAR__COMMAND__TYPE__ADD_SCHEMA, &request)->add_schema_response;
}

TEST_FIXTURE(NULL, tear_down);

/* A long can read an int, but not the other way round. */
TEST(test_schemas_follow_the_rules_of_pulsar)
{
    static const Pulsar__Schema__Type types[] = {PULSAR__SCHEMA__TYPE__AVRO, PULSAR__SCHEMA__TYPE__JSON,
                                                 PULSAR__SCHEMA__TYPE__PROTOBUF};
    for (size_t i = 0; i < 3; i++) {
        bool is_checked = types[i] != PULSAR__SCHEMA__TYPE__PROTOBUF;
        if (i > 0)
            tear_down(state);
        open_cluster("");
        assert_non_null(subscribe("s", schema_of(types[i], "int"))->success);
        assert_int_equal(add_schema(types[i], "long")->has_code, is_checked);
        assert_false(add_schema(types[i], "int")->has_code);
        assert_non_null(subscribe("s", schema_of(types[i], "long"))->success);
        assert_int_equal(subscribe("s", schema_of(types[i], "string"))->error != NULL, is_checked);
        for (size_t other = i + 1; other < i + 3; other++) {
            expect_error(subscribe("s", schema_of(types[other % 3], "int")),
                         PULSAR__CODE__INCOMPATIBLE_SCHEMA);
            assert_non_null(strstr(add_schema(types[other % 3], "int")->text, "another type"));
        }
    }
}

TEST(test_level_of_the_registry_replaces_that_of_pulsar)
{
    const struct schema_change change = {.action = SCHEMA_SET_COMPATIBILITY, .setting = SCHEMA_BACKWARD};
    struct cluster_op op = {0};
    open_cluster("");
    cluster_change_schemas(cluster.nodes[0]->service.cluster, &op, &change, on_altered);
    run_loop_for(cluster.env, 1000);
    assert_false(add_schema(PULSAR__SCHEMA__TYPE__AVRO, "int")->has_code);
    assert_false(add_schema(PULSAR__SCHEMA__TYPE__AVRO, "long")->has_code);
}

TEST(test_json_schema_evolves_and_returns_unchanged)
{
    unsigned char version[8];
    open_cluster("");
    memcpy(version, add_schema(PULSAR__SCHEMA__TYPE__JSON, "bytes")->version.data, sizeof version);
    assert_false(add_schema(PULSAR__SCHEMA__TYPE__JSON, "string")->has_code);
    Pulsar__GetSchema request = PULSAR__GET_SCHEMA__INIT;
    request.topic = PULSAR_TEXT("t");
    request.has_version = true;
    request.version = (ProtobufCBinaryData){sizeof version, version};
    const Pulsar__Schema *schema =
        pulsar_client_call(&second, PULSAR__COMMAND__TYPE__GET_SCHEMA, &request)->get_schema_response->schema;
    assert_int_equal(schema->type, PULSAR__SCHEMA__TYPE__JSON);
    assert_non_null(memmem(schema->definition.data, schema->definition.len, "\"bytes\"", 7));
}
