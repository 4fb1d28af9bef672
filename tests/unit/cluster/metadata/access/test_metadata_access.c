/* Tests the users, ACLs and quotas of the metadata state machine: commands, limits and snapshots. */
#include "node/cluster/metadata/access/access_tables.h"
#include "node/cluster/metadata/commands.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/env/limit_usage.h"
#include "proto/error.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

static int apply(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    uint8_t *packed = malloc(flotilla__metadata_entry__get_packed_size(METADATA_ENTRY(command)));
    int status = metadata_apply(m, packed, flotilla__metadata_entry__pack(METADATA_ENTRY(command), packed));
    free(packed);
    return status;
}

static int set_up(void **state)
{
    *state = metadata_create();
    return 0;
}

static int tear_down(void **state)
{
    metadata_destroy(*state);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* Applies a change whose salt secret starts with the low byte of `id`. The id 0 is never a retry. */
static int change(struct metadata *m, uint64_t id, Flotilla__MetadataCommand__CommandCase kind, void *body)
{
    uint8_t secret[SALT_SECRET_SIZE] = {(uint8_t)id};
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.id = id;
    command.salt_secret = (ProtobufCBinaryData){sizeof(secret), secret};
    command.command_case = kind;
    command.alter_user = body; /* All members of the union are pointers. */
    return apply(m, &command);
}

static struct scram_verifier verifier_of(enum scram_mechanism mechanism, uint8_t password)
{
    return (struct scram_verifier){mechanism, SCRAM_ITERATIONS_MIN, {7}, SCRAM_SALT_MAX, {password}, {9}};
}

static int set_password(struct metadata *m, uint64_t id, const char *name, enum scram_mechanism mechanism,
                        uint8_t password, bool must_be_new)
{
    const struct scram_verifier verifier = verifier_of(mechanism, password);
    Flotilla__VerifierRecord record = verifier_encode(&verifier), *list = &record;
    Flotilla__AlterUser body = FLOTILLA__ALTER_USER__INIT;
    body.name = (char *)name;
    body.set = &list;
    body.n_set = 1;
    body.must_be_new = must_be_new;
    return change(m, id, FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_USER, &body);
}

/* Removes one credential, or all of them if `mechanism` is 0. */
static int remove_password(struct metadata *m, uint64_t id, const char *name, uint32_t mechanism)
{
    Flotilla__AlterUser body = FLOTILLA__ALTER_USER__INIT;
    body.name = (char *)name;
    body.remove = &mechanism;
    body.n_remove = mechanism != 0;
    body.remove_all = mechanism == 0;
    return change(m, id, FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_USER, &body);
}

static void seed(struct metadata *m, const char *name, uint8_t password)
{
    const struct scram_verifier verifier = verifier_of(SCRAM_SHA_256, password);
    Flotilla__VerifierRecord record = verifier_encode(&verifier), *records = &record;
    Flotilla__UserRecord user = FLOTILLA__USER_RECORD__INIT, *users = &user;
    user.name = (char *)name;
    user.verifiers = &records;
    user.n_verifiers = 1;
    Flotilla__UserList body = FLOTILLA__USER_LIST__INIT;
    body.users = &users;
    body.n_users = 1;
    assert_int_equal(change(m, 0, FLOTILLA__METADATA_COMMAND__COMMAND_SEED_USERS, &body), 0);
}

static uint8_t password_of(const struct metadata *m, const char *name)
{
    assert_non_null(metadata_user(m, name));
    return user_verifier(metadata_user(m, name), SCRAM_SHA_256).stored_key[0];
}

static int create_acl(struct metadata *m, uint64_t id, const char *name, const char *second_name)
{
    struct acl rule = {ACL_TOPIC, ACL_LITERAL, name, "User:a", "*", ACL_READ, ACL_ALLOW};
    Flotilla__AclRecord records[2] = {acl_encode(&rule)}, *list[] = {&records[0], &records[1]};
    rule.name = second_name;
    records[1] = acl_encode(&rule);
    Flotilla__AclList body = FLOTILLA__ACL_LIST__INIT;
    body.rules = list;
    body.n_rules = second_name != NULL ? 2 : 1;
    return change(m, id, FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_ACLS, &body);
}

static int set_quota(struct metadata *m, struct quota_entity entity, enum quota_kind kind, uint64_t rate)
{
    Flotilla__QuotaRecord record = quota_encode(&(struct quota_meta){entity, {rate, rate}, 0});
    Flotilla__AlterQuota body = FLOTILLA__ALTER_QUOTA__INIT;
    body.quota = &record;
    body.changes_produce = kind == QUOTA_PRODUCE;
    body.changes_fetch = kind == QUOTA_FETCH;
    return change(m, 0, FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_QUOTA, &body);
}

/* Replaces the metadata with its own snapshot, which must reproduce the same snapshot. */
static void restore(struct metadata *m)
{
    struct bytes before, after;
    bytes_init(&before);
    bytes_init(&after);
    uint64_t version = metadata_access_version(m);
    metadata_snapshot(m, &before);
    assert_int_equal(metadata_restore(m, before.data, before.size), 0);
    assert_true(metadata_access_version(m) > version);
    metadata_snapshot(m, &after);
    assert_int_equal(after.size, before.size);
    assert_memory_equal(after.data, before.data, before.size);
    bytes_close(&before);
    bytes_close(&after);
}

/* ---- access keys ---- */

#define SECRET "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"

/* The result is valid until the next call. */
static char *key_id(unsigned number)
{
    static char id[] = "FLOTAAAAAAAAAAAAAAAA";
    for (unsigned i = 1; i <= 3; i++, number /= 26)
        id[ACCESS_KEY_ID_LENGTH - i] = (char)('A' + number % 26);
    return id;
}

/* Deletes the key if `secret` is NULL. */
static int alter_key(struct metadata *m, const char *user, unsigned number, const char *secret)
{
    Flotilla__AccessKeyRecord key = FLOTILLA__ACCESS_KEY_RECORD__INIT;
    Flotilla__AlterKey body = FLOTILLA__ALTER_KEY__INIT;
    key.id = key_id(number);
    key.secret = (char *)secret;
    key.created_ms = INT64_MAX - number;
    body.user = (char *)user;
    body.key = &key;
    body.remove = secret == NULL;
    return change(m, 0, FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_KEY, &body);
}

TEST(test_key_changes_are_checked_and_may_be_repeated)
{
    struct metadata *m = *state;
    seed(m, "a", 1);
    seed(m, "b", 1);
    assert_int_equal(alter_key(m, "c", 0, SECRET), ERR_NOT_FOUND);
    assert_int_equal(alter_key(m, "a", 0, SECRET "a"), ERR_INVALID_CREDENTIAL);
    for (unsigned i = 0; i < 2 * USER_KEYS_MAX; i++)
        assert_int_equal(alter_key(m, "a", i / 2, SECRET), 0);
    assert_int_equal(alter_key(m, "a", USER_KEYS_MAX, SECRET), ERR_TOO_LARGE);
    assert_int_equal(alter_key(m, "a", 0, &(SECRET "b")[1]), ERR_EXISTS);
    assert_int_equal(alter_key(m, "b", 0, SECRET), ERR_EXISTS);
    assert_int_equal(alter_key(m, "b", 0, NULL), ERR_NOT_FOUND);
}

TEST(test_keys_survive_snapshots_and_passwords_but_not_their_user)
{
    struct metadata *m = *state;
    seed(m, "a", 1);
    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(alter_key(m, "a", i, SECRET), 0);
    assert_int_equal(alter_key(m, "a", 1, NULL), 0);
    assert_int_equal(set_password(m, 0, "a", SCRAM_SHA_256, 2, false), 0);
    restore(m);
    assert_null(metadata_access_key(m, key_id(1)));
    const struct user_key *found = metadata_access_key(m, key_id(2));
    assert_ptr_equal(found->key, metadata_user(m, "a")->keys[1]);
    assert_string_equal(found->key->secret, SECRET);
    assert_int_equal(found->key->created_ms, INT64_MAX - 2);

    assert_int_equal(remove_password(m, 0, "a", SCRAM_SHA_256), 0);
    assert_int_equal(set_password(m, 0, "a", SCRAM_SHA_256, 2, true), 0);
    assert_null(metadata_access_key(m, key_id(0)));
    assert_int_equal(metadata_user(m, "a")->n_keys, 0);
}

/* ---- users ---- */

TEST(test_user_versions_track_creation_and_replaced_credentials)
{
    struct metadata *m = *state;
    assert_null(metadata_salt_secret(m));
    assert_int_equal(set_password(m, 5, "alice", SCRAM_SHA_256, 1, true), 0);
    uint64_t created = metadata_version(m);
    assert_int_equal(set_password(m, 6, "alice", SCRAM_SHA_512, 1, false), 0);
    assert_int_equal(metadata_user(m, "alice")->password_changed, created);
    assert_int_equal(set_password(m, 7, "alice", SCRAM_SHA_256, 2, false), 0);

    restore(m);
    const Flotilla__UserRecord *user = metadata_user(m, "alice");
    assert_int_equal(user->created, created);
    assert_int_equal(user->password_changed, metadata_version(m));
    assert_int_equal(password_of(m, "alice"), 2);
    for (unsigned i = 0; i < SCRAM_MECHANISMS; i++) {
        char expected[SCRAM_VERIFIER_TEXT_SIZE], found[SCRAM_VERIFIER_TEXT_SIZE];
        const struct scram_verifier set = verifier_of(i + 1, i == 0 ? 2 : 1),
                                    stored = user_verifier(user, i + 1);
        scram_verifier_format(&set, expected);
        scram_verifier_format(&stored, found);
        assert_string_equal(found, expected);
    }
    assert_int_equal(metadata_salt_secret(m)[0], 5);

    assert_int_equal(remove_password(m, 0, "alice", SCRAM_SHA_256), 0);
    assert_int_equal(remove_password(m, 0, "alice", SCRAM_SHA_256), ERR_NOT_FOUND);
    assert_int_equal(remove_password(m, 0, "alice", SCRAM_SHA_512), 0);
    assert_null(metadata_user(m, "alice"));
    assert_int_equal(set_password(m, 0, "alice", SCRAM_SHA_256, 1, true), 0);
    assert_true(metadata_user(m, "alice")->created > created);
}

TEST(test_retried_change_succeeds_without_undoing_later_one)
{
    struct metadata *m = *state;
    assert_int_equal(set_password(m, 1, "alice", SCRAM_SHA_256, 1, true), 0);
    assert_int_equal(set_password(m, 1, "alice", SCRAM_SHA_256, 1, true), 0);
    assert_int_equal(set_password(m, 2, "alice", SCRAM_SHA_256, 1, true), ERR_EXISTS);
    assert_int_equal(remove_password(m, 3, "alice", 0), 0);
    restore(m);
    assert_int_equal(remove_password(m, 3, "alice", 0), 0);
    assert_int_equal(remove_password(m, 4, "alice", 0), ERR_NOT_FOUND);
    assert_int_equal(set_password(m, 1, "alice", SCRAM_SHA_256, 1, true), 0);
    assert_null(metadata_user(m, "alice"));

    for (uint64_t id = 100; id < 100 + RECENT_CHANGES_MAX; id++)
        assert_int_equal(create_acl(m, id, "t", NULL), 0);
    restore(m);
    assert_int_equal(remove_password(m, 100, "alice", 0), 0);
    assert_int_equal(remove_password(m, 3, "alice", 0), ERR_NOT_FOUND);
}

TEST(test_name_is_seeded_once_and_never_overwrites_user)
{
    struct metadata *m = *state;
    assert_int_equal(set_password(m, 0, "bob", SCRAM_SHA_256, 5, true), 0);
    seed(m, "bob", 1);
    seed(m, "admin", 1);
    seed(m, "admin", 2);
    assert_int_equal(password_of(m, "bob"), 5);
    assert_int_equal(password_of(m, "admin"), 1);
    assert_int_equal(remove_password(m, 0, "admin", 0), 0);
    assert_int_equal(remove_password(m, 0, "bob", 0), 0);
    restore(m);
    seed(m, "admin", 1);
    seed(m, "bob", 1);
    assert_int_equal(metadata_user_count(m), 0);
}

TEST(test_invalid_command_changes_nothing)
{
    struct metadata *m = *state;
    uint64_t version = metadata_access_version(m);
    assert_int_equal(set_password(m, 0, "*", SCRAM_SHA_256, 1, false), ERR_INVALID_CREDENTIAL);
    assert_int_equal(remove_password(m, 0, "alice", 3), ERR_UNSUPPORTED_MECHANISM);
    assert_int_equal(create_acl(m, 0, "valid", "in\nvalid"), ERR_INVALID_ARGUMENT);
    assert_int_equal(set_quota(m, (struct quota_entity){0}, QUOTA_FETCH, 1), ERR_INVALID_ARGUMENT);
    assert_int_equal(set_quota(m, (struct quota_entity){.user_scope = 3}, QUOTA_FETCH, 1),
                     ERR_INVALID_ARGUMENT);
    assert_int_equal(acl_table_count(metadata_acls(m)), 0);
    assert_null(metadata_salt_secret(m));
    assert_int_equal(metadata_access_version(m), version);
}

/* ---- quotas ---- */

TEST(test_quotas_apply_in_kafkas_order_of_precedence)
{
    struct metadata *m = *state;
    static const struct quota_entity order[] = {
        {QUOTA_NAMED, QUOTA_NAMED, "u", "c"},       {QUOTA_NAMED, QUOTA_DEFAULT, "u", NULL},
        {QUOTA_NAMED, QUOTA_UNUSED, "u", NULL},     {QUOTA_DEFAULT, QUOTA_NAMED, NULL, "c"},
        {QUOTA_DEFAULT, QUOTA_DEFAULT, NULL, NULL}, {QUOTA_DEFAULT, QUOTA_UNUSED, NULL, NULL},
        {QUOTA_UNUSED, QUOTA_NAMED, NULL, "c"},     {QUOTA_UNUSED, QUOTA_DEFAULT, NULL, NULL}};
    enum { LEVELS = sizeof(order) / sizeof(order[0]) };
    for (unsigned i = 0; i < LEVELS; i++)
        assert_int_equal(set_quota(m, order[i], QUOTA_PRODUCE, 1 + i), 0);
    assert_int_equal(set_quota(m, order[LEVELS - 1], QUOTA_FETCH, 100), 0);
    restore(m);
    assert_int_equal(metadata_quota_for(m, QUOTA_PRODUCE, "u", "other")->bytes_per_s[QUOTA_PRODUCE], 2);
    assert_int_equal(metadata_quota_for(m, QUOTA_PRODUCE, "other", "c")->bytes_per_s[QUOTA_PRODUCE], 4);
    for (unsigned i = 0; i < LEVELS; i++) {
        assert_int_equal(metadata_quota_for(m, QUOTA_PRODUCE, "u", "c")->bytes_per_s[QUOTA_PRODUCE], 1 + i);
        assert_int_equal(metadata_quota_for(m, QUOTA_FETCH, "u", "c")->bytes_per_s[QUOTA_FETCH], 100);
        assert_int_equal(set_quota(m, order[i], QUOTA_PRODUCE, 0), 0);
    }
    assert_null(metadata_quota_for(m, QUOTA_PRODUCE, "u", "c"));
    assert_int_equal(metadata_quota_count(m), 1);
}

/* ---- limits and levels ---- */

static const char *numbered(char name[ACL_NAME_MAX + 1], int width, unsigned number)
{
    snprintf(name, ACL_NAME_MAX + 1, "%0*u", width, number);
    return name;
}

TEST(test_full_tables_reject_additions_and_fit_in_snapshot)
{
    struct metadata *m = *state;
    const int acl_width =
        (int)(limit_value(NULL, LIMIT_ACL_BYTES) / limit_value(NULL, LIMIT_ACLS) - sizeof("User:a*"));
    char name[ACL_NAME_MAX + 1];
    const struct quota_entity entity = {QUOTA_NAMED, QUOTA_NAMED, name, name};
    for (unsigned i = 0; i <= limit_value(NULL, LIMIT_USERS); i++)
        for (unsigned mechanism = 1; mechanism <= SCRAM_MECHANISMS; mechanism++)
            assert_int_equal(set_password(m, 0, numbered(name, USER_NAME_MAX, i), mechanism, 1, false),
                             i < limit_value(NULL, LIMIT_USERS) ? 0 : ERR_TOO_LARGE);
    for (unsigned i = 0; i <= limit_value(NULL, LIMIT_QUOTAS); i++) {
        numbered(name, USER_NAME_MAX, i);
        assert_int_equal(set_quota(m, entity, QUOTA_FETCH, UINT64_MAX),
                         i < limit_value(NULL, LIMIT_QUOTAS) ? 0 : ERR_TOO_LARGE);
    }
    for (unsigned i = 0; i <= limit_value(NULL, LIMIT_ACLS); i++)
        assert_int_equal(create_acl(m, 0, numbered(name, acl_width, i), NULL),
                         i < limit_value(NULL, LIMIT_ACLS) ? 0 : ERR_TOO_LARGE);
    assert_int_equal(create_acl(m, 0, numbered(name, acl_width, 0), NULL), 0);
    for (unsigned i = 0; i <= limit_value(NULL, LIMIT_ACCESS_KEYS); i++)
        assert_int_equal(
            alter_key(m, numbered(name, USER_NAME_MAX, i % (unsigned)limit_value(NULL, LIMIT_USERS)), i,
                      SECRET),
            i < limit_value(NULL, LIMIT_ACCESS_KEYS) ? 0 : ERR_TOO_LARGE);
    seed(m, "rescue", 1);

    struct bytes snapshot;
    bytes_init(&snapshot);
    metadata_snapshot(m, &snapshot);
    assert_in_range(snapshot.size, 0, 25 << 20);
    assert_int_equal(metadata_restore(m, snapshot.data, snapshot.size), 0);
    bytes_close(&snapshot);
    assert_int_equal(metadata_user_count(m), limit_value(NULL, LIMIT_USERS) + 1);
    assert_int_equal(metadata_quota_count(m), limit_value(NULL, LIMIT_QUOTAS));
    const struct access_request request = {"a", "::1", ACL_READ, ACL_TOPIC, numbered(name, acl_width, 54321),
                                           NULL};
    assert_true(acl_table_allows(metadata_acls(m), &request, NULL));
}

TEST(test_acls_with_long_names_are_limited_by_size)
{
    struct metadata *m = *state;
    char name[ACL_NAME_MAX + 1];
    unsigned count = 0;
    while (create_acl(m, 0, numbered(name, ACL_NAME_MAX, count), NULL) == 0)
        count++;
    assert_int_equal(count, limit_value(NULL, LIMIT_ACL_BYTES) / (ACL_NAME_MAX + strlen("User:a*")));
}

TEST_WITH(test_tls_listener_survives_a_snapshot, NULL, NULL)
{
    struct metadata *m = metadata_create();
    Flotilla__ListenerRecord listener = FLOTILLA__LISTENER_RECORD__INIT, *list = &listener;
    Flotilla__NodeRecord node = FLOTILLA__NODE_RECORD__INIT;
    Flotilla__RegisterNode body = FLOTILLA__REGISTER_NODE__INIT;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    listener.security = LISTENER_TLS;
    node.id = 1;
    node.listeners = &list;
    node.n_listeners = 1;
    body.node = &node;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_REGISTER_NODE;
    command.register_node = &body;
    assert_int_equal(apply(m, &command), 0);
    restore(m);
    assert_int_equal(metadata_node(m, 1)->listeners[0]->security, LISTENER_TLS);
    metadata_destroy(m);
}
