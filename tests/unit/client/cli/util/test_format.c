/* Tests the templates of `consume --format` and the JSON format of records. */
#include "client/cli/util/format.h"
#include "client/cli/util/record_json.h"

#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

static const struct flotilla_header headers[] = {{"trace", 5, "7f", 2}, {"empty", 5, NULL, 0}};

static struct flotilla_record record(void)
{
    return (struct flotilla_record){.topic = "orders",
                                    .partition = 3,
                                    .offset = 12345678901,
                                    .timestamp_ms = 1767225600123,
                                    .key = "customer-7",
                                    .key_size = 10,
                                    .value = "two words",
                                    .value_size = 9,
                                    .headers = headers,
                                    .header_count = 2};
}

static char *formatted(const char *format, const struct flotilla_record *r, size_t *size)
{
    char *text = NULL;
    FILE *out = open_memstream(&text, size);
    assert_non_null(out);
    format_record(out, format, r);
    fclose(out);
    return text;
}

static void assert_formatted(const char *format, const struct flotilla_record *r, const void *expected,
                             size_t expected_size)
{
    size_t size = 0;
    char *text = formatted(format, r, &size);
    assert_int_equal(size, expected_size);
    assert_memory_equal(text, expected, expected_size);
    free(text);
}

TEST(test_format_expands_all_tokens)
{
    const struct flotilla_record r = record();
    static const char expected[] = "orders/3@12345678901 1767225600123 customer-7(10)=two words(9) "
                                   "trace=7f,empty= 100%";
    assert_formatted("%t/%p@%o %T %k(%K)=%s(%S) %h 100%%", &r, expected, sizeof(expected) - 1);
}

TEST(test_format_prints_different_sizes_for_null_and_empty)
{
    struct flotilla_record r = record();
    r.key = r.value = NULL;
    r.key_size = r.value_size = 0;
    assert_formatted("%K%S", &r, "-1-1", 4);
    r.key = r.value = "";
    assert_formatted("%K%S", &r, "00", 2);
}

TEST(test_format_expands_escapes)
{
    const struct flotilla_record r = record();
    static const char expected[] = "a\tb\r\n\0\\\x01\xff\\q\\";
    assert_formatted("a\\tb\\r\\n\\0\\\\\\x01\\xFF\\q\\", &r, expected, sizeof(expected) - 1);
    assert_formatted("\\x1", &r, "\\x1", 3);
}

TEST(test_format_leaves_binary_value_unchanged)
{
    struct flotilla_record r = record();
    r.value = "\0\xff\n%s\0";
    r.value_size = 6;
    assert_formatted("%s", &r, r.value, 6);
}

TEST(test_format_rejects_unknown_token)
{
    struct error error;
    assert_int_equal(format_check("%s %k %o %p %t %T %h %S %K %% \\n plain", &error), 0);
    assert_int_equal(format_check("%q", &error), ERR_INVALID_ARGUMENT);
    assert_non_null(strstr(error.message, "%q"));
    assert_int_equal(format_check("ends in %", &error), ERR_INVALID_ARGUMENT);
    assert_int_equal(format_check("", &error), 0);
}

static json_t *as_json(const struct flotilla_record *r)
{
    char *text = NULL;
    size_t size = 0;
    FILE *out = open_memstream(&text, &size);
    assert_non_null(out);
    record_json_write(out, r);
    fclose(out);
    assert_int_equal(text[size - 1], '\n');
    assert_ptr_equal(memchr(text, '\n', size), text + size - 1);
    json_t *root = json_loads(text, 0, NULL);
    assert_non_null(root);
    free(text);
    return root;
}

TEST(test_utf8_record_is_written_as_json_strings)
{
    const struct flotilla_record r = record();
    json_t *root = as_json(&r), *list = json_object_get(root, "headers");
    assert_string_equal(json_string_value(json_object_get(root, "topic")), "orders");
    assert_int_equal(json_integer_value(json_object_get(root, "partition")), 3);
    assert_int_equal(json_integer_value(json_object_get(root, "offset")), 12345678901);
    assert_int_equal(json_integer_value(json_object_get(root, "timestamp")), 1767225600123);
    assert_string_equal(json_string_value(json_object_get(root, "key")), "customer-7");
    assert_string_equal(json_string_value(json_object_get(root, "value")), "two words");
    assert_int_equal(json_array_size(list), 2);
    assert_string_equal(json_string_value(json_object_get(json_array_get(list, 0), "value")), "7f");
    assert_true(json_is_null(json_object_get(json_array_get(list, 1), "value")));
    json_decref(root);
}

