/* Tests JetStream's streams on simulated nodes. JSON is written with single quotes. */
#include "node/app/node_internal.h"
#include "node/env/env_ops.h"
#include "node/frontend/nats/jetstream/requests/client.h"
#include "node/frontend/nats/jetstream/streams/captures.h"
#include "node/service/admin/admin.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/access_node.h"
#include "tests/unit/support/protocols/nats_client.h"

#include "tests/runner/c_test.h"

#define CREATE(name, fields) api("STREAM.CREATE." name, "{'name':'" name "'" fields "}")
#define UPDATE(name, fields) api("STREAM.UPDATE." name, "{'name':'" name "'" fields "}")
#define EXPECT(text, part)   expect_at(text, part, __LINE__)
#define OK                   "{'config':"

static struct access_node node;
static struct local_nodes *const cluster = &node.cluster;
static struct nats_client a, b;

static const char *quoted(const char *text)
{
    static char json[4096];
    snprintf(json, sizeof json, "%s", text);
    for (char *c = json; (c = strchr(c, '\'')) != NULL;)
        *c = '"';
    return json;
}

static void expect_at(const char *text, const char *part, int line)
{
    if (strstr(text, quoted(part)) == NULL)
        fail_msg("line %d: expected %s in %.900s", line, part, text);
}

static const char *api(const char *operation, const char *body)
{
    char subject[128];
    snprintf(subject, sizeof subject, "$JS.API.%s", operation);
    return nats_client_request(&a, subject, NULL, quoted(body));
}

static const char *publish(const char *subject, const char *headers)
{
    return nats_client_request(&b, subject, headers, "hi");
}

static void start(unsigned nodes)
{
    local_nodes_open_simulated(cluster, unit_seed(), nodes, nats_enable);
    local_nodes_connect(cluster, 0, &node.admin);
    nats_client_open(&a, cluster, 0, NULL);
    nats_client_open(&b, cluster, nodes - 1, NULL);
}

static int tear_down(void **)
{
    nats_client_close(&a);
    nats_client_close(&b);
    access_node_close(&node);
    return 0;
}

TEST_FIXTURE(NULL, tear_down);

static void on_set(struct admin_req *req, int status)
{
    *(int *)req->data = status;
}

/* Changes a setting as the other protocols do; a default if `topic` is NULL. */
static int set(const char *topic, const char *name, const char *value, uint32_t partitions)
{
    int status = 1;
    const struct session session = access_node_session(&node, "alice", "127.0.0.1:1");
    const struct topic_config_entry entry = {.name = name, .value = value};
    const struct topic_spec spec = {
        .name = topic, .partitions = partitions, .config = &entry, .config_count = 1};
    struct admin_req req = {.data = &status};
    if (topic != NULL)
        admin_alter_topic(&session, &req, &spec, on_set);
    else
        admin_alter_defaults(&session, &req, &entry, 1, false, on_set);
    while (status == 1)
        sim_run_for(cluster->sim, 10 * NS_PER_MS);
    return status;
}

/* ---- definitions ---- */

TEST(test_stream_is_created_updated_listed_and_deleted)
{
    start(3);
    EXPECT(CREATE("S", ",'subjects':['s.>'],'num_replicas':1,'metadata':{'a':'1','b':'2'}"),
           "'num_replicas':3");
    EXPECT(CREATE("S", ",'subjects':['s.>'],'metadata':{'b':'2','a':'1'},'max_msgs':-1,'storage':'file','"
                       "placement':{'cluster':''},'mirror':null"),
           "'duplicate_window':120000000000");
    EXPECT(CREATE("S", ",'subjects':['s.>']"), "10058");
    EXPECT(CREATE("T", ""), "'subjects':['T']");
    EXPECT(UPDATE("T", ",'subjects':['s.*.x']"), "10065");
    EXPECT(UPDATE("T", ",'num_replicas':5"), "flotilla topic alter");
    EXPECT(UPDATE("U", ""), "10059");
    EXPECT(UPDATE("S", ",'subjects':['x','y.*'],'description':'d','deny_purge':true"), "'description':'d'");
    EXPECT(publish("y.1", NULL), "{'stream':'S','seq':1}");
    assert_string_equal(publish("s.1", NULL), "");
    EXPECT(UPDATE("S", ""), "cannot cancel deny_purge");
    EXPECT(api("STREAM.PURGE.S", ""), "10110");
    EXPECT(api("STREAM.NAMES", "{'subject':'y.>'}"), "'streams':['S']");
    EXPECT(api("STREAM.NAMES", "{'offset':1}"), "'streams':['T']");
    EXPECT(api("STREAM.LIST", "null"), "'messages':1");
    EXPECT(api("INFO", ""), "'streams':2");
    EXPECT(api("STREAM.DELETE.S", ""), "'success':true");
    assert_string_equal(publish("x", NULL), "");
    EXPECT(api("STREAM.INFO.S", ""), "10059");
}

