/*      producer --> jms.in --> mover --> jms.out --> consumer
 *
 * The mover accepts each message and sends it on in one transaction, so the consumer gets it as new exactly
 * once. Clients leave at random, with and without `close`. */
#include "node/env/sabotage.h"
#include "proto/util/memory.h"
#include "tests/sim/protocols/amqp1_wire.h"
#include "tests/sim/protocols/client_socket.h"
#include "tests/sim/protocols/clients.h"

enum role { PRODUCER, MOVER, CONSUMER, ROLES };
enum { SENDER, RECEIVER, COORDINATOR }; /* Handles. */
enum { WINDOW = 4, MOVE_BATCH = 4, IDLE_TIMEOUT_MS = 800, HEARTBEAT_MS = 10000, SEEDS_ONE_IN = 3 };
enum { HEADER_SECTION = 0x70, DATA_SECTION = 0x75, FIRST_ACQUIRER = 3, DELIVERY_COUNT, HEADER_FIELDS };
enum { TRANSFER_MORE = 5 };
enum { FAILURES_MAX = 4 };

struct client {
    struct client_socket socket;
    struct bytes out;
    struct bytes message; /* A node that is short of memory sends even a small one in several frames. */
    struct connection_state {
        bool has_started, has_header, is_closing;
        unsigned attached;
        uint32_t next_id, received, outcomes;
        unsigned numbers[WINDOW]; /* The producer's messages, by delivery id. */
        uint64_t due_ms, sent_ms;
        uint64_t transaction;
        uint32_t control_id; /* The last message to the coordinator. */
        unsigned moved;
        bool is_draining;
    } s;
    enum role role;
    /* Set from a message with FAILURES_MAX until the next commit. While commits fail, the mover gets the same
     * messages hundreds of times, and its own rollbacks and departures would rightly dead-letter them. */
    bool is_careful;
};

struct amqp1_clients {
    struct client clients[ROLES];
};

static uint64_t draw(const struct client *c, uint64_t limit)
{
    return message_history_draw(c->socket.history, limit);
}

static void control(struct client *c, bool rolls_back)
{
    c->s.control_id = c->s.next_id++;
    amqp1_wire_control(&c->out, COORDINATOR, c->s.control_id, c->s.transaction, rolls_back);
    c->s.transaction = c->s.moved = 0;
}

static void start(struct client *c)
{
    c->s.has_started = true;
    amqp1_wire_start(&c->out, "simulated", IDLE_TIMEOUT_MS);
    if (c->role != CONSUMER)
        amqp1_wire_attach(&c->out, SENDER, false, c->role == PRODUCER ? "jms.in" : "jms.out");
    if (c->role != PRODUCER)
        amqp1_wire_attach(&c->out, RECEIVER, true, c->role == MOVER ? "jms.in" : "jms.out");
    if (c->role == MOVER)
        amqp1_wire_attach_coordinator(&c->out, COORDINATOR, "amqp:local-transactions");
    if (c->role == CONSUMER)
        amqp1_wire_flow(&c->out, RECEIVER, 0, WINDOW, false);
}

static void on_transfer(struct client *c, const struct amqp1_frame *frame)
{
    struct message_history *h = c->socket.history;
    uint32_t id = (uint32_t)amqp1_field_number(&frame->fields[1]);
    struct amqp1_field section = {0}, header[HEADER_FIELDS] = {0};
    struct reader r;
    reader_init(&r, c->message.data, c->message.size);
    while (section.descriptor != DATA_SECTION && amqp1_field_read(&r, &section))
        if (section.descriptor == HEADER_SECTION)
            amqp1_field_split(&section, header, HEADER_FIELDS);
    struct amqp_text body = amqp1_field_text(&section);
    c->s.received++;
    if (c->role == MOVER && c->s.transaction == 0)
        message_history_fail(h, "an AMQP 1.0 link has delivered a message without credit");
    amqp1_wire_accept(&c->out, id, c->s.transaction);
    if (c->role == CONSUMER) {
        bool is_new = amqp1_field_number(&header[FIRST_ACQUIRER]);
        message_history_process(h, TO_JMS, message_history_receive(h, TO_JMS, body.data, body.size, is_new));
        message_history_count(h, is_new ? "amqp1_messages_moved" : "amqp1_redeliveries");
        amqp1_wire_flow(&c->out, RECEIVER, c->s.received, WINDOW, false);
        return;
    }
    c->is_careful |= amqp1_field_number(&header[DELIVERY_COUNT]) >= FAILURES_MAX;
    amqp1_wire_send(&c->out, SENDER, c->s.next_id++, c->s.transaction, body);
    if (++c->s.moved == MOVE_BATCH) {
        control(c, draw(c, 16) == 0 && !c->is_careful);
    } else if (!c->s.is_draining) {
        c->s.is_draining = true;
        amqp1_wire_flow(&c->out, RECEIVER, c->s.received, MOVE_BATCH - c->s.moved, true);
    }
}

