/* The operations. Each touches the same amount of data at any size. One that consumes also publishes first,
 * because most dimensions have no backlog. */
#include "proto/queue/message.h"
#include "proto/schema/client_queues.pb-c.h"
#include "proto/schema/client_transactions.pb-c.h"
#include "tests/scale/scale.h"
#include <inttypes.h>

#define AMQP_CALL(c, ...) amqp_client_call(c, METHOD(__VA_ARGS__))
#define AMQP_SEND(c, ...) amqp_client_send(c, METHOD(__VA_ARGS__))

static void idle(struct world *w)
{
    (void)w;
}

/* ---- topics ---- */

static void topic_produce(struct world *w)
{
    world_native(w, FRAME_INIT_PRODUCER, "", NULL);
    world_native(w, FRAME_PRODUCE, "topic_id=$ID acks=-1 timeout_ms=9000", NULL);
    world_kafka(w, KAFKA_API_PRODUCE, 9,
                "acks=-1 timeout_ms=9000 topic_data.name=t topic_data.partition_data.records=$BATCH");
}

static int64_t end_offset(struct world *w)
{
    const Flotilla__ListOffsetResponse *r = world_native(w, FRAME_LIST_OFFSET, "topic_id=$ID timestamp_ms=-1",
                                                         &flotilla__list_offset_response__descriptor);
    return r->offset;
}

static void topic_fetch(struct world *w)
{
    int64_t offset = end_offset(w) / 2;
    world_native(w, FRAME_FETCH, FORMAT("topic_id=$ID max_bytes=1 offset=%" PRId64, offset), NULL);
    world_kafka(
        w, KAFKA_API_FETCH, 11,
        FORMAT(
            "topics.topic=t topics.partitions.partition_max_bytes=1 topics.partitions.fetch_offset=%" PRId64,
            offset));
}

static void topic_subscribe(struct world *w)
{
    Flotilla__Credit credit = FLOTILLA__CREDIT__INIT;
    credit.bytes = 1;
    world_native(w, FRAME_SUBSCRIBE, FORMAT("topic_id=$ID offset=%" PRId64, end_offset(w) / 2), NULL);
    client_send(&w->native, FRAME_CREDIT, &credit.base, NULL, 0);
    received_free(client_wait_type(&w->native, FRAME_PUSH));
    world_native(w, FRAME_UNSUBSCRIBE, "", NULL);
}

static void topic_find_offset(struct world *w)
{
    world_native(w, FRAME_LIST_OFFSET,
                 FORMAT("topic_id=$ID timestamp_ms=%" PRId64, sim_wall_ms(w->cluster.sim)), NULL);
    world_kafka(w, KAFKA_API_LIST_OFFSETS, 9,
                "topics.name=t topics.partitions.timestamp=-3"); /* The newest time. */
    world_kafka(w, KAFKA_API_OFFSET_FOR_LEADER_EPOCH, 3, "topics.topic=t topics.partitions.leader_epoch=1");
}

static void topic_metadata(struct world *w)
{
    world_native(w, FRAME_METADATA, "topics=t", NULL);
    world_kafka(w, KAFKA_API_METADATA, 9, "topics.name=t");
    world_kafka(w, KAFKA_API_FIND_COORDINATOR, 2, "key=g");
}

static void topic_trim(struct world *w)
{
    world_kafka(w, KAFKA_API_DELETE_RECORDS, 1,
                FORMAT("timeout_ms=9000 topics.name=t topics.partitions.offset=%" PRId64, end_offset(w) / 2));
}

static void topic_create(struct world *w)
{
    world_kafka(w, KAFKA_API_CREATE_TOPICS, 4,
                "timeout_ms=9000 topics.name=new topics.num_partitions=1 topics.replication_factor=3");
    world_kafka(w, KAFKA_API_DELETE_TOPICS, 3, "timeout_ms=9000 topic_names=new");
}

static void topic_alter(struct world *w)
{
    world_call(w, "alterTopic",
               FORMAT("{'topic': 't', 'settings': {'retention.bytes': '1%09u'}}", ++w->serial));
    topic_produce(w);
}

