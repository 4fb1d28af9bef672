/* The specification of the scheduler: which message may go to which consumer, expire or overflow. It models a
 * whole queue as its clients see it, without logs, nodes or transports, and shares no code with the node.
 *
 * The model is exact and takes no time. tests/sim/scheduling/judge.h has the tolerances within which a
 * cluster must follow it, and docs/reference/queues.md has the same rules in prose.
 *
 * Messages and consumers are named by their positions in the arrays. Times are in microseconds. */
#ifndef MODEL_SCHEDULER_H
#define MODEL_SCHEDULER_H

#include <stdbool.h>
#include <stdint.h>

enum { MODEL_MESSAGES = 256, MODEL_CONSUMERS = 32, MODEL_PARTITIONS = 8, MODEL_KEYS = 32 };
enum { MODEL_NONE = -1, MODEL_UNLIMITED = INT32_MAX };

/* ---- profiles: what the original brokers disagree on ---- */

/* The ways in which a message returns from its consumer. */
enum model_return { MODEL_RETRY, MODEL_RELEASE, MODEL_TIMEOUT, MODEL_DISCONNECT, MODEL_RETURNS };
enum {
    MODEL_FRONT = MODEL_UNLIMITED,
    MODEL_YIELDS_AFTER = 3, /* From this many deliveries on, the back is also behind the lower priorities. */
};

struct model_profile {
    int back_after[MODEL_RETURNS];  /* From this many deliveries on, such a return goes to the back. */
    bool is_failure[MODEL_RETURNS]; /* Such a return uses up an attempt. */
    bool is_preempted;              /* The single active consumer yields to one with a higher priority. */
};

/* "Unlimited" queues have no limit on attempts. The reference for classic and quorum is RabbitMQ 4.2.5. */
enum model_profile_name {
    MODEL_NATIVE,
    MODEL_NATIVE_UNLIMITED,
    MODEL_CLASSIC,
    MODEL_QUORUM,
    MODEL_QUORUM_UNLIMITED,
    MODEL_SQS,
    MODEL_JETSTREAM,
    MODEL_PULSAR,
    MODEL_PROFILES
};

/* clang-format off */
static const struct model_profile model_profiles[MODEL_PROFILES] = {
    [MODEL_NATIVE]           = {{10,          10,          10,          10},          {1, 0, 1, 1}, true},
    [MODEL_NATIVE_UNLIMITED] = {{3,           3,           3,           3},           {1, 0, 1, 1}, true},
    [MODEL_CLASSIC]          = {{MODEL_FRONT, MODEL_FRONT, MODEL_FRONT, MODEL_FRONT}, {1, 0, 1, 1}, false},
    [MODEL_QUORUM]           = {{MODEL_FRONT, 21,          MODEL_FRONT, MODEL_FRONT}, {1, 0, 1, 1}, true},
    [MODEL_QUORUM_UNLIMITED] = {{1,           1,           3,           MODEL_FRONT}, {1, 0, 1, 1}, true},
    [MODEL_SQS]              = {{3,           3,           3,           3},           {1, 0, 1, 1}, true},
    [MODEL_JETSTREAM]        = {{MODEL_FRONT, MODEL_FRONT, MODEL_FRONT, MODEL_FRONT}, {1, 0, 1, 1}, true},
    [MODEL_PULSAR]           = {{MODEL_FRONT, MODEL_FRONT, MODEL_FRONT, MODEL_FRONT}, {1, 0, 1, 0}, true},
};
/* clang-format on */

/* ---- state ---- */

struct model_settings {
    struct model_profile profile;
    int max_attempts, ttl_us, rate; /* Each may be MODEL_UNLIMITED. The rate is per second. */
    int max_length, max_in_flight;  /* Likewise. They hold in each partition. */
    bool rejects_publish;           /* At `max_length`. Otherwise the head is dropped. */
    bool is_ordered, is_sticky, has_single_consumer;
};

enum model_fate { MODEL_WAITING, MODEL_LEASED, MODEL_DONE, MODEL_DEAD, MODEL_EXPIRED, MODEL_OVERFLOWED };

struct model_message {
    int partition, priority;
    int key;        /* 0 if it has none. A key belongs to one partition. */
    unsigned color; /* One bit, which stands for the headers that selectors read. */
    int64_t due_us;

    /* The model sets the rest. */
    enum model_fate fate;
    int consumer, deliveries, failures;
    int64_t expiry_us;
    int place;   /* In the line. The lowest is first. */
    bool yields; /* It may follow all that have a lower place, whatever their priorities. */
};

