/* Tests the order and the deduplication of the FIFO topics of SNS. */
#include "tests/unit/frontend/sqs/sns/fixture.h"

GROUP_FIXTURE(set_up, tear_down);

TEST(test_fifo_topic_drops_duplicates_for_both_kinds_of_queue)
{
    create_sns_topic("t.fifo", ENTRY(1, "FifoTopic", "true"));
    create_queue("q.fifo", "'FifoQueue':'true'");
    create_queue("standard", "");
    subscribe("q.fifo", RAW);
    subscribe("standard", RAW);
    assert_string_equal(CALL("Publish", "&Message=a&MessageGroupId=g"), "InvalidParameter");
    OK(CALL("SetTopicAttributes", "&AttributeName=ContentBasedDeduplication&AttributeValue=true"));
    assert_string_equal(CALL("Publish", "&Message=a"), "InvalidParameter");
    for (const char *body = "abac"; *body != '\0'; body++)
        OK(CALL("Publish", "&Message=%c&MessageGroupId=g", *body));
    assert_int_equal(strlen(sqs_client_element(&c, "SequenceNumber")), 20);
    assert_string_equal(drain("q.fifo"), "a;b;c;");
    assert_string_equal(drain("standard"), "a;b;c;");
}

TEST(test_duplicate_reaches_no_other_subscription)
{
    char id[64];
    create_sns_topic("once.fifo", FIFO_TOPIC);
    create_queue("x.fifo", "'FifoQueue':'true'");
    create_queue("y", "'MaximumMessageSize':'1024'");
    OK(CALL("Publish", "&Message=unheard" WITH_ID("0") ATTRIBUTE("k", "String", "x")));
    subscribe("x.fifo", RAW ENTRY(1, "FilterPolicy", "{'k':['x']}"));
    subscribe("y", RAW ENTRY(1, "FilterPolicy", "{'k':['y']}"));
    OK(CALL("Publish", "&Message=unheard" WITH_ID("0") ATTRIBUTE("k", "String", "x")));
    OK(CALL("Publish", "&Message=first" WITH_ID("1") ATTRIBUTE("k", "String", "x")));
    snprintf(id, sizeof id, "%s", sqs_client_element(&c, "MessageId"));
    OK(CALL("Publish", "&Message=second" WITH_ID("1") ATTRIBUTE("k", "String", "y")));
    assert_string_equal(sqs_client_element(&c, "MessageId"), id);
    assert_string_equal(drain("x.fifo"), "first;");

    /* The topic has accepted a message that a subscriber declines. */
    OK(CALL("Publish", "&Message=%01100d" WITH_ID("2") ATTRIBUTE("k", "String", "y"), 0));
    OK(CALL("Publish", "&Message=short" WITH_ID("2") ATTRIBUTE("k", "String", "y")));
    assert_string_equal(drain("y"), "");

    /* The rule holds for other protocols, which cannot go around it. */
    static const char request[] = "{'exchange':'%s','value':'v','headers':{'k':'y','flotilla-dedup-id':'1'}}";
    assert_int_equal(client_run(&native, NULL, "publishToExchange", request, "once.fifo"), 0);
    assert_int_equal(client_run(&native, NULL, "putExchange",
                                "{'exchange':'upstream','type':'fanout','alternate':'once.fifo'}"),
                     0);
    assert_int_equal(client_run(&native, NULL, "publishToExchange", request, "upstream"), ERR_NO_ROUTE);
    assert_string_equal(drain("y"), "");

    OK(CALL("DeleteTopic", ""));
    create_sns_topic("once.fifo", FIFO_TOPIC);
    subscribe("y", RAW);
    OK(CALL("Publish", "&Message=anew" WITH_ID("2")));
    assert_string_equal(drain("y"), "anew;");
}

TEST(test_duplicate_completes_the_fan_out_of_its_original)
{
    create_sns_topic("half.fifo", FIFO_TOPIC);
    create_queue("roomy", "");
    create_queue("newer", "");
    assert_int_equal(
        client_run(&native, NULL, "putQueue",
                   "{'queue':'tight','settings':{'max-length':'1','overflow':'reject-publish'}}"),
        0);
    subscribe("roomy", RAW);
    subscribe("tight", RAW);
    OK(CALL("Publish", "&Message=a" WITH_ID("1")));
    assert_string_equal(CALL("Publish", "&Message=b" WITH_ID("2")), "Throttled");
    subscribe("newer", RAW);
    OK(sqs_client_call(&c, "PurgeQueue", "{'QueueUrl':'tight'}"));
    sim_run_until(cluster.sim, 200 * NS_PER_S, never, NULL);
    for (int i = 0; i < 2; i++)
        OK(CALL("Publish", "&Message=other" WITH_ID("2")));
    assert_string_equal(drain("roomy"), "a;b;");
    assert_string_equal(drain("tight"), "b;");
    assert_string_equal(drain("newer"), "");

    /* The topic's window ends first for the queue that has got its copy late. */
    OK(sqs_client_call(&c, "PurgeQueue", "{'QueueUrl':'tight'}"));
    sim_run_until(cluster.sim, 101 * NS_PER_S, never, NULL);
    OK(CALL("Publish", "&Message=c" WITH_ID("2")));
    assert_string_equal(drain("tight"), "c;");
    assert_string_equal(drain("newer"), "c;");
}