static void native_transaction(struct world *w)
{
    const Flotilla__Transactions__ProducerResponse *r =
        world_native(w, FRAME_TRANSACTION_INIT, "transactional_id=n transaction_timeout_ms=9000",
                     &flotilla__transactions__producer_response__descriptor);
    const Flotilla__Transactions__Producer p = *r->producer;
    world_native(w, FRAME_COMMIT_OFFSETS,
                 FORMAT("group=x offsets.topic_id=$ID transactional_id=n producer_id=%" PRId64
                        " producer_epoch=%d",
                        p.id, p.epoch),
                 NULL);
    world_native(
        w, FRAME_TRANSACTION_END,
        FORMAT("transactional_id=n commit=1 producer.id=%" PRId64 " producer.epoch=%d", p.id, p.epoch), NULL);
}

static void kafka_transaction(struct world *w)
{
    const struct kafka_init_producer_id_response *p =
        world_kafka(w, KAFKA_API_INIT_PRODUCER_ID, 2, "transactional_id=k transaction_timeout_ms=9000");
    const char *ids = FORMAT("transactional_id=k producer_id=%" PRId64 " producer_epoch=%d", p->producer_id,
                             p->producer_epoch);
    world_kafka(
        w, KAFKA_API_ADD_PARTITIONS_TO_TXN, 2,
        FORMAT("v3_and_below_transactional_id=k v3_and_below_producer_id=%" PRId64
               " v3_and_below_producer_epoch=%d v3_and_below_topics.name=t v3_and_below_topics.partitions=0",
               p->producer_id, p->producer_epoch));
    world_kafka(w, KAFKA_API_ADD_OFFSETS_TO_TXN, 2, FORMAT("%s group_id=x", ids));
    world_kafka(w, KAFKA_API_TXN_OFFSET_COMMIT, 2,
                FORMAT("%s group_id=x topics.name=t topics.partitions.committed_offset=1", ids));
    world_kafka(w, KAFKA_API_END_TXN, 2, FORMAT("%s committed=1", ids));
}

/* ---- groups ---- */

static void group_commit(struct world *w)
{
    world_native(w, FRAME_COMMIT_OFFSETS, "group=g offsets.topic_id=$ID offsets.offset=1", NULL);
    world_native(w, FRAME_FETCH_OFFSETS, "group=g", NULL);
    world_kafka(w, KAFKA_API_OFFSET_COMMIT, 7,
                "group_id=g topics.name=t topics.partitions.committed_offset=2");
    world_kafka(w, KAFKA_API_OFFSET_FETCH, 5, "group_id=g topics.name=t topics.partition_indexes=0");
}

static void group_create(struct world *w)
{
    world_native(w, FRAME_COMMIT_OFFSETS, "group=new offsets.topic_id=$ID", NULL);
    world_kafka(w, KAFKA_API_DESCRIBE_GROUPS, 4, "groups=new");
    world_kafka(w, KAFKA_API_DELETE_GROUPS, 1, "groups_names=new");
}

static void native_group(struct world *w)
{
    const Flotilla__JoinGroupResponse *r = world_native(w, FRAME_JOIN_GROUP, "group=n member_id=m topics=t",
                                                        &flotilla__join_group_response__descriptor);
    world_native(w, FRAME_GROUP_HEARTBEAT,
                 FORMAT("group=n member_id=m member_epoch=%" PRId64, r->member_epoch), NULL);
    world_native(w, FRAME_LEAVE_GROUP, "group=n member_id=m", NULL);
}

static void classic_group(struct world *w)
{
    const struct kafka_join_group_response *r = world_kafka(
        w, KAFKA_API_JOIN_GROUP, 3,
        "group_id=c session_timeout_ms=9000 rebalance_timeout_ms=9000 protocol_type=x protocols.name=y");
    const char *member = FORMAT("group_id=c member_id=%.*s", r->member_id.size, r->member_id.data);
    const char *generation = FORMAT("%s generation_id=%d", member, r->generation_id);
    world_kafka(w, KAFKA_API_SYNC_GROUP, 3, generation);
    world_kafka(w, KAFKA_API_HEARTBEAT, 3, generation);
    world_kafka(w, KAFKA_API_LEAVE_GROUP, 2, member);
}

