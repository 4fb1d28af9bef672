/* Tests that no user can take all of a shared pool, or all turns of the HTTP logins. */
#include "node/base/prng.h"
#include "node/frontend/common/api/http_login.h"
#include "node/session/pools.h"
#include "proto/frame.h"
#include "proto/security/base64.h"
#include "tests/unit/frontend/access/share_fixture.h"
#include "tests/unit/support/protocols/sasl_client.h"

static bool may_take(const char *user, enum pool_kind kind)
{
    const struct session session = access_node_session(&node, user, "10.0.0.7:1");
    struct fair_hold hold = {0};
    bool is_taken = session_take(&session, kind, 1, &hold);
    fair_hold_close(&hold);
    return is_taken;
}

/* Takes parts of random sizes until not even one unit is left for the user. Returns their sum. */
static uint64_t take_all(const char *user, enum pool_kind kind, struct prng *prng, struct fair_hold *all)
{
    const struct session session = access_node_session(&node, user, "10.0.0.7:1");
    fair_hold_open(all, sessions_pool(session.sessions, kind), user);
    for (uint64_t most = sessions_pool(session.sessions, kind)->capacity / 8 + 1; most > 0;) {
        struct fair_hold part = {0};
        if (session_take(&session, kind, 1 + prng_below(prng, most), &part))
            fair_hold_set(all, all->amount + part.amount);
        else
            most /= 2;
        fair_hold_close(&part);
    }
    return all->amount;
}

static bool denial_names_share(const char *user, enum pool_kind kind)
{
    const struct session session = access_node_session(&node, user, "10.0.0.7:1");
    return strstr(session_pool_message(&session, kind), "the user's share of the limit") != NULL;
}

static bool every_pool_leaves_room(void)
{
    enum { USERS = 20 };
    struct prng prng;
    bool holds = true;
    prng_init(&prng, seed);
    for (enum pool_kind kind = 0; kind < pools_count(&node.cluster.nodes[0]->service.sessions); kind++) {
        uint64_t capacity = sessions_pool(&node.cluster.nodes[0]->service.sessions, kind)->capacity;
        struct fair_hold taken[USERS] = {0};
        if (capacity == 0) /* The node has no webhooks. */
            continue;
        holds &= take_all("alice", kind, &prng, &taken[0]) >= capacity * 2 / 3 && may_take("bob", kind);
        assert_int_equal(denial_names_share("alice", kind), may_take("bob", kind));
        for (unsigned i = 1; i < USERS; i++) {
            char user[16];
            snprintf(user, sizeof(user), "user%u", i);
            (void)take_all(user, kind, &prng, &taken[i]);
        }
        holds &= !may_take("bob", kind) && (capacity < 16 || may_take(LOCAL_NODES_ADMIN, kind));
        for (unsigned i = 0; i < USERS; i++)
            fair_hold_close(&taken[i]);
    }
    return holds;
}

TEST(test_lone_user_gets_most_of_a_pool_and_administrator_keeps_a_reserve)
{
    assert_checker_works(every_pool_leaves_room);
}

static void send_frame(struct client *c, size_t payload_bytes, size_t sent_bytes)
{
    unsigned char *frame = calloc(1, FRAME_HEAD_SIZE + sent_bytes);
    frame_head_encode(frame, FRAME_PRODUCE, 0, ++c->correlation, 0, payload_bytes);
    client_send_bytes(c, frame, FRAME_HEAD_SIZE + sent_bytes);
    free(frame);
}

static bool large_request_passes_half_sent_frames(void)
{
    static struct client stalled[16], bob;
    enum { STALLED = sizeof(stalled) / sizeof(stalled[0]) };
    access_node_connect(&node, &bob, "bob");
    for (unsigned i = 0; i < STALLED; i++)
        access_node_connect(&node, &stalled[i], "alice");
    for (unsigned i = 0; i < STALLED; i++)
        send_frame(&stalled[i], MIB, MIB - 1);
    run_loop_for(node.cluster.env, SOON_MS);
    send_frame(&bob, 2 * MIB, 2 * MIB);
    Flotilla__PingRequest ping = FLOTILLA__PING_REQUEST__INIT;
    client_send(&bob, FRAME_PING, &ping.base, NULL, 0); /* The produce request asks for no response. */
    run_loop_for(node.cluster.env, SOON_MS);
    bool has_response = !list_empty(&bob.received);
    for (unsigned i = 0; i < STALLED; i++)
        client_close(&stalled[i]);
    client_close(&bob);
    return has_response;
}

TEST(test_half_sent_frames_do_not_delay_another_user)
{
    assert_shared(LIMIT_INPUT_BYTES, large_request_passes_half_sent_frames);
}

