/* Internal types and functions shared by the env_sim*.c files. */
#ifndef SIM_ENV_ENV_SIM_INTERNAL_H
#define SIM_ENV_ENV_SIM_INTERNAL_H

#include "node/base/prng.h"
#include "node/env/env_ops.h"
#include "node/env/http_client.h"
#include "tests/sim/env/env_sim.h"

struct sim_disk;
struct sim_inode;
struct sim_process;

/* ---- events (env_sim_events.c) ---- */

/* An event scheduled for a point in virtual time. It is embedded in the object that it concerns, and all its
 * fields are private. */
struct sim_event {
    struct sim_process *process; /* The process that runs the event, or NULL for a network event. */
    void (*fire)(struct sim_event *event);
    void (*drop)(struct sim_event *event); /* Called instead of `fire` if the process is dead. */
    struct list held;                      /* Linked into process->held while the process is frozen. */
};

void sim_event_schedule(struct sim *sim, struct sim_event *event, uint64_t at_ns, struct sim_process *process,
                        void (*fire)(struct sim_event *event), void (*drop)(struct sim_event *event));
/* Returns the time of the next event, or UINT64_MAX if there is none. */
uint64_t sim_event_next_ns(const struct sim *sim);
/* Removes and returns the next event. The queue must not be empty. */
struct sim_event *sim_event_pop(struct sim *sim);

/* An entry of the event queue. It holds the sort key, so comparisons do not dereference the event. */
struct sim_due {
    uint64_t at_ns;
    uint64_t sequence;
    struct sim_event *event;
};

struct sim {
    struct sim_bucket_observer *bucket_observer;                    /* May be NULL. */
    unsigned (*collect)(void *data, const void *body, size_t size); /* May be NULL. */
    void *collect_data;
    struct prng prng;
    uint64_t now_ns;
    uint64_t hash;
    struct sim_due *events; /* A binary heap ordered by (at_ns, sequence). */
    size_t event_count;
    size_t event_capacity;
    struct { /* Events scheduled for the current instant. They arrive in order, so a FIFO suffices. */
        struct sim_due *ring;
        size_t first;
        size_t count;
        size_t capacity; /* Always a power of two. */
    } immediate;
    uint64_t next_sequence;
    struct sim_host *hosts[SIM_MAX_HOSTS];
    unsigned host_count;
    struct { /* A cache of each host's pending work, updated whenever the host runs. */
        /* Time of each host's next timer, or UINT64_MAX if it has none or is not running. */
        uint64_t due_ns[SIM_MAX_HOSTS];
        /* Index of the first host with the earliest timer. It is arbitrary if there are no timers. */
        unsigned soonest;
        bool deferred; /* True if some process has deferred tasks. */
        bool stale;    /* True if a host was changed from outside its loop, which invalidates the cache. */
    } next;
    bool cut[SIM_MAX_HOSTS][SIM_MAX_HOSTS];     /* cut[from][to] is true if that direction is blocked. */
    bool rejects[SIM_MAX_HOSTS][SIM_MAX_HOSTS]; /* See sim_link_reject. */
    uint64_t latency_min_ns;
    uint64_t latency_max_ns;
    struct list connections; /* List of struct sim_connection. */
};

/* Works like memory_realloc, for memory that a real process would not have on its heap. */
void *sim_kernel_realloc(void *block, size_t size);
/* These mix a value or a byte range into the event hash. */
void sim_hash_add(struct sim *sim, uint64_t value);
void sim_hash_add_bytes(struct sim *sim, const void *data, size_t size);
/* Returns a uniformly distributed number in [min, max]. */
uint64_t sim_random_between(struct sim *sim, uint64_t min, uint64_t max);

/* ---- hosts and processes ---- */

enum { SIM_MAX_SIGNALS = 8 };

struct sim_signal {
    int signal;
    void (*cb)(void *data, int signal);
    void *data;
};

struct sim_host {
    struct sim *sim;
    char *name;
    unsigned index;
    struct sim_process *process;  /* The first loop of the running process, or NULL. */
    struct sim_process *due_loop; /* The loop with the timer at sim.next.due_ns, if there is one. */
    /* List of struct sim_syncs: jobs that have run and are waiting for the disk. */
    struct list syncing;
    struct list processes; /* All processes ever started. Dead ones are kept until sim_destroy. */
    struct sim_disk *disk;
    struct sim_bucket *bucket; /* NULL if the host reaches none. */
    bool has_archive_key;
    int64_t wall_step_ms;
    int32_t drift_ppm;
    uint64_t iterations;
    uint64_t received_bytes;
    struct sim_calls calls;
    uint64_t send_delay_ns, job_delay_ns;
    uint16_t next_port; /* Next ephemeral port, for outgoing connections and listeners on port 0. */
};