TEST(test_binary_value_is_written_as_base64_in_json)
{
    static const struct {
        const char *bytes;
        size_t size;
        const char *base64;
    } cases[] = {{"\xff", 1, "/w=="},
                 {"\xff\xfe", 2, "//4="},
                 {"\xff\xfe\xfd", 3, "//79"},
                 {"a\x80"
                  "bc",
                  4, "YYBiYw=="}};
    struct flotilla_record r = record();
    r.key = NULL;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        r.value = cases[i].bytes;
        r.value_size = cases[i].size;
        json_t *root = as_json(&r);
        assert_null(json_object_get(root, "value"));
        assert_string_equal(json_string_value(json_object_get(root, "value_base64")), cases[i].base64);
        assert_true(json_is_null(json_object_get(root, "key")));
        json_decref(root);
    }
}

static void assert_same(const void *a, size_t a_size, const void *b, size_t b_size)
{
    assert_int_equal(a == NULL, b == NULL); /* Null must stay distinct from empty. */
    assert_int_equal(a_size, b_size);
    if (a_size > 0) {
        assert_memory_equal(a, b, a_size);
    }
}

TEST(test_json_round_trip_preserves_record)
{
    static const char bytes[] = "\xff\0line\nline\t\xfe";
    for (size_t size = 0; size < sizeof(bytes); size++) {
        struct flotilla_record r = record();
        r.key = size == 5 ? NULL : bytes + 1;
        r.key_size = size == 5 ? 0 : size / 2;
        r.value = bytes;
        r.value_size = size;
        char *text = NULL;
        size_t length = 0;
        FILE *out = open_memstream(&text, &length);
        assert_non_null(out);
        record_json_write(out, &r);
        fclose(out);
        struct record_json back;
        assert_true(record_json_read(&back, text, length));
        assert_int_equal(back.record.partition, r.partition);
        assert_int_equal(back.record.timestamp_ms, r.timestamp_ms);
        assert_same(back.record.key, back.record.key_size, r.key, r.key_size);
        assert_same(back.record.value, back.record.value_size, r.value, r.value_size);
        assert_int_equal(back.record.header_count, 2);
        for (size_t i = 0; i < 2; i++) {
            assert_same(back.headers[i].key, back.headers[i].key_size, headers[i].key, headers[i].key_size);
            assert_same(back.headers[i].value, back.headers[i].value_size, headers[i].value,
                        headers[i].value_size);
        }
        record_json_close(&back);
        free(text);
    }
}

/* Users may write JSON records by hand, so all fields except the value are optional. */
TEST(test_omitted_json_fields_get_defaults)
{
    static const char line[] = "{\"value\":\"hello\"}";
    struct record_json r;
    assert_true(record_json_read(&r, line, strlen(line)));
    assert_same(r.record.value, r.record.value_size, "hello", 5);
    assert_null(r.record.key);
    assert_int_equal(r.record.partition, FLOTILLA_PARTITION_ANY);
    assert_int_equal(r.record.timestamp_ms, FLOTILLA_TIMESTAMP_NOW);
    assert_int_equal(r.record.header_count, 0);
    record_json_close(&r);
}

TEST(test_invalid_json_record_is_rejected)
{
    static const char *const lines[] = {
        "",
        "hello",
        "7",
        "{}",
        "[1]",
        "{\"partition\":0,\"timestamp\":1,\"key\":null,\"headers\":[]}",
        "{\"partition\":4294967296,\"timestamp\":1,\"key\":null,\"value\":\"x\",\"headers\":[]}",
        "{\"partition\":0,\"timestamp\":1,\"key\":null,\"value_base64\":\"=*==\",\"headers\":[]}",
        "{\"key_base64\":\"=*==\",\"value\":\"x\"}",
        "{\"partition\":\"0\",\"value\":\"x\"}",
        "{\"value\":{\"x\":1}}",
        "{\"value\":\"x\",\"headers\":{}}",
        "{\"partition\":0,\"timestamp\":1,\"key\":null,\"value\":\"x\",\"headers\":[{\"value\":\"y\"}]}"};
    for (size_t i = 0; i < sizeof(lines) / sizeof(lines[0]); i++) {
        struct record_json r;
        assert_false(record_json_read(&r, lines[i], strlen(lines[i])));
        record_json_close(&r);
    }
}
