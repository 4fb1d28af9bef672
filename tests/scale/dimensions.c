/* The kinds of state. The small size of each exceeds the read-ahead and the other fixed amounts of work. */
#include "proto/util/memory.h"
#include "tests/scale/scale.h"
#include <inttypes.h>

enum { DAY_MS = 86400000, BODY_SIZE = 500, KEYS_IN_ORDER = 100 };

/* Waits only for the last message of a step. */
static void store(struct world *w, unsigned n, const char *subject, const char *headers, const char *body)
{
    if ((n + 1) % FILL_STEP == 0)
        world_nats(w, subject, headers, body);
    else
        nats_client_publish(&w->nats, subject, NULL, headers, body);
}

static void fill_backlog(struct world *w, unsigned first)
{
    const char *body = FORMAT("%*s", BODY_SIZE, "");
    for (unsigned n = first; n < first + FILL_STEP; n++)
        world_publish(w, "", "q", "", body);
    world_await_confirms(w);
    for (unsigned n = first; n < first + FILL_STEP; n++)
        world_publish(w, "", "o.fifo", FORMAT("flotilla-key=k%u", n % KEYS_IN_ORDER), body);
    world_await_confirms(w);
    for (unsigned n = first; n < first + FILL_STEP; n++)
        store(w, n, "s.backlog", NULL, body);
    assert_int_equal(produce(&w->native, w->topic_id, 0, body, FILL_STEP, -1, NULL), 0);
}

static void fill_delayed(struct world *w, unsigned first)
{
    for (unsigned n = first; n < first + FILL_STEP; n++) {
        int64_t due_ms = sim_wall_ms(w->cluster.sim) + DAY_MS + (int64_t)sim_random(w->cluster.sim, DAY_MS);
        world_publish(w, "", "q", FORMAT("flotilla-due=%" PRId64, due_ms), FORMAT("%100u", n));
    }
    world_await_confirms(w);
}

/* Every third message of `q` is acknowledged, which splits the rest into many ranges. More would start the
 * surveys of relocation.c, which are background work at a limited rate. In `o.fifo`, the first
 * message blocks all others. */
static void fill_unacknowledged(struct world *w, unsigned first)
{
    for (unsigned i = 0; i < 3 * FILL_STEP / 2; i++)
        world_publish(w, "", "q", "", "held");
    world_await_confirms(w);
    amqp_client_consume(&w->holder, "q", "holder");
    for (unsigned i = 0; i < 3 * FILL_STEP / 2; i++) {
        uint64_t tag = amqp_client_delivery(&w->holder, "held");
        if (i % 3 == 1)
            amqp_client_send(&w->holder, METHOD(BASIC_ACK, .delivery_tag = tag));
    }
    amqp_client_call(&w->holder, METHOD(BASIC_CANCEL, .consumer_tag = TEXT("holder")));
    for (unsigned n = first; n < first + FILL_STEP; n++)
        world_publish(w, "", "o.fifo", "flotilla-key=blocked", "held");
    world_await_confirms(w);
    amqp_client_send(&w->holder, METHOD(BASIC_GET, .queue = TEXT("o.fifo")));
    amqp_client_expect(&w->holder, first == 0 ? AMQP_BASIC_GET_OK : AMQP_BASIC_GET_EMPTY);
}

/* The updates of random keys leave gaps in the log. */
static void fill_keys(struct world *w, unsigned first)
{
    for (unsigned n = first; n < first + FILL_STEP; n++) {
        store(w, n, FORMAT("$KV.B.k%u", n), NULL, FORMAT("%100u", n));
        store(w, n, FORMAT("$KV.B.k%" PRIu64, sim_random(w->cluster.sim, n + 1)), NULL, FORMAT("%100u", n));
    }
}

static void fill_ids(struct world *w, unsigned first)
{
    for (unsigned n = first; n < first + FILL_STEP; n++) {
        world_publish(w, "", "q", FORMAT("flotilla-dedup-id=old%u", n), FORMAT("%100u", n));
        store(w, n, "s.ids", FORMAT("Nats-Msg-Id: old%u\r\n", n), FORMAT("%100u", n));
    }
    world_await_confirms(w);
    world_call(w, "purgeQueue", "{'queue': 'q'}");
}

static void fill_queues(struct world *w, unsigned first)
{
    uint64_t correlations[FILL_STEP];
    for (unsigned n = first; n < first + FILL_STEP; n++)
        correlations[n - first] = client_send_operation(&w->admin, "putQueue", "{'queue': 'q%u'}", n);
    for (unsigned n = first; n < first + FILL_STEP; n++) {
        assert_int_equal(client_wait_operation(&w->admin, correlations[n - first], NULL), 0);
        world_publish(w, "", FORMAT("q%u", n), "", "body");
        world_await_confirms(w);
    }
}

