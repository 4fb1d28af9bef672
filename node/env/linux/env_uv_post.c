/* Posts from other threads: a mutex-protected list and a handle that wakes the loop. */
#include "node/base/assert.h"
#include "node/env/linux/env_uv.h"
#include "proto/util/memory.h"
#include <pthread.h>
#include <stdlib.h>

/* Time budget for posts in one loop iteration, so a fast poster cannot starve sockets and timers. */
enum { POSTS_TIME_SLICE_NS = 10 * 1000 * 1000 };

struct post_box {
    struct loop_wake wake;
    pthread_mutex_t lock; /* Protects the following fields. */
    struct env_post *first;
    struct env_post **end;
};

static struct env_post *take_first(struct post_box *box)
{
    pthread_mutex_lock(&box->lock);
    struct env_post *first = box->first;
    if (first != NULL)
        box->first = first->next;
    if (box->first == NULL)
        box->end = &box->first;
    pthread_mutex_unlock(&box->lock);
    return first;
}

static void on_wake(struct loop_wake *wake)
{
    struct post_box *box = container_of(wake, struct post_box, wake);
    uint64_t end_ns = uv_hrtime() + POSTS_TIME_SLICE_NS;
    struct env_post *post;
    while ((post = take_first(box)) != NULL) {
        post->cb(post); /* The callback may free the post. */
        if (uv_hrtime() > end_ns) {
            loop_wake_send(wake);
            return;
        }
    }
}

struct post_box *post_box_create(uv_loop_t *loop)
{
    struct post_box *box = memory_zalloc(sizeof(*box));
    loop_wake_init(&box->wake, loop, on_wake);
    pthread_mutex_init(&box->lock, NULL);
    box->end = &box->first;
    return box;
}

void post_box_put(struct post_box *box, struct env_post *post)
{
    post->next = NULL;
    pthread_mutex_lock(&box->lock);
    *box->end = post;
    box->end = &post->next;
    pthread_mutex_unlock(&box->lock);
    loop_wake_send(&box->wake);
}

static void on_closed(struct loop_wake *wake)
{
    struct post_box *box = container_of(wake, struct post_box, wake);
    pthread_mutex_destroy(&box->lock);
    free(box);
}

void post_box_destroy(struct post_box *box)
{
    ASSERT(box->first == NULL);
    loop_wake_close(&box->wake, on_closed);
}