/* Two other users have the overdrafts, so alice's only connection waits for memory while her login ends. */
TEST(test_login_again_while_large_frame_waits_keeps_connection)
{
    static struct client holders[2], alice;
    struct scram_client scram;
    struct bytes frames = {0};
    access_node_open(&node, seed, adjust);
    access_node_connect(&node, &alice, "alice");
    for (unsigned i = 0; i < 2; i++) {
        access_node_connect(&node, &holders[i], i == 0 ? "bob" : LOCAL_NODES_ADMIN);
        send_frame(&holders[i], CLIENTS_BYTES, CLIENTS_BYTES - 1);
    }
    run_loop_for(node.cluster.env, SOON_MS);
    scram_client_start(&scram, SCRAM_SHA_256, "alice");
    Flotilla__AuthenticateResponse *m =
        client_authenticate(&alice, "SCRAM-SHA-256", scram.first, strlen(scram.first));
    scram_client_receive(&scram, m->token.data, m->token.len);
    scram_client_prove(&scram, test_password("alice"));
    flotilla__authenticate_response__free_unpacked(m, NULL);

    Flotilla__AuthenticateRequest last = FLOTILLA__AUTHENTICATE_REQUEST__INIT;
    last.token = (ProtobufCBinaryData){strlen(scram.final), (uint8_t *)scram.final};
    size_t size = protobuf_c_message_get_packed_size(&last.base);
    frame_head_encode(bytes_extend(&frames, FRAME_HEAD_SIZE), FRAME_AUTHENTICATE, 0, ++alice.correlation,
                      size, 0);
    protobuf_c_message_pack(&last.base, bytes_extend(&frames, size));
    frame_head_encode(bytes_extend(&frames, FRAME_HEAD_SIZE), FRAME_PRODUCE, 0, ++alice.correlation, 0,
                      CLIENTS_BYTES);
    memset(bytes_extend(&frames, MIB), 0, MIB);
    client_send_bytes(&alice, frames.data, frames.size);
    bytes_close(&frames);
    run_loop_for(node.cluster.env, SOON_MS);
    assert_false(list_empty(&alice.received));
    client_close(&alice);
    client_close(&holders[0]);
    client_close(&holders[1]);
    access_node_close(&node);
}

/* ---- HTTP logins ---- */

enum {
    LOGINS_MIN = 8,
    REQUESTS_MAX = 32,
    LOGINS_MAX = LOGINS_MIN + REQUESTS_MAX / 2,
    FLOOD = 3 * LOGINS_MAX
};

static struct http_logins logins;
static struct attempt {
    struct http_response response;
    struct http_login *login;
} attempts[FLOOD + 8];
static unsigned attempt_count;

static void on_resume(struct http_response *response)
{
    (void)response;
}

static void open_logins(void)
{
    access_node_open(&node, seed, adjust);
    http_logins_init(&logins, LOGINS_MIN);
    sessions_pool(&node.cluster.nodes[0]->service.sessions, POOL_HTTP_REQUESTS)->capacity = REQUESTS_MAX;
}

static void close_logins(void)
{
    while (attempt_count > 0)
        http_login_destroy(attempts[--attempt_count].login);
    access_node_close(&node);
}

static struct http_login *start_login(unsigned host, const char *user, const char *password)
{
    char text[128], header[256] = "Basic ";
    size_t size = (size_t)snprintf(text, sizeof(text), "%s:%s", user, password);
    base64_encode(text, size, header + strlen(header));
    struct node *n = node.cluster.nodes[0];
    struct http_request request = {
        .listener = &n->listeners.items[0].advertised, .authorization = header, .is_encrypted = true};
    snprintf(request.peer, sizeof(request.peer), "10.0.0.%u:%u", host, attempt_count);
    struct attempt *a = &attempts[attempt_count++];
    a->response = (struct http_response){.resume = on_resume};
    return a->login = http_login_start(&logins, &n->service, &request, &a->response);
}

/* Sends wrong passwords from the addresses 1 to `hosts`, for varying names if `user` is NULL. */
static void flood_logins(unsigned count, unsigned hosts, const char *user)
{
    for (unsigned i = 0; i < count; i++) {
        char name[16];
        snprintf(name, sizeof(name), "user%u", i);
        start_login(1 + i % hosts, user != NULL ? user : name, "wrong");
    }
}

static struct http_login *start_admin_login(unsigned host)
{
    return start_login(host, LOCAL_NODES_ADMIN, test_password(LOCAL_NODES_ADMIN));
}

static bool is_checked(void *login)
{
    return !http_login_is_pending(login);
}

static void assert_login_passes(struct http_login *login)
{
    run_until(node.cluster.env, is_checked, login, 10 * SOON_MS);
    assert_int_equal(http_login_status(login), 0);
}

static unsigned count_pending_logins(void)
{
    unsigned count = 0;
    for (unsigned i = 0; i < attempt_count; i++)
        count += http_login_is_pending(attempts[i].login);
    return count;
}

TEST(test_first_http_login_waits_its_turn_behind_flood_from_same_address)
{
    for (unsigned i = 0; i < 2; i++) {
        open_logins();
        flood_logins(LOGINS_MAX - 1, 1, i == 0 ? NULL : LOCAL_NODES_ADMIN);
        assert_login_passes(start_admin_login(1));
        close_logins();
    }
}

TEST(test_first_http_logins_displace_flood_from_other_addresses)
{
    for (unsigned hosts = 1; hosts <= LOGINS_MIN; hosts *= LOGINS_MIN) {
        open_logins();
        flood_logins(FLOOD / 2, hosts, hosts == 1 ? NULL : LOCAL_NODES_ADMIN);
        struct http_login *first = start_admin_login(99), *second = start_admin_login(99);
        flood_logins(FLOOD / 2, hosts, NULL);
        assert_in_range(count_pending_logins(), 2, LOGINS_MAX);
        assert_login_passes(first);
        assert_login_passes(second);
        close_logins();
    }
}

TEST(test_flood_of_http_logins_yields_to_other_names_and_to_requests)
{
    struct fair_hold requests = {0};
    open_logins();
    flood_logins(FLOOD, 1, "alice");
    fair_hold_open(&requests, sessions_pool(&node.cluster.nodes[0]->service.sessions, POOL_HTTP_REQUESTS),
                   "bob");
    fair_hold_set(&requests, REQUESTS_MAX);
    struct http_login *admin = start_admin_login(1);
    assert_int_equal(count_pending_logins(), LOGINS_MIN);
    assert_int_equal(http_login_status(attempts[LOGINS_MIN].login), ERR_OVERLOADED);
    assert_login_passes(admin);
    fair_hold_close(&requests);
    close_logins();
}

int main(int argc, char **argv)
{
    seed = unit_seed();
    return test_main(argc, argv);
}