static void fill_bindings(struct world *w, unsigned first)
{
    for (unsigned n = first; n < first + FILL_STEP; n++) {
        amqp_client_bind(&w->amqp, "other", "amq.direct", FORMAT("k%u", n));
        amqp_client_bind(&w->amqp, "other", "amq.topic", FORMAT("*.k%u.#", n));
        amqp_client_call(&w->amqp, METHOD(QUEUE_BIND, .queue = TEXT("other"), .exchange = TEXT("amq.headers"),
                                          .arguments = amqp_client_table(&w->amqp, FORMAT("to=k%u", n))));
    }
}

/* Each group has an offset, and every other one a member. */
static void fill_groups(struct world *w, unsigned first)
{
    for (unsigned n = first; n < first + FILL_STEP; n++) {
        world_native(w, FRAME_COMMIT_OFFSETS, FORMAT("group=g%u offsets.topic_id=$ID", n), NULL);
        if (n % 2 == 0)
            continue;
        const struct kafka_join_group_response *joined =
            world_kafka(w, KAFKA_API_JOIN_GROUP, 3,
                        FORMAT("group_id=g%u session_timeout_ms=600000 rebalance_timeout_ms=9000 "
                               "protocol_type=x protocols.name=y",
                               n));
        world_kafka(w, KAFKA_API_SYNC_GROUP, 3,
                    FORMAT("group_id=g%u generation_id=%d member_id=%.*s", n, joined->generation_id,
                           joined->member_id.size, joined->member_id.data));
    }
}

/* Adds a connection of each protocol. They last until the process ends. */
static void fill_connections(struct world *w, unsigned first)
{
    for (unsigned n = first; n < first + FILL_STEP; n++) {
        struct {
            struct client native;
            struct kafka_client kafka;
            struct amqp_client amqp;
            struct nats_client nats;
        } *c = memory_zalloc(sizeof(*c));
        local_nodes_connect(&w->cluster, LEADER, &c->native);
        kafka_client_open(&c->kafka, w->cluster.env, node_kafka_port(w->cluster.nodes[LEADER]));
        kafka_client_call_text(&c->kafka, KAFKA_API_METADATA, 9, "topics.name=t");
        world_open_amqp(w, &c->amqp, GATEWAY);
        world_open_nats(w, &c->nats);
        nats_client_send(&c->nats, "SUB idle.%u 1\r\n", n);
    }
}

/* Runs an operation for each number of a step. `format` has one %u. */
static void call_for_step(struct world *w, unsigned first, const char *operation, const char *format)
{
    uint64_t correlations[FILL_STEP];
    for (unsigned i = 0; i < FILL_STEP; i++)
        correlations[i] = client_send_operation(&w->admin, operation, format, first + i);
    for (unsigned i = 0; i < FILL_STEP; i++)
        if (client_wait_operation(&w->admin, correlations[i], NULL) != 0)
            fail_msg("%s: %s", operation, w->admin.message);
}

static void fill_users(struct world *w, unsigned first)
{
    call_for_step(w, first, "createUser", "{'name': 'u%u', " WORLD_CREDENTIALS "}");
}

/* Each number adds a rule of the clients' own user and of their role, a role with a member, and a scope. */
static void fill_acls(struct world *w, unsigned first)
{
    call_for_step(
        w, first, "createAcls",
        "{'rules': [{'principal': 'User:" WORLD_USER
        "', 'operation': 'read', 'resource': 'topic', 'name': 't%1$u'}, "
        "{'principal': 'Role:clients', 'operation': 'all', 'resource': 'queue', 'pattern': 'prefixed', "
        "'name': 'q%1$u', 'permission': 'deny'}, "
        "{'principal': 'Role:r%1$u', 'operation': 'read', 'resource': 'queue', 'name': 'q'}, "
        "{'principal': 'User:u%1$u', 'operation': 'assume', 'resource': 'role', 'name': 'r%1$u'}, "
        "{'principal': 'User:u%1$u', 'operation': 'alter', 'resource': 'scope', 'name': 'team%1$u-'}]}");
}

static void fill_quotas(struct world *w, unsigned first)
{
    call_for_step(w, first, "alterQuota",
                  "{'user': 'u%u', 'storage_bytes': 1000000, 'produce_bytes_per_s': 1000000}");
}

/* Name each row in tests/scale/CMakeLists.txt, which makes a test of it. */
const struct dimension dimensions[] = {
    {"backlog", 3000, fill_backlog, .has_users = false},
    {"delayed", 10000, fill_delayed, .has_users = false},
    {"unacknowledged", 2000, fill_unacknowledged, .has_users = false},
    {"keys", 5000, fill_keys, .has_users = false},
    {"ids", 10000, fill_ids, .has_users = false},
    {"queues", 150, fill_queues, .has_users = true},
    {"bindings", 300, fill_bindings, .has_users = false},
    {"groups", 500, fill_groups, .has_users = false},
    {"connections", 250, fill_connections, .has_users = false},
    {"users", 1000, fill_users, .has_users = true},
    {"acls", 500, fill_acls, .has_users = true},
    {"quotas", 1000, fill_quotas, .has_users = true},
    {0},
};
