/* Checks that every message is accounted for, from what the clients have sent and received alone:
 *
 * - A confirmed message reaches each destination that the definitions selected while it was being published.
 * - It appears at no other destination, and is new to each only once.
 * - A stream's consumers get consecutive offsets, and agree on the message at each.
 * - A push consumer's sequences have no gap on one connection, and its heartbeats have the last one.
 * - Each queue of a FIFO topic has a message group in the order of the topic's sequence numbers.
 * - No publish is rejected, because no queue has a limit.
 * - A last attempt is alone in a response of the HTTP API, and among the leases of a named worker.
 * - A receive whose connection has closed gets no message.
 * - What a client has declared again stays for that client.
 *
 * The clients report the last seven themselves, through message_history_fail. */
#ifndef SIM_PROTOCOLS_MESSAGE_HISTORY_H
#define SIM_PROTOCOLS_MESSAGE_HISTORY_H

#include "tests/sim/checkers/pauses.h"
#include "tests/sim/cluster.h"

enum { MESSAGES_MAX = 8192, SENT_BODY_MAX = 1500, SUBSCRIBERS = 3, ATTEMPTS = 3 };

enum destination {
    TO_WORK, /* The queues behind the exchange. */
    TO_DEAD_LETTERS,
    TO_TOGGLED,
    TO_STREAM,
    TO_SUBSCRIBER,
    TO_TOPIC = TO_SUBSCRIBER + SUBSCRIBERS, /* The topic, and the queues that are attached to it. */
    TO_BILLING,
    TO_SHIPPING,
    TO_PULL_CONSUMER,
    TO_PUSH_CONSUMER,
    TO_PULSAR, /* The subscription of a topic that only Pulsar's clients use. */
    TO_STOMP_QUEUE,
    TO_STOMP_SUBSCRIPTION,
    TO_JMS,              /* The second of two queues that only AMQP 1.0 clients use. */
    TO_RAW_SUBSCRIPTION, /* The queues of the SNS topic. */
    TO_FILTERED_SUBSCRIPTION,
    DESTINATIONS
};
#define TO(destination) (1u << (destination))

/* The fields are read-only. Sets of destinations are masks. */
struct sent_message {
    unsigned required, allowed;
    unsigned received_as_new, processed;
    bool is_confirmed, is_poison;
    uint64_t confirmed_ms;
    uint8_t crashes[DESTINATIONS];
};

struct message_history {
    struct sim_cluster *cluster;
    struct history *history;
    bool has_ended; /* The clients publish no more, and stop failing on purpose. */
    unsigned count, count_at_restore;
    struct sent_message messages[MESSAGES_MAX];
    unsigned complete_below[DESTINATIONS]; /* Private. */
};

#define message_history_fail(h, ...)     history_fail((h)->history, __VA_ARGS__)
#define message_history_progress(h, ...) pauses_progress((h)->history->pauses, __VA_ARGS__)
uint64_t message_history_now_ms(const struct message_history *h);
uint64_t message_history_draw(const struct message_history *h, uint64_t limit);
void message_history_count(const struct message_history *h, const char *event);
/* Returns a random node for a connection. If pauses are judged, it is not frozen, as behind a load balancer.
 */
struct sim_node *message_history_draw_node(const struct message_history *h);
/* Returns true if pauses are judged, and a client gives up on a frozen node that has been silent since
 * `since_ms`. */
bool message_history_gives_up(const struct message_history *h, const struct sim_node *n, uint64_t since_ms);

/* Returns false if the run has ended, or if too many messages wait for one of the destinations. */
bool message_history_may_send(struct message_history *h, unsigned destinations);
/* Returns the number of a new message, and writes its body. It may also arrive at the `optional`
 * destinations. */
unsigned message_history_send(struct message_history *h, unsigned required, unsigned optional,
                              char body[SENT_BODY_MAX]);
void message_history_confirm(struct message_history *h, unsigned number);
/* Makes a destination optional for the messages so far: for all, or only for the unconfirmed ones. */
void message_history_release(struct message_history *h, enum destination d, bool includes_confirmed);
/* Gives up the messages that were confirmed from a restore point's instant on. Any may be delivered as new
 * again. */
void message_history_roll_back(struct message_history *h, uint64_t instant_ms);

/* Checks a delivery, and returns the message's number. `is_new` means that the broker has marked it as the
 * first one. */
unsigned message_history_receive(struct message_history *h, enum destination d, const char *body, size_t size,
                                 bool is_new);
/* Returns true if the message makes its consumer fail. It does so until the consumer has been repaired, after
 * `limit` failures. */
bool message_history_crashes(struct message_history *h, enum destination d, unsigned number, unsigned limit);
void message_history_process(struct message_history *h, enum destination d, unsigned number);

/* Returns the first confirmed message that the destination must still process, or `h->count`. */
unsigned message_history_first_missing(struct message_history *h, enum destination d);
/* Returns true once the run has ended and the destination has processed all that it must. */
bool message_history_is_done(struct message_history *h, enum destination d);
bool message_history_is_complete(struct message_history *h, char *why, size_t why_size);

#endif
