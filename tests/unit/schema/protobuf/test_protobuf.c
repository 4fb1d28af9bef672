/* Tests the Protobuf format through schema/format.h. In JSON literals, ' stands for ". */
#include "proto/bytes.h"
#include "proto/error.h"
#include "schema/format.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

#define COUNT(array)      (sizeof(array) / sizeof *(array))
#define DATA(text)        text, sizeof text - 1
#define P3                "syntax = 'proto3';"
#define M2(body)          "message M {" body "}"
#define M3(body)          P3 M2(body)
#define KNOWN(file, type) P3 "import 'google/protobuf/" file ".proto';" M2("google.protobuf." type " a = 1;")
#define TREE              M3("repeated M m = 1; string s = 2;")

static const struct schema_format *const format = &schema_protobuf;
static struct schema_work work;
static struct bytes out;

static struct schema_work *with_steps(int64_t steps)
{
    work = (struct schema_work){.steps_left = steps};
    bytes_clear(&out);
    return &work;
}

static struct schema_work *fresh(void)
{
    return with_steps(10000000);
}

static const char *text_of(struct bytes *b)
{
    bytes_put_u8(b, 0);
    b->size--;
    return (const char *)b->data;
}

static const char *json(const char *text)
{
    static char result[256];
    snprintf(result, sizeof result, "%s", text);
    for (char *quote; (quote = strchr(result, '\'')) != NULL;)
        *quote = '"';
    return result;
}

static int try_compile(const char *reference, const char *text, void **schema)
{
    struct schema_source sources[] = {{"r.proto", reference, reference != NULL ? strlen(reference) : 0},
                                      {NULL, text, strlen(text)}};
    return reference != NULL ? format->compile(sources, 2, schema, fresh())
                             : format->compile(sources + 1, 1, schema, fresh());
}

static void *compile(const char *reference, const char *text)
{
    void *schema = NULL;
    if (try_compile(reference, text, &schema) != 0)
        fail_msg("%s: %s", text, work.problem.error.message);
    return schema;
}

static void assert_problem(const char *path, const char *words)
{
    if ((path != NULL && strcmp(work.problem.path, path) != 0) ||
        strstr(work.problem.error.message, words) == NULL)
        fail_msg("expected \"%s\", got %s: %s", words, work.problem.path, work.problem.error.message);
    assert_int_equal(out.size, 0);
}

/* Checks the text that is printed for a source, and for its serialized form. */
static void assert_prints(const char *source, const char *expected)
{
    struct bytes serialized = {0};
    for (int round = 0; round < 2; round++) {
        void *schema = compile(NULL, round == 0 ? source : text_of(&serialized));
        format->print(schema, &out);
        assert_string_equal(text_of(&out), expected);
        format->print_serialized(schema, &serialized);
        format->destroy(schema);
    }
    bytes_close(&serialized);
}

TEST(test_text_and_descriptor_print_the_same)
{
    const char *expected = "syntax = \"proto3\";\n\nmessage M {\n  optional .M a_b = 1;\n}\n";
    assert_prints(M3("/* comment */ optional  M a_b=1;"), expected);
    /* protoc's descriptor also has a file name and JSON names. */
    assert_prints("CgdtLnByb3RvIiUKAU0SGAoDYV9iGAEgASgLMgIuTUgAUgJhQogBAUIGCgRfYV9iYgZwcm90bzM=", expected);
}

TEST(test_printing_keeps_every_declaration)
{
    const char *text = "syntax = \"proto2\";\n"
                       "package io.confluent.shop;\n"
                       "import public \"confluent/meta.proto\";\n"
                       "option java_package = \"shop\";\n"
                       "\nmessage M {\n"
                       "  enum E {\n    A = -1 [deprecated = true];\n    reserved 2 to 4;\n  }\n"
                       "  required bytes a = 1 [default = \"\\000\\\"\", json_name = \"b\"];\n"
                       "  oneof o {\n    int32 c = 2 [(confluent.field_meta) = { tags: \"PII\" }];\n  }\n"
                       "  map<string, int32> d = 3;\n"
                       "  extensions 10 to 20;\n  reserved 5;\n  reserved \"z\";\n}\n"
                       "\nextend .io.confluent.shop.M {\n  repeated int32 x = 10 [packed = true];\n}\n"
                       "\nservice S {\n"
                       "  rpc Get(stream .confluent.Meta) returns (.confluent.Rule) {\n  }\n}\n";
    assert_prints(text, text);
}

