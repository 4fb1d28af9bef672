#include "node/env/linux/loop_thread.h"
#include "node/env/linux/production.h"
#include "proto/util/memory.h"
#include "proto/util/thread.h"
#include "proto/util/units.h"
#include <signal.h>

/* Without a timer, env_run would return while the loop only waits for posts. */
static void keep_alive(struct env_timer *timer)
{
    struct loop_thread *t = container_of(timer, struct loop_thread, keep_alive);
    env_timer_start(t->env, timer, 3600 * NS_PER_S, keep_alive);
}

static void *run(void *data)
{
    struct loop_thread *t = data;
    sigset_t samples; /* The watchdog's signal. All others go to the main thread. */
    sigemptyset(&samples);
    sigaddset(&samples, SIGURG);
    pthread_sigmask(SIG_UNBLOCK, &samples, NULL);
    keep_alive(&t->keep_alive);
    env_run(t->env);
    env_timer_stop(t->env, &t->keep_alive);
    return NULL;
}

int loop_thread_start(struct loop_thread *t, const char *name)
{
    *t = (struct loop_thread){.env = env_uv_create(0)};
    int rv = thread_start(&t->thread, run, t);
    if (rv != 0) {
        env_destroy(t->env);
        t->env = NULL;
        return error_from_errno(-rv);
    }
    pthread_setname_np(t->thread, name);
    return 0;
}

static void on_end(struct env_post *post)
{
    env_stop(container_of(post, struct loop_thread, end)->env);
}

void loop_thread_stop(struct loop_thread *t)
{
    if (t->env == NULL)
        return;
    env_post(t->env, &t->end, on_end);
    pthread_join(t->thread, NULL);
    env_destroy(t->env);
    t->env = NULL;
}
