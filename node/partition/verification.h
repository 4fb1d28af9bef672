/* Asks a transaction's coordinator whether the partition belongs to the transaction, and holds the producer's
 * batches until the response (see transactions.h). A partition has at most one question per producer.
 *
 * A positive response is used immediately and is not stored: the held batches are submitted again, and the
 * first one opens the transaction. If a marker was proposed since the question, the response may describe the
 * transaction that the marker ended, so the partition asks again.
 *
 * This header is private to the partition module. */
#ifndef PARTITION_VERIFICATION_H
#define PARTITION_VERIFICATION_H

#include "node/partition/producers/producer_state.h"
#include "node/partition/transactions.h"

struct verification;

/* The node-wide state. */
struct verifier {
    void (*verify)(void *data, struct transaction_question *question); /* May be NULL. */
    void *data;
    size_t questions;  /* Questions without a response. */
    size_t held_bytes; /* Total size of the batches that wait for them. */
};

/* A partition's state. All zeros is the initial value. */
struct verifications {
    struct verification *by_producer;
    const struct transaction_claim *confirmed; /* Set while the waiters of a positive response run. */
};

enum { VERIFICATION_NEEDED = 1 };

/* Checks a batch with a producer id against the producer's transaction. Returns 0 if the batch may be
 * proposed, VERIFICATION_NEEDED if it must be passed to verification_hold, or an error with its reason in
 * req->message. */
int verification_check(struct partition *p, struct produce_req *req, const struct batch_header *header);
/* Returns true if the producer's batches must be passed to verification_hold, because earlier ones wait. */
bool verification_is_pending(const struct partition *p, int64_t producer_id);
/* Holds the batch, and asks the coordinator unless a question is pending. Returns ERR_OVERLOADED, or 0, after
 * which the request is passed to produce_resubmit or produce_reject. */
int verification_hold(struct partition *p, struct produce_req *req, const struct slice *batch,
                      const struct batch_header *header);
/* Reports a proposed marker. `before` is the producer's position without it. */
void verification_note_marker(struct partition *p, int64_t producer_id,
                              const struct producer_position *before);
/* Fails the requests that wait for a question from a term in which this replica no longer leads. */
void verification_note_role(struct partition *p);
/* Returns true if the producer is from before a restore, which fences its transactions. It may have begun
 * later ones in the same epoch, whose batches a resent marker of the restored transaction would commit. */
bool verification_predates_restore(const struct partition *p, int64_t producer_id);

#endif