TEST(test_undefined_options_are_kept)
{
    const char *text = "syntax = \"proto3\";\n"
                       "import \"confluent/meta.proto\";\n"
                       "option (acme.team).name = \"a\\\"b\";\n"
                       "\nmessage M {\n"
                       "  option deprecated = true;\n"
                       "  option (rules) = { min : - 1 tags : [ 'x' ] };\n"
                       "  int32 a = 1 [(confluent.field_meta) = { tags: \"PII\" }, debug_redact = true, "
                       "(acme.field_meta) = -3, (scale) = 0.1];\n}\n";
    assert_prints(text, text);
    assert_prints(M3("option(a)=1;option deprecated=true;"),
                  "syntax = \"proto3\";\n\nmessage M {\n  option deprecated = true;\n  option (a) = 1;\n}\n");
}

TEST(test_message_indexes_count_map_entries)
{
    void *schema =
        compile(NULL, P3 "package p; message A {}" M2("map<int32, M> m = 1; message N { bool b = 1; }"));
    assert_int_equal(format->to_json(schema, DATA("\4\2\2\x08\1"), &out, fresh()), 0);
    assert_string_equal(text_of(&out), json("{'b':true}"));
    assert_int_equal(format->from_json(schema, "M.N", DATA("{}"), &out, fresh()), 0);
    assert_string_equal(text_of(&out), "\4\2\2");
    assert_int_equal(format->from_json(schema, "p.M", DATA("{}"), &out, fresh()), 0);
    assert_string_equal(text_of(&out), "\2\2");
    assert_int_equal(format->from_json(schema, "N", DATA("{}"), &out, fresh()), ERR_INVALID_ARGUMENT);
    format->destroy(schema);
}

TEST(test_bytes_accept_both_alphabets_with_or_without_padding)
{
    static const char *const valid[] = {"{'b':'+/8='}", "{'b':'-_8'}", "{'b':'+/ 8\\n='}"};
    static const char *const invalid[] = {"{'b':'A'}", "{'b':'AQ='}", "{'b':'AQ==AQ=='}", "{'b':'A*=='}"};
    void *schema = compile(NULL, M3("bytes b = 1;"));
    for (size_t i = 0; i < sizeof valid / sizeof *valid; i++) {
        const char *text = json(valid[i]);
        assert_int_equal(format->from_json(schema, NULL, text, strlen(text), &out, fresh()), 0);
        assert_string_equal(text_of(&out) + 1, "\x0a\2\xfb\xff");
    }
    for (size_t i = 0; i < sizeof invalid / sizeof *invalid; i++) {
        const char *text = json(invalid[i]);
        assert_int_equal(format->from_json(schema, NULL, text, strlen(text), &out, fresh()),
                         ERR_INVALID_ARGUMENT);
    }
    format->destroy(schema);
}

TEST(test_bad_schemas_are_rejected_with_reason)
{
    static const struct {
        const char *text;
        int code;
        const char *path, *words;
    } cases[] = {
        {"", ERR_INVALID_ARGUMENT, "$", "empty"},
        {"hello!", ERR_INVALID_ARGUMENT, "$", "neither"},
        {M3("\nint32 a;"), ERR_INVALID_ARGUMENT, "$", "line 2, column 8"},
        {M3("X a = 1;"), ERR_INVALID_ARGUMENT, "$.M.a", "not defined"},
        {"import weak '/etc/passwd';", ERR_INVALID_ARGUMENT, "$", "add a reference"},
        {"edition = '2023';", ERR_UNSUPPORTED, "$", "editions"},
        {M2("optional group G = 1 {}"), ERR_UNSUPPORTED, "$.M.g", "groups"},
        {M2("option message_set_wire_format = true;"), ERR_UNSUPPORTED, "$.M", "message sets"},
        {M2("extensions 1, 2 [(a) = 1];"), ERR_UNSUPPORTED, "$", "extension ranges"},
        {"QgO6PgA=", ERR_UNSUPPORTED, "$", "uninterpreted"},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        void *schema;
        assert_int_equal(try_compile(NULL, cases[i].text, &schema), cases[i].code);
        assert_problem(cases[i].path, cases[i].words);
    }
}