static void consumer_group(struct world *w)
{
    struct kafka_consumer_heartbeat_response response;
    struct kafka_consumer_heartbeat_request *join = kafka_request_from_text(
        &w->arena, KAFKA_API_CONSUMER_GROUP_HEARTBEAT, 1,
        "group_id=k member_id=m rebalance_timeout_ms=9000 subscribed_topic_names=t", NULL);
    join->topic_partitions.count = 0;
    kafka_client_call(&w->kafka, KAFKA_API_CONSUMER_GROUP_HEARTBEAT, 1, join, &response);
    assert_int_equal(response.error_code, 0);
    world_kafka(w, KAFKA_API_CONSUMER_GROUP_HEARTBEAT, 1, "group_id=k member_id=m member_epoch=-1");
}

/* The first run creates the group at the end of the topic, and so fetches nothing. */
static void share_group(struct world *w)
{
    topic_produce(w);
    world_kafka(w, KAFKA_API_SHARE_GROUP_HEARTBEAT, 1, "group_id=s member_id=m subscribed_topic_names=t");
    world_kafka(w, KAFKA_API_SHARE_FETCH, 1,
                "group_id=s member_id=m max_records=1 batch_size=1 max_wait_ms=100 topics.topic_id=$ID "
                "topics.partitions.partition_index=0");
    world_kafka(w, KAFKA_API_SHARE_ACKNOWLEDGE, 1, "group_id=s member_id=m share_session_epoch=-1");
    world_kafka(w, KAFKA_API_SHARE_GROUP_HEARTBEAT, 1, "group_id=s member_id=m member_epoch=-1");
}

/* ---- queues ---- */

static void publish_one(struct world *w, const char *exchange, const char *key, const char *headers)
{
    world_publish(w, exchange, key, headers, "body");
    world_await_confirms(w);
}

static void queue_publish(struct world *w)
{
    publish_one(w, "", "q", FORMAT("flotilla-dedup-id=new%u", ++w->serial));
}

static void queue_duplicate(struct world *w)
{
    publish_one(w, "", "q", "flotilla-dedup-id=repeated");
}

static void route_direct(struct world *w)
{
    publish_one(w, "amq.direct", "q", "");
    world_publish(w, "amq.direct", "nowhere", "", "body");
    amqp_client_expect(&w->amqp, AMQP_BASIC_RETURN);
    world_await_confirms(w);
}

static void route_topic(struct world *w)
{
    publish_one(w, "amq.topic", FORMAT("a.q.%u", ++w->serial), "");
}

static void route_headers(struct world *w)
{
    publish_one(w, "amq.headers", "", "to=q");
}

static void route_declined(struct world *w)
{
    world_call(w, "putQueue",
               "{'queue': 'small', 'settings': {'max-message-bytes': '1', 'dead-letter': 'drop'}}");
    amqp_client_bind(&w->amqp, "small", "amq.topic", "*.q.#");
    route_topic(w);
    AMQP_CALL(&w->amqp, QUEUE_DELETE, .queue = TEXT("small"));
}

/* These two return the delivery tag. */
static uint64_t get_one(struct amqp_client *c)
{
    AMQP_SEND(c, BASIC_GET, .queue = TEXT("q"));
    return amqp_client_expect(c, AMQP_BASIC_GET_OK)->delivery_tag;
}

static uint64_t consume_one(struct world *w, const char *queue)
{
    amqp_client_consume(&w->amqp, queue, "c");
    uint64_t tag = amqp_client_expect(&w->amqp, AMQP_BASIC_DELIVER)->delivery_tag;
    AMQP_CALL(&w->amqp, BASIC_CANCEL, .consumer_tag = TEXT("c"));
    return tag;
}

/* The channel of this client has the unacknowledged messages. */
static void queue_get(struct world *w)
{
    queue_publish(w);
    AMQP_SEND(&w->holder, BASIC_ACK, .delivery_tag = get_one(&w->holder));
}

static void queue_consume(struct world *w)
{
    queue_publish(w);
    AMQP_SEND(&w->amqp, BASIC_ACK, .delivery_tag = consume_one(w, "q"));
}

static void queue_delay(struct world *w)
{
    publish_one(w, "", "q", FORMAT("flotilla-due=%" PRId64, sim_wall_ms(w->cluster.sim) + 50));
    AMQP_SEND(&w->amqp, BASIC_ACK, .delivery_tag = consume_one(w, "q"));
}