/* One event loop of a process. Most processes have only one. */
struct sim_process {
    struct env env;
    struct sim_process *next_loop; /* The process's next loop, or NULL. */
    struct env_post end_request;   /* Its callback is set once sim_loop_end has been called. */
    struct http_client bucket_client;
    bool dead;
    bool frozen;
    bool stopping;
    struct list node; /* Linked into host->processes. */
    struct sim_host *host;
    struct prng prng;
    struct { /* The process's time is local_ns + (now - since_ns) * rate / 1000000. */
        uint64_t local_ns;
        uint64_t since_ns;
        uint64_t rate;
    } clock;
    struct list held; /* Events that became due while the process was frozen. */

    struct list works;           /* List of struct sim_work: jobs that have not run yet. */
    unsigned works_pending;      /* Number of jobs whose `done` callback has not run yet. */
    uint64_t job_cost_ns;        /* Time that the current job has spent on disk I/O. */
    bool losing_power;           /* True during a power loss, when syncs have no effect. */
    struct sim_syncs *job_syncs; /* Syncs of the current job, or NULL outside a job. */

    struct list files;     /* List of struct sim_file. */
    struct list streams;   /* List of struct sim_stream. */
    struct list listeners; /* List of struct sim_listener. */
    unsigned open_streams; /* Number of streams whose close callback has not run yet. */

    struct sim_signal signals[SIM_MAX_SIGNALS];
    unsigned signal_count;
};

#define SIM_FOR_EACH_LOOP(p, host) for (struct sim_process *p = (host)->process; p != NULL; p = p->next_loop)

static inline struct sim_process *sim_process_of(struct env *env)
{
    return (struct sim_process *)env;
}

/* ---- disk (env_sim_disk.c, env_sim_file.c) ---- */

struct sim_disk *sim_disk_create(struct sim *sim);
void sim_disk_destroy(struct sim_disk *disk);
/* Simulates a power loss, which drops unsynced changes at random. No file may be open. */
void sim_disk_lose_power(struct sim_disk *disk);
/* The syncs of one worker job, in order. They take effect when the job completes. Until then, their data is
 * still dirty and a power loss may drop it. */
struct sim_syncs {
    struct list node; /* Linked into host->syncing. */
    struct sim_disk *disk;
    struct sim_sync {
        struct sim_inode *inode;
        uint64_t change; /* The disk's newest change when the sync began. */
    } * all;
    unsigned count;
    uint64_t last_change; /* The disk's newest change when the job finished running. */
    bool must_complete;   /* Another job has made its last changes durable. */
};
void sim_syncs_init(struct sim_syncs *syncs, struct sim_disk *disk);
/* Records that the job has finished running. */
void sim_syncs_end(struct sim_syncs *syncs);
/* Applies the job's first `n` syncs. If the job had further syncs, power was lost during sync n + 1, so the
 * job's changes after that sync began are dropped. `running` is host->syncing. */
void sim_syncs_close(struct sim_syncs *syncs, unsigned n, struct list *running);
/* Closes the files of a dead process. */
void sim_files_release(struct sim_process *process);
/* Frees the file handles of a dead process. */
void sim_files_free(struct sim_process *process);

int sim_file_open(struct env *env, const char *path, int flags, struct env_file **file);
int sim_dir_create(struct env *env, const char *path);
int sim_dir_sync(struct env *env, const char *path);
int sim_dir_list(struct env *env, const char *path, void (*each)(void *data, const char *name), void *data);
int sim_rename(struct env *env, const char *from, const char *to);
int sim_rename_exclusive(struct env *env, const char *from, const char *to);
int sim_remove(struct env *env, const char *path);
int sim_dir_remove(struct env *env, const char *path);
int sim_disk_usage(struct env *env, const char *path, struct env_disk_usage *usage);

/* ---- the bucket (sim_bucket.c) ---- */

/* Routes the process's trusted HTTP requests to the bucket of its host. */
void sim_bucket_connect(struct sim_process *process);
/* Works like sim_file_open, but supplies the archive's key file unless the disk has one. */
int sim_file_or_key_open(struct env *env, const char *path, int flags, struct env_file **file);

/* ---- network (env_sim_net.c, env_sim_stream.c) ---- */

int sim_connect(struct env *env, const char *host, uint16_t port, uint64_t timeout_ns,
                struct env_stream **stream, void (*cb)(void *data, struct env_stream *stream, int status),
                void *data);
int sim_listen(struct env *env, const char *host, uint16_t port, struct env_listener **listener,
               void (*cb)(void *data, struct env_stream *stream), void *data);
int sim_attach(struct env *env, struct env_socket socket, struct env_stream **stream);
/* Closes the connections of a dead process. If `silent` is true, its host has lost power and the peers are
 * not notified. */
void sim_net_release(struct sim_process *process, bool silent);
/* Frees the streams and listeners of a dead process. */
void sim_net_free(struct sim_process *process);

#endif
