/* Tests the filter policies of SNS. In all texts, ' stands for ". */
#include "node/selector/attributes.h"
#include "node/selector/filter_policy.h"
#include "tests/unit/selector/helper_plain.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define HEADER(name, value)                                                                                  \
    {                                                                                                        \
        name, strlen(name), (const unsigned char *)value, strlen(value)                                      \
    }

static struct error error;

static char *with_quotes(const char *text)
{
    char *copy = strdup(text);
    for (char *quote = copy; (quote = strchr(quote, '\'')) != NULL;)
        *quote = '"';
    return copy;
}

static struct filter_policy *compile(const char *text, enum filter_scope scope)
{
    char *json = with_quotes(text);
    struct filter_policy *policy = filter_policy_compile(json, strlen(json), scope, &error);
    free(json);
    return policy;
}

static bool matches(const char *text, enum filter_scope scope, const struct record *record)
{
    struct filter_policy *policy = compile(text, scope);
    struct filter_input input = {record, .cost_max = UINT32_MAX};
    if (policy == NULL)
        fail_msg("%s: %s", text, error.message);
    bool result = filter_policy_matches(policy, &input);
    filter_input_close(&input);
    filter_policy_destroy(policy);
    return result;
}

static void check_body(const char *policy, const char *body, bool expected)
{
    char *json = with_quotes(body);
    if (matches(policy, FILTER_BODY,
                &(struct record){.value = (unsigned char *)json, .value_size = strlen(json)}) != expected)
        fail_msg("%s %s %s", policy, expected ? "rejects" : "accepts", body);
    free(json);
}

