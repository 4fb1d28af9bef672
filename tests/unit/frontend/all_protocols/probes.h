/* What a client observes if a queue obeys a setting. Only test_queue_settings.c includes this file. */
#ifndef TESTS_UNIT_FRONTEND_ALL_PROTOCOLS_PROBES_H
#define TESTS_UNIT_FRONTEND_ALL_PROTOCOLS_PROBES_H

#include "tests/unit/frontend/all_protocols/fixture.h"
#include "tests/unit/support/transaction_producer.h"

enum { BRIEF_MS = 1000, PATIENT_MS = 9000 };

static const struct worker *worker; /* The one with which the probe consumes. */

static bool is(const char *a, const char *b)
{
    return a != NULL && strcmp(a, b) == 0;
}

static bool alter(const char *settings)
{
    return call("alterQueue", "{'queue':'%s','settings':{%s}}", scene.queue, settings);
}

/* Acknowledges all messages that arrive without a pause. Returns the first letter of each. */
static const char *drain(void)
{
    static char letters[32];
    size_t count = 0;
    for (; count < sizeof letters - 1 && worker->take(BRIEF_MS); worker->settle(true))
        letters[count++] = worker == &api_worker ? *json_string_value(json_object_get(scene.message, "value"))
                                                 : (char)scene.amqp.body.data[0];
    letters[count] = '\0';
    return letters;
}

static bool delivers(const char *letters)
{
    return is(drain(), letters);
}

/* ---- what a queue contains ---- */

static bool reads_other_topic(void)
{
    require("produceRecord", "{'topic':'other','value':'a'}");
    return delivers("a");
}

static bool filters(void)
{
    return publish_with("a", ",'headers':{'m':'1'}") && publish_with("b", ",'headers':{'m':'2'}") &&
           delivers("b");
}

static bool has_old_records(void)
{
    return delivers("xy");
}

static bool has_last_old_record(void)
{
    return delivers("y");
}

static void publish_two_subjects(void)
{
    const char *fields = ",'headers':{'flotilla-routing-key':'t.%c'}";
    for (const char *letter = "baaa"; *letter != '\0'; letter++)
        (void)publish_with((char[]){*letter, '\0'}, text(fields, *letter));
}

static bool selects_subject(void)
{
    publish_two_subjects();
    return delivers("b");
}

static bool counts_exactly(void)
{
    for (unsigned i = 0; i < 4; i++)
        publish_two_subjects();
    pass_ms(BRIEF_MS);
    require("getQueue", "{'queue':'%s'}", scene.queue);
    return result_number("ready") == 4;
}

static bool has_second_partition(void)
{
    bool is_found = false;
    for (char key = 'a'; key < 'i' && publish_with("a", text(",'key':'%c'", key)) && worker->take(BRIEF_MS);
         key++)
        is_found |= json_integer_value(json_object_get(scene.message, "partition")) == 1;
    return is_found;
}

static bool is_read_twice(void)
{
    consume_with_amqp("first");
    consume_with_amqp("second");
    publish("a");
    return amqp_worker.take(BRIEF_MS) && amqp_worker.take(BRIEF_MS);
}

static bool survives_retention(void)
{
    require("alterTopic", "{'topic':'t','settings':{'retention.ms':'1000','segment.ms':'1000'}}");
    publish("a");
    pass_ms(PATIENT_MS);
    return delivers("a");
}

static bool yields_to_retention(void)
{
    return !survives_retention();
}

static bool delivers_uncommitted(void)
{
    struct test_producer p;
    test_producer_open(&p, &scene.cluster, "id", 0);
    assert_int_equal(test_producer_init(&p, 60000), 0);
    assert_int_equal(test_producer_add(&p, "t", 0), 0);
    assert_int_equal(test_producer_send(&p, "t", 0), 0);
    return worker->take(BRIEF_MS);
}

static bool awaits_commit(void)
{
    return !delivers_uncommitted();
}

