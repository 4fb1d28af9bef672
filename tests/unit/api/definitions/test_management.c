/* Creates an object through each protocol, and checks that every tool treats all of them by the same rule
 * (proto/management.h). */
#include "node/archive/clone/internal.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/management_record.h"
#include "node/env/env_ops.h"
#include "node/env/http_client.h"
#include "node/service/admin/admin.h"
#include "node/service/groups/share_queues.h"
#include "node/storage/small_file.h"
#include "tests/built_protocols.h"
#include "tests/unit/api/definitions/fixture.h"
#if HAS_NATS
#include "tests/unit/support/protocols/nats_client.h"
#endif
#if HAS_SQS
#include "tests/unit/support/protocols/sqs_client.h"
#endif
#if HAS_STOMP
#include "tests/unit/support/protocols/stomp_client.h"
#endif
#if HAS_PULSAR
#include "node/frontend/pulsar/subscriptions/topic_consumer.h"
#endif

/* A node without SQS rejects the type of exchange that SNS uses. */
#if HAS_SQS
#define EXCHANGE_TYPE "x-sns"
#else
#define EXCHANGE_TYPE "fanout"
#endif

enum kind { TOPIC, QUEUE, EXCHANGE };
static const struct {
    const char *section, *parameter, *get, *alter, *delete, *setting, *value;
} kinds[] = {
    [TOPIC] = {"topics", "topic", "getTopic", "alterTopic", "deleteTopic", "min.compaction.lag.ms", "5"},
    [QUEUE] = {"queues", "queue", "getQueue", "alterQueue", "deleteQueue", "max-length", "5"},
    [EXCHANGE] = {"exchanges", "exchange", "getExchange", "putExchange", "deleteExchange", "label.a", "5"},
};

static struct call_outcome outcome;

/* ---- the objects. The topic t exists. ---- */

#if HAS_NATS
static void create_through_nats(void)
{
    struct nats_client c = {0};
    nats_client_open(&c, cluster, 0, NULL);
    nats_client_request(&c, "$JS.API.STREAM.CREATE.S", NULL,
                        quoted("{'name':'S','subjects':['s.>'],'storage':'memory','description':'d'}"));
    nats_client_request(&c, "$JS.API.CONSUMER.CREATE.S.c", NULL,
                        quoted("{'stream_name':'S','config':{'durable_name':'c','deliver_subject':'out'}}"));
    nats_client_close(&c);
}
#endif

#if HAS_SQS
static char generated[QUEUE_NAME_MAX + 1];

/* The subscription's endpoint never responds. */
static struct http_transfer *submit(struct http_client *client, const struct http_outbound *request)
{
    (void)request;
    return (struct http_transfer *)client;
}

static void stop(struct http_client *client, struct http_transfer *transfer)
{
    (void)client, (void)transfer;
}

static void create_through_sqs(void)
{
    static struct http_client endpoint = {submit, stop};
    local_nodes_env(cluster, 0)->http = &endpoint;
    struct sqs_client c = {.cluster = cluster};
    sqs_client_call(&c, "CreateQueue",
                    "{'QueueName':'q.fifo','Attributes':{'FifoQueue':'true','ContentBasedDeduplication':'"
                    "true'},'tags':{'a':'b'}}");
    sqs_client_call_form(&c, "Action=CreateTopic&Name=news&Tags.member.1.Key=a&Tags.member.1.Value=b");
    sqs_client_call_form(&c, "Action=Subscribe&TopicArn=arn:aws:sns:us-east-1:000000000000:news&Protocol="
                             "https&Endpoint=https://hook.example/");
    sqs_client_close(&c);
    strcpy(generated, metadata_queue_by_id(metadata(), metadata_last_queue_id(metadata()))->name);
}
#endif

#if HAS_STOMP
static void create_through_stomp(void)
{
    struct stomp_client c = {0};
    stomp_client_open(&c, cluster, 0, "client-id:c\n");
    assert_string_equal(stomp_client_receive(&c), "CONNECTED");
    stomp_client_send(&c,
                      "SUBSCRIBE\nid:1\ndestination:/topic/x\nactivemq.subscriptionName:d\nreceipt:r\n\n");
    assert_string_equal(stomp_client_receive(&c), "RECEIPT");
    stomp_client_close(&c);
}
#endif

#if HAS_PULSAR
static void on_subscribed(void *data, int status, const char *message)
{
    (void)data, (void)message;
    outcome = (struct call_outcome){true, status};
}