static void queue_retry(struct world *w)
{
    queue_publish(w);
    AMQP_SEND(&w->amqp, BASIC_NACK, .delivery_tag = get_one(&w->amqp), .requeue = true);
    queue_publish(w);
    get_one(&w->amqp);
    AMQP_SEND(&w->amqp, BASIC_RECOVER_ASYNC, .requeue = true);
    AMQP_CALL(&w->amqp, BASIC_RECOVER, .requeue = true);
}

static void queue_dead_letter(struct world *w)
{
    queue_publish(w);
    AMQP_SEND(&w->amqp, BASIC_REJECT, .delivery_tag = get_one(&w->amqp));
    AMQP_SEND(&w->amqp, BASIC_ACK, .delivery_tag = consume_one(w, "q.dead"));
}

static void queue_transaction(struct world *w)
{
    queue_publish(w);
    amqp_client_open_channel(&w->amqp, 2);
    AMQP_CALL(&w->amqp, TX_SELECT, .no_wait = false);
    AMQP_SEND(&w->amqp, BASIC_ACK, .delivery_tag = get_one(&w->amqp));
    amqp_client_publish(&w->amqp, "", "q", "body");
    AMQP_CALL(&w->amqp, TX_COMMIT, .no_wait = false);
    AMQP_CALL(&w->amqp, TX_ROLLBACK, .no_wait = false);
    AMQP_CALL(&w->amqp, CHANNEL_CLOSE, .code = 200);
    w->amqp.channel = 1;
}

static void native_queue(struct world *w)
{
    const Flotilla__Queues__SendResponse *sent =
        world_native(w, FRAME_QUEUE_SEND, "vhost=/ routes.count=1 routes.routing_key=q",
                     &flotilla__queues__send_response__descriptor);
    assert_int_equal(sent->n_results, 0);
    world_native(w, FRAME_QUEUE_RECEIVE, "vhost=/ queue=q prefetch=1 max_messages=1", NULL);
    struct received *r = client_wait_type(&w->native, FRAME_QUEUE_DELIVER);
    Flotilla__Queues__Deliver *d = received_unpack(r, &flotilla__queues__deliver__descriptor);
    world_native(w, FRAME_QUEUE_SETTLE,
                 FORMAT("mode=%d settlements.outcome=%d settlements.refs.partitions=0 "
                        "settlements.refs.offsets=%" PRId64 " settlements.refs.deliveries=%u",
                        FLOTILLA__QUEUES__SETTLE_MODE__CLOSE, OUTCOME_DONE, d->messages->refs->offsets[0],
                        d->messages->refs->deliveries[0]),
                 NULL);
    protobuf_c_message_free_unpacked(&d->base, NULL);
    received_free(r);
}

/* The receive starts first, so it is a long poll unless the queue has a backlog. */
static void sqs_fifo(struct world *w)
{
    struct sqs_client receiver = {.cluster = &w->cluster, .index = GATEWAY, .user = w->user};
    const char *url = "'QueueUrl': 'o.fifo'", *handle = NULL;
    sqs_client_send(&receiver, "ReceiveMessage", "{%s, 'WaitTimeSeconds': 9}", url);
    sim_run_for(w->cluster.sim, 10 * NS_PER_MS);
    sqs_client_send(&w->sqs, "SendMessage",
                    "{%s, 'MessageBody': 'b', 'MessageGroupId': 'g', 'MessageDeduplicationId': '%u'}", url,
                    ++w->serial);
    assert_string_equal(sqs_client_wait(&w->sqs), "");
    assert_string_equal(sqs_client_wait(&receiver), "");
    assert_int_equal(json_unpack(receiver.output, "{s:[{s:s}]}", "Messages", "ReceiptHandle", &handle), 0);
    sqs_client_send(&w->sqs, "ChangeMessageVisibility",
                    "{%s, 'ReceiptHandle': '%s', 'VisibilityTimeout': 60}", url, handle);
    assert_string_equal(sqs_client_wait(&w->sqs), "");
    assert_string_equal(sqs_client_call(&w->sqs, "DeleteMessage", "{%s, 'ReceiptHandle': '%s'}", url, handle),
                        "");
    sqs_client_close(&receiver);
}

