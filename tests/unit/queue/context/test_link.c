/* Tests the queue link between simulated nodes that run only the RPC layer. */
#include "node/base/prng.h"
#include "node/queue/context/link.h"
#include "tests/unit/rpc/helper_nodes.h"

/* One node's link. It sends frames with consecutive request ids, and starts again at 1 after a reset. */
struct end {
    struct queue_link *link;
    struct queue_link_receiver receiver;
    uint32_t peer;
    uint64_t sent, received;
    uint64_t total_received, resets;
    size_t payload_bytes;
    struct queue_peer from;
};

static void on_frame(void *data, struct queue_peer from, const Flotilla__QueueFrame *frame,
                     const struct slice *payload)
{
    struct end *e = data;
    assert_int_equal(frame->request_id, ++e->received);
    e->total_received++;
    e->payload_bytes += payload->size;
    e->from = from;
}

static void on_reset(void *data, uint32_t node_id)
{
    struct end *e = data;
    if (node_id != e->peer)
        return;
    e->sent = e->received = 0;
    e->resets++;
}

static void end_open(struct end *e, const struct test_node *n, uint32_t peer)
{
    *e = (struct end){.link = queue_link_create(sim_host_env(n->host), NULL, n->rpc, n->id), .peer = peer};
    e->receiver = (struct queue_link_receiver){.data = e, .frame = on_frame, .reset = on_reset};
    queue_link_set_receiver(e->link, QUEUE_LINK_ENGINES, &e->receiver);
}

static void end_close(struct end *e)
{
    queue_link_stop(e->link);
    queue_link_destroy(e->link);
}

static void send_to_boot(struct end *e, uint64_t boot, size_t size)
{
    Flotilla__QueueAppend append = FLOTILLA__QUEUE_APPEND__INIT;
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    struct slice payload[] = {filled_slice(size / 2, 'a'), filled_slice(size - size / 2, 'b')};
    frame.request_id = ++e->sent;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_APPEND;
    frame.append = &append;
    queue_link_send(e->link, (struct queue_peer){e->peer, boot}, &frame, payload, 2);
    slice_unref(&payload[0]);
    slice_unref(&payload[1]);
}

static void send_next(struct end *e, size_t size)
{
    send_to_boot(e, 0, size);
}

TEST_FIXTURE(nodes_set_up, nodes_tear_down);

TEST(test_link_local_frame_arrives_after_the_call)
{
    struct nodes *s = *state;
    struct end a;
    end_open(&a, &s->node[1], 1);
    send_next(&a, 100);
    assert_int_equal(a.received, 0);
    run_ms(s, 1);
    assert_int_equal(a.payload_bytes, 100);
    assert_int_equal(a.from.boot, rpc_session(s->node[1].rpc));
    end_close(&a);
}

TEST(test_link_burst_stays_out_of_the_rpc_queue)
{
    enum { FRAMES = 400, SIZE = 256 << 10 };
    struct nodes *s = *state;
    struct end a, b;
    size_t limit;
    end_open(&a, &s->node[1], 2);
    end_open(&b, &s->node[2], 1);
    for (int i = 0; i < FRAMES; i++)
        send_next(&a, SIZE);
    assert_in_range(rpc_queued_bytes_max(s->node[1].rpc, &limit), SIZE, 5 << 20);
    run_ms(s, 10000);
    assert_int_equal(b.payload_bytes, (size_t)FRAMES * SIZE);
    assert_int_equal(a.resets + b.resets, 0);
    end_close(&a);
    end_close(&b);
}

TEST(test_link_lost_last_frame_resets_both_nodes)
{
    struct nodes *s = *state;
    struct end a, b;
    end_open(&a, &s->node[1], 2);
    end_open(&b, &s->node[2], 1);
    rpc_block_peers(s->node[2].rpc, (uint32_t[]){1}, 1);
    send_next(&a, 10);
    run_ms(s, 50);
    rpc_block_peers(s->node[2].rpc, NULL, 0);
    run_ms(s, 1000);
    assert_true(a.resets > 0 && b.resets > 0);
    send_next(&a, 10);
    run_ms(s, 50);
    assert_int_equal(b.total_received, 1);
    end_close(&a);
    end_close(&b);
}

