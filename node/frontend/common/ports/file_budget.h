/* Divides the process's limit of open files among its users, so none of them can take the descriptors that
 * another one needs (decision 25). The functions do no I/O; `flotilla doctor` uses them too. */
#ifndef FRONTEND_COMMON_PORTS_FILE_BUDGET_H
#define FRONTEND_COMMON_PORTS_FILE_BUDGET_H

#include "node/config/config.h"

/* The lowest limit with which a node with the default listeners starts. */
enum { FILE_LIMIT_MIN = 160 };

/* All fields count descriptors; a connection needs one. They are the part of one core, except that all cores
 * share `client_connections`. */
struct file_budget {
    uint32_t http_connections;    /* Total for the API's listeners, with at least two for each. */
    uint32_t message_connections; /* Likewise for those of TRANSPORT_HTTP_MESSAGES. */
    uint32_t peer_handshakes;     /* Connections to the peer port that have not sent HELLO yet. */
    uint32_t client_connections;  /* Regular client connections; at most max-connections. */
    /* Connections beyond client_connections, kept until their HELLO shows whether they are administrative. */
    uint32_t overflow_connections;
    uint32_t admin_connections; /* Additional connections that are reserved for administration. */
    uint32_t webhook_requests;  /* 0 if webhook-hosts is empty. */
    uint32_t segment_files;     /* Segments that stay open between flushes; see flusher_limit_files. */
};

/* Returns the lowest limit with which this node starts: FILE_LIMIT_MIN, or more with several cores,
 * additional listeners or a high flush-threads. */
uint64_t file_budget_minimum(const struct node_config *config);
/* Returns the budget for config->file_limit, which must be 0 (unlimited) or at least file_budget_minimum. */
struct file_budget file_budget_divide(const struct node_config *config);
/* Returns the connections of each listener of an HTTP transport, or 0 if there is no such listener. */
unsigned file_budget_per_listener(const struct file_budget *b, const struct node_config *config,
                                  enum transport transport);

#endif
