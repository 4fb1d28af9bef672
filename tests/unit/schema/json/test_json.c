/* Tests JSON Schema. The JSON in this file has single quotes in place of double quotes. */
#include "proto/bytes.h"
#include "proto/error.h"
#include "schema/format.h"
#include <glob.h>
#include <jansson.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

#define SUITE  "/usr/share/json-schema-test-suite"
#define CLOSED "'additionalProperties':false"
#define LIST_OF(type)                                                                                        \
    "{'properties':{'next':{'anyOf':[{'type':'null'},{'$ref':'#'}]},'v':{'type':'" type "'}}}"

enum { STEPS = 100000 };

static struct schema_work work;

static struct schema_work *fresh_work(void)
{
    work = (struct schema_work){.steps_left = STEPS};
    return &work;
}

static char *requote(const char *text)
{
    char *copy = strdup(text);
    for (char *c = copy; (c = strchr(c, '\'')) != NULL;)
        *c = '"';
    return copy;
}

static int try_compile(const char *text, void **schema)
{
    const char money[] =
        "{\"$defs\":{\"cents\":{\"$anchor\":\"c\",\"type\":\"integer\"}},\"$ref\":\"#/$defs/cents\"}";
    char *json = requote(text);
    const struct schema_source sources[] = {{"money.json", money, strlen(money)}, {NULL, json, strlen(json)}};
    int status = schema_json.compile(sources, 2, schema, fresh_work());
    free(json);
    return status;
}

static void *compile(const char *text)
{
    void *schema;
    if (try_compile(text, &schema) != 0)
        fail_msg("%s: %s", text, work.problem.error.message);
    return schema;
}

static int validate(const char *text, const char *payload)
{
    void *schema = compile(text);
    char *json = requote(payload);
    int status = schema_json.validate(schema, json, strlen(json), fresh_work());
    free(json);
    schema_json.destroy(schema);
    return status;
}

static void expect_values(const char *schema, const char *valid, const char *invalid, const char *path)
{
    if (validate(schema, valid) != 0 || validate(schema, invalid) != ERR_INVALID_ARGUMENT)
        fail_msg("%s with %s and %s: %s", schema, valid, invalid, work.problem.error.message);
    assert_string_equal(work.problem.path, path);
    assert_string_not_equal(work.problem.error.message, "");
}

static void expect_rejected(const char *text, int status, const char *path)
{
    void *schema;
    assert_int_equal(try_compile(text, &schema), status);
    assert_string_equal(work.problem.path, path);
}

static void collect(void *stream, const struct schema_problem *problem)
{
    fprintf(stream, "%s%s %s", ftell(stream) > 0 ? "; " : "", problem->path, problem->rule);
}

static void expect_reports(const void *reader, const void *writer, const char *expected)
{
    char reports[1000] = "";
    FILE *stream = fmemopen(reports, sizeof reports, "w");
    assert_int_equal(schema_json.compare(reader, writer, collect, stream, fresh_work()), 0);
    fclose(stream);
    assert_string_equal(reports, expected);
}

static void expect_change(const char *before, const char *after, const char *backward, const char *forward)
{
    void *a = compile(before), *b = compile(after);
    expect_reports(b, a, backward);
    expect_reports(a, b, forward);
    expect_reports(a, a, "");
    expect_reports(b, b, "");
    schema_json.destroy(a);
    schema_json.destroy(b);
}

TEST(test_error_names_field_in_pydantic_model)
{
    const char *order = "{'$defs':{'Line':{'type':'object','required':['n']," CLOSED
                        ",'properties':{'n':{'type':'integer','exclusiveMinimum':0}}}},"
                        "'properties':{'lines':{'anyOf':[{'type':'array','items':{'$ref':'#/$defs/"
                        "Line'}},{'type':'null'}]}}}";
    expect_values(order, "{'lines':[{'n':1.0}]}", "{'lines':[{'n':1},{'n':0}]}", "$.lines[1].n");
    assert_string_equal(work.problem.error.message, "the value violates \"exclusiveMinimum\": 0");
    expect_values(order, "{'lines':null}", "{'lines':[{}]}", "$.lines[0].n");
    expect_values(order, "{}", "{'lines':[{'n':1,'x':1}]}", "$.lines[0].x");
    expect_values(order, "{}", "{'lines':1}", "$.lines");
    expect_values(order, "{}", "{'lines':1,'lines':null}", "$");
    expect_values(order, "{}", "", "$");
}