static void create_through_pulsar(void)
{
    topic_subscription_create(&admin, "t", 0, "s", on_subscribed, NULL);
    assert_int_equal(await_call(cluster, &outcome), 0);
}
#endif

static void on_opened(struct definition_req *req, int status)
{
    (void)req;
    outcome = (struct call_outcome){true, status};
}

static void create_share_queue(void)
{
    struct definition_req req = {0};
    share_queue_open(&admin, &req, "g", "t", on_opened);
    assert_int_equal(await_call(cluster, &outcome), 0);
}

static void create_for_unknown_protocol(void)
{
    apply(&admin,
          "queues: {q: {topic: t, hold: false, managed-by: other, rules: rejects-removed rechecks-attempts, "
          "attribute.other.a: b}}",
          false);
}

static const struct object {
    const char *manager;
    enum kind kind;
    const char *name;
    void (*create)(void);
} objects[] = {
#if HAS_NATS
    {"nats", TOPIC, "S", create_through_nats},
    {"nats", QUEUE, "S:c", create_through_nats},
#endif
#if HAS_SQS
    {"sqs", QUEUE, "q.fifo", create_through_sqs},
    {"sns", EXCHANGE, "news", create_through_sqs},
    {"sns", QUEUE, generated, create_through_sqs},
#endif
#if HAS_STOMP
    {"jms", QUEUE, "jms-client:c:d:durable", create_through_stomp},
#endif
#if HAS_PULSAR
    {"pulsar", QUEUE, "pulsar:t:s", create_through_pulsar},
#endif
    {"share-group", QUEUE, "g@t", create_share_queue},
    {"other", QUEUE, "q", create_for_unknown_protocol},
};

static const struct management *management_in(const struct metadata *m, const struct object *o)
{
    const struct topic_meta *t = metadata_topic(m, o->name);
    const struct queue_meta *q = metadata_queue(m, VHOST_DEFAULT, o->name);
    const struct exchange_meta *e = metadata_exchange(m, VHOST_DEFAULT, o->name);
    assert_true(o->kind == TOPIC ? t != NULL : o->kind == QUEUE ? q != NULL : e != NULL);
    return o->kind == TOPIC ? &t->management : o->kind == QUEUE ? &q->management : &e->management;
}

/* ---- the operations. Each leaves all definitions as they were. ---- */

static json_t *arguments_of(const struct object *o)
{
    return json_pack("{ss}", kinds[o->kind].parameter, o->name);
}

/* Takes over `change`. */
static int alter(const struct object *o, json_t *change)
{
    json_object_update_new(change, arguments_of(o));
    if (o->kind == EXCHANGE)
        json_object_set_new(change, "type", json_string(EXCHANGE_TYPE));
    return call(&admin, kinds[o->kind].alter, change);
}

static int reset(const struct object *o, const char *name)
{
    return alter(o, json_pack("{s{sn}}", "settings", name));
}

/* The caller frees the result. */
static char *export_all(void)
{
    assert_int_equal(call(&admin, "exportDefinitions", json_object()), 0);
    return strdup(json_string_value(json_object_get(last.body, "document")));
}

static const char *document_with(const struct object *o, const char *name, const char *value)
{
    static char text[512];
    snprintf(text, sizeof text, "%s: {'%s': {%s%s: %s}}", kinds[o->kind].section, o->name,
             o->kind == EXCHANGE ? "type: " EXCHANGE_TYPE ", " : "", name, value);
    return text;
}

static void describe(const struct object *o)
{
    assert_int_equal(call(&admin, kinds[o->kind].get, arguments_of(o)), 0);
    assert_string_equal(json_string_value(json_object_get(last.body, "managed_by")), o->manager);
}

static void apply_one_setting_and_reset_it(const struct object *o)
{
    apply(&admin, document_with(o, kinds[o->kind].setting, kinds[o->kind].value), true);
    assert_int_equal(number("change"), 1);
    assert_int_equal(reset(o, kinds[o->kind].setting), 0);
}

static void prune(const struct object *o)
{
    (void)o;
    apply(&admin, "topics: {}\nqueues: {}\nexchanges: {}", true);
}

static void on_replaced(struct admin_req *req, int status)
{
    (void)req;
    outcome = (struct call_outcome){true, status};
}

