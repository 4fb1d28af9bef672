/* Like real clients, a producer repeats its unconfirmed batches after each reconnect. The stream must store
 * each message once. The other topic has no deduplication, and its producer reuses sequence ids. It must
 * store a message at the offset in its receipt, and at most as often as it was sent. The consumer has a
 * random subscription type, and drops messages that it has not processed. It and the reader must get no
 * message before an earlier one, unless it is shared with a partner. A batch must arrive in one frame, under
 * the id of its receipt, and lack only processed messages. Another consumer is abandoned, as by the client
 * for Go (node/frontend/pulsar/consumers/go_probe.h). */
#include "node/app/node_internal.h"
#include "node/env/thresholds.h"
#include "node/service/queue_router/router.h"
#include "proto/util/memory.h"
#include "tests/sim/protocols/client_socket.h"
#include "tests/sim/protocols/clients.h"
#include "tests/sim/protocols/pulsar_wire.h"
#include <inttypes.h>

#define OWN_TOPIC "pulsar-events"

enum {
    PENDING_MAX = 3,
    BATCH_MAX = 3,
    PING_MS = 1000,
    SEND_MS = 400,
    PROCESS_MS = 100,
    REQUEST_TIMEOUT_MS = 5000,
    PERMITS = 8,
    NAMESAKE_PAUSE_MS = 1000,
    SEEKS_MAX = 3,
    DELAY_MAX_MS = 3000,
    WATCH_REQUEST = 0, /* The other requests of the reader count from 1. */
    COLLIDING_ID = 1,  /* Of the colliding producer and its request. The other producers use 0. */
};
enum role { STREAM_PRODUCER, OWN_PRODUCER, NAMESAKE, CONSUMER, PARTNER, READER, GO_ABANDONED, ROLES };

struct pending {
    uint64_t sequence_id;
    unsigned count, numbers[BATCH_MAX];
    struct bytes frame;
    uint64_t shared_epoch; /* That of struct pulsar_clients when the batch was first sent. */
};

struct delivered {
    bool is_set;
    Pulsar__MessageId id; /* Without pointers. */
    unsigned count, numbers[BATCH_MAX];
    int64_t offsets[BATCH_MAX];
    uint64_t until_ms;
};

struct stored_message {
    unsigned number; /* One more than the message's number, or 0. */
    uint64_t entry;
    bool is_processed[2]; /* By the subscription, and by the reader. */
    bool was_acknowledged_early;
};

struct client {
    struct client_socket socket;
    struct pulsar_clients *all;
    enum role role;
    bool has_greeted, is_ready;
    uint64_t greeted_ms, ping_ms, send_ms;
    uint64_t epoch, ticket, next_sequence_id;
    struct pending pending[PENDING_MAX];
    unsigned pending_count;

    Pulsar__Subscribe__Type type;
    uint64_t ledger;
    int64_t processed_end;
    int64_t
        start; /* Of the reader's next subscribe. As in real clients, a seek by time does not change it. */
    uint64_t request_id;
    unsigned seeks;
    bool is_seeking;
    struct delivered waiting; /* The last entry, which is not processed yet. */

    bool is_retired; /* It does not connect again. */
};

struct pulsar_clients {
    struct message_history *history;
    struct client clients[ROLES];
    struct arena arena;
    bool changes_type; /* The consumer does so at each subscribe, and some messages are delayed. */
    /* The connections of OWN_PRODUCER during which the namesake has asked, and has been admitted; 0 for none.
     */
    uint64_t contested_epoch, shared_epoch;
    uint64_t skipped_checks; /* Of the namesake's node when it asked. */
    unsigned incarnation;    /* Likewise. */
    unsigned repetitions[MESSAGES_MAX], copies[MESSAGES_MAX];
    struct bytes log; /* For each rank of OWN_TOPIC, a struct stored_message. */
};

static void send_command(struct client *c, Pulsar__Command__Type type, const void *body)
{
    struct bytes frame = {0};
    pulsar_put_frame(&frame, type, body, NULL, NULL, 0);
    client_socket_send(&c->socket, frame.data, frame.size);
    bytes_close(&frame);
}

