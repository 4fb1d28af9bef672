/* Divides the bytes of one of the audit log's limits among the sources of events.
 *
 * A source is one kind of event of one client, such as alice's denied reads. Its bytes count against the
 * share (fair_pool.h) of its account. The users of a scope have one account, and so have all clients that
 * have not logged in, so more names or addresses gain nothing. A source that holds much may fill only half of
 * its account's share. The other half stays for the account's other users, addresses and kinds of events.
 *
 * All functions run on the event loop. */
#ifndef SECURITY_AUDIT_SHARES_H
#define SECURITY_AUDIT_SHARES_H

#include "node/security/audit.h"
#include "node/security/fair_pool.h"

struct audit_origin {
    const char *client; /* A user if `is_user`, and otherwise a network address. */
    bool is_user;
    /* NULL stands for all events of an account beyond the limit audit_sources. The next two are then 0. */
    const char *operation;
    enum audit_kind kind;
    bool allowed;
};

struct audit_source {
    struct audit_origin origin; /* Read-only. */
    uint64_t used;              /* Read-only. */

    /* These belong to the table's owner, and start as zeros or unlinked. */
    struct list node;
    uint64_t dropped, first_drop_ms;
    int64_t first_drop_wall_ms;
    bool is_reported; /* A line about this source is queued, or has been written. */

    /* Private. */
    struct fair_hold bytes, row;
    UT_hash_handle hh;
    char key[];
};

struct audit_shares { /* Private. */
    struct env *env;
    unsigned limit;
    uint64_t window_ms, used;
    struct audit_source *sources;
    struct env_timer window;
};

/* `limit` is a row of env/limit_table.h. Unless `window_ms` is 0, the table frees all its sources that long
 * after it has got the first one. */
void audit_shares_init(struct audit_shares *s, struct env *env, unsigned limit, uint64_t window_ms);
/* Frees all sources. The table stays usable. */
void audit_shares_clear(struct audit_shares *s);

/* Returns the source of `origin`, which it adds if necessary. */
struct audit_source *audit_shares_find(struct audit_shares *s, const struct audit_origin *origin);
/* Frees a source that holds no bytes. */
void audit_shares_remove(struct audit_shares *s, struct audit_source *source);
/* Charges `size` bytes to the source and returns true, or counts a denial and returns false. */
bool audit_shares_take(struct audit_shares *s, struct audit_source *source, uint64_t size);
void audit_shares_release(struct audit_shares *s, struct audit_source *source, uint64_t size);

#endif
