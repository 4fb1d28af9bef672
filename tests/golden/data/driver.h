/* The program golden_driver runs simulated hosts and a simulated bucket for cluster.py.
 *
 * Each line of its input is a JSON object, whose member "command" selects a function and whose other members
 * are the arguments. It responds with one line of JSON. Bytes are hexadecimal strings. The nodes log to
 * stderr, and any failure ends the program. */
#ifndef GOLDEN_DATA_DRIVER_H
#define GOLDEN_DATA_DRIVER_H

#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/wrap.h"

extern struct local_nodes nodes;

/* A missing argument is NULL, 0 or empty. The caller closes the bytes. */
const char *text_argument(const json_t *arguments, const char *name);
unsigned number_argument(const json_t *arguments, const char *name);
struct bytes bytes_argument(const json_t *arguments, const char *name);
json_t *hex_string(const void *data, size_t size);

/* The commands of clients.c, whose clients run on host 1. Each returns a new value, or NULL for null. */
json_t *run_connect(json_t *arguments); /* port -> connection */
json_t *run_send(json_t *arguments);    /* connection, bytes */
json_t *run_receive(json_t *arguments); /* connection -> at least one byte, unless it has ended */
json_t *run_disconnect(json_t *arguments);
/* port, user, password, api, version, fields (message_text.h), variables -> the response */
json_t *run_kafka(json_t *arguments);
/* protocol, method, path, headers, body -> [status, headers, body] */
json_t *run_http(json_t *arguments);

#endif