TEST(test_bad_request_is_rejected_by_name)
{
    char nested[1024] = "";
    start(1);
    EXPECT(CREATE("S", ",'mirror':{'name':'T'}"), "mirror is not supported");
    EXPECT(CREATE("S", ",'allow_msg_ttl':true"), "allow_msg_ttl is not supported");
    EXPECT(CREATE("S", ",'consumer_limits':{'other':1}"), "other=1 is not supported");
    EXPECT(CREATE("S", ",'storage':'tape'"), "10025");
    EXPECT(CREATE("S", ",'sealed':true"), "can not be sealed");
    EXPECT(CREATE("S", ",'deny_purge':true,'allow_rollup_hdrs':true"), "10052");
    EXPECT(CREATE("S", ",'discard':'new','discard_new_per_subject':true"), "max msgs per subject");
    EXPECT(CREATE("S", ",'subject_transform':{'src':'*','dest':'$2'}"), "10049");
    EXPECT(CREATE("S", ",'subjects':['$SYS.>']"), "no_ack");
    EXPECT(CREATE("S", ",'max_age':'1h'"), "max_age must be an integer");
    EXPECT(CREATE("S", ",'max_age':-1"), "max_age must be 0");
    EXPECT(CREATE("S", ",'subjects':['a b']"), "invalid subject");
    EXPECT(CREATE("S", ",'subjects':['a.*','a.b']"), "two of the subjects");
    EXPECT(CREATE("S", ",'subjects':['>']"), "no_ack");
    EXPECT(CREATE("S", ",'num_replicas':3"), "10005");
    EXPECT(api("STREAM.CREATE.S", "{'name':'T'}"), "10056");
    EXPECT(api("STREAM.CREATE.S", "{"), "10025");
    EXPECT(api("STREAM.CREATE.S", memset(nested, '[', sizeof nested - 1)), "JSON values");
    EXPECT(api("STREAM.INFO", ""), "too few");
    EXPECT(api("STREAM.SNAPSHOT.S", ""), "STREAM.SNAPSHOT.S is not supported");
    EXPECT(api("STREAM.NAMES", ""), "'total':0");
    EXPECT(CREATE("KV_b", ",'allow_msg_ttl':true"), OK);
    EXPECT(publish("KV_b", "Nats-TTL: 1s\r\n"), "Nats-TTL is not supported");
}

/* Creates two streams concurrently through different nodes, and returns the number of successes. */
static int race(const char *first, const char *second, const char *subject)
{
    struct nats_client *clients[] = {&a, &b};
    const char *names[] = {first, second};
    for (int i = 0; i < 2; i++) {
        char operation[64], body[64];
        snprintf(operation, sizeof operation, "$JS.API.STREAM.CREATE.%s", names[i]);
        snprintf(body, sizeof body, "{'name':'%s','subjects':['%s']}", names[i], subject);
        nats_client_publish(clients[i], operation, "r", NULL, quoted(body));
    }
    int successes = 0;
    for (int i = 0; i < 2; i++)
        successes += strstr(nats_client_message(&a), "err_code") == NULL;
    return successes;
}

TEST(test_concurrent_creations_agree)
{
    start(3);
    nats_client_send(&a, "SUB r r\r\n");
    nats_client_flush(&a);
    assert_int_equal(race("S", "S", "x"), 2);
    assert_int_equal(race("T", "U", "y"), 1);
}

static void on_thaw(struct env_timer *timer)
{
    (void)timer;
    for (unsigned i = 1; i < cluster->count; i++)
        sim_host_thaw(cluster->hosts[i]);
}

/* Updates the stream S while a follower is briefly frozen. Returns true if the response came after that node
 * had applied the update. */