TEST(test_later_keywords_and_references_apply)
{
    expect_values("{'prefixItems':[{'type':'null'}],'items':false}", "[null]", "[null,1]", "$[1]");
    expect_values("{'dependentRequired':{'a':['b']}}", "{'b':1}", "{'a':1}", "$.b");
    expect_values("{'dependentSchemas':{'a':{'maxProperties':1}}}", "{'a':1}", "{'a':1,'b':1}", "$");
    expect_values("{'$ref':'money.json','minimum':2}", "2", "1", "$");
    expect_values("{'$ref':'./a/../money.json#c'}", "2", "2.5", "$");
    expect_values("{'$id':'http://example.com/a','$ref':'money.json'}", "2", "2.5", "$");
}

TEST(test_keywords_of_2020_apply)
{
    const char *some = "{'contains':{'type':'null'},'minContains':2,'maxContains':3}";
    expect_values(some, "[null,1,null]", "[null,1]", "$");
    expect_values(some, "[null,null,null]", "[null,null,null,null]", "$");
    expect_values("{'contains':{},'minContains':0,'maxContains':0}", "[]", "[1]", "$");
    expect_values("{'properties':{'a':{}},'unevaluatedProperties':false}", "{'a':1}", "{'b':1}", "$.b");
    expect_values("{'prefixItems':[{}],'unevaluatedItems':false}", "[1]", "[1,2]", "$[1]");
    expect_values("{'$vocabulary':{},'$ref':'#a','$defs':{'a':{'$dynamicAnchor':'a','type':'null'}}}", "null",
                  "1", "$");
    expect_change("{'contains':{}}", "{'contains':{},'minContains':2}", "$ CONTAINS_NARROWED", "");
    expect_change("{'contains':{}}", "{'contains':{},'maxContains':2}", "$ CONTAINS_NARROWED", "");
}