static void direct_reply(struct world *w)
{
    struct amqp_client requester;
    struct amqp_content request = {0};
    const struct amqp_text address = request.properties[AMQP_REPLY_TO] =
        amqp_text_of("amq.rabbitmq.reply-to");
    world_open_amqp(w, &requester, SUCCESSOR);
    AMQP_CALL(&requester, BASIC_CONSUME, .queue = address, .no_ack = true);
    amqp_client_send_message(&requester, METHOD(BASIC_PUBLISH, .routing_key = TEXT("other")), &request,
                             address);
    AMQP_CALL(&w->holder, BASIC_CONSUME, .queue = TEXT("other"), .consumer_tag = TEXT("c"), .no_ack = true);
    amqp_client_expect(&w->holder, AMQP_BASIC_DELIVER);
    const struct amqp_text to = w->holder.content.properties[AMQP_REPLY_TO];
    amqp_client_publish(&w->holder, "", FORMAT("%.*s", (int)to.size, to.data), "reply");
    AMQP_CALL(&w->holder, BASIC_CANCEL, .consumer_tag = TEXT("c"));
    amqp_client_delivery(&requester, "reply");
    amqp_client_close(&requester);
}

static void queue_count(struct world *w)
{
    amqp_client_count(&w->amqp, "q");
    amqp_client_count(&w->amqp, "o.fifo");
}

static void queue_describe(struct world *w)
{
    world_call(w, "getQueue", "{'queue': 'q'}");
}

static void queue_browse(struct world *w)
{
    world_call(w, "browseQueue", "{'queue': 'q', 'limit': 1}");
}

static void queue_purge(struct world *w)
{
    AMQP_CALL(&w->amqp, QUEUE_PURGE, .queue = TEXT("q"));
}

static void queue_alter(struct world *w)
{
    world_call(w, "alterQueue", FORMAT("{'queue': 'q', 'settings': {'max-bytes': '%uGiB'}}", ++w->serial));
    queue_consume(w);
}

static void queue_create(struct world *w)
{
    amqp_client_declare(&w->amqp, "new", "");
    AMQP_CALL(&w->amqp, QUEUE_DELETE, .queue = TEXT("new"), .if_empty = true);
}

/* With several partitions, the home of each idempotency key is asked first. */
static void queue_locate(struct world *w)
{
    world_call(w, "putQueue", "{'queue': 'keyed', 'settings': {'partitions': '2'}}");
    world_call(w, "publishBatchToQueue",
               "{'queue': 'keyed', 'messages': [{'key': 'k', 'idempotency_key': '1'}, "
               "{'key': 'k', 'idempotency_key': '3'}]}");
    AMQP_CALL(&w->amqp, QUEUE_DELETE, .queue = TEXT("keyed"));
}

/* The consumer waits at two logs, one of which borrows the rate from the other. */
static void queue_offer(struct world *w)
{
    world_call(w, "putQueue", "{'queue': 'two', 'settings': {'partitions': '2', 'rate': '100'}}");
    publish_one(w, "", "two", "");
    amqp_client_consume(&w->amqp, "two", "c");
    AMQP_SEND(&w->amqp, BASIC_ACK,
              .delivery_tag = amqp_client_expect(&w->amqp, AMQP_BASIC_DELIVER)->delivery_tag);
    sim_run_for(w->cluster.sim, 10 * NS_PER_MS);
    AMQP_CALL(&w->amqp, BASIC_CANCEL, .consumer_tag = TEXT("c"));
    world_call(w, "deleteQueue", "{'queue': 'two'}");
}

static void queue_attach(struct world *w)
{
    topic_produce(w);
    world_call(w, "putQueue", "{'queue': 'reader', 'settings': {'topic': 't'}}");
    world_call(w, "seekQueue",
               FORMAT("{'queue': 'reader', 'partition': 0, 'offset': %" PRId64 "}", end_offset(w) - 1));
    AMQP_SEND(&w->amqp, BASIC_ACK, .delivery_tag = consume_one(w, "reader"));
    world_call(w, "deleteQueue", "{'queue': 'reader'}");
}

static void queue_replay(struct world *w)
{
    topic_produce(w);
    world_call(w, "putQueue", "{'queue': 'reader', 'settings': {'topic': 't', 'start': 'earliest'}}");
    AMQP_SEND(&w->amqp, BASIC_ACK, .delivery_tag = consume_one(w, "reader"));
    world_call(w, "deleteQueue", "{'queue': 'reader'}");
}