static void disconnect(struct client *c)
{
    client_socket_close(&c->socket);
    if (c->role == NAMESAKE)
        c->socket.connect_ms += message_history_draw(c->all->history, NAMESAKE_PAUSE_MS);
    c->is_retired |= c->role == GO_ABANDONED && c->is_ready;
    c->has_greeted = c->is_ready = c->is_seeking = c->waiting.is_set = false;
}

static int64_t rank_at(const struct client *c, int64_t offset)
{
    return rank_of(c->all->history->history, OWN_TOPIC, 0, offset);
}

static struct stored_message *stored_at(const struct client *c, int64_t offset)
{
    struct bytes *log = &c->all->log;
    size_t rank = (size_t)rank_at(c, offset);
    while (log->size <= rank * sizeof(struct stored_message))
        bytes_append(log, &(struct stored_message){0}, sizeof(struct stored_message));
    return (struct stored_message *)(void *)log->data + rank;
}

/* A queue without the capacity for a batch delivers it in parts. */
static bool may_divide(const struct client *c)
{
    const struct sim_cluster *cluster = c->all->history->cluster;
    return cluster->options.tiny_limits != NULL ||
           (cluster->small_thresholds >> THRESHOLD_OPEN_MESSAGES & 1) != 0;
}

static void note_offset(struct client *c, unsigned number, int64_t offset, uint64_t entry)
{
    struct pulsar_clients *all = c->all;
    /* An early acknowledgement can remove the rest of a batch whose start is on its way to another consumer.
     */
    bool may_lack_rest =
        (c->role == CONSUMER || c->role == PARTNER) && stored_at(c, offset + 1)->was_acknowledged_early;
    struct stored_message *stored = stored_at(c, offset);
    unsigned known = stored->number;
    if (may_lack_rest && known == number + 1)
        return;
    if (known != 0 && stored->entry != entry && !may_divide(c))
        message_history_fail(all->history, "Pulsar's message %u has the entries %" PRIu64 " and %" PRIu64,
                             number, stored->entry, entry);
    if (known != 0 && known != number + 1)
        message_history_fail(all->history, "Pulsar's messages %u and %u have the offset %" PRId64, known - 1,
                             number, offset);
    if (known == 0 && all->copies[number]++ > all->repetitions[number])
        message_history_fail(all->history, "Pulsar's message %u is stored more often than it was sent",
                             number);
    stored->number = number + 1;
    stored->entry = entry;
}

/* ---- producers ---- */

static void open_producer(struct client *c)
{
    Pulsar__Producer producer = PULSAR__PRODUCER__INIT;
    producer.topic = PULSAR_TEXT(c->role == STREAM_PRODUCER ? STREAM : OWN_TOPIC);
    producer.name = PULSAR_TEXT(PULSAR_PRODUCER_NAME);
    producer.has_epoch = true;
    producer.epoch = c->epoch++;
    producer.has_ticket = c->ticket != 0;
    producer.ticket = c->ticket;
    send_command(c, PULSAR__COMMAND__TYPE__PRODUCER, &producer);
}

/* This producer never sends, so any sequence id that it learns is another's. */
static void open_colliding_producer(struct client *c)
{
    Pulsar__Producer producer = PULSAR__PRODUCER__INIT;
    producer.topic = PULSAR_TEXT(STREAM);
    producer.name = PULSAR_TEXT(PULSAR_COLLIDING_NAME);
    producer.producer_id = producer.request_id = COLLIDING_ID;
    send_command(c, PULSAR__COMMAND__TYPE__PRODUCER, &producer);
}

/* Returns NULL unless the client's node is running. */
static const struct queue_router *router_of(const struct client *c)
{
    const struct sim_node *n = c->socket.node;
    return n->node != NULL && !n->stopping && !n->stopped ? n->node->service.queue_router : NULL;
}

/* The namesake asks for the name of OWN_PRODUCER, and never sends. It may be admitted only if that producer
 * has lost its connection, or if a node could not be asked. With several cores, its own node is unknown. */