TEST(test_fifo_topics_do_not_share_ids_in_a_standard_queue)
{
    static const char *const topics[] = {"left.fifo", "right.fifo"};
    create_queue("shared", "");
    for (int i = 0; i < 4; i++) {
        create_sns_topic(topics[i % 2], ENTRY(1, "FifoTopic", "true"));
        subscribe("shared", RAW);
        OK(CALL("Publish", "&Message=%d&MessageGroupId=g&MessageDeduplicationId=order-1", i));
    }
    assert_string_equal(drain("shared"), "0;1;");
    OK(CALL("Publish", "&Message=m&MessageGroupId=g&MessageDeduplicationId=order-2"));
    OK(FORM("Action=ReceiveMessage&QueueUrl=shared&WaitTimeSeconds=2&AttributeName.1=All"));
    assert_has(RESPONSE, ">order-2<");
}

TEST(test_fifo_queue_that_cannot_detect_duplicates_declines)
{
    create_sns_topic("strict.fifo", ENTRY(1, "FifoTopic", "true"));
    create_queue("lax.fifo", "'FifoQueue':'true'");
    subscribe("lax.fifo", RAW);
    assert_int_equal(
        client_run(&native, NULL, "alterQueue", "{'queue':'lax.fifo','settings':{'dedup-window':'none'}}"),
        0);
    uint64_t redriven = (uint64_t)notifications("redriven");
    OK(CALL("Publish", "&Message=m" WITH_ID("0")));
    assert_int_equal(notifications("redriven"), redriven + 1);
    assert_string_equal(drain("lax.fifo"), "");
}

TEST(test_queue_that_is_newer_than_its_subscription_gets_no_duplicates)
{
    create_sns_topic("early.fifo", ENTRY(1, "FifoTopic", "true"));
    subscribe("late", RAW);
    create_queue("late", "");
    create_queue("late", "");
    for (int i = 0; i < 2; i++)
        OK(CALL("Publish", "&Message=m&MessageGroupId=g&MessageDeduplicationId=1"));
    assert_string_equal(drain("late"), "m;");
}

TEST(test_standard_queue_that_cannot_detect_duplicates_declines)
{
    create_sns_topic("exact.fifo", ENTRY(1, "FifoTopic", "true"));
    subscribe("native", RAW);
    assert_int_equal(client_run(&native, NULL, "putQueue", "{'queue':'native'}"), 0);
    uint64_t redriven = (uint64_t)notifications("redriven");
    OK(CALL("Publish", "&Message=m" WITH_ID("0")));
    assert_int_equal(notifications("redriven"), redriven + 1);
    assert_string_equal(drain("native"), "");
    create_queue("spare", "");
    OK(SET("RedrivePolicy", REDRIVE("spare")));
    OK(CALL("Publish", "&Message=m&MessageGroupId=g&MessageDeduplicationId=1"));
    assert_string_equal(drain("spare"), "m;");
}

TEST(test_shared_dead_letter_queue_keeps_the_copy_of_each_subscription)
{
    create_sns_topic("pair.fifo", ENTRY(1, "FifoTopic", "true"));
    create_queue("both.fifo", "'FifoQueue':'true'");
    subscribe("gone1.fifo", RAW ENTRY(1, "RedrivePolicy", REDRIVE("both.fifo")));
    subscribe("gone2.fifo", ENTRY(1, "RedrivePolicy", REDRIVE("both.fifo")));
    for (int i = 0; i < 2; i++)
        OK(CALL("Publish", "&Message=m&MessageGroupId=g&MessageDeduplicationId=1"));
    assert_has(drain("both.fifo"), "\"Message\":\"m\"");
    assert_int_equal(json_array_size(json_object_get(c.output, "Messages")), 2);

    /* Here the copies share only their message id. */
    create_sns_topic("pair", "");
    assert_int_equal(
        client_run(&native, NULL, "putQueue", "{'queue':'both','settings':{'dedup-window':'5m'}}"), 0);
    subscribe("gone1", RAW ENTRY(1, "RedrivePolicy", REDRIVE("both")));
    subscribe("gone2", RAW ENTRY(1, "RedrivePolicy", REDRIVE("both")));
    OK(CALL("Publish", "&Message=m"));
    assert_string_equal(drain("both"), "m;m;");
}

static bool has_response(void *client)
{
    return ((struct sqs_client *)client)->is_done;
}