static void queue_prioritize(struct world *w)
{
    topic_produce(w);
    world_call(w, "putQueue",
               "{'queue': 'reader', 'settings': {'topic': 't', 'start': 'earliest', 'priorities': '2'}}");
    AMQP_SEND(&w->amqp, BASIC_ACK, .delivery_tag = consume_one(w, "reader"));
    world_call(w, "deleteQueue", "{'queue': 'reader'}");
}

static void reply_queue(struct world *w)
{
    AMQP_CALL(&w->amqp, QUEUE_DECLARE, .queue = TEXT("reply"), .exclusive = true);
    AMQP_CALL(&w->amqp, QUEUE_DELETE, .queue = TEXT("reply"));
}

static void queue_bind(struct world *w)
{
    amqp_client_bind(&w->amqp, "other", "amq.topic", "*.new");
    route_topic(w);
    AMQP_CALL(&w->amqp, QUEUE_UNBIND, .queue = TEXT("other"), .exchange = TEXT("amq.topic"),
              .routing_key = TEXT("*.new"));
}

static void exchange_create(struct world *w)
{
    AMQP_CALL(&w->amqp, EXCHANGE_DECLARE, .exchange = TEXT("new"), .type = TEXT("fanout"));
    AMQP_CALL(&w->amqp, EXCHANGE_BIND, .exchange = TEXT("amq.direct"), .destination = TEXT("new"));
    AMQP_CALL(&w->amqp, EXCHANGE_UNBIND, .exchange = TEXT("amq.direct"), .destination = TEXT("new"));
    AMQP_CALL(&w->amqp, EXCHANGE_DELETE, .exchange = TEXT("new"));
}

/* ---- NATS ---- */

static void nats_publish(struct world *w)
{
    nats_client_send(&w->nats, "SUB core.* core\r\nUNSUB core 1\r\n");
    nats_client_publish(&w->nats, "core.a", NULL, NULL, "body");
    assert_string_equal(nats_client_message(&w->nats), "body");
}

static void stream_publish(struct world *w)
{
    world_nats(w, "s.new", FORMAT("Nats-Msg-Id: new%u\r\n", ++w->serial), "body");
}

static void consume_first(struct world *w, const char *stream, const char *subject)
{
    world_nats(w, FORMAT("$JS.API.CONSUMER.CREATE.%s.c", stream), NULL,
               FORMAT("{'stream_name': '%s', 'config': {'durable_name': 'c', 'filter_subject': '%s', "
                      "'deliver_policy': 'all', 'ack_policy': 'explicit'}}",
                      stream, subject));
    assert_string_equal(world_nats(w, FORMAT("$JS.API.CONSUMER.MSG.NEXT.%s.c", stream), NULL, "1"), "first");
    world_nats(w, FORMAT("%s", w->nats.reply), NULL, "+ACK");
    world_nats(w, FORMAT("$JS.API.CONSUMER.DELETE.%s.c", stream), NULL, "");
}

static void stream_filter(struct world *w)
{
    consume_first(w, "S", "s.first");
}

static void stream_describe(struct world *w)
{
    world_nats(w, "$JS.API.STREAM.INFO.S", NULL, "");
    world_nats(w, "$JS.API.STREAM.INFO.KV_B", NULL, "");
}

static void key_put(struct world *w)
{
    world_nats(w, "$KV.B.updated", NULL, "value");
    world_nats(w, FORMAT("$KV.B.new%u", ++w->serial), "Nats-Expected-Last-Subject-Sequence: 0\r\n", "value");
}

static void key_get(struct world *w)
{
    assert_string_equal(world_nats(w, "$JS.API.DIRECT.GET.KV_B.$KV.B.first", NULL, ""), "first");
    world_nats(w, "$JS.API.STREAM.MSG.GET.S", NULL, "{'last_by_subj': 's.first'}");
}

static void key_history(struct world *w)
{
    consume_first(w, "KV_B", "$KV.B.first");
}

