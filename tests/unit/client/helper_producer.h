/* Runs a core producer on the simulated network and records the delivery report of each record. */
#ifndef TESTS_CLIENT_HELPER_PRODUCER_H
#define TESTS_CLIENT_HELPER_PRODUCER_H

#include "tests/unit/client/helper_network.h"

enum { PRODUCER_MAX_RECORDS = 10000 };

struct reports {
    int count;
    int status[PRODUCER_MAX_RECORDS]; /* Status by record number, or 1 if it has no report yet. */
    int64_t offset[PRODUCER_MAX_RECORDS];
    int failed;
    int named; /* Number of failed records whose message is the broker's about that very record. */
    int last_error;
    char message[600];
};

struct producer {
    struct network n;
    struct reports r;
};

/* Creates and opens a producer. See network_init for `options`. */
struct producer *producer_start(uint32_t partitions, const char *const *options);
/* These two functions split producer_start, so a test can change the broker or the settings in between. */
struct producer *producer_create(uint32_t partitions, const char *const *options);
void producer_open(struct producer *p);
void producer_stop(struct producer *p);

/* Produces `number` to partition 0. Fails the test if the record is not accepted. */
void producer_send(struct producer *p, int number);
/* Produces the numbers from `first` to `end` - 1. */
void producer_send_range(struct producer *p, int first, int end);
/* Runs the network until `count` records have been reported in total. */
void producer_await(struct producer *p, int count, uint64_t limit_ms);
/* Asserts that the partition's log contains exactly `count` consecutive numbers, starting at `first`. */
void producer_check_log(struct producer *p, uint32_t partition, int first, int count);

#endif
