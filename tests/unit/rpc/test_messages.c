/* Tests of one-way messages: dispatch by type, order, batching and the limit of the send queue. */
#include "tests/unit/rpc/helper_nodes.h"
#include <string.h>

enum { TYPE_A = FRAME_PEER_HELLO + 20, TYPE_B, QUEUE_BYTES = 4096 };

/* Records each frame as "<A or B><header>/<payload size> ". */
struct inbox {
    char text[256];
};

static void on_message(void *data, uint32_t from, const struct frame *frame)
{
    struct inbox *inbox = data;
    size_t used = strlen(inbox->text);
    assert_int_equal(from, 1);
    snprintf(inbox->text + used, sizeof inbox->text - used, "%c%.*s/%zu ", 'A' + frame->head.type - TYPE_A,
             (int)frame->head.header_length, frame->header, frame->payload.size);
}

static void receive_on(struct test_node *n, struct inbox *inbox)
{
    *inbox = (struct inbox){0};
    rpc_set_message_handler(n->rpc, TYPE_A, on_message, inbox);
    rpc_set_message_handler(n->rpc, TYPE_B, on_message, inbox);
}

static int send_to_2(struct nodes *s, uint16_t type, struct slice payload)
{
    const struct rpc_message message = {.type = type, .body = {.payload = &payload, .payload_count = 1}};
    return rpc_send(s->node[1].rpc, 2, &message);
}

TEST_FIXTURE(nodes_set_up, nodes_tear_down);

TEST(test_message_without_handler_is_ignored)
{
    struct nodes *s = *state;
    struct inbox inbox;
    receive_on(&s->node[2], &inbox);
    rpc_set_message_handler(s->node[2].rpc, TYPE_B, NULL, NULL);
    assert_int_equal(send_to_2(s, TYPE_B, filled_slice(1, 0)), 0);
    assert_int_equal(send_to_2(s, 1, filled_slice(2, 0)), 0);
    assert_int_equal(send_to_2(s, UINT16_MAX, filled_slice(3, 0)), 0);
    assert_int_equal(send_to_2(s, TYPE_A, filled_slice(4, 0)), 0);
    run_ms(s, 10);
    assert_string_equal(inbox.text, "A/4 ");
}

TEST(test_batched_items_share_a_frame_and_keep_their_order)
{
    struct nodes *s = *state;
    struct rpc *rpc = s->node[1].rpc;
    struct inbox inbox;
    receive_on(&s->node[2], &inbox);
    rpc_send_batched(rpc, 2, TYPE_A, "1", 1);
    rpc_send_batched(rpc, 2, TYPE_A, "22", 2);
    send_to_2(s, TYPE_A, filled_slice(7, 0));
    rpc_send_batched(rpc, 2, TYPE_A, "3", 1);
    rpc_send_batched(rpc, 2, TYPE_B, "4", 1);
    run_ms(s, 10);
    rpc_send_batched(rpc, 2, TYPE_B, "5", 1);
    run_ms(s, 10);
    assert_string_equal(inbox.text, "A122/0 A/7 A3/0 B4/0 B5/0 ");
}

TEST(test_frames_sent_in_one_loop_iteration_share_one_zero_copy_write)
{
    struct nodes *s = *state;
    const struct send_queue *q = &peer_find(s->node[1].rpc, 2)->output;
    struct slice payload = filled_slice(1000, 0);
    for (unsigned i = 0; i < 100; i++)
        send_to_2(s, TYPE_A, slice_none());
    send_to_2(s, TYPE_A, slice_ref(payload));
    assert_int_equal(q->count, 2); /* One slice holds all frame heads, and one the payload. */
    assert_ptr_equal(q->slices[1].data, payload.data);
    run_ms(s, 10);
    assert_int_equal(q->queued_bytes, 0);
    assert_int_equal(payload.owner->references, 1);
    slice_unref(&payload);
}

TEST(test_send_queue_accepts_frame_of_any_size_while_below_limit)
{
    struct nodes *s = *state;
    struct rpc *rpc = s->node[1].rpc;
    struct inbox inbox;
    receive_on(&s->node[2], &inbox);
    rpc->options.queue_bytes_max = QUEUE_BYTES;
    assert_int_equal(send_to_2(s, TYPE_A, filled_slice(1, 0)), 0);
    assert_int_equal(send_to_2(s, TYPE_A, filled_slice(QUEUE_BYTES, 0)), 0);
    assert_int_equal(send_to_2(s, TYPE_A, filled_slice(2, 0)), ERR_OVERLOADED);
    assert_int_equal(rpc_send_batched(rpc, 2, TYPE_A, "x", 1), ERR_OVERLOADED);
    assert_int_equal(rpc_send(rpc, 2, &(struct rpc_message){.type = TYPE_B, .ignores_queue_limit = true}), 0);
    run_ms(s, 100);
    assert_int_equal(send_to_2(s, TYPE_A, filled_slice(QUEUE_BYTES, 0)), 0);
    run_ms(s, 100);
    assert_string_equal(inbox.text, "A/1 A/4096 B/0 A/4096 ");
}

TEST(test_sending_on_blocked_link_fails_and_releases_payload)
{
    struct nodes *s = *state;
    struct slice payload = filled_slice(10, 0);
    rpc_block_peers(s->node[1].rpc, (uint32_t[]){2}, 1);
    assert_int_equal(send_to_2(s, TYPE_A, slice_ref(payload)), ERR_CLOSED);
    assert_int_equal(payload.owner->references, 1);
    slice_unref(&payload);
}

TEST(test_broadcast_reaches_every_peer)
{
    struct nodes *s = *state;
    struct inbox second, third;
    receive_on(&s->node[2], &second);
    receive_on(&s->node[3], &third);
    rpc_broadcast(s->node[1].rpc, &(struct rpc_message){.type = TYPE_A});
    run_ms(s, 10);
    assert_string_equal(second.text, "A/0 ");
    assert_string_equal(third.text, "A/0 ");
}
