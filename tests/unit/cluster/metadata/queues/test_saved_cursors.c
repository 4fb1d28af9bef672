/* Tests the versions, limits and snapshots of the saved cursors in the metadata. */
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/metadata/queues/saved_cursors.h"
#include "node/env/limit_usage.h"
#include "proto/error.h"

#include "tests/runner/c_test.h"

enum { LIFETIME_MS = 100, VERSION = 7, USERS_PER_SCOPE = 100000 };

static struct metadata *m;
static Flotilla__PutSavedCursor change; /* The template for put. */

static int set_up(void **)
{
    m = metadata_create();
    flotilla__put_saved_cursor__init(&change);
    return 0;
}

static int tear_down(void **)
{
    metadata_destroy(m);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static int put(uint64_t user, uint64_t consumer)
{
    static Flotilla__SavedCursor b = FLOTILLA__SAVED_CURSOR__INIT;
    b.user = user;
    b.scope = user / USERS_PER_SCOPE;
    b.consumer = consumer;
    b.version = VERSION;
    b.expires_ms = change.time_ms + LIFETIME_MS;
    change.saved_cursor = &b;
    return saved_cursors_apply(m, &change);
}

static bool has(const struct metadata *in, uint64_t user, uint64_t consumer)
{
    return metadata_saved_cursor(in, &(Flotilla__SavedCursor){.user = user, .consumer = consumer}) != NULL;
}

TEST(test_change_of_another_version_is_rejected)
{
    assert_int_equal(put(1, 1), 0);
    change.deletes = true;
    change.expected_version = VERSION + 1;
    assert_int_equal(put(1, 1), ERR_CONFLICT);
    change.expected_version = VERSION;
    assert_int_equal(put(1, 1), 0);
    change.deletes = false;
    assert_int_equal(put(1, 1), ERR_CONFLICT);
    assert_false(has(m, 1, 1));
}

TEST(test_user_at_its_limit_evicts_only_its_own_expired_saved_cursor)
{
    assert_int_equal(put(0, 0), 0);
    for (uint64_t i = 0; i < limit_value(NULL, LIMIT_USER_SAVED_CURSORS); i++) {
        change.time_ms = i == 5 ? 1 : 2;
        assert_int_equal(put(1, i), 0);
    }
    change.time_ms = LIFETIME_MS;
    assert_int_equal(put(1, limit_value(NULL, LIMIT_USER_SAVED_CURSORS)), ERR_TOO_LARGE);
    assert_int_equal(put(1, 0), 0);
    assert_int_equal(put(2, 0), 0);
    change.time_ms++;
    assert_int_equal(put(1, limit_value(NULL, LIMIT_USER_SAVED_CURSORS)), 0);
    assert_true(has(m, 0, 0) && !has(m, 1, 5));
}

TEST(test_full_table_accepts_a_saved_cursor_once_another_has_expired)
{
    for (uint64_t user = 0; user < limit_value(NULL, LIMIT_SAVED_CURSORS); user++)
        assert_int_equal(put(user, 0), 0);
    assert_int_equal(put(0, 1), ERR_TOO_LARGE);
    change.time_ms = LIFETIME_MS;
    assert_int_equal(put(0, 1), 0);
    assert_int_equal(m->queues->saved_cursors.count, limit_value(NULL, LIMIT_SAVED_CURSORS));
}

TEST(test_users_of_a_scope_have_one_limit)
{
    for (uint64_t i = 0; i < limit_value(NULL, LIMIT_USER_SAVED_CURSORS); i++)
        assert_int_equal(put(USERS_PER_SCOPE + i, 0), 0);
    assert_int_equal(put(USERS_PER_SCOPE, 1), ERR_TOO_LARGE);
    assert_int_equal(put(USERS_PER_SCOPE, 0), 0);
    assert_int_equal(put(2 * USERS_PER_SCOPE, 0), 0);
    change.time_ms = LIFETIME_MS;
    assert_int_equal(put(USERS_PER_SCOPE, 1), 0);
}

TEST(test_snapshot_keeps_saved_cursors)
{
    struct metadata *copy = metadata_create();
    Flotilla__QueuesSnapshot snapshot;
    assert_int_equal(put(1, 2), 0);
    queues_pack_init(&snapshot, m->queues);
    assert_int_equal(queue_tables_restore(copy, &snapshot), 0);
    assert_true(has(copy, 1, 2));
    queues_pack_close(&snapshot);
    metadata_destroy(copy);
}