static void on_disposition(struct client *c, const struct amqp1_field *fields)
{
    uint32_t first = (uint32_t)amqp1_field_number(&fields[1]);
    uint32_t last = fields[2].code != 0 ? (uint32_t)amqp1_field_number(&fields[2]) : first;
    struct amqp1_field id;
    for (uint32_t i = first; c->role == PRODUCER && i <= last; i++) {
        c->s.outcomes++;
        if (fields[4].descriptor == AMQP1_ACCEPTED)
            message_history_confirm(c->socket.history, c->s.numbers[i % WINDOW]);
    }
    if (c->role != MOVER || c->s.control_id < first || c->s.control_id > last)
        return;
    if (fields[4].descriptor != AMQP1_DECLARED) {
        c->is_careful &= fields[4].descriptor != AMQP1_ACCEPTED;
        control(c, false);
        return;
    }
    amqp1_field_split(&fields[4], &id, 1);
    c->s.transaction = load_be64(id.bytes.data);
    c->s.is_draining = false;
    amqp1_wire_flow(&c->out, RECEIVER, c->s.received, MOVE_BATCH, false);
}

/* Returns false if the client gives up the connection. */
static bool on_frame(struct client *c, const struct amqp1_frame *frame)
{
    const struct amqp1_field *fields = frame->fields;
    if (frame->kind == AMQP1_CLOSE || frame->kind == AMQP1_DETACH)
        return false;
    if (c->s.is_closing)
        return true;
    if (frame->kind == AMQP1_ATTACH && ++c->s.attached == 3)
        control(c, false);
    if (frame->kind == AMQP1_DISPOSITION)
        on_disposition(c, fields);
    if (frame->kind == AMQP1_FLOW && amqp1_field_number(&fields[8]) && c->s.transaction != 0) {
        c->s.received = (uint32_t)amqp1_field_number(&fields[5]);
        control(c, draw(c, 16) == 0 && !c->is_careful);
    }
    if (frame->kind != AMQP1_TRANSFER)
        return true;
    bytes_append(&c->message, frame->payload.data, frame->payload.size);
    if (amqp1_field_number(&fields[TRANSFER_MORE]))
        return true;
    on_transfer(c, frame);
    bytes_clear(&c->message);
    if (c->socket.history->has_ended || draw(c, 32) != 0 || c->is_careful)
        return true;
    amqp1_wire_frame(&c->out, AMQP1_CLOSE, NULL, "[]");
    c->s.is_closing = true;
    return draw(c, 2) == 0;
}

static bool read_frames(struct client *c)
{
    struct bytes *in = &c->socket.input;
    while (in->size >= AMQP1_HEADER_SIZE) {
        size_t size = c->s.has_header ? load_be32(in->data) : AMQP1_HEADER_SIZE;
        struct amqp1_frame frame = {0};
        if (in->size < size)
            break;
        if (c->s.has_header && !amqp1_frame_decode(in->data, size, &frame))
            message_history_fail(c->socket.history, "an AMQP 1.0 client has received a malformed frame");
        c->s.has_header = true;
        if (!on_frame(c, &frame))
            return false;
        client_socket_consume(&c->socket, size);
    }
    return true;
}

/* Outcomes arrive in order, so the window's places are reused in order too. */
static void produce(struct client *c, uint64_t now_ms)
{
    char body[SENT_BODY_MAX];
    if (c->s.attached == 0 || now_ms < c->s.due_ms || c->s.next_id - c->s.outcomes == WINDOW ||
        !message_history_may_send(c->socket.history, TO(TO_JMS)))
        return;
    c->s.due_ms = now_ms + draw(c, 60);
    c->s.numbers[c->s.next_id % WINDOW] = message_history_send(c->socket.history, TO(TO_JMS), 0, body);
    amqp1_wire_send(&c->out, SENDER, c->s.next_id++, 0, amqp_text_of(body));
}

static void step(struct client *c)
{
    uint64_t now_ms = message_history_now_ms(c->socket.history);
    client_socket_connect_if_due(&c->socket);
    if (c->socket.is_open && !c->s.has_started)
        start(c);
    if (!read_frames(c) || client_socket_is_lost(&c->socket)) {
        client_socket_close(&c->socket);
        c->s = (struct connection_state){0};
        bytes_clear(&c->out);
        bytes_clear(&c->message);
    }
    if (!c->socket.is_open)
        return;
    if (c->role == PRODUCER)
        produce(c, now_ms);
    if (c->out.size == 0 && now_ms - c->s.sent_ms > HEARTBEAT_MS)
        bytes_append(&c->out, "\0\0\0\10\2\0\0\0", AMQP1_HEADER_SIZE);
    if (c->out.size == 0)
        return;
    c->s.sent_ms = now_ms;
    client_socket_send(&c->socket, c->out.data, c->out.size);
    bytes_clear(&c->out);
}

struct amqp1_clients *amqp1_clients_create(struct message_history *h, struct env *env)
{
    if (message_history_draw(h, SEEDS_ONE_IN) != 0 && !env_sabotaged(env, SABOTAGE_AMQP1_ACCEPTED_EARLY))
        return NULL;
    struct amqp1_clients *all = memory_zalloc(sizeof(*all));
    for (enum role role = 0; role < ROLES; role++)
        all->clients[role] = (struct client){{h, env, .port = CLUSTER_AMQP_PORT}, .role = role};
    return all;
}

void amqp1_clients_step(struct amqp1_clients *all)
{
    for (enum role role = 0; all != NULL && role < ROLES; role++)
        step(&all->clients[role]);
}
