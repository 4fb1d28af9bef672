/* The operations that an environment implementation provides. Only implementations include this header. env.c
 * dispatches to these operations and manages the shared parts: the timer heap and the queue of deferred
 * tasks. */
#ifndef ENV_ENV_OPS_H
#define ENV_ENV_OPS_H

#include "node/env/socket.h"
#include "node/env/env.h"
#include "node/env/inodes.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/env/costly_job.h"
#include "node/env/decode_pool.h"
#include "node/env/pace.h"
#include "node/env/read_permits.h"
#include "proto/util/timer_heap.h"

struct env_ops {
    uint64_t (*now_ns)(struct env *env);
    uint64_t (*clock_ns)(struct env *env);
    int64_t (*uptime_ms)(struct env *env);
    int64_t (*wall_us)(struct env *env);
    uint64_t (*random)(struct env *env);
    void (*random_bytes)(struct env *env, void *out, size_t size);
    uint64_t (*memory_bytes)(struct env *env);
    /* Submits a job whose `work` and `done` fields are already set. */
    void (*work)(struct env *env, struct env_work *job);
    void (*compute)(struct env *env, struct env_work *job); /* The same for env_compute. May be NULL. */
    void (*shared_dir_work)(struct env *env, struct env_work *job); /* Likewise. */
    /* Submits a post whose `cb` field is already set. May be called on any thread. */
    void (*post)(struct env *env, struct env_post *post);

    int (*file_open)(struct env *env, const char *path, int flags, struct env_file **file);
    int (*dir_create)(struct env *env, const char *path);
    int (*dir_sync)(struct env *env, const char *path);
    int (*dir_list)(struct env *env, const char *path, void (*each)(void *data, const char *name),
                    void *data);
    int (*rename)(struct env *env, const char *from, const char *to);
    int (*rename_exclusive)(struct env *env, const char *from, const char *to);
    int (*remove)(struct env *env, const char *path);
    int (*dir_remove)(struct env *env, const char *path);
    int (*disk_usage)(struct env *env, const char *path, struct env_disk_usage *usage);
    struct env_inodes (*inodes)(struct env *env, const char *path);          /* May be NULL. */
    void (*process_usage)(struct env *env, struct env_process_usage *usage); /* May be NULL. */

    int (*connect)(struct env *env, const char *host, uint16_t port, uint64_t timeout_ns,
                   struct env_stream **stream, void (*cb)(void *data, struct env_stream *stream, int status),
                   void *data);
    int (*listen)(struct env *env, const char *host, uint16_t port, struct env_listener **listener,
                  void (*cb)(void *data, struct env_stream *stream), void *data);
    int (*attach)(struct env *env, struct env_socket socket, struct env_stream **stream);
    int (*send_datagrams)(struct env *env, const char *path, const struct env_iovec *messages, size_t count,
                          size_t *sent); /* May be NULL. */

    void (*run)(struct env *env);
    void (*run_once)(struct env *env, bool wait);
    void (*stop)(struct env *env);
    int (*on_signal)(struct env *env, int signal, void (*cb)(void *data, int signal), void *data);
    void (*destroy)(struct env *env);
};

/* The first member of every implementation's environment. */
struct env {
    const struct env_ops *ops;
    struct http_client *http, *trusted_http; /* See http/http_client.h. */
    struct timer_heap timers;
    struct list deferred; /* Queue of struct env_task. */
    struct list flushes;  /* The same for env_defer_flush. */
    struct pacer pacer;
    struct job_queue costly_jobs[2]; /* The short and the long ones. */
    const struct activity *activity; /* The innermost one, or NULL; see activity.h. */
    struct corruption_notes *corruption; /* See corruption.h. */
    bool is_simulated;
    enum sabotage sabotage; /* SABOTAGE_NONE outside the simulator. */
    /* Bit mask of the thresholds (thresholds.h) that are reduced; 0 outside the simulator. */
    unsigned small_thresholds;
    struct {
        void (*notify)(void *data, const void *request, const char *file); /* NULL outside the simulator. */
        void *data;
    } watcher;                  /* See async_watch. */
    uint32_t max_feature_level; /* See env_max_feature_level. */
    uint64_t thresholds_exceeded[THRESHOLDS];
    struct limit_usage *limits; /* One for each row of limit_table.h. */
    unsigned last_limit_hit;
    bool has_shares;                                               /* See limit_enable_shares. */
    const char *(*account_of)(const void *data, const char *user); /* See limit_set_accounts. */
    const void *accounts;
    struct decode_pool decode_pool;
    struct read_permits read_permits;
    _Atomic uint64_t syncs[ENV_SYNC_KINDS];
    unsigned core_count; /* See cores/core_count.h. */
};

