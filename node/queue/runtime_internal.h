/* The state that the files of the queue runtime share:
 *
 *   runtime.c           the engines, and the events that reach them
 *   runtime_requests.c  the changes of definitions that engines request
 *   runtime_filters.c   the services for filters
 *   runtime_metrics.c   the metrics of each queue
 *   runtime_reports.c   removed messages, and the use of the disk */
#ifndef QUEUE_RUNTIME_INTERNAL_H
#define QUEUE_RUNTIME_INTERNAL_H

#include "node/base/log_limit.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/cluster_op.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/queue/log/memory_log.h"
#include "node/queue/partition_log.h"
#include "node/queue/runtime.h"
#include <limits.h>

struct running_engine {
    uint64_t log_id;
    struct queue_log *log;
    struct queue_engine *engine;
    uint64_t read_generation; /* The generation of the runtime in which it last read all definitions. */
    struct list series;
    struct list refresh_node; /* In one of the lists of struct runtime_metrics, while it leads queues. */
    bool is_idle;             /* Its last refresh has put it into `idle`. */
    bool was_active;          /* Since its last refresh. */
    bool takes_messages;      /* See queue_runtime_takes_messages. It stays true. */
    UT_hash_handle hh;
};

/* The last definition of a queue that the engines were notified of. */
struct known_queue {
    uint64_t id;
    uint64_t changed;
    uint64_t *log_ids;
    uint32_t log_count;
    struct dead_letter_target *dead_letter_target; /* May be NULL. */
    bool is_ending;                                /* This process has asked for its deletion. */
    uint64_t session_id;      /* Not 0 if it is exclusive to a session of this process. */
    bool expects_deletion;    /* This process has submitted a deletion, which may fail. */
    uint64_t found_in_use_ns; /* See struct queue_engine_runtime. */
    UT_hash_handle hh;
};

enum { RECENT_DROPS = 32 };
struct recent_drop {
    uint64_t time_ms;
    enum queue_rule rule;
    char vhost[QUEUE_NAME_MAX + 1], name[QUEUE_NAME_MAX + 1]; /* The report outlasts the queue. */
};

enum runtime_request_kind {
    REQUEST_DEAD_LETTER_QUEUE,
    REQUEST_KEEPER,
    REQUEST_INBOX,
    REQUEST_LOG_COMPLETION,
    REQUEST_BREAKER,
    REQUEST_QUEUE_FENCE,
    REQUEST_TOPIC_FENCE
};

struct runtime_metrics {
    struct queue_series *series;                    /* Hash table, keyed by queue and partition. */
    struct dead_letter_target *dead_letter_targets; /* Hash table, keyed by virtual host and name. */
    struct list active, idle, due; /* Engines. The current refresh still has to visit those that are due. */
    uint64_t generation, moved_keys, duplicates;
    uint64_t timing_series; /* The number of series that have histograms. */
    struct env_timer refresh;
    struct metric node_metrics[6];
};

struct runtime_filters {
    struct cluster_op catch_up;
    bool is_catching_up;
    uint64_t started, completed; /* The numbers of the latest catch-up, and of the latest successful one. */
    uint64_t undecodable;
    struct log_limit log;
};

struct queue_runtime {
    struct queue_runtime_options options;
    struct cluster *cluster; /* NULL before queue_runtime_set_cluster and after queue_runtime_stop. */
    struct queue_link *link;
    struct event_store *events;
    struct span_tracker *spans; /* NULL without an exporter. */
    struct queue_link_receiver receiver;
    struct rpc_observer observer;
    struct partition_log_owner log_owner;
    struct queue_engine_runtime services;
    struct queue_transit transit;
    uint64_t ranges; /* See struct queue_engine_runtime. */
    struct memory_log_budget transient_budget;
    char transient_directory[PATH_MAX];
    struct metadata *no_metadata; /* Stands in for the cluster's metadata while replicas close. */

    struct running_engine *engines; /* Hash table, keyed by log id. */
    struct known_queue *queues;     /* Hash table, keyed by queue id. */
    uint64_t generation;
    uint64_t change_cursor;           /* See metadata_read_changes. */
    struct runtime_request *requests; /* Hash table, keyed by queue id and kind. */
    struct runtime_filters filters;
    struct runtime_metrics metrics;
    struct recent_drop drops[RECENT_DROPS];
    struct report_budget {
        uint64_t until_ms;
        unsigned lines;
    } report_budgets[2]; /* For information and for warnings. */
    bool is_draining;

    /* Only the simulator sets this. It learns of each engine before the engine's log reports anything. */
    struct {
        void *data;
        void (*engine_added)(void *data, struct running_engine *engine);
    } probe;
    enum cluster_role role; /* This field and the next are as the engines have last seen them. */
    bool is_paused;
};

/* ---- runtime.c ---- */

const struct metadata *runtime_metadata(const struct queue_runtime *runtime);
/* These two return NULL if there is no match. */
struct running_engine *runtime_find_engine(const struct queue_runtime *runtime, uint64_t log_id);
struct known_queue *runtime_find_queue(const struct queue_runtime *runtime, uint64_t queue_id);

/* ---- runtime_requests.c ---- */

/* Starts the request in the next loop iteration, unless the same one is pending. */
void runtime_request(struct queue_runtime *runtime, enum runtime_request_kind kind, uint64_t queue_id);
/* Implements `lift_fence` of struct queue_engine_runtime. */
void runtime_lift_fence(void *data, uint64_t log_id, uint64_t queue_id, uint64_t number);
/* Frees the requests that are waiting. The others are freed when the cluster completes them. */
void runtime_requests_stop(struct queue_runtime *runtime);

/* ---- runtime_filters.c, which implements these callbacks of struct queue_engine_runtime ---- */

bool runtime_has_caught_up(void *data, uint64_t *ticket);
bool runtime_may_read_schema(void *data, const Flotilla__Author *author, int32_t id);
void runtime_report_undecodable(void *data, const struct queue_log *log, uint64_t queue_id, int64_t offset,
                                const char *cause);

/* ---- runtime_reports.c ---- */

/* Implements `removed` of struct queue_engine_runtime. */
bool runtime_report_removed(void *data, const struct queue_log *log, uint64_t queue_id, enum queue_rule rule,
                            uint64_t count, uint64_t total);

/* ---- runtime_metrics.c ---- */

void runtime_metrics_start(struct queue_runtime *runtime);
/* Implements `stats_changed` of struct queue_engine_runtime. */
void runtime_metrics_note_activity(void *data, uint64_t log_id);
/* Must follow each change of a queue. `q` is NULL before `k` is freed. */
void runtime_metrics_follow_queue(struct queue_runtime *runtime, struct known_queue *k,
                                  const struct queue_meta *q);
void runtime_metrics_remove_engine(struct queue_runtime *runtime, struct running_engine *h);
void runtime_metrics_stop(struct queue_runtime *runtime);

#endif
