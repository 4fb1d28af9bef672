/* Helpers that the handlers of consumer group requests share (group_members.c and offsets.c). */
#ifndef FRONTEND_NATIVE_GROUPS_H
#define FRONTEND_NATIVE_GROUPS_H

#include "node/frontend/native/connection/request.h"
#include "node/service/groups/committed.h"

/* Allocates the request's state: a service request of `size` bytes whose first member is a struct group_req.
 * The call is canceled if the connection closes. */
void *native_group_call(struct request *r, size_t size, const char *group);
/* Responds with only a status, which includes the current coordinator if it may have moved. Usable as a
 * group_cb. */
void native_group_respond(struct group_req *req, int error);

/* Sends an assignment to a member. Implements `push` of a connection's member_channel. */
bool native_push_assignment(struct member_channel *channel, const struct engine_push *push);

#endif
