/* Encodes and sends a Raft group's messages, or queues them until the journal is durable. */
#include "node/consensus/outbox.h"
#include "node/consensus/libraft_guards.h"
#include "node/consensus/raft_group_internal.h"
#include "node/consensus/wire/compact.h"
#include <stdlib.h>
#include <string.h>

enum { MAX_HELD_FRAMES = 1024 };

/* An encoded message that waits for the journal. */
struct held_frame {
    struct list node;
    uint32_t to;
    size_t header_size;
    unsigned char *header;
    unsigned n_payload;
    struct slice payload[];
};

void raft_outbox_init(struct raft_outbox *outbox)
{
    list_init(&outbox->frames);
}

static int hold_frame(struct raft_group *g, uint32_t to, const struct message_encoder *e)
{
    size_t header_size = flotilla__raft_message__get_packed_size(&e->header);
    size_t payload_bytes = e->n_payload * sizeof e->payload[0];
    struct held_frame *f = memory_alloc(sizeof *f + payload_bytes);
    f->to = to;
    f->header_size = header_size;
    f->header = memory_alloc(header_size + 1);
    flotilla__raft_message__pack(&e->header, f->header);
    f->n_payload = e->n_payload;
    if (payload_bytes > 0)
        memcpy(f->payload, e->payload, payload_bytes);
    list_push(&g->outbox.frames, &f->node);
    g->outbox.count++;
    raft_group_wait_journal(g);
    return 0;
}

static void drop_payload(struct slice *payload, unsigned n)
{
    for (unsigned i = 0; i < n; i++)
        slice_unref(&payload[i]);
}

static int count_dropped(struct consensus *c, int status)
{
    c->peers.counts.messages_dropped += status != 0;
    return status;
}

static int send_compact(struct consensus *c, uint32_t to, const struct message *message)
{
    unsigned char encoded[COMPACT_MAX_SIZE];
    return count_dropped(c, rpc_send_batched(c->rpc, to, FRAME_PEER_HEARTBEATS, encoded,
                                             message_compact_encode(message, encoded)));
}

static int send_frame(struct consensus *c, uint32_t to, struct rpc_body body)
{
    const struct rpc_message message = {.type = FRAME_PEER_RAFT, .body = body};
    return count_dropped(c, rpc_send(c->rpc, to, &message));
}

static void annotate(const struct raft_group *g, struct message *message)
{
    message->raft_group_id = g->id;
    /* Until a leader is ready, its commit index may be lower than its predecessor's. */
    if (message->type == MESSAGE_APPEND_ENTRIES && g->leader.is_ready)
        message->commit = libraft_commit_index(g->libraft);
    if (message->type == MESSAGE_REQUEST_VOTE) {
        message->forced = survey_forces(g);
        message->has_more_peers = members_exceed_pair(g);
    }
    if (message->type == MESSAGE_REQUEST_VOTE_RESULT || message->type == MESSAGE_SURVEY_RESULT)
        message->must_skip = g->leader.must_skip;
    uninitialized_annotate(g, message);
}

int raft_outbox_send(struct raft_group *g, struct message *message)
{
    struct message_encoder *e = &g->consensus->encoder;
    uint32_t to = message->peer;
    bool hold = !list_empty(&g->outbox.frames) || guard_hold_until_durable(g->libraft);
    if (!rpc_peer_is_up(g->consensus->rpc, to) || (hold && g->outbox.count >= MAX_HELD_FRAMES)) {
        g->consensus->peers.counts.messages_dropped++;
        return ERR_CLOSED;
    }
    g->consensus->peers.counts.messages_sent++;
    annotate(g, message);
    if (!hold && message_compact_can_encode(message))
        return send_compact(g->consensus, to, message);
    message_encode(e, message);
    if (hold)
        return hold_frame(g, to, e);
    const struct rpc_body body = {
        .header = &e->header.base, .payload = e->payload, .payload_count = e->n_payload};
    return send_frame(g->consensus, to, body);
}

void raft_outbox_flush(struct raft_group *g)
{
    while (!list_empty(&g->outbox.frames) && !guard_hold_until_durable(g->libraft)) {
        struct held_frame *f = LIST_ITEM(list_first(&g->outbox.frames), struct held_frame, node);
        const struct rpc_body body = {.packed_header = f->header,
                                      .packed_header_size = f->header_size,
                                      .payload = f->payload,
                                      .payload_count = f->n_payload};
        list_remove(&f->node);
        g->outbox.count--;
        ASSERT((g->outbox.count == 0) == list_empty(&g->outbox.frames));
        send_frame(g->consensus, f->to, body);
        free(f->header);
        free(f);
    }
}

void raft_outbox_clear(struct raft_outbox *outbox)
{
    while (!list_empty(&outbox->frames)) {
        struct held_frame *f = LIST_ITEM(list_first(&outbox->frames), struct held_frame, node);
        list_remove(&f->node);
        drop_payload(f->payload, f->n_payload);
        free(f->header);
        free(f);
    }
    outbox->count = 0;
}
