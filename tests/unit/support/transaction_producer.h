/* A transactional producer that calls the service layer of simulated nodes directly. Each function runs the
 * simulation until its call has a result, and follows leader changes as a client would. */
#ifndef UNIT_SUPPORT_TRANSACTION_PRODUCER_H
#define UNIT_SUPPORT_TRANSACTION_PRODUCER_H

#include "node/service/transactions/transactions.h"
#include "tests/unit/support/router_clients.h"

struct test_producer {
    struct local_nodes *cluster;
    const char *user; /* NULL in a cluster without users. */
    enum transaction_protocol protocol;
    const struct record_header *header; /* Of each record. May be NULL. */
    struct transaction_req req;         /* Holds the transactional id and the producer's identity. */
    struct transaction_view view;       /* The result of the last describe, without its pointers. */

    struct visitor visitor;
    struct call_outcome outcome;
    int32_t sequences[128]; /* The next sequence of each partition, by Raft group id. */
};

void test_producer_open(struct test_producer *p, struct local_nodes *cluster, const char *transactional_id,
                        enum transaction_protocol protocol);
/* Prepares a call that the test submits itself, with `p->req` and test_producer_done, to the node with this
 * index. await_call on `p->outcome` returns its status. */
const struct session *test_producer_session(struct test_producer *p, unsigned node);
void test_producer_done(struct transaction_req *req, int status);

/* These functions return the status of their call. */
int test_producer_init(struct test_producer *p, int32_t timeout_ms);
int test_producer_add(struct test_producer *p, const char *topic, uint32_t index);
/* Produces one record, without adding the partition first. */
int test_producer_send(struct test_producer *p, const char *topic, uint32_t index);
int test_producer_end(struct test_producer *p, bool commits);
int test_producer_describe(struct test_producer *p);
int test_producer_abort_as_operator(struct test_producer *p);

/* These wait for a ready leader in the highest term, and return the index of its node. */
unsigned await_partition_leader(struct local_nodes *cluster, const char *topic, uint32_t index);
unsigned test_producer_coordinator(struct test_producer *p);

/* The transactions of a partition, as its leader has them. */
struct partition_outcome {
    int64_t high_watermark, last_stable_offset;
    unsigned aborts;
};
struct partition_outcome partition_outcome(struct local_nodes *cluster, const char *topic, uint32_t index);

#endif