void env_init(struct env *env, const struct env_ops *ops);
void env_close(struct env *env);
/* Runs the deferred tasks, including those that they defer. The number of passes is limited to avoid starving
 * I/O. */
void env_run_deferred(struct env *env);
static inline bool env_has_deferred(const struct env *env)
{
    return !list_empty(&env->deferred) || !list_empty(&env->flushes);
}

struct env_file_ops {
    void (*close)(struct env_file *file);
    ssize_t (*read)(struct env_file *file, void *data, size_t size, uint64_t position);
    bool (*is_cached)(struct env_file *file, uint64_t position, size_t size);
    /* May be NULL. Returns false if it has not read everything, for any reason. */
    bool (*try_read)(struct env_file *file, void *data, size_t size, uint64_t position);
    void (*drop_cache)(struct env_file *file, uint64_t position, uint64_t size);
    int (*write)(struct env_file *file, const struct env_iovec *iov, unsigned n, uint64_t position);
    void (*start_writeback)(struct env_file *file, uint64_t position, uint64_t size); /* May be NULL. */
    int (*sync)(struct env_file *file);
    int (*allocate)(struct env_file *file, uint64_t position, uint64_t size);
    void (*discard)(struct env_file *file, uint64_t position, uint64_t size); /* May be NULL. */
    int (*truncate)(struct env_file *file, uint64_t size);
    int (*size)(struct env_file *file, uint64_t *size);
    uint64_t (*next_data)(struct env_file *file, uint64_t position); /* May be NULL. */
    unsigned (*permissions)(struct env_file *file);                  /* May be NULL. */
    int (*lock)(struct env_file *file);
};

struct env_file {
    const struct env_file_ops *ops;
    struct env *env; /* Counts the syncs. NULL unless the file is a result of env_file_open. */
};

struct env_stream_ops {
    void (*read_start)(struct env_stream *stream, const struct env_stream_callbacks *callbacks, void *data);
    void (*read_stop)(struct env_stream *stream);
    void (*read_resume)(struct env_stream *stream);
    int (*write)(struct env_stream *stream, struct env_write *req, const struct slice *slices, unsigned n,
                 void (*cb)(struct env_write *req, int status));
    size_t (*pending)(const struct env_stream *stream);
    const char *(*peer)(const struct env_stream *stream);
    /* May be NULL if the address is unknown. */
    const char *(*local_host)(const struct env_stream *stream);
    bool (*is_loopback)(const struct env_stream *stream);
    void (*half_close)(struct env_stream *stream); /* May be NULL. */
    void (*close)(struct env_stream *stream, void (*cb)(void *data), void *data);
    int (*detach)(struct env_stream *stream, struct env_socket *socket); /* NULL if it wraps another. */
};

struct env_stream {
    const struct env_stream_ops *ops;
};

struct env_listener_ops {
    uint16_t (*port)(const struct env_listener *listener);
    void (*close)(struct env_listener *listener);
    void (*pause)(struct env_listener *listener, bool is_paused); /* These two may be NULL. */
    void (*await_input)(struct env_listener *listener);
};

struct env_listener {
    const struct env_listener_ops *ops;
};
/* Fires every timer that is due at `now_ns`, except those that the callbacks start. Returns the number fired.
 */
unsigned env_run_timers(struct timer_heap *timers, uint64_t now_ns);

#endif