static bool slow_node_has_update(const char *subject)
{
    static struct env_timer thaw;
    const struct service *first = &cluster->nodes[0]->service;
    uint32_t slow = 2, leader = find_leader(&node.admin, "S", 0, 0);
    while (slow == leader || slow == view_controller(first))
        slow++;
    char body[64];
    snprintf(body, sizeof body, "{'name':'S','subjects':['%s']}", subject);
    sim_host_freeze(cluster->hosts[slow - 1]);
    env_timer_start(cluster->env, &thaw, 500 * NS_PER_MS, on_thaw);
    EXPECT(api("STREAM.UPDATE.S", body), OK);
    const struct topic_meta *topic = metadata_topic(view_metadata(&cluster->nodes[slow - 1]->service), "S");
    bool has_update = strcmp(topic_setting(topic, TOPIC_SUBJECTS), subject) == 0;
    sim_run_for(cluster->sim, NS_PER_S);
    return has_update;
}

TEST(test_change_of_subjects_waits_for_slow_node)
{
    start(4);
    EXPECT(CREATE("S", ""), OK);
    assert_true(slow_node_has_update("x"));
}

TEST(test_publish_at_node_that_missed_a_change_of_subjects_reaches_the_new_stream)
{
    start(3);
    EXPECT(CREATE("S", ",'subjects':['x']"), OK);
    EXPECT(publish("x", NULL), "'stream':'S'");
    sim_host_freeze(cluster->hosts[2]);
    EXPECT(UPDATE("S", ",'subjects':['y']"), OK);
    EXPECT(CREATE("T", ",'subjects':['x']"), OK);
    sim_host_thaw(cluster->hosts[2]);
    EXPECT(publish("x", NULL), "'stream':'T'");
}

TEST(test_node_without_a_majority_serves_subscribers_and_fails_the_publish)
{
    start(3);
    sim_host_isolate(cluster->hosts[0]);
    sim_run_for(cluster->sim, 5 * NS_PER_S);
    nats_client_send(&a, "SUB x 9\r\n");
    nats_client_publish(&a, "x", NULL, NULL, "1");
    assert_string_equal(nats_client_message(&a), "1");
    EXPECT(nats_client_receive(&a), "streams may miss this message");

    sim_heal_all(cluster->sim);
    sim_run_for(cluster->sim, 5 * NS_PER_S);
    nats_client_publish(&a, "x", NULL, NULL, "2");
    assert_string_equal(nats_client_message(&a), "2");
    nats_client_flush(&a);
}

TEST(test_creation_does_not_override_the_retention_of_a_topic)
{
    uint8_t id[TOPIC_ID_SIZE];
    start(1);
    create_topic(&node.admin, "t", 1, 1, id);
    EXPECT(CREATE("t", ",'max_age':1000000000"), "retention.ms");
    EXPECT(CREATE("t", ",'max_bytes':1000000"), "retention.bytes");
    EXPECT(CREATE("t", ",'max_msgs_per_subject':1"), "retention.subject.messages");
    EXPECT(CREATE("t", ",'retention':'interest'"), "10058");
    assert_int_equal(set("t", "retention.ms", "5000", 0), 0);
    EXPECT(CREATE("t", ""), "10058");
    EXPECT(CREATE("t", ",'max_age':5000000000"), OK);
    EXPECT(UPDATE("t", ",'max_age':1000000000"), OK);
}

TEST(test_reply_subject_cannot_make_a_responder_call_jetstream)
{
    start(1);
    nats_client_send(&a, "SUB service 1\r\n");
    nats_client_publish(&a, "service", "$JS.API.STREAM.DELETE.t", NULL, "");
    EXPECT(nats_client_receive(&a), "Permissions Violation for Publish with Reply");
    nats_client_publish(&a, "service", "$JS.ACK.t.c.1.1.1.1.0", NULL, "");
    EXPECT(nats_client_receive(&a), "Permissions Violation for Publish with Reply");
    nats_client_flush(&a);
}