/* A prefetch, credit, a long poll and a pull are all the same: a budget of messages that consumers may hold.
 */
struct model_consumer {
    int priority;
    unsigned colors; /* Those that its selector matches. */
    int budget;      /* An index of `room`. Consumers may share one. */

    /* The model sets the rest. */
    bool is_present;
    int turn; /* When it has joined or was last served. */
};

struct model {
    struct model_settings settings;
    int64_t now_us;
    int64_t rate_us; /* The time from which the rate allows the next delivery. */
    int sequence;    /* The source of places and turns. */
    struct model_message messages[MODEL_MESSAGES];
    struct model_consumer consumers[MODEL_CONSUMERS];
    int message_count, consumer_count;
    int room[MODEL_CONSUMERS];
    int active;             /* The single active consumer. */
    int owners[MODEL_KEYS]; /* The consumer of each sticky key. */
};

static inline void model_init(struct model *q, struct model_settings settings)
{
    *q = (struct model){.settings = settings, .active = MODEL_NONE};
    for (int key = 0; key < MODEL_KEYS; key++)
        q->owners[key] = MODEL_NONE;
}

/* ---- what may be delivered ---- */

static inline bool model_is_ready(const struct model *q, int m)
{
    return q->messages[m].fate == MODEL_WAITING && q->messages[m].due_us <= q->now_us;
}

/* Returns true if the key of the message is bound to an order. */
static inline bool model_keeps_order(const struct model *q, int m)
{
    return q->messages[m].key != 0 && (q->settings.is_ordered || q->settings.is_sticky);
}

/* Returns true if the consumer may have the message, as soon as its room and the rate allow that. */
static inline bool model_suits(const struct model *q, int m, int c)
{
    const struct model_settings *s = &q->settings;
    const struct model_message *message = &q->messages[m];
    const int owner = q->owners[message->key];
    if (!model_is_ready(q, m) || !q->consumers[c].is_present ||
        (q->consumers[c].colors & message->color) == 0 || (owner != MODEL_NONE && owner != c) ||
        (s->has_single_consumer && c != q->active))
        return false;
    int in_flight = 0;
    for (int i = 0; i < q->message_count; i++) {
        const struct model_message *other = &q->messages[i];
        if (other->partition != message->partition || other->fate > MODEL_LEASED)
            continue;
        bool is_leased = other->fate == MODEL_LEASED;
        if (i < m && model_keeps_order(q, m) && other->key == message->key && (s->is_ordered || !is_leased))
            return false;
        if (is_leased && s->has_single_consumer && other->consumer != c) /* Its predecessor is not done. */
            return false;
        in_flight += is_leased;
    }
    return in_flight < s->max_in_flight;
}

static inline bool model_has_room(const struct model *q, int c)
{
    return q->consumers[c].is_present && q->room[q->consumers[c].budget] > 0;
}

static inline bool model_may(const struct model *q, int m, int c)
{
    return model_has_room(q, c) && q->now_us >= q->rate_us && model_suits(q, m, c);
}

/* ---- what is delivered next ---- */

/* A message that keeps failing must not hold up the lower priorities, nor make its own wait for them. */
static inline bool model_yields(const struct model *q, int m)
{
    const struct model_message *x = &q->messages[m];
    for (int i = 0; i < q->message_count && x->yields; i++)
        if (model_is_ready(q, i) && q->messages[i].priority == x->priority && q->messages[i].place > x->place)
            return false;
    return x->yields;
}

static inline bool model_message_precedes(const struct model *q, int a, int b)
{
    const struct model_message *x = &q->messages[a], *y = &q->messages[b];
    const bool is_by_place = x->priority == y->priority || model_yields(q, x->place > y->place ? a : b);
    return is_by_place ? x->place < y->place : x->priority > y->priority;
}

static inline bool model_consumer_precedes(const struct model *q, int a, int b)
{
    const struct model_consumer *x = &q->consumers[a], *y = &q->consumers[b];
    return x->priority != y->priority ? x->priority > y->priority : x->turn < y->turn;
}

struct model_pair {
    int message, consumer; /* Both are MODEL_NONE if nothing may be delivered. */
};