static void try_to_change_management(const struct object *o)
{
    static const char *const changes[][3] = {
        {"managed-by", "thief", "{'managed_by': 'thief'}"},
        {"attribute.nats.deny_purge", "false", "{'attributes': {'nats.deny_purge': 'false'}}"}};
    for (size_t i = 0; i < sizeof changes / sizeof changes[0]; i++) {
        struct error reason;
        (void)call(&admin, "applyDefinitions",
                   document(document_with(o, changes[i][0], changes[i][1]), false));
        assert_true(result_has("cannot change after the creation"));
        json_t *change = json_loads(quoted(changes[i][2]), 0, NULL);
        json_object_update_new(change, arguments_of(o));
        if (o->kind == EXCHANGE)
            assert_int_equal(alter(o, json_incref(change)), ERR_DEFINITION_DIFFERS);
        else
            assert_false(operation_accepts(operation_by_id(kinds[o->kind].alter), change, &reason));
        json_decref(change);
    }
}

static void try_to_take_over(const struct object *o)
{
    assert_int_equal(reset(o, "managed-by"), ERR_INVALID_CONFIG);
    assert_int_equal(reset(o, "rules"), ERR_INVALID_CONFIG);
    try_to_change_management(o);
    if (o->kind != TOPIC)
        return;
    struct admin_req req = {0};
    outcome = (struct call_outcome){0};
    admin_alter_topic(&admin, &req, &(struct topic_spec){.name = o->name, .reset_other_settings = true},
                      on_replaced);
    assert_int_equal(await_call(cluster, &outcome), 0);
}

static struct metadata *restored_metadata(void)
{
    struct bytes snapshot = {0};
    struct metadata *m = metadata_create();
    metadata_snapshot(metadata(), &snapshot);
    assert_int_equal(metadata_restore(m, snapshot.data, snapshot.size), 0);
    bytes_close(&snapshot);
    return m;
}

static void assert_same(const struct management *a, const struct management *b)
{
    assert_false(management_differs(a, b) || management_differs(b, a));
}

static void recreate_from_export(const struct object *o)
{
    char *text = export_all();
    struct metadata *before = restored_metadata();
    assert_int_equal(call(&admin, kinds[o->kind].delete, arguments_of(o)), 0);
    apply(&admin, text, false);
    assert_same(management_in(before, o), management_in(metadata(), o));
    metadata_destroy(before);
    free(text);
}

static void check_copy(const struct metadata *archived, const struct object *o, const char *name)
{
    Flotilla__Archive__Header header = FLOTILLA__ARCHIVE__HEADER__INIT;
    const struct clone_query query = {"", o->kind == QUEUE ? VHOST_DEFAULT : NULL, o->name, name, 0};
    Flotilla__CloneJob job;
    struct arena arena;

    arena_init(&arena, SIZE_MAX);
    assert_int_equal(definition_fill(&(struct clone_options){.cluster = nodes.nodes[0]->cluster}, archived,
                                     &(struct catalog){.header = &header}, &query, &arena, &job, NULL),
                     0);
    struct management copy =
        management_decode(o->kind == QUEUE ? job.queue->management : job.topic->management);
    if (name == o->name) {
        assert_same(&copy, management_in(archived, o));
    } else {
        assert_null(copy.manager);
        assert_int_equal(copy.rules, 0);
    }
    assert_int_equal(management_bytes(&copy), management_bytes(management_in(archived, o)));
    for (size_t i = 0; i < job.topic->n_config; i++)
        assert_string_not_equal(job.topic->config[i]->name, "subjects");
    for (size_t i = 0; job.queue != NULL && i < job.queue->n_settings; i++) {
        assert_string_not_equal(job.queue->settings[i]->name, "deliver-subject");
        assert_string_not_equal(job.queue->settings[i]->name, "subscription-of");
    }
    management_release(&copy);
    arena_close(&arena);
}

static void restore(const struct object *o)
{
    struct metadata *archived = restored_metadata();
    assert_same(management_in(archived, o), management_in(metadata(), o));
    if (o->kind != EXCHANGE)
        check_copy(archived, o, "copy");
    const struct queue_meta *q = metadata_queue(archived, VHOST_DEFAULT, o->name);
    if (o->kind == TOPIC || (q != NULL && q->storage == QUEUE_OWN_TOPIC))
        check_copy(archived, o, o->name);
    metadata_destroy(archived);
}