TEST(test_topic_becomes_stream_and_keeps_one_partition)
{
    uint8_t id[TOPIC_ID_SIZE];
    start(1);
    create_topic(&node.admin, "wide", 2, 1, id);
    create_topic(&node.admin, "t", 1, 1, id);
    assert_int_equal(produce(&node.admin, id, 0, "old", 2, -1, NULL), 0);
    EXPECT(api("STREAM.DELETE.t", ""), "10059");
    EXPECT(CREATE("wide", ""), "several partitions");
    assert_int_equal(set("wide", TOPIC_SUBJECTS, "w", 0), ERR_INVALID_CONFIG);
    EXPECT(CREATE("t", ",'subjects':['x']"), "'messages':2");
    EXPECT(api("STREAM.MSG.GET.t", "{'seq':1}"), "'subject':'t'");
    assert_int_equal(set("t", "retention.ms", "-1", 2), ERR_INVALID_CONFIG);
    assert_int_equal(set("t", "cleanup.policy", "compact", 0), ERR_INVALID_CONFIG);
    assert_int_equal(set("t", TOPIC_SUBJECTS, "y z", 0), 0);
    EXPECT(publish("z", NULL), "'seq':3");

    const char *by_time = "{'stream_name':'t','config':{'deliver_policy':'by_start_time',"
                          "'opt_start_time':'1970-01-01T00:00:00Z'}}";
    EXPECT(api("CONSUMER.CREATE.t", by_time), "use opt_start_seq");
    assert_int_equal(set("t", "message.timestamp.type", "LogAppendTime", 0), 0);
    EXPECT(api("CONSUMER.CREATE.t", by_time), "'num_pending':3");
}

TEST(test_only_the_streams_own_limits_delete_messages)
{
    start(1);
    assert_int_equal(set(NULL, "log.retention.ms", "1000", 0), 0);
    assert_int_equal(set(NULL, "log.retention.bytes", "0", 0), 0);
    assert_int_equal(set(NULL, "log.cleanup.policy", "compact,delete", 0), 0);
    EXPECT(CREATE("kept", ""), OK);
    EXPECT(CREATE("aged", ",'max_age':1000000000"), "'duplicate_window':1000000000");
    EXPECT(publish("kept", NULL), "'seq':1");
    EXPECT(publish("aged", NULL), "'seq':1");
    sim_run_for(cluster->sim, 70 * NS_PER_S);
    EXPECT(api("STREAM.INFO.kept", ""), "'messages':1");
    EXPECT(api("STREAM.INFO.aged", ""), "'messages':0");
}

TEST(test_capturing_needs_the_right_to_read_every_subject)
{
    struct acl rules[] = {alice_may(ACL_ALL, ACL_TOPIC, "S"), alice_may(ACL_READ, ACL_SUBJECT, "a."),
                          alice_may(ACL_READ, ACL_SUBJECT, "a.b.secret")};
    rules[1].pattern = ACL_PREFIXED;
    rules[2].permission = ACL_DENY;
    access_node_open(&node, unit_seed() | 1, nats_enable);
    access_node_add_rules(&node, rules, 3);
    nats_client_open(&a, cluster, 0, "alice");
    nats_client_open(&b, cluster, 0, "bob");
    EXPECT(CREATE("S", ",'subjects':['a.>']"), "'code':403");
    EXPECT(CREATE("S", ",'subjects':['a.c.>']"), OK);
    assert_int_equal(set("S", TOPIC_SUBJECTS, "a.c b", 0), ERR_SUBJECT_DENIED);
    assert_int_equal(set("S", TOPIC_SUBJECTS, "*.c", 0), ERR_SUBJECT_DENIED);
    assert_int_equal(set("S", TOPIC_SUBJECTS, "_INBOX.bob.>", 0), ERR_SUBJECT_DENIED);
    assert_int_equal(set("S", TOPIC_SUBJECTS, "a.d.*", 0), 0);
}

/* ---- messages ---- */

TEST(test_publish_follows_its_headers)
{
    start(3);
    EXPECT(CREATE("S", ",'max_msg_size':60"), OK);
    EXPECT(publish("S", "Nats-Expected-Last-Sequence: 0\r\n"), "'seq':1}");
    EXPECT(publish("S", "Nats-Expected-Last-Sequence: 0\r\n"),
           "10071,'description':'wrong last sequence: 1'");
    EXPECT(publish("S", "Nats-Msg-Id: x\r\nNats-Expected-Stream: S\r\n"), "'seq':2}");
    EXPECT(publish("S", "message-id: x\r\n"), "'seq':3}");
    EXPECT(publish("S", "Nats-Msg-Id:x\r\n"), "'seq':2,'duplicate':true}");
    EXPECT(publish("S", "Nats-Expected-Stream: T\r\n"), "10060");
    EXPECT(publish("S", "Nats-Rollup: all\r\n"), "10111");
    EXPECT(publish("S", "Nats-Expected-Last-Sequence: x\r\n"), "wrong last sequence: 3");
    EXPECT(publish("S", "Nats-Expected-Last-Msg-Id: x\r\n"), "10070");
    EXPECT(publish("S", "Nats-TTL: 1s\r\n"), "Nats-TTL is not supported");
    EXPECT(publish("S", "Long: 01234567890123456789012345678901234567890123456789\r\n"), "10054");
    nats_client_publish(&b, "S", NULL, "Nats-TTL: 1s\r\n", "without a reply");
    EXPECT(nats_client_receive(&b), "ignores its headers");
    assert_int_equal(local_nodes_metric(cluster, 2, "flotilla_jetstream_ignored_headers_total"), 1);
    EXPECT(publish("S", NULL), "'seq':5}");

    EXPECT(UPDATE("S", ",'no_ack':true"), OK);
    nats_client_send(&b, "SUB r r\r\nPUB S r 0\r\n\r\n");
    sim_run_for(cluster->sim, NS_PER_S);
    nats_client_flush(&b);
    EXPECT(api("STREAM.INFO.S", ""), "'last_seq':6");
}

