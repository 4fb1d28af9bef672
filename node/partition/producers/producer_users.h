/* With access control, a producer counts for the user who writes with it, on every replica (decision 26).
 * Counting it for the topic's owner would not work, because one administrator often creates all topics.
 * A state entry behind the producer's first batch names that user. Another kind removes the producers of a
 * user who has lost its access, except the most recent one. The range of the removed ids expires with that
 * survivor, so it lasts as long as any of them would have.
 *
 * A producer that a marker adds counts for the user_tag of the transaction's creator until it expires. */
#ifndef PARTITION_PRODUCERS_PRODUCER_USERS_H
#define PARTITION_PRODUCERS_PRODUCER_USERS_H

#include "node/base/hash.h"
#include "node/partition/producers/producer_state.h"
#include "node/security/fair_pool.h"

struct producer_id_range {
    uint64_t first, end; /* `end` is exclusive. */
};

/* One user's producers in one table. All fields are read-only. */
struct producer_user {
    UT_hash_handle hh;
    size_t count;
    struct fair_hold in_core, in_partition;
    const struct producer_record *survivor; /* Of the last removal, or NULL. */
    struct producer_id_range removed;       /* Valid while there is a survivor. */
    bool is_stored; /* The metadata had this user, unlike one with a token or a certificate. */
    char name[];
};

/* An entry has BATCH_STATE_USER, its kind, the producer id, and the user's name with a zero byte. */
enum { USER_ENTRY_NAME_AT = 10 };
enum user_entry_kind { USER_ENTRY_EXTERNAL = 0, USER_ENTRY_STORED = 1, USER_ENTRY_REMOVAL = 2 };

static inline bool user_entry_is_known(const void *entry, size_t size)
{
    const unsigned char *bytes = entry;
    return size > USER_ENTRY_NAME_AT + 1 && bytes[1] <= USER_ENTRY_REMOVAL && bytes[size - 1] == 0;
}

/* Makes an empty table charge its users in the pools of `env`. */
void producer_table_share(struct producer_table *t, struct env *env);
/* Reports a proposed batch of `user`, and charges a producer that has no user yet. Returns true if the leader
 * must propose an entry. */
bool producer_table_note_user(struct producer_table *t, int64_t producer_id, const char *user);
/* Applies a committed entry. A removal skips open transactions, and chains, whose names must stay usable. */
void producer_table_apply_user_entry(struct producer_table *t, const unsigned char *entry);
/* Returns true if a removal would have an effect. It visits all producers. */
bool producer_table_can_remove(const struct producer_table *t, const struct producer_user *user);
/* Returns true if an unknown producer of `user`, which may be NULL, may have been removed. */
bool producer_table_was_removed(const struct producer_table *t, int64_t producer_id, const char *user);
/* Sets the committed user of a producer, unless that has no committed state. */
void producer_table_set_user(struct producer_table *t, int64_t producer_id, const char *user, bool is_stored);
/* Restores a removal from a snapshot. The survivor must have a committed user. */
void producer_table_set_removed(struct producer_table *t, int64_t survivor_id,
                                struct producer_id_range removed);
/* Returns the first user, or NULL. The others follow through `hh.next`. */
const struct producer_user *producer_table_users(const struct producer_table *t);

#endif
