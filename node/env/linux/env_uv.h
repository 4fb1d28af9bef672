/* Internals of the production environment, shared by the env_uv_*.c files. */
#ifndef ENV_LINUX_ENV_UV_H
#define ENV_LINUX_ENV_UV_H

#include "node/base/prng.h"
#include "node/env/env_ops.h"
#include "node/env/linux/watchdog.h"
#include "proto/util/memory.h"
#include <sys/socket.h>
#include <uv.h>

struct work_pool;
struct post_box;
struct remover;

struct env_uv {
    struct env base;
    uv_loop_t loop;
    bool in_iteration;
    uint64_t now_ns; /* Cached time of this loop iteration; 0 until first requested. */
    bool stopping;
    struct prng prng;
    /* A timerfd gives microsecond precision, whereas epoll_wait rounds timeouts to milliseconds. */
    int timer_fd;
    uv_poll_t timer_poll;
    uint64_t armed_ns; /* Deadline for which timer_fd is armed; 0 if it is not armed. */
    struct work_pool *pool;
    struct work_pool *compute_pool;
    struct work_pool *shared_dir_pool;
    struct post_box *posts;
    struct remover *remover;
    struct watchdog *watchdog; /* May be NULL. */
    struct list signals;       /* Queue of struct signal_watch. */
    unsigned open;             /* Number of streams and listeners that are not closed yet. */
};

static inline struct env_uv *env_uv_of(struct env *env)
{
    return (struct env_uv *)env;
}

/* Reports that the wait for events has ended. libuv has no hook for that, so its callbacks call this. */
static inline void env_uv_note_busy(uv_loop_t *loop)
{
    watchdog_note_busy(container_of(loop, struct env_uv, loop)->watchdog);
}

/* Translates a libuv status, including those without an errno, to one of our error codes. */
int env_uv_error(int status);

/* ---- waking the loop (env_uv_wake.c) ---- */

struct loop_wake {
    uv_poll_t poll;
    int fd;
    void (*cb)(struct loop_wake *wake);
    void (*closed)(struct loop_wake *wake);
};

/* Initializes the handle. It does not keep the loop alive. */
void loop_wake_init(struct loop_wake *wake, uv_loop_t *loop, void (*cb)(struct loop_wake *wake));
/* Schedules `cb` on the loop. May be called on any thread. Several calls may be coalesced into one
 * callback. */
void loop_wake_send(struct loop_wake *wake);
/* Closes the handle. No thread may call loop_wake_send afterwards. */
void loop_wake_close(struct loop_wake *wake, void (*closed)(struct loop_wake *wake));

/* ---- worker threads (env_uv_work.c) ---- */

struct work_pool *work_pool_create(uv_loop_t *loop);
void work_pool_submit(struct work_pool *pool, struct env_work *job);
/* Returns the number of jobs whose `done` callback has not run yet. */
size_t work_pool_outstanding(const struct work_pool *pool);
/* Joins the threads. No job may be outstanding. The pool is freed when the loop runs its close callback. */
void work_pool_destroy(struct work_pool *pool);

/* ---- posts from other threads (env_uv_post.c) ---- */

struct post_box *post_box_create(uv_loop_t *loop);
void post_box_put(struct post_box *box, struct env_post *post); /* May be called on any thread. */
/* Closes the box; no thread may post afterwards. It is freed when the loop runs its close callback. */
void post_box_destroy(struct post_box *box);

/* ---- removing files (env_uv_remove.c) ---- */

struct remover *remover_create(void);
/* Stops the thread and frees the remover. No removal may be in progress or follow. */
void remover_destroy(struct remover *r);
int uv_remove(struct env *env, const char *path);
int uv_dir_remove(struct env *env, const char *path);

/* ---- streams (env_uv_stream.c, env_uv_connect.c, env_uv_listener.c) ---- */

/* One socket. A connecting stream may create several, one for each address of the host. */
struct uv_socket {
    uv_tcp_t tcp; /* `data` points to the stream, or is NULL once the stream has dropped the socket. */
    uv_connect_t connect; /* Used only while connecting. */
};

struct uv_connecting;

struct uv_stream {
    struct env_stream base;
    struct env_uv *env;
    struct uv_socket *socket; /* NULL while the stream has no socket. */
    /* NULL in accepted streams and after the connection attempt has ended. */
    struct uv_connecting *connecting;
    bool connected;
    bool closing;

    struct env_stream_callbacks callbacks;
    void *data;
    bool reading;
    bool read_ended; /* True once an error or end of file has been delivered. */
    int read_status; /* The error that read_task will deliver. */
    struct env_task read_task;

    unsigned queued; /* Number of writes queued in libuv. */
    /* Completed writes that await their callback, in order, linked through private_. */
    struct env_write *completed;
    struct env_write **completed_tail;
    struct env_task completed_task;

    void (*close_cb)(void *data);
    void *close_data;
    struct env_task close_task;

    bool loopback;
    char peer[80];
    char local_host[48];
};

/* Creates a stream that has no socket yet. */
struct uv_stream *uv_stream_create(struct env_uv *env);
/* Creates a stream for a connected descriptor. Closes the descriptor on failure. */
int uv_stream_accepted(struct env_uv *env, int fd, struct uv_stream **stream);
int uv_stream_attach(struct env *env, struct env_socket socket, struct env_stream **stream);
/* Marks the stream as connected and records the socket's addresses. */
void uv_stream_connected(struct uv_stream *s);
int uv_stream_socket_create(struct uv_stream *s);
/* Closes the socket, if there is one. The stream receives no more callbacks from it. */
void uv_stream_socket_drop(struct uv_stream *s);

int uv_stream_connect(struct env *env, const char *host, uint16_t port, uint64_t timeout_ns,
                      struct env_stream **stream,
                      void (*cb)(void *data, struct env_stream *stream, int status), void *data);
/* Completes a pending connection attempt with ERR_CANCELED. Called while the stream is closing. */
void uv_stream_connect_abort(struct uv_stream *s);
/* Stops the timer and name lookup of a pending attempt immediately. uv_stream_connect_abort invokes the
 * callback later. */
void uv_stream_connect_release(struct uv_stream *s);

int uv_listener_listen(struct env *env, const char *host, uint16_t port, struct env_listener **listener,
                       void (*cb)(void *data, struct env_stream *stream), void *data);

/* Parses a numeric IPv4 or IPv6 address. Returns false if `host` is a name. */
bool uv_address_numeric(const char *host, uint16_t port, struct sockaddr_storage *address);

#endif
