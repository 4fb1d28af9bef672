/* Tests the memory that Proton holds for a connection, and its estimates. */
#include "node/frontend/amqp1/connection.h"
#include "node/session/pools.h"
#include "tests/unit/frontend/amqp1/link/fixture.h"
#include <malloc.h>

TEST_FIXTURE(set_up, tear_down);

/* A sanitizer's allocator reports no memory, so this test has an effect only without one. */
TEST(test_burst_of_aborted_transfers_leaves_little_memory_in_proton)
{
    send_message("first");
    size_t before = mallinfo2().uordblks;
    for (unsigned i = 0; i < 4000; i++)
        SEND(TRANSFER, "[IInnnnnnno]", SENDER, next_id++, true);
    send_message("last");
    assert_in_range(mallinfo2().uordblks, 0, before + 1024 * 1024);
}

enum { BEYOND_MEMORY = 200 };

/* Fills the queue, declares a transaction, and leaves no memory for further deliveries in Proton. */
static void begin_with_little_memory(void)
{
    for (unsigned i = 0; i < BEYOND_MEMORY; i++)
        amqp_client_publish(&node.client, "", "q", "taken");
    assert_int_equal(ready_messages(), BEYOND_MEMORY);
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_control(out, COORDINATOR, next_id++, 0, false);
    EXPECT(DISPOSITION, "@declared");
    struct fair_pool *pool =
        sessions_pool(&node.cluster.nodes[0]->server.service->sessions, POOL_CLIENT_STATE_BYTES);
    pool->capacity = pool->used + BEYOND_MEMORY * 400;
}

TEST(test_delivery_that_is_settled_in_a_transaction_frees_its_memory)
{
    begin_with_little_memory();
    amqp1_wire_flow(out, RECEIVER, 0, BEYOND_MEMORY, false);
    for (uint32_t i = 0; i < BEYOND_MEMORY; i++) {
        EXPECT(TRANSFER, "taken");
        amqp1_wire_accept(out, i, 1);
    }
    amqp1_wire_control(out, COORDINATOR, next_id++, 1, false);
    EXPECT(DISPOSITION, "state=@accepted");
}

TEST(test_transaction_that_holds_all_memory_for_deliveries_gets_an_error)
{
    uint64_t id = htobe64(1);
    begin_with_little_memory();
    amqp1_wire_flow(out, RECEIVER, 0, BEYOND_MEMORY, false);
    for (uint32_t i = 0; i < 16; i++) { /* A connection always gets this many. */
        EXPECT(TRANSFER, "taken");
        SEND(DISPOSITION, "[oInoDL[zDL[]]]", true, i, false, D(TRANSACTIONAL_STATE), sizeof(id), &id,
             D(ACCEPTED));
    }
    EXPECT(DETACH, "commit more often");
}

static size_t allocated_bytes(void)
{
    struct mallinfo2 heap = mallinfo2();
    return heap.uordblks + heap.hblkhd;
}

static size_t proton_bytes, charged_bytes; /* Of the last connection that has closed. */

static void (*real_detach)(struct connection *base);

static void detach_and_measure(struct connection *base)
{
    size_t before = allocated_bytes();
    charged_bytes = amqp1_connection_of(base)->memory.amount;
    real_detach(base);
    proton_bytes = before > allocated_bytes() ? before - allocated_bytes() : 0;
}

static void exchange(void)
{
    amqp1_client_flush(c);
    run_loop_for(node.cluster.env, 200);
}

/* Closes the connection, and compares what that frees with what was charged. */
static void check_estimate(const char *name)
{
    static struct connection_protocol measured;
    exchange();
    assert_false(c->wire.ended);
    struct connection *base =
        LIST_ITEM(list_last(&node.cluster.nodes[0]->server.connections), struct connection, node);
    measured = amqp1_protocol;
    real_detach = measured.detach;
    measured.detach = detach_and_measure;
    base->protocol = &measured;
    connection_close(base);
    print_message("%s: %zu bytes, charged %zu\n", name, proton_bytes, charged_bytes);
    assert_in_range(proton_bytes, 0, charged_bytes);
    restart(0);
}

TEST(test_memory_of_endpoints_is_within_their_charge)
{
    static char text[33000];
    memset(text, 'x', sizeof text - 1);
    check_estimate("connection");
    for (uint16_t channel = 1; channel <= 200; channel++) {
        size_t start = out->size;
        SEND(BEGIN, "[nIIInnn{sS}]", 0, 1, 1, "a", text);
        store_be16(out->data + start + 6, channel);
    }
    check_estimate("sessions");
    for (uint32_t handle = OTHER; handle < 200; handle++)
        amqp1_wire_attach(out, handle, true, "q");
    check_estimate("links");
    for (uint32_t handle = OTHER; handle < 2000; handle++) {
        if (handle % 200 == 0)
            exchange();
        amqp1_wire_attach(out, handle, true, "q");
        SEND(DETACH, "[Io]", handle, handle % 2 == 0);
    }
    check_estimate("detached links");
    for (uint32_t handle = OTHER; handle < 20; handle++)
        SEND(ATTACH, "[SIonnDL[Snnnn{sS}]]", text + sizeof text - handle, handle, true, D(SOURCE), "q", "a",
             text);
    check_estimate("long fields");
    char format[400] = "[SIonnDL[Snnnn{s[";
    strcpy((char *)memset(format + strlen(format), 'n', 260) + 260, "]}]]");
    for (uint32_t handle = OTHER; handle < 20; handle++)
        SEND(ATTACH, format, text + sizeof text - handle, handle, true, D(SOURCE), "q", "a");
    check_estimate("many fields");
}

TEST(test_memory_of_deliveries_is_within_their_charge)
{
    static const char body[2 * AMQP1_CHUNK_BYTES];
    for (size_t size = 1; size <= sizeof body; size *= 4) {
        for (unsigned i = 0; i < 200; i++)
            amqp1_wire_send(out, SENDER, next_id++, 0, (struct amqp_text){body, size});
        check_estimate("incoming");
        amqp1_wire_flow(out, RECEIVER, 0, 200, false);
        exchange();
        SEND(DISPOSITION, "[oIIoDL[]]", true, 0, 199, true, D(ACCEPTED));
        check_estimate("outgoing");
    }
}
