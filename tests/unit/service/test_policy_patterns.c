/* Tests the patterns of policies, with PCRE2 as the reference. */
#include "node/base/prng.h"
#include "proto/queue/pattern.h"
#include "tests/unit/seed.h"
#include <string.h>

#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>

#include "tests/runner/c_test.h"

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

static struct prng generator;

static size_t draw(size_t limit)
{
    return (size_t)prng_below(&generator, limit);
}

static bool matches(const char *text, const char *name)
{
    struct error error = {0};
    struct pattern_name prepared;
    struct pattern *p = pattern_create(text, &error);
    assert_string_equal(error.message, "");
    pattern_name_init(&prepared, name);
    bool is_match = pattern_matches(p, &prepared);
    pattern_destroy(p);
    return is_match;
}

TEST(test_patterns_of_real_installations_select_their_names)
{
    static const char *const cases[][3] = {
        {"^(?!amq\\.).*", "my.amq.q", "amq.gen-1"},
        {"^((?!dlq).)*$", "orders.dl", "orders.dlq.eu"},
        {"^orders\\..*(?<!\\.dead)$", "orders.dead.eu", "orders.eu.dead"},
        {"^(?!.*\\.(dlq|retry)$)", "a.dlq.b", "a.retry"},
        {"^(\\w+\\.)*jobs$", "eu.mail.jobs", "eu..jobs"},
        {"(?i)^HA\\.", "ha.x", "xha.x"},
        {"^[\\w-.]+_[0-9a-f]{8}-\\d{2,}$", "a-b.c_0123abcd-10", "a_0123abc-10"},
        {"celery@|\\breply\\b", "a.reply", "replying"},
        {"^a{b}$", "a{b}", "a"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++)
        if (!matches(cases[i][0], cases[i][1]) || matches(cases[i][0], cases[i][2]))
            fail_msg("%s", cases[i][0]);
    assert_true(matches("", "any"));
}

TEST(test_unsupported_and_costly_patterns_are_rejected)
{
    static const char *const cases[] = {"*",      "(a",    "a)",     "[a",          "a\\",        "(a)\\1",
                                        "a++",    "(?>a)", "(?R)",   "[[:alpha:]]", "a{,3}",      "a{3,2}",
                                        "a{256}", "[b-a]", "(*ANY)", "((a+)+)+$",   "(.*a*)*",    "^*",
                                        "\\p{L}", "a**",   "(?",     "(?<n>a)",     "(a{99}){99}"};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct error error = {0};
        if (pattern_create(cases[i], &error) != NULL || error.message[0] == '\0')
            fail_msg("%s", cases[i]);
    }
    char deep[PATTERN_TEXT_MAX + 1] = "";
    assert_null(pattern_create(memset(deep, '(', PATTERN_TEXT_MAX), NULL));
}

/* The pieces need not form a valid pattern, so this tests the parser's errors too. */
static void draw_pattern(char *text)
{
    static const char *const pieces[] = {
        "a",   "a",   "b",      "ab",      ".",     "\\.", "[^a]",  "[a-b]",    "\\w",
        "\\W", "(",   "(",      ")",       ")",     ")",   "(?:",   "(?=",      "(?!",
        "|",   "*",   "+",      "?",       "*?",    "{2}", "{1,3}", "{60,}",    "^",
        "$",   "\\b", "(?<=a)", "(?<!ab)", "(?i)A", "\\z", "\\B",   "((?!b).)", "(a|\\.)"};
    *text = '\0';
    for (size_t count = 1 + draw(9); count > 0; count--)
        text = stpcpy(text, pieces[draw(COUNT_OF(pieces))]);
}

static void draw_name(char name[PATTERN_NAME_MAX + 1])
{
    size_t length = draw(4) > 0 ? draw(7) : draw(2) == 0 ? PATTERN_NAME_MAX : draw(PATTERN_NAME_MAX);
    size_t rarity = length < 7 ? 1 : 40;
    for (size_t i = 0; i < length; i++)
        name[i] = draw(rarity) == 0 ? "aabb.\n"[draw(6)] : 'a';
    name[length] = '\0';
}

/* Returns the number of comparisons. A name is skipped if PCRE2 gives up on it. */
static unsigned compare(const struct pattern *ours, const pcre2_code *theirs, const char *text)
{
    pcre2_match_data *data = pcre2_match_data_create(1, NULL);
    pcre2_match_context *limits = pcre2_match_context_create(NULL);
    unsigned compared = 0;
    pcre2_set_match_limit(limits, 5000);
    for (int i = 0; i < 20; i++) {
        char name[PATTERN_NAME_MAX + 1];
        struct pattern_name prepared;
        draw_name(name);
        pattern_name_init(&prepared, name);
        int rc = pcre2_match(theirs, (PCRE2_SPTR)name, strlen(name), 0, 0, data, limits);
        if (rc >= PCRE2_ERROR_NOMATCH && pattern_matches(ours, &prepared) != (rc >= 0))
            fail_msg("PCRE2 returns %d for %s on \"%s\"", rc, text, name);
        compared += rc >= PCRE2_ERROR_NOMATCH;
    }
    pcre2_match_context_free(limits);
    pcre2_match_data_free(data);
    return compared;
}

TEST(test_random_patterns_match_as_in_pcre2)
{
    unsigned compared = 0;
    prng_init(&generator, unit_seed());
    for (int i = 0; i < 5000; i++) {
        char text[100];
        int error;
        size_t offset;
        draw_pattern(text);
        struct pattern *ours = pattern_create(text, NULL);
        /* Some versions have bugs in these optimizations. */
        pcre2_code *theirs = pcre2_compile(
            (PCRE2_SPTR)text, PCRE2_ZERO_TERMINATED,
            PCRE2_NO_AUTO_POSSESS | PCRE2_NO_START_OPTIMIZE | PCRE2_NO_DOTSTAR_ANCHOR, &error, &offset, NULL);
        if (ours != NULL && theirs == NULL)
            fail_msg("PCRE2 rejects %s", text);
        compared += ours != NULL ? compare(ours, theirs, text) : 0;
        pcre2_code_free(theirs);
        pattern_destroy(ours);
    }
    assert_true(compared > 10000);
}