TEST(test_hostile_schemas_end_at_a_limit)
{
    static const struct {
        const char *head, *repeated, *tail, *words;
    } cases[] = {
        {"", "message M {", "", "levels of nesting"},
        {"option (a) = {", "a <", "};", "levels of nesting"},
        {"option (a)", ".(a)", "= 1;", "levels of nesting"},
        {"option go_package = '", "0123456789ab", "';", "bytes of options"},
        {"extend a", ".a", "{}", "bytes in a name"},
        {"", "message M {}", "", "message types"},
        {"message M { reserved 1", ",1", ";}", "limit on work"},
        {"", "option (a) = 1;", "", "limit on work"},
        {P3 "message M {", "optional M a = 1;", "}", "line 1: \"a\" is already defined"},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        struct bytes text = {0};
        bytes_append(&text, cases[i].head, strlen(cases[i].head));
        for (int n = 0; n < 6000; n++)
            bytes_append(&text, cases[i].repeated, strlen(cases[i].repeated));
        bytes_append(&text, cases[i].tail, strlen(cases[i].tail));
        void *schema;
        assert_int_not_equal(try_compile(NULL, text_of(&text), &schema), 0);
        assert_problem(NULL, cases[i].words);
        bytes_close(&text);
    }
}

static void collect(void *data, const struct schema_problem *problem)
{
    bytes_append(data, problem->rule, strlen(problem->rule));
    bytes_put_u8(data, ' ');
    bytes_append(data, problem->path, strlen(problem->path));
}

/* Destroys both schemas. */
static void assert_verdict(void *reader, void *writer, const char *expected)
{
    assert_int_equal(format->compare(reader, writer, collect, &out, fresh()), 0);
    assert_string_equal(text_of(&out), expected);
    assert_int_equal(format->compare(reader, writer, collect, &out, with_steps(1)), ERR_TOO_LARGE);
    format->destroy(reader);
    format->destroy(writer);
}

TEST(test_comparison_names_rule_and_field)
{
    static const struct {
        const char *reader, *writer, *verdict;
    } cases[] = {
        {TREE, M3("M renamed = 1; repeated bytes s = 2; map<int32, M> removed = 3;"), ""},
        {M3("enum E { Z = 0; } E a = 1; bool added = 2;"), M3("uint64 a = 1;"), ""},
        {M3("oneof o { M a = 1; M b = 2; }"), M3("optional M a = 1;"), ""},
        {M3("repeated int32 a = 1;"), M3("int32 a = 1;"), ""},
        {"package p;" M2("optional M a = 1;"), M2("optional M a = 1;"), "PACKAGE_CHANGED $"},
        {M3(""), M3("message N {}"), "MESSAGE_REMOVED $.M.N"},
        {M3("M a = 1;"), M3("bytes a = 1;"), "FIELD_KIND_CHANGED $.M.a"},
        {M3("sint32 a = 1;"), M3("int32 a = 1;"), "FIELD_SCALAR_KIND_CHANGED $.M.a"},
        {M3("map<bool, M> a = 1;"), M3("map<string, M> a = 1;"), "FIELD_SCALAR_KIND_CHANGED $.M.a.key"},
        {M3("message N {} N a = 1;"), M3("M a = 1;"), "FIELD_NAMED_TYPE_CHANGED $.M.a"},
        {M2("optional bool a = 1;"), M2("repeated bool a = 1;"), "FIELD_NUMERIC_LABEL_CHANGED $.M.a"},
        {M2("required bool a = 1;"), M2(""), "REQUIRED_FIELD_ADDED $.M.a"},
        {M2(""), M2("required bool a = 1;"), "REQUIRED_FIELD_REMOVED $.M.a"},
        {M3("oneof o { M a = 1; }"), M3("oneof o { M a = 1; M b = 2; }"), "ONEOF_FIELD_REMOVED $.M.b"},
        {M3("oneof o { M a = 1; M b = 2; }"), M3("M a = 1; M b = 2;"),
         "MULTIPLE_FIELDS_MOVED_TO_ONEOF $.M.o"},
        {M3("oneof o { M a = 1; M b = 2; }"), M3("oneof o { M a = 1; } M b = 2;"),
         "FIELD_MOVED_TO_EXISTING_ONEOF $.M.o"},
        {M3("oneof o { M a = 1; M b = 2; }"), M3("oneof o { M a = 1; } oneof p { M b = 2; }"),
         "FIELD_MOVED_TO_EXISTING_ONEOF $.M.o"},
        {M3("oneof q { M a = 1; M b = 2; }"), M3("oneof o { M a = 1; } oneof p { M b = 2; }"),
         "MULTIPLE_FIELDS_MOVED_TO_ONEOF $.M.q"},
        {M3("oneof p { M a = 1; }"), M3("oneof o { M a = 1; M b = 2; }"), "ONEOF_FIELD_REMOVED $.M.b"},
        {M3("oneof o { M a = 1; } M b = 2;"), M3("oneof o { M a = 1; M b = 2; }"), ""},
        {M3("oneof o { M a = 1; } oneof p { M b = 2; }"), M3("oneof o { M a = 1; M b = 2; }"), ""},
    };
    for (size_t i = 0; i < COUNT(cases); i++)
        assert_verdict(compile(NULL, cases[i].reader), compile(NULL, cases[i].writer), cases[i].verdict);
}

