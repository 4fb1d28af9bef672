/* A browser is a source (source.h) that shows the waiting messages of a queue to one client, and changes
 * nothing. It holds at most one page of them at a time. */
#ifndef FRONTEND_COMMON_DESTINATIONS_BROWSER_H
#define FRONTEND_COMMON_DESTINATIONS_BROWSER_H

#include "node/service/queues/consume/receiver.h"

struct browser_options {
    uint64_t queue_id;
    const char *selector; /* In the syntax of JMS. It is copied, and may be NULL. */

    void *data;
    void (*deliver)(void *data, const struct delivery *delivery); /* `owner` may be NULL. */
    /* Reports 0 after the last message that the queue had when the browser opened, or an error of inspect.h.
     * ERR_UNKNOWN_QUEUE follows the 0 if the queue is deleted later. The owner must still close the browser.
     */
    void (*ended)(void *data, int status, const char *message);
    bool has_credit; /* Otherwise only a pause limits the browser. */
    bool awaits_settlements; /* The owner keeps an entry for each delivery until its source_settle. */
};

/* The session must remain valid until source_close. */
struct message_source *browser_open(const struct session *session, const struct browser_options *options);

#endif
