/* Tests that callbacks posted from other threads run on the loop exactly once, in the order in which each
 * thread posted them. */
#include "node/env/env.h"
#include "node/env/linux/production.h"
#include <pthread.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { THREADS = 3, POSTS = 1000 };

struct poster;
struct message {
    struct env_post post;
    struct poster *poster;
    unsigned number;
};
struct poster {
    struct env *env;
    pthread_t id;
    unsigned received; /* Accessed only on the loop. */
    struct message messages[POSTS];
};

static void on_post(struct env_post *post)
{
    struct message *message = (struct message *)post;
    assert_int_equal(message->number, message->poster->received);
    message->poster->received++;
}

static void *post_all(void *arg)
{
    struct poster *p = arg;
    for (unsigned i = 0; i < POSTS; i++) {
        p->messages[i].poster = p;
        p->messages[i].number = i;
        env_post(p->env, &p->messages[i].post, on_post);
    }
    return NULL;
}

static void keep_running(struct env_timer *timer)
{
    (void)timer;
}

TEST(test_posts_arrive_in_order)
{
    static struct poster posters[THREADS];
    struct env *env = env_uv_create(1);
    struct env_timer timer = {0};
    /* The timer keeps the loop alive. */
    env_timer_start(env, &timer, (uint64_t)60 * 1000000000, keep_running);
    for (unsigned i = 0; i < THREADS; i++) {
        posters[i].env = env;
        assert_int_equal(pthread_create(&posters[i].id, NULL, post_all, &posters[i]), 0);
    }
    for (unsigned i = 0; i < THREADS; i++)
        while (posters[i].received < POSTS)
            env_run_once(env, true);
    for (unsigned i = 0; i < THREADS; i++)
        pthread_join(posters[i].id, NULL);
    env_timer_stop(env, &timer);
    env_destroy(env);
}

static void take_long(struct env_post *post)
{
    struct message *message = (struct message *)post;
    struct env *env = message->poster->env;
    uint64_t end_ns = env_clock_ns(env) + 6 * 1000000;
    while (env_clock_ns(env) < end_ns) {
    }
    message->poster->received++;
}

TEST(test_slow_post_callbacks_do_not_starve_the_loop)
{
    enum { SLOW = 10 };
    static struct poster p;
    struct env_timer timer = {0};
    p.env = env_uv_create(1);
    env_timer_start(p.env, &timer, (uint64_t)60 * 1000000000, keep_running);
    for (unsigned i = 0; i < SLOW; i++) {
        p.messages[i].poster = &p;
        env_post(p.env, &p.messages[i].post, take_long);
    }
    env_run_once(p.env, true);
    assert_in_range(p.received, 1, 2);
    while (p.received < SLOW)
        env_run_once(p.env, true);
    env_timer_stop(p.env, &timer);
    env_destroy(p.env);
}
