/* An interest stands for the subscriptions of one node that have the same pattern, queue group and reader.
 * Nodes exchange interests instead of subscriptions. Internal to node/frontend/nats/subjects/. */
#ifndef FRONTEND_NATS_SUBJECTS_INTEREST_H
#define FRONTEND_NATS_SUBJECTS_INTEREST_H

#include "node/frontend/nats/subjects/inbox_reservations.h"
#include "node/frontend/nats/subjects/subject_trie.h"
#include "node/frontend/nats/subjects/subjects.h"

/* Limit on the memory of one node's interests, which every node holds. A node with little memory keeps its
 * own below that (memory_budget_table_bytes). */
enum { INTEREST_BYTES_MAX = 64 << 20 };

struct interest_key {
    const char *pattern;
    const char *group; /* Empty outside a queue group. */
    /* The reader, as for authorize_permits_user. All are empty if its rights need no check. */
    const char *user, *roles, *host;
};

struct interest {
    struct interest_key key;
    struct interest_set *set;
    uint32_t count;      /* The number of subscriptions. For a peer, it is exact only in a queue group. */
    uint32_t full_count; /* Those that can take no pushed message. For a peer, it is 0 or `count`. */
    int64_t credit;      /* In a queue group, the interest with the most gets the next message. */
    uint64_t lagging_until_ms; /* For a core of this host: until then, one of its subscribers lags. */
    struct list subscriptions; /* Empty for a peer. In a queue group, the next receiver comes first. */
    struct subject_trie_entry entry;
    UT_hash_handle hh;
    char text[]; /* The strings of the key. */
};

/* The interests of one node. */
struct interest_set {
    struct subject_trie *trie;               /* Shared by the sets of all nodes. */
    struct inbox_reservations *reservations; /* Also shared. May be NULL. */
    struct subject_link *link;               /* NULL for this node. */
    struct interest *table;
    size_t bytes;
};

static inline bool interest_is_full(const struct interest *interest)
{
    return interest->full_count == interest->count;
}

bool interest_key_is_valid(const struct interest_key *key);
/* Finds the interest with a valid key, or adds it with a count of 0. Returns NULL if the set is full. */
struct interest *interest_obtain(struct interest_set *set, const struct interest_key *key);
/* Returns the memory that the interest counts against its set. */
size_t interest_cost(const struct interest *interest);
/* Reserves the interest's inbox, if it has one, for its reader. */
void interest_remove(struct interest *interest);
void interest_set_clear(struct interest_set *set);

#endif