static void open_namesake(struct client *c)
{
    struct pulsar_clients *all = c->all;
    const struct client *owner = &all->clients[OWN_PRODUCER];
    const struct queue_router *r = router_of(c);
    all->contested_epoch = 0;
    if (owner->is_ready && r != NULL && !cluster_has_cores(all->history->cluster) &&
        cluster_has_peer(r->service->cluster, owner->socket.node->id)) {
        all->contested_epoch = owner->epoch;
        all->skipped_checks = r->counters.skipped_name_checks;
        all->incarnation = c->socket.node->incarnation;
    }
    open_producer(c);
}

static void on_namesake_opened(struct client *c)
{
    struct pulsar_clients *all = c->all;
    const struct queue_router *r = router_of(c);
    if (r != NULL && c->socket.node->incarnation == all->incarnation &&
        r->counters.skipped_name_checks == all->skipped_checks)
        all->shared_epoch = all->contested_epoch;
    disconnect(c);
}

static void on_producer_opened(struct client *c, const Pulsar__ProducerSuccess *success)
{
    if (success->request_id == COLLIDING_ID) {
        if (success->last_sequence_id >= 0)
            message_history_fail(c->all->history, "a Pulsar producer has got another name's sequence id");
        return;
    }
    c->is_ready = true;
    c->ticket = success->ticket;
    for (const struct pending *p = c->pending; p < c->pending + c->pending_count; p++) {
        client_socket_send(&c->socket, p->frame.data, p->frame.size);
        for (unsigned i = 0; i < p->count; i++)
            c->all->repetitions[p->numbers[i]]++;
    }
    if (c->role == STREAM_PRODUCER)
        open_colliding_producer(c);
}

static void produce(struct client *c)
{
    struct message_history *h = c->all->history;
    unsigned required = c->role == STREAM_PRODUCER ? TOPIC_DESTINATIONS : TO(TO_PULSAR);
    if (c->pending_count == PENDING_MAX || message_history_now_ms(h) < c->send_ms ||
        !message_history_may_send(h, required))
        return;
    struct pending *p = &c->pending[c->pending_count++];
    struct bytes payload = {0};
    *p = (struct pending){.sequence_id = c->next_sequence_id, .shared_epoch = c->all->shared_epoch};
    do {
        char body[SENT_BODY_MAX];
        p->numbers[p->count++] =
            message_history_send(h, required, c->role == STREAM_PRODUCER ? TO(TO_PUSH_CONSUMER) : 0, body);
        pulsar_put_batch_item(&payload, body);
    } while (p->count < BATCH_MAX && message_history_draw(h, 3) == 0 &&
             message_history_may_send(h, required));
    c->next_sequence_id += (c->role == STREAM_PRODUCER ? p->count : 0) + message_history_draw(h, 2);
    c->send_ms = message_history_now_ms(h) + message_history_draw(h, SEND_MS);
    int64_t due_ms = 0;
    if (c->role == OWN_PRODUCER && c->all->changes_type && p->count == 1 && message_history_draw(h, 2) == 0)
        due_ms = env_wall_ms(c->socket.env) + (int64_t)message_history_draw(h, DELAY_MAX_MS);
    pulsar_put_delayed_send(&p->frame, 0, p->sequence_id, p->count, &payload, due_ms);
    client_socket_send(&c->socket, p->frame.data, p->frame.size);
    bytes_close(&payload);
}

static void on_receipt(struct client *c, const Pulsar__SendReceipt *receipt)
{
    struct message_history *h = c->all->history;
    struct pending *p = &c->pending[0];
    if (c->pending_count == 0 || receipt->sequence_id != p->sequence_id) {
        message_history_fail(h, "Pulsar's receipt for %" PRIu64 " is out of order", receipt->sequence_id);
        return;
    }
    if (c->role == OWN_PRODUCER && p->shared_epoch == c->epoch)
        message_history_fail(h,
                             "a second Pulsar producer was admitted while the first of its name continued");
    if (h->history->pauses == NULL && message_history_draw(h, 16) == 0) { /* The receipt is lost. */
        message_history_count(h, "protocol_pulsar_repetitions");
        disconnect(c);
        return;
    }
    for (unsigned i = 0; i < p->count; i++) {
        message_history_confirm(h, p->numbers[i]);
        if (c->role == OWN_PRODUCER && (int64_t)receipt->id->entry >= 0)
            note_offset(c, p->numbers[i], pulsar_entry_of(receipt->id).first + i, receipt->id->entry);
    }
    bytes_close(&p->frame);
    memmove(p, p + 1, --c->pending_count * sizeof *p);
    if (h->history->pauses == NULL && message_history_draw(h, 16) == 0)
        disconnect(c);
}

