/* A node's bounds on connections, and on what they make it hold in memory. */
#include "node/app/node_internal.h"
#include "proto/error.h"
#include "tests/unit/support/local_nodes.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

static void limit(struct node_config *config)
{
    config->max_connections = 2;
    config->connection_bytes = 64 * 1024;
    config->clients_bytes = 20 * 1024 * 1024;
}

static int set_up(void **state)
{
    static struct fleet fleet;
    *state = &fleet;
    fleet_open(&fleet, 1, limit);
    return 0;
}

static void one_connection_too_many_is_refused(void **state)
{
    struct fleet *f = *state;
    struct client a, b, refused;
    fleet_connect(f, 0, &a);
    fleet_connect(f, 0, &b);
    client_open(&refused, f->env, node_client_port(f->nodes[0]));
    client_wait_refusal(&refused, ERR_OVERLOADED);
    assert_non_null(strstr(refused.message, "max-connections"));
    client_wait_end(&refused);
    client_close(&refused);
    client_close(&b);
    client_close(&a);
}

static void send_part(struct client *c, size_t frame_size, size_t part)
{
    unsigned char *bytes = calloc(1, part);
    frame_head_encode(bytes, FRAME_PING, 0, 77, 0, frame_size - FRAME_HEAD_SIZE);
    client_send_bytes(c, bytes, part);
    free(bytes);
}

static bool all_sent(void *data)
{
    return env_stream_pending(((struct client *)data)->wire.stream) == 0;
}

/* They share what the node keeps for its clients: who goes over it is refused, the first may finish. */
static void half_frames_are_bounded(void **state)
{
    struct fleet *f = *state;
    enum { MIB = 1024 * 1024, FRAME = 17 * MIB, FIRST_PART = 6 * MIB };
    struct client first, second;
    fleet_connect(f, 0, &first);
    fleet_connect(f, 0, &second);
    send_part(&first, FRAME, FIRST_PART);
    run_until(f->env, all_sent, &first, 10000);
    send_part(&second, FRAME, FRAME - 1);
    client_wait_refusal(&second, ERR_OVERLOADED);
    client_close(&second);
    unsigned char *rest = calloc(1, FRAME - FIRST_PART);
    client_send_bytes(&first, rest, FRAME - FIRST_PART);
    free(rest);
    received_free(client_wait(&first, 77));
    client_close(&first);
}

/* The node stops reading from who does not read, serves others, and goes on where it was. */
static void who_does_not_read_is_waited_for(void **state)
{
    struct fleet *f = *state;
    enum { FETCHES = 400 };
    struct client c, other;
    uint8_t id[16];
    uint64_t first = 0;
    fleet_connect(f, 0, &c);
    fleet_connect(f, 0, &other);
    create_topic(&c, "pressure", 1, 1, id);
    assert_int_equal(produce(&c, id, 0, "b", 5000, -1, NULL), 0);
    env_stream_read_stop(c.wire.stream);
    Flotilla__FetchRequest request = FLOTILLA__FETCH_REQUEST__INIT;
    request.topic_id = topic_id_field(id);
    for (int i = 0; i < FETCHES; i++) {
        uint64_t correlation = client_send(&c, FRAME_FETCH, &request.base, NULL, 0);
        first = first == 0 ? correlation : first;
    }
    for (int i = 0; i < FETCHES; i++)
        client_ping(&other);
    env_stream_read_resume(c.wire.stream);
    for (uint64_t i = 0; i < FETCHES; i++) {
        struct received *r = client_wait(&c, first + i);
        assert_true(r->payload.size > 50000);
        received_free(r);
    }
    client_close(&other);
    client_close(&c);
}

/* ---- answers that are far larger than their requests ---- */

enum { OFFSETS = 200, METADATA_BYTES = 3900, ANSWER_BYTES_MAX = OFFSETS * 4000, QUESTIONS = 40 };

