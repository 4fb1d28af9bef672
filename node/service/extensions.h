/* The only calls from the service up into a frontend (decision 173). A frontend sets its extension before the
 * node's first loop iteration, whether or not it has a listener. An extension is NULL if its protocol is not
 * built. */
#ifndef SERVICE_EXTENSIONS_H
#define SERVICE_EXTENSIONS_H

#include <stddef.h>

struct service;

/* Delivers messages by subject, without the log. Without a bus, no subject has a subscriber. */
struct subject_bus {
    /* Sends a queue's advisory to the subscribers of its subject, at most once. Keeps no pointer. */
    void (*advise)(struct service *s, const char *subject, const unsigned char *body, size_t size);
    /* Reports a change of the definitions of queues, some of which deliver to a subject. */
    void (*queues_changed)(struct service *s);
};

struct service_extensions {
    struct subject_bus *subjects;
};

#endif
