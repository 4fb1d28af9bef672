/* The attacks over AMQP 1.0. */
#include "node/frontend/amqp1/connection.h"
#include "tests/hostile/script.h"
#include "tests/unit/support/protocols/amqp1_client.h"

#define PUT(kind, ...) amqp1_wire_frame(out, AMQP1_##kind, NULL, __VA_ARGS__)
#define D(kind)        ((uint64_t)AMQP1_##kind)

enum {
    TYPES = AMQP1_CLOSE - AMQP1_OPEN + 1,
    PART_BYTES = AMQP1_FRAME_MAX - 256,
    LONG_BYTES = AMQP1_PERFORMATIVE_MAX_BYTES - 1024
};

static uint64_t counts[TYPES];

void __real_amqp1_handle_frame(struct amqp1_connection *c, const struct amqp1_frame *frame);
void __wrap_amqp1_handle_frame(struct amqp1_connection *c, const struct amqp1_frame *frame);
void __wrap_amqp1_handle_frame(struct amqp1_connection *c, const struct amqp1_frame *frame)
{
    if (frame->kind <= AMQP1_CLOSE)
        counts[frame->kind - AMQP1_OPEN]++;
    __real_amqp1_handle_frame(c, frame);
}

static const char *type_name(unsigned type)
{
    return amqp1_performative_name(type);
}

static void log_in(struct attacker *c)
{
    struct amqp1_client *client = c->client = calloc(1, sizeof *client);
    struct bytes *out = &client->out;
    char response[256];
    size_t size = (size_t)snprintf(response, sizeof response, "%c" HOSTILE_USER "%c%s", 0, 0,
                                   test_password(HOSTILE_USER));
    amqp1_client_connect(client, c->attack->node->cluster.env,
                         node_amqp_port(c->attack->node->cluster.nodes[0]), NULL);
    c->wire = &client->wire;
    bytes_append(out, AMQP1_SASL_HEADER, AMQP1_HEADER_SIZE);
    PUT(SASL_INIT, "[sz]", "PLAIN", size, response);
    amqp1_client_expect(client, AMQP1_SASL_MECHANISMS, "");
    amqp1_client_expect(client, AMQP1_SASL_OUTCOME, "code=0");
    if (AMQP1_OPEN + c->attack->type == AMQP1_OPEN)
        return;
    amqp1_wire_start(out, "hostile", 0);
    amqp1_client_expect(client, AMQP1_BEGIN, "");
}

/* Returns a text that half of the connections make as long as a performative can be. */
static const char *padding(const struct attacker *c)
{
    return script_text(c->index % 2 == 0 ? LONG_BYTES : 1);
}

/* ---- endpoints ---- */

static void put_open(struct attacker *c, struct bytes *out)
{
    if (c->sent > 0)
        return;
    bytes_append(out, AMQP1_HEADER, AMQP1_HEADER_SIZE);
    PUT(OPEN, "[Snnnnnnnn{sS}]", "hostile", "a", script_text(LONG_BYTES));
}

static void put_close(struct attacker *c, struct bytes *out)
{
    PUT(CLOSE, "[DL[sS]]", D(ERROR), "a", padding(c));
}

static void put_begin(struct attacker *c, struct bytes *out)
{
    if (c->sent + 1 == AMQP1_SESSIONS_MAX)
        return;
    PUT(BEGIN, "[nIIInnn{sS}]", 0, 1, 1, "a", padding(c));
    store_be16(out->data + 6, (uint16_t)(c->sent + 1));
}

static void put_end(struct attacker *c, struct bytes *out)
{
    PUT(END, "[DL[sS]]", D(ERROR), "a", padding(c));
    PUT(BEGIN, "[nIII]", 0, 1, 1);
}

static void put_long_attach(struct attacker *c, struct bytes *out)
{
    PUT(ATTACH, "[SIonnDL[Snnnn{sS}]DL[S]nnI]", script_name(c, 200), (uint32_t)c->sent, c->index % 4 < 2,
        D(SOURCE), HOSTILE_QUEUE, "a", padding(c), D(TARGET), HOSTILE_QUEUE, 0);
}

static void put_selector(struct attacker *c, struct bytes *out)
{
    const char *selector = script_selector(c);
    PUT(ATTACH, "[SIonnDL[Snnnnns{sDsS}]]", script_name(c, 12), (uint32_t)c->sent, true, D(SOURCE),
        HOSTILE_QUEUE, "move", "f", "apache.org:selector-filter:string", selector);
}

static void put_detach(struct attacker *c, struct bytes *out)
{
    amqp1_wire_attach(out, (uint32_t)c->sent, true, HOSTILE_QUEUE);
    PUT(DETACH, "[IoDL[sS]]", (uint32_t)c->sent, c->index % 4 < 2, D(ERROR), "a", padding(c));
}

