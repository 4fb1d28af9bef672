/* Assembles the parts of the service layer, and passes the events of the node to them. Only the owner of the
 * service calls these functions. */
#ifndef SERVICE_ASSEMBLY_ASSEMBLY_H
#define SERVICE_ASSEMBLY_ASSEMBLY_H

#include "node/service/service.h"

void service_init(struct service *s);
/* Retries the calls that wait for the partition. */
void service_leader_changed(struct service *s, uint64_t raft_group_id);
/* Records that the connection to a peer has come up or gone down. */
void service_peer_changed(struct service *s);
/* Makes waiting calls complete soon, and keeps new calls from waiting. */
void service_drain(struct service *s);
/* Ends the calls that still wait for a partition, and fails new ones, with ERR_SHUTTING_DOWN. Call it after
 * service_drain and before the cluster module closes: a call that was not canceled would use that module. */
void service_stop(struct service *s);
/* Frees the service's resources. Every call must have completed. */
void service_close(struct service *s);

#endif
