/* Ordinary users of a secure local cluster, so that tests and benchmarks do not bypass the ACLs as the
 * administrator does. */
#ifndef CLUSTER_SUPPORT_USERS_H
#define CLUSTER_SUPPORT_USERS_H

#include "client/cli/local/local.h"
#include "proto/security/acl.h"

enum { USER_PASSWORD_SIZE = 128 };

/* Creates the user `name` with a random password, and fills `profile` for its clients. The user may read and
 * write the topics whose names begin with `topic_prefix` (NULL for none), and join the consumer groups in
 * `groups`. `admin` is the administrator's client. Returns false after setting cluster->error. */
bool user_create(struct local_cluster *cluster, struct flotilla_client *admin, const char *name,
                 const char *topic_prefix, const char *const *groups, size_t group_count,
                 struct client_profile *profile);
/* Grants one more right. `name` is a prefix, unless it names a consumer group. Returns false after setting
 * cluster->error. */
bool user_allow(struct local_cluster *cluster, struct flotilla_client *admin, const char *user,
                enum acl_operation operation, enum acl_resource resource, const char *name);
/* Reads the first line of the profile's password file. Returns false on an error. */
bool user_read_password(const struct client_profile *profile, char password[USER_PASSWORD_SIZE]);

#endif
