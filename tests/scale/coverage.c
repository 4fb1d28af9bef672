/* Records the types of requests. The linker routes three of the node's calls through this file (--wrap). */
#include "tests/scale/coverage.h"
#include "node/frontend/native/dispatch.h"
#include "proto/schema/queue_peer.pb-c.h"
#include "tests/scale/world.h"

enum { TYPES_MAX = 256 };

/* Only a world with users sends these. */
static const char logins[] = "authenticate SaslHandshake SaslAuthenticate";

/* Administration and notifications are not part of the data path. */
static const char *const omitted[REQUEST_TABLES] = {
    [TABLE_NATIVE] = "cluster_status node_control recover",
    [TABLE_KAFKA] =
        "DescribeAcls CreateAcls DeleteAcls DescribeConfigs AlterConfigs "
        "IncrementalAlterConfigs ListConfigResources DescribeLogDirs CreatePartitions ElectLeaders "
        "AlterPartitionReassignments ListPartitionReassignments DescribeClientQuotas AlterClientQuotas "
        "DescribeUserScramCredentials AlterUserScramCredentials DescribeQuorum DescribeCluster "
        "UnregisterBroker DescribeTopicPartitions DescribeProducers DescribeTransactions ListTransactions "
        "WriteTxnMarkers ListGroups OffsetDelete ConsumerGroupDescribe ShareGroupDescribe "
        "DescribeShareGroupOffsets AlterShareGroupOffsets DeleteShareGroupOffsets "
        "DescribeDelegationToken StreamsGroupDescribe",
    [TABLE_AMQP] = "connection.update-secret connection.blocked connection.unblocked basic.get-empty",
    [TABLE_QUEUE_ENGINE] = "leases_lost detached advisory active name_query",
};

static bool is_sent[REQUEST_TABLES][TYPES_MAX];

void coverage_reset(void)
{
    memset(is_sent, 0, sizeof(is_sent));
}

void coverage_record(enum request_table table, unsigned type)
{
    assert_true(type < TYPES_MAX);
    is_sent[table][type] = true;
}

__typeof__(dispatch_frame) __real_dispatch_frame, __wrap_dispatch_frame;
__typeof__(amqp_method_decode) __real_amqp_method_decode, __wrap_amqp_method_decode;
__typeof__(flotilla__queue_frame__pack) __real_flotilla__queue_frame__pack,
    __wrap_flotilla__queue_frame__pack;

void __wrap_dispatch_frame(struct native_connection *c, struct frame *frame)
{
    coverage_record(TABLE_NATIVE, frame->head.type);
    __real_dispatch_frame(c, frame);
}

int __wrap_amqp_method_decode(struct amqp_text payload, struct amqp_method *method)
{
    int status = __real_amqp_method_decode(payload, method);
    if (status == 0)
        coverage_record(TABLE_AMQP, method->kind);
    return status;
}

size_t __wrap_flotilla__queue_frame__pack(const Flotilla__QueueFrame *frame, uint8_t *out)
{
    coverage_record(TABLE_QUEUE_ENGINE, frame->body_case);
    return __real_flotilla__queue_frame__pack(frame, out);
}

/* Returns NULL if the table has no such request. */
static const char *request_name(enum request_table table, uint8_t type)
{
    if (table == TABLE_NATIVE)
        return dispatch_request_descriptor(type) != NULL ? frame_type_name(type) : NULL;
    if (table == TABLE_KAFKA)
        return kafka_api_find(type) != NULL ? kafka_api_find(type)->name : NULL;
    if (table == TABLE_AMQP) {
        const char *name = type > 0 && type < AMQP_METHOD_KINDS ? amqp_method_info(type)->name : NULL;
        return name != NULL && strstr(name, "-ok") == NULL ? name : NULL;
    }
    const ProtobufCFieldDescriptor *field =
        protobuf_c_message_descriptor_get_field(&flotilla__queue_frame__descriptor, type);
    return field != NULL && (field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0 ? field->name : NULL;
}

bool coverage_check(void)
{
    bool passes = true;
    for (enum request_table table = 0; table < REQUEST_TABLES; table++) {
        for (unsigned type = 0; type < TYPES_MAX; type++) {
            const char *name = request_name(table, (uint8_t)type);
            if (name == NULL || has_word(logins, name) ||
                is_sent[table][type] != has_word(omitted[table], name))
                continue;
            printf(is_sent[table][type]
                       ? "FAILED: an operation sends `%s`; remove it from the list in coverage.c\n"
                       : "FAILED: no operation sends `%s`; add one to operations.c\n",
                   name);
            passes = false;
        }
    }
    return passes;
}