TEST(test_link_frame_dropped_by_the_sender_resets_both_nodes)
{
    struct nodes *s = *state;
    struct end a, b;
    end_open(&a, &s->node[1], 2);
    end_open(&b, &s->node[2], 1);
    rpc_block_peers(s->node[1].rpc, (uint32_t[]){2}, 1);
    send_next(&a, 10);
    run_ms(s, 400);
    rpc_block_peers(s->node[1].rpc, NULL, 0);
    run_ms(s, 1000);
    assert_true(a.resets > 0 && b.resets > 0);
    end_close(&a);
    end_close(&b);
}

TEST(test_link_frame_for_an_ended_process_is_dropped)
{
    struct nodes *s = *state;
    struct end a, b;
    uint64_t old_boot = rpc_session(s->node[2].rpc);
    end_open(&a, &s->node[1], 2);
    node_restart(s, &s->node[2]);
    end_open(&b, &s->node[2], 1);
    run_ms(s, 2000);
    send_to_boot(&a, old_boot, 10);
    run_ms(s, 1000);
    assert_int_equal(b.total_received, 0);
    a.sent = 0;
    send_to_boot(&a, rpc_session(s->node[2].rpc), 10);
    run_ms(s, 50);
    assert_int_equal(b.total_received, 1);
    end_close(&a);
    end_close(&b);
}

/* If the sender ended now, no reset would tell the receiver to release what the frame has claimed. */
TEST(test_link_frame_from_an_unreachable_peer_is_dropped)
{
    struct nodes *s = *state;
    struct end a, b;
    s->node[1].rpc->options.direct_only = true;
    rpc_set_peer(s->node[1].rpc, 2, "nowhere", PORT, 0);
    run_ms(s, 1000);
    assert_true(!rpc_peer_is_up(s->node[1].rpc, 2) && rpc_peer_is_up(s->node[2].rpc, 1));
    end_open(&a, &s->node[1], 2);
    end_open(&b, &s->node[2], 1);
    send_next(&b, 10);
    run_ms(s, 1000);
    assert_int_equal(a.total_received, 0);

    rpc_set_peer(s->node[1].rpc, 2, sim_host_name(s->node[2].host), PORT, 0);
    run_ms(s, 50);
    assert_true(a.resets > 0 && b.resets > 0);
    send_next(&b, 10);
    run_ms(s, 50);
    assert_int_equal(a.total_received, 1);
    end_close(&a);
    end_close(&b);
}

/* on_frame fails the test if a frame is missing or repeated between two resets. */
TEST(test_link_random_faults_never_hide_a_gap)
{
    struct nodes *s = *state;
    struct end ends[2];
    struct prng prng;
    prng_init(&prng, 1);
    for (uint32_t i = 0; i < 2; i++)
        end_open(&ends[i], &s->node[1 + i], 2 - i);
    for (int step = 0; step < 20000; step++) {
        uint32_t i = (uint32_t)prng_below(&prng, 2);
        uint64_t action = prng_below(&prng, 200);
        if (action == 0) {
            node_restart(s, &s->node[1 + i]);
            end_open(&ends[i], &s->node[1 + i], 2 - i);
        } else if (action < 10) {
            rpc_block_peers(s->node[1 + i].rpc, &ends[i].peer, action == 1);
        } else if (action < 80) {
            run_ms(s, prng_below(&prng, 50));
        } else {
            send_next(&ends[i], prng_below(&prng, 2000));
        }
    }
    for (uint32_t i = 0; i < 2; i++)
        rpc_block_peers(s->node[1 + i].rpc, NULL, 0);
    run_ms(s, 5000);
    for (uint32_t i = 0; i < 2; i++)
        send_next(&ends[i], 10);
    run_ms(s, 100);
    for (uint32_t i = 0; i < 2; i++) {
        assert_int_equal(ends[1 - i].received, ends[i].sent);
        assert_true(ends[i].sent > 0);
    }
    end_close(&ends[0]);
    end_close(&ends[1]);
}
