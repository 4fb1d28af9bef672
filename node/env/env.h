/* The environment: clock, randomness, timers, deferred tasks, worker threads, files and streams behind one
 * vtable. All higher layers use only this interface, so an entire cluster can run in one process on a
 * simulated clock, disk and network. env_uv.c is the production implementation (libuv, pread/pwritev,
 * fdatasync).
 *
 * Threads: an env belongs to one event loop thread. All functions are called on that thread and all callbacks
 * run on it. The exceptions are env_post and the functions marked [worker], which may also be called from an
 * env_work function.
 *
 * Callbacks: the caller owns the request and handle structs, which must stay valid until the callback. A
 * nonzero return value means that the callback will never be called. Zero means that it will be called
 * exactly once, and never from inside the submitting call. */
#ifndef ENV_ENV_H
#define ENV_ENV_H

#include "node/base/buf.h"
#include "node/base/list.h"
#include "proto/error.h"
#include "proto/util/timer_heap.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

struct env; /* Defined in env_ops.h. */

/* ---- clock and randomness ---- */

/* Returns the monotonic time, cached for the current loop iteration, which makes the call cheap. */
uint64_t env_now_ns(struct env *env);
static inline uint64_t env_now_ms(struct env *env)
{
    return env_now_ns(env) / 1000000u;
}
/* Reads the monotonic clock without caching, for measuring latencies within a loop iteration. [worker] */
uint64_t env_clock_ns(struct env *env);
/* Reads a monotonic clock that keeps running while the machine is suspended. It therefore advances at the
 * same rate as real time. */
int64_t env_uptime_ms(struct env *env);
/* Returns milliseconds since the epoch. This clock may jump or be wrong; prefer cluster_time_ms. */
int64_t env_wall_ms(struct env *env);
int64_t env_wall_us(struct env *env);
uint64_t env_random(struct env *env);
/* Fills `out` with cryptographically strong random bytes, for identifiers such as UUIDs and sessions. */
void env_random_bytes(struct env *env, void *out, size_t size);

/* ---- timers and deferred work ---- */

struct env_timer {
    struct heap_timer slot; /* private from here */
    void (*cb)(struct env_timer *timer);
};

/* Starts or restarts the timer. A zeroed timer is stopped. A timer needs no closing, but must be stopped
 * before it is freed. */
void env_timer_start(struct env *env, struct env_timer *timer, uint64_t delay_ns,
                     void (*cb)(struct env_timer *timer));
void env_timer_stop(struct env *env, struct env_timer *timer); /* Has no effect on a stopped timer. */
static inline bool env_timer_running(const struct env_timer *timer)
{
    return timer->slot.position != 0;
}

/* A deferred task. env_defer runs `cb` once, after the callbacks of this loop iteration and before the loop
 * waits for I/O. Use it to send the output of one iteration in a single system call. Deferring a task that is
 * already queued has no effect. */
struct env_task {
    struct list node; /* Private. A zeroed task is idle. */
    void (*cb)(struct env_task *task);
};
void env_defer(struct env *env, struct env_task *task, void (*cb)(struct env_task *task));
void env_task_stop(struct env *env, struct env_task *task);

/* A background job. env_work runs `work` on a worker thread and then `done` on the loop. `work` may only
 * access data that the job owns and call functions marked [worker]. Jobs run in no particular order. */
struct env_work {
    void (*work)(struct env_work *job);
    void (*done)(struct env_work *job);
    void *private_; /* Reserved for the implementation. */
};
void env_work(struct env *env, struct env_work *job, void (*work)(struct env_work *job),
              void (*done)(struct env_work *job));

/* A callback posted from another thread. env_post runs `cb` on the loop and may be called on any thread. It
 * is the only entry point for threads other than the loop and our workers, such as those of a library. The
 * struct must stay valid until `cb`. Posts from one thread are delivered in order. */
struct env_post {
    void (*cb)(struct env_post *post); /* private from here */
    struct env_post *next;
};
void env_post(struct env *env, struct env_post *post, void (*cb)(struct env_post *post));

/* ---- files (blocking: call from a worker, or from the loop during start-up) ---- */

struct env_file;

enum env_open_flag {
    ENV_READ = 1,
    ENV_WRITE = 2, /* Implies ENV_READ. */
    ENV_CREATE = 4,
    ENV_EXCLUSIVE = 8, /* With ENV_CREATE, fail with ERR_EXISTS if the file exists. */
    ENV_TRUNCATE = 16,
};

struct env_iovec {
    const void *data;
    size_t size;
};

/* The file functions return 0 (or a byte count) on success and an error code on failure. A read is short only
 * at the end of the file, and a write is never short. [worker] */