TEST(test_referenced_type_is_compared_once)
{
    const char *text = P3 "import 'r.proto'; message Top { M x = 1; M y = 2; }";
    assert_verdict(compile(M3("float a = 1;"), text), compile(M3("double a = 1;"), text),
                   "FIELD_SCALAR_KIND_CHANGED $.M.a");
}

TEST(test_payloads_convert_to_and_from_json)
{
    enum { TO = 1, FROM = 2, BOTH = TO | FROM };
    static const struct {
        int ways;
        const char *schema, *json, *payload;
        size_t size;
    } cases[] = {
        {BOTH, M3("int32 a_b = 1; optional bool c = 2;"), "{'a_b':0}", DATA("\0")},
        {FROM, M3("int32 a_b = 1; M c = 2;"), "{'aB':1.5e2,'c':null}", DATA("\0\x08\x96\1")},
        {BOTH, M3("int32 a = 1;"), "{'a':-1}", DATA("\0\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\1")},
        {BOTH, M3("fixed64 a = 1;"), "{'a':'9223372036854775808'}", DATA("\0\x09\0\0\0\0\0\0\0\x80")},
        {BOTH, M3("repeated sint32 a = 1;"), "{'a':[-1,1]}", DATA("\0\n\2\1\2")},
        {BOTH, M2("repeated float a = 1;"), "{'a':[0.1,'-Infinity']}",
         DATA("\0\r\xcd\xcc\xcc\x3d\r\0\0\x80\xff")},
        {BOTH, M3("string a = 1; bytes b = 2;"), "{'a':'\\u0000\\'','b':'/w=='}",
         DATA("\0\n\2\0\"\x12\1\xff")},
        {BOTH, M3("enum E { Z = 0; } repeated E a = 1;"), "{'a':['Z',7]}", DATA("\0\n\2\0\7")},
        {BOTH, M3("map<bool, int32> a = 1;"), "{'a':{'true':0}}", DATA("\0\n\4\x08\1\x10\0")},
        {TO, M3("map<int32, int32> a = 1;"), "{'a':{'0':2}}", DATA("\0\n\2\x10\1\n\2\x10\2")},
        {TO, M3("oneof o { bool a = 1; bool b = 2; }"), "{'a':false}", DATA("\0\x10\1\x08\0\x18\1")},
        {TO, M3("M m = 1; repeated int32 a = 2;"), "{'m':{'a':[1,2]},'a':[]}",
         DATA("\0\n\2\x10\1\n\2\x10\2")},
        {BOTH, KNOWN("timestamp", "Timestamp"), "{'a':'1970-01-01T00:00:01Z'}", DATA("\0\n\2\x08\1")},
        {BOTH, KNOWN("duration", "Duration"), "{'a':'0.000000001s'}", DATA("\0\n\2\x10\1")},
        {BOTH, KNOWN("wrappers", "BoolValue"), "{'a':false}", DATA("\0\n\0")},
        {BOTH, KNOWN("field_mask", "FieldMask"), "{'a':'xY'}", DATA("\0\n\5\n\3x_y")},
        {BOTH, KNOWN("struct", "Value"), "{'a':[null,{}]}", DATA("\0\n\n\x32\x08\n\2\x08\0\n\2\x2a\0")},
        {BOTH, KNOWN("any", "Any"), "{'a':{'@type':'/M','a':{}}}", DATA("\0\n\x08\n\2/M\x12\2\n\0")},
        {BOTH, KNOWN("any", "Any"), "{'a':{'@type':'/X','@value':'CgA='}}", DATA("\0\n\x08\n\2/X\x12\2\n\0")},
        {BOTH, "package google.protobuf; message Timestamp {}", "{}", DATA("\0")},
        {BOTH, P3 "import 'google/type/month.proto';" M2("google.type.Month a = 1;"), "{'a':'MAY'}",
         DATA("\0\x08\5")},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        void *schema = compile(NULL, cases[i].schema);
        const char *text = json(cases[i].json);
        if (cases[i].ways & TO) {
            assert_int_equal(format->to_json(schema, cases[i].payload, cases[i].size, &out, fresh()), 0);
            assert_string_equal(text_of(&out), text);
        }
        if (cases[i].ways & FROM) {
            assert_int_equal(format->from_json(schema, NULL, text, strlen(text), &out, fresh()), 0);
            assert_int_equal(out.size, cases[i].size);
            assert_memory_equal(out.data, cases[i].payload, out.size);
        }
        format->destroy(schema);
    }
}

