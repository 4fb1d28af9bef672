/* A production event loop on a thread of its own. Other threads give it work with env_post. */
#ifndef ENV_LINUX_LOOP_THREAD_H
#define ENV_LINUX_LOOP_THREAD_H

#include "node/env/env.h"
#include <pthread.h>

struct loop_thread {
    struct env *env;  /* read-only; NULL unless the thread runs */
    pthread_t thread; /* private from here */
    struct env_timer keep_alive;
    struct env_post end;
};

/* Creates the loop and starts the thread. `name` appears in tools such as top, and has at most 15 characters.
 * Returns 0, or an error if the system has no further thread. */
int loop_thread_start(struct loop_thread *t, const char *name);
/* Waits until the loop has run all earlier posts, and destroys it under the rules of env_destroy. Has no
 * effect on a zeroed struct. */
void loop_thread_stop(struct loop_thread *t);

#endif
