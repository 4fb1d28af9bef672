/* Verifies the events that a driver reports. A driver (drivers/) is a program that runs one idempotent
 * producer and one consumer group member with a Kafka client library, and checks nothing itself:
 *
 *     DRIVER BOOTSTRAP TOPIC GROUP [CA_FILE USER PASSWORD_FILE]
 *
 * With the optional arguments, it uses TLS and SCRAM.
 *
 * It produces a record for each line "NUMBER KEY VALUE" on standard input, with the number in the record
 * header "n", and exits at the end of input. It writes one line per event to standard output:
 *
 *     ack PARTITION OFFSET NUMBER                a record was acknowledged (OFFSET < 0: unknown)
 *     record PARTITION OFFSET NUMBER KEY VALUE   a record was received (NUMBER -1: no header)
 *     commit PARTITION OFFSET                    a commit succeeded
 *     error TEXT                                 a delivery or a login failed, access was denied, or a fatal
 *                                                error occurred
 *
 * After a rebalance, a consumer legitimately receives the records after its last commit again. Such a
 * redelivery repeats an offset; a duplicate is the same record at a second offset. */
#ifndef TORTURE_KAFKA_VERIFIER_H
#define TORTURE_KAFKA_VERIFIER_H

#include "tests/cluster/support/workload.h"
#include "tests/torture/commits.h"

/* Only one thread may call kafka_verifier_enter. Other threads may read the atomic fields, and may read
 * `first_error` once `errors` is nonzero. */
struct kafka_verifier {
    struct workload_source source;
    struct verifier produced;
    struct verifier_reader consumed;
    struct commits commits;
    _Atomic uint64_t errors;
    char first_error[WORKLOAD_ERROR_SIZE];
};

/* Prepares for the records of `source` that have numbers below `count`. */
void kafka_verifier_init(struct kafka_verifier *verifier, struct workload_source source, uint64_t count);
void kafka_verifier_close(struct kafka_verifier *verifier);

/* Processes one event line, given without its newline. A malformed line counts as an error. */
void kafka_verifier_enter(struct kafka_verifier *verifier, const char *line);

#endif
