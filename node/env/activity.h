/* Names the work that the event loop is doing, for the reports of the watchdog (watchdog.h). An activity
 * lives on the stack of the function that does the work, and costs a few stores. Activities may nest. */
#ifndef ENV_ACTIVITY_H
#define ENV_ACTIVITY_H

struct env;

/* The strings must stay valid until activity_end. */
struct activity {
    const char *kind; /* Such as "kafka" or "queue". */
    const char *name; /* What the work is about, such as an address or a partition. May be NULL. */
    const char *user; /* May be NULL. */
    const struct activity *outer; /* Private. */
};

void activity_begin(struct env *env, struct activity *activity);
/* Ends the innermost activity. */
void activity_end(struct env *env);

#endif