/* ---- the consumer and the reader ---- */

static void subscribe(struct client *c)
{
    Pulsar__Subscribe request = PULSAR__SUBSCRIBE__INIT;
    request.topic = PULSAR_TEXT(OWN_TOPIC);
    request.subscription = PULSAR_TEXT("s");
    Pulsar__MessageId start = pulsar_id_before(c->ledger, c->start);
    request.request_id = ++c->request_id;
    if (c->role == CONSUMER && c->all->changes_type)
        c->type = c->all->history->has_ended
                      ? PULSAR__SUBSCRIBE__TYPE__EXCLUSIVE
                      : (Pulsar__Subscribe__Type)message_history_draw(c->all->history, 4);
    request.type = c->type;
    request.has_epoch = request.has_is_durable = true;
    request.epoch = c->epoch;
    request.is_durable = c->role != READER;
    request.start = request.is_durable ? NULL : &start;
    request.consumer_name = PULSAR_TEXT(c->role == GO_ABANDONED ? "go" : "");
    request.has_starts_at_earliest = request.starts_at_earliest = true;
    send_command(c, PULSAR__COMMAND__TYPE__SUBSCRIBE, &request);
}

static void grant(struct client *c, uint32_t permits)
{
    Pulsar__Flow flow = PULSAR__FLOW__INIT;
    flow.permits = permits;
    send_command(c, PULSAR__COMMAND__TYPE__FLOW, &flow);
}

static bool is_ordered(const struct client *c)
{
    return c->type == PULSAR__SUBSCRIBE__TYPE__EXCLUSIVE || c->type == PULSAR__SUBSCRIBE__TYPE__FAILOVER;
}

/* Processes and acknowledges the messages of `d`. An ack set leaves out the other ones of their entry. */
static void process(struct client *c, struct delivered d)
{
    const struct pulsar_entry entry = pulsar_entry_of(&d.id);
    Pulsar__Ack ack = PULSAR__ACK__INIT;
    int64_t ack_set = (1 << (entry.end - entry.first)) - 1;
    for (unsigned i = 0; i < d.count; i++) {
        int64_t bit = 1 << (d.offsets[i] - entry.first);
        ack_set &= is_ordered(c) ? ~(2 * bit - 1) : ~bit;
        stored_at(c, d.offsets[i])->is_processed[c->role == READER] = true;
        if (d.offsets[i] >= c->processed_end)
            c->start = c->processed_end = d.offsets[i] + 1;
        if (c->role != READER)
            message_history_process(c->all->history, TO_PULSAR, d.numbers[i]);
    }
    d.id.n_ack_set = ack_set != 0;
    d.id.ack_set = &ack_set;
    ack.n_ids = 1;
    ack.ids = (Pulsar__MessageId *[]){&d.id};
    ack.is_cumulative = is_ordered(c);
    send_command(c, PULSAR__COMMAND__TYPE__ACK, &ack);
}

static void process_waiting(struct client *c)
{
    if (c->waiting.is_set)
        process(c, c->waiting);
    c->waiting.is_set = false;
}

static void request_redelivery(struct client *c, Pulsar__MessageId *id)
{
    Pulsar__Redeliver request = PULSAR__REDELIVER__INIT;
    request.n_ids = !is_ordered(c);
    request.ids = &id;
    request.has_epoch = is_ordered(c);
    request.epoch = c->epoch += is_ordered(c);
    send_command(c, PULSAR__COMMAND__TYPE__REDELIVER, &request);
    message_history_count(c->all->history, "protocol_pulsar_redeliveries");
}

