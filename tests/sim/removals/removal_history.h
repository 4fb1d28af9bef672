/* Judges the deletion or purge of one queue against its condition, by what its clients have requested and
 * received. A decision can precede the deletion by any time, so only confirmed requests count against it. */
#ifndef SIM_REMOVALS_REMOVAL_HISTORY_H
#define SIM_REMOVALS_REMOVAL_HISTORY_H

#include "tests/sim/checkers/history.h"

enum trial_rule { RULE_IF_EMPTY, RULE_IF_UNUSED, RULE_PURGE, RULE_EXPIRES, RULE_AUTO_DELETE, RULES };
enum { TRIAL_MESSAGES_MAX = 64 };

/* The clients set the fields. Times are those of sim_now_ns, or 0 if the event has not happened. */
struct removal_history {
    struct history *history;
    char queue[32];
    enum trial_rule rule;
    uint64_t expires_ms;

    struct trial_message {
        uint64_t sent_ns;
        uint64_t stored_ns;   /* When its confirmation arrived. */
        uint64_t leased_ns;   /* The lease outlasts the run. */
        bool is_acknowledged; /* A client has sent the acknowledgement. */
        bool is_listed;       /* After the purge. */
    } messages[TRIAL_MESSAGES_MAX];
    unsigned sent;

    uint64_t used_ns; /* The start of the last use that has succeeded. */
    unsigned consumers_started, consumers_opened;
    unsigned consumers_closed; /* Those whose opening and close were both confirmed. */
    uint64_t purge_started_ns, purged_ns;
    uint64_t deleted_ns; /* When the first node applied the deletion. */
};

/* Checks a deleted queue. Call it again after each later confirmation. `steady_user` names a client on a live
 * node that has been served and has not stopped using the queue, or is NULL. */
void removal_history_check_deletion(const struct removal_history *h, const char *steady_user);
/* Checks the messages that are left after the only purge, which follows the only lease. */
void removal_history_check_purge(const struct removal_history *h);
/* Returns true if the queue has ended by `auto-delete`, so that no later consumer or declaration may succeed.
 */
bool removal_history_is_abandoned(const struct removal_history *h);
/* Returns true if the queue must delete itself once its clients have left. */
bool removal_history_expects_deletion(const struct removal_history *h);

#endif