/* ---- deliveries ---- */

static void put_browser(struct attacker *c, struct bytes *out)
{
    if (c->sent < 4)
        PUT(ATTACH, "[SIonnDL[Snnnnns]]", script_name(c, 12), (uint32_t)c->sent, true, D(SOURCE),
            SCRIPT_QUEUE, "copy");
}

/* Gives credit, but the session's window admits only one frame. */
static void put_closed_window(struct attacker *c, struct bytes *out)
{
    put_browser(c, out);
    if (out->size > 0)
        PUT(FLOW, "[IIIIIII]", 0, 1, 0, 1, (uint32_t)c->sent, 0, INT32_MAX);
}

static void put_drain(struct attacker *c, struct bytes *out)
{
    if (c->sent == 0)
        amqp1_wire_attach(out, 0, true, HOSTILE_QUEUE);
    amqp1_wire_flow(out, 0, 0, c->sent % 2 == 0 ? INT32_MAX : 0, c->index % 2 == 0);
}

static void put_disposition(struct attacker *c, struct bytes *out)
{
    if (c->sent == 0) {
        amqp1_wire_attach(out, 0, true, SCRIPT_QUEUE);
        amqp1_wire_flow(out, 0, 0, 400, false);
    }
    PUT(DISPOSITION, "[oIIoDL[oo{sS}]]", true, 0, 399, false, D(MODIFIED), false, false, "a", padding(c));
}

/* ---- transfers ---- */

/* Sends a message on a new link. The link with the handle 0 is for the coordinator. */
static void put_message(struct attacker *c, struct bytes *out, bool is_complete, uint64_t transaction)
{
    uint32_t size = (uint32_t)MESSAGE_BODY_MAX >> 4 * (c->index % 3), handle = (uint32_t)c->sent + 1;
    uint64_t id_bytes = htobe64(transaction);
    struct bytes section = {0};
    bytes_append(&section, "\x00\x53\x75\xb0", 4);
    bytes_put_u32(&section, size);
    amqp1_wire_attach(out, handle, false, HOSTILE_QUEUE);
    for (uint32_t left = size, part; left > 0; left -= part) {
        size_t start = out->size;
        part = left < PART_BYTES ? left : PART_BYTES;
        amqp1_wire_frame(out, AMQP1_TRANSFER, left == size ? &section : NULL,
                         transaction != 0 ? "[IIzInonDL[z]]" : "[IIzIno]", handle,
                         handle - (transaction == 0), (size_t)1, "t", 0, part < left || !is_complete,
                         D(TRANSACTIONAL_STATE), sizeof id_bytes, &id_bytes);
        store_be32(out->data + start, (uint32_t)(out->size - start) + part);
        script_send_text(c, out, part);
    }
    bytes_close(&section);
}

static void put_complete(struct attacker *c, struct bytes *out)
{
    put_message(c, out, true, 0);
}

static void put_incomplete(struct attacker *c, struct bytes *out)
{
    put_message(c, out, false, 0);
}

static void put_declare(struct attacker *c, struct bytes *out)
{
    if (c->sent == 0)
        amqp1_wire_attach_coordinator(out, 0, "amqp:local-transactions");
    amqp1_wire_control(out, 0, (uint32_t)c->sent, 0, false);
}

static void put_uncommitted(struct attacker *c, struct bytes *out)
{
    if (c->sent == 0)
        put_declare(c, out);
    put_message(c, out, true, 1);
}

static const struct script scripts[] = {
    {"open", "long", .put = put_open},
    {"begin", "long", .put = put_begin},
    {"attach", "long", .put = put_long_attach},
    {"attach", "selector", .put = put_selector},
    {"attach", "browser", put_browser, .queue = ONE_LARGE},
    {"flow", "drain", .put = put_drain},
    {"flow", "closed-window", put_closed_window, .queue = ONE_LARGE},
    {"flow", "closed-window-small", put_closed_window, .queue = MANY_SMALL},
    {"transfer", "largest", .put = put_complete},
    {"transfer", "incomplete", .put = put_incomplete},
    {"transfer", "declare", .put = put_declare},
    {"transfer", "uncommitted", .put = put_uncommitted},
    {"disposition", "long", put_disposition, .queue = MANY_SMALL},
    {"detach", "long", .put = put_detach},
    {"end", "long", .put = put_end},
    {"close", "long", .put = put_close},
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

const struct hostile_protocol hostile_amqp1 = {.type_limit = TYPES,
                                               .type_name = type_name,
                                               .shape_name = shape_name,
                                               .largest_request_bytes = AMQP1_MESSAGE_MAX,
                                               .prepare = prepare,
                                               .connect = log_in,
                                               .send = script_send,
                                               .handled = handled};
