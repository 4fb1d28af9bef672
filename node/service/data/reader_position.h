/* The position of a consumer group or a stream reader in one partition, and the client that reads there. */
#ifndef SERVICE_DATA_READER_POSITION_H
#define SERVICE_DATA_READER_POSITION_H

#include <stdbool.h>
#include <stdint.h>

/* Returns a nonzero hash, which is equal on all nodes, of all that links a Kafka fetch to a member. */
uint64_t client_key_of(const char *host, const char *client_id);
/* Returns a hash of such a key and a further text. */
uint64_t client_key_extend(uint64_t hash, const char *text);

struct position_owner {
    uint64_t client; /* See client_key_of. */
    uint64_t member; /* A hash of the member's id. */
};

struct group_position {
    const struct topic_meta *topic;
    uint32_t partition;
    int64_t committed;           /* -1 if the group has no offset in the partition. */
    uint64_t queue_id;           /* The queue that holds the progress of a share group; otherwise 0. */
    struct position_owner owner; /* Zero if the position has an offset, a queue or no owner. */
    bool is_subscribed;          /* True if a member of a consumer group should read the partition. */
};

#endif
