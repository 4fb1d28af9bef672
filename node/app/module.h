/* The parts of a node. They start in the order of their tables, and stop in the reverse order. */
#ifndef APP_MODULE_H
#define APP_MODULE_H

#include "node/app/node_internal.h"

/* A start function returns 0, or a code and an error for the operator. `error` is never NULL. */
struct module_start {
    struct node *node;
    struct error *error;
};

/* Every function is optional. A module is stopped and freed if its start was attempted, even in vain. A row
 * without a start belongs to the service and the server, which listen_clients creates. */
struct module {
    int (*start)(struct module_start *s);
    void (*stop)(struct node *n);
    void (*stop_async)(
        struct node *n);          /* Calls node_stop_next when it is done, possibly before it returns. */
    void (*free)(struct node *n); /* Runs after all modules have stopped. */
    /* A part of the service layer needs no function of its own. */
    void (*start_service)(struct service *s);
    void (*stop_service)(struct service *s);
};

struct module_table {
    const struct module *modules;
    size_t count;
};

/* The tables, in the order of their start. */
extern const struct module_table foundation_modules, replication_modules, services_modules;

/* Begins to stop all modules. Unless node_stop has been called, they start again afterwards. */
void node_begin_stop(struct node *n, bool planned);
/* Stops the remaining modules of the node in `data`, and then frees or restarts it. */
void node_stop_next(void *data);

#endif
