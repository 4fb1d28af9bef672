/* A reply address is REPLY_ADDRESS_PREFIX, the node's id, a dot, and a random token in hexadecimal. */
#include "node/service/queue_router/reply.h"

#include "node/base/assert.h"
#include "node/env/limit_usage.h"
#include "node/security/fair_pool.h"
#include "node/service/queue_router/router.h"
#include "node/session/authorize.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    TOKEN_LENGTH = 32,
};

struct reply_address {
    struct queue_router *router;
    const struct session *session;
    char name[sizeof REPLY_ADDRESS_PREFIX + sizeof "4294967295." + TOKEN_LENGTH];
    void (*cb)(void *data, const struct record *reply);
    void *data;
    UT_hash_handle hh;
};

struct sent_reply {
    struct list node;
    struct fair_hold share;
};

struct reply_window {
    struct list sent; /* With shares, the replies that `bytes` counts, oldest first. */
    uint32_t node_id;
    uint64_t bytes; /* Sent, and not reported as received. */
    UT_hash_handle hh;
};

/* ---- addresses ---- */

struct reply_address *reply_address_open(const struct session *session,
                                         void (*cb)(void *data, const struct record *reply), void *data)
{
    struct queue_router *r = session->service->queue_router;
    struct reply_address *address = memory_zalloc(sizeof *address);
    address->router = r;
    address->session = session;
    address->cb = cb;
    address->data = data;
    uint64_t random[2];
    env_random_bytes(r->env, random, sizeof random);
    int length = snprintf(address->name, sizeof address->name,
                          REPLY_ADDRESS_PREFIX "%" PRIu32 ".%016" PRIx64 "%016" PRIx64,
                          queue_link_self(r->link).node_id, random[0], random[1]);
    const char *token = address->name + length - TOKEN_LENGTH;
    HASH_ADD_KEYPTR(hh, r->reply_addresses, token, TOKEN_LENGTH, address);
    return address;
}

void reply_address_close(struct reply_address *address)
{
    HASH_DEL(address->router->reply_addresses, address);
    free(address);
}

const char *reply_address_name(const struct reply_address *address)
{
    return address->name;
}

/* Returns the token, or NULL if the address is malformed. */
static char *parse_address(const char *address, uint32_t *node_id)
{
    char *end;
    unsigned long long number = strtoull(address + strlen(REPLY_ADDRESS_PREFIX), &end, 10);
    *node_id = (uint32_t)number;
    return number <= UINT32_MAX && *end == '.' && strlen(end + 1) == TOKEN_LENGTH ? end + 1 : NULL;
}

/* ---- sending ---- */

static struct reply_window *find_window(struct queue_router *r, uint32_t node_id)
{
    struct reply_window *window;
    HASH_FIND(hh, r->reply_windows, &node_id, sizeof node_id, window);
    return window;
}

static struct reply_window *open_window(struct queue_router *r, uint32_t node_id)
{
    struct reply_window *window = find_window(r, node_id);
    if (window == NULL) {
        window = memory_zalloc(sizeof *window);
        window->node_id = node_id;
        list_init(&window->sent);
        HASH_ADD(hh, r->reply_windows, node_id, sizeof node_id, window);
    }
    return window;
}

static struct slice encode(const struct record *record)
{
    struct batch_builder builder;
    struct bytes bytes = {0};
    batch_builder_init(&builder);
    batch_builder_add(&builder, record->timestamp_ms, record->key, record->key_size, record->value,
                      record->value_size, record->headers, record->header_count);
    batch_builder_finish_into(
        &builder, &(struct batch_options){.producer_id = -1, .producer_epoch = -1, .base_sequence = -1},
        &bytes);
    struct slice batch = slice_copy(bytes.data, bytes.size);
    bytes_close(&bytes);
    batch_builder_close(&builder);
    return batch;
}

void replies_send(struct queue_router *r, const char *user, const char *address, const struct record *record)
{
    uint32_t node_id;
    char *token = parse_address(address, &node_id);
    struct reply_window *window =
        token != NULL && queue_link_is_up(r->link, node_id) ? open_window(r, node_id) : NULL;
    struct fair_hold share = {0};
    if (window == NULL || !limit_admits(r->env, LIMIT_REPLY_BYTES, window->bytes + 1) ||
        !fair_table_take(&share, r->env, LIMIT_REPLY_BYTES, window, user, 1)) {
        r->counters.dropped_replies++;
        return;
    }
    Flotilla__QueueReply reply = FLOTILLA__QUEUE_REPLY__INIT;
    reply.token = (ProtobufCBinaryData){TOKEN_LENGTH, (uint8_t *)token};
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_REPLY;
    frame.reply = &reply;
    struct slice batch = encode(record);
    window->bytes += batch.size;
    if (share.account != NULL) {
        struct sent_reply *sent = memory_alloc(sizeof *sent);
        sent->share = share;
        fair_hold_set(&sent->share, batch.size);
        list_push(&window->sent, &sent->node);
    }
    queue_link_send(r->link, (struct queue_peer){.node_id = node_id}, &frame, &batch, 1);
    slice_unref(&batch);
}

void replies_received(struct queue_router *r, uint32_t node_id, uint64_t bytes)
{
    struct reply_window *window = find_window(r, node_id);
    if (window == NULL)
        return;
    window->bytes -= bytes < window->bytes ? bytes : window->bytes;
    /* Each reply has its own report, and they arrive in order. */
    for (bool is_first = true; !list_empty(&window->sent) && (is_first || window->bytes == 0);
         is_first = false) {
        struct sent_reply *sent = LIST_ITEM(list_first(&window->sent), struct sent_reply, node);
        fair_hold_close(&sent->share);
        list_remove(&sent->node);
        free(sent);
    }
}

void replies_link_reset(struct queue_router *r, uint32_t node_id)
{
    replies_received(r, node_id, UINT64_MAX);
}

void replies_destroy(struct queue_router *r)
{
    ASSERT(r->reply_addresses == NULL);
    while (r->reply_windows != NULL) {
        struct reply_window *window = r->reply_windows;
        replies_link_reset(r, window->node_id);
        HASH_DEL(r->reply_windows, window);
        free(window);
    }
}

/* ---- receiving ---- */

static bool deliver(const struct reply_address *address, const struct slice *batch)
{
    struct batch_reader reader;
    struct record record;
    bool is_valid = batch_reader_init(&reader, batch->data, batch->size, batch->size) == 0 &&
                    batch_reader_next(&reader, &record) == 1;
    if (is_valid)
        address->cb(address->data, &record);
    batch_reader_close(&reader);
    return is_valid;
}

void replies_receive(struct queue_router *r, struct queue_peer from, const Flotilla__QueueReply *reply,
                     const struct slice *payload)
{
    Flotilla__QueueReplyReceived received = FLOTILLA__QUEUE_REPLY_RECEIVED__INIT;
    received.bytes = payload->size;
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_REPLY_RECEIVED;
    frame.reply_received = &received;
    queue_link_send(r->link, from, &frame, NULL, 0);

    struct reply_address *address = NULL;
    if (reply->token.len == TOKEN_LENGTH)
        HASH_FIND(hh, r->reply_addresses, reply->token.data, TOKEN_LENGTH, address);
    if (address == NULL || authorize_forbids(address->session, ACL_READ, ACL_QUEUE, address->name) ||
        !deliver(address, payload))
        r->counters.dropped_replies++;
}