static bool commit_much(void *data)
{
    static const uint8_t id[16] = {1};
    char metadata[METADATA_BYTES + 1] = "";
    Flotilla__CommitOffset offsets[OFFSETS], *list[OFFSETS];
    memset(metadata, 'm', METADATA_BYTES);
    for (uint32_t i = 0; i < OFFSETS; i++) {
        list[i] = &offsets[i];
        flotilla__commit_offset__init(list[i]);
        offsets[i].topic_id = topic_id_field(id);
        offsets[i].partition = i;
        offsets[i].metadata = metadata;
    }
    Flotilla__CommitOffsetsRequest request = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    request.group = (char *)(uintptr_t) "much";
    request.offsets = list;
    request.n_offsets = OFFSETS;
    return client_call_status(data, FRAME_COMMIT_OFFSETS, &request.base) == 0;
}

struct asking {
    struct client client;
    const struct server *server;
    unsigned answered;
    size_t most_unsent_bytes;
};

static bool all_answered(void *data)
{
    struct asking *a = data;
    if (a->server->unsent_bytes > a->most_unsent_bytes)
        a->most_unsent_bytes = a->server->unsent_bytes;
    for (; !queue_empty(&a->client.received); a->answered++) {
        struct received *r = QUEUE_ENTRY(queue_first(&a->client.received), struct received, node);
        Flotilla__PingResponse *answer = received_unpack(r, &flotilla__ping_response__descriptor);
        assert_true(answer->status->error == 0 || answer->status->error == ERR_OVERLOADED);
        flotilla__ping_response__free_unpacked(answer, NULL);
        queue_remove(&r->node);
        received_free(r);
    }
    return a->answered == QUESTIONS;
}

static void assert_answers_do_not_pile_up(struct fleet *f, uint16_t type, const ProtobufCMessage *request)
{
    struct asking a = {.server = &f->nodes[0]->server};
    fleet_connect(f, 0, &a.client);
    run_until(f->env, commit_much, &a.client, 10000);
    for (int i = 0; i < QUESTIONS; i++)
        client_send(&a.client, type, request, NULL, 0);
    run_until(f->env, all_answered, &a, 60000);
    assert_int_equal(client_call_status(&a.client, type, request), 0);
    client_close(&a.client);
    assert_in_range(a.most_unsent_bytes, 0, f->configs[0].connection_bytes + ANSWER_BYTES_MAX);
}

static void fetched_offsets_do_not_pile_up(void **state)
{
    Flotilla__FetchOffsetsRequest request = FLOTILLA__FETCH_OFFSETS_REQUEST__INIT;
    request.group = (char *)(uintptr_t) "much";
    assert_answers_do_not_pile_up(*state, FRAME_FETCH_OFFSETS, &request.base);
}

static void described_groups_do_not_pile_up(void **state)
{
    Flotilla__DescribeGroupRequest request = FLOTILLA__DESCRIBE_GROUP_REQUEST__INIT;
    request.group = (char *)(uintptr_t) "much";
    assert_answers_do_not_pile_up(*state, FRAME_DESCRIBE_GROUP, &request.base);
}

/* A batch is sent whole, however little was asked for. */
static void batches_larger_than_asked_for_do_not_pile_up(void **state)
{
    struct client c;
    uint8_t id[16];
    fleet_connect(*state, 0, &c);
    create_topic(&c, "large", 1, 1, id);
    assert_int_equal(produce(&c, id, 0, "b", 40000, -1, NULL), 0);
    client_close(&c);
    Flotilla__FetchRequest request = FLOTILLA__FETCH_REQUEST__INIT;
    request.topic_id = topic_id_field(id);
    request.max_bytes = 1;
    assert_answers_do_not_pile_up(*state, FRAME_FETCH, &request.base);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_connection_too_many_is_refused),
        cmocka_unit_test(half_frames_are_bounded),
        cmocka_unit_test(who_does_not_read_is_waited_for),
        cmocka_unit_test(fetched_offsets_do_not_pile_up),
        cmocka_unit_test(described_groups_do_not_pile_up),
        cmocka_unit_test(batches_larger_than_asked_for_do_not_pile_up),
    };
    return cmocka_run_group_tests(tests, set_up, fleet_tear_down);
}
