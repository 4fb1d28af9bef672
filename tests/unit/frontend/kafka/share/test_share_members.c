/* Runs random histories of a share group's members on three simulated nodes. The members join, leave, change
 * their subscription, lose responses and time out, while topics grow and the coordinator moves or fails. */
#include "node/app/node_internal.h"
#include "node/base/prng.h"
#include "node/env/env_ops.h"
#include "node/service/groups/group_op.h"
#include "node/service/groups/share_groups.h"
#include "proto/kafka/errors.h"
#include "proto/util/units.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/protocols/kafka_client.h"

#include "tests/runner/c_test.h"

enum {
    NODES = LOCAL_NODES_MAX,
    MEMBERS = 4,
    TOPICS = 2,
    STEPS = 250,
    SESSION_MS = 3000,
    EXPIRY_DELAY_MS = 1100, /* A coordinator looks for ended sessions once a second. */
    RETRY_MS = 20,
    RETRIES_MAX = 1000,
    SABOTAGE_SEEDS = 10,
};

struct topic {
    const char *name;
    uint8_t id[TOPIC_ID_SIZE];
    int32_t partitions;
};

struct member {
    /* The state of a client. */
    const struct topic *subscribed;
    struct topic assigned;
    int32_t epoch;
    bool has_sent_subscription;
    /* The last heartbeat that a coordinator accepted. The times are 0 after a leave. */
    uint64_t sent_ms, accepted_ms;
    int32_t leader_epoch;
};

static struct history {
    struct local_nodes cluster;
    struct kafka_client clients[NODES];
    struct topic topics[TOPICS];
    struct member members[MEMBERS];
    struct prng random;
    enum sabotage sabotage;
    const char *violation;
} h;

