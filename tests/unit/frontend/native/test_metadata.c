/* Tests native METADATA requests: nodes, topics, leaders, size limits, and responses that omit unchanged
 * metadata. */
#include "proto/error.h"
#include "tests/unit/support/local_nodes.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

GROUP_FIXTURE(local_nodes_set_up_one, local_nodes_tear_down);

TEST(test_metadata_lists_nodes_and_topics)
{
    struct local_nodes *cluster = *state;
    struct client c;
    uint8_t id[16];
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "metadata", 3, 1, id);
    char *names[] = {(char *)(uintptr_t) "metadata", (char *)(uintptr_t) "missing",
                     (char *)(uintptr_t) "bad name"};
    Flotilla__MetadataRequest request = FLOTILLA__METADATA_REQUEST__INIT;
    request.topics = names;
    request.n_topics = 3;
    Flotilla__MetadataResponse *m =
        client_call(&c, FRAME_METADATA, &request.base, NULL, 0, &flotilla__metadata_response__descriptor);
    assert_int_equal(m->n_nodes, 1);
    assert_string_equal(m->nodes[0]->host, "127.0.0.1");
    assert_int_equal(m->nodes[0]->port, node_client_port(cluster->nodes[0]));
    assert_true(m->nodes[0]->alive);
    assert_int_equal(m->controller_id, 1);
    assert_int_equal(m->n_topics, 3);
    assert_int_equal(m->topics[0]->n_partitions, 3);
    assert_int_equal(m->topics[0]->partitions[2]->leader_id, 1);
    assert_memory_equal(m->topics[0]->id.data, id, 16);
    assert_int_equal(m->topics[1]->status->error, ERR_UNKNOWN_TOPIC);
    assert_int_equal(m->topics[2]->status->error, ERR_INVALID_TOPIC);
    flotilla__metadata_response__free_unpacked(m, NULL);
    client_close(&c);
}

static int request_repeated_topic(struct client *c, char *topic, unsigned times)
{
    Flotilla__MetadataRequest request = FLOTILLA__METADATA_REQUEST__INIT;
    request.topics = malloc(times * sizeof(char *));
    for (; request.n_topics < times; request.n_topics++)
        request.topics[request.n_topics] = topic;
    Flotilla__MetadataResponse *m =
        client_call(c, FRAME_METADATA, &request.base, NULL, 0, &flotilla__metadata_response__descriptor);
    int error = m->status->error;
    flotilla__metadata_response__free_unpacked(m, NULL);
    free(request.topics);
    return error;
}

/* A client may request all topics. The node rejects a request that repeats a topic too often or lists too
 * many unknown topics. */
TEST(test_metadata_with_too_many_repeated_topics_is_rejected)
{
    struct local_nodes *cluster = *state;
    struct client c;
    uint8_t id[16];
    char repeated[] = "repeated", missing[] = "missing";
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, repeated, 100, 1, id);
    assert_int_equal(request_repeated_topic(&c, repeated, 50), 0);
    assert_int_equal(request_repeated_topic(&c, repeated, 200), ERR_TOO_LARGE);
    assert_int_equal(request_repeated_topic(&c, missing, 5000), 0);
    assert_int_equal(request_repeated_topic(&c, missing, 20000), ERR_TOO_LARGE);
    client_close(&c);
}

struct settling {
    struct client *client;
    const char *topic;
    uint64_t view;
};

/* Returns true if the metadata has not changed since the last call. It keeps changing while other topics
 * elect their leaders. */
static bool is_settled(void *data)
{
    struct settling *s = data;
    Flotilla__MetadataResponse *m = client_metadata(s->client, s->topic, s->view);
    bool unchanged = m->unchanged;
    assert_true(m->view != 0 && m->version > 0);
    assert_int_equal(m->n_topics, unchanged ? 0 : 1);
    assert_int_equal(m->n_nodes, unchanged ? 0 : 1);
    if (unchanged)
        assert_int_equal(m->view, s->view);
    s->view = m->view;
    flotilla__metadata_response__free_unpacked(m, NULL);
    return unchanged;
}

static uint64_t settled_view(struct client *c, const char *topic)
{
    struct settling s = {c, topic, 0};
    run_until(c->wire.env, is_settled, &s, 10000);
    return s.view;
}

TEST(test_unchanged_metadata_is_not_sent_again)
{
    struct local_nodes *cluster = *state;
    struct client c;
    uint8_t id[16];
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "idle", 1, 1, id);
    uint64_t view = settled_view(&c, "idle");

    create_topic(&c, "news", 1, 1, id);
    Flotilla__MetadataResponse *m = client_metadata(&c, "idle", view);
    assert_true(!m->unchanged && m->n_topics == 1 && m->n_nodes == 1);
    assert_true(m->view > view);
    flotilla__metadata_response__free_unpacked(m, NULL);

    /* A response with an unknown topic has no view number and cannot be cached. */
    m = client_metadata(&c, "nowhere", 0);
    assert_int_equal(m->topics[0]->status->error, ERR_UNKNOWN_TOPIC);
    assert_int_equal(m->view, 0);
    flotilla__metadata_response__free_unpacked(m, NULL);
    client_close(&c);
}
