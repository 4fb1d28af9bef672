/* Tests a node's limits on the number of connections and on the memory that they use. */
#include "node/app/node_internal.h"
#include "proto/error.h"
#include "tests/unit/support/local_nodes.h"
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

static void limit(struct node_config *config)
{
    config->max_connections = 2;
    config->connection_bytes = 64 * 1024;
    config->clients_bytes = 20 * 1024 * 1024;
}

static int set_up(void **state)
{
    static struct local_nodes cluster;
    *state = &cluster;
    local_nodes_open(&cluster, 1, limit);
    return 0;
}

GROUP_FIXTURE(set_up, local_nodes_tear_down);

TEST(test_connection_over_max_connections_is_rejected)
{
    struct local_nodes *cluster = *state;
    struct client a, b, rejected;
    local_nodes_connect(cluster, 0, &a);
    local_nodes_connect(cluster, 0, &b);
    client_open(&rejected, cluster->env, node_client_port(cluster->nodes[0]));
    client_wait_rejection(&rejected, ERR_OVERLOADED);
    assert_non_null(strstr(rejected.message, "max-connections"));
    client_wait_end(&rejected);
    client_close(&rejected);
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

/* Each frame is larger than the limit that all partial frames share. */
TEST(test_frames_over_memory_limit_are_all_received)
{
    struct local_nodes *cluster = *state;
    enum { MIB = 1024 * 1024, FRAME = 24 * MIB, FIRST_PART = 6 * MIB };
    struct client first, second;
    local_nodes_connect(cluster, 0, &first);
    local_nodes_connect(cluster, 0, &second);
    send_part(&first, FRAME, FIRST_PART);
    run_until(cluster->env, all_sent, &first, 10000);
    send_part(&second, FRAME, FRAME);
    unsigned char *rest = calloc(1, FRAME - FIRST_PART);
    client_send_bytes(&first, rest, FRAME - FIRST_PART);
    free(rest);
    received_free(client_wait(&first, 77));
    received_free(client_wait(&second, 77));
    assert_true(local_nodes_metric(cluster, 0, "flotilla_connection_pauses_total") > 0);
    client_close(&second);
    client_close(&first);
}

/* The node pauses a connection whose client does not read, serves other clients in the meantime, and resumes
 * without losing a request. */
TEST(test_client_that_stops_reading_is_paused_and_resumed)
{
    struct local_nodes *cluster = *state;
    enum { FETCHES = 400 };
    struct client c, other;
    uint8_t id[16];
    uint64_t first = 0;
    local_nodes_connect(cluster, 0, &c);
    local_nodes_connect(cluster, 0, &other);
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

/* ---- responses that are far larger than their requests ---- */

enum { OFFSETS = 200, METADATA_BYTES = 3900, RESPONSE_BYTES_MAX = OFFSETS * 4000, REQUESTS = 40 };

static uint8_t wide_topic_id[16];
static bool has_wide_topic;

static bool commit_large_offsets(void *data)
{
    char metadata[METADATA_BYTES + 1] = "";
    Flotilla__CommitOffset offsets[OFFSETS], *list[OFFSETS];
    memset(metadata, 'm', METADATA_BYTES);
    for (uint32_t i = 0; i < OFFSETS; i++) {
        list[i] = &offsets[i];
        flotilla__commit_offset__init(list[i]);
        offsets[i].topic_id = topic_id_field(wide_topic_id);
        offsets[i].partition = i;
        offsets[i].metadata = metadata;
    }
    Flotilla__CommitOffsetsRequest request = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    request.group = (char *)(uintptr_t) "much";
    request.offsets = list;
    request.n_offsets = OFFSETS;
    return client_call_status(data, FRAME_COMMIT_OFFSETS, &request.base) == 0;
}

struct pipeline {
    struct client client;
    const struct server *server;
    unsigned responses;
    size_t peak_unsent_bytes;
};

static bool has_all_responses(void *data)
{
    struct pipeline *a = data;
    if (a->server->unsent_bytes > a->peak_unsent_bytes)
        a->peak_unsent_bytes = a->server->unsent_bytes;
    for (; !list_empty(&a->client.received); a->responses++) {
        struct received *r = LIST_ITEM(list_first(&a->client.received), struct received, node);
        Flotilla__PingResponse *response = received_unpack(r, &flotilla__ping_response__descriptor);
        assert_true(response->status->error == 0 || response->status->error == ERR_OVERLOADED);
        flotilla__ping_response__free_unpacked(response, NULL);
        list_remove(&r->node);
        received_free(r);
    }
    return a->responses == REQUESTS;
}

static void assert_unsent_responses_are_limited(struct local_nodes *cluster, uint16_t type,
                                                const ProtobufCMessage *request)
{
    struct pipeline a = {.server = &cluster->nodes[0]->server};
    local_nodes_connect(cluster, 0, &a.client);
    if (!has_wide_topic) /* The tests share one cluster. */
        create_topic(&a.client, "wide", OFFSETS, 1, wide_topic_id);
    has_wide_topic = true;
    run_until(cluster->env, commit_large_offsets, &a.client, 10000);
    for (int i = 0; i < REQUESTS; i++)
        client_send(&a.client, type, request, NULL, 0);
    run_until(cluster->env, has_all_responses, &a, 60000);
    assert_int_equal(client_call_status(&a.client, type, request), 0);
    client_close(&a.client);
    assert_in_range(a.peak_unsent_bytes, 0, cluster->configs[0].connection_bytes + RESPONSE_BYTES_MAX);
}

TEST(test_pipelined_fetch_offsets_stay_within_memory_limit)
{
    Flotilla__FetchOffsetsRequest request = FLOTILLA__FETCH_OFFSETS_REQUEST__INIT;
    request.group = (char *)(uintptr_t) "much";
    assert_unsent_responses_are_limited(*state, FRAME_FETCH_OFFSETS, &request.base);
}

TEST(test_pipelined_describe_group_stays_within_memory_limit)
{
    Flotilla__CallRequest request = FLOTILLA__CALL_REQUEST__INIT;
    request.operation = (char[]){"getGroup"};
    request.arguments = (char[]){"{\"group\": \"much\"}"};
    assert_unsent_responses_are_limited(*state, FRAME_CALL, &request.base);
}

/* A fetch returns a complete batch even if the batch exceeds max_bytes. */
TEST(test_pipelined_fetches_of_oversized_batches_stay_within_memory_limit)
{
    struct client c;
    uint8_t id[16];
    local_nodes_connect(*state, 0, &c);
    create_topic(&c, "large", 1, 1, id);
    assert_int_equal(produce(&c, id, 0, "b", 40000, -1, NULL), 0);
    client_close(&c);
    Flotilla__FetchRequest request = FLOTILLA__FETCH_REQUEST__INIT;
    request.topic_id = topic_id_field(id);
    request.max_bytes = 1;
    assert_unsent_responses_are_limited(*state, FRAME_FETCH, &request.base);
}
