/* What the tests frontend/access/test_*permissions.c share. Each sends every request type of a frontend with
 * and without its rights.
 *
 * Lesson: brokers have added request types, or variants of one, and forgotten their check (CVE-2023-50976,
 * CVE-2025-30215, CVE-2026-33217, CVE-2024-51988). A type that a frontend handles therefore fails its test
 * until it has a row there and in docs/reference/permissions.md. */
#ifndef UNIT_SUPPORT_PERMISSIONS_RIGHTS_H
#define UNIT_SUPPORT_PERMISSIONS_RIGHTS_H

#include "tests/unit/support/access_node.h"

enum { RIGHTS_MAX = 3 };

struct right {
    enum acl_operation operation;
    enum acl_resource resource;
};

/* clang-format off */
#define TOPIC(operation)   {ACL_##operation, ACL_TOPIC}
#define GROUP(operation)   {ACL_##operation, ACL_GROUP}
#define CLUSTER(operation) {ACL_##operation, ACL_CLUSTER}
#define QUEUE(operation)   {ACL_##operation, ACL_QUEUE}
#define EXCHANGE(operation) {ACL_##operation, ACL_EXCHANGE}
#define SCHEMA(operation)  {ACL_##operation, ACL_SCHEMA}
#define TRANSACTION(operation) {ACL_##operation, ACL_TRANSACTIONAL_ID}
#define SUBJECT(operation) {ACL_##operation, ACL_SUBJECT}
/* clang-format on */

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

/* Any other resource has the name of the topic, and so has a queue unless `share_queue` is set. */
struct resource_names {
    char topic[32], group[32], share_queue[64];
};

/* Returns the rule that gives alice the right. It points into `names`. */
struct acl rule_for(const struct resource_names *names, struct right right);
/* Grants alice every right that includes neither `missing` nor `alternative`, and grants `missing` itself for
 * another name and to bob. */
void grant_all_but(struct access_node *node, const struct resource_names *names, struct right missing,
                   struct right alternative);
/* Fails the test unless docs/reference/permissions.md lists the request type. */
void check_is_documented(const char *name);

/* A cmocka fixture with a struct access_node in *state. */
int rights_set_up(void **state);
int rights_tear_down(void **state);

#endif
