/* Exchanges interests and messages with the other nodes. Internal to node/frontend/nats/subjects/.
 *
 * A link lasts from one reset of the channel (rpc/channel.h) to the next, while its peer is reachable. It
 * begins with all of this node's interests, and the peer's interests end with it. Its items keep their order.
 */
#ifndef FRONTEND_NATS_SUBJECTS_SUBJECT_LINKS_H
#define FRONTEND_NATS_SUBJECTS_SUBJECT_LINKS_H

#include "node/frontend/nats/subjects/subject_item.h"

struct subject_links;

typedef void subject_received_fn(void *data, struct subject_link *from, const struct subject_envelope *e);

/* `local` must outlive the links, which add the peers' interests to its trie. */
struct subject_links *subject_links_create(struct service *s, const struct interest_set *local,
                                           subject_received_fn *received, void *data);
void subject_links_destroy(struct subject_links *links);

/* Sends the present count of a local interest to all peers. */
void subject_links_announce(struct subject_links *links, const struct interest *interest);
/* Makes the next wait for interest need a new response from every peer, as an announcement does. */
void subject_links_outdate(struct subject_links *links);

/* Selects the peer for the next subject_links_forward and, unless `group` is empty, to serve that queue
 * group. Groups must be selected in the order of strcmp. */
void subject_link_select(struct subject_link *link, const char *group);
/* Sends one copy to each selected peer, unless its buffer is full. Returns false if none was selected. */
bool subject_links_forward(struct subject_links *links, const struct subject_envelope *e);
/* Returns true if a wait for the peer has timed out, and the peer has not responded since. */
bool subject_link_is_stalled(const struct subject_link *link);
/* Returns true if the peer is stalled, or so far behind that publishers pause. */
bool subject_link_is_congested(const struct subject_link *link);
uint32_t subject_link_node_id(const struct subject_link *link);
/* Returns true if the peer is another core of this host. */
bool subject_link_is_sibling(const struct subject_link *link);
/* Tells a sibling that a subscriber of the local interest lags behind its messages, or has caught up. */
void subject_link_report_lag(struct subject_link *link, const struct interest *interest, bool lags);

/* See subject_wait_for_interest and subject_wait_for_space. */
bool subject_links_wait_for_interest(struct subject_links *links, struct subject_wait *wait);
bool subject_links_wait_for_space(struct subject_links *links, struct subject_wait *wait);

#endif
