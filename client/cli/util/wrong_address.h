/* Explains a wrong bootstrap address as soon as the first connection attempts have failed. The library
 * retries until the timeout, because a node may be starting, and the user would otherwise wait for the
 * reason. */
#ifndef CLI_UTIL_WRONG_ADDRESS_H
#define CLI_UTIL_WRONG_ADDRESS_H

#include "client/cli/base/cli.h"
#include "flotilla.h"

struct wrong_address_watch {
    const struct cli_command *command;
    const char *bootstrap;
    bool uses_tls;
    bool is_done; /* Private. */
};

/* Watches the client that is created with `options`, through its statistics callback. `watch` must outlive
 * the client. If every address fails before any node has responded, a thread probes the addresses once:
 *
 * - If nothing listens at any of them, it prints the next step, and the command continues to wait.
 * - If the only ports that are open speak Kafka's protocol, waiting cannot help. It prints an error
 * and ends the process with CLI_UNREACHABLE. Nothing has been sent to a cluster at that point. */
void wrong_address_watch(struct wrong_address_watch *watch, struct flotilla_options *options);

#endif
