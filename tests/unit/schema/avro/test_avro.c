/* Tests the Avro format. The JSON in this file has ' in place of ". */
#include "proto/bytes.h"
#include "proto/error.h"
#include "schema/format.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

#define RECORD(name, fields) "{'type':'record','name':'" name "','fields':[" fields "]}"
#define FIELD(name, type)    "{'name':'" name "','type':" type "}"
#define ARRAY(type)          "{'type':'array','items':" type "}"
#define MAP(type)            "{'type':'map','values':" type "}"
#define ENUM(symbols)        "{'type':'enum','name':'E','symbols':" symbols "}"
#define FIXED(size)          "{'type':'fixed','name':'F','size':" size "}"
#define ORDER(type)          RECORD("O", FIELD("lines", ARRAY("['null'," RECORD("L", FIELD("n", type)) "]")))
#define DATA(literal)        literal, sizeof(literal) - 1

enum { STEPS = 200000, TEXT_SIZE = 32 * 1024 };

static struct schema_work work;

static struct schema_work *new_work(void)
{
    work = (struct schema_work){.steps_left = STEPS};
    return &work;
}

static char *quote(const char *text)
{
    char *copy = strdup(text);
    for (char *c = copy; (c = strchr(c, '\'')) != NULL;)
        *c = '"';
    return copy;
}

static int compile_leniently(const char *reference, const char *text, void **schema)
{
    char *first = quote(reference), *last = quote(text);
    const struct schema_source sources[] = {{"first", first, strlen(first)}, {"last", last, strlen(last)}};
    int status = schema_avro.compile(sources, 2, schema, new_work());
    free(first);
    free(last);
    return status;
}

/* Works like the registration of a new schema. */
static int try_compile(const char *reference, const char *text, void **schema)
{
    int status = compile_leniently(reference, text, schema);
    if (status != 0 || schema_avro.flaw(*schema) == NULL)
        return status;
    work.problem = *schema_avro.flaw(*schema);
    schema_avro.destroy(*schema);
    *schema = NULL;
    return ERR_INVALID_ARGUMENT;
}

static void *compile(const char *text)
{
    void *schema;
    if (try_compile(RECORD("other.Imported", FIELD("id", "'int'")), text, &schema) != 0)
        fail_msg("%s: %s", text, work.problem.error.message);
    return schema;
}

/* Also closes `out`. */
static void assert_text(struct bytes *out, const char *expected)
{
    char *text = quote(expected);
    bytes_put_u8(out, 0);
    assert_string_equal(out->data, text);
    free(text);
    bytes_close(out);
}

static void assert_invalid(int status, const char *path, const char *words)
{
    assert_int_equal(status, ERR_INVALID_ARGUMENT);
    assert_string_equal(work.problem.path, path);
    if (strstr(work.problem.error.message, words) == NULL)
        fail_msg("\"%s\" lacks \"%s\"", work.problem.error.message, words);
}

static void assert_limit(int status, const char *words)
{
    assert_int_equal(status, ERR_TOO_LARGE);
    assert_non_null(strstr(work.problem.error.message, words));
}

static int parse(const char *text)
{
    void *schema;
    int status = try_compile("'null'", text, &schema);
    schema_avro.destroy(schema);
    return status;
}

/* These two functions assert the output, which is empty after a failure, and return the status. */
static int decode(const char *text, const char *payload, size_t size, const char *json)
{
    void *schema = compile(text);
    struct bytes out = {0};
    int status = schema_avro.validate(schema, payload, size, new_work());
    assert_int_equal(schema_avro.to_json(schema, payload, size, &out, new_work()), status);
    assert_text(&out, json);
    schema_avro.destroy(schema);
    return status;
}

static int encode(const char *text, const char *json, const char *payload, size_t size)
{
    void *schema = compile(text);
    char *input = quote(json);
    struct bytes out = {0};
    bytes_put_u8(&out, 0);
    int status = schema_avro.from_json(schema, NULL, input, strlen(input), &out, new_work());
    assert_int_equal(out.size, 1 + size);
    assert_memory_equal(out.data + 1, payload, size);
    bytes_close(&out);
    free(input);
    schema_avro.destroy(schema);
    return status;
}

static void assert_converts(const char *text, const char *json, const char *payload, size_t size)
{
    assert_int_equal(encode(text, json, payload, size), 0);
    assert_int_equal(decode(text, payload, size, json), 0);
}

static void assert_prints(const char *text, const char *expected)
{
    void *schema = compile(text);
    struct bytes out = {0};
    schema_avro.print(schema, &out);
    assert_text(&out, expected);
    schema_avro.destroy(schema);
}

