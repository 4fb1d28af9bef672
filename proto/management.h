/* What a protocol records with a topic, a queue or an exchange, apart from its settings (decision 41):
 *
 * - The manager is the protocol whose clients create, configure and delete the object. Its name is only
 *   compared and shown, so a node treats the object correctly even if it was built without that protocol.
 * - The rules select what the layers below the frontends do differently for the object.
 * - The attributes are text that only a frontend interprets. A name begins with that of the protocol, as in
 *   "sqs.tag.team", because its clients can also use objects that it does not manage. A document of
 *   definitions can give them any value, so anything that needs a right or a check is a setting instead.
 *
 * Applying a metadata command depends on these functions, so a different result changes the format. All of
 * them are pure and may be called on any thread. */
#ifndef PROTO_MANAGEMENT_H
#define PROTO_MANAGEMENT_H

#include "proto/error.h"
#include "proto/queue/settings.h"

/* The bits are stored, and must not change. docs/reference/managed-objects.md describes each rule. */
enum rule {
    RULE_NUMBERS_DELIVERIES = 1 << 0,
    RULE_REDELIVERS_IN_ORDER = 1 << 1,
    RULE_LIMITS_UNSETTLED = 1 << 2,
    RULE_RECHECKS_ATTEMPTS = 1 << 3,
    RULE_ALLOWS_LONG_LEASES = 1 << 4,
    RULE_CLAIMS_SUBJECTS = 1 << 5,
    RULE_ADVISES_DEATHS = 1 << 6,
    RULE_REJECTS_REMOVED = 1 << 7,
    RULE_KEEPS_ORIGINAL_PACE = 1 << 8,
    RULE_FORGIVES_DISCONNECTS = 1 << 9,
    RULE_KEEPS_OVERDUE_IN_PLACE = 1 << 10,
    RULE_AWAITS_BEST_CONSUMER = 1 << 11,
    RULE_KEEPS_BATCHES = 1 << 12,
    RULE_ENDS_WHEN_STALLED = 1 << 13,
    RULE_REAPPLIES_DELAY = 1 << 14,
    RULE_RESETS_FAILURES = 1 << 15,
    RULE_COUNTS_MEMORY_SIZE = 1 << 16,
    RULE_CREATED_FOR_STREAM = 1 << 17,

    RULES_OF_QUEUES = (RULE_RESETS_FAILURES << 1) - 1,
    RULES_OF_TOPICS = RULE_COUNTS_MEMORY_SIZE | RULE_CREATED_FOR_STREAM,
    RULES_OF_EXCHANGES = 0,
};

enum {
    MANAGER_NAME_MAX = 32,
    ATTRIBUTES_MAX = 64, /* Of one object, like the next limit. */
    ATTRIBUTES_BYTES_MAX = 64 << 10,
    ATTRIBUTE_NAME_MAX = 200,
    ATTRIBUTE_VALUE_MAX = 4096,
    RULES_TEXT_SIZE = 512,
};

/* An object's state, or a change of it. It owns nothing. A zeroed struct is a plain object, or no change. */
struct management {
    const char *manager; /* NULL if there is none. Once set, it stays. */
    uint32_t rules;      /* Bits of enum rule. A change replaces them only if it names the manager. */
    /* An object has them in name order. A change keeps those that it omits, and a NULL value removes one. */
    const struct queue_setting *attributes;
    size_t attribute_count;
};

/* Returns NULL if the attribute is not set. */
const char *management_attribute(const struct management *m, const char *name);
bool management_is_by(const struct management *m, const char *manager);
bool management_is_empty(const struct management *m);
/* Returns the size of the attributes' names and values. */
size_t management_bytes(const struct management *m);
/* Returns true if the change would have an effect. */
bool management_differs(const struct management *stored, const struct management *change);

/* Appends the change to a text for the audit log, as far as it fits. */
void management_describe(const struct management *change, char *text, size_t size);

struct merged_management {
    struct management value; /* It points into `attributes`, and to the strings of both sources. */
    struct queue_setting attributes[ATTRIBUTES_MAX];
};
/* Applies a change to `stored`, which is NULL for a new object. `allowed` is one of RULES_OF_*. Returns 0, or
 * ERR_INVALID_CONFIG with a reason. `reason` may be NULL if its size is 0. */
int management_merge(struct merged_management *result, const struct management *stored,
                     const struct management *change, uint32_t allowed, struct error *error);

/* ---- rules ---- */

/* Writes the names, separated by spaces, and returns `text`. */
const char *rules_format(uint32_t rules, char text[RULES_TEXT_SIZE]);
/* Adds the rules of such a text. Returns false if a name is unknown. */
bool rules_parse(const char *text, uint32_t *rules);
#define RULES_UNKNOWN_TEXT "rules takes names from docs/reference/managed-objects.md, separated by spaces"
/* Returns the reason why a queue cannot have these rules with these settings, or NULL. */
const char *rules_conflict(uint32_t rules, const struct queue_settings *settings);

/* ---- the treatment by tools that know no protocol ----
 *
 * An export and a backup contain everything, and pruning spares every object that has a manager. */

/* Returns true if a setting keeps its value when a request that replaces all settings omits it. `manager` may
 * be NULL. */
bool management_keeps_setting(const char *manager, const char *name);
/* Returns the state of a copy under another name, which the manager's clients do not know. */
struct management management_of_clone(const struct management *source);

#endif
