/* The driver runs a client core on one background thread with libuv, and provides its sockets, TLS, name
 * lookups, files, randomness and clock.
 *
 * struct driver (connection.h) holds the event loop and a mutex-protected queue of tasks. Only the background
 * thread calls the core. Application threads reach the core through the functions below, and tasks run in the
 * order of submission. */
#ifndef CLIENT_DRIVER_UV_H
#define CLIENT_DRIVER_UV_H

#include "client/core/core.h"
#include "proto/error.h"
#include <sys/queue.h>

struct driver;

/* A recurring wakeup. It is embedded in its owner, so driver_wake does not allocate. */
struct driver_source {
    TAILQ_ENTRY(driver_source) link; /* Private. */
    bool is_woken;                   /* Private. */
    void (*run)(void *data);         /* Runs on the background thread. */
    void *data;
};

/* Creates a driver and starts its thread. Returns 0 or an error. */
int driver_create(struct driver **driver, const struct client_settings *settings,
                  const struct client_security *security, struct error *error);
/* Cancels all calls, closes the connections and joins the thread. Must not be called on the background
 * thread. */
void driver_destroy(struct driver *driver);
/* Adds a bootstrap address before the first request. Returns false if core_add_bootstrap rejects it. */
bool driver_add_bootstrap(struct driver *driver, const char *host, uint16_t port);

/* Runs `run` on the background thread and waits for it. On the background thread, it calls `run` directly. */
void driver_call(struct driver *driver, void (*run)(struct core *core, void *data), void *data);
/* Queues `run` for the background thread and returns without waiting. */
void driver_post(struct driver *driver, void (*run)(struct core *core, void *data), void *data);
/* Schedules the source's `run`. Several wakeups before it runs result in one call. */
void driver_wake(struct driver *driver, struct driver_source *source);
/* Cancels a pending wakeup of the source. Must be called on the background thread. */
void driver_cancel_wake(struct driver *driver, struct driver_source *source);
bool driver_is_own_thread(const struct driver *driver);
/* Returns true in a forked child of the process that created the driver, where the background thread does not
 * exist. The check is a single memory read. */
bool driver_is_forked(const struct driver *driver);

#endif
