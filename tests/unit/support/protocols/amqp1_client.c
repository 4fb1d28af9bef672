#include "tests/unit/support/protocols/amqp1_client.h"

#include "tests/runner/c_test.h"

enum { READ_BYTES = 64 * 1024 };

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct amqp1_client *c = data;
    bytes_reserve(&c->input, READ_BYTES);
    *into = c->input.data + c->input.size;
    *size = READ_BYTES;
}

static void on_read(void *data, ssize_t n)
{
    struct amqp1_client *c = data;
    if (n < 0)
        wire_ended(&c->wire, (int)n);
    else
        c->input.size += (size_t)n;
}

void amqp1_client_connect(struct amqp1_client *c, struct env *env, uint16_t port, struct tls_context *tls)
{
    static const struct env_stream_callbacks callbacks = {on_alloc, on_read};
    *c = (struct amqp1_client){0};
    wire_open_tls(&c->wire, env, port, tls, &callbacks, c);
}

void amqp1_client_close(struct amqp1_client *c)
{
    if (c->wire.env != NULL)
        wire_close(&c->wire);
    bytes_close(&c->input);
    bytes_close(&c->out);
    *c = (struct amqp1_client){0};
}

void amqp1_client_flush(struct amqp1_client *c)
{
    if (c->out.size > 0)
        wire_send(&c->wire, slice_copy(c->out.data, c->out.size));
    bytes_clear(&c->out);
}

/* Returns 0 unless a complete frame or header has arrived. */
static size_t next_size(const struct amqp1_client *c)
{
    if (c->input.size < AMQP1_HEADER_SIZE)
        return 0;
    size_t size = c->input.data[0] == 'A' ? AMQP1_HEADER_SIZE : load_be32(c->input.data);
    return size <= c->input.size ? size : 0;
}

static bool may_receive(void *data)
{
    const struct amqp1_client *c = data;
    return next_size(c) > 0 || c->wire.ended;
}

/* Fails the test if the values at the current level contain an error without a description. */
static void check_error_descriptions(pn_data_t *data)
{
    enum { ERROR_DESCRIPTOR = 0x1d };
    while (pn_data_next(data)) {
        pn_type_t type = pn_data_type(data);
        if (type == PN_DESCRIBED || type == PN_LIST) {
            pn_data_enter(data);
            bool is_error =
                type == PN_DESCRIBED && pn_data_next(data) && pn_data_get_ulong(data) == ERROR_DESCRIPTOR;
            if (is_error) { /* The description follows the condition. */
                assert_true(pn_data_next(data) && pn_data_enter(data) && pn_data_next(data));
                if (!pn_data_next(data) || pn_data_get_string(data).size == 0)
                    fail_msg("an error has no description");
                pn_data_exit(data);
            }
            check_error_descriptions(data);
            pn_data_exit(data);
        }
    }
}

static void receive(struct amqp1_client *c)
{
    wire_wait(&c->wire, may_receive, c);
    size_t size = next_size(c), text_size = sizeof(c->text);
    assert_int_not_equal(size, 0);
    const char *at = (const char *)c->input.data + AMQP1_HEADER_SIZE,
               *end = (const char *)c->input.data + size;
    c->kind = at < end ? (enum amqp1_kind)at[2] : AMQP1_EMPTY;
    pn_data_t *data = pn_data(16);
    ssize_t used = pn_data_decode(data, at, (size_t)(end - at));
    assert_true(used > 0 || at == end);
    c->payload_size = used > 0 ? (size_t)(end - at - used) : 0;
    while (used > 0 && c->payload_size < sizeof(c->text) / 4 && (at += used) < end)
        used = pn_data_decode(data, at, (size_t)(end - at));
    assert_int_equal(pn_data_format(data, c->text, &text_size), 0);
    pn_data_rewind(data);
    check_error_descriptions(data);
    pn_data_free(data);
    c->input.size -= size;
    memmove(c->input.data, end, c->input.size);
}

static void check_skipped(const struct amqp1_client *c)
{
    if (c->kind > AMQP1_FLOW)
        fail_msg("unexpected frame: %s", c->text);
}

void amqp1_client_expect(struct amqp1_client *c, enum amqp1_kind kind, const char *part)
{
    amqp1_client_flush(c);
    for (receive(c); c->kind != kind; receive(c))
        check_skipped(c);
    if (strstr(c->text, part) == NULL)
        fail_msg("expected %s in %s", part, c->text);
}

void amqp1_client_expect_nothing(struct amqp1_client *c, uint64_t ms)
{
    amqp1_client_flush(c);
    run_loop_for(c->wire.env, ms);
    while (next_size(c) > 0) {
        receive(c);
        check_skipped(c);
    }
}