TEST(test_messages_are_read_and_purged)
{
    start(3);
    EXPECT(CREATE("S", ",'subjects':['s.*'],'allow_direct':true"), OK);
    for (int i = 0; i < 6; i++)
        publish("s.x", i == 0 ? NULL : "flotilla-key: k\r\nA: 1\r\nA: 2\r\n");
    EXPECT(api("STREAM.MSG.GET.S", "{'seq':1}"), "{'subject':'s.x','seq':1,'data':'aGk='");
    assert_string_equal(api("DIRECT.GET.S", "{'seq':2}"), "hi");
    EXPECT(a.headers, "NATS/1.0\r\nflotilla-key: k\r\nA: 1\r\nA: 2\r\nNats-Stream: S\r\n");
    EXPECT(api("STREAM.PURGE.S", "{'filter':'s.y'}"), "'purged':0");
    EXPECT(api("STREAM.PURGE.S", "{'keep':9}"), "'purged':0");
    EXPECT(api("STREAM.PURGE.S", "{'seq':3}"), "'purged':2");
    EXPECT(api("STREAM.MSG.GET.S", "{'seq':2}"), "10037");
    api("DIRECT.GET.S", "{'seq':7}");
    EXPECT(a.headers, "NATS/1.0 404");
    EXPECT(api("STREAM.PURGE.S", "{'keep':1}"), "'purged':3");
    EXPECT(api("STREAM.PURGE.S", ""), "'purged':1");
    EXPECT(api("STREAM.INFO.S", ""), "'messages':0,'bytes':0,'first_seq':7");

    nats_client_send(&b, "SUB r r\r\nPUB s.x r %d\r\n%*d\r\n", SUBJECT_MESSAGE_MAX_BYTES,
                     SUBJECT_MESSAGE_MAX_BYTES, 0);
    EXPECT(nats_client_message(&b), "'seq':7}");
    EXPECT(api("STREAM.MSG.GET.S", "{'seq':7}"), "'data':'ICAg");
}

TEST(test_update_follows_the_rules_of_nats)
{
#define FIELDS ",'storage':'memory','max_consumers':2,'max_msgs_per_subject':1,'discard':'new'"
    start(1);
    EXPECT(CREATE("S", FIELDS ",'discard_new_per_subject':true"), "'discard_new_per_subject':true");
    EXPECT(CREATE("S", FIELDS ",'discard_new_per_subject':true"), "'storage':'memory'");
    EXPECT(CREATE("S", FIELDS), "10058");
    EXPECT(publish("S", NULL), "'seq':1}");
    EXPECT(api("STREAM.INFO.S", ""), "'bytes':19,");
    EXPECT(publish("S", NULL), "10077,'description':'maximum messages per subject exceeded'");
    EXPECT(UPDATE("S", ",'max_consumers':2"), "cannot change storage");
    EXPECT(UPDATE("S", ",'storage':'memory'"), "cannot change max_consumers");
    EXPECT(UPDATE("S", FIELDS ",'retention':'workqueue'"), "workqueue");
    EXPECT(UPDATE("S", FIELDS ",'max_age':60000000000000,'sealed':true"), "'max_age':0");
    EXPECT(publish("S", NULL), "10109");
    EXPECT(api("STREAM.PURGE.S", ""), "10109");
    EXPECT(api("STREAM.MSG.DELETE.S", "{'seq':1}"), "10109");
    EXPECT(UPDATE("S", FIELDS), "cannot cancel sealed");
}