#define EXTENDING(members) "{'allOf':[{'properties':{" members "}}],'unevaluatedProperties':false}"
TEST(test_unenforceable_schema_compiles_but_validates_nothing)
{
    static const char *const cases[][2] = {
        {EXTENDING(""), "$.unevaluatedProperties"},
        {"{'contains':{},'unevaluatedItems':false}", "$.unevaluatedItems"},
        {"{'items':{'$dynamicRef':'#a'}}", "$.items.$dynamicRef"},
        {"{'$schema':'http://example.com/dialect'}", "$.$schema"},
        {"{'pattern':'(a)\\\\1'}", "$.pattern"},
        {"{'pattern':'[\\\\w-.]'}", "$.pattern"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_int_equal(validate(cases[i][0], "1"), ERR_UNSUPPORTED);
        assert_string_equal(work.problem.path, cases[i][1]);
        void *schema = compile(cases[i][0]);
        struct bytes out = {0};
        assert_int_equal(schema_json.from_json(schema, NULL, "1", 1, &out, fresh_work()), ERR_UNSUPPORTED);
        assert_int_equal(schema_json.to_json(schema, "1", 1, &out, fresh_work()), 0);
        expect_reports(schema, schema, "");
        bytes_close(&out);
        schema_json.destroy(schema);
    }
    expect_change("{}", EXTENDING(""), "$ UNSUPPORTED_KEYWORD_CHANGED", "");
    void *wide = compile(EXTENDING("'a':{'type':'null'}")), *narrow = compile(EXTENDING(""));
    expect_reports(narrow, wide, "$ UNSUPPORTED_KEYWORD_CHANGED");
    schema_json.destroy(wide);
    schema_json.destroy(narrow);
}

TEST(test_values_are_compared_exactly)
{
    expect_values("{'multipleOf':0.01}", "19.99", "19.991", "$");
    expect_values("{'multipleOf':2}", "'3'", "2.5", "$");
    expect_values("{'maxLength':2}", "'\\u00e9\\u0000'", "'a\\u0000b'", "$");
    expect_values("{'const':9007199254740993}", "9007199254740993", "9007199254740992", "$");
    expect_values("{'uniqueItems':true}", "[1,true]", "[{'a':1,'b':2},{'b':2.0,'a':1}]", "$");
    expect_values("{'type':'integer'}", "18446744073709551615", "0.5", "$");
    expect_values("{'pattern':'^(?!b).$'}", "'\\u00e9'", "'a\\n'", "$");
}

TEST(test_bad_schema_is_rejected_by_name)
{
    expect_rejected("{'$defs':{'a':{'minContains':-2}}}", ERR_INVALID_ARGUMENT, "$.$defs.a.minContains");
    expect_rejected("{'pattern':'('}", ERR_INVALID_ARGUMENT, "$.pattern");
    expect_rejected("{'$ref':'http://example.com/a'}", ERR_INVALID_ARGUMENT, "$.$ref");
    expect_rejected("{'anyOf':[{'not':{'$ref':'#'}}]}", ERR_INVALID_ARGUMENT, "$");
    expect_rejected("{'oneOf':[{'type':'int'}]}", ERR_INVALID_ARGUMENT, "$.oneOf[0].type");
    expect_rejected("{'multipleOf':0}", ERR_INVALID_ARGUMENT, "$.multipleOf");
    expect_rejected("{'minItems':-1}", ERR_INVALID_ARGUMENT, "$.minItems");
}

TEST(test_output_loses_only_white_space)
{
    void *schema = compile("{ 'title': 'a \\' b',\n 'minimum': 0.1 }");
    struct bytes out = {0};
    schema_json.print(schema, &out);
    assert_int_equal(schema_json.to_json(schema, "0", 1, &out, fresh_work()), ERR_INVALID_ARGUMENT);
    assert_int_equal(schema_json.from_json(schema, NULL, "[ 1.10 ]", 8, &out, fresh_work()), 0);
    bytes_put_u8(&out, 0);
    assert_string_equal(out.data, "{\"title\":\"a \\\" b\",\"minimum\":0.1}[1.10]");
    bytes_close(&out);
    schema_json.destroy(schema);
}

TEST(test_exponential_references_end_within_limit)
{
    char text[5000], *at = stpcpy(text, "{'$ref':'#/$defs/0','$defs':{");
    for (int i = 0; i < 40; i++)
        at += sprintf(at, "'%d':{'allOf':[{'$ref':'#/$defs/%d'},{'$ref':'#/$defs/%d'}]},", i, i + 1, i + 1);
    strcpy(at, "'40':{'type':'null'}}}");
    assert_int_equal(validate(text, "null"), ERR_TOO_LARGE);
    expect_change(text, "{'type':'null'}", "", "");
    void *schema = compile(text);
    work.steps_left = 100;
    assert_int_equal(schema_json.compare(schema, schema, NULL, NULL, &work), ERR_TOO_LARGE);
    schema_json.destroy(schema);
}

TEST(test_patterns_end_within_limit)
{
    static char text[50000];
    memset(text, 'a', sizeof text);
    text[0] = '"';
    strcpy(text + sizeof text - 3, "!\"");
    assert_int_equal(validate("{'pattern':'^[a-z]*!$'}", text), 0);
    assert_int_equal(validate("{'not':{'pattern':'^(a+)+$'}}", text), ERR_TOO_LARGE);
    assert_int_equal(validate("{'pattern':'a*+b'}", text), ERR_TOO_LARGE);
    assert_int_equal(validate("{'pattern':'a{60000}'}", text), ERR_TOO_LARGE);
    assert_int_equal(
        validate("{'patternProperties':{'^(a+)+$':{}}}", "{'aaaaaaaaaaaaaaaaaaaaaaaaaaaaaa!':1}"),
        ERR_TOO_LARGE);
}

/* Validates a large payload, with as many steps as a contract allows. */
static int validate_repeated(const char *text, const char *start, const char *part, size_t count,
                             const char *end)
{
    void *schema = compile(text);
    struct bytes json = {0};
    bytes_append(&json, start, strlen(start));
    for (size_t i = 0; i < count; i++)
        bytes_append(&json, part, strlen(part));
    bytes_append(&json, end, strlen(end));
    work.steps_left = 32 * (int64_t)json.size;
    int status = schema_json.validate(schema, json.data, json.size, &work);
    bytes_close(&json);
    schema_json.destroy(schema);
    return status;
}

TEST(test_memory_of_parsed_payload_is_limited)
{
    assert_int_equal(validate_repeated("{}", "[", "{},", 600000, "1]"), ERR_TOO_LARGE);
    assert_non_null(strstr(work.problem.error.message, "memory"));
    assert_int_equal(validate_repeated("{}", "\"\\\"", "{},", 600000, "\""), 0);
}

TEST(test_repeated_group_matches_long_string)
{
    const char *schema = "{'pattern':'^(?!b)(a|b)*$'}";
    assert_int_equal(validate_repeated(schema, "\"", "ab", 100000, "\""), 0);
    assert_int_equal(validate_repeated(schema, "\"", "ab", 100000, "c\""), ERR_INVALID_ARGUMENT);
}

TEST(test_work_for_tagged_union_does_not_grow_with_its_branches)
{
    static const char *const cases[][3] = {
        {"{'const':", "}", "299,"},
        {"{'properties':{'a':{'const':0},'k':{'const':", "}},'type':'object'}", "{\"k\":299},"}};
    for (size_t c = 0; c < 2; c++) {
        char text[30000], *at = stpcpy(text, "{'items':{'oneOf':[");
        for (int i = 0; i < 300; i++)
            at += sprintf(at, "%s%d%s,", cases[c][0], i, cases[c][1]);
        strcpy(at, "{'type':'null'}]}}");
        assert_int_equal(validate_repeated(text, "[", cases[c][2], 200, "null]"), 0);
    }
}

#define TAGGED(tag, type) "{'properties':{'k':{'const':" tag "},'v':{'type':'" type "'}}}"
#define BRANCHES                                                                                             \
    TAGGED("1", "null") "," TAGGED("2", "string") "," TAGGED("3", "number") "," TAGGED("3", "integer")
TEST(test_tag_selects_every_branch_that_can_match)
{
    expect_values("{'oneOf':[" BRANCHES "]}", "{'k':2.0,'v':''}", "{'k':2,'v':1}", "$.v");
    expect_values("{'oneOf':[" BRANCHES "]}", "{'k':3,'v':0.5}", "{'k':3,'v':1}", "$");
    expect_values("{'anyOf':[" BRANCHES "]}", "{'k':3,'v':1}", "{'k':4}", "$");
    expect_values("{'oneOf':[" BRANCHES "]}", "{'v':null}", "{}", "$");
    expect_values("{'oneOf':[" BRANCHES ",true]}", "{'k':4}", "{'k':1}", "$");
}

TEST(test_depth_is_limited)
{
    for (size_t depth = SCHEMA_DEPTH_MAX; depth <= SCHEMA_DEPTH_MAX + 1; depth++) {
        char text[3 * SCHEMA_DEPTH_MAX] = "";
        memset(text, '[', depth);
        memset(text + depth, ']', depth);
        assert_int_equal(validate("{'items':{'$ref':'#'}}", text),
                         depth > SCHEMA_DEPTH_MAX ? ERR_TOO_LARGE : 0);
        assert_int_equal(validate("{'items':{'not':{'not':{'not':{'not':{'$ref':'#'}}}}}}", text),
                         ERR_TOO_LARGE);
    }
}

TEST(test_objects_follow_their_content_model)
{
    expect_change("{}", "{'properties':{'a':{'type':'null'},'b':{}}}",
                  "$.a PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", "");
    expect_change("{'properties':{'a':{}}," CLOSED "}", "{" CLOSED "}",
                  "$.a PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", "");
    expect_change("{" CLOSED "}", "{'required':['a']}", "$.a REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL",
                  "$.* ADDITIONAL_PROPERTIES_REMOVED");
    expect_change("{}", "{'required':['a','b','c'],'properties':{'b':{'default':1}}}",
                  "$.a REQUIRED_ATTRIBUTE_ADDED; $.c REQUIRED_ATTRIBUTE_ADDED", "");
    expect_change("{'patternProperties':{'^a':{'type':'number'}}}",
                  "{'properties':{'ab':{'type':'integer'}}}",
                  "$.ab PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                  "$.^a PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL");
    expect_change("{'dependencies':{'a':['b']}}",
                  "{'dependencies':{'a':['b']},'dependentRequired':{'a':['c']}}",
                  "$.a DEPENDENCY_ARRAY_EXTENDED", "");
}

TEST(test_constraints_may_only_widen)
{
    expect_change("{'type':'number'}", "{'type':'integer'}", "$ TYPE_NARROWED", "");
    expect_change("{'type':'null'}", "{'type':'string'}", "$ TYPE_CHANGED", "$ TYPE_CHANGED");
    expect_change("{'enum':[1,2]}", "{'const':1.0}", "$ ENUM_ARRAY_NARROWED", "");
    expect_change("{'maxLength':3}", "{'maxLength':2}", "$ MAX_LENGTH_DECREASED", "");
    expect_change("{'minimum':3}", "{'exclusiveMinimum':3}", "$ EXCLUSIVE_MINIMUM_ADDED", "");
    expect_change("{'multipleOf':2}", "{'multipleOf':4}", "$ MULTIPLE_OF_EXPANDED", "");
    expect_change("{}", "{'pattern':'a','uniqueItems':true}", "$ PATTERN_ADDED; $ UNIQUE_ITEMS_ADDED", "");
    expect_change("{'items':{'type':'number'}}", "{'items':{'$ref':'money.json'}}", "$[*] TYPE_NARROWED", "");
    expect_change("{'items':[{},{}],'additionalItems':false}", "{'prefixItems':[{}],'items':false}",
                  "$[1] ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", "");
}

TEST(test_combinators_and_recursion_are_compared)
{
    const char *either = "{'oneOf':[{'type':'null'},{'type':'string'}]}";
    expect_change(either, "{'type':['string','null']}", "", "");
    expect_change(either, "{'oneOf':[{'type':'string'}]}", "$ SUM_TYPE_NARROWED", "");
    expect_change(either, "{'anyOf':[{'type':'string'},{'type':'null'}]}", "", "");
    expect_change("{'anyOf':[{'minimum':1},{'maximum':2}]}", "{'oneOf':[{'minimum':1},{'maximum':2}]}",
                  "$ COMBINED_TYPE_CHANGED", "");
    expect_change("{'minimum':1}", "{'allOf':[{'minimum':1},{'maximum':2}]}", "$ MAXIMUM_ADDED", "");
    expect_change("{'not':{'type':'integer'}}", "{'not':{'type':'number'}}", "$ NOT_TYPE_EXTENDED", "");
    expect_change("{}", "{'if':{'minimum':1},'then':false}", "$ CONDITION_CHANGED", "");
    expect_change(LIST_OF("number"), LIST_OF("integer"), "$.next.v TYPE_NARROWED", "");
}

static char *dump(const json_t *json)
{
    return json_dumps(json, JSON_ENCODE_ANY);
}

/* Runs the cases of one schema, which becomes the last of the sources. Returns how many it ran. */
static size_t run_group(json_t *group, const char *file, struct schema_source *sources, size_t count)
{
    json_t *json = json_object_get(group, "schema"), *cases = json_object_get(group, "tests");
    const char *reference = json_string_value(json_object_get(json, "$ref"));
    if (reference != NULL && strstr(reference, "//json-schema.org/") != NULL)
        return 0; /* The suite does not include the meta-schemas. */
    json_object_set_new(
        json, "$schema",
        json_sprintf("http://json-schema.org/draft-0%c/schema#", file[strlen(SUITE "/tests/draft")]));
    char *text = dump(json);
    sources[count - 1] = (struct schema_source){NULL, text, strlen(text)};
    void *schema;
    if (schema_json.compile(sources, count, &schema, fresh_work()) != 0)
        fail_msg("%s: %s", text, work.problem.error.message);
    expect_reports(schema, schema, "");
    for (size_t i = 0; i < json_array_size(cases); i++) {
        char *data = dump(json_object_get(json_array_get(cases, i), "data"));
        int expected =
            json_is_true(json_object_get(json_array_get(cases, i), "valid")) ? 0 : ERR_INVALID_ARGUMENT;
        if (schema_json.validate(schema, data, strlen(data), fresh_work()) != expected)
            fail_msg("%s with %s: %s", text, data, work.problem.error.message);
        free(data);
    }
    schema_json.destroy(schema);
    free(text);
    return json_array_size(cases);
}

TEST(test_official_suite_passes)
{
    glob_t files;
    if (glob(SUITE "/tests/draft[467]/*.json", 0, NULL, &files) != 0)
        skip();
    enum { REMOTES = 4 };
    const char *names[REMOTES] = {"integer", "name", "subSchemas", "folder/folderInteger"};
    struct schema_source sources[REMOTES + 1];
    char uris[REMOTES][100], *texts[REMOTES], path[200];
    for (size_t i = 0; i < REMOTES; i++) {
        snprintf(uris[i], sizeof uris[i], "http://localhost:1234/%s.json", names[i]);
        snprintf(path, sizeof path, SUITE "/remotes/%s.json", names[i]);
        json_auto_t *remote = json_load_file(path, 0, NULL);
        assert_non_null(texts[i] = dump(remote));
        sources[i] = (struct schema_source){uris[i], texts[i], strlen(texts[i])};
    }
    size_t passed = 0, total = 0;
    for (size_t i = 0; i < files.gl_pathc; i++) {
        json_auto_t *groups = json_load_file(files.gl_pathv[i], JSON_ALLOW_NUL, NULL);
        assert_non_null(groups);
        for (size_t j = 0; j < json_array_size(groups); j++) {
            passed += run_group(json_array_get(groups, j), files.gl_pathv[i], sources, REMOTES + 1);
            total += json_array_size(json_object_get(json_array_get(groups, j), "tests"));
        }
    }
    print_message("%zu of %zu cases passed; the others need a meta-schema\n", passed, total);
    assert_true(passed > 1000);
    for (size_t i = 0; i < REMOTES; i++)
        free(texts[i]);
    globfree(&files);
}