/* Each value would be rejected or would take effect, if anything interpreted the label. */
static json_t *misleading_labels(void)
{
    return json_loads(
        quoted("{'label.nats.subjects': 'x.>', 'label.nats.republish': '?', 'label.nats.storage': 'memory', "
               "'label.nats.sealed': 'true', 'label.nats.max_consumers': '1', 'label.nats.deliver_subject': "
               "'x', 'label.pulsar.subscription': 'ordered', 'label.jms.destination': 'topic://y', "
               "'label.sqs.Policy': '?', 'label.sqs.RedriveAllowPolicy': '?', "
               "'label.sqs.SqsManagedSseEnabled': 'true', 'label.sqs.tag.a': 'c', 'label.sns.Policy': '?', "
               "'label.sns.DeliveryPolicy': '?', 'label.sns.Topic': 'x', 'label.amqp.stream': 'true', "
               "'label.amqp.retention.ms': '1', 'label.migration.source': 'x', 'label.managed-by': 'x'}"),
        0, NULL);
}

static void add_and_remove_labels(const struct object *o)
{
    char *text = export_all();
    struct metadata *before = restored_metadata();
    assert_int_equal(alter(o, json_pack("{so}", "settings", misleading_labels())), 0);
    assert_same(management_in(before, o), management_in(metadata(), o));
    if (o->kind == TOPIC)
        assert_true(topic_config_equal(&metadata_topic(before, o->name)->config,
                                       &metadata_topic(metadata(), o->name)->config));
    for (size_t i = 0; o->kind == QUEUE && queue_setting_key(i) != NULL; i++)
        assert_true(queue_settings_agree(&metadata_queue(before, VHOST_DEFAULT, o->name)->settings,
                                         &metadata_queue(metadata(), VHOST_DEFAULT, o->name)->settings,
                                         queue_setting_key(i)->name));
    apply(&admin, text, false);
    metadata_destroy(before);
    free(text);
}

/* ---- tests ---- */

static void enable_protocols(struct node_config *config)
{
    local_nodes_enable_protocols(config);
    snprintf(config->webhook_hosts, sizeof config->webhook_hosts, "hook.example");
}

static int set_up_node(void **state)
{
    *state = cluster;
    at = controller = 0;
    local_nodes_open_simulated(cluster, 1, 1, enable_protocols);
    sim_run_for(cluster->sim, 3000 * NS_PER_MS);
    session_init_internal(&admin, &nodes.nodes[0]->service.sessions);
    apply(&admin, "topics: {t: {partitions: 1}}", false);
    return 0;
}

TEST_FIXTURE(set_up_node, tear_down);

TEST(test_every_operation_preserves_every_object)
{
    static void (*const operations[])(const struct object *) = {describe,
                                                                apply_one_setting_and_reset_it,
                                                                prune,
                                                                try_to_take_over,
                                                                restore,
                                                                recreate_from_export,
                                                                add_and_remove_labels};
    const struct object *const end = objects + sizeof objects / sizeof objects[0];
    for (const struct object *o = objects; o < end; o++) {
        outcome = (struct call_outcome){0};
        o->create();
    }
    char *before = export_all();
    for (const struct object *o = objects; o < end; o++) {
        print_message("%s\n", o->name);
        for (size_t i = 0; i < sizeof operations / sizeof operations[0]; i++) {
            operations[i](o);
            char *after = export_all();
            assert_string_equal(after, before);
            free(after);
        }
    }
    free(before);
}

TEST(test_labels_and_names_make_no_object_managed)
{
    static const struct object plain[] = {
        {NULL, TOPIC, "t", NULL}, {NULL, QUEUE, "g@t", NULL}, {NULL, EXCHANGE, "e", NULL}};
    apply(&admin, "queues: {g@t: {topic: t}}\nexchanges: {e: {type: " EXCHANGE_TYPE "}}", false);
    const size_t labeled = HAS_SQS ? 3 : 2; /* The other types of exchange have no labels. */
    for (size_t i = 0; i < labeled; i++) {
        add_and_remove_labels(&plain[i]);
        assert_int_equal(alter(&plain[i], json_pack("{so}", "settings", misleading_labels())), 0);
    }
    prune(NULL);
    assert_int_equal(number("delete"), 3);
}

TEST(test_plain_queue_keeps_its_protections_and_attributes)
{
    apply(&admin,
          "queues: {q: {ttl: 1h, attribute.sqs.tag.a: b, redrive-allow-policy: "
          "'{\"redrivePermission\":\"denyAll\"}'}}",
          false);
    apply(&admin, "queues: {q: {}}", false);
    const struct queue_meta *q = metadata_queue(metadata(), VHOST_DEFAULT, "q");
    assert_true(q->settings.ttl_ms == QUEUE_NO_LIMIT && q->settings.redrive_allow_policy != NULL);
    assert_int_equal(q->management.attribute_count, 1);
}

