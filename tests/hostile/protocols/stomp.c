/* The attacks over STOMP. Any error closes a connection, so the requests are valid where they can be. */
#include "node/frontend/stomp/stomp_frontend.h"
#include "tests/hostile/script.h"
#include "tests/unit/support/protocols/stomp_client.h"
#include <inttypes.h>

#define JOBS    "destination:/queue/" HOSTILE_QUEUE "\n"
#define BROWSER "destination:/queue/" SCRIPT_QUEUE "\nbrowser:true\n"

enum { TYPES = 64 };

static uint64_t counts[TYPES];

static const char *type_name(unsigned type)
{
    return stomp_command_name(type);
}

__typeof__(stomp_frame_parse) __real_stomp_frame_parse, __wrap_stomp_frame_parse;
const char *__wrap_stomp_frame_parse(struct stomp_frame *f, const unsigned char *data, size_t size,
                                     enum stomp_version version)
{
    const char *fault = __real_stomp_frame_parse(f, data, size, version);
    for (unsigned type = 0; fault == NULL && type_name(type) != NULL; type++)
        counts[type] += strcmp(f->command, type_name(type)) == 0;
    return fault;
}

static void log_in(struct attacker *c)
{
    struct stomp_client *client = c->client = calloc(1, sizeof *client);
    char headers[256];
    snprintf(headers, sizeof headers, "login:" HOSTILE_USER "\npasscode:%s\n", test_password(HOSTILE_USER));
    stomp_client_open(client, &c->attack->node->cluster, 0, headers);
    assert_string_equal(stomp_client_receive(client), "CONNECTED");
    c->wire = &client->wire;
}

static void put_frame(struct attacker *c, struct bytes *out, const char *command, const char *id_header,
                      const char *headers)
{
    script_print(out, "%s\n%s:%s\n%sreceipt:%s\n\n%c", command, id_header, script_name(c, 255), headers,
                 script_text(c->index % 8 == 7 ? 60000 : 1), 0);
}

static void put_distinct(struct attacker *c, struct bytes *out)
{
    put_frame(c, out, type_name(c->attack->type), "id", script_of(c)->argument);
}

static void put_few(struct attacker *c, struct bytes *out)
{
    if (c->sent < 4)
        put_distinct(c, out);
}

static void put_selector(struct attacker *c, struct bytes *out)
{
    char headers[1200];
    snprintf(headers, sizeof headers, JOBS "selector:%s\n", script_selector(c));
    put_frame(c, out, "SUBSCRIBE", "id", headers);
}

static void put_unsubscribe(struct attacker *c, struct bytes *out)
{
    if (c->attack->has_rights)
        put_frame(c, out, "SUBSCRIBE", "id", JOBS);
    put_distinct(c, out);
}

static void put_settlement(struct attacker *c, struct bytes *out)
{
    enum { LEAD = 8 }; /* The deliveries of these first subscriptions precede the first settlement. */
    if (c->attack->has_rights && c->sent < LEAD)
        put_frame(c, out, "SUBSCRIBE", "id",
                  "destination:/queue/" SCRIPT_QUEUE "\nack:client-individual\nprefetch-count:16\n");
    if (c->sent >= LEAD || !c->attack->has_rights)
        script_print(out, "%s\nid:%" PRIu64 "\nreceipt:r\n\n%c", type_name(c->attack->type),
                     c->sent - LEAD + 1, 0);
}

static void put_begin(struct attacker *c, struct bytes *out)
{
    if (c->sent < 64)
        put_frame(c, out, "BEGIN", "transaction", "");
}

static void put_transaction(struct attacker *c, struct bytes *out)
{
    put_frame(c, out, "BEGIN", "transaction", "");
    if (c->attack->has_rights)
        put_frame(c, out, "SEND", "transaction", JOBS);
    put_frame(c, out, type_name(c->attack->type), "transaction", "");
}

static void put_largest(struct attacker *c, struct bytes *out)
{
    if (c->sent == 0)
        script_print(out, "BEGIN\ntransaction:t\n\n%c", 0);
    script_print(out, "SEND\n%scontent-length:%d\n\n", script_of(c)->argument, MESSAGE_BODY_MAX);
    script_send_text(c, out, MESSAGE_BODY_MAX);
    bytes_put_u8(out, 0);
}

static const struct script scripts[] = {
    {"@(SEND|SUBSCRIBE|DISCONNECT)", "distinct", put_distinct, .argument = JOBS},
    {"SEND", "largest", put_largest, .argument = JOBS},
    {"SEND", "uncommitted", put_largest, .argument = JOBS "transaction:t\n"},
    {"SUBSCRIBE", "topic", put_distinct, .argument = "destination:/topic/t\n"},
    {"SUBSCRIBE", "selector", .put = put_selector},
    {"SUBSCRIBE", "browser", put_few, ONE_LARGE, BROWSER},
    {"SUBSCRIBE", "unacknowledged", put_few, MANY_SMALL, BROWSER "ack:client\n"},
    {"UNSUBSCRIBE", "distinct", put_unsubscribe, .argument = ""},
    {"?(N)ACK", "distinct", put_settlement, .queue = MANY_SMALL},
    {"BEGIN", "distinct", .put = put_begin},
    {"@(COMMIT|ABORT)", "distinct", .put = put_transaction},
    {0},
};

static const char *shape_name(unsigned type, unsigned shape)
{
    return script_shape_name(scripts, type_name(type), shape);
}

static void prepare(struct attack *a)
{
    script_prepare(scripts, a);
}

static uint64_t handled(const struct attack *a)
{
    return counts[a->type];
}

const struct hostile_protocol hostile_stomp = {.type_limit = TYPES,
                                               .type_name = type_name,
                                               .shape_name = shape_name,
                                               .largest_request_bytes = STOMP_FRAME_MAX,
                                               .prepare = prepare,
                                               .connect = log_in,
                                               .send = script_send,
                                               .handled = handled};
