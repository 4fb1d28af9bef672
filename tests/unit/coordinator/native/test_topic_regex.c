/* Tests the syntax and the limits of regular expressions. */
#include "node/coordinator/native/topic_regex.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

static enum regex_result result_of(const char *text, const char *name)
{
    struct error invalid;
    struct topic_regex *r = topic_regex_create(text, &invalid);
    if (r == NULL)
        fail_msg("%s: %s", text, invalid.message);
    enum regex_result result = topic_regex_match(r, name);
    topic_regex_destroy(r);
    return result;
}

static bool match(const char *text, const char *name)
{
    const enum regex_result result = result_of(text, name);
    assert_int_not_equal(result, REGEX_UNDECIDED);
    return result == REGEX_MATCHES;
}

static void assert_invalid(const char *text)
{
    struct error invalid = {0};
    if (topic_regex_create(text, &invalid) != NULL)
        fail_msg("%s is accepted", text);
    assert_true(invalid.message[0] != '\0');
}

TEST(test_regex_must_match_whole_name)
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
    for (size_t i = 0; i < sizeof(matching) / sizeof(matching[0]); i++)
        assert_true(match(matching[i], "orders-eu"));
    for (size_t i = 0; i < sizeof(differing) / sizeof(differing[0]); i++)
        assert_false(match(differing[i], "orders-eu"));
}

TEST(test_regex_outside_re2_syntax_is_rejected)
{
    static const char *const texts[] = {"[",       "(",       "*",      "a\\",    "(a)\\1", "(?=a)a",
                                        "(?!a)b",  "(?<=a)b", "(?>a)",  "a(?R)?", "a(?-1)", "a*+",
                                        "(*UTF)a", "(?x) a",  "(?P=a)", "(?(1)a)"};
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        assert_invalid(texts[i]);
}

TEST(test_regex_over_size_limits_is_rejected)
{
    char text[TOPIC_REGEX_MAX + 2] = {0};
    memset(text, 'a', TOPIC_REGEX_MAX);
    assert_false(match(text, "a"));
    text[TOPIC_REGEX_MAX] = 'a';
    assert_invalid(text);
    assert_invalid("((a|b){50}){50}");
    for (size_t i = 1; i < 1200; i += 2)
        text[i] = '|';
    text[1201] = '\0';
    assert_invalid(text);
}

/* A backtracking matcher needs about 2^248 steps for this. */
TEST(test_regex_with_nested_repetition_terminates)
{
    char name[250] = {0};
    memset(name, 'a', 249);
    assert_false(match("(a*)*b", name));
    assert_true(match("(a|aa)*", name));
    assert_true(match("(.+)+", name));
    assert_false(match(".+-.+-.+", name));
    assert_true(match(".*\\w+", name));
}

TEST(test_regex_matches_a_name_that_needs_more_states_than_the_limit)
{
    char name[250] = {0};
    for (size_t i = 0; i < 249; i++)
        name[i] = i % 2 == 0 ? 'a' : '.';
    assert_true(match(".+\\..+\\..+\\..+\\..+\\..+\\..+", name));
    assert_int_equal(result_of(".+\\..+\\..+\\..+\\..+\\..+\\..+b", name), REGEX_UNDECIDED);
}

/* PCRE2 reads these as possessive groups, for which its matcher calls itself at each character. */
TEST(test_regex_with_disguised_extension_is_rejected)
{
    assert_invalid("(?:a|b)*\\E+");
    assert_invalid("\\c[?(?:a|b)*+");
}
