/* Calls the operations on documents of definitions from inside three simulated nodes. */
#ifndef TESTS_APP_DEFINITIONS_FIXTURE_H
#define TESTS_APP_DEFINITIONS_FIXTURE_H

#include "node/api/operations.h"
#include "node/app/node_internal.h"
#include "proto/util/units.h"
#include "tests/unit/support/router_clients.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { NODES = 3 };

#define RECORD(name, type)                                                                                   \
    "schema: '{\"type\": \"record\", \"name\": \"" name                                                      \
    "\", \"fields\": [{\"name\": \"f\", \"type\": \"" type "\"}]}'"

#define ZERO_HASH "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
#define RABBITMQ_FILE(read, queue)                                                                           \
    "{'vhosts': [{'name': 'shop', 'metadata': {'default_queue_type': 'quorum'}}],"                           \
    " 'users': [{'name': 'app', 'password_hash': '" ZERO_HASH "', 'tags': ''},"                              \
    "           {'name': 'admin', 'password_hash': '" ZERO_HASH "'}],"                                       \
    " 'permissions': [{'user': 'app', 'vhost': '/', 'configure': '', 'write': '.*', 'read': '" read "'}],"   \
    " 'topic_permissions': [{'user': 'app', 'vhost': '/', 'exchange': 'e', 'write': '^a', 'read': '.*'}],"   \
    " 'parameters': [{'component': 'shovel', 'name': 's', 'vhost': '/', 'value': {'uri': "                   \
    "'amqp://a:pw@h'}}],"                                                                                    \
    " 'policies': [{'name': 'p', 'pattern': '^q', 'definition': {'max-length': 9, 'federation-upstream': "   \
    "'u'}}],"                                                                                                \
    " 'exchanges': [{'name': 'e', 'type': 'topic'}, {'name': 'odd', 'type': 'x-random'}],"                   \
    " 'queues': [{'name': '" queue "', 'arguments': {'x-message-ttl': 5, 'x-queue-mode': 'lazy'}},"          \
    "            {'name': 'typed', 'vhost': 'shop', 'arguments': {'x-queue-type': 'quorum'}}],"              \
    " 'bindings': [{'source': 'e', 'destination': '" queue "', 'destination_type': 'queue'},"                \
    "              {'source': 'odd', 'destination': '" queue "', 'destination_type': 'queue'}]}"

struct pending {
    struct call_outcome outcome;
    json_t *body;
};

extern struct local_nodes nodes, *const cluster;
extern struct session admin, bob;
extern unsigned at, controller; /* The indexes of the node that gets the calls, and of the controller. */
extern struct pending last;     /* The result of `call` and `apply`. */

struct api_call *start(struct pending *p, const struct session *session, const char *id, json_t *arguments);
int call(const struct session *session, const char *id, json_t *arguments);
json_int_t number(const char *name);
bool result_has(const char *text);
json_t *document(const char *text, bool prunes);
void apply(const struct session *session, const char *text, bool prunes);
const struct metadata *metadata(void);
int set_up(void **state);
int tear_down(void **state);
/* Returns the text with double quotes. It is valid until the next call. */
const char *quoted(const char *text);
bool app_may(enum acl_operation operation, enum acl_resource resource, const char *name);

#endif
