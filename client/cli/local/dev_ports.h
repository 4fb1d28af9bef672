/* The ports of `flotilla dev`: for each protocol, the port that the node binds and the address that its
 * clients use. The two differ behind a port mapping. Functions that return false have printed an error. */
#ifndef CLI_LOCAL_DEV_PORTS_H
#define CLI_LOCAL_DEV_PORTS_H

#include "client/cli/util/port_options.h"
#include "node/config/listener.h"
#include "proto/node_id.h"

struct dev_port {
    int64_t bound;               /* Set by dev_ports_reserve. */
    struct address advertised;   /* dev_ports_reserve fills the parts that are empty. */
    int fds[2 * HOST_CORES_MAX]; /* The sockets that reserve the port, and those of further cores. */
    unsigned fd_count;
    bool has_ipv6; /* The ports are reserved on ::1 too. */
};

struct dev_ports {
    const struct cli_command *command;
    int64_t cores;
    char listen_host[ADDRESS_HOST_SIZE];
    char advertised_host[ADDRESS_HOST_SIZE]; /* For the protocols without their own. May be empty. */
    struct port_options options;
    struct dev_port of[PROTOCOLS_MAX]; /* For each of built_protocols. */
    struct dev_port own; /* A native listener on loopback, which the command reaches whatever is mapped. */
};

void dev_ports_init(struct dev_ports *p, const struct cli_command *command);
/* Parses a list of HOST and PROTOCOL=[HOST][:PORT], separated by commas or white space. */
bool dev_ports_advertise(struct dev_ports *p, const char *text);
/* Chooses the ports and binds them without listening, so that the system hands them to no other program, but
 * the node can still bind them. With `prefers_any`, a port that no option has set is any free one. */
bool dev_ports_reserve(struct dev_ports *p, bool prefers_any);
void dev_ports_release(struct dev_ports *p);
/* Writes the value of the setting `listeners`. */
void dev_ports_write_listeners(const struct dev_ports *p, FILE *out);
/* Prints the clients' addresses to stdout, as a table or as one line of JSON. */
void dev_ports_print(const struct dev_ports *p, bool json);

#endif
