/* The options that set the protocols' ports, such as --kafka-port. */
#ifndef CLI_UTIL_PORT_OPTIONS_H
#define CLI_UTIL_PORT_OPTIONS_H

#include "client/cli/base/cli.h"
#include "node/app/frontends.h"

enum { PORT_NOT_SET = -1 };

struct port_options {
    bool all_are_on; /* If false, a protocol on which a node does not listen by default needs its option. */
    bool are_inherited; /* For the help: the command takes the missing ports from another node. */
    int64_t min, max;
    int64_t values[PROTOCOLS_MAX]; /* The result for each of built_protocols, or PORT_NOT_SET. */
};

/* Works like cli_parse with the ports after `options`, for exactly `rest_count` positional arguments. */
int port_options_parse(struct port_options *ports, const struct cli_command *command,
                       const struct cli_option *options, size_t count, int argc, char **argv, char ***rest,
                       int rest_count);
/* Returns the port of the protocol with this index: that of its option, the usual one if that was not given,
 * or 0 if the protocol is off. */
uint16_t port_options_get(const struct port_options *ports, unsigned index);

#endif
