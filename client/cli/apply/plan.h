/* The steps that give a cluster the definitions of a file. No step deletes anything. A plan is derived from
 * the cluster's present state alone, so a new plan continues where an interrupted one has ended. */
#ifndef CLI_APPLY_PLAN_H
#define CLI_APPLY_PLAN_H

#include "client/cli/apply/definitions.h"
#include "client/cli/util/connect.h"

enum step_action { STEP_CREATE, STEP_CHANGE, STEP_UNCHANGED, STEP_ACTION_COUNT };

/* A NULL value stands for the default. */
struct change {
    const char *name;
    const char *old_value;
    const char *new_value;
};

struct step {
    enum step_action action;
    const struct definition *definition;
    struct change *changes; /* For STEP_CREATE, the settings of the new definition. */
    size_t change_count;
};

/* A plan points into both sets from which it was made. */
struct plan {
    struct step *steps; /* One for each definition of the file except the predefined exchanges, in order. */
    size_t count;
    size_t totals[STEP_ACTION_COUNT];
    size_t done; /* The number of creations and changes that plan_execute has completed. */
};

/* Compares two sorted sets, of which `wanted` has passed check_definitions. Reports impossible changes and
 * missing dependencies; the plan must not be executed then. */
void plan_make(struct plan *plan, const struct definitions *wanted, const struct definitions *current,
               struct mistakes *mistakes);
/* Reports the steps that ask for more replicas than there are nodes. `node_count` is 0 if it is unknown. */
void plan_check_replicas(const struct plan *plan, size_t node_count, struct mistakes *mistakes);
void plan_close(struct plan *plan);

/* Executes the steps up to the first failure. Returns 0 or a library error, which is explained in the
 * session; `failed` then receives the definition. */
int plan_execute(struct plan *plan, const struct cli_command *command, struct cli_session *s,
                 const struct definition **failed);

#endif
