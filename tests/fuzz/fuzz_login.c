/* Fuzzes the login of whole connections, on a simulated node that enforces access control.
 *
 * The input is a program for several native and Kafka clients. Each step appends frames or raw bytes to a
 * client's unsent bytes, closes the client, or changes the user. It then sends none, some or all of these
 * bytes, and lets time pass. The steps can log in correctly, so the input also controls what follows a login.
 *
 * A client that has not sent the password must not log in, reach the handler of another request, receive much
 * output, or stay connected beyond the login deadline. Every session must end when it expires or its user is
 * deleted, and the node must release the memory of all connections. */
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/frontend/common/connection.h"
#include "node/frontend/kafka/connection/kafka_frontend.h"
#include "node/frontend/native/connection/native_frontend.h"
#include "node/frontend/native/dispatch.h"
#include "node/session/login/login_internal.h"
#include "proto/security/access_json.h"
#include "tests/fuzz/support/request_generator.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include "tests/unit/support/protocols/sasl_client.h"
#include <stdio.h>
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define USER         "alice"
#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

enum {
    CALLERS = 3,
    STEPS_MAX = 48,
    WRITES_MAX = 16, /* For each step. */
    REPEATS_MAX = PRELOGIN_FRAMES_MAX + 4,
    UNSENT_MAX_BYTES = 4 * PRELOGIN_FRAME_MAX_SIZE,
    OUTPUT_MAX_BYTES = 32 * 1024,
    ARENA_LIMIT = 64 * 1024 * 1024,
    LENGTH_SIZE = 4,
    SALTS = 2,
    FIRST_TAIL = 12, /* A quarter of the steps end with a frame of zeros, half of which are empty. */
    SESSION_MS = 3000,
    ROUND_TRIP_MS = 5,
    MARGIN_MS = 100,
    CLOSE_MS = CONNECTION_FINISH_TIMEOUT_MS + CONNECTION_LINGER_MS + MARGIN_MS,
};

/* The corpus depends on these numbers. ACTIONS leaves space, so that a new action changes few inputs. */
enum action {
    GREET,
    BEGIN_EXCHANGE,
    NEXT_TOKEN,
    LOG_IN,
    RAW_TOKEN,
    REQUEST,
    RAW_BYTES,
    ZERO_FRAME,
    REPEAT_FRAME,
    CORRUPT_BYTE,
    CLOSE,
    CHANGE_USER,
    WAIT,
    ACTIONS = 16, /* The remaining numbers also select LOG_IN, on which most other states depend. */
};

struct caller {
    struct kafka_client client; /* It collects the output of either protocol without decoding it. */
    bool is_open, is_kafka, has_greeted;
    bool knows_password; /* True once a frame with valid credentials was built. */
    uint64_t session_id, opened_ms;
    struct bytes unsent, last_frame;
    unsigned frames; /* Number of frames queued so far. */

    /* The current exchange. */
    const char *mechanism;
    bool has_bare_tokens;
    unsigned tokens;
    size_t challenge_from; /* The challenge follows this position in the node's output. */
    struct scram_client scram;
};

struct scenario {
    struct local_nodes cluster;
    struct node *node;
    struct caller callers[CALLERS];
    struct generator generator; /* Its reader holds the rest of the input. */
    bool has_user, has_changed_user;
    bool is_password_known;  /* True once any caller of this input knows the password. */
    uint64_t trusted_events; /* The part of count_protected_events that is accounted for. */
};

static struct scenario scenario; /* Starting a node for every input would take most of the time. */

/* ---- frames ---- */

/* Appends `c->last_frame` to the unsent bytes. */
static void queue_frame(struct caller *c)
{
    if (c->unsent.size < UNSENT_MAX_BYTES)
        bytes_append(&c->unsent, c->last_frame.data, c->last_frame.size);
    c->frames++;
}

