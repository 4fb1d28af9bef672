/* Tests the syntax and the limits of regular expressions. */
#include "node/coordinator/native/topic_regex.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

static enum topic_regex_result match(const char *text, const char *name)
{
    char problem[160];
    struct topic_regex *r = topic_regex_create(text, problem, sizeof(problem));
    if (r == NULL)
        fail_msg("%s: %s", text, problem);
    enum topic_regex_result result = topic_regex_match(r, name);
    topic_regex_destroy(r);
    return result;
}

static void assert_invalid(const char *text)
{
    char problem[160] = "";
    if (topic_regex_create(text, problem, sizeof(problem)) != NULL)
        fail_msg("%s is accepted", text);
    assert_true(problem[0] != '\0');
}

static void test_regex_must_match_whole_name(void **state)
{
    static const char *const matching[] = {"orders.*",
                                           "(^orders.*)|(^x)",
                                           "orders|orders-eu",
                                           "o.*?",
                                           "(?i)ORDERS-EU",
                                           "[a-z*+-]+",
                                           "\\Qorders-\\E\\w+",
                                           "(?P<a>\\pL+)-(?:eu)$",
                                           "\\p{L}+-[[:alpha:]]{2}"};
    static const char *const differing[] = {"orders", "eu", "^orders", "o|orders-eux", ""};
    (void)state;
    for (size_t i = 0; i < sizeof(matching) / sizeof(matching[0]); i++)
        assert_int_equal(match(matching[i], "orders-eu"), TOPIC_REGEX_MATCHES);
    for (size_t i = 0; i < sizeof(differing) / sizeof(differing[0]); i++)
        assert_int_equal(match(differing[i], "orders-eu"), TOPIC_REGEX_DIFFERS);
}

static void test_regex_outside_re2_syntax_is_rejected(void **state)
{
    static const char *const texts[] = {"[",       "(",       "*",      "a\\",    "(a)\\1", "(?=a)a",
                                        "(?!a)b",  "(?<=a)b", "(?>a)",  "a(?R)?", "a(?-1)", "a*+",
                                        "(*UTF)a", "(?x) a",  "(?P=a)", "(?(1)a)"};
    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        assert_invalid(texts[i]);
}

static void test_regex_over_size_limits_is_rejected(void **state)
{
    char text[TOPIC_REGEX_MAX + 2] = {0};
    (void)state;
    memset(text, 'a', TOPIC_REGEX_MAX);
    assert_int_equal(match(text, "a"), TOPIC_REGEX_DIFFERS);
    text[TOPIC_REGEX_MAX] = 'a';
    assert_invalid(text);
    assert_invalid("((a|b){50}){50}");
}

/* A backtracking matcher needs about 2^248 steps for this. */
static void test_regex_with_nested_repetition_terminates(void **state)
{
    char name[250] = {0};
    (void)state;
    memset(name, 'a', 249);
    assert_int_equal(match("(a*)*b", name), TOPIC_REGEX_DIFFERS);
    assert_int_equal(match("(a|aa)*", name), TOPIC_REGEX_MATCHES);
    assert_int_equal(match("(.+)+", name), TOPIC_REGEX_MATCHES);
    assert_int_equal(match(".+-.+-.+", name), TOPIC_REGEX_DIFFERS);
    assert_int_equal(match(".*\\w+", name), TOPIC_REGEX_MATCHES);
}

/* PCRE2 reads these as possessive groups, for which its matcher calls itself at each character. */
static void test_regex_with_disguised_extension_is_not_matched(void **state)
{
    (void)state;
    assert_int_equal(match("(?:a|b)*\\E+", "abab"), TOPIC_REGEX_TOO_COMPLEX);
    assert_int_equal(match("\\c[?(?:a|b)*+", "abab"), TOPIC_REGEX_TOO_COMPLEX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_regex_must_match_whole_name),
        cmocka_unit_test(test_regex_outside_re2_syntax_is_rejected),
        cmocka_unit_test(test_regex_over_size_limits_is_rejected),
        cmocka_unit_test(test_regex_with_nested_repetition_terminates),
        cmocka_unit_test(test_regex_with_disguised_extension_is_not_matched),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
