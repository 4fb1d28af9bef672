/* The state of a request on the controller. It is shared by controller.c and plan_*.c, which convert topic
 * requests into metadata commands. */
#ifndef CLUSTER_CONTROLLER_CONTROLLER_REQUEST_H
#define CLUSTER_CONTROLLER_CONTROLLER_REQUEST_H

#include "node/cluster/controller/controller.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include <stdarg.h>

struct controller_request {
    struct list node; /* Link in the controller's placement queue. */
    uint64_t queued_ns;
    struct cluster *cluster;
    Flotilla__ControllerRequest *request;
    Flotilla__ControllerResponse reply;
    uint8_t topic_id[TOPIC_ID_SIZE]; /* Storage for reply.topic_id. */
    struct error error;              /* Storage for reply.message. */
    char summary[320];               /* Text that is logged once the command is applied. */
    struct metadata_log_proposal proposal;
    struct read_index_req read;
    controller_response_cb cb;
    void *data;
};

/* Stores the code and a formatted message in r->reply, and returns the code. */
__attribute__((format(printf, 3, 4))) int controller_reject(struct controller_request *r, int code,
                                                            const char *format, ...);
/* Does the same with the result of a failed check. */
int controller_reject_with(struct controller_request *r, const struct error *error);
/* Does the same with the text of an enum limit_id, and counts a hit. */
int controller_reject_at_limit(struct controller_request *r, int code, unsigned limit);
/* Returns the usage of LIMIT_TOPIC_LABEL_BYTES, which takes a pass over the topics. */
size_t plan_label_bytes(const struct metadata *m);

/* Proposes the command and returns true; the response follows once it is applied. If that fails, responds to
 * the request, frees it and returns false. */
bool controller_propose(struct controller_request *r, const Flotilla__MetadataCommand *command);
/* Sends r->reply without proposing a command, for a request that was rejected or changes nothing. */
void controller_respond(struct controller_request *r);

/* ---- the plans of topics (plan_internal.h) ---- */

/* Storage for the messages that a planned command points to. The caller zeroes it and later calls
 * plan_free. */
struct plan {
    Flotilla__CreateTopic create;
    Flotilla__AlterTopic alter;
    Flotilla__SetDefaults defaults;
    struct settings default_settings;
    Flotilla__TopicRecord topic;
    uint8_t topic_id[TOPIC_ID_SIZE];
    struct partition_meta *partitions;
    Flotilla__PartitionRecord *records;
    Flotilla__PartitionRecord **record_list;
    struct planned_setting *settings;
    Flotilla__TopicConfigRecord **setting_list;
};

enum plan_result {
    PLAN_PROPOSE,
    PLAN_RESPOND, /* The request was rejected or needs no command, and r->reply is ready to send. */
};

/* How the controller serves a member of ControllerRequest. Exactly one function is set. The first two run
 * from the placement queue; see controller_needs_placement. */
struct request_type {
    enum plan_result (*plan)(struct controller_request *r, struct plan *plan,
                             Flotilla__MetadataCommand *command);
    bool (*propose)(struct controller_request *r); /* Returns like controller_propose. */
    void (*serve)(struct controller_request *r);
};
/* Returns NULL if this version does not know the request. */
const struct request_type *request_type_of(const Flotilla__ControllerRequest *request);

enum plan_result plan_create(struct controller_request *r, struct plan *plan,
                             Flotilla__MetadataCommand *command);
enum plan_result plan_alter(struct controller_request *r, struct plan *plan,
                            Flotilla__MetadataCommand *command);
enum plan_result plan_clone(struct controller_request *r, struct plan *plan,
                            Flotilla__MetadataCommand *command);
/* Adds a private topic, or the reason why there is none, to each change of the request that needs one. */
void plan_private_topics(struct controller_request *r);
/* Builds the command that creates an internal topic. Returns 0 or an error. */
int plan_internal_topic(struct cluster *c, const char *name, uint32_t partitions, struct plan *plan,
                        Flotilla__MetadataCommand *command);
void plan_free(struct plan *plan);

/* ---- admit.c ---- */

/* Decides a join on the controller, and returns like controller_propose. The caller must serve joins one at a
 * time, and only when all bootstrap members are in the metadata. */
bool admit_propose(struct controller_request *r);
/* Activates the joining nodes that have registered. Runs on the controller. */
void admit_step(struct cluster *c);

/* ---- plan_leave.c ---- */

/* Returns true if a command was proposed, and otherwise has responded. The request must come from the
 * placement queue, so that it sees the effect of every earlier decommission and new topic. */
bool leave_serve_decommission(struct controller_request *r);
void leave_serve_remove_dead(struct controller_request *r);

/* ---- reassign_plan.c ---- */

/* These serve a request from the placement queue, and return true if they proposed a command. */
bool reassign_propose_moves(struct controller_request *r);
bool reassign_propose_factor(struct controller_request *r);

/* ---- plan_defaults.c ---- */

enum plan_result plan_defaults(struct controller_request *r, struct plan *plan,
                               Flotilla__MetadataCommand *command);

#endif
