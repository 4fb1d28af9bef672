/* Publishers and receivers that call the service layer of simulated nodes directly, and record what they get.
 * The body of a message is a number. All functions fail the test on an unexpected error. */
#ifndef UNIT_SUPPORT_ROUTER_CLIENTS_H
#define UNIT_SUPPORT_ROUTER_CLIENTS_H

#include "node/service/queues/consume/receiver.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/service/queues/publish/publisher.h"
#include "tests/unit/support/local_nodes.h"

enum { RECORDED_MAX = 4096, SETTLE_MS = 200, AWAIT_MS = 30000 };

/* Runs the simulation until `condition` holds. It needs a `struct local_nodes *cluster` in scope. */
#define AWAIT(condition)                                                                                     \
    for (unsigned waited_ms_ = 0; !(condition); waited_ms_++)                                                \
    await_step(cluster, waited_ms_, #condition)
void await_step(struct local_nodes *cluster, unsigned waited_ms, const char *condition);

/* A client's session on one node. */
struct visitor {
    struct local_nodes *cluster;
    struct session session;
};
/* `user` is NULL in a cluster without users. */
void visitor_init(struct visitor *v, struct local_nodes *cluster, unsigned node, const char *user);

/* `settings` has the form "name=value name=value". Returns the queue's id once its leaders are ready. */
uint64_t visitor_declare(struct visitor *v, const char *name, const char *settings);
uint64_t visitor_declare_exclusive(struct visitor *v, const char *name);
void visitor_bind(struct visitor *v, const char *exchange, const char *queue, const char *routing_key);
struct queue_stats visitor_describe(struct visitor *v, uint64_t queue_id);
/* Returns the index of the node that leads the queue's first partition. */
unsigned visitor_find_leader(struct visitor *v, uint64_t queue_id);

/* The outcome of an inspect_req or a source_req, whose `data` must point to it. */
struct call_outcome {
    bool is_done;
    int status;
};
void on_inspected(struct inspect_req *req, int status);
void on_receiver_done(struct source_req *req, int status);
int await_call(struct local_nodes *cluster, struct call_outcome *outcome);

struct test_publisher {
    struct local_nodes *cluster;
    struct publisher *publisher;
    unsigned sent, completed; /* A message's number is the count of the earlier ones. */
    int status[RECORDED_MAX];
    uint64_t original_nonce[RECORDED_MAX];
    bool is_duplicate[RECORDED_MAX];
    uint32_t partition[RECORDED_MAX];
    int64_t offset[RECORDED_MAX];
    char error[256]; /* Of the last message. */
    unsigned writable_calls;
    bool is_blocked;
    size_t padding; /* Bytes that follow the number in each body. */
};
void test_publisher_on_blocked(void *data, const char *reason);
/* The virtual host of `options` and its callbacks, except `blocked`, are filled in. */
void test_publisher_open(struct test_publisher *p, struct visitor *v, struct publisher_options options);
/* Sets the body, and an empty exchange if there is none. */
void test_publish_one(struct test_publisher *p, struct publication publication);
void test_publish(struct test_publisher *p, const char *queue, unsigned count);
void test_publish_to_topic(struct test_publisher *p, const char *topic, unsigned count);
/* Waits for all messages, and returns the status of the last one. */
int test_publisher_await(struct test_publisher *p);
/* Waits for all messages, which must succeed. */
void test_publisher_confirm(struct test_publisher *p);

struct recorded_delivery {
    unsigned number;
    struct message_ref ref;
    uint32_t failures;
};
struct test_receiver {
    struct local_nodes *cluster;
    struct receiver *receiver;
    bool acknowledges; /* Settles each message in the callback. */
    bool is_opened;
    int end_status;
    unsigned count, settled, lost;
    int lost_cause;
    struct recorded_delivery messages[RECORDED_MAX];
    char last_record[256]; /* The key and the headers, as "key;name=value;name=value". */
};
/* The callbacks of `options` are filled in. Returns once the receiver has opened or ended. */
void test_receiver_open(struct test_receiver *r, struct visitor *v, struct receiver_options options);
void test_consume(struct test_receiver *r, struct visitor *v, uint64_t queue_id, uint32_t prefetch);
/* Settles the `count` oldest unsettled messages. */
void test_settle(struct test_receiver *r, unsigned count, enum message_outcome outcome);
/* Checks that exactly `count` messages arrive. */
void test_receiver_expect(struct test_receiver *r, unsigned count);
/* Also checks that they have the numbers from 0, and that each is a first delivery. */
void test_receiver_expect_in_order(struct test_receiver *r, unsigned count);
struct source_req test_poll(struct test_receiver *r, uint32_t max);
void test_receiver_flush(struct test_receiver *r);
void test_receiver_close(struct test_receiver *r);

unsigned message_number(const struct record *record);

#endif
