/* Finds the partitions that a group reads, whatever its kind. The monitor, the traces and the lists of a
 * topic's readers use this module, and so need not know how each kind stores its progress.
 *
 * A summary must come from inspect.h in the same loop iteration. The results are for
 * display, and are not confirmed with a quorum. A `budget` is the number of topics and partitions that may
 * still be examined, which limits the time on the event loop. A function returns false if the budget did not
 * suffice, and its result is then incomplete. */
#ifndef SERVICE_GROUPS_POSITIONS_H
#define SERVICE_GROUPS_POSITIONS_H

#include "node/service/data/reader_position.h"
#include "node/service/groups/inspect.h"

/* Visits each existing partition in which the group has an offset, a subscriber or a queue, exactly once.
 * Checks no right. */
bool group_each_position(const struct service *s, const struct group_summary *group, size_t *budget,
                         void (*each)(void *data, const struct group_position *position), void *data);
/* Stores the partitions that the members own or subscribe to in `subscribed`, which must be empty. It stays
 * empty for a share group. Checks no right. */
bool group_find_subscribed(const struct service *s, const struct group_summary *group, size_t *budget,
                           struct partition_set *subscribed);

/* Finds the topics that a group has dropped, which do not count in its lag. Set `service` and `group`, and
 * zero the rest. Close it in the same loop iteration. */
struct dropped_topics {
    const struct service *service;
    const struct group_summary *group;
    struct subscriptions *subscribed; /* Private. NULL until it is needed. */
};
/* Returns true if the group has members, their subscriptions are known, and none includes the topic. */
bool dropped_topics_include(struct dropped_topics *d, const char *topic);
void dropped_topics_close(struct dropped_topics *d);

/* Appends the existing partitions in the assignment of a classic member to `owned`, without sorting it. Only
 * the assignments of consumers can be decoded. */
bool group_read_assignment(const struct service *s, const char *protocol_type,
                           struct classic_bytes assignment, size_t *budget, struct partition_set *owned);

/* Visits each group of group_list_available once for every visible topic that it reads without a queue.
 * Returns false if a coordinator is missing, or if there are too many positions. */
bool group_list_readers(const struct session *session,
                        void (*each)(void *data, const char *group, const struct topic_meta *topic),
                        void *data);

#endif