static void seek_to_earliest(struct client *c)
{
    Pulsar__Seek request = PULSAR__SEEK__INIT;
    request.request_id = ++c->request_id;
    request.has_publish_time_ms = true;
    send_command(c, PULSAR__COMMAND__TYPE__SEEK, &request);
    c->is_seeking = true;
    c->seeks++;
}

static void watch_topics(struct client *c)
{
    Pulsar__WatchTopics request = PULSAR__WATCH_TOPICS__INIT;
    request.request_id = WATCH_REQUEST;
    request.namespace_name = PULSAR_TEXT("public/default");
    request.pattern = PULSAR_TEXT(".+/" OWN_TOPIC);
    send_command(c, PULSAR__COMMAND__TYPE__WATCH_TOPICS, &request);
}

/* Acknowledges the next message by its producer's id. After a change of the type, a cumulative
 * acknowledgement could cover a delayed message. */
static void acknowledge_early(struct client *c)
{
    const struct stored_message next = *stored_at(c, c->processed_end);
    struct delivered d = {.id = PULSAR__MESSAGE_ID__INIT,
                          .count = 1,
                          .numbers = {next.number - 1},
                          .offsets = {c->processed_end}};
    d.id.ledger = c->ledger;
    d.id.entry = next.entry;
    if (c->ledger == 0 || next.number == 0 || (is_ordered(c) && c->all->changes_type))
        return;
    const struct pulsar_entry entry = pulsar_entry_of(&d.id);
    if (c->processed_end < entry.first || c->processed_end >= entry.end) /* The log has skipped offsets. */
        return;
    stored_at(c, c->processed_end)->was_acknowledged_early = true;
    process(c, d);
    message_history_count(c->all->history, "protocol_pulsar_early_acks");
}

static void on_success(struct client *c)
{
    struct message_history *h = c->all->history;
    if (c->is_seeking) {
        message_history_count(h, "protocol_pulsar_seeks");
        c->processed_end = 0;
        disconnect(c);
    } else if (c->start > c->processed_end && message_history_draw(h, 2) == 0) {
        disconnect(c); /* The seek must outlast this connection. */
    } else {
        c->is_ready = true;
        for (unsigned i = 0; c->role == CONSUMER && h->history->pauses == NULL && i < 2 * PERMITS; i++)
            acknowledge_early(c);
        grant(c, PERMITS);
        if (c->role == READER && h->history->pauses == NULL && h->cluster->options.tiny_limits == NULL)
            watch_topics(c);
    }
}

static struct delivered unpack(struct client *c, const struct pulsar_frame *frame)
{
    struct message_history *h = c->all->history;
    const Pulsar__Delivery *delivery = frame->command->delivery;
    const struct pulsar_entry entry = pulsar_entry_of(delivery->id);
    struct delivered d = {true, *delivery->id, .until_ms = message_history_now_ms(h) + PROCESS_MS};
    struct reader payload;
    reader_init(&payload, frame->payload, frame->payload_size);
    ASSERT(entry.end - entry.first <= BATCH_MAX);
    for (int64_t offset = entry.first; offset < entry.end; offset++) {
        size_t size = entry.is_batch ? reader_u32(&payload) : reader_left(&payload);
        if (entry.is_batch)
            size = (size_t)pulsar__batch_item__unpack(arena_allocator(&c->all->arena), size,
                                                      reader_bytes(&payload, size))
                       ->payload_size;
        const char *body = (const char *)reader_bytes(&payload, size);
        if (pulsar_has_message(delivery, offset - entry.first)) {
            d.numbers[d.count] = message_history_receive(h, TO_PULSAR, body, size, false);
            note_offset(c, d.numbers[d.count], offset, d.id.entry);
            d.offsets[d.count++] = offset;
        } else if (!stored_at(c, offset)->is_processed[c->role == READER] && !may_divide(c)) {
            message_history_fail(h, "a batch of Pulsar has arrived without offset %" PRId64, offset);
        }
    }
    return d;
}

