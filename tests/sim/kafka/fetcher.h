/* The part of a model consumer that reads partitions. It sends ListOffsets if it has no position,
 * OffsetForLeaderEpoch after a leader change (KIP-320), and one Fetch at a time per broker. It reports every
 * record to the history. Half of the fetchers state a rack and follow redirects to a follower (KIP-392), and
 * those that model Java use fetch sessions.
 *
 * Each of the following fails the run:
 * - a gap or a repetition in the offsets
 * - a log that appears truncated
 * - an offset that is out of range, unless retention deleted it
 * - an error code that the real library would pass on to its application */
#ifndef SIM_KAFKA_FETCHER_H
#define SIM_KAFKA_FETCHER_H

#include "tests/sim/kafka/fetch_session.h"

/* Special timestamps of ListOffsets. They also represent a position that is not resolved yet. */
enum { MODEL_LATEST = -1, MODEL_EARLIEST = -2 };

typedef void (*model_record_cb)(void *data, unsigned topic, unsigned partition, int64_t offset);

struct model_position {
    bool is_assigned;   /* Read-only. */
    int64_t offset;     /* Read-only. Offset of the next record, or MODEL_LATEST or MODEL_EARLIEST. */
    int32_t last_epoch; /* Read-only. Leader epoch of the record before `offset`, or -1 if unknown. */
    /* Leader epoch in which `offset` was last validated. This and the following fields are private. */
    int32_t validated_epoch;
    int64_t out_of_range; /* The last offset that was out of range, or 0. */
    uint64_t retry_ms;
    int32_t read_replica; /* The follower to fetch from, or 0 for the leader. */
    const void *request;  /* The request in flight for this position, or NULL. */
};

struct model_fetcher {
    struct model_position positions[HISTORY_TOPICS][HISTORY_PARTITIONS];
    bool may_be_ahead; /* The owner sets it if a restore may have lost records that the fetcher has read. */
    /* The owner may set it. A record that it declines is fetched again, with all that follow. */
    bool (*wants_record)(void *data);
    struct model_client *client; /* This and the following fields are private. */
    char name[48];
    int32_t partition_max_bytes;
    bool fetch_in_flight[CLUSTER_MAX_NODES]; /* Indexed by slot. */
    struct model_session sessions[CLUSTER_MAX_NODES];
    char rack[16];
    model_record_cb on_record;
    void *data;
};

/* Initializes a fetcher with no assigned partitions. `on_record` may be NULL. */
void model_fetcher_init(struct model_fetcher *f, struct model_client *client, model_record_cb on_record,
                        void *data);
/* Starts reading a partition at `offset`, MODEL_LATEST or MODEL_EARLIEST. */
void model_fetcher_assign(struct model_fetcher *f, unsigned topic, unsigned partition, int64_t offset,
                          int32_t last_epoch);
/* Stops reading a partition, and discards its part of the responses to requests in flight. */
void model_fetcher_unassign(struct model_fetcher *f, unsigned topic, unsigned partition);
/* Stops reading all partitions, and discards the responses to requests in flight. */
void model_fetcher_unassign_all(struct model_fetcher *f);
/* Sends the requests that are due. Call it from the client's `poll`. */
void model_fetcher_poll(struct model_fetcher *f);

#endif
