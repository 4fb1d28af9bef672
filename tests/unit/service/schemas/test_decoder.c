/* Tests the decoder's rights, limits, catch-up and shutdown, on simulated nodes. */
#include "node/app/node_internal.h"
#include "node/cluster/schemas/compiler.h"
#include "node/service/metadata_view.h"
#include "node/service/schemas/decoder.h"
#include "node/service/schemas/registry.h"
#include "proto/util/units.h"
#include "tests/unit/run_until.h"
#include "tests/unit/support/access_node.h"
#include <stdio.h>

#define LONG  "\"long\""
#define NULLS "{\"type\":\"array\",\"items\":\"null\"}"
/* The literal starts with the last byte of the id. */
#define ITEM(literal, subject)                                                                               \
    ((struct decoder_item){(const unsigned char *)"\0\0\0\0" literal, sizeof(literal) + 3,                   \
                           .preferred_subject = subject})
#define DECODE(session, ...) decode(&session, (struct page){.items = {__VA_ARGS__}})

enum { ITEMS_MAX = 4 };

struct page {
    struct decoder_req req;
    struct decoder_item items[ITEMS_MAX];
    size_t count;
    bool is_done;
    char results[ITEMS_MAX][128]; /* SUBJECT/VERSION, and the JSON or the error. */
};

static struct access_node node;
static struct session admin;
static struct page last;

static bool is_set(void *flag)
{
    return *(bool *)flag;
}

static void await(bool *flag)
{
    run_until(node.cluster.env, is_set, flag, 60000);
}

static void on_registered(struct registry_call *req, const struct registry_result *result)
{
    assert_int_equal(result->status, 0);
    *(bool *)req->data = true;
}

static void add_schema(const char *subject, const char *text)
{
    bool is_done = false;
    const struct registry_request request = {REGISTRY_REGISTER, subject,
                                             .schema = {.text = text, .size = strlen(text)}};
    struct registry_call call = {.data = &is_done};
    registry_submit(&admin, &call, &request, on_registered);
    await(&is_done);
}

static void on_decoded(struct decoder_req *req, int status)
{
    assert_int_equal(status, 0);
    struct page *p = container_of(req, struct page, req);
    assert_false(p->is_done);
    p->is_done = true;
    for (size_t i = 0; i < p->count; i++) {
        const struct decoder_item *item = &p->items[i];
        assert_true((item->json == NULL) != (item->error == NULL));
        snprintf(p->results[i], sizeof(p->results[i]), "%s/%d %s", item->subject != NULL ? item->subject : "",
                 item->version, item->json != NULL ? item->json : item->error);
    }
}

static bool start(const struct session *session, struct page *p)
{
    while (p->count < ITEMS_MAX && p->items[p->count].data != NULL)
        p->count++;
    return decoder_start(session, &p->req, p->items, p->count, on_decoded);
}

static void decode(const struct session *session, struct page page)
{
    last = page;
    assert_true(start(session, &last));
    assert_false(last.is_done);
    await(&last.is_done);
}

static void expect_result(size_t index, const char *part)
{
    if (strstr(last.results[index], part) == NULL)
        fail_msg("'%s' lacks '%s'", last.results[index], part);
}

static int set_up(void **)
{
    access_node_open(&node, 1, NULL);
    admin = access_node_session(&node, LOCAL_NODES_ADMIN, "127.0.0.1:1");
    add_schema("a", LONG);
    return 0;
}

static int tear_down(void **)
{
    access_node_close(&node);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_only_readable_subjects_are_used)
{
    struct session alice = access_node_session(&node, "alice", "127.0.0.1:2");
    add_schema("b", LONG);
    DECODE(admin, ITEM("\1\2", "b"), ITEM("\1\4", ""));
    expect_result(0, "b/1 1");
    expect_result(1, "a/1 2");
    DECODE(alice, ITEM("\1\2", "a"));
    expect_result(0, "/0 the user lacks the right");
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_SCHEMA, "b"));
    DECODE(alice, ITEM("\1\2", "a"));
    expect_result(0, "b/1 1");
}

TEST(test_pages_of_two_users_take_turns)
{
    enum { COUNT = 40 };
    static struct page pages[COUNT];
    struct session alice = access_node_session(&node, "alice", "127.0.0.1:2");
    for (size_t i = 0; i < COUNT; i++) {
        pages[i] = (struct page){.items = {ITEM("\1\2", "a")}};
        assert_true(start(&admin, &pages[i]));
    }
    DECODE(alice, ITEM("\1\2", "a"));
    assert_false(pages[COUNT / 2].is_done);
    await(&pages[COUNT - 1].is_done);
}

