/* Counts the corruption that the layers of one event loop have found, and remembers the latest case for the
 * alert `corruption`. The caller still writes its own log line. */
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

enum { CORRUPTION_RECENT_MS = 3600 * 1000 };

struct corruption_summary {
    uint64_t counts[CORRUPTION_OUTCOMES]; /* Since the start of the process. */
    char last[240];                       /* The description of the latest note, or empty. */
    bool is_recent;                       /* That note is younger than CORRUPTION_RECENT_MS. */
};
void corruption_summarize(struct env *env, struct corruption_summary *summary);

/* These two let the caller store the time of the latest note, so that the alert outlasts a restart. */

/* Returns the wall-clock time if there has been a note since the previous call, and otherwise 0. The cluster
 * time would not do, because a start does not know it yet. */
int64_t corruption_take_news(struct env *env);
/* Continues the period of a note that an earlier process took at the wall-clock time `time_ms`, or 0. */
void corruption_resume(struct env *env, int64_t time_ms);

/* env_init and env_close call these. */
void corruption_init(struct env *env);
void corruption_close(struct env *env);

#endif
