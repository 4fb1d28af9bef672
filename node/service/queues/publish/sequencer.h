/* A sequencer appends the messages of one named producer to one partition, in *groups*. A group is stored
 * atomically, at consecutive offsets, and once, also across an election (decision 48). Messages are checked
 * and charged like those of a publisher (publisher.h).
 *
 * If the topic has dedup.window.ms, the sequencer is *strict*: the partition remembers the last id of each
 * name (node/partition/producers/chain.h), and a group whose id is not above it is a duplicate, also through
 * another node. That relies on the stored groups being a prefix of the sent ones, so an error that a
 * repetition might not get fails all later groups too. In other topics, ids mean nothing, and a group that
 * the client repeats is stored again.
 *
 * A name has one producer at a time (name_claims.h), so opening a second one fails with ERR_IN_USE. A
 * *ticket*, which the client presents after each reconnect, identifies the producer. A strict one is fenced
 * if another has written since its creation, because it would take that one's ids for its own.
 *
 * The caller limits the memory in flight. Callbacks never run from inside a call to this module, and may
 * destroy the sequencer. */
#ifndef SERVICE_QUEUES_PUBLISH_SEQUENCER_H
#define SERVICE_QUEUES_PUBLISH_SEQUENCER_H

#include "node/service/service.h"
#include "proto/batch.h"

struct sequencer;
struct topic_meta;

struct group_result {
    /* 0, the group's own `status`, an error of publish_result, or ERR_FENCED_PRODUCER if another producer of
     * this name has written. After a retriable error, the group may have been stored. */
    int status;
    const char *message; /* Explains an error; never NULL. */
    bool has_stopped;    /* All later groups get the same error. The client needs a new sequencer. */
    bool is_duplicate;
    int64_t offset; /* Of the first record. It is -1 after an error, and for a duplicate. */
};

struct sequencer_options {
    const char *name;
    bool has_random_name; /* No other node needs to be asked for it. */
    uint64_t ticket; /* From the producer's previous sequencer, or 0. */
    /* The producer may have reconnected. Without a ticket, a strict sequencer then rejects an old id, because
     * it may be that of another producer. Opening fails while the partition is read-only or a standby's. */
    bool is_resending;

    void *data;
    /* Runs once, before any group may be sent. `last_id` is -1 unless a strict sequencer's name is known. */
    void (*opened)(void *data, int status, const char *message, int64_t last_id, uint64_t ticket);
    /* Reports each group, in order. */
    void (*completed)(void *data, const struct group_result *result);
    /* Reports that another producer wants the name, so the caller should check that its client is alive. */
    void (*contested)(void *data);
};

/* The session must remain valid until sequencer_destroy, and have the right to write to the topic. Returns
 * NULL if the node is stopping. */
struct sequencer *sequencer_create(const struct session *session, const struct topic_meta *topic,
                                   uint32_t partition, const struct sequencer_options *options);
/* Ends the callbacks. The groups that have not been reported may be stored or not. */
void sequencer_destroy(struct sequencer *s);
/* Returns the topic's current metadata, which must not be kept, or NULL if it is deleted. */
const struct topic_meta *sequencer_topic(const struct sequencer *s);

/* Copies a message into the next group. Returns false once the group has failed, as by being too large.
 * `own_header_count` is as in struct publication. All records of a group get the timestamp of its first one,
 * or the cluster's time if that is implausible. */
bool sequencer_add(struct sequencer *s, const struct record *record, size_t own_header_count);

struct group_end {
    uint64_t id; /* The client's number for the last message. */
    int status;  /* If not 0, the group fails with it. Otherwise it must have a message. */
    const char *message;
};
void sequencer_end_group(struct sequencer *s, const struct group_end *end);

#endif
