/* What a node tells of its cluster: nodes, topics, leaders, and only what is new to who asks. */
#include "proto/error.h"
#include "tests/unit/support/local_nodes.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

static void metadata_tells_of_nodes_and_topics(void **state)
{
    struct fleet *f = *state;
    struct client c;
    uint8_t id[16];
    fleet_connect(f, 0, &c);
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
    assert_int_equal(m->nodes[0]->port, node_client_port(f->nodes[0]));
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

static int ask_many_times(struct client *c, char *topic, unsigned times)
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

/* All there is may be asked for, but not again and again in one request; nor may endlessly much that is not
 * there. */
static void one_request_gets_no_topic_again_and_again(void **state)
{
    struct fleet *f = *state;
    struct client c;
    uint8_t id[16];
    char repeated[] = "repeated", missing[] = "missing";
    fleet_connect(f, 0, &c);
    create_topic(&c, repeated, 100, 1, id);
    assert_int_equal(ask_many_times(&c, repeated, 50), 0);
    assert_int_equal(ask_many_times(&c, repeated, 200), ERR_TOO_LARGE);
    assert_int_equal(ask_many_times(&c, missing, 5000), 0);
    assert_int_equal(ask_many_times(&c, missing, 20000), ERR_TOO_LARGE);
    client_close(&c);
}

struct settling {
    struct client *client;
    const char *topic;
    uint64_t view;
};

/* Other topics may still be getting their leaders. */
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

static void metadata_that_is_known_is_not_sent_again(void **state)
{
    struct fleet *f = *state;
    struct client c;
    uint8_t id[16];
    fleet_connect(f, 0, &c);
    create_topic(&c, "quiet", 1, 1, id);
    uint64_t view = settled_view(&c, "quiet");

    create_topic(&c, "news", 1, 1, id);
    Flotilla__MetadataResponse *m = client_metadata(&c, "quiet", view);
    assert_true(!m->unchanged && m->n_topics == 1 && m->n_nodes == 1);
    assert_true(m->view > view);
    flotilla__metadata_response__free_unpacked(m, NULL);

    m = client_metadata(&c, "nowhere", 0); /* whether it will be there is not for a view to say */
    assert_int_equal(m->topics[0]->status->error, ERR_UNKNOWN_TOPIC);
    assert_int_equal(m->view, 0);
    flotilla__metadata_response__free_unpacked(m, NULL);
    client_close(&c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(metadata_tells_of_nodes_and_topics),
        cmocka_unit_test(one_request_gets_no_topic_again_and_again),
        cmocka_unit_test(metadata_that_is_known_is_not_sent_again),
    };
    return cmocka_run_group_tests(tests, fleet_set_up_one, fleet_tear_down);
}
