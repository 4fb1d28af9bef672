/* The load generators of `flotilla bench` and of tests/bench. Each blocks until its load has ended, and
 * returns false with a message in `result->error` if it failed. The caller frees the result with
 * bench_load_close. */
#ifndef CLI_BENCH_LOAD_H
#define CLI_BENCH_LOAD_H

#include "client/cli/bench/samples.h"
#include "flotilla.h"

struct bench_load {
    uint32_t partitions;
    size_t record_size;
    double seconds;
    uint64_t bytes; /* Limit on the value bytes that a sustained load sends, or 0 for no limit. */
    const char *acks;
    uint64_t rate; /* Records per second of an open-loop load, or 0 to send as fast as possible. */
    /* If not NULL, an open-loop load ends early when this flag becomes true. */
    const _Atomic bool *until;
    /* If not NULL, only the records that are due from this time on (cli_now_ns) give latency samples. The
     * producer then does not linger. */
    const _Atomic uint64_t *from_ns;
    bool one_in_flight;
    bool has_keys;       /* Whether records have keys and are partitioned by key. */
    bool has_ids;        /* Whether each record has the correlation id of bench_record_id. */
    bool fail_when_full; /* Whether a record fails instead of waiting when the producer's buffer is full. */
};
struct bench_load_result {
    uint64_t records; /* Number of records acknowledged or consumed. */
    uint64_t failed;
    double seconds;
    double records_per_s;
    double bytes_per_s;
    /* Latency from the intended send time to the acknowledgement. Only open-loop and one-in-flight loads
     * record it. */
    struct samples acknowledged;
    /* Latency from the intended send time to the consumer. Only bench_e2e records it. */
    struct samples received;
    char error[512];
};
void bench_wait_until(uint64_t due_ns); /* Sleeps until cli_now_ns reaches that time. */
enum { BENCH_ID_SIZE = 32 };
/* Writes the id of the record with this position in its load, without a terminator. */
void bench_record_id(uint64_t number, char id[BENCH_ID_SIZE]);
bool bench_produce(struct flotilla_client *client, const char *topic, const struct bench_load *load,
                   struct bench_load_result *result);
/* Runs an open-loop load while a consumer reads the topic. Returns false if a record failed. */
bool bench_e2e(struct flotilla_client *client, const char *topic, const struct bench_load *load,
               struct bench_load_result *result);
/* Reads a topic from the beginning to the end, for at most `seconds` (0 for no limit). Returns false on an
 * error. */
bool bench_consume(struct flotilla_client *client, const char *topic, double seconds,
                   struct bench_load_result *result);
void bench_load_close(struct bench_load_result *result);

/* Returns a consumer that reads the topic from the beginning, or NULL on an error. The caller destroys it. */
struct flotilla_consumer *bench_consumer(struct flotilla_client *client, const char *topic, char *error,
                                         size_t error_size);

#endif