/* ---- the order and the pace of deliveries ---- */

#define PRIORITY(n) ",'headers':{'flotilla-priority':'" #n "'}"

static bool has_high_priorities(void)
{
    return publish_with("a", PRIORITY(40)) && publish_with("b", PRIORITY(50)) && delivers("ba");
}

static bool prefers_plain_message(void)
{
    return publish_with("a", PRIORITY(5)) && publish_with("b", "") && delivers("ba");
}

static bool leases_only_one(const char *second_key)
{
    return publish_with("a", ",'key':'a'") && publish_with("b", text(",'key':'%s'", second_key)) &&
           worker->take(BRIEF_MS) && !worker->take(BRIEF_MS);
}

static bool blocks_key(void)
{
    return leases_only_one("a");
}

static bool limits_leases(void)
{
    return leases_only_one("b");
}

static bool uses_one_consumer(const char *keys)
{
    unsigned firsts = 0, all = 0;
    consume_with_amqp("first");
    consume_with_amqp("second");
    for (;
         keys[all] != '\0' && publish_with("a", text(",'key':'%c'", keys[all])) && amqp_worker.take(BRIEF_MS);
         all++) {
        firsts += amqp_text_is(scene.amqp.method.consumer_tag, "first");
        amqp_worker.settle(true);
        pass_ms(100);
    }
    return all == strlen(keys) && firsts % all == 0;
}

static bool has_active_consumer(void)
{
    return uses_one_consumer("abcdef");
}

static bool keeps_key_with_consumer(void)
{
    return uses_one_consumer("aaaaaa");
}

static bool limits_rate(void)
{
    publish("abcdefgh");
    int64_t start_ms = now_ms();
    return delivers("abcdefgh") && now_ms() - start_ms > 2000 + BRIEF_MS;
}

static bool delays(void)
{
    publish("a");
    return !worker->take(BRIEF_MS) && worker->take(PATIENT_MS);
}

static bool withholds(void)
{
    return publish_with("a", "") && !worker->take(PATIENT_MS);
}

static bool pushes(void)
{
    nats_client_send(&scene.nats, "SUB push 9\r\n");
    publish("a");
    pass_ms(BRIEF_MS);
    return scene.nats.input.size > 0 && is(nats_client_message(&scene.nats), "a");
}

/* ---- limits ---- */

static bool expires_message(void)
{
    publish("a");
    pass_ms(3000);
    publish("b");
    return delivers("b");
}

static bool keeps_two(void)
{
    publish("abc");
    return delivers("bc");
}

/* The queue must lose the oldest of these messages, each of which fills a small segment. */
static bool drops_oldest(void)
{
    static char body[70000];
    for (char letter = 'a'; letter <= 'd'; letter++) {
        memset(body, letter, sizeof body - 1);
        if (scene.creator->topic_settings != NULL)
            assert_int_equal(
                client_run(&scene.api, NULL, "produceRecord", "{'topic':'t','value':'%s'}", body), 0);
        else
            amqp_client_publish(&scene.amqp, "", scene.queue, body);
        pass_ms(BRIEF_MS);
    }
    const char *letters = drain();
    return strchr(letters, 'a') == NULL && strchr(letters, 'd') != NULL;
}

/* A stream deletes whole segments. */
static bool trims(void)
{
    assert_true(!scene.creator->is_stream || alter("'segment-bytes':'64KiB'"));
    return drops_oldest();
}

static bool rejects_second(void)
{
    return publish_with("a", "") && !publish_with("b", "");
}

static bool rejects_long_text(void)
{
    return !publish_with("a long text", "");
}

static bool uses_other_subject(void)
{
    require("registerSchema", "{'subject':'other','schema':'\\'int\\''}");
    return call("publishToQueue", "{'queue':'%s','value_base64':'AAAAAAEC'}", scene.queue) &&
           rejects_long_text();
}