static void key_purge(struct world *w)
{
    world_nats(w, "$KV.B.updated", "KV-Operation: PURGE\r\nNats-Rollup: sub\r\n", "");
    world_nats(w, "$JS.API.STREAM.PURGE.KV_B", NULL, "{'filter': '$KV.B.updated'}");
}

static void stream_alter(struct world *w)
{
    const char *settings = FORMAT("'settings': {'retention.messages': '1%09u'}", ++w->serial);
    world_call(w, "alterTopic", FORMAT("{'topic': 'S', %s}", settings));
    world_call(w, "alterTopic", FORMAT("{'topic': 'KV_B', %s}", settings));
    stream_publish(w);
    key_put(w);
}

/* ---- users, ACLs and quotas ---- */

static void user_create(struct world *w)
{
    world_call(w, "createUser", "{'name': 'new', " WORLD_CREDENTIALS "}");
    world_call(w, "getUser", "{'user': 'new'}");
    world_call(w, "deleteUser", "{'user': 'new'}");
}

static void acl_create(struct world *w)
{
    const char *rule =
        "{'principal': 'User:" WORLD_USER "', 'operation': 'read', 'resource': 'queue', 'name': 'q'}";
    world_call(w, "createAcls", FORMAT("{'rules': [%s]}", rule));
    queue_consume(w);
    world_call(w, "revokeAcl", rule);
}

static void role_assign(struct world *w)
{
    world_call(w, "assignRole", "{'role': 'viewer', 'user': 'new'}");
    world_call(w, "unassignRole", "{'role': 'viewer', 'user': 'new'}");
}

static void access_explain(struct world *w)
{
    world_call(w, "explainAccess",
               "{'user': '" WORLD_USER "', 'operation': 'read', 'resource': 'topic', 'name': 't'}");
    world_call(w, "listAcls", "{'principal': 'Role:r1'}");
}

static void quota_alter(struct world *w)
{
    world_call(w, "alterQuota", FORMAT("{'default_user': true, 'storage_bytes': 1000%09u}", ++w->serial));
    world_call(w, "alterQuota",
               FORMAT("{'user': '" WORLD_USER "', 'produce_bytes_per_s': 1%09u}", w->serial));
    queue_publish(w);
}

static void quota_create(struct world *w)
{
    world_call(w, "alterQuota", FORMAT("{'user': 'new%u', 'storage_bytes': 1000000}", ++w->serial));
    world_call(w, "listQuotas", FORMAT("{'user': 'new%u'}", w->serial));
}

/* A log's first batch and the query both need the table of sizes to be current. */
static void quota_charge_new_log(struct world *w)
{
    world_call(w, "assignOwner", FORMAT("{'user': 'new%u', 'topic': 't'}", ++w->serial));
    topic_produce(w);
    world_call(w, "listQuotas", "{'user': '" WORLD_USER "'}");
}

/* ---- connections and nodes ---- */

static void reconnect(struct world *w, unsigned node)
{
    client_close(&w->native);
    kafka_client_close(&w->kafka);
    world_connect(w, node);
}

static void connect_clients(struct world *w)
{
    struct amqp_client amqp;
    reconnect(w, LEADER);
    client_ping(&w->native);
    world_kafka(w, KAFKA_API_API_VERSIONS, 0, "");
    world_open_amqp(w, &amqp, GATEWAY);
    AMQP_CALL(&amqp, CONFIRM_SELECT, .no_wait = false);
    AMQP_CALL(&amqp, BASIC_QOS, .prefetch_count = 1);
    AMQP_CALL(&amqp, CHANNEL_FLOW, .active = true);
    AMQP_CALL(&amqp, CONNECTION_CLOSE, .code = 200);
    amqp_client_close(&amqp);
    nats_client_close(&w->nats);
    world_open_nats(w, &w->nats);
}

static void scrape(struct world *w)
{
    local_nodes_metric(&w->cluster, LEADER, "flotilla_clock_trusted");
}

static void use_queues(struct world *w)
{
    queue_consume(w);
    sqs_fifo(w);
}

static void use_streams(struct world *w)
{
    stream_publish(w);
    key_put(w);
    key_get(w);
}

static void elect_queue(struct world *w)
{
    world_elect(w, "q", SUCCESSOR);
    world_elect(w, "o.fifo", SUCCESSOR);
    use_queues(w);
}

