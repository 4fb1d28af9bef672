/* Enters the events that a driver reports into a ledger. A driver (drivers/) is a program that runs one
 * idempotent producer and one member of a consumer group with a Kafka client library, and checks nothing:
 *
 *     DRIVER BOOTSTRAP TOPIC GROUP
 *
 * It produces a record for each line "NUMBER KEY VALUE" on standard input, with the number in the ledger's
 * header, and exits at the end of input. It writes one line per event to standard output:
 *
 *     ack PARTITION OFFSET NUMBER                the producer received an acknowledgement; OFFSET < 0:
 * unknown record PARTITION OFFSET NUMBER KEY VALUE   the consumer received a record; NUMBER -1: header
 * missing commit PARTITION OFFSET                    a commit of the consumer succeeded error TEXT a delivery
 * failed, or the client reported a fatal error
 *
 * After a rebalance, a consumer legitimately receives the records after its last commit again. Such a
 * redelivery repeats an offset; a duplicate is the same record at a second offset. */
#ifndef TESTS_TORTURE_KAFKA_LEDGER_H
#define TESTS_TORTURE_KAFKA_LEDGER_H

#include "client/cli/workload/workload.h"
#include "tests/torture/commits.h"

/* One thread enters events. Other threads may read the atomic fields, and `first_error` once `errors` is not
 * zero. */
struct kafka_ledger {
    struct fleet_source source;
    struct ledger produced;
    struct ledger_reader consumed;
    struct commits commits;
    _Atomic uint64_t errors;
    char first_error[FLEET_ERROR_SIZE];
};

/* Prepares for the records of `source` that have numbers below `count`. */
void kafka_ledger_init(struct kafka_ledger *ledger, struct fleet_source source, uint64_t count);
void kafka_ledger_close(struct kafka_ledger *ledger);

/* Enters one line, without its newline. A malformed line counts as an error. */
void kafka_ledger_enter(struct kafka_ledger *ledger, const char *line);

#endif