static bool drops_recent_duplicate(void)
{
    const char *id = ",'headers':{'message-id':'1'}";
    bool is_sent = publish_with("a", id) && publish_with("b", id);
    pass_ms(PATIENT_MS);
    return is_sent && publish_with("c", id) && delivers("ac");
}

/* ---- the end of a queue ---- */

static bool disappears(void)
{
    pass_ms(PATIENT_MS);
    return !call("getQueue", "{'queue':'%s'}", scene.queue);
}

static bool ends_with_consumer(void)
{
    consume_with_amqp("c");
    amqp_client_call(&scene.amqp, METHOD(BASIC_CANCEL, .consumer_tag = TEXT("c")));
    return disappears();
}

/* ---- retries ---- */

static bool takes_back(void)
{
    publish("a");
    return worker->take(BRIEF_MS) && (api_worker.take(PATIENT_MS) || worker->take(BRIEF_MS));
}

/* SNS waits for 20 s before a retry. */
static bool takes_again(const struct worker *w)
{
    return w->take(w == &webhook_worker ? 3 * PATIENT_MS : PATIENT_MS);
}

/* Fails a new message `count` times, and then acknowledges it. Stores the time until each redelivery, and
 * returns their number. */
static unsigned retry(unsigned count, int64_t waits_ms[])
{
    publish("a");
    assert_true(worker->take(PATIENT_MS));
    for (unsigned i = 0; i < count; i++) {
        worker->settle(false);
        int64_t start_ms = now_ms();
        if (!takes_again(worker))
            return i;
        waits_ms[i] = now_ms() - start_ms;
    }
    worker->settle(true);
    return count;
}

/* Allows for the default jitter, and for the time that a delivery takes. */
static bool wait_is(unsigned failures, int64_t expected_ms)
{
    int64_t waits_ms[8];
    return retry(failures, waits_ms) == failures && waits_ms[failures - 1] >= expected_ms * 3 / 4 &&
           waits_ms[failures - 1] <= expected_ms + 300;
}

/* clang-format off */
static bool waits_linearly(void)      { return wait_is(4, 4000); }
static bool waits_exponentially(void) { return wait_is(4, 8000); }
static bool waits_a_second(void)      { return wait_is(1, 1000); }
static bool waits_longer(void)        { return wait_is(1, 4000); }
static bool stops_growing(void)       { return wait_is(3, 1500); }
static bool does_not_wait(void)       { return wait_is(1, 0); }
/* clang-format on */

static bool waits_after_release(void)
{
    publish("a");
    if (!api_worker.take(BRIEF_MS))
        return false;
    settle_with_api("release");
    return !worker->take(500) && worker->take(PATIENT_MS);
}

static bool waits_at_random(void)
{
    bool has_short = false, has_long = false;
    int64_t wait_ms;
    for (unsigned i = 0; i < 20 && !(has_short && has_long) && retry(1, &wait_ms) == 1; i++) {
        has_short |= wait_ms < 700;
        has_long |= wait_ms > 300;
    }
    return has_short && has_long;
}

static bool forgives_nack(void)
{
    publish("a");
    assert_true(amqp_worker.take(BRIEF_MS));
    amqp_client_send(&scene.amqp,
                     METHOD(BASIC_NACK, .delivery_tag = scene.amqp.method.delivery_tag, .requeue = true));
    assert_true(amqp_worker.take(PATIENT_MS));
    amqp_client_call(&scene.amqp, METHOD(BASIC_CANCEL, .consumer_tag = TEXT("c")));
    amqp_client_send(&scene.amqp, METHOD(BASIC_NACK, .delivery_tag = 2, .requeue = true));
    return api_worker.take(PATIENT_MS) && json_integer_value(json_object_get(scene.message, "failures")) == 0;
}

static bool tries_twice(void)
{
    return retry(2, (int64_t[2]){0}) == 1;
}

/* ---- dead letters ---- */

