/* Helpers that the handlers of consumer group requests share (group_members.c, groups.c and offsets.c). */
#ifndef FRONTEND_NATIVE_GROUPS_H
#define FRONTEND_NATIVE_GROUPS_H

#include "node/frontend/native/request.h"
#include "node/service/groups/committed.h"

/* Allocates the request's state: a service request of `size` bytes whose first member is a struct group_req.
 * The call is canceled if the connection closes. */
void *native_group_call(struct request *r, size_t size, const char *group);
/* Responds with only a status, which includes the current coordinator if it may have moved. Usable as a
 * group_cb. */
void native_group_respond(struct group_req *req, int error);

/* Sends an assignment to a member. Implements `push` of a connection's member_channel. */
bool native_push_assignment(struct member_channel *channel, const struct engine_push *push);

/* Committed offsets for a response, in the request's arena. */
struct offset_list {
    struct request *request;
    Flotilla__CommitOffset **items;
    size_t count, capacity;
};
/* Encodes the offsets that `req` selects. Returns 0, or the error for the response. */
int offset_list_build(struct offset_list *list, const struct group_read_req *req);

#endif
