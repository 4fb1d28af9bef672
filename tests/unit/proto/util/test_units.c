/* Tests parsing sizes with units. */
#include "proto/util/units.h"

#include "tests/runner/c_test.h"

TEST(test_valid_size_is_parsed_into_bytes)
{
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

TEST(test_invalid_size_is_rejected)
{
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