static bool has_dead_letter(const char *queue)
{
    pass_ms(3000);
    queue = queue != NULL ? queue : text("%s.dead", scene.queue);
    return call("receiveMessages", "{'queue':'%s','wait_ms':100}", queue) &&
           json_array_size(json_object_get(scene.result, "messages")) > 0;
}

static bool keeps_exhausted(void)
{
    return tries_twice() && has_dead_letter(NULL);
}

/* Returns false if the queue does not deliver the message. */
static bool reject_one(void)
{
    publish("a");
    if (!api_worker.take(BRIEF_MS))
        return false;
    settle_with_api("dead");
    return true;
}

static bool keeps_rejected(void)
{
    return reject_one() && has_dead_letter(NULL);
}

static bool drops_rejected(void)
{
    return !keeps_rejected();
}

static bool keeps_expired(void)
{
    return publish_with("a", ",'headers':{'flotilla-ttl':'100'}") && has_dead_letter(NULL);
}

static bool keeps_only_rejected(void)
{
    return !keeps_expired() && keeps_rejected();
}

static void bind_sink(void)
{
    require("putQueue", "{'queue':'sink'}");
    require("bind", "{'exchange':'amq.fanout','destination':'sink'}");
    require("bind", "{'exchange':'amq.direct','destination':'sink','routing_key':'sink'}");
}

static bool moves_to_sink(void)
{
    bind_sink();
    return reject_one() && has_dead_letter("sink");
}

static bool awaits_route(void)
{
    assert_true(reject_one());
    pass_ms(3000);
    bind_sink();
    pass_ms(PATIENT_MS);
    return has_dead_letter("sink");
}

static bool pauses_within(unsigned limit)
{
    unsigned rejected = 0;
    for (; rejected < limit && reject_one(); rejected++)
        pass_ms(10);
    return rejected > 0 && rejected < limit;
}

static bool pauses(void)
{
    return pauses_within(110);
}

static bool pauses_early(void)
{
    return pauses_within(10);
}

/* ---- policies and protections ---- */

static bool counts_as_classic(void)
{
    require("putPolicy",
            "{'policy':'classic','pattern':'','apply_to':'classic-queues','settings':{'max-in-flight':'1'}}");
    return limits_leases();
}

static bool counts_as_quorum(void)
{
    return !counts_as_classic();
}

static bool refuses_source(void)
{
    return !call("putQueue", "{'queue':'source','settings':{'dead-letter-queue':'%s'}}", scene.queue);
}

/* ---- webhooks ---- */

static unsigned posts_for(const char *letters, unsigned wait_ms)
{
    for (; *letters != '\0'; letters++)
        (void)publish_with("a", text(",'key':'%c'", *letters));
    pass_ms(wait_ms);
    return scene.posts;
}

/* clang-format off */
static bool posts(void)         { return posts_for("a", 2000) == 1; }
static bool signs(void)         { return posts() && strstr(scene.post_headers, "webhook-signature") != NULL; }
static bool posts_in_turn(void) { return posts_for("abcd", 2000) == 1; }
/* clang-format on */

static bool abandons_post(void)
{
    publish("a");
    assert_true(webhook_worker.take(PATIENT_MS));
    pass_ms(PATIENT_MS);
    return scene.abandoned_posts > 0;
}

static bool notifies(void)
{
    require("bind", "{'exchange':'news','destination':'%s'}", scene.queue);
    require("publishToExchange", "{'exchange':'news','value':'a'}");
    return webhook_worker.take(PATIENT_MS) && strstr(scene.post_headers, "x-amz-sns-message-type") != NULL;
}

static bool takes_callback(void)
{
    return call("submitRequest", "{'queue':'%s','value':'a','callback_url':'" WEBHOOK_URL "'}", scene.queue);
}

/* ---- the probes ---- */

