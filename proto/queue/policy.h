/* A policy gives settings to the queues and exchanges of a virtual host whose names match its pattern
 * (docs/how-to/policies.md). An object has at most one policy and one operator policy: of those that match,
 * the one with the highest priority, and then with the first name. This module validates policies, and
 * combines them with a queue's own settings. The metadata stores only the policies and the own settings, and
 * every node derives the rest, so a change to these rules changes the format.
 *
 * All functions are pure and may be called on any thread. */
#ifndef PROTO_QUEUE_POLICY_H
#define PROTO_QUEUE_POLICY_H

#include "proto/queue/pattern.h"
#include "proto/queue/settings.h"

#define POLICY_ALTERNATE "alternate" /* The only setting for exchanges. */
/* Only a policy has this setting. Its one value, drop-head, replaces the policy's overflow=reject-publish-dlx
 * for the queues with amqp-type=quorum, as in RabbitMQ. */
#define POLICY_QUORUM_OVERFLOW "quorum-overflow"

enum {
    POLICY_SETTINGS_MAX = 48,
    POLICY_RABBITMQ_MAX = 4096, /* In bytes. */
    POLICY_REASON_SIZE = 320,
    POLICY_TARGETS_SIZE = 64,
};

/* The values are stored in the metadata log and must not change. */
enum policy_target {
    POLICY_CLASSIC_QUEUES = 1, /* Without an AMQP type, a transient queue counts as classic. */
    POLICY_QUORUM_QUEUES = 2,  /* Any other one counts as a quorum queue. */
    POLICY_STREAMS = 4,
    POLICY_EXCHANGES = 8,
    POLICY_QUEUES = POLICY_CLASSIC_QUEUES | POLICY_QUORUM_QUEUES,
    POLICY_ALL = POLICY_QUEUES | POLICY_STREAMS | POLICY_EXCHANGES,
};
#define POLICY_TARGET_NAMES "queues, classic-queues, quorum-queues, streams, exchanges, all or none"
/* Parses those names, separated by commas. Returns false if one is unknown. */
bool policy_targets_parse(const char *text, unsigned *targets);
/* Writes the shortest such list, and returns `out`. */
const char *policy_targets_text(unsigned targets, char out[POLICY_TARGETS_SIZE]);

struct policy {
    const char *vhost, *name;
    bool is_operator; /* Operator policies have their own names. */
    const char *pattern;
    int32_t priority;
    unsigned targets;
    const struct queue_setting *settings;
    size_t setting_count;
    const char *rabbitmq; /* Text that is only stored (proto/amqp/policy.h), or "". */

    /* Only in the metadata: the objects that have this policy, and the queues among them with a conflict. */
    size_t queue_count, exchange_count, conflict_count;

    bool implies; /* Its settings count as chosen (dependencies.h). Otherwise they mean what RabbitMQ's do. */
};

/* Returns 0, ERR_INVALID_CONFIG or ERR_INVALID_PATTERN. It ignores the virtual host. `setting` may be NULL,
 * and is otherwise as in queue_settings_check, or receives "pattern". */
int policy_check(const struct policy *p, const char **setting, struct error *error);
/* Returns true if a policy may have this queue setting. */
bool policy_allows_setting(const char *name, bool is_operator);
/* Returns the targets on which a setting has an effect. */
unsigned policy_setting_targets(const char *name);
/* Returns the policy's value of a setting, or NULL. `p` may be NULL. */
const char *policy_value(const struct policy *p, const char *name);
/* Returns the alternate exchange in effect, or NULL. `own` and `p` may be NULL. An exchange whose AMQP
 * declaration has the empty name for it has none, even with a policy. */
const char *policy_alternate(const struct policy *p, const char *own, const void *declaration,
                             size_t declaration_size);
bool policies_are_equal(const struct policy *a, const struct policy *b);

/* A queue as its clients have defined it. */
struct policy_subject {
    const char *name;
    const struct queue_setting *set; /* Valid by themselves. The last value of a name counts. */
    size_t set_count;
    bool is_transient;
    const unsigned char *declaration; /* See proto/amqp/arguments.h. It may be empty. */
    size_t declaration_size;
    bool is_only_compacted;    /* A stream whose topic deletes nothing by age or size. */
    uint32_t rules;            /* See proto/management.h. */
    const char *manager;       /* See proto/management.h. */
    uint64_t chosen;           /* See dependencies.h. */
    bool has_default_deadline; /* Without another value, consumer-timeout is 30m. */
};
enum queue_amqp_type policy_amqp_type(const struct policy_subject *q);
/* Returns the one target under which policies select the queue. */
enum policy_target policy_target_of(const struct policy_subject *q);
/* Returns true if the queue has this setting only as the default of an AMQP declaration. */
bool policy_is_amqp_default(const struct policy_subject *q, const char *name);

struct inherited_setting {
    const char *name;
    const char *value; /* NULL if the built-in default replaces that of AMQP. */
    const struct policy *from;
    bool is_in_conflict; /* The queue cannot have this value, and has the one that it would have without. */
};

struct policy_outcome {
    struct queue_settings settings; /* The strings point into the subject's and the policies' settings. */
    /* The values that prevail over the queue's own ones and the defaults. */
    struct inherited_setting items[POLICY_SETTINGS_MAX + 2];
    size_t count;
    char conflict[POLICY_REASON_SIZE]; /* Explains the first conflict, or is empty. */
    uint64_t lifted;                   /* The queue's own settings that do not count; see dependencies.h. */
    bool has_implied_deadline;         /* consumer-timeout is the lease, or the default of a new queue. */
};
/* Combines a queue's settings with those that they imply, and with valid policies, each of which may be NULL.
 */
void policy_resolve(const struct policy_subject *q, const struct policy *policy,
                    const struct policy *operator_policy, struct policy_outcome *outcome);
/* Returns true if a value of this policy is in conflict. */
bool policy_is_in_conflict(const struct policy_outcome *outcome, const struct policy *p);

#endif
