/* How fast a replica that is behind fetches beside producers. */
#include "node/consensus/recovery/catchup_pace.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>

#include <cmocka.h>

#define NS_PER_S ((uint64_t)1000000000)
#define MIB      ((uint64_t)1024 * 1024)

enum { FEW = 1000 * 1024 }; /* stored per second */

static void without_producers_there_is_no_bound(void **state)
{
    (void)state;
    struct slow_start s = {0};
    assert_true(catchup_pace_next(&s, NS_PER_S, 0, 10 * MIB) == UINT64_MAX);
}

static void it_begins_gently_and_grows(void **state)
{
    (void)state;
    struct slow_start s = {0};
    assert_int_equal(catchup_pace_next(&s, NS_PER_S, FEW, FEW), CATCHUP_FIRST_BYTES_PER_S);
    uint64_t last = 0;
    for (uint64_t second = 2; second <= 61; second++)
        last = catchup_pace_next(&s, second * NS_PER_S, FEW, FEW);
    assert_int_equal(last, 2 * CATCHUP_FIRST_BYTES_PER_S);
}

static void it_always_gains_on_what_is_stored(void **state)
{
    (void)state;
    struct slow_start s = {0};
    assert_int_equal(catchup_pace_next(&s, NS_PER_S, 10 * MIB, FEW), 40 * MIB);
    assert_int_equal(catchup_pace_next(&s, NS_PER_S, FEW, 10 * MIB), 40 * MIB);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(without_producers_there_is_no_bound),
        cmocka_unit_test(it_begins_gently_and_grows),
        cmocka_unit_test(it_always_gains_on_what_is_stored),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
