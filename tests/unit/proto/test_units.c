/* Tests parsing sizes with units. */
#include "proto/util/units.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

static void test_valid_size_is_parsed_into_bytes(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        int64_t bytes;
    } cases[] = {{"0", 0},
                 {"4096", 4096},
                 {"8B", 8},
                 {"64KiB", 65536},
                 {"64k", 65536},
                 {"2m", 2 << 20},
                 {"10MB", 10000000},
                 {"1.5MiB", 1572864},
                 {"7 GiB", INT64_C(7) << 30},
                 {"1.500000000TiB", INT64_C(3) << 39},
                 {"2TB", 2000000000000},
                 {"3gb", 3000000000},
                 {"0.99999999999999999999GB", 999999999},
                 {"9223372036854775807", INT64_MAX}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        int64_t bytes = -1;
        assert_true(units_parse_size(cases[i].text, &bytes));
        assert_int_equal(bytes, cases[i].bytes);
    }
}

static void test_invalid_size_is_rejected(void **state)
{
    (void)state;
    static const char *const cases[] = {"",
                                        "KiB",
                                        "-1",
                                        " 1",
                                        "1.",
                                        "1,5k",
                                        "1KiBs",
                                        "10t",
                                        "0x10",
                                        "1e30GiB",
                                        "nan",
                                        "inf",
                                        "99999999999GiB",
                                        "9223372036854775808",
                                        "9223372036854775.9KB"};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        int64_t bytes = -1;
        if (units_parse_size(cases[i], &bytes) || bytes != -1)
            fail_msg("\"%s\" was accepted", cases[i]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_valid_size_is_parsed_into_bytes),
        cmocka_unit_test(test_invalid_size_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
