/* What a node has written it reads again, however much it is; and no file takes more memory than there is. */
#include "node/storage/inspect.h"
#include "tests/unit/storage/helper_journal.h"
#include <string.h>

static const uint64_t gib = 1 << 30;

static void close_with_size(struct fixture *f, uint64_t file_bytes, uint64_t memory_bytes)
{
    fixture_sync_journal(f, journal_put_hard_state(f->journal, 7, 3, 1));
    fixture_close_journal(f);
    f->faults.claimed_size = file_bytes;
    f->faults.memory_bytes = memory_bytes;
}

static void a_journal_that_fits_into_memory_is_read(void **state)
{
    struct fixture *f = *state;
    char message[512];

    close_with_size(f, gib + 1, 4 * gib);
    int status = fixture_try_journal(f, message, sizeof(message));
    assert_string_equal(message, "");
    assert_int_equal(status, 0);
    fixture_expect_group(f, 7, 3, 1, 0, false, "");
}

static void and_can_be_inspected(void **state)
{
    struct fixture *f = *state;
    const struct inspect_callbacks callbacks = {0};
    struct inspect_summary summary;
    char message[512];

    close_with_size(f, gib + 1, 4 * gib);
    int status = inspect_path(f->env, f->journal_path, &callbacks, NULL, &summary, message, sizeof(message));
    assert_string_equal(message, "");
    assert_int_equal(status, 0);
    assert_int_equal(summary.journal_records, 1);
}

static void one_that_does_not_is_refused_with_advice(void **state)
{
    struct fixture *f = *state;
    char message[512];

    close_with_size(f, 2 * gib, 4 * gib);
    assert_int_equal(fixture_try_journal(f, message, sizeof(message)), ERR_TOO_LARGE);
    assert_non_null(strstr(message, "has 2048 MiB"));
    assert_non_null(strstr(message, "6144 MiB of memory"));
    f->faults.claimed_size = 0;
    fixture_open_journal(f);
    fixture_expect_group(f, 7, 3, 1, 0, false, "");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, fixture_create, fixture_destroy)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_journal_that_fits_into_memory_is_read),
        TEST(and_can_be_inspected),
        TEST(one_that_does_not_is_refused_with_advice),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