/* Opens a regular file. Returns ERR_NOT_A_FILE for a directory, pipe or other special file. */
int env_file_open(struct env *env, const char *path, int flags, struct env_file **file);
void env_file_close(struct env *env, struct env_file *file); /* Does not sync. */
ssize_t env_file_read(struct env_file *file, void *data, size_t size, uint64_t position);
/* Returns true if the page cache holds the entire range, and false if it does not or that is unknown. Causes
 * no disk I/O. */
bool env_file_is_cached(struct env_file *file, uint64_t position, size_t size);
/* Reads the range and returns true if that needs no wait for the disk. It is cheaper than the check above,
 * but a miss can start I/O that no throttle sees. */
bool env_file_read_cached(struct env_file *file, void *data, size_t size, uint64_t position);
/* Evicts the clean pages of a range from the page cache, so the next read goes to the disk. Use it for data
 * that will not be read again, and to check whether corruption exists only in memory. */
enum { ENV_TO_THE_END = 0 }; /* As `size`, selects the rest of the file. */
void env_file_drop_cache(struct env_file *file, uint64_t position, uint64_t size);
int env_file_write(struct env_file *file, const struct env_iovec *iov, unsigned n, uint64_t position);
/* Starts writing the range to the disk (sync_file_range), so that a later sync is short. It makes nothing
 * durable, and leaves any error to that sync. */
void env_file_start_writeback(struct env_file *file, uint64_t position, uint64_t size);
/* Calls fdatasync. After an error the state of the unsynced data is unknown, so the caller must not retry and
 * trust a later success. */
int env_file_sync(struct env_file *file);
/* Works like env_file_sync for a frame of the write-ahead log, whose syncs are counted separately. */
int env_file_sync_frame(struct env_file *file);
enum env_sync_kind { ENV_SYNC_FRAME, ENV_SYNC_OTHER, ENV_SYNC_KINDS };
/* Returns the number of syncs of directories and of the files that this env has opened. */
uint64_t env_sync_count(struct env *env, enum env_sync_kind kind);
/* Allocates zero-filled space for the range and extends the file size (fallocate). On ERR_NO_SPACE the file
 * is unchanged. */
int env_file_allocate(struct env_file *file, uint64_t position, uint64_t size);
/* Frees the disk space of a range whose content is no longer needed, or fills it with zeros if the file
 * system has no holes. The size of the file does not change. */
void env_file_discard(struct env_file *file, uint64_t position, uint64_t size);
int env_file_truncate(struct env_file *file, uint64_t size);
int env_file_size(struct env_file *file, uint64_t *size);
/* Skips the space from `position` on that is known to be unwritten, and so reads as zeros. Returns the
 * position after it, or UINT64_MAX if nothing follows. */
uint64_t env_file_next_data(struct env_file *file, uint64_t position);
/* Returns the permission bits, such as 0640. Returns 0 if they are unknown, as in the simulator. */
unsigned env_file_permissions(struct env_file *file);
/* Takes an exclusive advisory lock that lasts until the file is closed. Returns ERR_LOCKED if the file is
 * already locked. */
int env_file_lock(struct env_file *file);

/* Creates one level only. Returns 0 if the directory exists. */
int env_dir_create(struct env *env, const char *path);
/* Makes entries created, renamed or removed in the directory durable. */
int env_dir_sync(struct env *env, const char *path);
/* Calls `each` for every entry except "." and "..", in name order. */
int env_dir_list(struct env *env, const char *path, void (*each)(void *data, const char *name), void *data);
int env_rename(struct env *env, const char *from, const char *to);
/* Removes a file. The name disappears immediately, but the space of a large file is freed gradually, because
 * freeing much space in one step can stall all syncs on the disk. Open descriptors of the file remain
 * readable. */
/* Returns ERR_NOT_FOUND if the file does not exist. */
int env_remove(struct env *env, const char *path);
/* A removed file stays open while its space is freed. Such files may use at most the open-file limit divided
 * by this number. */
enum { ENV_REMOVAL_FILES_PART = 16 };
int env_dir_remove(struct env *env, const char *path); /* Removes a directory recursively. */
/* Gets the free bytes of the file system that contains `path`. */
int env_free_space(struct env *env, const char *path, uint64_t *bytes);
struct env_disk_usage {
    uint64_t free_bytes; /* Bytes available to this process. */
    uint64_t size_bytes; /* The used bytes plus `free_bytes`. */
};
/* Gets the free and total bytes of the file system that contains `path`. */
int env_disk_usage(struct env *env, const char *path, struct env_disk_usage *usage);

/* ---- memory ---- */

