/* The arguments with which a binding of a direct, fanout or topic exchange selects among the messages that
 * its routing key matches (docs/reference/filters.md). */
#ifndef PROTO_QUEUE_BINDING_FILTER_H
#define PROTO_QUEUE_BINDING_FILTER_H

#define BINDING_FILTER        "x-flotilla-selector"
#define BINDING_FILTER_SYNTAX SELECTOR_JMS /* That of its value. */
/* The binding skips the messages whose HEADER_ORIGIN begins with this value. */
#define BINDING_NO_LOCAL "x-flotilla-no-local"
/* Precedes the name of an attribute (proto/management.h). The binding is added only if its queue has the
 * attribute with the argument's value at that moment. A missing one counts as empty. */
#define BINDING_CONDITION_PREFIX "x-flotilla-if-attribute."

/* Identifies a message's sender for routing. It is not stored. */
#define HEADER_ORIGIN "flotilla-origin"

#endif
