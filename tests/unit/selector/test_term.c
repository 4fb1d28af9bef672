/* Tests selectors that are compiled from Erlang terms. */
#include "node/selector/selector.h"
#include "proto/error.h"
#include "proto/queue/message.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

#define HEADER(name, value)                                                                                  \
    {                                                                                                        \
        name, sizeof(name) - 1, (const unsigned char *)(value), sizeof(value) - 1                            \
    }
#define BIN(text) "<<\"" text "\">>"
#define ID(name)  "{'ident'," BIN(name) "}"

enum truth { IS_FALSE, IS_TRUE, IS_UNKNOWN };

static const struct record_header headers[] = {
    HEADER("type", "property"),
    HEADER("timestamp", "1"),
    HEADER(HEADER_PRIORITY, "4"),
    HEADER("type", "a_\"\\ö"),
    HEADER("n", "10"),
    HEADER("digits", "10"),
    HEADER("yes", "true"),
    HEADER("float", "\x40\x20\0\0"),
    HEADER("double", "\xc0\x04\0\0\0\0\0\0"),
    HEADER("nan", "\x7f\xc0\0\0"),
    HEADER("long", "9007199254740993"),
    HEADER("truncated", "ab"),
    {"void", 4, NULL, 0},
    HEADER(HEADER_TYPES, "ppSIStfdfldV"),
};
static const struct record sample = {.headers = headers, .header_count = sizeof headers / sizeof *headers};

static bool matches(const char *term, bool is_negated)
{
    struct selector *selector;
    char text[256];
    struct error error;
    snprintf(text, sizeof text, is_negated ? "{'not',%s}." : "%s.", term);
    if (selector_compile_term(text, strlen(text), &selector, &error) != 0)
        fail_msg("%s: %s", text, error.message);
    bool result = selector_matches(selector, &sample);
    selector_destroy(selector);
    return result;
}

TEST(test_terms_follow_the_types_and_logic_of_jms)
{
    static const struct {
        const char *term;
        enum truth truth;
    } cases[] = {
        {"'true'", IS_TRUE},
        {" { is_null , {ident, " BIN("void") "} } ", IS_TRUE},
        {ID("yes"), IS_TRUE},
        {"{'='," ID("n") ",1.0E1}", IS_TRUE},
        {"{'='," ID("n") "," BIN("10") "}", IS_FALSE},
        {"{'='," ID("digits") ",10}", IS_FALSE},
        {"{'<>'," ID("digits") ",11}", IS_FALSE},
        {"{'<>'," ID("n") ",11}", IS_TRUE},
        {"{'<'," ID("n") ",10}", IS_FALSE},
        {"{'<='," ID("n") ",10}", IS_TRUE},
        {"{'>='," ID("float") ",2.5}", IS_TRUE},
        {"{'>'," ID("long") ",9007199254740992}", IS_TRUE},
        {"{'=',{'-'," ID("float") "}," ID("double") "}", IS_TRUE},
        {"{'='," ID("nan") "," ID("nan") "}", IS_FALSE},
        {"{'='," ID("truncated") "," BIN("ab") "}", IS_TRUE},
        {"{'=',{'-',{'+',{'*',{'/'," ID("n") ",4},3},{'+',2}},1},7}", IS_TRUE},
        {"{'>',{'/',1,0},0}", IS_UNKNOWN},
        {"{'not_null'," ID("timestamp") "}", IS_FALSE},
        {"{'and'," ID("missing") ",'true'}", IS_UNKNOWN},
        {"{'and'," ID("missing") ",'false'}", IS_FALSE},
        {"{'or'," ID("missing") ",'true'}", IS_TRUE},
        {"{'between'," ID("n") ",10,11}", IS_TRUE},
        {"{'not_between'," ID("n") ",-1,9}", IS_TRUE},
        {"{'in'," ID("digits") ",[" BIN("") "," BIN("10") "]}", IS_TRUE},
        {"{'not_in'," ID("digits") ",[" BIN("10") "]}", IS_FALSE},
        {"{'not_in'," ID("missing") ",[" BIN("10") "]}", IS_UNKNOWN},
        {"{'like'," ID("type") "," BIN("%\\\"\\\\_") ",'no_escape'}", IS_TRUE},
        {"{'like'," ID("type") "," BIN("a!_%") "," BIN("!") "}", IS_TRUE},
        {"{'not_like'," ID("digits") "," BIN("1!_") "," BIN("!") "}", IS_TRUE},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
        if (matches(cases[i].term, false) != (cases[i].truth == IS_TRUE) ||
            matches(cases[i].term, true) != (cases[i].truth == IS_FALSE))
            fail_msg("%s has the wrong truth value", cases[i].term);
}

static void assert_rejected(const char *text, const char *reason)
{
    struct selector *selector;
    struct error error;
    assert_int_equal(selector_compile_term(text, strlen(text), &selector, &error), ERR_INVALID_SELECTOR);
    assert_null(selector);
    if (strstr(error.message, reason) == NULL)
        fail_msg("%s: %s", text, error.message);
}

TEST(test_invalid_terms_are_explained)
{
    assert_rejected("", "at position 1: expected an Erlang term");
    assert_rejected("price > 10", "an Erlang term");
    assert_rejected("true", "a period");
    assert_rejected("true. true.", "the end");
    assert_rejected("{'xor',true,true}.", "at position 2: expected an operator");
    assert_rejected("{'not',true,true}.", "expected }");
    assert_rejected("{'+',1,2}.", "a condition");
    assert_rejected("{'between',{'between',1,1,1},1,1}.", "a number");
    assert_rejected("{'ident',<<\"a\\", "after a backslash");
    assert_rejected("{'like'," ID("a") "," BIN("a!") "," BIN("!") "}.", "does not end with");
    assert_rejected("{'like'," ID("a") "," BIN("a") "," BIN("") "}.", "one ASCII character");
}

TEST(test_depth_and_length_are_limited)
{
    char text[SELECTOR_TERM_MAX + 2] = "", *end = text;
    for (int i = 0; i < SELECTOR_TERM_DEPTH_MAX; i++)
        end = stpcpy(end, "{'not',");
    assert_rejected(text, "fewer nested operators");
    memset(text, ' ', SELECTOR_TERM_MAX + 1);
    assert_rejected(text, "longer than the limit");
}