TEST(test_subject_is_read_counted_and_removed_from_any_node)
{
    start(3);
    EXPECT(CREATE("S", ",'subjects':['s.>'],'allow_direct':true,'allow_rollup_hdrs':true,'compression':'s2'"),
           OK);
    for (int i = 0; i < 6; i++)
        publish(i % 2 == 0 ? "s.a" : "s.b.c", NULL);
    for (unsigned i = 0; i < 3; i++) {
        nats_client_close(&a);
        nats_client_open(&a, cluster, i, NULL);
        EXPECT(api("STREAM.MSG.GET.S", "{'last_by_subj':'s.*'}"), "'seq':5");
        EXPECT(api("STREAM.MSG.GET.S", "{'seq':3,'next_by_subj':'s.b.>'}"), "'seq':4");
        assert_string_equal(api("DIRECT.GET.S.s.b.c", ""), "hi");
        EXPECT(a.headers, "Nats-Sequence: 6");
        EXPECT(api("STREAM.INFO.S", "{'subjects_filter':'>','offset':1}"), "'subjects':{'s.b.c':3}");
    }
    api("DIRECT.GET.S", "");
    EXPECT(a.headers, "408 Empty Request");
    EXPECT(api("STREAM.MSG.DELETE.S", "{'seq':3}"), "'success':true");
    EXPECT(api("STREAM.MSG.DELETE.S", "{'seq':3}"), "10043");
    EXPECT(api("STREAM.MSG.DELETE.S", "{'seq':7}"), "10057");
    EXPECT(api("STREAM.PURGE.S", "{'filter':'s.b.c','keep':1}"), "'purged':2");
    EXPECT(api("STREAM.INFO.S", "{'deleted_details':true}"), "'deleted':[2,3,4]");
    EXPECT(publish("s.a", "Nats-Expected-Last-Subject-Sequence: 1\r\n"), "wrong last sequence: 5");
    EXPECT(publish("s.a", "Nats-Expected-Last-Subject-Sequence: 5\r\nNats-Rollup: sub\r\n"), "'seq':7}");
    EXPECT(api("STREAM.INFO.S", ""), "'messages':2,");

    char large[2001] = "";
    nats_client_request(&b, "s.a", NULL, memset(large, 'x', sizeof large - 1));
    assert_string_equal(api("DIRECT.GET.S.s.a", ""), large); /* Its batch is compressed. */
}

/* The leader stops at any stage of the request, which is then repeated. */
TEST(test_removal_spares_later_messages_when_the_leader_stops)
{
    enum { STEP_NS = 100000, STEPS = 40 };
    start(3);
    EXPECT(CREATE("S", ""), OK);
    unsigned leader = find_leader(&node.admin, "S", 0, 0) - 1;
    struct nats_client *c = leader == 0 ? &b : &a;
    for (int i = 0; i < 4; i++)
        publish("S", NULL);
    nats_client_send(c, "SUB r r\r\n");
    nats_client_publish(c, "$JS.API.STREAM.MSG.DELETE.S", "r", NULL, quoted("{'seq':4}"));
    nats_client_publish(c, "$JS.API.STREAM.PURGE.S", "r", NULL, quoted("{'seq':3}"));
    sim_run_for(cluster->sim, unit_seed() % STEPS * STEP_NS);
    local_nodes_stop_node(cluster, leader, false);
    for (int i = 0; i < 2; i++)
        EXPECT(nats_client_message(c), "'success':true");
    EXPECT(nats_client_request(c, "S", NULL, ""), "'seq':5}");
    EXPECT(nats_client_request(c, "$JS.API.STREAM.INFO.S", NULL, ""), "'messages':2,");
}

TEST(test_long_subject_is_stored_and_transformed)
{
    char subject[3000] = "s.", expected[sizeof subject + 16];
    start(3);
    EXPECT(CREATE("S", ",'subjects':['s.>'],'subject_transform':{'src':'s.*','dest':'t.{{wildcard(1)}}'}"),
           "'dest':'t.{{wildcard(1)}}'");
    memset(subject + 2, 'x', sizeof subject - 3);
    EXPECT(publish(subject, NULL), "'seq':1}");
    snprintf(expected, sizeof expected, "'subject':'t.%s'", subject + 2);
    EXPECT(api("STREAM.MSG.GET.S", "{'last_by_subj':'t.*'}"), expected);
}

