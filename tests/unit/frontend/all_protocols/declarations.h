/* The table of test_read_back.c: every kind of object that an interface can declare and read. A row may use
 * the objects of the rows above it. In all texts, ' stands for ". */
#ifndef TESTS_UNIT_FRONTEND_ALL_PROTOCOLS_DECLARATIONS_H
#define TESTS_UNIT_FRONTEND_ALL_PROTOCOLS_DECLARATIONS_H

#include <stdbool.h>

enum interface { API, HTTP /* The management API and the schema registry. */, KAFKA, NATS, SQS, SNS };

struct declaration_row {
    enum interface interface;
    const char *declare, *read; /* The name of a request, a space, and its arguments. */
    /* The parts that the response must have, separated by spaces. If it is NULL, the response must have each
     * member of the declaration with exactly its value. */
    const char *expected;
    bool fails_if_repeated; /* The request only creates, as in the original broker. */
};

/* clang-format off */
#define PUT(path, body)        {HTTP, "PUT /api" path " " body, .read = "GET /api" path}
#define QUEUE(name, arguments) PUT("/queues/%2F/" name, "{'durable':true,'auto_delete':false,'arguments':{" arguments "}}")
#define HINTS  "'x-queue-mode':'lazy','x-count':3,'durable':'no','x-more':{'list':[1.5,true,null]}"
#define QUORUM "'x-queue-type':'quorum',"
#define ALTER(request, type, name, key, value) \
    {KAFKA, request " resources.resource_type=" type " resources.resource_name=" name " resources.configs.name=" key " resources.configs.value=" value, \
     "DescribeConfigs resources.resource_type=" type " resources.resource_name=" name " resources.configuration_keys=" key, .expected = "'name':'" key "','value':'" value "'"}
#define NEWS   "arn:aws:sns:us-east-1:000000000000:news"
#define KEY_32 "0123456789abcdef0123456789abcdef"