static void elect_stream(struct world *w)
{
    world_elect(w, "S", SUCCESSOR);
    world_elect(w, "KV_B", SUCCESSOR);
    use_streams(w);
}

static void elect_topic(struct world *w)
{
    world_elect(w, "t", SUCCESSOR);
    reconnect(w, SUCCESSOR);
    topic_produce(w);
}

static void elect_coordinator(struct world *w)
{
    world_elect(w, "__consumer_offsets", SUCCESSOR);
    reconnect(w, SUCCESSOR);
    group_commit(w);
}

static void elect_controller(struct world *w)
{
    world_elect(w, NULL, SUCCESSOR);
    reply_queue(w);
}

static void kill_leader(struct world *w)
{
    local_nodes_kill_node(&w->cluster, LEADER);
    use_queues(w);
    use_streams(w);
}

static void restart_leader(struct world *w)
{
    local_nodes_kill_node(&w->cluster, LEADER);
    sim_host_restart(w->cluster.hosts[LEADER]);
    local_nodes_start_node(&w->cluster, LEADER);
    sim_run_for(w->cluster.sim, NS_PER_S);
    world_elect_all(w, LEADER);
    use_queues(w);
    use_streams(w);
}

/* Reads the topic, and commits an offset for each batch. */
static void sabotage(struct world *w)
{
    for (int64_t offset = end_offset(w) - 1; offset > FILL_STEP; offset -= FILL_STEP) {
        world_native(w, FRAME_FETCH, FORMAT("topic_id=$ID max_bytes=1 offset=%" PRId64, offset), NULL);
        world_native(w, FRAME_COMMIT_OFFSETS,
                     FORMAT("group=g offsets.topic_id=$ID offsets.offset=%" PRId64, offset), NULL);
    }
}

/* clang-format off */
#define REPEATED(function) {#function, function, false, false}
#define ONCE(function)     {#function, function, true, false}
#define ACCESS(function)   {#function, function, false, true}

const struct operation sabotaged_operation = ONCE(sabotage);

const struct operation operations[] = {
    ONCE(idle), /* It must be the first. */
    REPEATED(topic_produce), REPEATED(topic_fetch), REPEATED(topic_subscribe), REPEATED(topic_find_offset),
    REPEATED(topic_metadata), REPEATED(topic_trim), REPEATED(topic_create), REPEATED(topic_alter),
    REPEATED(native_transaction), REPEATED(kafka_transaction),

    REPEATED(group_commit), REPEATED(group_create), REPEATED(native_group), REPEATED(classic_group),
    REPEATED(consumer_group), REPEATED(share_group),

    REPEATED(queue_publish), REPEATED(queue_duplicate), REPEATED(route_direct), REPEATED(route_topic),
    REPEATED(route_headers), REPEATED(queue_get), REPEATED(queue_consume), REPEATED(queue_delay),
    REPEATED(queue_retry), REPEATED(queue_dead_letter), REPEATED(queue_transaction), REPEATED(native_queue),
    REPEATED(sqs_fifo), REPEATED(direct_reply), REPEATED(queue_describe), REPEATED(queue_browse),
    REPEATED(queue_purge), REPEATED(queue_alter), REPEATED(queue_create), REPEATED(queue_attach),
    REPEATED(route_declined), REPEATED(queue_locate), REPEATED(queue_replay), REPEATED(queue_prioritize),
    REPEATED(queue_count), REPEATED(queue_offer), REPEATED(reply_queue), REPEATED(queue_bind), REPEATED(exchange_create),

    REPEATED(nats_publish), REPEATED(stream_publish), REPEATED(stream_filter), REPEATED(stream_describe),
    REPEATED(stream_alter), REPEATED(key_put), REPEATED(key_get), REPEATED(key_history), REPEATED(key_purge),

    ACCESS(user_create), ACCESS(acl_create), ACCESS(role_assign), ACCESS(access_explain), ACCESS(quota_alter),
    ACCESS(quota_create), ACCESS(quota_charge_new_log),

    REPEATED(connect_clients), REPEATED(scrape), ONCE(elect_queue), ONCE(elect_stream), ONCE(elect_topic),
    ONCE(elect_coordinator), ONCE(elect_controller), ONCE(kill_leader), ONCE(restart_leader),
    {0},
};
/* clang-format on */
