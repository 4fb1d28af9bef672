/* Counts the corruption that the layers of one event loop have found, and remembers the latest case for the
 * problem and the alert `corruption`. The caller still writes its own log line. */
#ifndef ENV_CORRUPTION_H
#define ENV_CORRUPTION_H

#include <stdbool.h>
#include <stdint.h>

struct env;

enum corruption_outcome {
    CORRUPTION_FOUND,    /* The data is unusable until something repairs it. */
    CORRUPTION_REPAIRED, /* The data was rebuilt, or another copy or a second read supplied it. */
    CORRUPTION_OUTCOMES
};

/* Notes that stored data failed its check or could not be read. A torn tail is not corruption. `what` is a
 * noun phrase such as "a batch of the log", and `where` names the replica or the file. Both are copied. `env`
 * may be NULL. It may also be called from a worker. */
void corruption_note(struct env *env, enum corruption_outcome outcome, const char *what, const char *where);

struct corruption_summary {
    uint64_t counts[CORRUPTION_OUTCOMES]; /* Since the start of the process. */
    uint64_t last_ns;                     /* env_clock_ns of the latest note. */
    char last[240];                       /* Its description, or empty. */
};
void corruption_summarize(struct env *env, struct corruption_summary *summary);

/* env_init and env_close call these. */
void corruption_init(struct env *env);
void corruption_close(struct env *env);

#endif