static void collect(void *out, const struct schema_problem *problem)
{
    char line[sizeof *problem];
    bytes_append(out, line, (size_t)sprintf(line, "%s %s;", problem->path, problem->rule));
}

static void assert_reports(const char *reader_text, const char *writer_text, const char *expected)
{
    void *reader = compile(reader_text), *writer = compile(writer_text);
    struct bytes out = {0};
    assert_int_equal(schema_avro.compare(reader, writer, collect, &out, new_work()), 0);
    assert_text(&out, expected);
    work.steps_left = (STEPS - work.steps_left) / 2;
    bytes_init(&out);
    assert_limit(schema_avro.compare(reader, writer, collect, &out, &work), "too long");
    bytes_close(&out);
    schema_avro.destroy(reader);
    schema_avro.destroy(writer);
}

/* Wraps `core` in levels. `before` may print the level's number, and `after` that of the next inner one. */
static const char *nest(int levels, const char *before, const char *core, const char *after)
{
    static char text[TEXT_SIZE];
    char *at = text;
    for (int i = levels; i > 0; i--)
        at += sprintf(at, before, i);
    at = stpcpy(at, core);
    for (int i = 0; i < levels; i++)
        at += sprintf(at, after, i);
    return text;
}

TEST(test_invalid_schema_is_rejected_with_its_path)
{
    assert_invalid(parse("{"), "$", "invalid JSON");
    assert_invalid(parse(ORDER("'other.Imported'")), "$.lines[*].n", "unknown");
    assert_invalid(parse(ORDER("'long','default':'1'")), "$.lines[*].n", "default");
    assert_invalid(parse(ORDER("'int','default':'1'")), "$.lines[*].n", "default");
    assert_invalid(parse(ORDER("'int','order':'up'")), "$.lines[*].n", "order");
    assert_invalid(parse(ORDER("'int','aliases':[1]")), "$.lines[*].n", "alias");
    assert_invalid(parse(ORDER(RECORD("O", ""))), "$.lines[*].n", "twice");
    assert_invalid(parse("['int','int']"), "$", "twice");
    assert_invalid(parse("[['int']]"), "$", "union");
    assert_invalid(parse("{'type':'array'}"), "$[*]", "items");
    assert_invalid(parse(RECORD("a.1", "")), "$", "not a name");
    assert_invalid(parse(RECORD("a.int", "")), "$", "primitive");
    assert_invalid(parse(ENUM("['A'],'default':'B'")), "$", "default");
    assert_invalid(parse(FIXED("-1")), "$", "size");
}

TEST(test_stored_text_ignores_layout_and_keeps_attributes)
{
    const char *stored = "{'type':'record','name':'R','namespace':'a','fields':[{'name':'f','type':['double',"
                         "'R'],'default':0.1,'doc':'d'}]}";
    assert_prints(stored, stored);
    assert_prints("{'fields': [{'doc':'d', 'default':0.10, 'type':[{'type':'double'}, 'a.R'], 'name':'f'}], "
                  "'name':'a.R', 'type':'record'}",
                  stored);
    assert_prints("{'logicalType':'date','type':'int'}", "{'type':'int','logicalType':'date'}");
    assert_prints(ARRAY("'other.Imported'"), ARRAY("'other.Imported'"));
}

TEST(test_values_convert_in_both_directions)
{
    assert_converts("'long'", "-9223372036854775808", DATA("\xff\xff\xff\xff\xff\xff\xff\xff\xff\1"));
    assert_converts("'float'", "0.1", DATA("\xcd\xcc\xcc\x3d"));
    assert_converts("'float'", "3.4028235e38", DATA("\xff\xff\x7f\x7f"));
    assert_converts("'float'", "'-Infinity'", DATA("\0\0\x80\xff"));
    assert_converts("'double'", "-0.0", DATA("\0\0\0\0\0\0\0\x80"));
    assert_converts("'string'", "'ö\\n\\u0000😀'", DATA("\x10ö\n\0😀"));
    assert_converts("['bytes']", "'/w=='", DATA("\0\2\xff"));
    assert_converts("['bytes']", "''", DATA("\0\0"));
    assert_int_equal(encode(RECORD("R", FIELD("f", "'bytes','default':'aÿ'")), "{}", DATA("\4a\xff")), 0);
    assert_converts("'bytes'", "'cmF3'", DATA("raw"));
    assert_converts("'other.Imported'", "{'id':1}", DATA("\2"));
    assert_converts(ORDER("'int'"), "{'lines':[null,{'n':-1}]}", DATA("\4\0\2\1\0"));
    assert_int_equal(decode(ARRAY("'int'"), DATA("\1\2\2\2\4\0"), "[1,2]"), 0);
}