TEST(test_plain_object_cannot_get_a_manager)
{
    apply(&admin, "{queues: {t: }, exchanges: {t: {type: " EXCHANGE_TYPE "}}}", false);
    for (enum kind kind = TOPIC; kind <= EXCHANGE; kind++)
        try_to_change_management(&(struct object){.kind = kind, .name = "t"});
    assert_int_equal(call(&admin, "putQueue", json_pack("{ss ss}", "queue", "t", "managed_by", "a")),
                     ERR_DEFINITION_DIFFERS);
}

TEST(test_sealed_topic_stays_sealed)
{
    const struct object o = {.kind = TOPIC, .name = "s"};
    apply(&admin, "topics: {s: {partitions: 1, managed-by: nats, subjects.sealed: true}}", false);
    assert_int_equal(reset(&o, "subjects.sealed"), ERR_INVALID_CONFIG);
    (void)call(&admin, "applyDefinitions", document(document_with(&o, "subjects.sealed", "false"), false));
    assert_true(result_has("cannot be undone"));
}

TEST(test_only_a_managed_queue_inherits_its_topic)
{
    const char *const text = "queues: {q: {hold: false}}";
    assert_int_equal(call(&admin, "applyDefinitions", document(text, false)), ERR_INVALID_ARGUMENT);
    assert_true(result_has("set topic too"));
    apply(&admin, "queues: {q: {topic: t, managed-by: other}}", false);
    apply(&admin, text, false);
    assert_false(metadata_queue(metadata(), VHOST_DEFAULT, "q")->settings.hold);
}

TEST_WITH(test_creation_of_an_exchange_is_audited_with_its_management, set_up, tear_down)
{
    struct bytes log = {0};
    char path[64];
    apply(&admin, "exchanges: {e: {managed-by: other, attribute.other.a: b}}", false);
    sim_run_for(cluster->sim, 2000 * NS_PER_MS);
    snprintf(path, sizeof path, "/nodes/%u/audit.log", at + 1);
    assert_int_equal(small_file_read(local_nodes_env(cluster, at), path, 1 << 20, &log), 0);
    bytes_append(&log, "", 1);
    assert_non_null(strstr((const char *)log.data, "type=direct managed-by=other other.a=b"));
    bytes_close(&log);
}

TEST(test_invalid_management_is_rejected)
{
    static const char *const cases[][2] = {
        {"{'managed_by': 'A B'}", "is invalid"},
        {"{'rules': 'odd'}", "takes names"},
        {"{'rules': 'created-for-stream'}", "another kind"},
        {"{'rules': 'rejects-removed'}", "only to an attached queue"},
        {"{'attributes': {'': 'a'}}", "is invalid"},
        {"{'settings': {'topic': 't', 'deliver-subject': 'a'}}", "needs the rule"},
        {"{'rules': 'redelivers-in-order', 'settings': {'topic': 't', 'key-affinity': 'sticky'}}",
         "excludes"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        json_t *arguments = json_loads(quoted(cases[i][0]), 0, NULL);
        json_object_set_new(arguments, "queue", json_string("q"));
        assert_int_equal(call(&admin, "putQueue", arguments), ERR_INVALID_CONFIG);
        assert_true(result_has(cases[i][1]));
    }
}

TEST(test_snapshot_with_a_removed_attribute_is_rejected)
{
    apply(&admin, "queues: {q: {attribute.a.b: c}}\nexchanges: {e: {attribute.a.b: c}}", false);
    for (enum kind kind = QUEUE; kind <= EXCHANGE; kind++) {
        struct bytes valid = {0};
        metadata_snapshot(metadata(), &valid);
        Flotilla__MetadataSnapshot *s = flotilla__metadata_snapshot__unpack(NULL, valid.size, valid.data);
        Flotilla__Management *record =
            kind == QUEUE ? s->queues->queues[0]->management : s->queues->exchanges[0]->management;
        record->attributes[0]->is_reset = true;
        uint8_t *packed = malloc(flotilla__metadata_snapshot__get_packed_size(s));
        struct metadata *m = metadata_create();
        assert_int_equal(metadata_restore(m, packed, flotilla__metadata_snapshot__pack(s, packed)),
                         ERR_CORRUPT);
        metadata_destroy(m);
        free(packed);
        flotilla__metadata_snapshot__free_unpacked(s, NULL);
        bytes_close(&valid);
    }
}