TEST(test_concurrent_publishers_give_all_queues_one_order)
{
    enum { PUBLISHERS = 9 };
    static const char *const queues[] = {"one.fifo", "two.fifo", "three.fifo"};
    static struct sqs_client publishers[PUBLISHERS];
    char expected[2 * PUBLISHERS + 1] = "";
    create_sns_topic("race.fifo", FIFO_TOPIC);
    OK(CALL("Publish", "&Message=m" WITH_ID("first")));
    for (size_t i = 0; i < 3; i++) {
        create_queue(queues[i], "'FifoQueue':'true'");
        subscribe(queues[i], RAW);
    }
    create_queue("no-window", "");
    subscribe("absent", RAW ENTRY(1, "RedrivePolicy", REDRIVE("no-window")));
    for (unsigned i = 0; i < PUBLISHERS; i++) {
        publishers[i] = (struct sqs_client){&cluster, .index = i % cluster.count};
        sqs_client_send(&publishers[i], NULL,
                        "Action=Publish&TopicArn=" ARN "race.fifo&Message=%u" WITH_ID("%u"), i, i);
    }
    for (unsigned i = 0; i < PUBLISHERS; i++) {
        assert_true(sim_run_until(cluster.sim, 20 * NS_PER_S, has_response, &publishers[i]));
        size_t rank = strtoull(sqs_client_element(&publishers[i], "SequenceNumber"), NULL, 10) % 1000;
        assert_in_range(rank, 1, PUBLISHERS);
        expected[2 * rank - 2] = (char)('0' + i);
        expected[2 * rank - 1] = ';';
        sqs_client_close(&publishers[i]);
    }
    for (size_t i = 0; i < 3; i++)
        assert_string_equal(drain(queues[i]), expected);
    assert_int_equal(strlen(drain("no-window")), strlen(expected));
    assert_int_equal(
        client_run(&native, NULL, "publishToExchange", "{'exchange':'race.fifo','key':'g','value':'v'}"),
        ERR_INVALID_ARGUMENT);
}

/* Publishes a, b and c to one group. The queue `full` takes only the first, and then gets room. */
static void fail_halfway(const char *full, const char *other)
{
    assert_int_equal(client_run(&native, NULL, "putQueue",
                                "{'queue':'%s','settings':{'max-length':'1','overflow':'reject-publish'}}",
                                full),
                     0);
    create_queue(other, "");
    subscribe(full, RAW);
    subscribe(other, RAW);
    OK(CALL("Publish", "&Message=a" WITH_ID("a")));
    assert_string_equal(CALL("Publish", "&Message=b" WITH_ID("b")), "Throttled");
    assert_string_equal(CALL("Publish", "&Message=c" WITH_ID("c")), "Throttled");
    assert_int_equal(
        client_run(&native, NULL, "alterQueue", "{'queue':'%s','settings':{'max-length':'9'}}", full), 0);
}

TEST(test_failed_publish_keeps_its_place_in_its_group)
{
    create_sns_topic("place.fifo", FIFO_TOPIC);
    unsigned routed = notifications("routed");
    fail_halfway("place-full", "place-other");
    OK(CALL("Publish", "&Message=x&MessageGroupId=other&MessageDeduplicationId=c"));
    OK(CALL("Publish", "&Message=d" WITH_ID("d")));
    OK(CALL("Publish", "&Message=b" WITH_ID("b")));
    assert_string_equal(sqs_client_element(&c, "SequenceNumber"), "10000000000000000001");
    assert_string_equal(drain("place-full"), "a;b;c;d;");
    assert_string_equal(drain("place-other"), "a;b;c;d;");
    assert_int_equal(notifications("routed"), routed + 8);
}

TEST(test_abandoned_original_is_not_repeated_after_the_window)
{
    create_sns_topic("late.fifo", FIFO_TOPIC);
    fail_halfway("late-full", "late-other");
    sim_run_until(cluster.sim, 280 * NS_PER_S, never, NULL);
    OK(CALL("Publish", "&Message=a" WITH_ID("a")));
    assert_string_equal(CALL("Publish", "&Message=b" WITH_ID("b")), "ServiceUnavailable");
    sim_run_until(cluster.sim, 40 * NS_PER_S, never, NULL);
    OK(CALL("Publish", "&Message=d" WITH_ID("d")));
    assert_string_equal(drain("late-full"), "a;d;");
    assert_string_equal(drain("late-other"), "a;b;d;");
}

TEST(test_deduplication_scope_of_the_queue_applies_to_copies)
{
    static const char *const topics[] = {"scope0.fifo", "scope1.fifo", "scope2.fifo"};
    create_queue("scoped.fifo", "'FifoQueue':'true','DeduplicationScope':'messageGroup'");
    for (int i = 0; i < 3; i++) {
        create_sns_topic(topics[i], FIFO_TOPIC);
        subscribe("scoped.fifo", RAW);
        OK(CALL("Publish", "&Message=%d&MessageGroupId=%d&MessageDeduplicationId=same", i, i % 2));
    }
    assert_string_equal(drain("scoped.fifo"), "0;1;");
}