TEST(test_wildcard_in_a_published_subject_is_an_ordinary_token)
{
    start(3);
    EXPECT(CREATE("S", ",'subjects':['s.>'],'allow_rollup_hdrs':true,'max_msgs_per_subject':1,"
                       "'subject_transform':{'src':'s.t.*','dest':'s.u.$1'}"),
           OK);
    EXPECT(publish("s.a", NULL), "'seq':1}");
    nats_client_send(&a, "SUB s.a 8\r\nSUB s.* 9\r\n");
    nats_client_flush(&a);
    EXPECT(publish("s.*", NULL), "'seq':2}");
    EXPECT(publish("s.>", NULL), "'seq':3}");
    EXPECT(nats_client_receive(&a), "MSG s.* 9 ");
    EXPECT(nats_client_receive(&a), "MSG s.> 9 ");
    nats_client_send(&a, "UNSUB 9\r\n");
    nats_client_flush(&a);
    EXPECT(publish("s.*", NULL), "'seq':4}");
    EXPECT(publish("s.t.*", NULL), "'seq':5}");
    EXPECT(publish("s.>.x", NULL), "'seq':6}");
    EXPECT(api("STREAM.INFO.S", "{'subjects_filter':'s.*'}"), "'subjects':{'s.*':1,'s.>':1,'s.a':1}");
    EXPECT(api("STREAM.MSG.GET.S", "{'last_by_subj':'s.a'}"), "'seq':1");
    EXPECT(api("STREAM.MSG.GET.S", "{'seq':5}"), "'subject':'s.u.*'");
    EXPECT(api("STREAM.MSG.GET.S", "{'last_by_subj':'s.*.x'}"), "'subject':'s.>.x'");
    EXPECT(publish("s.*", "Nats-Expected-Last-Subject-Sequence: 4\r\n"), "wildcard");
    nats_client_publish(&b, "s.>", NULL, "Nats-Expected-Last-Subject-Sequence: 3\r\n", "");
    EXPECT(nats_client_receive(&b), "not stored");
    EXPECT(publish("s.*", "Nats-Rollup: sub\r\n"), "10111");
    EXPECT(publish("s.>", "Nats-Rollup: SUB\r\n"), "wildcard");
    EXPECT(api("STREAM.PURGE.S", "{'filter':'s.a'}"), "'purged':1");
    EXPECT(publish("s.*", "Nats-Rollup: all\r\n"), "'seq':7}");
}

TEST(test_requests_and_events_reach_subscribers_and_streams)
{
    start(3);
    EXPECT(CREATE("E", ",'subjects':['$JS.EVENT.>']"), OK);
    EXPECT(publish("$JS.EVENT.x", NULL), "'seq':1}");
    EXPECT(CREATE("A", ",'subjects':['$JS.API.INFO'],'no_ack':true"), OK);
    nats_client_send(&b, "SUB $JS.API.> 9\r\n");
    nats_client_flush(&b);
    EXPECT(api("INFO", "{}"), "'streams':2");
    assert_string_equal(nats_client_message(&b), "{}");
    assert_string_equal(b.subject, "$JS.API.INFO");
    api("CONSUMER.CREATE.E.c.x.>", "");
    nats_client_message(&b);
    assert_string_equal(b.subject, "$JS.API.CONSUMER.CREATE.E.c.x.>");
    sim_run_for(cluster->sim, 5 * NS_PER_S);
    EXPECT(api("STREAM.INFO.A", ""), "'messages':1,");
}

TEST(test_pipelined_publishes_keep_their_order_when_the_leader_stops)
{
    enum { MESSAGES = 200 };
    start(3);
    EXPECT(CREATE("S", ""), OK);
    unsigned leader = find_leader(&node.admin, "S", 0, 0) - 1;
    struct nats_client *c = leader == 0 ? &b : &a;
    nats_client_send(c, "SUB r.* r\r\n");
    for (int i = 1; i <= MESSAGES; i++) {
        nats_client_send(c, "PUB S r.%d 0\r\n\r\n", i);
        sim_run_for(cluster->sim, NS_PER_MS / 10);
        if (i == MESSAGES / 2)
            local_nodes_stop_node(cluster, leader, false);
    }
    for (int i = 1; i <= MESSAGES; i++) {
        char ack[32];
        snprintf(ack, sizeof ack, "'seq':%d}", i);
        EXPECT(nats_client_message(c), ack);
        assert_int_equal(atoi(c->subject + strlen("r.")), i);
    }
    EXPECT(nats_client_request(c, "$JS.API.STREAM.INFO.S", NULL, ""), "'messages':200,");
}

