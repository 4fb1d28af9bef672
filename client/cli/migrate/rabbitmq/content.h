/* Finds the risks (report.h) in the messages of RabbitMQ 4, before they move.
 *
 * The cutover reads over AMQP 0-9-1, to which RabbitMQ converts the messages of other protocols with losses
 * that the result does not reveal. Only their form in AMQP 1.0 does.
 *
 * A quorum queue delivers its returned messages first, in the order of their return. A reader that returns
 * only some of them therefore changes their order. Such a queue is checked in windows, each of which includes
 * all returned messages, and usually fits into one batch of the mover. */
#ifndef CLI_MIGRATE_RABBITMQ_CONTENT_H
#define CLI_MIGRATE_RABBITMQ_CONTENT_H

#include "client/cli/migrate/rabbitmq/journal.h"
#include "client/cli/migrate/rabbitmq/survey.h"

#define CONTENT_BODY   "body"
#define CONTENT_UNREAD "unread" /* The aspect of the risk that a queue was not checked. */
enum { CONTENT_LOSSES_MAX = 32 };

struct message_traits {
    /* The static names of the parts that are not known to survive the conversion. */
    const char *losses[CONTENT_LOSSES_MAX];
    size_t loss_count;
    bool has_ttl, has_reserved_header;
    uint64_t attempts;     /* The highest number of earlier deliveries that a quorum queue has reported. */
    bool was_returned;     /* A quorum queue has delivered the latest message before. */
    int64_t stream_offset; /* Of the latest message, or -1. */
};
/* Adds what the encoded sections of one message have to `traits`, which starts zeroed. */
void content_examine(struct message_traits *traits, const void *message, size_t size);

/* Reports that messages of the queue would lose a part. Returns true if the user has accepted that. */
bool content_report_loss(struct migration *m, const json_t *queue, const char *part);
/* Works alike for reserved headers, which Flotilla obeys unlike RabbitMQ. */
bool content_report_reserved_headers(struct migration *m, const json_t *queue);
/* Returns false, after reporting a risk, if reading the queue's messages could destroy some. */
bool content_is_readable(const struct rabbit_survey *s, const json_t *queue);
/* Checks the next window of a guarded quorum queue. Returns the number of messages that need no further
 * check, or -1 after setting the connection's `error`. */
int64_t content_inspect_window(const struct rabbit_survey *s, const struct rabbit_address *address,
                               struct rabbit_connection *source, const json_t *queue);
/* Checks the messages of a virtual host that have yet to move, and leaves them there. Of a quorum queue it
 * checks the first window, and stores its size in the queue's member "checked". Its guard stays, because the
 * check has used a delivery attempt. Returns an exit status. */
int content_inspect_vhost(const struct rabbit_survey *s, const struct rabbit_address *address,
                          struct cutover_journal *journal, const char *vhost);

#endif
