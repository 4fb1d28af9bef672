/* A life cycle as an explicit state machine: one variable for the state, a table of the allowed transitions,
 * and a function that asserts the invariants after each of them. The idea is from dqlite's sm.h.
 *
 *      enum { OPENING, OPEN, CLOSED };
 *      static const struct sm_state states[] = {
 *          [OPENING] = {"opening", SM_BIT(OPEN) | SM_BIT(CLOSED)},
 *          [OPEN] = {"open", SM_BIT(CLOSED)},
 *          [CLOSED] = {"closed", 0},
 *      };
 *      static const struct sm_type file_type = SM_TYPE("file", states, check_file);
 *
 * A violation stops the process. A transition must therefore never depend on unchecked input from a client, a
 * peer or a disk. A machine belongs to the thread of the object that embeds it. */
#ifndef BASE_STATE_MACHINE_H
#define BASE_STATE_MACHINE_H

#include <stdbool.h>
#include <stdint.h>

#define SM_BIT(state) (UINT32_C(1) << (state))

struct state_machine;

struct sm_state {
    const char *name;
    uint32_t successors; /* SM_BIT of each state that may follow, including this one if it may repeat. */
};

struct sm_type {
    const char *name;
    const struct sm_state *states; /* At most 32. The first is the initial state. */
    unsigned state_count;
    /* Asserts the invariants of the embedding object in its present state. May be NULL. */
    void (*check)(const struct state_machine *m);
};

#define SM_TYPE(name, states, check) {name, states, sizeof(states) / sizeof((states)[0]), check}

/* The fields are read-only. */
struct state_machine {
    const struct sm_type *type;
    unsigned state;
};

/* Enters the initial state without checking the invariants. `type` must outlive the machine. */
void sm_init(struct state_machine *m, const struct sm_type *type);
/* Enters `state` and then checks the invariants, so update the object's other fields first. Aborts, and names
 * both states, if the table does not allow the transition. */
void sm_move(struct state_machine *m, unsigned state);

/* Writes the calling thread's last transitions to `fd`, oldest first, and forgets them, so that a failed
 * assertion and the resulting signal report them only once. Safe in a signal handler. */
void sm_dump_recent(int fd);

static inline bool sm_is(const struct state_machine *m, unsigned state)
{
    return m->state == state;
}

/* Returns true if the state is among `states`, which is a union of SM_BIT. */
static inline bool sm_is_any(const struct state_machine *m, uint32_t states)
{
    return (SM_BIT(m->state) & states) != 0;
}

#endif
