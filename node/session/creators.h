/* Shares of the replicated tables whose entries outlive their requests: groups, transactions and schemas
 * (docs/reference/shares.md). The metadata itself limits stored definitions (metadata/queues/holdings.h).
 *
 * Each node remembers the entries that it has admitted for each user, including those that are not committed
 * yet. It adds what the table itself attributes to the user, which outlasts a restart or a new coordinator,
 * and applies the rule of security/fair_pool.h to the sum. Entries without a stored creator count as those of
 * other users. Administrators are not limited, and nobody else can take the last sixteenth.
 *
 * Schemas also compete with topics for the metadata's space, so the rule covers that too. */
#ifndef SESSION_CREATORS_H
#define SESSION_CREATORS_H

#include "node/security/user_tag.h"
#include "node/session/session.h"

enum creation_kind {
    CREATES_SCHEMA,
    CREATES_GROUP,
    CREATES_SHARE_GROUP,
    CREATES_TRANSACTIONAL_ID,
    CREATES_TRANSACTION,
    CREATES_TOPIC_QUEUE,
    CREATES_ROUTING_COST,
    CREATES_QUEUE_STATE, /* Of the queues that have no replicas of their own. */
    CREATES_PENDING_OFFSETS,
    /* An enum group_space is added to this. Such an entry is admitted again, at its full cost, when it grows.
     */
    CREATES_GROUP_BYTES,
};

/* An entry that a request would add to a table. */
struct charged_creation {
    enum creation_kind kind;
    /* The Raft group that replicates the table, or 0 for the metadata log. A routing cost has a hash of its
     * virtual host, and an attached queue one of its topic. */
    uint64_t table;
    const void *key;
    size_t key_size;
    /* Fractions of the table's tightest limit: what the entry would take, and what is taken already. */
    double cost, used;
    double owned_cost; /* For an entry that grows: the part of `cost` that `owned` includes. */
    /* Returns true if an entry with the key of an earlier creation is in the table now. */
    bool (*exists)(const void *context, const void *key, size_t key_size);
    /* Returns the fraction that the table itself attributes to the user, who may have created it before a
     * restart or through another node. May be NULL. */
    double (*owned)(const void *context, const char *user);
    const void *context;
    unsigned limit; /* The enum limit_id under which the status names a rejected user. */
    /* The memory that full tables of this kind would take on this core, or 0 if that is little. The user's
     * fraction of it must stay within user_entry_bytes. */
    double memory_bytes;
    const char **message; /* Receives the error text if that limit rejects the entry. May be NULL. */
};

/* sessions_close calls this. */
void creators_close(struct sessions *s);
/* Returns true if creators_admit can reject the session. It saves preparing a creation otherwise. */
bool creators_apply(const struct session *session);
/* Returns the user_tag to store as the creator of the session's entries, or 0. */
uint64_t creators_tag(const struct session *session);
/* Returns the value for cluster_op.requester: the session's account, or NULL if no share limits it. */
const char *creators_requester(const struct session *session);
/* Makes a change of a definition count for the session, which must outlive the call that submits it. */
struct cluster_op;
void creators_charge(const struct session *session, struct cluster_op *op);
/* Returns false if the entry exceeds the user's share. A table that is full must reject the entry itself. */
bool creators_admit(const struct session *session, const struct charged_creation *creation);

#endif
