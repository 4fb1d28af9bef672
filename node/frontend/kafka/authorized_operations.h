/* The values of the "authorized operations" fields in Kafka responses: bit sets, indexed by the codes of
 * Kafka's ACL operations (KIP-430). There is no access control, so a client may perform every operation that
 * Kafka defines for a resource type. Internal to this module. */
#ifndef FRONTEND_KAFKA_AUTHORIZED_OPERATIONS_H
#define FRONTEND_KAFKA_AUTHORIZED_OPERATIONS_H

#include "proto/security/acl.h"

enum {

    KAFKA_TOPIC_OPERATIONS = 1 << ACL_READ | 1 << ACL_WRITE | 1 << ACL_CREATE | 1 << ACL_DELETE |
                             1 << ACL_ALTER | 1 << ACL_DESCRIBE | 1 << ACL_DESCRIBE_CONFIGS |
                             1 << ACL_ALTER_CONFIGS,
    KAFKA_GROUP_OPERATIONS = 1 << ACL_READ | 1 << ACL_DELETE | 1 << ACL_DESCRIBE | 1 << ACL_DESCRIBE_CONFIGS |
                             1 << ACL_ALTER_CONFIGS,
    KAFKA_CLUSTER_OPERATIONS = 1 << ACL_CREATE | 1 << ACL_ALTER | 1 << ACL_DESCRIBE |
                               1 << ACL_CLUSTER_ACTION | 1 << ACL_DESCRIBE_CONFIGS | 1 << ACL_ALTER_CONFIGS |
                               1 << ACL_IDEMPOTENT_WRITE,
};

#endif
