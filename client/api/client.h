/* The API layer implements flotilla.h on application threads. This header is private to client/api.
 *
 * A struct flotilla_client owns one driver, whose background thread runs the client core. Application threads
 * never call the core directly: they submit work through the driver and block on a struct client_waiter. The
 * background thread must never block on a waiter, because it would deadlock. */
#ifndef CLIENT_API_CLIENT_H
#define CLIENT_API_CLIENT_H

#include "client/driver/uv.h"
#include "proto/arena.h"
#include "proto/error.h"
#include "proto/frame.h"
#include "proto/schema/client.pb-c.h"
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct flotilla_client {
    struct driver *driver;
    struct client_settings settings;
};

/* Replaces a code that only nodes and the client core act on with a public one of the same class. */
int client_public_error(int code);
/* Formats a message into `error` unless it is NULL. Returns the public code for `status`. */
int client_error(char *error, size_t error_size, int status, const char *format, ...)
    __attribute__((format(printf, 4, 5)));
/* Passes the result of an internal function to the application. Works like client_error with the message of
 * `cause`, which is not read if `status` is 0. */
int client_report(int status, const struct error *cause, char *error, size_t error_size);
/* Returns `result` if it is not negative. Otherwise works like client_error with the code's standard text. */
int client_return(int result, char *error, size_t error_size);
/* Copies a struct that starts with `struct_size` from the application, whose headers may be older or newer.
 * Missing fields become zero. Returns 0, or an error after which `copy` is zeroed. */
int client_copy_struct(void *copy, size_t size, const void *given, char *error, size_t error_size);
/* Works like client_copy_struct, and validates the fields. */
int client_copy_commit(struct flotilla_commit *copy, const struct flotilla_commit *given, char *error,
                       size_t error_size);
int client_check_topic(const char *topic, char *error, size_t error_size);
/* Returns ERR_UNSUPPORTED if the client was created by the parent of this forked process, otherwise 0. */
int client_check_process(const struct flotilla_client *client, char *error, size_t error_size);
/* Works like client_check_process, and returns ERR_INVALID_ARGUMENT on the background thread. */
int client_check_may_block(const struct flotilla_client *client, char *error, size_t error_size);
/* Converts a timeout to nanoseconds. A negative timeout becomes INT32_MAX ms, about 25 days. */
uint64_t client_timeout_ns(int timeout_ms);
/* Returns the timeout to send in a request: 90% of the call's, so the response can precede its deadline. */
uint32_t client_node_timeout_ms(int timeout_ms);
uint64_t client_now_ns(void);
uint64_t client_hook_now_ns(void *data); /* The same, as a hook for shared state. */
int64_t client_wall_clock_ms(void);

/* Lets an application thread wait for one result from the background thread. */
struct client_waiter {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool is_done;
    bool maybe_applied;
    int status;
    char message[2 * CORE_MESSAGE_SIZE];
    uint8_t *header; /* The response's packed header, which the waiter owns. */
    size_t header_size;
};
void client_waiter_init(struct client_waiter *w);
void client_waiter_close(struct client_waiter *w);
bool client_waiter_is_done(struct client_waiter *w);
void client_waiter_done(struct client_waiter *w, int status, const char *message);
int client_waiter_wait(struct client_waiter *w, char *error, size_t error_size);

/* A result that the application frees with flotilla_result_free. All memory that it refers to, including the
 * unpacked response, is in its arena. */
struct client_result {
    struct arena arena;
    max_align_t body[]; /* The public struct. The application receives a pointer to this field. */
};
/* Creates a result and returns its zeroed body, or NULL if memory is exhausted. */
void *client_result_create(size_t body_size);
struct arena *client_result_arena(void *body);
/* Returns zeroed memory from the result's arena. Aborts if the arena is full. */
void *client_result_alloc(void *body, size_t size);

struct client_request {
    struct core_call_options call; /* client_request_run sets its callbacks and `data`. */
    const ProtobufCMessage *message;
    /* The field of `message` that receives the id of call.topic, or NULL. */
    ProtobufCBinaryData *topic_id;
    ProtobufCBinaryData *payload; /* If not NULL, receives the response's payload, in the arena. */
};
/* Runs a request and waits for it. If `type` is not NULL, unpacks the response into `arena` and stores a
 * pointer to it in `*response`. `maybe_applied` (may be NULL) is set if a failed attempt may have taken
 * effect. Returns 0 or an error. */
int client_request_run(struct flotilla_client *client, const struct client_request *request,
                       struct arena *arena, const ProtobufCMessageDescriptor *type, void *response,
                       bool *maybe_applied, char *error, size_t error_size);

#endif
