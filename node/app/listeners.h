/* Opens the node's listeners with the frontend of each protocol, and describes them to the cluster. */
#ifndef APP_LISTENERS_H
#define APP_LISTENERS_H

#include "node/config/config.h"
#include "node/config/listener.h"
#include "node/env/env.h"
#include "proto/schema/metadata.pb-c.h"

struct node;

/* Opens every configured listener and fills n->listeners with the ports in use. Returns 0, or an error and a
 * message; node_stop then closes the listeners that were opened. */
int listeners_open(struct node *n, struct error *error);
/* Ends the node's part in the ports that the cores share, once its listeners and connections are closed. */
void listeners_leave_host(struct node *n, void (*left)(void *data));
/* Sets the client addresses in `self`, which then points into `n`. */
void listeners_describe(struct node *n, Flotilla__NodeRecord *self);
/* Logs one line per listener. */
void listeners_log(const struct node *n);
/* Writes the error message for a port that cannot be bound, and returns `status`. `label` is the name of the
 * setting. */
int listeners_report_failure(const char *label, const char *host, uint16_t port, int status,
                             struct error *error);
/* Checks that a core of the host could bind its peer port and its own listeners now. Returns 0, or an error
 * and a message. */
int listeners_check_ports(struct env *env, const struct node_config *host_config, uint32_t core,
                          struct error *error);

#endif
