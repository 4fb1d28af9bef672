/* Tests the encoding and decoding of AMQP frames, tables, methods and content headers. */
#include "proto/amqp/content.h"
#include "proto/amqp/method.h"
#include "proto/error.h"

#include "tests/runner/c_test.h"

#define TEXT(literal) ((struct amqp_text){literal, sizeof(literal) - 1})

static struct amqp_text payload_of(const struct bytes *out)
{
    struct amqp_frame frame;
    assert_int_equal(amqp_frame_size(out->data, out->size), out->size);
    assert_true(amqp_frame_decode(out->data, out->size, &frame));
    return frame.payload;
}

TEST(test_method_has_the_layout_of_the_specification)
{
    const struct amqp_text expected = TEXT("\1\0\5\0\0\0\x10"
                                           "\0\x32\0\x0A"
                                           "\0\0"
                                           "\1q"
                                           "\x0A"
                                           "\0\0\0\3\1aV"
                                           "\xCE");
    struct bytes out = {0};
    amqp_method_encode(&out, 5,
                       &(struct amqp_method){.kind = AMQP_QUEUE_DECLARE,
                                             .queue = TEXT("q"),
                                             .durable = true,
                                             .auto_delete = true,
                                             .arguments = TEXT("\1aV")});
    assert_int_equal(out.size, expected.size);
    assert_memory_equal(out.data, expected.data, expected.size);
    bytes_close(&out);
}

TEST(test_every_method_decodes_only_at_its_exact_size)
{
    struct bytes out = {0};
    struct amqp_method m;
    for (enum amqp_method_kind kind = 1; kind < AMQP_METHOD_KINDS; kind++) {
        bytes_clear(&out);
        amqp_method_encode(
            &out, 1, &(struct amqp_method){.kind = kind, .queue = TEXT("q"), .arguments = TEXT("\1aV")});
        struct amqp_text payload = payload_of(&out);
        for (size_t size = 0; size <= payload.size + 1; size++)
            assert_int_equal(amqp_method_decode((struct amqp_text){payload.data, size}, &m),
                             size == payload.size ? 0 : ERR_PROTOCOL);
        assert_int_equal(m.kind, kind);
    }
    assert_int_equal(amqp_method_decode(TEXT("\0\x3C\0\1"), &m), ERR_UNSUPPORTED);
    bytes_close(&out);
}

TEST(test_table_with_bad_type_length_or_depth_is_invalid)
{
    assert_true(amqp_table_is_valid(TEXT("\1as\0\1"
                                         "\0A\0\0\0\2t\1")));
    assert_false(amqp_table_is_valid(TEXT("\1aU\0\1")));
    assert_false(amqp_table_is_valid(TEXT("\1aS\xFF\xFF\xFF\xFF")));
    assert_false(amqp_table_is_valid(TEXT("\1aA\0\0\0\1t\1")));
    assert_false(amqp_table_is_valid(TEXT("\1a")));
    for (unsigned depth = AMQP_NESTING_MAX; depth <= AMQP_NESTING_MAX + 1; depth++) {
        struct bytes out = {0};
        size_t starts[AMQP_NESTING_MAX + 1];
        for (unsigned i = 1; i < depth; i++)
            starts[i] = amqp_nested_begin(&out, "t", AMQP_TABLE);
        for (unsigned i = 1; i < depth; i++)
            amqp_nested_end(&out, starts[i]);
        assert_int_equal(amqp_table_is_valid((struct amqp_text){(char *)out.data, out.size}),
                         depth == AMQP_NESTING_MAX);
        bytes_close(&out);
    }
}

TEST(test_text_form_covers_exactly_the_range_of_each_type)
{
    static const struct {
        char type;
        const char *valid, *invalid;
    } cases[] = {{'b', "-128", "-129"},
                 {'b', "127", "128"},
                 {'B', "255", "256"},
                 {'B', "0", "-1"},
                 {'s', "-32768", "-"},
                 {'u', "65535", ""},
                 {'I', "-2147483648", "1x"},
                 {'i', "4294967295", "4294967296"},
                 {'l', "-9223372036854775808", "9223372036854775808"},
                 {'L', "-1", "+1"},
                 {'T', "18446744073709551615", "18446744073709551616"},
                 {'t', "false", "0"},
                 {'f', "abcd", "abc"},
                 {'F', "\1aV", "\1a"}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        unsigned char bytes[8];
        char text[AMQP_NUMBER_TEXT_SIZE];
        struct amqp_value value;
        assert_false(amqp_value_from_text(cases[i].type, amqp_text_of(cases[i].invalid), bytes, &value));
        assert_true(amqp_value_from_text(cases[i].type, amqp_text_of(cases[i].valid), bytes, &value));
        assert_true(amqp_text_is(amqp_value_to_text(value, text), cases[i].valid));
    }
}

TEST(test_content_header_keeps_empty_apart_from_absent)
{
    const struct amqp_text expected = TEXT("\0\x3C\0\0"
                                           "\0\0\0\0\0\0\0\3"
                                           "\xA8\0"
                                           "\0"
                                           "\0\0\0\0"
                                           "\7");
    struct amqp_content content;
    struct bytes out = {0};
    assert_true(amqp_content_decode(expected, &content));
    assert_int_equal(content.body_size, 3);
    assert_non_null(content.properties[AMQP_CONTENT_TYPE].data);
    assert_null(content.properties[AMQP_CONTENT_ENCODING].data);
    amqp_content_encode(&out, 1, &content);
    assert_true(amqp_text_equals(payload_of(&out), expected));
    assert_int_equal(amqp_content_frame_size(&content), out.size);
    for (size_t size = 0; size < expected.size; size++)
        assert_false(amqp_content_decode((struct amqp_text){expected.data, size}, &content));
    bytes_close(&out);
}
