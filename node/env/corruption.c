/* Keeps the notes of corruption; see corruption.h. */
#include "node/env/corruption.h"
#include "node/env/env_ops.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

struct corruption_notes {
    pthread_mutex_t mutex;
    struct corruption_summary summary;
    uint64_t recent_until_ns;
    bool has_news;
};

void corruption_init(struct env *env)
{
    env->corruption = memory_zalloc(sizeof *env->corruption);
    pthread_mutex_init(&env->corruption->mutex, NULL);
}

void corruption_close(struct env *env)
{
    pthread_mutex_destroy(&env->corruption->mutex);
    free(env->corruption);
}

void corruption_note(struct env *env, enum corruption_outcome outcome, const char *what, const char *where)
{
    if (env == NULL)
        return;
    struct corruption_summary *s = &env->corruption->summary;
    pthread_mutex_lock(&env->corruption->mutex);
    s->counts[outcome]++;
    env->corruption->has_news = true;
    env->corruption->recent_until_ns = env_clock_ns(env) + CORRUPTION_RECENT_MS * NS_PER_MS;
    (void)snprintf(s->last, sizeof s->last, "%s%s (%s)", what,
                   outcome == CORRUPTION_REPAIRED ? ", now repaired" : "", where);
    pthread_mutex_unlock(&env->corruption->mutex);
}

void corruption_summarize(struct env *env, struct corruption_summary *summary)
{
    pthread_mutex_lock(&env->corruption->mutex);
    *summary = env->corruption->summary;
    summary->is_recent = env_now_ns(env) < env->corruption->recent_until_ns;
    pthread_mutex_unlock(&env->corruption->mutex);
}

int64_t corruption_take_news(struct env *env)
{
    pthread_mutex_lock(&env->corruption->mutex);
    bool has_news = env->corruption->has_news;
    env->corruption->has_news = false;
    pthread_mutex_unlock(&env->corruption->mutex);
    return has_news ? env_wall_ms(env) : 0;
}

void corruption_resume(struct env *env, int64_t time_ms)
{
    struct corruption_notes *notes = env->corruption;
    if (time_ms <= 0)
        return;

    const int64_t age_ms = max_i64(env_wall_ms(env) - time_ms, 0); /* The clock may have stepped back. */
    pthread_mutex_lock(&notes->mutex);
    if (age_ms < CORRUPTION_RECENT_MS && notes->recent_until_ns == 0) {
        notes->recent_until_ns = env_now_ns(env) + (uint64_t)(CORRUPTION_RECENT_MS - age_ms) * NS_PER_MS;
        (void)snprintf(notes->summary.last, sizeof notes->summary.last,
                       "its files before its last start; the log of that run names them");
    }
    pthread_mutex_unlock(&notes->mutex);
}