TEST(test_bad_items_do_not_affect_others)
{
    add_schema("nulls", NULLS);
    /* The first item is an array of 2^27 nulls. */
    DECODE(admin, ITEM("\2\x80\x80\x80\x80\1\0", ""), ITEM("\7", ""), ITEM("\1\2\2", ""), ITEM("\2\2\0", ""));
    assert_null(last.items[0].json);
    expect_result(1, "the registry has no schema");
    expect_result(2, "follow the value");
    expect_result(3, "nulls/1 [null]");
}

TEST(test_output_of_a_page_is_limited)
{
    enum { HEADER = 9, LENGTH = DECODER_OUTPUT_MAX / 2 };
    static unsigned char data[HEADER + LENGTH];
    const struct decoder_item large = {data, sizeof(data), .preferred_subject = ""};
    memset(data, 'x', sizeof(data));
    memcpy(data, "\0\0\0\0\2\x80\x80\x80\2", HEADER);
    add_schema("text", "\"string\"");
    DECODE(admin, large, large, ITEM("\2\2y", ""));
    expect_result(0, "\"xxx");
    expect_result(1, "request fewer messages");
    expect_result(2, "\"y\"");
}

TEST(test_every_page_completes_after_cancellation_and_shutdown)
{
    enum { PAGES = DECODER_PAGES_MAX * 3 / 4 }; /* The user's share. */
    static struct page pages[PAGES];
    for (size_t i = 0; i < PAGES; i++) {
        pages[i].items[0] = i % 3 == 2 ? ITEM("\7", "") : ITEM("\1\2", "");
        start(&admin, &pages[i]);
        if (i == 0)
            async_cancel(&pages[i].req.async);
    }
    last = (struct page){.items = {ITEM("\1\2", "")}};
    assert_false(start(&admin, &last));
    assert_non_null(strstr(last.items[0].error, "too busy"));
    await(&pages[1].is_done);
    local_nodes_stop_node(&node.cluster, 0, false);
    for (size_t i = 0; i < PAGES; i++)
        assert_true(pages[i].is_done);
    assert_non_null(strstr(pages[0].results[0], "canceled"));
    assert_string_equal(pages[1].results[0], "a/1 1");
    assert_non_null(strstr(pages[PAGES - 1].results[0], "stopping"));
}

TEST_WITH(test_new_ids_are_found_and_known_ids_need_no_controller, NULL, NULL)
{
    struct session sessions[3];
    local_nodes_open_simulated(&node.cluster, 1, 3, NULL);
    for (size_t i = 0; i < 3; i++)
        session_init_internal(&sessions[i], &node.cluster.nodes[i]->service.sessions);
    unsigned lagging = 0;
    for (unsigned char id = 1; id <= 6; id++) {
        char text[64];
        const unsigned char data[] = {0, 0, 0, 0, id, 0};
        struct session reader = sessions[(id + 1) % 3];
        snprintf(text, sizeof(text), "{\"type\":\"enum\",\"name\":\"e%d\",\"symbols\":[\"A\"]}", id);
        admin = sessions[id % 3];
        sim_host_freeze(node.cluster.hosts[(id + 1) % 3]);
        add_schema((char[]){(char)('a' + id), 0}, text);
        sim_host_thaw(node.cluster.hosts[(id + 1) % 3]);
        lagging += metadata_schema(view_metadata(reader.service), id) == NULL;
        DECODE(reader, {data, sizeof(data), .preferred_subject = ""});
        expect_result(0, "/1 \"A\"");
    }
    assert_true(lagging > 0);
    local_nodes_stop_node(&node.cluster, 1, false);
    local_nodes_stop_node(&node.cluster, 2, false);
    sim_run_for(node.cluster.sim, 10 * NS_PER_S);
    for (int i = 0; i < 2; i++) {
        uint64_t start_ns = sim_now_ns(node.cluster.sim);
        DECODE(sessions[0], ITEM("\7", ""), ITEM("\1\0", ""));
        expect_result(0, "cannot reach the controller");
        expect_result(1, "/1 \"A\"");
        assert_int_equal(sim_now_ns(node.cluster.sim) - start_ns > NS_PER_S / 2, i == 0);
    }
    local_nodes_close(&node.cluster);
}