/* Returns the machine's memory size or the process's cgroup limit, whichever is smaller, or 0 if unknown. */
uint64_t env_memory_bytes(struct env *env);

/* The operating system resources that this process uses. Unknown values are 0, as in the simulator. */
struct env_process_usage {
    uint64_t resident_bytes; /* Excludes file-backed pages, which the kernel can reclaim. */
    uint64_t open_fds;
    uint64_t max_fds;
    uint64_t cpu_ns; /* Of all threads, in user and kernel mode. */
};
void env_process_usage(struct env *env, struct env_process_usage *usage);

/* ---- streams ---- */

struct env_stream;

struct env_stream_callbacks {
    /* Provides a buffer of at least one byte for the next read. May be called again without a read in
     * between. */
    void (*alloc)(void *data, unsigned char **into, size_t *size);
    /* If n > 0, n bytes were read into the last buffer from `alloc`. If n < 0, it is an error code
     * (ERR_CLOSED if the peer closed its side): no further read callbacks follow, and the owner must close
     * the stream. */
    void (*read)(void *data, ssize_t n);
};

/* Connects a TCP stream with TCP_NODELAY. A host name is resolved on another thread, and `timeout_ns` does
 * not apply during that lookup. Each address gets the full timeout. `cb` receives 0 or an error such as
 * ERR_NOT_FOUND (the name has no address), ERR_CONNECTION_REFUSED, ERR_UNREACHABLE or ERR_TIMED_OUT. The
 * stream must be closed even after a failure. */
int env_connect(struct env *env, const char *host, uint16_t port, uint64_t timeout_ns,
                struct env_stream **stream, void (*cb)(void *data, struct env_stream *stream, int status),
                void *data);

struct env_listener;
/* Starts listening. `cb` receives each accepted stream and takes ownership of it. Port 0 selects a free port,
 * which env_listener_port returns. */
int env_listen(struct env *env, const char *host, uint16_t port, struct env_listener **listener,
               void (*cb)(void *data, struct env_stream *stream), void *data);
uint16_t env_listener_port(const struct env_listener *listener);
void env_listener_close(struct env_listener *listener);

/* Start, stop and resume reading. A new stream does not read until started. Stopping applies back-pressure to
 * the peer. */
void env_stream_read_start(struct env_stream *stream, const struct env_stream_callbacks *callbacks,
                           void *data);
void env_stream_read_stop(struct env_stream *stream);
void env_stream_read_resume(struct env_stream *stream);

/* A write request. env_stream_write writes the slices in order without copying, in one system call if the
 * socket has enough buffer space. The request takes over the slices' references (but not the array) and drops
 * them before `cb`. After a nonzero return the caller still owns them. Callbacks run in the order of the
 * writes and receive 0 or an error. After an error the stream is unusable. */
struct env_write {
    void *data;                                    /* public */
    void (*cb)(struct env_write *req, int status); /* private from here */
    struct slice *slices;
    unsigned n;
    int status;
    size_t size;
    void *private_;
};
int env_stream_write(struct env_stream *stream, struct env_write *req, const struct slice *slices, unsigned n,
                     void (*cb)(struct env_write *req, int status));
/* Returns the number of bytes that env_stream_write has accepted but not yet passed to the kernel. */
size_t env_stream_pending(const struct env_stream *stream);
/* Returns the peer's address, such as "127.0.0.1:4711", for log lines. */
const char *env_stream_peer(const struct env_stream *stream);
/* Returns the local address that the peer connected to, without the port (such as "10.0.0.2"), or "" if it is
 * unknown. */
const char *env_stream_local_host(const struct env_stream *stream);
bool env_stream_is_loopback(const struct env_stream *stream);
/* Closes the stream. No more read callbacks run, and outstanding writes complete with ERR_CANCELED. Then `cb`
 * (which may be NULL) is called and the stream is freed. */
void env_stream_close(struct env_stream *stream, void (*cb)(void *data), void *data);

/* ---- event loop ---- */

/* Runs the loop until env_stop is called or no events can occur any more. */
void env_run(struct env *env);
/* Runs one loop iteration, which blocks for events only if `wait` is true. For tests and for work outside
 * env_run. */
void env_run_once(struct env *env, bool wait);
void env_stop(struct env *env);
/* Calls `cb` on the loop when the process gets the signal. */
int env_on_signal(struct env *env, int signal, void (*cb)(void *data, int signal), void *data);
/* Runs the loop until pending close callbacks and jobs have completed, then frees the environment. All
 * streams and listeners must have been closed. */
void env_destroy(struct env *env);

/* Returns true in the simulator and the unit tests that use it. It may only enable costly assertions. */
bool env_is_simulated(const struct env *env);

#endif