TEST(test_union_takes_the_best_branch_unless_wrapped_or_default)
{
    assert_converts("['long','string']", "'1'", DATA("\2\2\x31"));
    assert_int_equal(encode("['null','long']", "'-1'", DATA("\2\1")), 0);
    assert_converts("['float','long']", "1", DATA("\2\2"));
    assert_converts("['float','double']", "2.0", DATA("\2\0\0\0\0\0\0\0\x40"));
    assert_converts("['int','long']", "2147483648", DATA("\2\x80\x80\x80\x80\x10"));
    assert_converts("['int'," MAP("'int'") "]", "{'int':1}", DATA("\2\2\6int\2\0"));
    assert_int_equal(encode("['int','long']", "{'long':1}", DATA("\2\2")), 0);
    assert_int_equal(encode("['null','other.Imported']", "{'other.Imported':{'id':1.0}}", DATA("\2\2")), 0);
    assert_int_equal(encode(RECORD("R", FIELD("f", "['bytes','string'],'default':''")), "{}", DATA("\0\0")),
                     0);
}

#define EVENT(name, more) RECORD(name, FIELD("id", "'int'") more)
TEST(test_ambiguous_union_keeps_its_branch)
{
    const char *events = "['null'," EVENT("Created", "") "," EVENT("Deleted", "") "]";
    assert_converts(events, "{'Deleted':{'id':1}}", DATA("\4\2"));
    assert_converts(events, "null", DATA("\0"));
    assert_invalid(encode(events, "{'id':1}", DATA("")), "$", "both Created and Deleted");
    const char *optional = "[" EVENT("A", "," FIELD("n", "'int','default':0")) "," EVENT("B", "") "]";
    assert_converts(optional, "{'B':{'id':1}}", DATA("\2\2"));
    assert_int_equal(encode(optional, "{'id':1,'n':1}", DATA("\0\2\2")), 0);
    assert_converts("[" EVENT("A", "," FIELD("n", "'int'")) "," EVENT("B", "") "]", "{'id':1}", DATA("\2\2"));
    assert_converts("[" MAP("'int'") "," EVENT("B", "") "]", "{'B':{'id':1}}", DATA("\2\2"));
    assert_converts("['string','bytes'," MAP("'string'") "]", "{'bytes':'/w=='}", DATA("\2\2\xff"));
    assert_converts("['string'," ENUM("['A']") "]", "{'E':'A'}", DATA("\2\0"));
}

#define DECIMAL(precision, scale) "'logicalType':'decimal','precision':" #precision ",'scale':" #scale
TEST(test_decimal_converts_exactly)
{
    const char *money = "[{'type':'bytes'," DECIMAL(6, 2) "}]",
               *wide = "{'type':'bytes'," DECIMAL(38, 18) "}";
    assert_converts(money, "'12.50'", DATA("\0\4\4\xe2"));
    assert_converts(money, "'0.00'", DATA("\0\2\0"));
    assert_converts(money, "'1.28'", DATA("\0\4\0\x80"));
    assert_converts(money, "'-1.28'", DATA("\0\2\x80"));
    assert_converts(wide, "'18.446744073709551617'", DATA("\1\0\0\0\0\0\0\0\1"));
    assert_converts(FIXED("3," DECIMAL(6, 3)), "'-0.001'", DATA("\xff\xff\xff"));
    assert_converts(FIXED("1," DECIMAL(2, 0)), "'99'", DATA("\x63"));
    assert_converts(FIXED("1," DECIMAL(3, 0)), "'/w=='", DATA("\xff")); /* The logical type is invalid. */
    assert_int_equal(encode(money, "'1250'", DATA("\0\6\1\xe8\x48")), 0);
    assert_int_equal(encode(money, "1250", DATA("\0\6\1\xe8\x48")), 0);
    assert_int_equal(encode(money, "-0.07", DATA("\0\2\xf9")), 0);
    assert_int_equal(encode(money, "'-0.000'", DATA("\0\2\0")), 0);
    assert_int_equal(
        encode(RECORD("R", FIELD("f", FIXED("1," DECIMAL(2, 0)) ",'default':'1'")), "{}", DATA("1")), 0);
    assert_invalid(parse(RECORD("R", FIELD("f", FIXED("1," DECIMAL(2, 0)) ",'default':1"))), "$.f",
                   "default");
    const char *const invalid[] = {"'0.001'", "0.001", "'10000'", "1e300",
                                   "''",      "'-'",   "'1e2'",   "'1\\u0000'"};
    for (size_t i = 0; i < sizeof invalid / sizeof *invalid; i++)
        assert_invalid(encode(money, invalid[i], DATA("")), "$", "4 digits before the point and 2 after");
    assert_invalid(encode(wide, "1.000000000000000001", DATA("")), "$", "as a string");
}

