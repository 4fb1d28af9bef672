/* A stub that appears to a consumer as three Kafka brokers. It serves one prebuilt batch from memory, without
 * disk I/O, replication or validation. A client's read rate from the stub is therefore the highest that this
 * client can reach on this machine with any broker. */
#ifndef BENCH_KAFKA_STUB_H
#define BENCH_KAFKA_STUB_H

#include <stdint.h>
#include <sys/types.h>

enum { KAFKA_STUB_BROKERS = 3, KAFKA_STUB_BOOTSTRAP_SIZE = 128 };

struct kafka_stub {
    pid_t pid; /* The process that serves all three brokers. */
    char bootstrap[KAFKA_STUB_BOOTSTRAP_SIZE];
};

/* Forks the stub. Every requested topic has `partitions` partitions, each with about `records` records of 1
 * KiB in batches of up to 256 KiB. Call it before starting any thread. Any error exits the program. */
void kafka_stub_start(struct kafka_stub *s, int32_t partitions, int64_t records);
void kafka_stub_stop(struct kafka_stub *s);

#endif
