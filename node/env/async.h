/* The header of an asynchronous request, and the contract that all requests share (decision 68).
 *
 *   IDLE --submit--> PENDING --------------------> IDLE, and the callback runs
 *                       +-----> COMPLETING -----^
 *
 * The caller owns the request, which starts out zeroed apart from its arguments. From the submission until
 * the callback, the request and everything that it points to stay in place. The callback runs exactly once,
 * never from inside the submitting call or async_cancel, and may free the request or submit it again. A
 * submitting function that returns an error has submitted nothing. Each transition is asserted.
 *
 * Three verbs end something early, and each has one meaning in all of node/:
 *
 *   cancel  asks a request to complete soon. Its callback still runs, and only then is its memory free.
 *   stop    ends a timer, a wait or a transfer within the call. No callback follows, and the memory is free.
 *           A `try_stop` returns false if it is too late for that. A module that needs time to stop takes a
 *           callback for that purpose.
 *   abort   makes a job fail, such as a copy or a transaction. The job reports that like any other failure.
 */
#ifndef ENV_ASYNC_H
#define ENV_ASYNC_H

#include "node/env/env.h"
#include "proto/error.h"
#include "proto/util/memory.h"

/* data        Belongs to the caller.
 * timeout_ms  Set by the caller if the request's declaration defines it. Otherwise it must be 0.
 * error       A result: the status with its details. In the callback it is never NULL, and its code equals
 *             `status`. After a success its message is "" or a warning. It is freed when the callback
 *             returns, so copy what you need later.
 * status      A result: 0 or an error of proto/error.h. */
#define ASYNC_PUBLIC_FIELDS                                                                                  \
    void *data;                                                                                              \
    uint64_t timeout_ms;                                                                                     \
    const struct error *error;                                                                               \
    int status

enum async_state { ASYNC_IDLE, ASYNC_PENDING, ASYNC_COMPLETING };

struct async {
    ASYNC_PUBLIC_FIELDS;
    bool is_canceled; /* Read-only. It stays set until the next submission. */

    /* Private. */
    bool is_in_call; /* The submitting function or async_cancel is running. */
    uint8_t state;
    struct error *details; /* The writable form of `error`. NULL until there is something to explain. */
    const struct async_type *type;
    struct env *env;
    struct env_task completion;
};

/* The first member of every request. `req->data` is short for `req->async.data`, and so on. */
#define ASYNC_HEADER                                                                                         \
    union {                                                                                                  \
        struct async async;                                                                                  \
        struct {                                                                                             \
            ASYNC_PUBLIC_FIELDS;                                                                             \
        };                                                                                                   \
    }

/* Returns true from the submission until the callback begins. */
static inline bool async_is_pending(const struct async *a)
{
    return a->state != ASYNC_IDLE;
}

/* Asks a request to end its waits. The callback still runs, with ERR_CANCELED or any other outcome, and a
 * change may still take effect. The request's declaration states if it stops using its session. Has no effect
 * on a request that is idle or canceled already. */
void async_cancel(struct async *a);

/* ---- for the module that implements a request ---- */

struct async_type {
    void (*deliver)(struct async *a); /* Releases the request's resources and calls its typed callback. */
    /* Runs at most once for a submission, also if the request is completing. NULL if it ends soon anyway. */
    void (*cancel)(struct async *a);
    bool has_timeout;
};

/* Defines the `deliver` function of a request that has a member `cb` and nothing to release. */
#define ASYNC_DEFINE_DELIVER(name, request_type)                                                             \
    static void name(struct async *a)                                                                        \
    {                                                                                                        \
        request_type *req = container_of(a, request_type, async);                                            \
        req->cb(req, a->status);                                                                             \
    }

/* These two enclose the work of a submitting function. */
#define async_begin(a, type, env) async_begin_in(__FILE__, a, type, env)
void async_begin_in(const char *file, struct async *a, const struct async_type *type, struct env *env);
void async_submitted(struct async *a);

/* These replace the message and the flags of a pending request's error, to which the completion adds the
 * code. The error is allocated on demand, so a request that succeeds pays nothing for it. The arguments may
 * point into `a->error`, which the module may read while the request is pending. */
ERROR_FORMAT(2) void async_explain(struct async *a, const char *format, ...);
__attribute__((format(printf, 2, 0))) void async_vexplain(struct async *a, const char *format,
                                                          va_list arguments);
void async_explain_text(struct async *a, const char *text);          /* NULL counts as "". */
void async_explain_with(struct async *a, const struct error *cause); /* Keeps the flags of `cause`. */

/* Calls back immediately, so the results may point to the stack. */
void async_complete(struct async *a, int status);
/* Calls back at the end of the loop iteration, in the order of these calls. */
void async_complete_later(struct async *a, int status);
/* Calls back later if the submitting function or async_cancel is running, and otherwise immediately. */
void async_complete_soon(struct async *a, int status);

/* Returns true if the outcome is decided, and only the callback remains. */
static inline bool async_is_completing(const struct async *a)
{
    return a->state == ASYNC_COMPLETING;
}

/* The simulator checks that every request gets an answer (decision 28). A request without this header calls
 * these two itself. `request` only identifies it, and a second end has no effect. */
#define async_watch_begin(env, request) async_watch(env, request, __FILE__)
#define async_watch_end(env, request)   async_watch(env, request, NULL)
void async_watch(struct env *env, const void *request, const char *file);

#endif
