/* Helpers of the calls for users, ACLs and quotas: lists that span several responses, and the wait until
 * every node has applied a change. Private to client/api. */
#ifndef CLIENT_API_ADMIN_ACCESS_H
#define CLIENT_API_ADMIN_ACCESS_H

#include "client/api/client.h"

struct access_call {
    struct flotilla_client *client;
    uint16_t type;
    const ProtobufCMessage *request;
    int timeout_ms;
    char *error;
    size_t error_size;
    bool maybe_applied; /* Result: a failed attempt may have taken effect. */
};

/* Runs the call, on a bootstrap node if one is connected, and unpacks the response into the arena of `result`
 * (see client_result_create), which is NULL if memory is exhausted. Returns 0 or an error. */
int access_call_run(struct access_call *call, void *result, const ProtobufCMessageDescriptor *type,
                    void *response);
/* Runs a call that has an AccessChangeResponse, followed by access_call_await_nodes. */
int access_call_change(struct access_call *call);
/* Returns the final result of a change. A failure becomes ERR_OUTCOME_UNKNOWN if an earlier attempt may have
 * taken effect, for example by removing the right that the retry needed. */
int access_call_conclude(const struct access_call *call, int rc);
/* Waits until every live node has applied this version of the metadata. Names the nodes that have not in the
 * call's `error`. */
void access_call_await_nodes(struct access_call *call, uint64_t metadata_version);
/* Opens a connection to every live node, as far as that is possible. */
void access_call_connect_nodes(const struct access_call *call);

/* The part of a list that one response holds. */
struct access_page {
    const Flotilla__ListPage *info;
    void **entries; /* Protobuf messages. */
    size_t count;
};
/* Repeats the call until it has a complete list from one version of the metadata. `skip` is the request's
 * field of that name, and `page_of` extracts the page from a response. Stores the entries in `list`, in the
 * arena of `result`. Returns 0 or an error. */
int access_call_list(struct access_call *call, uint32_t *skip, void *result,
                     const ProtobufCMessageDescriptor *type,
                     struct access_page (*page_of)(const void *response), struct access_page *list);

#endif