TEST(test_stream_without_a_leader_delays_no_acknowledgement_of_another)
{
    uint8_t id[TOPIC_ID_SIZE];
    start(3);
    create_topic(&node.admin, "DOWN", 1, 1, id);
    EXPECT(CREATE("DOWN", ",'max_age':604800000000000"), OK);
    EXPECT(CREATE("S", ""), OK);
    unsigned leader = find_leader(&node.admin, "DOWN", 0, 0) - 1;
    struct nats_client *c = leader == 0 ? &b : &a;
    local_nodes_stop_node(cluster, leader, false);
    nats_client_send(c, "SUB r r\r\n");
    nats_client_publish(c, "DOWN", "r", NULL, "");
    nats_client_publish(c, "S", "r", NULL, "");
    nats_client_publish(c, "S", "r", "Nats-Expected-Last-Sequence: 7\r\n", "");
    nats_client_publish(c, "S", "r", NULL, "");
    EXPECT(nats_client_message(c), "'S','seq':1}");
    EXPECT(nats_client_message(c), "wrong last sequence");
    EXPECT(nats_client_message(c), "'S','seq':2}");
    sim_run_for(cluster->sim, 30000 * NS_PER_MS);
    EXPECT(nats_client_message(c), "'DOWN','seq':0}");
}

TEST(test_connection_stops_reading_while_too_much_is_pending)
{
    enum { JS_CLIENT_REQUESTS_MAX = 32 };
    enum { REQUESTS = 2 * JS_CLIENT_REQUESTS_MAX, MESSAGES = 2500, INBOX_BYTES = 1000 };
    start(3);
    EXPECT(CREATE("S", ""), OK);
    sim_host_isolate(cluster->hosts[0]);
    sim_host_isolate(cluster->hosts[2]);
    for (int i = 0; i < REQUESTS; i++)
        nats_client_send(&a, "PUB $JS.API.STREAM.LIST 0\r\n\r\n");
    for (int i = 0; i < MESSAGES; i++)
        nats_client_send(&b, "PUB S %0*d 0\r\n\r\n", INBOX_BYTES, i);
    sim_run_for(cluster->sim, 200 * NS_PER_MS);
    assert_int_equal(local_nodes_metric(cluster, 0, "flotilla_jetstream_requests_total"),
                     1 + JS_CLIENT_REQUESTS_MAX);
    assert_in_range(local_nodes_metric(cluster, 2, "flotilla_subject_published_total"), MESSAGES / 2,
                    MESSAGES - 1);
    sim_heal_all(cluster->sim);
    EXPECT(publish("S", NULL), "'seq':2501}");
    EXPECT(api("INFO", ""), "'errors':0");
}

TEST(test_message_without_interest_displaces_nothing)
{
    static const char *const limits[] = {"'max_msgs':2", "'max_bytes':100", "'max_msgs':2,'discard':'new'",
                                         "'max_msgs':2,'compression':'s2'", "'allow_rollup_hdrs':true"};
    char body[256];
    start(3);
    for (size_t i = 0; i < sizeof limits / sizeof *limits; i++) {
        snprintf(body, sizeof body, "{'name':'S','subjects':['s.*'],'retention':'interest',%s}", limits[i]);
        EXPECT(api("STREAM.CREATE.S", body), OK);
        EXPECT(api("CONSUMER.CREATE.S.c", "{'stream_name':'S','config':{'durable_name':'c',"
                                          "'ack_policy':'explicit','filter_subject':'s.a'}}"),
               "'num_pending':0");
        EXPECT(publish("s.a", NULL), "'seq':1");
        EXPECT(publish("s.a", NULL), "'seq':2");
        for (unsigned n = 0; n < 20; n++)
            nats_client_publish(&b, "s.b", NULL, NULL, "hi");
        EXPECT(publish("s.b", strstr(body, "rollup") != NULL ? "Nats-Rollup: all\r\n" : NULL), "'seq':23");
        EXPECT(api("STREAM.INFO.S", ""), "'messages':2,");
        EXPECT(api("CONSUMER.INFO.S.c", ""), "'num_pending':2");
        EXPECT(api("STREAM.DELETE.S", ""), "'success':true");
    }
}
