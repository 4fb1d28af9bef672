/* Lists and closes the client connections of all nodes. A frontend registers each of its connections here.
 * The node that receives a call checks the rights and asks the other nodes. All functions run on the event
 * loop. */
#ifndef SERVICE_ADMIN_CLIENTS_H
#define SERVICE_ADMIN_CLIENTS_H

#include "node/env/async.h"
#include "node/service/service.h"

/* Start and stop to serve the other nodes. */
void clients_start(struct service *s);
void clients_stop(struct service *s);

struct json_t;

struct client_entry {
    /* Set by the frontend. */
    const struct session *session;
    bool is_encrypted;
    uint64_t bytes_in, bytes_out;
    /* Sends the reason to the client, if its protocol can, and closes the connection. */
    void (*disconnect)(struct client_entry *entry, const char *reason);
    /* Set only for AMQP and STOMP. Returns false if the connection is closing. Otherwise adds its members to
     * `item`, unless that is NULL. If `objects` is not NULL, it also adds the channels with their consumers,
     * and counts them there. Consumers without a channel are counted even without an `item`. */
    bool (*describe)(const struct client_entry *entry, struct json_t *item, size_t *objects);

    /* Private. */
    struct list node, in_session;
    int64_t connected_ms;
};
void clients_add(struct client_entry *entry);
void clients_remove(struct client_entry *entry);
/* Returns NULL if the session's connection has closed, or if it was that of one request. */
struct client_entry *clients_find(struct service *s, uint64_t session_id);
/* Disconnects the session of this node, if it has a connection. */
void clients_close(struct service *s, uint64_t session_id, const char *reason);

enum { CLIENTS_PAGE_MAX = 1000, CLIENTS_SKIP_MAX = 20000, CLIENTS_TEXT_MAX = 255, CLIENTS_ID_SIZE = 48 };

/* Writes the id under which the session's connection is listed. */
void clients_format_id(const struct service *s, uint64_t session_id, char id[CLIENTS_ID_SIZE]);
/* Returns the node that an id names, or 0. */
uint32_t clients_node_of_id(const char *id);

struct clients_req;
typedef void (*clients_cb)(struct clients_req *req, int status);

struct clients_req {
    ASYNC_HEADER;
    /* The result of a successful clients_list (monitor_peer.proto). Valid during the callback. */
    const struct Flotilla__Monitor__ConnectionsResponse *page;

    /* Private. */
    clients_cb cb;
    struct client_listing *listing;
};

/* Lists the connections whose protocol, listener, address, user or client id contains `search` in either
 * case, by host, core and then oldest first. A node that does not respond within half a second is reported as
 * missing. Needs the right to describe the cluster. */
void clients_list(const struct session *session, struct clients_req *req, const char *search, uint32_t skip,
                  uint32_t limit, clients_cb cb);

/* Visits this node's open connections that have `describe`, oldest first. Needs the right to describe the
 * cluster, and returns 0 or the denial. */
int clients_each_with_channels(const struct session *session,
                               void (*each)(void *data, const struct client_entry *entry), void *data);

/* Closes the connection with this id, or fails with ERR_NOT_FOUND. Needs the right to operate the cluster,
 * and is audited. */
void clients_disconnect(const struct session *session, struct clients_req *req, const char *id,
                        clients_cb cb);

#endif