/* Repeats the last frame some number of times, or until the connection is next to its frame limit. */
static void repeat_frame(struct caller *c, uint8_t choice)
{
    unsigned total = choice < 64 ? c->frames + choice % REPEATS_MAX : PRELOGIN_FRAMES_MAX - 1 + choice % 3u;
    while (c->frames < total)
        queue_frame(c);
}

static void queue_native(struct caller *c, uint16_t type, const ProtobufCMessage *message)
{
    size_t size = protobuf_c_message_get_packed_size(message);
    bytes_clear(&c->last_frame);
    unsigned char *out = bytes_extend(&c->last_frame, FRAME_HEAD_SIZE + size);
    frame_head_encode(out, type, 0, (uint64_t)++c->client.correlation, size, 0);
    protobuf_c_message_pack(message, out + FRAME_HEAD_SIZE);
    queue_frame(c);
}

static void queue_kafka(struct caller *c, int16_t key, int version, const void *request)
{
    struct kafka_request_header header = {key, (int16_t)version, ++c->client.correlation,
                                          kafka_string_of("fuzz")};
    bytes_clear(&c->last_frame);
    bytes_put_u32(&c->last_frame, 0);
    kafka_request_header_encode(&header, &c->last_frame);
    ASSERT(kafka_encode(KAFKA_REQUEST, key, header.api_version, request, &c->last_frame) == 0);
    store_be32(c->last_frame.data, (uint32_t)(c->last_frame.size - LENGTH_SIZE));
    queue_frame(c);
}

static void queue_greeting(struct caller *c, uint8_t choice)
{
    Flotilla__HelloRequest hello = FLOTILLA__HELLO_REQUEST__INIT;
    hello.min_version = FRAME_PROTOCOL_MIN;
    hello.max_version = FRAME_PROTOCOL_MAX;
    if (choice & 1)
        hello.client_id = (char *)(uintptr_t)FRAME_ADMIN_CLIENT_ID;
    if (c->is_kafka)
        queue_kafka(c, KAFKA_API_API_VERSIONS, choice % 4, &kafka_api_versions_request_default);
    else
        queue_native(c, FRAME_HELLO, &hello.base);
    c->has_greeted = true;
}

static void queue_request(struct caller *c, struct generator *g, uint8_t choice)
{
    arena_reset(&g->arena);
    if (c->is_kafka) {
        const struct kafka_api *api = kafka_api_at(choice % kafka_api_count());
        queue_kafka(c, api->key, api->newest_version, generate_kafka(g, api->request_type()));
        return;
    }
    uint16_t type = choice % NATIVE_REQUEST_TYPES;
    if (dispatch_request_descriptor(type) != NULL)
        queue_native(c, type, generate_native(g, dispatch_request_descriptor(type)));
}

/* Queues a length next to one of the limits, and that many zeros unless they exceed every limit. */
static void queue_zero_frame(struct caller *c, uint8_t choice)
{
    enum { LIMIT = PRELOGIN_FRAME_MAX_SIZE - LENGTH_SIZE };
    static const uint32_t lengths[] = {0,     1,         7,         8,         10, 19, 20, PRELOGIN_READ_SIZE,
                                       LIMIT, LIMIT + 1, INT32_MAX, UINT32_MAX};
    uint32_t length = lengths[choice % COUNT(lengths)];
    size_t size = LENGTH_SIZE + (length <= LIMIT + 1 ? length : FRAME_HEAD_SIZE);
    bytes_clear(&c->last_frame);
    (c->is_kafka ? store_be32 : store_le32)(memset(bytes_extend(&c->last_frame, size), 0, size), length);
    queue_frame(c);
}

/* ---- exchanges ---- */