static void on_delivery(struct client *c, const struct pulsar_frame *frame)
{
    struct message_history *h = c->all->history;
    const Pulsar__Delivery *delivery = frame->command->delivery;
    struct delivered d = unpack(c, frame);
    int64_t offset = d.offsets[0];
    c->ledger = delivery->id->ledger;
    message_history_count(h, "protocol_pulsar_deliveries");
    grant(c, d.count);
    if (delivery->epoch < c->epoch || c->is_seeking)
        return;
    process_waiting(c);
    if (is_ordered(c) && rank_at(c, offset) > rank_at(c, c->processed_end))
        message_history_fail(h, "Pulsar's %s has got offset %" PRId64 " before %" PRId64,
                             c->role == READER ? "reader" : "consumer", offset, c->processed_end);
    uint64_t fate = h->has_ended || h->history->pauses != NULL ? UINT64_MAX : message_history_draw(h, 24);
    if (fate == 0) {
        disconnect(c);
    } else if (fate < 4) {
        if (fate > 1 && --d.count > 0)
            process(c, d);
        request_redelivery(c, delivery->id);
    } else if (fate < 6 && c->role == READER && c->seeks < SEEKS_MAX) {
        seek_to_earliest(c);
    } else {
        c->waiting = d;
    }
}

/* ---- connections ---- */

static void on_frame(struct client *c, const struct pulsar_frame *frame)
{
    const Pulsar__Command *command = frame->command;
    Pulsar__Partitions partitions = PULSAR__PARTITIONS__INIT;
    switch (command->type) {
    case PULSAR__COMMAND__TYPE__CONNECTED:
        partitions.topic = PULSAR_TEXT(c->role == STREAM_PRODUCER ? STREAM : OWN_TOPIC);
        send_command(c, PULSAR__COMMAND__TYPE__PARTITIONS, &partitions);
        break;
    case PULSAR__COMMAND__TYPE__PARTITIONS_RESPONSE:
        if (command->partitions_response->has_failed)
            disconnect(c);
        else if (c->role >= CONSUMER)
            subscribe(c);
        else if (c->role == NAMESAKE)
            open_namesake(c);
        else
            open_producer(c);
        break;
    case PULSAR__COMMAND__TYPE__PRODUCER_SUCCESS:
        if (c->role == NAMESAKE)
            on_namesake_opened(c);
        else
            on_producer_opened(c, command->producer_success);
        break;
    case PULSAR__COMMAND__TYPE__PING:
        send_command(c, PULSAR__COMMAND__TYPE__PONG, &(Pulsar__Empty)PULSAR__EMPTY__INIT);
        break;
    case PULSAR__COMMAND__TYPE__SUCCESS:
        on_success(c);
        break;
    case PULSAR__COMMAND__TYPE__SEND_RECEIPT:
        on_receipt(c, command->send_receipt);
        break;
    case PULSAR__COMMAND__TYPE__SEND_ERROR:
        if (c->all->history->cluster->options.tiny_limits == NULL ||
            strstr(command->send_error->text, "the limit ") == NULL)
            message_history_fail(c->all->history, "a Pulsar message was rejected: %s",
                                 command->send_error->text);
        disconnect(c); /* The application sends its messages again. */
        break;
    case PULSAR__COMMAND__TYPE__DELIVERY:
        if (c->role != GO_ABANDONED)
            on_delivery(c, frame);
        break;
    case PULSAR__COMMAND__TYPE__WATCH_TOPICS_RESPONSE:
    case PULSAR__COMMAND__TYPE__TOPICS_CHANGE:
        if (command->topics_change != NULL || command->watch_topics_response->n_topics != 1)
            message_history_fail(c->all->history, "a Pulsar watcher has got a wrong list of topics");
        break;
    case PULSAR__COMMAND__TYPE__ERROR:
        if (c->role == READER && command->error->request_id == WATCH_REQUEST)
            break;
        if (c->role == STREAM_PRODUCER && command->error->request_id == COLLIDING_ID)
            break;
        if (command->error->code == PULSAR__CODE__PRODUCER_FENCED)
            message_history_fail(c->all->history, "the only Pulsar producer of its name was fenced");
        disconnect(c);
        break;
    case PULSAR__COMMAND__TYPE__CLOSE_PRODUCER:
    case PULSAR__COMMAND__TYPE__CLOSE_CONSUMER:
        if (!c->is_seeking)
            disconnect(c);
        break;
    default:
        break;
    }
}