TEST(test_invalid_payload_is_rejected_with_its_path)
{
    assert_invalid(decode(ORDER("'int'"), DATA("\4\0\2\x80"), ""), "$.lines[1].n", "ends early");
    assert_invalid(decode(MAP("'boolean'"), DATA("\2\2k\2\0"), ""), "$.k", "0 or 1");
    assert_invalid(decode("'int'", DATA("\x80\x80\x80\x80\x10"), ""), "$", "between");
    assert_invalid(decode("'int'", DATA("\0\0"), ""), "$", "follow");
    assert_invalid(decode("'string'", DATA("\1"), ""), "$", "length");
    assert_invalid(decode("'string'", DATA("\x80\x80\x80\x80\x08"), ""), "$", "left");
    assert_invalid(decode("'string'", DATA("\4\xc0\x80"), ""), "$", "UTF-8");
    assert_invalid(decode("'string'", DATA("\6\xed\xa0\x80"), ""), "$", "UTF-8");
    assert_invalid(decode("'string'", DATA("\x08\xf8\x90\x80\x80"), ""), "$", "UTF-8");
    assert_invalid(decode(ENUM("['A']"), DATA("\2"), ""), "$", "enum index");
    assert_invalid(decode("[]", DATA("\0"), ""), "$", "union index");
    assert_invalid(decode(ARRAY("'int'"), DATA("\1\4\2\0"), ""), "$", "block");
}

TEST(test_invalid_json_is_rejected_with_its_path)
{
    assert_invalid(encode(ORDER("'int'"), "{'lines':[null,{'n':'1'}]}", DATA("")), "$.lines[1].n",
                   "expected int");
    assert_invalid(encode(ORDER("'int'"), "{'lines':[{'L':{}}]}", DATA("")), "$.lines[0].n", "missing");
    assert_invalid(encode(ORDER("'int'"), "{'lines':[{'m':1}]}", DATA("")), "$.lines[0].m", "no such field");
    assert_invalid(encode("['other.Imported'," ORDER("'int'") "]", "{'lines':1}", DATA("")), "$.lines",
                   "expected array");
    assert_invalid(encode("'long'", "'9223372036854775808'", DATA("")), "$", "a string");
    assert_invalid(encode("'long'", "'1x'", DATA("")), "$", "a string");
    assert_invalid(encode("'other.Imported'", "{'id':1,'id':2}", DATA("")), "$", "duplicate");
    assert_invalid(encode("'long'", "1.5", DATA("")), "$", "integer");
    assert_invalid(encode("'float'", "1e39", DATA("")), "$", "range");
    assert_invalid(encode(FIXED("2"), "'9g=='", DATA("")), "$", "2 bytes");
    assert_invalid(encode("'bytes'", "'€'", DATA("")), "$", "base64");
}

TEST(test_comparison_names_the_field_and_the_rule)
{
    const char *two = RECORD("R", FIELD("a", "'int'") "," FIELD("b", "'int'"));
    assert_reports(ORDER("'long'"), ORDER("'int'"), "");
    assert_reports(ORDER("'int'"), ORDER("'long'"), "$.lines[*].n TYPE_MISMATCH;");
    assert_reports(two, RECORD("R", FIELD("a", "'null'")),
                   "$.a TYPE_MISMATCH;$.b READER_FIELD_MISSING_DEFAULT_VALUE;");
    assert_reports(RECORD("x.R", FIELD("c", "'int','default':0")), two, "");
    assert_reports(RECORD("R", FIELD("c", "'int','aliases':['a']")), two, "");
    assert_reports(RECORD("R", FIELD("b", "'int','aliases':['a']")), two, "$.b AMBIGUOUS_FIELD_ALIAS;");
    assert_reports(RECORD("S", ""), two, "$ NAME_MISMATCH;");
    assert_reports(ENUM("['A']"), ENUM("['A','B']"), "$ MISSING_ENUM_SYMBOLS;");
    assert_reports(ENUM("['A'],'default':'A'"), ENUM("['A','B']"), "");
    assert_reports(FIXED("1"), FIXED("2"), "$ FIXED_SIZE_MISMATCH;");
    assert_reports("['null','int']", "['int','string']", "$ MISSING_UNION_BRANCH;");
}