static void begin_exchange(struct caller *c, uint8_t choice)
{
    static const char *const mechanisms[] = {"SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "OAUTHBEARER"};
    c->mechanism = mechanisms[choice % COUNT(mechanisms)];
    c->has_bare_tokens = c->is_kafka && (choice & 4);
    c->tokens = 0;
    struct kafka_sasl_handshake_request request = {kafka_string_of(c->mechanism)};
    if (c->is_kafka)
        queue_kafka(c, KAFKA_API_SASL_HANDSHAKE, c->has_bare_tokens ? 0 : 1, &request);
}

static void queue_token(struct caller *c, const void *token, size_t size)
{
    if (c->has_bare_tokens) {
        bytes_clear(&c->last_frame);
        bytes_put_u32(&c->last_frame, (uint32_t)size);
        bytes_append(&c->last_frame, token, size);
        queue_frame(c);
    } else if (c->is_kafka) {
        struct kafka_sasl_authenticate_request request = {{token, (int32_t)size}};
        queue_kafka(c, KAFKA_API_SASL_AUTHENTICATE, (int)(size % 3), &request);
    } else {
        Flotilla__AuthenticateRequest request = FLOTILLA__AUTHENTICATE_REQUEST__INIT;
        if (c->tokens == 0)
            request.mechanism = (char *)(uintptr_t)c->mechanism;
        request.token = (ProtobufCBinaryData){size, (uint8_t *)(uintptr_t)token};
        queue_native(c, FRAME_AUTHENTICATE, &request.base);
    }
    c->tokens++;
}

/* Finds the server-first-message in the node's output, whichever frame carries it. */
static bool receive_challenge(struct caller *c)
{
    static const char first[] = "r=" SCRAM_CLIENT_NONCE, last[] = ",i=4096";
    const struct bytes *in = &c->client.input;
    if (c->scram.first[0] == '\0' || in->size == c->challenge_from)
        return false;
    const unsigned char *end = in->data + in->size, *from = in->data + c->challenge_from;
    from = memmem(from, (size_t)(end - from), first, strlen(first));
    const unsigned char *to = from != NULL ? memmem(from, (size_t)(end - from), last, strlen(last)) : NULL;
    /* A corrupted first message can put anything into the nonce, or make it longer than the client allows. */
    if (to == NULL || to - from > SASL_CLIENT_TEXT_SIZE / 8)
        return false;
    scram_client_receive(&c->scram, from, (size_t)(to - from) + strlen(last));
    return true;
}

/* Queues the token that a client would send next. A quarter of the choices have wrong credentials. */
static void queue_next_token(struct scenario *s, struct caller *c, uint8_t choice)
{
    bool is_password_wrong = choice / 8 % 8 == 1;
    const char *user = choice / 8 % 8 == 2 ? "nobody" : USER;
    const char *password = is_password_wrong ? "wrong" : test_password(USER);
    if (strncmp(c->mechanism, "SCRAM", 5) != 0) {
        char token[SASL_CLIENT_TEXT_SIZE];
        queue_token(c, token, (size_t)snprintf(token, sizeof(token), "%c%s%c%s", 0, user, 0, password));
    } else if (c->tokens > 0 && receive_challenge(c)) {
        scram_client_prove(&c->scram, password);
        queue_token(c, c->scram.final, strlen(c->scram.final));
    } else {
        scram_client_start(&c->scram, strstr(c->mechanism, "256") ? SCRAM_SHA_256 : SCRAM_SHA_512, user);
        c->challenge_from = c->client.input.size;
        queue_token(c, c->scram.first, strlen(c->scram.first));
        return;
    }
    c->knows_password |= !is_password_wrong;
    s->is_password_known |= c->knows_password;
}

static void send_some(struct caller *c, size_t size)
{
    if (size > c->unsent.size)
        size = c->unsent.size;
    if (size == 0)
        return;
    kafka_client_send_bytes(&c->client, c->unsent.data, size);
    c->unsent.size -= size;
    memmove(c->unsent.data, c->unsent.data + size, c->unsent.size);
}

/* Runs an exchange up to its last token, which stays unsent so that later steps can append to it. */
static void log_in(struct scenario *s, struct caller *c, uint8_t choice)
{
    if (!c->has_greeted)
        queue_greeting(c, 0);
    begin_exchange(c, choice);
    queue_next_token(s, c, choice);
    if (strncmp(c->mechanism, "SCRAM", 5) != 0)
        return;
    send_some(c, SIZE_MAX);
    run_loop_for(s->cluster.env, ROUND_TRIP_MS);
    queue_next_token(s, c, choice);
}

/* ---- checks ---- */

/* Returns the number of events that only a client with a password may cause. */
static uint64_t count_protected_events(const struct node *node)
{
    uint64_t count = 0;
    for (unsigned type = 0; type < NATIVE_REQUEST_TYPES; type++)
        if (type != FRAME_HELLO && type != FRAME_AUTHENTICATE)
            count += native_frontend(&node->server)->requests[type];
    for (int key = 0; key < KAFKA_KEYS; key++)
        if (key != KAFKA_API_API_VERSIONS && key != KAFKA_API_SASL_HANDSHAKE &&
            key != KAFKA_API_SASL_AUTHENTICATE)
            count += kafka_frontend(&node->server)->requests[key];
    for (unsigned method = 0; method < LOGIN_METHODS; method++)
        count += node->service.sessions.logins->outcomes[method][LOGIN_SUCCESS];
    return count;
}

/* Returns the node's side of the caller's connection, or NULL if the node has closed it. */
static const struct connection *find_connection(struct scenario *s, const struct caller *c)
{
    LIST_FOR_EACH (node, &s->node->server.connections) {
        const struct connection *connection = LIST_ITEM(node, struct connection, node);
        if (connection->session.id == c->session_id)
            return connection;
    }
    return NULL;
}

static void check_caller(struct scenario *s, const struct caller *c)
{
    const struct connection *connection = find_connection(s, c);
    if (connection != NULL && connection->session.is_authenticated) {
        ASSERT(c->knows_password && strcmp(connection->session.user, USER) == 0);
        ASSERT(s->has_user || !connection_is_open(connection));
    }
    if (c->knows_password)
        return;
    ASSERT(c->client.input.size <= OUTPUT_MAX_BYTES);
    ASSERT(c->client.wire.ended ||
           env_now_ms(s->cluster.env) <= c->opened_ms + PRELOGIN_TIMEOUT_MS + MARGIN_MS);
}

static void check(struct scenario *s)
{
    for (unsigned i = 0; i < CALLERS; i++)
        if (s->callers[i].is_open)
            check_caller(s, &s->callers[i]);
    ASSERT(s->is_password_known || count_protected_events(s->node) == s->trusted_events);
}

/* ---- steps ---- */

static void open_caller(struct scenario *s, struct caller *c, bool is_kafka)
{
    *c = (struct caller){.is_open = true, .is_kafka = is_kafka, .mechanism = "SCRAM-SHA-256"};
    bytes_init(&c->unsent);
    bytes_init(&c->last_frame);
    kafka_client_open(&c->client, s->cluster.env,
                      is_kafka ? node_kafka_port(s->node) : node_client_port(s->node));
    run_loop_for(s->cluster.env, ROUND_TRIP_MS);
    c->opened_ms = env_now_ms(s->cluster.env);
    LIST_FOR_EACH (node, &s->node->server.connections) {
        uint64_t id = LIST_ITEM(node, struct connection, node)->session.id;
        c->session_id = id > c->session_id ? id : c->session_id;
    }
}

static void close_caller(struct caller *c)
{
    if (!c->is_open)
        return;
    kafka_client_close(&c->client);
    bytes_close(&c->unsent);
    bytes_close(&c->last_frame);
    c->is_open = false;
}

/* Creates the user, or replaces its credentials. The password stays the same. */
static void set_user(struct client *admin, bool create, unsigned salt_number)
{
    json_t *list = json_array();
    for (enum scram_mechanism m = SCRAM_SHA_256; m <= SCRAM_SHA_512; m++) {
        struct scram_verifier v = {.mechanism = m,
                                   .iterations = SCRAM_ITERATIONS_MIN,
                                   .salt = {(uint8_t)salt_number},
                                   .salt_size = SCRAM_SALT_SIZE};
        uint8_t salted[SCRAM_KEY_MAX];
        test_salt_password(&v, test_password(USER), salted);
        json_array_append_new(list, credential_to_json(&v, salted));
    }
    char *text = json_dumps(list, 0);
    ASSERT(client_run(admin, NULL, create ? "createUser" : "setPassword", "{'%s': '%s', 'credentials': %s}",
                      create ? "name" : "user", USER, text) == 0);
    free(text);
    json_decref(list);
}

static void change_user(struct scenario *s, bool should_exist, unsigned salt_number)
{
    struct client admin;
    if (!should_exist && !s->has_user)
        return;
    local_nodes_connect(&s->cluster, 0, &admin);
    if (should_exist)
        set_user(&admin, !s->has_user, salt_number);
    else
        ASSERT(client_run(&admin, NULL, "deleteUser", "{'user': '%s'}", USER) == 0);
    client_close(&admin);
    run_loop_for(s->cluster.env, ROUND_TRIP_MS);
    s->trusted_events += 2; /* The login and the request. */
    s->has_user = should_exist;
    s->has_changed_user = true;
}

static void act(struct scenario *s, struct caller *c, enum action action, uint8_t choice)
{
    struct reader *input = &s->generator.input;
    size_t raw_size = choice < reader_left(input) ? choice : reader_left(input);
    switch (action) {
    case GREET:
        queue_greeting(c, choice);
        break;
    case BEGIN_EXCHANGE:
        begin_exchange(c, choice);
        break;
    case NEXT_TOKEN:
        queue_next_token(s, c, choice);
        break;
    case RAW_TOKEN:
        queue_token(c, reader_bytes(input, raw_size), raw_size);
        break;
    case REQUEST:
        queue_request(c, &s->generator, choice);
        break;
    case RAW_BYTES:
        bytes_clear(&c->last_frame);
        bytes_append(&c->last_frame, reader_bytes(input, raw_size), raw_size);
        queue_frame(c);
        break;
    case ZERO_FRAME:
        queue_zero_frame(c, choice);
        break;
    case REPEAT_FRAME:
        repeat_frame(c, choice);
        break;
    case CORRUPT_BYTE:
        if (c->unsent.size > 0)
            c->unsent.data[c->unsent.size - 1 - choice % c->unsent.size] ^= reader_u8(input);
        break;
    case CHANGE_USER:
        change_user(s, choice & 1, (choice >> 1) % SALTS);
        break;
    case CLOSE:
    case WAIT:
        break;
    case LOG_IN:
    default:
        log_in(s, c, choice);
        break;
    }
}

/* The low two bits of `how` select nothing, everything, one piece, or many pieces. The rest is their size. */
static void send_unsent(struct scenario *s, struct caller *c, uint8_t how)
{
    size_t piece_size = 1 + (how >> 2);
    unsigned mode = how % 4;
    for (unsigned i = 1; mode == 3 && i < WRITES_MAX && c->unsent.size > piece_size; i++) {
        send_some(c, piece_size);
        run_loop_for(s->cluster.env, 1);
    }
    if (mode != 0)
        send_some(c, mode == 2 ? piece_size : SIZE_MAX);
}

/* Five input bytes select the caller and its protocol, the action, its variant, the writes, and the end: a
 * frame of zeros behind the action, and a pause. Some actions read further bytes. */
static void step(struct scenario *s)
{
    /* Most pauses are short. The others end just before one of the node's timers. */
    static const uint64_t pauses_ms[16] = {0,
                                           0,
                                           0,
                                           0,
                                           0,
                                           1,
                                           1,
                                           ROUND_TRIP_MS,
                                           ROUND_TRIP_MS,
                                           ROUND_TRIP_MS,
                                           LOGIN_FAILURE_DELAY_MS - 1,
                                           CONNECTION_LINGER_MS - 1,
                                           CONNECTION_FINISH_TIMEOUT_MS - 1,
                                           SESSION_MS - ROUND_TRIP_MS,
                                           SESSION_MS - 1,
                                           PRELOGIN_TIMEOUT_MS - 2 * ROUND_TRIP_MS};
    struct reader *input = &s->generator.input;
    uint8_t who = reader_u8(input), action = reader_u8(input) % ACTIONS, choice = reader_u8(input);
    uint8_t how = reader_u8(input), end = reader_u8(input), pause = end % 16, tail = end / 16;
    unsigned index = who / 2 % 8; /* Most steps continue the first caller's connection. */
    struct caller *c = &s->callers[index < CALLERS ? index : 0];
    if (c->is_open && c->client.wire.ended)
        close_caller(c);
    if (!c->is_open)
        open_caller(s, c, who & 1);
    act(s, c, action, choice);
    if (tail >= FIRST_TAIL)
        queue_zero_frame(c, tail % 2 == 0 ? 0 : choice);
    send_unsent(s, c, how);
    if (action == CLOSE)
        close_caller(c);
    if (pauses_ms[pause] > 0)
        run_loop_for(s->cluster.env, pauses_ms[pause]);
    check(s);
}

/* ---- setup and the end of an input ---- */

static void adjust(struct node_config *config)
{
    /* Few timers make the wait for the deadline cheap. */
    config->offsets_partitions = 1;
    config->heartbeat_ms = 500;
    config->election_timeout_ms = 5000;
    config->security.audit_log_bytes = 1024 * 1024;
    config->security.session_lifetime_ms = SESSION_MS;
}

static void tear_down(void)
{
    local_nodes_close(&scenario.cluster);
    arena_close(&scenario.generator.arena);
}

static void set_up(struct scenario *s)
{
    static const char *const users[] = {NULL};
    setenv("CMOCKA_TEST_ABORT", "1", 0); /* The test helpers use cmocka's assertions. */
    local_nodes_open_with_users(&s->cluster, 1, 1, users, adjust);
    s->node = s->cluster.nodes[0];
    s->has_changed_user = true;
    arena_init(&s->generator.arena, ARENA_LIMIT);
    atexit(tear_down);
}

static bool have_all_ended(void *data)
{
    struct scenario *s = data;
    bool have_ended = true;
    for (unsigned i = 0; i < CALLERS; i++) {
        if (s->callers[i].is_open) {
            check_caller(s, &s->callers[i]);
            have_ended &= s->callers[i].client.wire.ended;
        }
    }
    return have_ended;
}

static bool is_idle(void *data)
{
    const struct server *s = data;
    return s->connection_count == 0 && s->live_requests == 0 && s->pool.held_bytes == 0 &&
           s->requests_bytes == 0 && s->unsent_bytes == 0;
}

static void finish(struct scenario *s)
{
    const uint64_t timeout_ns = (PRELOGIN_TIMEOUT_MS + CLOSE_MS) * UINT64_C(1000000);
    for (unsigned i = 0; i < CALLERS; i++)
        if (s->callers[i].is_open)
            send_some(&s->callers[i], SIZE_MAX);
    ASSERT(sim_run_until(s->cluster.sim, timeout_ns, have_all_ended, s));
    for (unsigned i = 0; i < CALLERS; i++)
        close_caller(&s->callers[i]);
    ASSERT(sim_run_until(s->cluster.sim, timeout_ns, is_idle, &s->node->server));
    check(s);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct scenario *s = &scenario;
    if (s->node == NULL)
        set_up(s);
    if (s->has_changed_user)
        change_user(s, true, 0);
    s->has_changed_user = s->is_password_known = false;
    s->trusted_events = count_protected_events(s->node);
    reader_init(&s->generator.input, data, size);
    for (unsigned i = 0; i < STEPS_MAX && reader_left(&s->generator.input) > 0; i++)
        step(s);
    finish(s);
    return 0;
}
