/* A STOMP application on one connection, which has a client id. It sends with receipts to a queue and to a
 * topic, and receives from the queue and from a durable subscription with a selector. */
#include "node/frontend/stomp/frame.h"
#include "proto/util/memory.h"
#include "tests/sim/protocols/client_socket.h"
#include "tests/sim/protocols/clients.h"
#include <stdio.h>
#include <stdlib.h>

struct stomp_client {
    struct client_socket socket;
    struct stomp_frame frame;
    bool has_greeted;
    bool is_subscribed; /* On this connection. The durable subscription then exists. */
    uint64_t send_ms;
};

static void send_text(struct stomp_client *c, const char *text)
{
    client_socket_send(&c->socket, text, strlen(text) + 1);
}

static void disconnect(struct stomp_client *c)
{
    client_socket_close(&c->socket);
    c->has_greeted = c->is_subscribed = false;
}

static void greet(struct stomp_client *c)
{
    c->has_greeted = true;
    send_text(c, "CONNECT\naccept-version:1.2\nheart-beat:1000,1000\nclient-id:shop\n\n");
    send_text(c, "SUBSCRIBE\nid:queue\ndestination:/queue/stomp\nack:client\n\n");
    send_text(c,
              "SUBSCRIBE\nid:topic\ndestination:/topic/stomp.>\nack:client-individual\nselector:level > 0\n"
              "activemq.subscriptionName:important\nreceipt:subscribed\n\n");
}

static void publish(struct stomp_client *c)
{
    struct message_history *h = c->socket.history;
    char body[SENT_BODY_MAX], frame[SENT_BODY_MAX + 160];
    unsigned level = (unsigned)message_history_draw(h, 5);
    bool is_for_topic = level < 3;
    unsigned number = message_history_send(
        h, is_for_topic ? (level > 0 ? TO(TO_STOMP_SUBSCRIPTION) : 0) : TO(TO_STOMP_QUEUE), 0, body);
    const bool is_repeated = !is_for_topic && number % 2 == 0; /* Only the last copy asks for a receipt. */
    for (int left = is_repeated; left >= 0; left--) {
        snprintf(frame, sizeof frame, "SEND\ndestination:%s\nlevel:%u\n%s:%u\n%s:%u\n\n%s",
                 is_for_topic ? "/topic/stomp.new" : "/queue/stomp", level,
                 is_repeated ? "_AMQ_DUPL_ID" : "id", number, left > 0 ? "copy" : "receipt", number, body);
        if (c->socket.is_open)
            send_text(c, frame);
    }
}

static void on_frame(struct stomp_client *c, const struct stomp_frame *f)
{
    struct message_history *h = c->socket.history;
    const char *receipt = strcmp(f->command, "RECEIPT") == 0 ? stomp_header(f, "receipt-id") : NULL;
    char ack[64];
    if (receipt != NULL && strcmp(receipt, "subscribed") == 0) {
        c->is_subscribed = true;
        message_history_count(h, "protocol_stomp_subscriptions");
    } else if (receipt != NULL) {
        message_history_confirm(h, (unsigned)atoi(receipt));
    } else if (strcmp(f->command, "MESSAGE") == 0) {
        enum destination d =
            stomp_header(f, "subscription")[0] == 'q' ? TO_STOMP_QUEUE : TO_STOMP_SUBSCRIPTION;
        message_history_process(h, d,
                                message_history_receive(h, d, (const char *)f->body, f->body_size,
                                                        stomp_header(f, "redelivered") == NULL));
        message_history_count(h, "protocol_stomp_deliveries");
        snprintf(ack, sizeof ack, "ACK\nid:%s\n\n", stomp_header(f, "ack"));
        if (c->socket.is_open)
            send_text(c, ack);
    }
}

static void read_frames(struct stomp_client *c)
{
    const struct bytes *input = &c->socket.input;
    for (ssize_t size; input->size > 0 && (size = stomp_frame_size(input->data, input->size, 0)) != 0;) {
        if (size > (ssize_t)input->size)
            return;
        if (size < 0 || stomp_frame_parse(&c->frame, input->data, (size_t)size, STOMP_1_2) != NULL) {
            message_history_fail(c->socket.history, "a STOMP client has received a malformed frame");
            return;
        }
        on_frame(c, &c->frame);
        client_socket_consume(&c->socket, (size_t)size);
    }
}

bool stomp_client_step(struct stomp_client *c, bool has_started)
{
    if (c == NULL)
        return true;
    struct message_history *h = c->socket.history;
    read_frames(c);
    if (client_socket_is_lost(&c->socket))
        disconnect(c);
    client_socket_connect_if_due(&c->socket);
    if (c->socket.is_open && !c->has_greeted)
        greet(c);
    if (!c->socket.is_open || !c->is_subscribed || message_history_now_ms(h) < c->send_ms)
        return c->is_subscribed;
    c->send_ms = message_history_now_ms(h) + message_history_draw(h, 80);
    if (has_started && message_history_may_send(h, TO(TO_STOMP_QUEUE) | TO(TO_STOMP_SUBSCRIPTION)))
        publish(c);
    else
        client_socket_send(&c->socket, "\n", 1);
    return true;
}

struct stomp_client *stomp_client_create(struct message_history *h, struct env *env)
{
    if (message_history_draw(h, 2) != 0)
        return NULL;
    struct stomp_client *c = memory_zalloc(sizeof *c);
    c->socket = (struct client_socket){h, env, .port = CLUSTER_STOMP_PORT};
    return c;
}
