/* Tests the conversion of the messages that `flotilla migrate` reads from RabbitMQ. */
#include "client/cli/migrate/rabbitmq/convert.h"
#include "proto/reserved_headers.h"

#include "tests/runner/c_test.h"

static bool is_imported(const char *name)
{
    struct rabbit_delivery d = {0};
    struct bytes table = {0};
    struct converter c;
    amqp_put_string_field(&table, name, "forged");
    /* The class, the weight, the body's size, and the flag for a table of headers. */
    bytes_append(&d.header, (const unsigned char[14]){[1] = 60, [12] = 0x20}, 14);
    bytes_put_u32(&d.header, (uint32_t)table.size);
    bytes_append(&d.header, table.data, table.size);
    converter_init(&c);
    assert_int_equal(converter_run(&c, &d, FROM_CLASSIC, 0), CONVERTED);
    bool is_found = false;
    for (size_t i = 0; i < c.message.header_count; i++)
        is_found |= amqp_text_is(
            (struct amqp_text){c.message.headers[i].value, c.message.headers[i].value_size}, "forged");
    converter_close(&c);
    bytes_close(&table);
    bytes_close(&d.header);
    return is_found;
}

TEST(test_publishers_header_does_not_gain_the_rights_of_the_import)
{
    assert_true(is_imported(HEADER_DEDUP_ID));
    for (const struct reserved_header *row = reserved_headers; row < reserved_headers + reserved_header_count;
         row++)
        if (row->setter != SET_BY_ANYONE && strstr(row->name, HEADER_RESERVED_PREFIX) != NULL)
            assert_false(is_imported(row->name));
}