/* B is compatible only while A is assumed to be. The field f hides A's failure, because x.A can read it. */
#define CYCLE(type) RECORD("A", FIELD("b", RECORD("B", FIELD("a", ARRAY("'A'")))) "," FIELD("n", type))
TEST(test_comparison_forgets_results_of_a_false_assumption)
{
    assert_reports(
        RECORD("R", FIELD("f", "[" CYCLE("'int'") "," RECORD("x.A", "") "]") "," FIELD("g", "'B'")),
        RECORD("R", FIELD("f", CYCLE("'long'")) "," FIELD("g", "'B'")), "$.g.a[*].n TYPE_MISMATCH;");
}

TEST(test_recursion_ends_at_the_depth_limit)
{
    assert_int_equal(parse(nest(SCHEMA_DEPTH_MAX, "{'type':'array','items':", "'int'", "}")), 0);
    assert_limit(parse(nest(SCHEMA_DEPTH_MAX + 1, "{'type':'array','items':", "'int'", "}")), "deeper");
    assert_limit(parse(nest(10000, "[", "", "]")), "depth");
    assert_limit(parse(RECORD("R", FIELD("r", "'R','default':{}"))), "deeper");
    assert_limit(decode(RECORD("R", FIELD("r", "'R'")), DATA(""), ""), "deeper");
}

TEST(test_exponential_work_ends_at_the_step_limit)
{
    const char *before = "{'type':'record','name':'R%d','fields':[{'name':'a','type':";
    const char *doubling = nest(60, before, RECORD("R0", ""), "}," FIELD("b", "'R%d'") "]}");
    assert_reports(doubling, doubling, "");
    assert_limit(decode(doubling, DATA(""), ""), "too long");
    assert_limit(
        parse(nest(60, before, RECORD("R0", ""), ",'default':{}}," FIELD("b", "'R%d','default':{}") "]}")),
        "too long");
    assert_limit(decode(ARRAY("'null'"), DATA("\x80\x80\x80\x80\x08\0"), ""), "too long");
    const char *ambiguous = RECORD("A", FIELD("f", "['A'," RECORD("B", FIELD("f", "['A','B']")) "]"));
    assert_limit(encode(ambiguous, nest(60, "{'f':", "1", "}"), DATA("")), "too long");
}

TEST(test_sources_share_a_memory_limit)
{
    static char text[400000];
    char *at = stpcpy(text, " {\"type\":\"int\",\"x\":[");
    while (at < text + sizeof text - 10)
        at = stpcpy(at, "{},");
    size_t size = (size_t)(stpcpy(at, "1]}") - text);
    const struct schema_source sources[] = {
        {"a", text, size}, {"b", text + 1, size - 1}, {"c", DATA("\"int\"")}};
    void *schema;
    work.steps_left = INT64_MAX;
    assert_int_equal(schema_avro.compile(sources + 1, 2, &schema, &work), 0);
    schema_avro.destroy(schema);
    assert_limit(schema_avro.compile(sources, 3, &schema, &work), "memory");
}

TEST(test_repeated_default_ends_at_the_output_limit)
{
    char text[TEXT_SIZE];
    snprintf(text, sizeof text, ARRAY(RECORD("R", FIELD("f", "'string','default':'%16384s'"))), "");
    void *schema = compile(text);
    snprintf(text, sizeof text, "[%.30000s]", nest(SCHEMA_OUTPUT_MAX / 16384, "{},", "{}", ""));
    struct bytes out = {0};
    work.steps_left = INT64_MAX;
    assert_limit(schema_avro.from_json(schema, NULL, text, strlen(text), &out, &work), "larger");
    assert_text(&out, "");
    schema_avro.destroy(schema);
}

TEST(test_flawed_schema_still_validates)
{
    const char *flawed = RECORD("R", "{'name':'unit-price','type':'int','default':null}");
    void *schema;
    assert_int_equal(compile_leniently("'int'", flawed, &schema), 0);
    assert_non_null(strstr(schema_avro.flaw(schema)->error.message, "is not a name"));
    assert_int_equal(schema_avro.validate(schema, "\2", 1, new_work()), 0);
    assert_int_equal(schema_avro.validate(schema, "", 0, new_work()), ERR_INVALID_ARGUMENT);
    schema_avro.destroy(schema);
    assert_int_equal(try_compile(flawed, RECORD("my-shop.Order", FIELD("r", "'R'")), &schema), 0);
    schema_avro.destroy(schema);
}