static const struct declaration_row declarations[] = {
    {API, "createTopic {'name':'a','partitions':2,'settings':{'retention.ms':'90000'}}", "getTopic {'topic':'a'}", "'partitions':2 'retention.ms':'90000'", .fails_if_repeated = true},
    {API, "alterTopic {'topic':'a','partitions':3,'settings':{'cleanup.policy':'compact'}}", "getTopic {'topic':'a'}", .expected = "'partitions':3 'cleanup.policy':'compact'"},
    {API, "setReplicationFactor {'topic':'a','replicas':1}", "getTopic {'topic':'a'}", .expected = "'replicas':1"},
    {API, "alterDefaults {'settings':{'num.partitions':'2'}}", "getDefaults {}", .expected = "'num.partitions':'2'"},
    {API, "alterThrottle {'node':1,'max_bytes_per_s':90000000}", "getThrottle {'node':1}", .expected = "'max_bytes_per_s':90000000"},
    {API, "putVhost {'vhost':'a','default_queue_type':'stream','description':'Text','tags':'x,y'}", "listVhosts {}", .expected = "'default_queue_type':'stream','description':'Text','tags':'x,y'"},
    {API, "putQueue {'queue':'a','settings':{'ttl':'90s','label.team':'x'}}", "getQueue {'queue':'a'}", .expected = "'ttl':'90s' 'label.team':'x'"},
    {API, "alterQueue {'queue':'a','settings':{'max-length':'7'}}", "getQueue {'queue':'a'}", .expected = "'ttl':'90s' 'max-length':'7'"},
    {API, "putExchange {'exchange':'a','type':'headers','alternate':'b'}", "getExchange {'exchange':'a'}", .expected = "'type':'headers' 'alternate':'b'"},
    {API, "bind {'exchange':'a','destination':'a','arguments':{'x-match':'any','k':'v'}}", "listBindings {'source':'a'}", .expected = "'x-match':'any' 'k':'v' 'total':1"},
    {API, "putPolicy {'policy':'a','pattern':'^z','priority':2,'settings':{'ttl':'90s'}}", "getPolicy {'policy':'a'}", .expected = "'pattern':'^z' 'priority':2 'ttl':'90s'"},
    {API, "registerSchema {'subject':'s','format':'JSON','schema':'{}'}", "getSchema {'subject':'s'}", .expected = "'version':1 'schema':'{}'"},
    {API, "alterSchemaSettings {'subject':'s','compatibility':'FULL'}", "getSchemaSettings {'subject':'s'}", .expected = "'value':'FULL','source':'subject'"},
    {API, "createUser {'name':'a','password':'a long enough password'}", "getUser {'user':'a'}", "'name':'a'", .fails_if_repeated = true},
    {API, "createAcls {'rules':[{'principal':'Role:r','resource':'topic','name':'a','operation':'read'}]}", "listAcls {}", .expected = "'principal':'Role:r' 'operation':'read' 'total':1"},
    {API, "assignRole {'role':'r','user':'a'}", "getRole {'role':'r'}", .expected = "'a'"},
    {API, "setPermission {'user':'a','vhost':'a','configure':'','write':'.*','read':'^x'}", "listPermissions {'user':'a'}", .expected = "'configure':'','write':'.*','read':'^x'"},
    {API, "alterQuota {'user':'a','fetch_bytes_per_s':70000}", "listQuotas {}", .expected = "'fetch_bytes_per_s':70000"},

    QUEUE("q1", "'x-queue-type':'classic'," HINTS),
    QUEUE("q2", QUORUM "'x-quorum-initial-group-size':3,'x-message-ttl':0,'x-expires':900000,'x-max-length':1"),
    QUEUE("q3", QUORUM "'x-max-length-bytes':9,'x-overflow':'reject-publish','x-delivery-limit':-1"),
    QUEUE("q4", QUORUM "'x-dead-letter-exchange':'','x-dead-letter-routing-key':'7'"),
    QUEUE("q5", QUORUM "'x-dead-letter-exchange':'e','x-dead-letter-strategy':'at-most-once','x-max-priority':2"),
    QUEUE("q6", QUORUM "'x-delayed-retry-type':'all','x-delayed-retry-min':1,'x-delayed-retry-max':2"),
    QUEUE("q7", QUORUM "'x-single-active-consumer':true,'x-consumer-timeout':60000,'x-rate':5"),
    QUEUE("q8", QUORUM "'x-topic':'t','x-filter':'a = 1','x-order':'key'"),
    QUEUE("q9", QUORUM "'x-schema-validation':'id','x-schema-subject':'s'"),
    QUEUE("q10", QUORUM "'x-max-length':2,'x-overflow':'reject-publish-dlx'"),
    QUEUE("stream", "'x-queue-type':'stream','x-max-age':'7D','x-stream-max-segment-size-bytes':1000000,'x-stream-filter-size-bytes':16,'x-initial-cluster-size':3"),
    PUT("/exchanges/%2F/e1", "{'type':'topic','internal':true,'arguments':{'alternate-exchange':'a'," HINTS "}}"),
    PUT("/exchanges/%2F/e2", "{'type':'direct','arguments':{'x-delayed-type':'fanout','hash-header':'h'}}"),
    PUT("/exchanges/%2F/e3", "{'type':'x-delayed-message','durable':false,'arguments':{'x-delayed-type':'topic'}}"),
    PUT("/exchanges/%2F/e4", "{'type':'x-consistent-hash','arguments':{'hash-header':'h'}}"),
    PUT("/exchanges/%2F/e5", "{'type':'direct','arguments':{'alternate-exchange':''}}"),
    {HTTP, "POST /api/bindings/%2F/e/amq.match/q/q2 {'arguments':{'l':['x',1],'t':{'a':[]},'s':'[1]'}}", "GET /api/bindings/%2F/e/amq.match/q/q2", .expected = "'l':['x',1] 't':{'a':[]} 's':'[1]'"},
    {HTTP, "POST /api/bindings/%2F/e/e1/q/q1 {'routing_key':'a.#','arguments':{'x-note':'n'}}", "GET /api/bindings/%2F/e/e1/q/q1", .expected = "'routing_key':'a.#' 'arguments':{'x-note':'n'}"},
    {HTTP, "POST /api/bindings/%2F/e/amq.match/q/q1 {'routing_key':'k','arguments':{'x-match':'all','i':3,'s':'3','b':true}}", "GET /api/bindings/%2F/e/amq.match/q/q1", .expected = "'routing_key':'k' 'x-match':'all' 'i':3 's':'3' 'b':true"},
    {HTTP, "POST /api/bindings/%2F/e/amq.fanout/e/e2 {'routing_key':'k'}", "GET /api/bindings/%2F/e/amq.fanout/e/e2", .expected = "'routing_key':'k' 'arguments':{}"},
    PUT("/policies/%2F/p", "{'pattern':'^p','apply-to':'queues','priority':1,'definition':{'max-length':3,'queue-mode':'lazy'}}"),
    PUT("/policies/%2F/r", "{'pattern':'^r','apply-to':'all','priority':1,'definition':{'overflow':'reject-publish-dlx','alternate-exchange':''}}"),
    PUT("/operator-policies/%2F/p", "{'pattern':'^p','apply-to':'queues','priority':0,'definition':{'message-ttl':9}}"),
    PUT("/vhosts/v", "{'default_queue_type':'quorum','description':'The shop','tags':['team a','eu']}"),
    {HTTP, "PUT /api/vhosts/v {'tags':'x, y'}", "GET /api/vhosts/v", .expected = "'description':'','tags':['x','y'],'default_queue_type':'quorum'"},
    {HTTP, "PUT /api/users/u {'password':'a long enough password','tags':'monitoring,own'}", "GET /api/users/u", .expected = "'tags':['monitoring','own']"},
    PUT("/permissions/v/u", "{'configure':'^u[.].*','write':'.*','read':'^(a|b)$'}"),
    {HTTP, "PUT /api/topic-permissions/v/u {'exchange':'amq.topic','write':'^a','read':'.*'}", "GET /api/topic-permissions/v/u", .expected = "'exchange':'amq.topic' 'write':'^a' 'read':'.*'"},

    {HTTP, "POST /subjects/r/versions {'schema':'`int`'}", "GET /subjects/r/versions/latest", .expected = "'version':1 int"},
    {HTTP, "PUT /config/r {'compatibility':'FORWARD'}", "GET /config/r", .expected = "FORWARD"},
    {HTTP, "PUT /mode/r {'mode':'READONLY'}", "GET /mode/r", .expected = "READONLY"},

    {KAFKA, "CreateTopics timeout_ms=9000 topics.name=k topics.num_partitions=1 topics.replication_factor=1 topics.configs.name=flush.ms topics.configs.value=7",
     "DescribeConfigs resources.resource_type=2 resources.resource_name=k resources.configuration_keys=flush.ms", "'value':'7' 'config_source':1", .fails_if_repeated = true},
    {KAFKA, "CreatePartitions timeout_ms=9000 topics.name=k topics.count=2 topics.assignments=null", "Metadata topics.name=k", "'partition_index':1", .fails_if_repeated = true},
    ALTER("AlterConfigs", "2", "k", "cleanup.policy", "delete,compact"),
    ALTER("IncrementalAlterConfigs", "2", "k", "min.cleanable.dirty.ratio", "0.25"),
    ALTER("IncrementalAlterConfigs", "2", "k", "segment.index.bytes", "70000"),
    ALTER("IncrementalAlterConfigs", "4", "", "log.retention.ms", "90000"),
    ALTER("IncrementalAlterConfigs", "4", "1", "leader.replication.throttled.rate", "70000"),
    ALTER("IncrementalAlterConfigs", "32", "g", "share.auto.offset.reset", "earliest"),
    {KAFKA, "AlterPartitionReassignments timeout_ms=9000 topics.name=k topics.partitions.partition_index=0 topics.partitions.replicas=1", "Metadata topics.name=k", .expected = "'leader_id':1"},
    {KAFKA, "CreateAcls creations.resource_type=3 creations.resource_pattern_type=4 creations.resource_name=g creations.principal=User:k creations.host=* creations.operation=3 creations.permission_type=2",
     "DescribeAcls resource_type_filter=3 resource_name_filter=null pattern_type_filter=1 principal_filter=User:k host_filter=null operation=1 permission_type=1",
     .expected = "'resource_name':'g','pattern_type':4,'acls':[{'principal':'User:k','host':'*','operation':3,'permission_type':2}]"},
    /* The value has the bits of the double 65536. */
    {KAFKA, "AlterClientQuotas entries.entity.entity_type=client-id entries.entity.entity_name=k entries.ops.key=producer_byte_rate entries.ops.value=4679240012837945344",
     "DescribeClientQuotas", .expected = "'entity_name':'k' 'key':'producer_byte_rate' 4679240012837945344"},
    {KAFKA, "AlterUserScramCredentials upsertions.name=k upsertions.mechanism=1 upsertions.iterations=5000 upsertions.salt=" KEY_32 " upsertions.salted_password=" KEY_32,
     "DescribeUserScramCredentials users.name=k", .expected = "[{'mechanism':1,'iterations':5000}]"},

    {NATS, "$JS.API.STREAM.CREATE.n {'name':'n','description':'Text','subjects':['n.>'],'max_msgs':9,'storage':'memory','metadata':{'k':'v'}}", "$JS.API.STREAM.INFO.n",
     .expected = "'description':'Text' 'subjects':['n.>'] 'max_msgs':9 'storage':'memory' 'k':'v'"},
    {NATS, "$JS.API.STREAM.UPDATE.n {'name':'n','subjects':['n.>'],'max_age':900000000000,'storage':'memory'}", "$JS.API.STREAM.INFO.n", .expected = "'max_age':900000000000 'max_msgs':-1"},
    {NATS, "$JS.API.CONSUMER.CREATE.n.c {'stream_name':'n','config':{'durable_name':'c','description':'Text','ack_policy':'explicit','max_deliver':4,'filter_subject':'n.a','metadata':{'k':'v'}}}",
     "$JS.API.CONSUMER.INFO.n.c", .expected = "'description':'Text' 'max_deliver':4 'filter_subject':'n.a' 'k':'v'"},

    {SQS, "CreateQueue {'QueueName':'sq','Attributes':{'DelaySeconds':'3','MessageRetentionPeriod':'900'}}", "GetQueueAttributes {'QueueUrl':'sq','AttributeNames':['All']}", .expected = "'DelaySeconds':'3' 'MessageRetentionPeriod':'900'"},
    {SQS, "SetQueueAttributes {'QueueUrl':'sq','Attributes':{'VisibilityTimeout':'7'}}", "GetQueueAttributes {'QueueUrl':'sq','AttributeNames':['All']}", .expected = "'VisibilityTimeout':'7'"},
    {SQS, "TagQueue {'QueueUrl':'sq','Tags':{'Team':'x'}}", "ListQueueTags {'QueueUrl':'sq'}", .expected = "{'Team':'x'}"},
    {SNS, "CreateTopic Name=news&Attributes.entry.1.key=DisplayName&Attributes.entry.1.value=First", "GetTopicAttributes TopicArn=" NEWS, .expected = "<value>First</value>"},
    {SNS, "SetTopicAttributes TopicArn=" NEWS "&AttributeName=DisplayName&AttributeValue=Second", "GetTopicAttributes TopicArn=" NEWS, .expected = "<value>Second</value>"},
    {SNS, "TagResource ResourceArn=" NEWS "&Tags.member.1.Key=Team&Tags.member.1.Value=x", "ListTagsForResource ResourceArn=" NEWS, .expected = "<Key>Team</Key> <Value>x</Value>"},
    /* A request that ends with = gets the ARN of the last subscription. */
    {SNS, "Subscribe TopicArn=" NEWS "&Protocol=sqs&Endpoint=arn:aws:sqs:us-east-1:000000000000:sq", "GetSubscriptionAttributes SubscriptionArn=", .expected = "000000000000:sq</value>"},
    {SNS, "SetSubscriptionAttributes AttributeName=RawMessageDelivery&AttributeValue=true&SubscriptionArn=", "GetSubscriptionAttributes SubscriptionArn=", .expected = "RawMessageDelivery</key><value>true"},
};

/* The requests that resemble declarations, but need no row. */
static const char *const other_requests[] = {
    /* They start a task, or move a position. */
    "drainNode", "decommissionNode", "startRestore", "startStandby", "demotePrimary", "startRedrive", "settleMessage",
    "settleMessages", "releaseWorker", "AlterShareGroupOffsets",
    /* A secret never reads back. */
    "setPassword", "createAccessKey",
    /* They never change anything. */
    "PUT /api/cluster-name", "PUT /api/feature-flags/{feature}/enable",
};
/* clang-format on */

#endif