static void step(struct client *c)
{
    uint64_t now_ms = message_history_now_ms(c->all->history);
    while (pulsar_frame_size(&c->socket.input) > 0) {
        struct pulsar_frame frame = pulsar_take_frame(&c->socket.input, &c->all->arena);
        on_frame(c, &frame);
    }
    if (client_socket_is_lost(&c->socket) ||
        (c->has_greeted && !c->is_ready && now_ms - c->greeted_ms > REQUEST_TIMEOUT_MS))
        disconnect(c);
    /* With a wrong clock, a delay may outlast the run. */
    if (c->role == CONSUMER && c->all->changes_type && c->all->history->has_ended && c->is_ready &&
        !is_ordered(c))
        disconnect(c);
    if (!c->is_retired)
        client_socket_connect_if_due(&c->socket);
    if (!c->socket.is_open)
        return;
    if (!c->has_greeted) {
        Pulsar__Connect connect = PULSAR__CONNECT__INIT;
        connect.client_version =
            PULSAR_TEXT(c->role == GO_ABANDONED ? "Pulsar-Go-v0.20.0" : "Pulsar-Java-v4.2.4");
        connect.has_protocol_version = true;
        connect.protocol_version = 21;
        send_command(c, PULSAR__COMMAND__TYPE__CONNECT, &connect);
        c->has_greeted = true;
        c->greeted_ms = c->ping_ms = now_ms;
    } else if (now_ms - c->ping_ms >= PING_MS) {
        send_command(c, PULSAR__COMMAND__TYPE__PING, &(Pulsar__Empty)PULSAR__EMPTY__INIT);
        c->ping_ms = now_ms;
    }
    if (c->is_ready && c->role < CONSUMER)
        produce(c);
    if (now_ms >= c->waiting.until_ms)
        process_waiting(c);
}

struct pulsar_clients *pulsar_clients_create(struct message_history *h, struct env *env)
{
    struct pulsar_clients *all = memory_zalloc(sizeof *all);
    all->history = h;
    arena_init(&all->arena, 1024 * 1024);
    for (enum role role = 0; role < ROLES; role++)
        all->clients[role] =
            (struct client){.socket = {h, env, CLUSTER_PULSAR_PORT}, .all = all, .role = role};
    all->clients[CONSUMER].type = (Pulsar__Subscribe__Type)message_history_draw(h, 4);
    all->clients[NAMESAKE].is_retired = h->history->pauses != NULL;
    all->clients[PARTNER].is_retired = is_ordered(&all->clients[CONSUMER]);
    all->clients[PARTNER].type = all->clients[GO_ABANDONED].type = all->clients[CONSUMER].type;
    all->clients[GO_ABANDONED].is_retired = h->history->pauses != NULL || message_history_draw(h, 4) != 0;
    all->changes_type = all->clients[PARTNER].is_retired && all->clients[GO_ABANDONED].is_retired &&
                        h->history->pauses == NULL;
    return all;
}

void pulsar_clients_step(struct pulsar_clients *c)
{
    for (enum role role = 0; role < ROLES; role++)
        step(&c->clients[role]);
}

void pulsar_clients_roll_back(struct pulsar_clients *c)
{
    struct client *reader = &c->clients[READER];
    /* Only the cluster knows of a seek by time. If that is lost, the reader continues where it was before. */
    if (reader->start > reader->processed_end)
        reader->processed_end = reader->start;
    const size_t size = sizeof(struct stored_message);
    c->log.size =
        size * (size_t)rank_count_kept(c->history->history, OWN_TOPIC, 0, (int64_t)(c->log.size / size));
}
