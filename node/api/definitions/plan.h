/* The steps that give a cluster the definitions of a file. Only apply_plan_prune adds deletions. A plan is
 * derived from the cluster's present state alone, so a new plan continues where an interrupted one has ended.
 */
#ifndef API_DEFINITIONS_PLAN_H
#define API_DEFINITIONS_PLAN_H

#include "node/api/definitions/definitions.h"

enum step_action { STEP_CREATE, STEP_CHANGE, STEP_UNCHANGED, STEP_DELETE, STEP_KEEP, STEP_ACTION_COUNT };

/* A NULL value stands for the default. */
struct property_change {
    const char *name;
    const char *old_value;
    const char *new_value;
    bool is_secret; /* True if neither value may be printed. */
};

struct step {
    enum step_action action;
    const struct definition *definition; /* The file's, or for STEP_DELETE and STEP_KEEP the cluster's. */
    struct property_change *changes;     /* For STEP_CREATE, the settings of the new definition. */
    size_t change_count;
    const char *contents; /* What a deletion would destroy, or NULL. */
    bool has_run;
    int error; /* The outcome, once it has run. */
    const char *error_detail;
    const char *on_failure; /* What now happens to a failing message of the queue, if that has changed. */
};

/* A plan points into both sets from which it was made. */
struct apply_plan {
    struct step *steps; /* In the order of their execution. The predefined exchanges have none. */
    size_t count, capacity;
    size_t totals[STEP_ACTION_COUNT];
};

/* Compares two sorted sets, of which `wanted` has passed definitions_check. Reports impossible changes and
 * missing dependencies; the plan must not be executed then. */
void apply_plan_make(struct apply_plan *plan, struct definitions *wanted, struct definitions *current,
                     struct mistakes *mistakes);
/* Adds a step for each definition that the file lacks, although it has the section for it: a deletion, or
 * STEP_KEEP with `kept_because`. What the definitions in `hidden` use stays too. */
void apply_plan_prune(struct apply_plan *plan, const struct definitions *wanted, struct definitions *current,
                      const struct definitions *hidden);
/* Returns true if a plan would leave the topic `present` as it is. */
bool apply_topics_agree(const struct definition *wanted, const struct definition *present);
/* Moves a change of the user's own password to the end, because it ends the session. */
void apply_plan_defer_own_password(struct apply_plan *plan, const char *user);
/* Appends a step, and returns it. It is valid until the next call. */
struct step *apply_plan_add(struct apply_plan *plan, enum step_action action, const struct definition *d);
bool apply_step_changes(const struct step *step, const char *name);
/* Returns true for a creation, change or deletion that has not succeeded yet. */
bool apply_step_is_due(const struct step *step);
/* Reports the steps that ask for more replicas than there are nodes, for a doubtful filter, or for a URL that
 * the setting webhook-hosts forbids. `node_count` is 0 if it is unknown. */
void apply_plan_check(const struct apply_plan *plan, size_t node_count, const char *webhook_hosts,
                      struct mistakes *mistakes);
void apply_plan_close(struct apply_plan *plan);

#endif
