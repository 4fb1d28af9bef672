/* The super user of a secure run. Over the native protocol, it first grants the accounts their rights and
 * creates TARGET_TOPIC. During the faults, it creates and deletes the targets' users, and changes their
 * passwords, access keys, rights and quotas. It records every change in the access history. */
#ifndef SIM_SECURITY_ADMINISTRATOR_H
#define SIM_SECURITY_ADMINISTRATOR_H

#include "tests/sim/clients/client.h"
#include "tests/sim/security/access_history.h"

/* The roles of the targets that are in use, as indexes into `targets`. */
enum {
    ROLE_SEEDED,   /* An initial user that is changed. */
    ROLE_GRANTED,  /* An initial user that always has both rights and no quota. Its key changes. */
    ROLE_STRANGER, /* A user that is created, but never gets a right. */
    ROLE_CHANGING, /* This and the remaining targets are changed, and are replaced after some changes. */
    ROLES = ROLE_CHANGING + 2
};

struct administrator {
    struct access_history *history;
    struct sim_client *client;
    unsigned replicas;
    struct target *targets[ROLES];
    unsigned change_counts[ROLES];
    unsigned setup_steps; /* Number of completed steps. */
    bool is_busy;
    struct access_change *membership_change; /* A side effect of `change`, or NULL. */
    struct access_change *change; /* The change in flight, if it concerns a target. */
    uint64_t next_ns;
};

void administrator_init(struct administrator *a, struct access_history *history, struct sim_client *client,
                        unsigned replicas);
/* Continues the setup. Returns true once it is complete. Call it between events. */
bool administrator_set_up(struct administrator *a);
/* Starts the next change if one is due. Call it between events. */
void administrator_step(struct administrator *a);

#endif
