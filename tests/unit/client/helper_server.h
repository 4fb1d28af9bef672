/* Serves the model broker on real sockets. One thread serves three listeners on free loopback ports. */
#ifndef TESTS_CLIENT_HELPER_SERVER_H
#define TESTS_CLIENT_HELPER_SERVER_H

#include "tests/unit/client/helper_broker.h"
#include <pthread.h>
#include <stdatomic.h>

struct server;

struct server *server_start(uint32_t partitions);
/* Works like server_start, and lets `prepare` change the broker before its thread starts. */
struct server *server_start_prepared(uint32_t partitions, void (*prepare)(struct broker *b));
void server_stop(struct server *s);
/* Returns the bootstrap list in the form "127.0.0.1:port,...". */
const char *server_bootstrap(const struct server *s);
/* Makes `node` the group coordinator. With 0 there is no coordinator. */
void server_set_coordinator(struct server *s, uint32_t node);
/* Closes all current connections. New connections are still accepted. */
void server_cut(struct server *s);

#endif