TEST(test_each_operator_accepts_one_value_and_rejects_another)
{
    static const char *const cases[][3] = {
        {"'a'", "'a'", "'A'"},
        {"100", "1e2", "'100'"},
        {"1.123456", "1.123459", "1.12344"},
        {"null, false", "null", "true"},
        {"'a', 'b'", "['c', ['b']]", "[]"},
        {"{'prefix': 'ab'}", "'abc'", "'a'"},
        {"{'suffix': 'bc'}", "'abc'", "'bcd'"},
        {"{'equals-ignore-case': 'Ab'}", "'aB'", "'aBc'"},
        {"{'wildcard': 'a*b*bc'}", "'abbc'", "'abc'"},
        {"{'wildcard': '*\\\\*'}", "'a*'", "'ab'"},
        {"{'wildcard': 'ab*ba'}", "'abba'", "'aba'"},
        {"{'wildcard': 'a'}", "'a'", "'aa'"},
        {"{'anything-but': ['a', 1]}", "['a', '1']", "['a', 1]"},
        {"{'anything-but': {'prefix': 'a'}}", "'ba'", "'ab'"},
        {"{'anything-but': {'suffix': ['a', 'b']}}", "'ac'", "'cb'"},
        {"{'numeric': ['>', 0, '<=', 5]}", "5", "0"},
        {"{'numeric': ['>=', -1, '<', 5]}", "-1", "5"},
        {"{'numeric': ['<', 0]}", "-1e300", "'-1'"},
        {"{'numeric': ['=', 301.5]}", "3.015e2", "301"},
        {"{'cidr': '10.0.0.0/9'}", "'10.127.0.1'", "'10.128.0.1'"},
        {"{'cidr': '2001:db8::/32'}", "'2001:db8::1'", "'32.1.13.184'"},
        {"{'exists': true}", "null", "{'leaf': 1}"},
        {"{'exists': false}", "[]", "0"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        char policy[128], body[128];
        snprintf(policy, sizeof policy, "{'k': [%s]}", cases[i][0]);
        for (size_t k = 1; k <= 2; k++) {
            snprintf(body, sizeof body, "{'k': %s}", cases[i][k]);
            check_body(policy, body, k == 1);
        }
    }
}

TEST(test_keys_combine_and_nest)
{
    static const char *const cases[][3] = {
        {"{'a': [1], 'b': [2]}", "{'a': 1, 'b': 2}", "{'a': 1}"},
        {"{'a': [1], '$or': [{'b': [2]}, {'c': [3], 'd': [4]}]}", "{'a': 1, 'c': 3, 'd': 4}",
         "{'a': 1, 'c': 3}"},
        {"{'a': {'$or': [{'b': [2]}, {'c': [3]}]}}", "{'a': {'c': 3}}", "{'c': 3}"},
        {"{'$or': [{'prefix': 'a'}, {'prefix': 'b'}]}", "{'$or': 'b'}", "{'prefix': 'b'}"},
        {"{'a': {'b': [1]}}", "{'a': [{'b': 0}, {'b': 1}]}", "{'a': 1}"},
        {"{'a': {'b': [1]}}", "{'a.b': 1}", "{'a': {'b': {'c': 1}}}"},
        {"{'a.b': [1]}", "{'a': {'b': 1}}", "[{'a.b': 1}]"},
        {"{'a': [{'anything-but': 1}]}", "{'a': 2}", "{'b': 2}"},
        {"{'a': [{'exists': false}]}", "{'b': 2}", "no JSON"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        check_body(cases[i][0], cases[i][1], true);
        check_body(cases[i][0], cases[i][2], false);
    }
    check_body("{}", "no JSON", true);
}

TEST(test_attribute_is_compared_by_its_type)
{
    const struct record_header headers[] = {HEADER("message-id", "m"),
                                            HEADER("s", "7"),
                                            HEADER("n", "+07"),
                                            HEADER("a", "[\"x\", 2]"),
                                            HEADER("b", "x"),
                                            HEADER(HEADER_DATA_TYPE, "n Number.int"),
                                            HEADER(HEADER_DATA_TYPE, "a String.Array"),
                                            HEADER(HEADER_DATA_TYPE, "b Binary")};
    struct record record = {.headers = headers, .header_count = 8};
    assert_true(
        matches("{'s': ['7'], 'n': [7], 'a': [2], 'b': [{'exists': false}]}", FILTER_ATTRIBUTES, &record));
    assert_false(
        matches("{'$or': [{'s': [7]}, {'n': ['+07']}, {'message-id': ['m']}]}", FILTER_ATTRIBUTES, &record));
    record.header_count = 1;
    assert_false(matches("{'b': [{'exists': false}]}", FILTER_ATTRIBUTES, &record));
}

TEST(test_invalid_policy_is_rejected_with_the_reason)
{
    static const char *const cases[][2] = {
        {"[]", "failed to parse"},
        {"{'a': 1}", "must be an object or an array"},
        {"{'a': []}", "Empty arrays"},
        {"{'a': {}}", "Empty objects"},
        {"{'a': [[1]]}", "Match value must be"},
        {"{'a': [{}]}", "Only one key"},
        {"{'a': [{'like': 1}]}", "Unrecognized match type like"},
        {"{'a': [{'exists': 1}]}", "either true or false"},
        {"{'a': [{'prefix': 1}]}", "must be a string"},
        {"{'a': [{'equals-ignore-case': 'é'}]}", "only ASCII"},
        {"{'a': [{'wildcard': 'a**'}]}", "no consecutive"},
        {"{'a': [{'wildcard': 'a\\\\'}]}", "only the escapes"},
        {"{'a': [{'anything-but': {}}]}", "Unsupported anything-but"},
        {"{'a': [{'anything-but': [null]}]}", "Value of anything-but"},
        {"{'a': [{'cidr': '10.0.0.0/33'}]}", "Malformed CIDR"},
        {"{'a': [{'numeric': []}]}", "Invalid member"},
        {"{'a': [{'numeric': ['', 1]}]}", "Unrecognized numeric range operator"},
        {"{'a': [{'numeric': ['<', '1']}]}", "Value of < must be numeric"},
        {"{'a': [{'numeric': ['<', 2, '>', 1]}]}", "Too many elements"},
        {"{'a': [{'numeric': ['>', 2, '>', 3]}]}", "Bad numeric range operator"},
        {"{'a': [{'numeric': ['>', 2, '<', 1]}]}", "Bottom must be less"},
        {"{'a': [1], 'b': [1], 'c': [1], 'd': [1], 'e': [1], 'f': [1]}", "more than 5 keys"},
        {"{'a': {'b': {'c': [1, 2, 3, 4]}}, 'd': {'e': [1, 2, 3]}, 'f': [1, 2, 3]}", "too complex"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
        if (compile(cases[i][0], FILTER_BODY) != NULL || strstr(error.message, cases[i][1]) == NULL)
            fail_msg("%s: %s", cases[i][0], error.message);
    assert_null(compile("{'a': {'b': [1]}}", FILTER_ATTRIBUTES));
}

TEST(test_evaluation_stops_at_its_cost_limit)
{
    enum { ELEMENTS = 10000, LIMIT = 2 * 1000 * 1000 };
    static char body[2 * ELEMENTS + 16] = "{\"k\":[";
    char *end = body + strlen(body), text[1024] = "{'k': [";
    for (int i = 0; i < ELEMENTS; i++)
        end = stpcpy(end, "0,");
    strcpy(end, "0]}");
    for (int i = 1; i <= 150; i++)
        sprintf(text + strlen(text), i < 150 ? "%d," : "%d]}", i);
    struct filter_policy *policy = compile(text, FILTER_BODY);
    const struct record record = {.value = (unsigned char *)body, .value_size = strlen(body)};
    struct filter_input input = {&record, .cost_max = LIMIT};
    (void)filter_policy_matches(policy, &input);
    assert_in_range(input.cost, LIMIT + 1, LIMIT + 1000);
    filter_input_close(&input);
    filter_policy_destroy(policy);
}

/* Applies a policy and an equivalent selector to a body whose member x has this text. */
static void assert_both(const char *x, const char *policy, const char *condition, bool expected)
{
    char *text;
    struct selector *selector;
    assert_true(asprintf(&text, "{'k':0, 'x' : %s,'k':1}\n", x) > 0);
    char *body = with_quotes(text);
    const struct record record = {.value = (unsigned char *)body, .value_size = strlen(body)};
    assert_int_equal(selector_compile(condition, &selector, NULL), 0);
    if (matches(policy, FILTER_BODY, &record) != expected || matches_plain(selector, &record) != expected)
        fail_msg("%s for %.80s", condition, x);
    selector_destroy(selector);
    free(body);
    free(text);
}

TEST(test_filters_read_exactly_the_grammar_of_json)
{
    static const char *const valid[] = {
        "'\\ud83d'", "'\\udc00\\ud83d\\u0041'", "'\\u0000'", "{'\\u0000':{}}", "'\xff'", "-1E+400",
        "1e-400",    "[[],{},null,true,false]"};
    static const char *const invalid[] = {"",      "01",      "1.",    "1e", "-",   "nul",
                                          "[1,]",  "[,1]",    "[1 2]", "[}", "{1}", "{'a'}",
                                          "'\\x'", "'\\u12'", "'\n'",  "'",  "1}",  "{'a':1"};
    char digits[256];
    for (size_t i = 0; i < sizeof valid / sizeof *valid; i++)
        assert_both(valid[i], "{'k':[1]}", "body.k = 1", true);
    for (size_t i = 0; i < sizeof invalid / sizeof *invalid; i++)
        assert_both(invalid[i], "{'k':[0,1]}", "body.k >= 0", false);
    assert_both("{'\\u0061':'b\\/\\u00E9\\u20ac\\ud83d\\ude00'}", "{'x':{'a':['b/é€😀']}}",
                "body.x.a = 'b/é€😀'", true);
    assert_both("'a\\ud83d'", "{'x':[{'prefix':'a'}]}", "body.x LIKE 'a%'", true);
    assert_both("1e400", "{'x':[{'numeric':['>',5]}]}", "body.x > 5", true);
    snprintf(digits, sizeof digits, "7.%0200d", 0);
    assert_both(digits, "{'x':[7]}", "body.x = 7", true);
    const struct record_header headers[] = {HEADER("n", digits), HEADER(HEADER_DATA_TYPE, "n Number")};
    assert_true(
        matches("{'n':[7]}", FILTER_ATTRIBUTES, &(struct record){.headers = headers, .header_count = 2}));
}

TEST(test_deep_value_leaves_only_its_own_field_undecided)
{
    enum { DEPTH = 10000 };
    static char body[2 * DEPTH + 8] = "{\"x\":";
    memset(body + 5, '[', DEPTH);
    memset(body + 5 + DEPTH, ']', DEPTH);
    assert_both(body + 5, "{'k':[1]}", "body.k = 1", true);
    strcat(body, "}");
    struct filter_policy *policy = compile("{'x':[1]}", FILTER_BODY);
    const struct record record = {.value = (unsigned char *)body, .value_size = strlen(body)};
    struct filter_input input = {&record, .cost_max = UINT32_MAX};
    (void)filter_policy_matches(policy, &input);
    assert_true(input.cost > input.cost_max);
    filter_input_close(&input);
    filter_policy_destroy(policy);
}
