/* Shares of the replicated tables whose entries outlive their requests: groups, transactional ids, and the
 * definitions of queues, exchanges and bindings (docs/reference/shares.md).
 *
 * These tables do not store who has created an entry. Each node therefore remembers the entries that it has
 * admitted for each user, and applies the rule of security/fair_pool.h to them. All other entries count as
 * those of other users, so after a restart, or through another node, a user gets three quarters of the
 * remainder again. Administrators are not limited, and nobody else can take the last sixteenth. */
#ifndef SERVICE_CREATORS_H
#define SERVICE_CREATORS_H

#include "node/service/session.h"

/* An entry that a request would add to a table. */
struct creation {
    uint64_t table; /* The Raft group that replicates the table; 0 for the metadata log. */
    const void *key;
    size_t key_size;
    /* Fractions of the table's tightest limit: what the entry would take, and what is taken already. */
    double cost, used;
    /* Returns true if an entry with the key of an earlier creation is in the table now. */
    bool (*exists)(const void *context, const void *key, size_t key_size);
    const void *context;
};

/* service_close calls this. */
void creators_close(struct service *s);
/* Returns true if creators_admit can reject the session. It saves preparing a creation otherwise. */
bool creators_apply(const struct session *session);
/* Returns false if the entry exceeds the user's share. A table that is full must reject the entry itself. */
bool creators_admit(const struct session *session, const struct creation *creation);

#endif
