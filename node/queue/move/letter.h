/* A letter is the record that a departing message becomes in its target: the same key and body, with the
 * headers of a dead letter or of a redriven message (proto/queue/death.h).
 *
 * Composing is a pure function of replicated state, so every leader sends the same record. The settings that
 * affect the letter can change at any time, so a move stores them as its envelope: the dead-letter exchange
 * and, optionally, the dead-letter routing key, each followed by a zero byte. An empty envelope leaves the
 * message's exchange and routing keys as they are. */
#ifndef QUEUE_MOVE_LETTER_H
#define QUEUE_MOVE_LETTER_H

#include "node/queue/move/mover.h"
#include "proto/queue/position.h"

enum { ENVELOPE_MAX = 2 * (QUEUE_NAME_MAX + 1) };

/* Writes the envelope for the dead letters of a queue into `memory`, and returns it. */
struct slice envelope_of(const struct queue_settings *settings, unsigned char memory[ENVELOPE_MAX]);
bool envelope_is_valid(const unsigned char *data, size_t size);
bool envelope_equals(const struct slice *a, const struct slice *b);

enum letter_target {
    LETTER_TO_TOPIC, /* The letter loses HEADER_BCC. Bindings see this form too. */
    /* It also loses the headers that need a right to subjects, because no session could prove that right. */
    LETTER_TO_GUARDED_SUBJECTS,
    LETTER_TO_QUEUE,
    LETTER_TO_REOPEN,  /* A redriven letter keeps the headers that name its record. */
    LETTER_TO_UNKNOWN, /* This node's metadata lacks the target, so the letter cannot be composed. */
};

/* The delay that routing has given one copy. It counts from the departure. */
struct letter_delay {
    int64_t duration_ms; /* 0 if there is none. */
    bool is_of_exchange; /* Otherwise it is the target queue's setting. */
};

struct letter_input {
    const struct record *record;
    const struct departure *departure;
    const char *queue; /* The name of the queue that the message leaves. */
    const struct slice *envelope;
    struct record_header bcc; /* The message's HEADER_BCC, or zeros. */
    enum letter_target target;
    bool is_from_topic; /* The record stays in this partition of a topic. */
    uint32_t partition;
    bool is_from_inbox;
    bool adds_first_position; /* The feature level allows HEADER_FIRST_POSITION. */
    struct letter_delay delay;
    int64_t timestamp_ms; /* The departure's time as a timestamp, or 0 if they are equal. */
};

/* Start with a zeroed struct, and reuse it. The public fields point into the input and into the struct. */
struct letter {
    struct record record;
    /* If the envelope is not empty, these are the exchange and the keys by which the letter is routed. */
    const char *exchange;
    const char **routing_keys;
    size_t routing_key_count;

    struct record_header *headers; /* The remaining fields are private. */
    size_t capacity;               /* Of `headers` and `routing_keys`. */
    struct bytes keys, newest_death;
    unsigned chain_length; /* The value of HEADER_DEAD_CHAIN. */
    char deliveries[24], due[24], chain[48], position[MESSAGE_POSITION_SIZE];
    char first_position[QUEUE_NAME_MAX + 64];
};

void letter_compose(struct letter *letter, const struct letter_input *input);
/* Returns true if the message has died in `queue` before, and only time or length limits have moved it since:
 * no consumer, publisher or redrive. It would then circulate forever. A delivery limit counts as a consumer
 * if `readmits_exhausted` holds for its queue or for `queue`. */
bool letter_completes_cycle(const struct letter *letter, const char *queue,
                            bool (*readmits_exhausted)(const void *data, const char *queue),
                            const void *data);
void letter_close(struct letter *letter);

#endif
