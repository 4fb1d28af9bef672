/* Records the requests and results of all clients, and verifies them without access to the nodes.
 *
 * `struct history` holds the outcome of every record by producer, and the record at every offset by
 * partition. Each record's value contains its producer's number and sequence, which identifies it when it is
 * read. The invariants are:
 * - Every record that is read was sent, with exactly those bytes.
 * - An offset holds one record. All acks=all acknowledgements and all readers agree on it permanently.
 * - A record is stored at one offset at most. That is the acknowledged offset, even with acks=1.
 * - A record whose write definitely failed is never read.
 * - The records of an idempotent producer are stored in the order in which they were sent.
 * - No two producers have the same producer id, even across a restore.
 * - At the end of the run, a reader that starts at the beginning gets every record acknowledged with
 *   acks=all.
 * - A reader that starts at a timestamp skips no record with that timestamp or a later one.
 * - A reported end offset is beyond all records that were acknowledged or read before the request.
 * - An existing topic is never reported as unknown.
 *
 * The history keeps a description of the first violation only. All other checkers report to it too. */
#ifndef SIM_CHECKERS_HISTORY_H
#define SIM_CHECKERS_HISTORY_H

#include "tests/sim/checkers/ranks.h"
#include "tests/sim/counters.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The last topic has a small retention limit, so its oldest acknowledged records may be deleted. */
enum { HISTORY_TOPICS = 3, HISTORY_RETAINED = HISTORY_TOPICS - 1, HISTORY_RETENTION_BYTES = 64 * 1024 };
enum { HISTORY_PARTITIONS = 8, HISTORY_PRODUCERS = 256, HISTORY_VALUE_MAX = 20 * 1024 };

struct history_partition;
struct history_producer;

struct history {
    char violation[400]; /* Description of the first violation, or "". */
    struct counters *counters;
    /* NULL unless the run judges pauses (pauses.h). The clients then cause no failures or stalls themselves.
     */
    struct pauses *pauses;
    struct ranks ranks;
    struct history_partition *partitions[HISTORY_TOPICS][HISTORY_PARTITIONS];
    struct history_producer *producers[HISTORY_PRODUCERS];
    unsigned producer_count;
    uint64_t acked; /* Number of records acknowledged with acks=all. */
    bool is_rolled_back;
};

void history_init(struct history *h, struct counters *counters);
void history_clear(struct history *h);
void history_topic_name(unsigned topic, char out[16]);
int history_topic_index(const char *name); /* Returns -1 for a topic that the history does not track. */
/* Returns rank_of for a topic of the history. */
int64_t history_rank(struct history *h, unsigned topic, unsigned partition, int64_t offset);
/* Returns true if the two offsets are equal, or if all between them were skipped. */
bool history_is_same_position(struct history *h, unsigned topic, unsigned partition, int64_t a, int64_t b);

void history_fail(struct history *h, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* ---- producers ---- */

/* Registers a producer and returns its number. */
unsigned history_add_producer(struct history *h, int acks, bool idempotent);
/* Checks the producer id that the cluster has issued to a producer. */
void history_identified(struct history *h, unsigned producer, int64_t id);
/* Writes the value of the producer's next record to `out` and returns its size. The record does not count as
 * sent until history_sent is called. */
size_t history_next_value(struct history *h, unsigned producer, size_t padding,
                          unsigned char out[HISTORY_VALUE_MAX]);
/* Records that the producer has passed its next record to the client library. Returns the record's
 * sequence. */
uint32_t history_sent(struct history *h, unsigned producer, unsigned topic, unsigned partition,
                      int64_t timestamp_ms);
/* Records and checks a delivery report. `offset` is -1 if the report has none. */
void history_delivered(struct history *h, unsigned producer, uint32_t sequence, int status, int64_t offset);

/* ---- readers ---- */

/* Checks a record that a consumer has received. `reader` is the consumer's name in violation messages. */
void history_read(struct history *h, const char *reader, unsigned topic, unsigned partition, int64_t offset,
                  const unsigned char *value, size_t size);
/* Checks the offset of the first record received by a reader that started at `time_ms`. */
void history_first_from_time(struct history *h, const char *reader, unsigned topic, unsigned partition,
                             int64_t offset, int64_t time_ms);
/* Returns the lowest end offset that the partition can have: the offset after the last record that was read
 * or acknowledged with acks=all. */
int64_t history_end(const struct history *h, unsigned topic, unsigned partition);
/* Checks an end offset that a node has reported. `known_end` is the result of history_end at the time the
 * request was sent. */
void history_end_reported(struct history *h, unsigned topic, unsigned partition, int64_t known_end,
                          int64_t reported_end);

/* ---- clients that are ahead of a restore ---- */

/* Takes back the records that a restore has lost. The ranks must know its skips. A reader may still process
 * lost records that it has fetched, and a producer may store those again that were not acknowledged. */
void history_roll_back(struct history *h);
/* Returns true if history_roll_back has taken back the record at this offset. */
bool history_is_lost(const struct history *h, unsigned topic, unsigned partition, int64_t offset);
/* Returns true if it has taken back an acknowledgement of this producer. */
bool history_has_lost_ack(const struct history *h, unsigned producer);

/* ---- final check ---- */

/* Verifies that no record is lost or out of order. Call it after a reader has read the partition from its
 * beginning up to `end` (exclusive). */
void history_check_complete(struct history *h, unsigned topic, unsigned partition, int64_t end);

#endif
