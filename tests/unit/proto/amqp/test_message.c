/* Tests the conversion between AMQP messages and records. */
#include "proto/amqp/message.h"
#include "proto/amqp/x_death.h"

#include "tests/runner/c_test.h"

#define TEXT(literal)                                                                                        \
    {                                                                                                        \
        literal, sizeof(literal) - 1                                                                         \
    }
#define HEADER(name, literal)                                                                                \
    {                                                                                                        \
        name, sizeof(name) - 1, (const unsigned char *)literal, sizeof(literal) - 1                          \
    }

static struct amqp_import import;
static struct bytes frame, scratch, table;
static struct amqp_content exported;

static int set_up(void **)
{
    amqp_import_init(&import);
    return 0;
}

static int tear_down(void **)
{
    amqp_import_close(&import);
    bytes_close(&frame);
    bytes_close(&scratch);
    bytes_close(&table);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void export(const struct record *record)
{
    struct amqp_frame f;
    bytes_clear(&frame);
    amqp_export_header(&frame, record, &(struct amqp_export_options){.frame_max = AMQP_FRAME_MIN_SIZE},
                       &scratch);
    assert_in_range(frame.size, 0, AMQP_FRAME_MIN_SIZE);
    assert_true(amqp_frame_decode(frame.data, frame.size, &f));
    assert_true(amqp_content_decode(f.payload, &exported));
}

static void assert_round_trip(const struct amqp_content *content)
{
    assert_int_equal(amqp_import_message(&import, content, (struct amqp_text){0}, NULL), 0);
    export(&import.record);
    for (enum amqp_property p = 0; p < AMQP_PROPERTIES; p++) {
        assert_int_equal(exported.properties[p].data != NULL, content->properties[p].data != NULL);
        assert_true(amqp_text_equals(exported.properties[p], content->properties[p]));
    }
}

static void assert_table_round_trip(void)
{
    assert_round_trip(&(struct amqp_content){.properties[AMQP_HEADERS] = {(char *)table.data, table.size}});
}

static void assert_stored(const char *name, const char *value)
{
    const struct record_header *h = message_header(&import.record, name);
    assert_non_null(h);
    assert_true(amqp_text_is((struct amqp_text){(const char *)h->value, h->value_size}, value));
}

static void assert_exported_table(struct amqp_text expected)
{
    assert_int_equal(exported.properties[AMQP_HEADERS].size, expected.size);
    assert_memory_equal(exported.properties[AMQP_HEADERS].data, expected.data, expected.size);
}

TEST(test_properties_become_plain_headers_and_return)
{
    assert_round_trip(&(struct amqp_content){
        .properties = {TEXT("text/plain"), TEXT(""), TEXT("\1aS\0\0\0\1x"), TEXT("\2"), TEXT("\0"), TEXT("c"),
                       TEXT("r"), TEXT("007"), TEXT("m"), TEXT("\0\0\0\0\0\0\1\0"), TEXT("t"), TEXT("u"),
                       TEXT("a"), TEXT("cl")}});
    assert_stored(HEADER_CONTENT_TYPE, "text/plain");
    assert_stored("delivery-mode", "2");
    assert_stored("timestamp", "256");
    assert_stored(HEADER_PRIORITY, "0");
    assert_stored(HEADER_TTL, "007");
    assert_stored(HEADER_USER, "u");
    assert_null(message_header(&import.record, HEADER_TYPES));
    assert_non_null(import.record.value);
}

TEST(test_table_returns_byte_for_byte)
{
    static const struct amqp_text tables[] = {
        {0},
        TEXT(""),
        TEXT("\1zt\1"
             "\1ab\xFF"
             "\1aB\xFF"
             "\0s\x80\0"
             "\1uu\1\2"
             "\1II\xFF\0\0\0"
             "\1ii\xFF\0\0\0"
             "\1ll12345678"
             "\1LL12345678"),
        TEXT("\1ff1234"
             "\1dd12345678"
             "\1DD12345"
             "\1xx\0\0\0\0"
             "\1TT12345678"
             "\1VV"
             "\1AA\0\0\0\1V"
             "\1FF\0\0\0\0"),
        TEXT("\4typeS\0\0\0\1h"
             "\x0Amessage-idS\0\0\0\1h"),
        TEXT("\1aV"
             "\2CCA\0\0\0\x0CS\0\0\0\1pS\0\0\0\1q"
             "\1bV"),
        TEXT("\2CCA\0\0\0\7VS\0\0\0\1q"),
        TEXT("\2CCA\0\0\0\0"),
        TEXT("\7x-deathA\0\0\0\1V"),
        TEXT("\x0C"
             "flotilla-keyS\0\0\0\1k"),
    };
    for (size_t i = 0; i < sizeof(tables) / sizeof(tables[0]); i++) {
        assert_round_trip(&(struct amqp_content){.properties[AMQP_HEADERS] = tables[i]});
        assert_round_trip(&(struct amqp_content){
            .properties = {[AMQP_HEADERS] = tables[i], [AMQP_MESSAGE_TYPE] = TEXT("p")}});
    }
    assert_int_equal(import.record.key_size, 1);
}

TEST(test_header_frame_of_largest_size_returns_complete)
{
    static const char filler[AMQP_FRAME_MIN_SIZE];
    amqp_put_field(&table, amqp_text_of("a"),
                   (struct amqp_value){AMQP_STRING, {filler, AMQP_FRAME_MIN_SIZE - 33}});
    assert_table_round_trip();
    assert_int_equal(frame.size, AMQP_FRAME_MIN_SIZE);
}

TEST(test_x_death_becomes_history_and_returns)
{
    const struct death death = {"work", DEATH_EXPIRED, 3, 5000, "x", {"k"}, 1, 30};
    size_t array = amqp_nested_begin(&table, AMQP_X_DEATH, AMQP_ARRAY);
    amqp_put_death(&table, &death);
    amqp_nested_end(&table, array);
    amqp_put_string_field(&table, "x-first-death-queue", "work");
    assert_table_round_trip();
    assert_stored(HEADER_DEATH,
                  "queue=work&reason=expired&count=3&time=5000&exchange=x&routing-key=k&original-ttl=30");
}

TEST(test_mapped_headers_of_client_are_skipped)
{
    amqp_put_string_field(&table, HEADER_USER, "admin");
    amqp_put_string_field(&table, HEADER_TYPES, "l");
    amqp_put_number_field(&table, HEADER_DUE, AMQP_INT64, 5);
    assert_int_equal(amqp_import_message(
                         &import,
                         &(struct amqp_content){.properties[AMQP_HEADERS] = {(char *)table.data, table.size}},
                         (struct amqp_text){0}, NULL),
                     0);
    assert_null(message_header(&import.record, HEADER_USER));
    assert_stored(HEADER_TYPES, "+");
    assert_stored(HEADER_DUE, "5");
}

TEST(test_wrong_types_of_foreign_record_fall_back_to_strings)
{
    static const struct record_header types[] = {HEADER(HEADER_TYPES, "l"), HEADER(HEADER_TYPES, "Fl"),
                                                 HEADER(HEADER_TYPES, "?p"), HEADER(HEADER_TYPES, "lll")};
    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++) {
        const struct record_header headers[] = {HEADER("a", "7"),
                                                {"n", 1, NULL, 0},
                                                types[i],
                                                HEADER(HEADER_PRIORITY, "999"),
                                                HEADER(HEADER_TTL, "x")};
        export(&(struct record){.headers = headers, .header_count = 5});
        assert_exported_table((struct amqp_text)TEXT("\1aS\0\0\0\0017"
                                                     "\1nV"));
        assert_null(exported.properties[AMQP_PRIORITY].data);
        assert_null(exported.properties[AMQP_EXPIRATION].data);
    }
}

TEST(test_oversized_headers_of_foreign_record_are_counted_and_left_out)
{
    static const char large[AMQP_FRAME_MIN_SIZE];
    const unsigned char *bytes = (const unsigned char *)large;
    const struct record_header headers[] = {
        {large, 256, bytes, 1}, {"reply-to", 8, bytes, sizeof(large)}, HEADER("a", "")};
    export(&(struct record){.key = bytes, .key_size = sizeof(large), .headers = headers, .header_count = 3});
    amqp_put_string_field(&table, "a", "");
    amqp_put_number_field(&table, AMQP_HEADER_OMITTED, AMQP_INT64, 3);
    assert_exported_table((struct amqp_text){(char *)table.data, table.size});
}
