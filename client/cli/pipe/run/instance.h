/* The state that all modules of a running pipe share. A pipe runs on one thread.
 *
 * The modules record their errors here instead of returning them, because many occur in callbacks. After an
 * error they read and write nothing until the stage has aborted the transaction and cleared `status`. */
#ifndef CLI_PIPE_RUN_INSTANCE_H
#define CLI_PIPE_RUN_INSTANCE_H

#include "client/cli/base/library_error.h"
#include "client/cli/pipe/plan.h"
#include "client/cli/util/progress.h"

enum { PIPE_NAME_SIZE = 256, PIPE_ORIGIN_SIZE = 40 };

struct pipe_counters {
    uint64_t read, written, filtered, dead;
};

/* The settings of a destination that decide whether it accepts a message. */
struct pipe_limits {
    size_t max_bytes;      /* For a topic's batch; 0 if unknown. */
    size_t max_body_bytes; /* For a queue's message; 0 if unknown. */
    bool needs_key;
};

struct pipe_instance {
    const struct cli_command *command;
    struct pipe_plan *plan;
    /* Has isolation=read-uncommitted, so that the end of a partition includes its open transactions. */
    struct flotilla_client *client;
    int timeout_ms; /* For one call of the library. */

    /* pipe_prepare sets these fields. */
    char group[PIPE_NAME_SIZE], parts_topic[PIPE_NAME_SIZE], state_topic[PIPE_NAME_SIZE];
    size_t state_partitions;    /* The partitions that both of these topics have. Others are unused. */
    struct pipe_limits *limits; /* One for each of the plan's destinations. */
    size_t batch_bytes;         /* A size of batches that all topics accept. */

    struct pipe_counters counters; /* Includes the open transaction. */
    struct cli_progress progress;
    struct cli_obstacle obstacle;
    bool has_moved_groups; /* A restore has found a group in a partition that no longer gets its parts. */

    struct error error;      /* The first one. */
    struct error call_error; /* Explains the status of the latest call of the library. */
};

/* Expands to the last two arguments of a library call whose result goes to one of the functions below. */
#define PIPE_ERROR(p) LIBRARY_ERROR(&(p)->call_error)

/* Records an error, unless one is recorded already. */
void pipe_fail(struct pipe_instance *p, int status, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Records the result of a library call, and returns true if it is 0. */
bool pipe_check(struct pipe_instance *p, int status);
/* Returns true if the error can end without a change to the pipe or to the cluster's definitions. */
bool pipe_error_is_transient(int status);
/* Returns true if the error is transient, no signal has arrived, and the cluster is not superseded. */
bool pipe_may_repeat(const struct pipe_instance *p, int status);
/* Returns true, after a pause, if the library call that returned `status` should be repeated. Otherwise it
 * records the result. A signal ends the repetitions. */
bool pipe_should_repeat(struct pipe_instance *p, int status);
/* Returns the partition of the parts topic and the state topic that has the aggregates of a group. */
int32_t pipe_partition_of_group(const struct pipe_instance *p, const char *group);
/* Returns options with the given names and values, which must be valid and end with NULL. */
struct flotilla_options *pipe_options(const char *name, ...) __attribute__((sentinel));
/* Works like calloc, but aborts if memory runs out. */
void *pipe_allocate(size_t count, size_t size);

#endif
