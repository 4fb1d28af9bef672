/* A simulated node with the queue "q" and two AMQP clients. */
#ifndef TESTS_FRONTEND_AMQP_MESSAGING_FIXTURE_H
#define TESTS_FRONTEND_AMQP_MESSAGING_FIXTURE_H

#include "tests/unit/support/protocols/amqp_node.h"

#include "tests/runner/c_test.h"

#define Q          .queue = TEXT("q")

enum { QUIET_MS = 500 };

extern struct amqp_node node;
extern struct amqp_client *const c, *const other;

int set_up(void **state);
int tear_down(void **state);
/* Publishes one message to "q" for each character. */
void fill(const char *bodies);
void publish_with(const char *exchange, const char *routing_key, const struct amqp_content *content,
                  const char *body);
struct amqp_value field(struct amqp_text table, const char *name);
int64_t number(struct amqp_text table, const char *name);
struct amqp_text headers(void);

#endif
