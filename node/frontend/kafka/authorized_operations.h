/* The values of the "authorized operations" fields in Kafka responses: bit sets, indexed by the codes of
 * Kafka's ACL operations (KIP-430). There is no access control, so a client may perform every operation that
 * Kafka defines for a resource type. Internal to this module. */
#ifndef FRONTEND_KAFKA_AUTHORIZED_OPERATIONS_H
#define FRONTEND_KAFKA_AUTHORIZED_OPERATIONS_H

enum {
    ACL_READ = 1 << 3,
    ACL_WRITE = 1 << 4,
    ACL_CREATE = 1 << 5,
    ACL_DELETE = 1 << 6,
    ACL_ALTER = 1 << 7,
    ACL_DESCRIBE = 1 << 8,
    ACL_CLUSTER_ACTION = 1 << 9,
    ACL_DESCRIBE_CONFIGS = 1 << 10,
    ACL_ALTER_CONFIGS = 1 << 11,
    ACL_IDEMPOTENT_WRITE = 1 << 12,

    KAFKA_TOPIC_OPERATIONS = ACL_READ | ACL_WRITE | ACL_CREATE | ACL_DELETE | ACL_ALTER | ACL_DESCRIBE |
                             ACL_DESCRIBE_CONFIGS | ACL_ALTER_CONFIGS,
    KAFKA_GROUP_OPERATIONS = ACL_READ | ACL_DELETE | ACL_DESCRIBE | ACL_DESCRIBE_CONFIGS | ACL_ALTER_CONFIGS,
    KAFKA_CLUSTER_OPERATIONS = ACL_CREATE | ACL_ALTER | ACL_DESCRIBE | ACL_CLUSTER_ACTION |
                               ACL_DESCRIBE_CONFIGS | ACL_ALTER_CONFIGS | ACL_IDEMPOTENT_WRITE,
};

#endif