/* Returns the first consumer that may have any message, with the first message that it may have. */
static inline struct model_pair model_next(const struct model *q)
{
    struct model_pair best = {MODEL_NONE, MODEL_NONE};
    for (int c = 0; c < q->consumer_count; c++)
        for (int m = 0; m < q->message_count; m++)
            if ((best.message == MODEL_NONE ||
                 (c == best.consumer ? model_message_precedes(q, m, best.message)
                                     : model_consumer_precedes(q, c, best.consumer))) &&
                model_may(q, m, c))
                best = (struct model_pair){m, c};
    return best;
}

static inline void model_deliver(struct model *q, int m, int c)
{
    struct model_message *message = &q->messages[m];
    message->fate = MODEL_LEASED;
    message->consumer = c;
    message->deliveries++;
    q->room[q->consumers[c].budget]--;
    q->consumers[c].turn = ++q->sequence;
    if (q->settings.is_sticky && message->key != 0)
        q->owners[message->key] = c;
    if (q->settings.rate != MODEL_UNLIMITED)
        q->rate_us = (q->rate_us > q->now_us ? q->rate_us : q->now_us) + 1000000 / q->settings.rate;
}

/* ---- what expires or overflows ---- */

/* Applies the ttl and the length limit. Call it only while model_next finds nothing, because a message that a
 * consumer takes immediately neither expires nor counts. */
static inline void model_rest(struct model *q)
{
    int lengths[MODEL_PARTITIONS] = {0};
    for (int m = 0; m < q->message_count; m++)
        if (model_is_ready(q, m) && q->messages[m].expiry_us <= q->now_us)
            q->messages[m].fate = MODEL_EXPIRED;
    for (int i = 0; i < q->message_count; i++) {
        int m = q->settings.rejects_publish ? i : q->message_count - 1 - i; /* The survivors come first. */
        if (model_is_ready(q, m) && lengths[q->messages[m].partition]++ >= q->settings.max_length)
            q->messages[m].fate = MODEL_OVERFLOWED;
    }
}

/* ---- what clients do ---- */

static inline int model_publish(struct model *q, struct model_message message)
{
    const int64_t ready_us = message.due_us > q->now_us ? message.due_us : q->now_us;
    message.expiry_us = q->settings.ttl_us == MODEL_UNLIMITED ? INT64_MAX : ready_us + q->settings.ttl_us;
    message.place = ++q->sequence;
    q->messages[q->message_count] = message;
    return q->message_count++;
}

/* Ends a lease with MODEL_DONE, or with MODEL_DEAD if the consumer rejects the message. */
static inline void model_settle(struct model *q, int m, enum model_fate fate)
{
    q->room[q->consumers[q->messages[m].consumer].budget]++;
    q->messages[m].fate = fate;
}

/* A returned message keeps its place, which is at the front, unless the profile sends it to the back. The
 * later messages of an ordered key wait for it there. */
static inline void model_return(struct model *q, int m, enum model_return how, int64_t backoff_us)
{
    const struct model_settings *s = &q->settings;
    struct model_message *message = &q->messages[m];
    message->failures += s->profile.is_failure[how];
    model_settle(q, m, message->failures >= s->max_attempts ? MODEL_DEAD : MODEL_WAITING);
    message->due_us = q->now_us + backoff_us;
    if (message->deliveries >= s->profile.back_after[how]) {
        message->place = ++q->sequence;
        message->yields = message->deliveries >= MODEL_YIELDS_AFTER;
    }
}

/* The single active consumer is the earliest of those with the highest priority. */
static inline void model_choose_active(struct model *q)
{
    if (q->active != MODEL_NONE && !q->settings.profile.is_preempted)
        return;
    for (int c = 0; c < q->consumer_count; c++)
        if (q->consumers[c].is_present &&
            (q->active == MODEL_NONE || q->consumers[c].priority > q->consumers[q->active].priority))
            q->active = c;
}

static inline int model_join(struct model *q, struct model_consumer consumer)
{
    consumer.is_present = true;
    consumer.turn = ++q->sequence;
    q->consumers[q->consumer_count++] = consumer;
    model_choose_active(q);
    return q->consumer_count - 1;
}

static inline void model_leave(struct model *q, int c)
{
    for (int m = 0; m < q->message_count; m++)
        if (q->messages[m].fate == MODEL_LEASED && q->messages[m].consumer == c)
            model_return(q, m, MODEL_DISCONNECT, 0);
    for (int key = 0; key < MODEL_KEYS; key++)
        if (q->owners[key] == c)
            q->owners[key] = MODEL_NONE;
    q->consumers[c].is_present = false;
    if (q->active == c)
        q->active = MODEL_NONE;
    model_choose_active(q);
}

#endif