struct probe {
    const char *setting, *value;
    /* NULL if this node cannot obey the value, and must reject it. */
    bool (*observe)(void);
    const char *with; /* Settings that the control queue has too, because they turn the feature on. */
    const char *argument, *rabbitmq_key; /* The same value in a declaration, and in RabbitMQ's policy. */
    bool needs_every_worker;
};

#define SECRET       "whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
#define WEBHOOK      "'webhook-url':'" WEBHOOK_URL "'"
#define EVERY_WORKER .needs_every_worker = true

/* clang-format off */
static const struct probe probes[] = {
    {"topic", "other", .observe = reads_other_topic, .argument = "x-topic=other"},
    {"filter", "m>1", .observe = filters, .argument = "x-filter=m>1"},
    {"start", "earliest", .observe = has_old_records},
    {"start-time", "0", .observe = has_old_records},
    {"start-offsets", "0:1", .observe = has_last_old_record},
    {"latest-before", "2", .observe = has_last_old_record, "'start':'earliest'"},
    {"partitions", "2", .observe = has_second_partition},
    {"replicas", "3", .observe = NULL},
    {"priorities", "64", .observe = has_high_priorities, .argument = "x-max-priority=63"},
    {"default-priority", "6", .observe = prefers_plain_message, "'priorities':'8'"},
    {"order", "key", .observe = blocks_key, .argument = "x-order=key"},
    {"auto-delete", "true", .observe = ends_with_consumer, .argument = "auto-delete=true"},
    {"stream", "true", .observe = is_read_twice},
    {"subscription-of", "news", .observe = notifies, WEBHOOK},
    {"subjects", "t.b", .observe = selects_subject},
    {"deliver-subject", "push", .observe = pushes},
    {"hold", "true", .observe = survives_retention},
    {"hold", "false", .observe = yields_to_retention},
    {"read-uncommitted", "true", .observe = delivers_uncommitted},
    {"read-uncommitted", "false", .observe = awaits_commit},
    {"lease", "2s", .observe = takes_back, EVERY_WORKER},
    {"consumer-timeout", "2s", .observe = takes_back, .argument = "x-consumer-timeout=2000", "'consumer-timeout':2000", EVERY_WORKER},
    {"max-attempts", "2", .observe = tries_twice, .argument = "x-delivery-limit=1", "'delivery-limit':1", EVERY_WORKER},
    {"max-attempts", "2", .observe = keeps_exhausted, EVERY_WORKER},
    {"backoff", "linear", .observe = waits_linearly, EVERY_WORKER},
    {"backoff", "exponential", .observe = waits_exponentially},
    {"backoff-on", "failed", .observe = waits_a_second, .argument = "x-delayed-retry-type=failed", "'delayed-retry-type':'failed'", EVERY_WORKER},
    {"backoff-on", "released", .observe = waits_after_release, .argument = "x-delayed-retry-type=returned", "'delayed-retry-type':'returned'"},
    {"backoff-on", "none", .observe = does_not_wait, .argument = "x-delayed-retry-type=disabled", "'delayed-retry-type':'disabled'"},
    {"backoff-min", "4s", .observe = waits_longer, .argument = "x-delayed-retry-min=4000", "'delayed-retry-min':4000", EVERY_WORKER},
    {"backoff-max", "1500ms", .observe = stops_growing, .argument = "x-delayed-retry-max=1500", "'delayed-retry-max':1500", EVERY_WORKER},
    {"jitter", "90", .observe = waits_at_random, EVERY_WORKER},
    {"delay", "3s", .observe = delays},
    {"ttl", "2s", .observe = expires_message, .argument = "x-message-ttl=2000", "'message-ttl':2000"},
    {"expires", "2s", .observe = disappears, .argument = "x-expires=2000", "'expires':2000"},
    {"max-length", "2", .observe = keeps_two, .argument = "x-max-length=2", "'max-length':2"},
    {"max-bytes", "150000", .observe = trims, .argument = "x-max-length-bytes=150000", "'max-length-bytes':150000"},
    {"max-age", "2s", .observe = trims, .argument = "x-max-age=2s", "'max-age':'2s'"},
    {"segment-bytes", "65536", .observe = drops_oldest, "'max-bytes':'150000'", "x-stream-max-segment-size-bytes=65536", "'stream-max-segment-size-bytes':65536"},
    {"overflow", "reject-publish", .observe = rejects_second, "'max-length':'1'", "x-overflow=reject-publish", "'overflow':'reject-publish'"},
    {"max-message-bytes", "5", .observe = rejects_long_text},
    {"schema-validation", "id", .observe = rejects_long_text, .argument = "x-schema-validation=id"},
    {"schema-subject", "other", .observe = uses_other_subject, "'schema-validation':'id'", "x-schema-subject=other"},
    {"schema-subject", "other", .observe = uses_other_subject},
    {"max-in-flight", "1", .observe = limits_leases},
    {"count-backlog", "true", .observe = counts_exactly, "'subjects':'t.b'"},
    {"single-active-consumer", "true", .observe = has_active_consumer, .argument = "x-single-active-consumer=true"},
    {"key-affinity", "sticky", .observe = keeps_key_with_consumer},
    {"rate", "2", .observe = limits_rate, .argument = "x-rate=2"},
    {"dedup-window", "2s", .observe = drops_recent_duplicate},
    {"dead-letter", "queue", .observe = keeps_rejected},
    {"dead-letter", "drop", .observe = drops_rejected},
    {"dead-letter-on", "all", .observe = keeps_expired},
    {"dead-letter-on", "failed", .observe = keeps_only_rejected},
    {"dead-letter-queue", "sink", .observe = moves_to_sink},
    {"dead-letter-exchange", "amq.fanout", .observe = moves_to_sink, .argument = "x-dead-letter-exchange=amq.fanout", "'dead-letter-exchange':'amq.fanout'"},
    {"dead-letter-routing-key", "sink", .observe = moves_to_sink, "'dead-letter':'exchange','dead-letter-exchange':'amq.direct'",
     "x-dead-letter-exchange=amq.direct x-dead-letter-routing-key=sink", "'dead-letter-routing-key':'sink'"},
    {"dead-letter-strategy", "at-least-once", .observe = awaits_route,
     "'dead-letter':'exchange','dead-letter-exchange':'amq.fanout','max-length':'9','overflow':'reject-publish'",
     "x-dead-letter-strategy=at-least-once", "'dead-letter-strategy':'at-least-once'"},
    {"amqp-nack", "released", .observe = forgives_nack},
    {"breaker", "50", .observe = pauses},
    {"breaker-window", "2", .observe = pauses_early, "'breaker':'50'"},
    {"breaker-window", "2", .observe = pauses_early},
    {"paused", "true", .observe = withholds, EVERY_WORKER},
    {"amqp-type", "classic", .observe = counts_as_classic},
    {"amqp-type", "quorum", .observe = counts_as_quorum},
    {"access-policy", "{\\'Statement\\':{\\'Effect\\':\\'Deny\\',\\'Principal\\':\\'*\\',\\'Action\\':\\'sqs:SendMessage\\',\\'Resource\\':\\'*\\'}}", .observe = rejects_long_text},
    {"redrive-allow-policy", "{\\'redrivePermission\\':\\'denyAll\\'}", .observe = refuses_source},
    {"require-encryption", "true", .observe = NULL},
    {"webhook-url", WEBHOOK_URL, .observe = posts},
    {"webhook-secret", SECRET, .observe = signs, WEBHOOK},
    {"webhook-timeout", "2s", .observe = abandons_post, WEBHOOK, EVERY_WORKER},
    {"webhook-concurrency", "1", .observe = posts_in_turn, WEBHOOK},
    {"callback-secret", SECRET, .observe = takes_callback},
};
/* clang-format on */

#endif