#define CALL(node, api, ...)                                                                                 \
    kafka_client_call_text(&h.clients[node], KAFKA_API_##api, newest_version(KAFKA_API_##api), __VA_ARGS__)
#define ERROR_OF(node, api, ...) kafka_response_first_error(KAFKA_API_##api, CALL(node, api, __VA_ARGS__))

static unsigned draw(unsigned limit)
{
    return (unsigned)prng_below(&h.random, limit);
}

static uint64_t now_ms(void)
{
    return sim_now_ns(h.cluster.sim) / NS_PER_MS;
}

static void run_ms(uint64_t ms)
{
    sim_run_for(h.cluster.sim, ms * NS_PER_MS);
}

static void check(bool condition, const char *violation)
{
    if (!condition && h.violation == NULL)
        h.violation = violation;
}

/* ---- the coordinator ---- */

static struct partition *offsets_replica(unsigned node)
{
    const struct service *s = &h.cluster.nodes[node]->service;
    return broker_partition(s->broker, group_partition(s, "g")->raft_group_id);
}

/* Returns 0 unless the node coordinates the group. */
static int32_t leader_epoch_at(unsigned node)
{
    uint32_t leader_id;
    int32_t epoch = 0;
    if (group_local_coordinator(&h.cluster.nodes[node]->service, "g") != NULL)
        (void)partition_check_leader(offsets_replica(node), &leader_id, &epoch);
    return epoch;
}

/* Waits for a coordinator and returns its node. */
static unsigned await_coordinator(void)
{
    for (unsigned retries = 0;; retries++, run_ms(RETRY_MS)) {
        assert_true(retries < RETRIES_MAX);
        for (unsigned node = 0; node < NODES; node++)
            if (leader_epoch_at(node) > 0)
                return node;
    }
}

static void connect_to(unsigned node)
{
    struct env *env = local_nodes_env(&h.cluster, node);
    env->sabotage = h.sabotage;
    kafka_client_open(&h.clients[node], env, node_kafka_port(h.cluster.nodes[node]));
}

static void on_transferred(void *data, int status)
{
    (void)data;
    (void)status;
}

static void transfer(unsigned node)
{
    uint32_t target_id = (node + 1 + draw(NODES - 1)) % NODES + 1;
    (void)raft_group_transfer(partition_group(offsets_replica(node)), target_id, on_transferred, NULL);
    run_ms(100);
}

static void isolate(unsigned node)
{
    sim_host_isolate(h.cluster.hosts[node]);
    run_ms(4000);
    sim_heal_all(h.cluster.sim);
    run_ms(2000);
}

static void restart(unsigned node)
{
    kafka_client_close(&h.clients[node]);
    local_nodes_stop_node(&h.cluster, node, false);
    local_nodes_start_node(&h.cluster, node);
    connect_to(node);
    run_ms(2000);
}

static void grow(unsigned node, struct topic *t)
{
    assert_int_equal(ERROR_OF(node, CREATE_PARTITIONS,
                              "topics.name=%s topics.count=%d topics.assignments=null timeout_ms=20000",
                              t->name, ++t->partitions),
                     0);
    run_ms(1000);
}

/* ---- members ---- */

static void apply_response(struct member *m, const struct kafka_share_heartbeat_response *r)
{
    check(r->member_epoch > 0 && r->member_epoch >= m->epoch, "a member's epoch decreased");
    m->epoch = r->member_epoch;
    m->has_sent_subscription = true;
    if (r->assignment != NULL) {
        assert_int_equal(r->assignment->topic_partitions.count, 1);
        memcpy(m->assigned.id, r->assignment->topic_partitions.items[0].topic_id.bytes, TOPIC_ID_SIZE);
        m->assigned.partitions = r->assignment->topic_partitions.items[0].partitions.count;
    }
    check(memcmp(m->assigned.id, m->subscribed->id, TOPIC_ID_SIZE) == 0 &&
              m->assigned.partitions == m->subscribed->partitions,
          "a member's assignment differs from its subscription");
}

static bool has_session(const struct member *m, unsigned node)
{
    return m->leader_epoch == leader_epoch_at(node) && m->sent_ms > 0 && now_ms() < m->sent_ms + SESSION_MS;
}

/* Returns true if the coordinator has accepted the heartbeat. */
static bool try_heartbeat(struct member *m, unsigned node, bool loses_response)
{
    uint64_t sent_ms = now_ms();
    int32_t leader_epoch = leader_epoch_at(node);
    const struct kafka_share_heartbeat_response *r = CALL(
        node, SHARE_GROUP_HEARTBEAT, "group_id=g member_id=%td member_epoch=%d subscribed_topic_names=%s",
        m - h.members, m->epoch, m->has_sent_subscription ? "null" : m->subscribed->name);
    if (r->error_code == 0) {
        m->sent_ms = sent_ms;
        m->accepted_ms = now_ms();
        m->leader_epoch = leader_epoch;
        if (!loses_response)
            apply_response(m, r);
    } else if (r->error_code == KAFKA_ERR_UNKNOWN_MEMBER_ID) {
        check(!has_session(m, node), "a member was rejected during its session");
        *m = (struct member){.subscribed = m->subscribed};
    } else {
        check(r->error_code == KAFKA_ERR_NOT_COORDINATOR ||
                  r->error_code == KAFKA_ERR_COORDINATOR_NOT_AVAILABLE ||
                  r->error_code == KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS,
              "a heartbeat got an error that clients do not retry");
        check(memmem(r->error_message.data, (size_t)r->error_message.size, "partition", 9) == NULL,
              "an error of a group speaks of a partition");
    }
    return r->error_code == 0;
}

static void heartbeat(struct member *m, bool loses_response)
{
    for (unsigned retries = 0; !try_heartbeat(m, await_coordinator(), loses_response); retries++) {
        assert_true(retries < RETRIES_MAX);
        run_ms(RETRY_MS);
    }
}

static void subscribe(struct member *m, const struct topic *t)
{
    m->subscribed = t;
    m->has_sent_subscription = false;
}

static void leave(struct member *m, unsigned node)
{
    if (ERROR_OF(node, SHARE_GROUP_HEARTBEAT, "group_id=g member_id=%td member_epoch=%d", m - h.members,
                 SHARE_LEAVE) == 0)
        *m = (struct member){.subscribed = m->subscribed};
}

static void check_description(unsigned node)
{
    uint64_t asked_ms = now_ms();
    const struct kafka_share_describe_response *r = CALL(node, SHARE_GROUP_DESCRIBE, "group_ids=g");
    const struct kafka_share_describe_group *g = &r->groups.items[0];
    bool is_listed[MEMBERS] = {false};
    check(g->error_code != KAFKA_ERR_GROUP_ID_NOT_FOUND, "the group has disappeared");
    for (int32_t i = 0; i < g->members.count; i++)
        is_listed[g->members.items[i].member_id.data[0] - '0'] = true;
    for (unsigned i = 0; g->error_code == 0 && i < MEMBERS; i++) {
        const struct member *m = &h.members[i];
        check(is_listed[i] || !has_session(m, node), "a member is missing during its session");
        check(!is_listed[i] || m->accepted_ms > 0, "a member that has left is listed");
        check(!is_listed[i] || asked_ms < m->accepted_ms + SESSION_MS + EXPIRY_DELAY_MS,
              "a member is listed after its session");
    }
}

/* ---- histories ---- */

static void step(void)
{
    struct member *m = &h.members[draw(MEMBERS)];
    unsigned node = await_coordinator(), choice = draw(100);
    if (choice < 50)
        heartbeat(m, choice < 8);
    else if (choice < 62)
        subscribe(m, &h.topics[draw(TOPICS)]);
    else if (choice < 74)
        leave(m, node);
    else if (choice < 93)
        transfer(node);
    else if (choice < 97)
        run_ms(draw(2 * SESSION_MS));
    else if (choice < 98)
        grow(node, &h.topics[draw(TOPICS)]);
    else if (choice < 99)
        isolate(node);
    else
        restart(node);
    check_description(await_coordinator());
}

static void adjust(struct node_config *config)
{
    config->offsets_partitions = 1;
}

static void set_up(uint64_t seed, enum sabotage sabotage)
{
    struct client admin;
    h = (struct history){.topics = {{"a", .partitions = 1}, {"b", .partitions = 1}}, .sabotage = sabotage};
    prng_init(&h.random, seed);
    local_nodes_open_simulated(&h.cluster, seed, NODES, adjust);
    local_nodes_connect(&h.cluster, 0, &admin);
    for (unsigned i = 0; i < TOPICS; i++)
        create_topic(&admin, h.topics[i].name, 1, NODES, h.topics[i].id);
    client_close(&admin);
    for (unsigned node = 0; node < NODES; node++)
        connect_to(node);
    assert_int_equal(ERROR_OF(0, INCREMENTAL_ALTER_CONFIGS,
                              "resources.resource_type=32 resources.resource_name=g "
                              "resources.configs.name=share.session.timeout.ms resources.configs.value=%d",
                              SESSION_MS),
                     0);
    run_ms(1000);
    for (unsigned i = 0; i < MEMBERS; i++)
        subscribe(&h.members[i], &h.topics[0]);
    heartbeat(&h.members[0], false);
}

/* Returns the first violation, or NULL. */
static const char *run_history(uint64_t seed, enum sabotage sabotage)
{
    set_up(seed, sabotage);
    for (unsigned i = 0; i < STEPS && h.violation == NULL; i++)
        step();
    for (unsigned node = 0; node < NODES; node++)
        kafka_client_close(&h.clients[node]);
    local_nodes_close(&h.cluster);
    return h.violation;
}

TEST(test_random_history_keeps_members_and_assignments_current)
{
    if (run_history(unit_seed(), 0) != NULL)
        fail_msg("%s", h.violation);
}

TEST(test_random_history_detects_members_of_an_earlier_term)
{
    for (uint64_t seed = 1; run_history(seed, SABOTAGE_STALE_MEMBERS_KEPT) == NULL; seed++)
        assert_true(seed < SABOTAGE_SEEDS);
}
