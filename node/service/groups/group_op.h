/* The interface through which the calls in this folder run on a coordinator. Internal to the service
 * layer. */
#ifndef SERVICE_GROUPS_GROUP_OP_H
#define SERVICE_GROUPS_GROUP_OP_H

#include "node/coordinator/coordinator.h"
#include "node/service/groups/groups.h"

enum group_name_rule {
    GROUP_NAME_REQUIRED,
    /* Old Kafka consumers without a group id committed offsets under the empty name, and tools still manage
     * that group. */
    GROUP_NAME_MAY_BE_EMPTY,
    GROUP_NAME_UNCHECKED,
};

struct group_op {
    enum acl_operation operation; /* The right that the call needs on the group. Must be set. */
    /* Checks the rights on the topics that the call names, and returns 0 or an error. May be NULL. */
    int (*authorize_topics)(struct group_req *req);
    const char *change; /* If not NULL, the outcome is written to the audit log under this name. */
    enum group_name_rule name_rule;
    /* True if the call can create a consumer group. It fails with ERR_UNKNOWN_GROUP for a share group. */
    bool creates_group;
    /* True if `run` must be deferred until the submitting function has returned. This is needed if the result
     * is valid only while `run` executes. */
    bool defers_start;
    /* Executes the call, and ends it with group_req_finish, immediately or later. */
    void (*run)(struct group_req *req, struct partition *partition, struct group_coordinator *coordinator);
    /* Receives the result of coordinator_join or coordinator_leave, if the call uses one of them. */
    void (*responded)(struct group_req *req, int status, const char *message, int64_t epoch);
    /* Makes the coordinator drop its reference to a request that waits there. NULL if the call never waits at
     * the coordinator. */
    void (*stop_wait)(struct group_req *req, struct group_coordinator *coordinator);
};

/* Returns the partition whose leader coordinates the group, or NULL while __consumer_offsets does not exist.
 */
const struct partition_meta *group_partition(const struct service *s, const char *group);
/* Returns the group's coordinator if it runs on this node, and otherwise NULL. */
struct group_coordinator *group_local_coordinator(const struct service *s, const char *group);

/* Starts a call about a named group. Every such call passes through here, and is checked against `op`. */
void group_req_start(const struct session *session, struct group_req *req, const struct group_op *op,
                     group_cb cb);
/* Fails a call with invalid arguments, in place of group_req_start. Copies `message`. */
void group_req_reject(const struct session *session, struct group_req *req, int status, const char *message,
                      group_cb cb);
/* Checks the call's rights again after a wait. Returns 0, a denial, or ERR_CANCELED if it has no session. */
int group_req_authorize(struct group_req *req);
/* Runs the callback: immediately, or later if the submitting function has not returned yet. */
void group_req_finish(struct group_req *req, int status);
/* Returns the local replica on which the call ran, or NULL if that replica is no longer the coordinator. */
struct partition *group_req_partition(const struct group_req *req);

/* Confirms with a quorum that this node is still the coordinator, and then calls the request's `read`. Use it
 * as the `run` function of a `struct group_read_req`. */
void group_confirm_read(struct group_req *base, struct partition *partition,
                        struct group_coordinator *coordinator);

/* The callbacks through which the coordinators respond and push assignments (struct groups_options). */
bool native_members_push(void *data, struct engine_connection *connection, const struct engine_push *push);
void group_req_responded(void *data, void *request, int status, const char *message, int64_t epoch);
void polling_members_polled(void *data, struct engine_poll *poll, int status, const char *message);
void classic_members_joined(void *data, void *request, const struct classic_joined *result);
void classic_members_synced(void *data, void *request, const struct classic_synced *result);

#endif
