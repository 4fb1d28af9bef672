/* Fuzzes the AMQP frontend. A node on a simulated host receives methods of every kind, in any order, on
 * several channels and connections, mixed with arbitrary frames, while time passes and connections close.
 *
 * Everything that the node sends must decode. It must release all resources of disconnected clients, and an
 * uninvolved connection must keep working. */
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/frontend/amqp/amqp_frontend.h"
#include "tests/fuzz/support/logged_in.h"
#include "tests/unit/support/protocols/amqp_node.h"
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { STEPS_MAX = 48, CALLERS = 2, CHANNELS = 2, RELEASE_TIMEOUT_MS = 120000 };

#define CHOOSE(array, index) (array)[(index) % (sizeof(array) / sizeof((array)[0]))]

static const uint64_t NS_PER_MS = 1000000;

static struct amqp_node node;

static void connect_caller(struct amqp_client *c)
{
    amqp_client_open(
        c, node.cluster.env, amqp_node_port(&node),
        &(struct amqp_client_options){.mechanism = "EXTERNAL", .frame_max = AMQP_FRAME_MIN_SIZE});
    amqp_client_open_channel(c, CHANNELS);
}

/* Reopens each channel that was closed. Returns false if the connection is closing. */
static bool receive_all(struct amqp_client *c)
{
    while (!c->wire.ended && amqp_client_has_frame(c)) {
        enum amqp_method_kind kind = amqp_client_receive(c)->kind;
        c->channel = c->method_channel;
        if (kind == AMQP_CONNECTION_CLOSE || kind == AMQP_CONNECTION_CLOSE_OK)
            return false;
        if (kind == AMQP_CHANNEL_CLOSE)
            amqp_client_send(c, METHOD(CHANNEL_CLOSE_OK));
        if (kind == AMQP_CHANNEL_CLOSE || kind == AMQP_CHANNEL_CLOSE_OK)
            amqp_client_send(c, METHOD(CHANNEL_OPEN));
    }
    return !c->wire.ended;
}

/* Four input bytes supply the flags, the names, the numbers and the arguments. */
static void send_method(struct amqp_client *c, enum amqp_method_kind kind, struct reader *input)
{
    static const char *const queues[] = {"a", "b", "", "amq.rabbitmq.reply-to"};
    static const char *const exchanges[] = {"", "x", "y", "amq.topic"};
    static const char *const types[] = {"direct", "fanout", "topic", "headers", "x-delayed-message"};
    static const char *const arguments[] = {
        "",
        "x-max-length=1 x-overflow=reject-publish",
        "x-dead-letter-exchange= x-dead-letter-routing-key=b x-message-ttl=100",
        "x-consumer-timeout=50 x-delivery-limit=1",
        "x-expires=100 x-max-priority=3",
        "x-single-active-consumer=true x-priority=1",
        "x-delayed-type=fanout x-delay=50 alternate-exchange=y",
        "x-match=any x-order=key flotilla-key=k x-dead-letter-exchange=x"};
    static const char body[255 * 100];
    uint8_t flags = reader_u8(input), names = reader_u8(input), number = reader_u8(input);
    struct amqp_text queue = amqp_text_of(CHOOSE(queues, names & 15u)),
                     table = amqp_client_table(c, CHOOSE(arguments, reader_u8(input)));
    const struct amqp_method m = {.kind = kind,
                                  .queue = queue,
                                  .routing_key = queue,
                                  .consumer_tag = queue,
                                  .exchange = amqp_text_of(CHOOSE(exchanges, names >> 4u)),
                                  .destination = amqp_text_of(CHOOSE(exchanges, names & 15u)),
                                  .type = amqp_text_of(CHOOSE(types, number)),
                                  .arguments = table,
                                  .delivery_tag = number % 8u,
                                  .prefetch_count = number,
                                  .durable = flags & 1,
                                  .mandatory = flags & 1,
                                  .no_ack = flags & 1,
                                  .requeue = flags & 1,
                                  .global = flags & 1,
                                  .active = flags & 1,
                                  .exclusive = flags & 2,
                                  .multiple = flags & 2,
                                  .if_unused = flags & 2,
                                  .auto_delete = flags & 4,
                                  .if_empty = flags & 4,
                                  .passive = flags & 8,
                                  .no_wait = flags & 16,
                                  .internal = flags & 32};
    const struct amqp_content content = {
        .properties = {
            [AMQP_HEADERS] = table, [AMQP_REPLY_TO] = flags & 2 ? amqp_text_of(queues[3]) : queue}};
    if (kind == AMQP_BASIC_PUBLISH && !(flags & 128))
        amqp_client_send_message(c, &m, &content, (struct amqp_text){body, number * 100u});
    else
        amqp_client_send(c, &m);
}

static void step(struct amqp_client callers[CALLERS], struct reader *input)
{
    static const uint64_t pauses_ms[] = {20, 20, 20, 0, 0, 1, 200, 3000, 0, 0, 0, 0, 1, 3, 20, 0};
    uint8_t who = reader_u8(input), action = reader_u8(input);
    struct amqp_client *c = &callers[who % CALLERS];
    if (!receive_all(c) || who >= 240) {
        amqp_client_close(c);
        connect_caller(c);
    }
    c->channel = (uint16_t)(1 + who / CALLERS % CHANNELS);
    if (action < 240) {
        send_method(c, action % AMQP_METHOD_KINDS, input);
    } else {
        struct amqp_text payload = amqp_read_text(input, reader_u8(input) % 32u);
        amqp_client_send_frame(c, action % 4u, payload.data, payload.size);
    }
    sim_run_for(node.cluster.sim, CHOOSE(pauses_ms, reader_u8(input)) * NS_PER_MS);
}

/* The fixture's two connections remain, each with one channel. */
static bool has_released_callers(void *data)
{
    const struct server *server = data;
    const struct amqp_frontend *f = server_connection_state(server, &amqp_protocol);
    return server->connection_count == 2 && server->requests_bytes == 0 && server->unsent_bytes == 0 &&
           f->channels == 2 && f->consumers == 0 && f->unacked == 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct amqp_client callers[CALLERS];
    struct reader input;
    reader_init(&input, data, size);
    const struct amqp_client_options options = {.mechanism = "EXTERNAL"};
    logged_in_nodes_open(&node.cluster, 1, NULL);
    amqp_client_open(&node.client, node.cluster.env, amqp_node_port(&node), &options);
    amqp_client_open(&node.other, node.cluster.env, amqp_node_port(&node), &options);
    amqp_client_declare(&node.client, "q", "");
    amqp_client_publish(&node.client, "", "q", "kept");
    for (unsigned i = 0; i < CALLERS; i++)
        connect_caller(&callers[i]);
    for (unsigned i = 0; i < STEPS_MAX && reader_left(&input) > 0; i++)
        step(callers, &input);
    for (unsigned i = 0; i < CALLERS; i++)
        amqp_client_close(&callers[i]);
    ASSERT(sim_run_until(node.cluster.sim, RELEASE_TIMEOUT_MS * NS_PER_MS, has_released_callers,
                         &node.cluster.nodes[0]->server));
    amqp_client_get(&node.client, "q", "kept");
    amqp_node_close(&node);
    return 0;
}
