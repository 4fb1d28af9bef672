/* Tests the schema registry of the metadata state machine. The metadata passes through a snapshot after every
 * change, so each test also covers snapshots. */
#include "node/cluster/metadata/commands.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/schemas/schema_tables.h"
#include "node/cluster/operations/schema_changes.h"
#include "node/env/limit_usage.h"
#include "proto/error.h"
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

static struct metadata *m;
static uint64_t change_id;

static int apply(const Flotilla__MetadataCommand *command)
{
    struct bytes before = {0}, after = {0};
    uint8_t *packed = malloc(flotilla__metadata_entry__get_packed_size(METADATA_ENTRY(command)));
    metadata_snapshot(m, &before);
    int status = metadata_apply(m, packed, flotilla__metadata_entry__pack(METADATA_ENTRY(command), packed));
    metadata_snapshot(m, &after);
    assert_true(status == 0 ||
                (before.size == after.size && memcmp(before.data, after.data, after.size) == 0));
    size_t bytes = metadata_schema_bytes(m);
    assert_int_equal(metadata_restore(m, after.data, after.size), 0);
    assert_int_equal(metadata_schema_bytes(m), bytes);
    bytes_close(&before);
    bytes_close(&after);
    free(packed);
    return status;
}

static int set_up(void **)
{
    m = metadata_create();
    return 0;
}