TEST(test_invalid_payloads_are_rejected_with_path)
{
    static const struct {
        const char *schema, *path, *words, *payload;
        size_t size;
    } cases[] = {
        {TREE, "$", "ends", DATA("")},
        {TREE, "$", "index 1", DATA("\2\2")},
        {TREE, "$", "negative", DATA("\1")},
        {TREE, "$", "field number", DATA("\0\0")},
        {TREE, "$.m[1].s", "UTF-8", DATA("\0\n\0\n\3\x12\1\xff")},
        {TREE, "$.s", "UTF-8", DATA("\0\x12\3\xed\xa0\x80")},
        {TREE, "$.s", "expected string", DATA("\0\x10\1")},
        {TREE, "$.s", "ends", DATA("\0\x12\xff\xff\xff\xff\7")},
        {M2("required M a = 1;"), "$.a.a", "required", DATA("\0\n\0")},
        {M2("enum E { Z = 0; } repeated E a = 1;"), "$.a[1]", "not a value", DATA("\0\n\2\0\1")},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        void *schema = compile(NULL, cases[i].schema);
        assert_int_equal(format->validate(schema, cases[i].payload, cases[i].size, fresh()),
                         ERR_INVALID_ARGUMENT);
        assert_problem(cases[i].path, cases[i].words);
        assert_int_not_equal(format->to_json(schema, cases[i].payload, cases[i].size, &out, fresh()), 0);
        assert_problem(cases[i].path, cases[i].words);
        format->destroy(schema);
    }
}

TEST(test_invalid_json_is_rejected_with_path)
{
    static const struct {
        const char *schema, *json, *path, *words;
    } cases[] = {
        {TREE, "{", "$", "invalid JSON"},
        {TREE, "{'m':[{},{'s':1}]}", "$.m[1].s", "expected a string"},
        {TREE, "{'x':1}", "$.x", "no such field"},
        {M3("uint32 a = 1;"), "{'a':-1}", "$.a", "from 0 to 4294967295"},
        {M3("int64 a = 1;"), "{'a':1.5}", "$.a", "integer"},
        {M3("float a = 1;"), "{'a':1e39}", "$.a", "too large"},
        {M3("M a_b = 1;"), "{'aB':{},'a_b':{}}", "$.a_b", "both"},
        {M3("oneof o { M a = 1; M b = 2; }"), "{'a':{},'b':{}}", "$.b", "oneof"},
        {M2("required bool a = 1;"), "{}", "$.a", "required"},
        {KNOWN("timestamp", "Timestamp"), "{'a':'today'}", "$.a", "expected a time"},
        {KNOWN("duration", "Duration"), "{'a':'999999999999s'}", "$.a", "expected a time"},
        {KNOWN("duration", "Duration"), "{'a':'0.0000000001s'}", "$.a", "expected a time"},
        {KNOWN("duration", "Duration"), "{'a':'s'}", "$.a", "expected a time"},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        void *schema = compile(NULL, cases[i].schema);
        const char *text = json(cases[i].json);
        assert_int_equal(format->from_json(schema, NULL, text, strlen(text), &out, fresh()),
                         ERR_INVALID_ARGUMENT);
        assert_problem(cases[i].path, cases[i].words);
        format->destroy(schema);
    }
}

TEST(test_payloads_end_at_depth_and_step_limits)
{
    void *schema = compile(NULL, TREE);
    struct bytes payload = {0};
    for (int depth = SCHEMA_DEPTH_MAX; depth <= SCHEMA_DEPTH_MAX + 1; depth++) {
        bytes_clear(&payload);
        bytes_put_u8(&payload, 0);
        for (int rest = 3 * (depth - 1); rest >= 0; rest -= 3)
            bytes_append(&payload, (uint8_t[]){'\n', (uint8_t)(rest | 0x80), (uint8_t)(rest >> 7)}, 3);
        assert_int_equal(format->validate(schema, payload.data, payload.size, fresh()),
                         depth > SCHEMA_DEPTH_MAX ? ERR_TOO_LARGE : 0);
    }
    assert_int_equal(format->validate(schema, payload.data, payload.size, with_steps(50)), ERR_TOO_LARGE);
    assert_problem(NULL, "limit on work");
    assert_int_equal(format->from_json(schema, NULL, DATA("{}"), &out, with_steps(1)), ERR_TOO_LARGE);
    bytes_close(&payload);
    format->destroy(schema);
}

int main(int argc, char **argv)
{
    int failures = test_main(argc, argv);
    bytes_close(&out);
    return failures;
}
