/* Tests the search for plain text, and the rejection of text that is entered as a filter. */
#include "node/selector/selector.h"
#include "node/selector/text_pattern.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define TEXT(text) (const unsigned char *)(text), sizeof(text) - 1

/* The copy has no terminating zero, so a sanitizer detects a read after its end. */
static bool contains(const char *data, const char *text)
{
    struct text_pattern pattern;
    assert_true(text_pattern_init(&pattern, text));
    void *copy = memory_dup(data, strlen(data));
    bool result = text_pattern_is_in(&pattern, copy, strlen(data));
    free(copy);
    return result;
}

TEST(test_text_is_found_in_any_case_and_encoding)
{
    static const char *const found[][2] = {
        {"desk LAMP", "Lamp"},      {"KÖLN", "köln"},
        {"ŁÓDŹ", "łódź"},           {"МОСКВА", "Москва"},
        {"ΟΔΌΣ", "οδός"},           {"İSTANBUL", "istanbul"},
        {"K\xd6LN", "köln"},        {"\xc3lamp\xe2", "lamp"},
        {"K\\u00D6ln", "köln"},     {"\\ud83d\\ude00", "😀"},
        {"a\\/b \\\"c", "a/b \"c"}, {"C:\\new", "c:\\new"},
        {"100%_it's", "0%_it's"},   {"{\"a\":1,\"b\":2}", "\"a\": 1,\n  \"b\""},
        {"{\"a\": 1}", "\"a\":1"}};
    static const char *const missing[][2] = {{"lam", "lamp"}, {"köln", "koln"}, {"×", "÷"},
                                             {"a[", "a{"},    {"abc", "a%c"},   {"\\u00f", "ö"},
                                             {"x\\", "x\\y"}, {"ā", "ă"},       {"a:b", "a: b"}};
    for (size_t i = 0; i < sizeof(found) / sizeof(*found); i++)
        if (!contains(found[i][0], found[i][1]))
            fail_msg("%s is not found in %s", found[i][1], found[i][0]);
    for (size_t i = 0; i < sizeof(missing) / sizeof(*missing); i++)
        if (contains(missing[i][0], missing[i][1]))
            fail_msg("%s is found in %s", missing[i][1], missing[i][0]);
}

/* Writes the binary digits of `number` after its leading one. */
static char *spell(char *out, unsigned number)
{
    char *at = out;
    for (; number > 1; number /= 2)
        *at++ = number % 2 != 0 ? 'a' : 'b';
    *at = '\0';
    return out;
}

TEST(test_text_search_agrees_with_strstr_for_all_short_texts)
{
    char data[16], text[16];
    for (unsigned d = 2; d < 1 << 11; d++)
        for (unsigned t = 2; t < 1 << 7; t++)
            assert_int_equal(contains(spell(data, d), spell(text, t)),
                             strstr(spell(data, d), spell(text, t)) != NULL);
}

TEST(test_text_is_found_in_each_part_except_reserved_names)
{
    static const struct record_header headers[] = {
        {"region", 6, TEXT("north")}, {"flotilla-dead-error", 19, TEXT("timeout")}, {"empty", 5, NULL, 0}};
    const struct record record = {
        .key = TEXT("A17"), .value = TEXT("a\0lamp"), .headers = headers, .header_count = 3};
    static const char *const texts[] = {"a17", "lamp", "region", "north", "timeout", "empty", "error", "17a"};
    struct text_pattern pattern;
    for (size_t i = 0; i < sizeof(texts) / sizeof(*texts); i++) {
        assert_true(text_pattern_init(&pattern, texts[i]));
        assert_int_equal(text_pattern_is_in_record(&pattern, &record), i < 6);
    }
}

TEST(test_text_is_rejected_if_empty_or_too_long)
{
    char text[TEXT_PATTERN_MAX + 2] = "";
    struct text_pattern pattern;
    assert_false(text_pattern_init(&pattern, text));
    memset(text, 'a', TEXT_PATTERN_MAX + 1);
    assert_false(text_pattern_init(&pattern, text));
    assert_true(contains(text, text + 1));
}

TEST(test_filter_is_rejected_if_it_has_only_words)
{
    static const char *const words[] = {"lamp",  "\"desk lamp\"", "not found", "black and white", "(key)",
                                        "false", "desk lamp",     "1042",      "order-17",        "'lamp'"};
    static const char *const filters[] = {"", "TRUE", "urgent = TRUE", "body.ok", "urgent AND n > 1"};
    struct error error;
    for (size_t i = 0; i < sizeof(words) / sizeof(*words); i++) {
        assert_int_equal(selector_check(words[i], "; advice", &error), ERR_INVALID_SELECTOR);
        assert_non_null(strstr(error.message, "; advice"));
    }
    for (size_t i = 0; i < sizeof(filters) / sizeof(*filters); i++)
        assert_int_equal(selector_check(filters[i], "", &error), 0);
}

TEST(test_filter_is_rejected_if_text_lacks_its_quotes)
{
    static const char *const bare[] = {"order=A17", "body.order = \"A17\"", "key <> a", "id = order-17",
                                       "n > 1 AND NOT region IN ('de', fr)"};
    static const char *const valid[] = {"a = (b)", "a = b - 1",  "a < b", "'x' = a",
                                        "a = key", "a = body.b", "a = -b"};
    struct error error;
    struct selector *stored;
    for (size_t i = 0; i < sizeof(bare) / sizeof(*bare); i++) {
        assert_int_equal(selector_check(bare[i], "", &error), ERR_INVALID_SELECTOR);
        assert_non_null(strstr(error.message, "single quotes"));
        assert_int_equal(selector_compile(bare[i], &stored, &error), 0);
        selector_destroy(stored);
    }
    for (size_t i = 0; i < sizeof(valid) / sizeof(*valid); i++)
        assert_int_equal(selector_check(valid[i], "", &error), 0);
}