static int tear_down(void **)
{
    metadata_destroy(m);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* Returns an error, the id of a registered schema, or 0. The revision 0 selects the current one. */
static int submit(struct schema_change change)
{
    Flotilla__ChangeSchemas body = FLOTILLA__CHANGE_SCHEMAS__INIT;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    struct arena arena;
    arena_init(&arena, SIZE_MAX);
    body.id = ++change_id;
    body.action = change.action;
    body.subject = (char *)change.subject;
    body.revision = change.revision != 0 ? change.revision : metadata_schema_revision(m, change.subject);
    body.version = change.version;
    change.schema.size = change.schema.text != NULL ? strlen(change.schema.text) : 0;
    body.schema = schema_encode(&change.schema, &arena);
    body.setting = change.setting;
    body.force = change.force;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_CHANGE_SCHEMAS;
    command.change_schemas = &body;
    int status = apply(&command);
    arena_close(&arena);
    return status != 0 ? status : schemas_receipt(m, change_id)->id;
}

#define EXPECT(result, action, ...)                                                                          \
    assert_int_equal(submit((struct schema_change){SCHEMA_##action, .subject = __VA_ARGS__}), result)
#define TEXT(value) .schema.text = value
#define REFERS_TO(...)                                                                                       \
    .schema.reference_count = 1, .schema.references = (&(struct schema_reference){"name", __VA_ARGS__})

static int32_t latest(const char *subject)
{
    const struct schema_version *v = schema_subject_latest(metadata_schema_subject(m, subject), false);
    return v != NULL ? v->version : 0;
}

static void purge(const char *subject)
{
    EXPECT(0, DELETE_SOFTLY, subject);
    EXPECT(0, DELETE_PERMANENTLY, subject);
}

TEST(test_schemas_share_an_id_only_if_equal)
{
    EXPECT(1, REGISTER, "a", TEXT("x"));
    EXPECT(2, REGISTER, "a", TEXT("y"));
    EXPECT(1, REGISTER, "a", TEXT("x"));
    assert_int_equal(schemas_receipt(m, change_id)->version, 1);
    assert_int_equal(latest("a"), 2);
    EXPECT(2, REGISTER, "b", TEXT("y"));
    EXPECT(3, REGISTER, "b", TEXT("y"), .schema.type = SCHEMA_JSON);
    EXPECT(4, REGISTER, "b", TEXT("y"), REFERS_TO("a", 1, 1));
    EXPECT(5, REGISTER, "b", TEXT("y"), REFERS_TO("a", 2, 2));
    EXPECT(4, REGISTER, "c", TEXT("y"), REFERS_TO("a", 1, 1));
}

TEST(test_id_is_not_reused_after_deletion)
{
    EXPECT(1, REGISTER, "a", TEXT("x"));
    EXPECT(1, REGISTER, "b", TEXT("x"));
    purge("a");
    const struct schema_meta *held = schema_meta_ref(metadata_schema(m, 1));
    purge("b");
    assert_null(metadata_schema(m, 1));
    assert_int_equal(metadata_schema_bytes(m), 0);
    EXPECT(2, REGISTER, "a", TEXT("y"));
    assert_string_equal(held->text, "x");
    schema_meta_unref(held);
}

TEST(test_ids_are_skipped_after_recovery)
{
    Flotilla__Loss loss = FLOTILLA__LOSS__INIT;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    loss.time_ms = INT64_C(1672531200000) + 50000000;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_RECORD_LOSS;
    command.record_loss = &loss;
    assert_int_equal(apply(&command), 0);
    EXPECT(100001, REGISTER, "a", TEXT("x"));
}

TEST(test_soft_deletion_keeps_the_id_and_the_version_number)
{
    EXPECT(ERR_UNKNOWN_SCHEMA_SUBJECT, DELETE_SOFTLY, "a");
    EXPECT(1, REGISTER, "a", TEXT("x"));
    EXPECT(2, REGISTER, "a", TEXT("y"));
    EXPECT(ERR_UNSAFE, DELETE_PERMANENTLY, "a", .version = 2);
    EXPECT(0, DELETE_SOFTLY, "a", .version = 2);
    EXPECT(ERR_UNKNOWN_SCHEMA_VERSION, DELETE_SOFTLY, "a", .version = 2);
    EXPECT(ERR_UNSAFE, DELETE_PERMANENTLY, "a");
    assert_int_equal(latest("a"), 1);
    EXPECT(2, REGISTER, "a", TEXT("y"));
    assert_int_equal(latest("a"), 3);
}

TEST(test_change_conflicts_if_its_basis_has_changed)
{
    EXPECT(1, REGISTER, "a", TEXT("x"));
    uint64_t revision = metadata_schema_revision(m, "a");
    EXPECT(1, REGISTER, "other", TEXT("x"));
    EXPECT(2, REGISTER, "a", revision, TEXT("y"));
    EXPECT(ERR_CONFLICT, REGISTER, "a", revision, TEXT("z"));
    revision = metadata_schema_revision(m, "a");
    EXPECT(0, SET_COMPATIBILITY, NULL, .setting = SCHEMA_FULL);
    EXPECT(ERR_CONFLICT, REGISTER, "a", revision, TEXT("z"));
    purge("other");
    EXPECT(2, REGISTER, "other", TEXT("y"));
    EXPECT(ERR_CONFLICT, REGISTER, "a", TEXT("z"), REFERS_TO("other", 1, 1));
}

TEST(test_retry_has_no_effect_after_later_changes)
{
    uint64_t before = change_id;
    EXPECT(1, REGISTER, "a", TEXT("x"));
    purge("a");
    change_id = before;
    EXPECT(1, REGISTER, "a", TEXT("x"));
    assert_null(metadata_schema_subject(m, "a"));
}

TEST(test_version_stays_while_referenced)
{
    EXPECT(1, REGISTER, "a", TEXT("x"));
    EXPECT(2, REGISTER, "a", TEXT("y"), REFERS_TO("a", 1, 1));
    EXPECT(ERR_IN_USE, DELETE_SOFTLY, "a", .version = 1);
    EXPECT(2, REGISTER, "b", TEXT("y"), REFERS_TO("a", 1, 1));
    EXPECT(ERR_IN_USE, DELETE_SOFTLY, "a");
    EXPECT(0, DELETE_SOFTLY, "b");
    EXPECT(0, DELETE_SOFTLY, "a");
    EXPECT(ERR_IN_USE, DELETE_PERMANENTLY, "a");
    EXPECT(0, DELETE_PERMANENTLY, "b");
    EXPECT(0, DELETE_PERMANENTLY, "a");
}

TEST(test_subject_settings_override_global_ones)
{
    assert_int_equal(metadata_schema_compatibility(m, "a"), SCHEMA_BACKWARD);
    EXPECT(0, SET_COMPATIBILITY, NULL, .setting = SCHEMA_FULL);
    EXPECT(0, SET_COMPATIBILITY, "a", .setting = SCHEMA_NONE);
    assert_int_equal(metadata_schema_compatibility(m, "a"), SCHEMA_NONE);
    EXPECT(0, SET_COMPATIBILITY, "a");
    assert_int_equal(metadata_schema_compatibility(m, "a"), SCHEMA_FULL);
    EXPECT(0, SET_MODE, NULL, .setting = SCHEMA_READONLY);
    EXPECT(ERR_PERMISSION, REGISTER, "a", TEXT("x"));
    EXPECT(0, SET_MODE, "a", .setting = SCHEMA_READWRITE);
    EXPECT(1, REGISTER, "a", TEXT("x"));
    EXPECT(0, SET_MODE, NULL, .setting = SCHEMA_READONLY_OVERRIDE);
    EXPECT(ERR_PERMISSION, DELETE_SOFTLY, "a");
}

TEST(test_import_keeps_ids_and_versions_unless_taken)
{
    EXPECT(1, REGISTER, "a", TEXT("x"));
    EXPECT(ERR_PERMISSION, REGISTER, "a", TEXT("y"), .schema.id = 50);
    EXPECT(ERR_PERMISSION, SET_MODE, NULL, .setting = SCHEMA_IMPORT);
    EXPECT(0, SET_MODE, "a", .setting = SCHEMA_IMPORT, .force = true);
    EXPECT(ERR_PERMISSION, REGISTER, "a", TEXT("y"));
    EXPECT(ERR_EXISTS, REGISTER, "a", TEXT("y"), .schema.id = 1);
    EXPECT(ERR_EXISTS, REGISTER, "a", TEXT("y"), .schema.id = 50, .version = 1);
    EXPECT(ERR_INVALID_ARGUMENT, REGISTER, "a", TEXT("y"), .schema.id = INT32_MAX);
    EXPECT(50, REGISTER, "a", TEXT("y"), .schema.id = 50, .version = 7);
    EXPECT(40, REGISTER, "a", TEXT("y"), .schema.id = 40, .version = 3);
    assert_int_equal(latest("a"), 7);
    EXPECT(40, REGISTER, "b", TEXT("y"));
    EXPECT(51, REGISTER, "b", TEXT("z"));
}

TEST(test_invalid_changes_are_rejected)
{
    EXPECT(ERR_INVALID_ARGUMENT, REGISTER, NULL, TEXT("x"));
    EXPECT(ERR_INVALID_ARGUMENT, REGISTER, "a\n", TEXT("x"));
    EXPECT(ERR_INVALID_ARGUMENT, REGISTER, "a", TEXT("x"), .schema.type = SCHEMA_TYPES);
    EXPECT(ERR_INVALID_ARGUMENT, SET_MODE, "a", .setting = SCHEMA_MODES);
}

TEST(test_full_registry_accepts_schemas_after_deletion)
{
    const int fitting = (int)(limit_value(NULL, LIMIT_REGISTRY_BYTES) / SCHEMA_STORED_TEXT_MAX - 1);
    static char text[SCHEMA_STORED_TEXT_MAX + 1];
    for (int id = 1; id <= fitting + 1; id++) {
        memset(text, 'a' + id, SCHEMA_STORED_TEXT_MAX);
        EXPECT(id <= fitting ? id : ERR_TOO_LARGE, REGISTER, "a", TEXT(text));
    }
    purge("a");
    EXPECT(fitting + 1, REGISTER, "a", TEXT(text));
}
