/* Counts the events of each message, and derives the violations from the counts. */
#include "tests/torture/queues/queue_verifier.h"

#include <stdlib.h>
#include <string.h>

void queue_verifier_init(struct queue_verifier *verifier, uint64_t capacity)
{
    *verifier =
        (struct queue_verifier){.capacity = capacity, .events = calloc(capacity, sizeof(*verifier->events))};
    if (verifier->events == NULL) {
        abort();
    }
}

void queue_verifier_close(struct queue_verifier *verifier)
{
    free(verifier->events);
}

void queue_body(uint64_t number, char body[QUEUE_BODY_SIZE])
{
    memcpy(body, &number, sizeof(number));
    for (size_t i = sizeof(number); i < QUEUE_BODY_SIZE; i++) {
        body[i] = (char)('a' + (number + i) % 26);
    }
}

bool queue_verifier_identify(struct queue_verifier *verifier, const void *body, size_t size, uint64_t *number)
{
    char expected[QUEUE_BODY_SIZE];
    if (size == QUEUE_BODY_SIZE) {
        memcpy(number, body, sizeof(*number));
        queue_body(*number, expected);
        if (*number < verifier->capacity && verifier->events[*number][QUEUE_SENT] > 0 &&
            memcmp(body, expected, size) == 0) {
            return true;
        }
    }
    verifier->altered++;
    return false;
}

void queue_verifier_record(struct queue_verifier *verifier, uint64_t number, enum queue_event event)
{
    verifier->events[number][event]++;
}

static uint64_t violations_with_number(const struct queue_verdict *verdict)
{
    return verdict->lost + verdict->first_twice + verdict->dead_twice + verdict->wrongly_dead;
}

struct queue_verdict queue_verifier_check(const struct queue_verifier *verifier, uint64_t left)
{
    struct queue_verdict verdict = {.altered = verifier->altered, .left = left, .first_violated = UINT64_MAX};
    for (uint64_t number = 0; number < verifier->capacity; number++) {
        const _Atomic uint32_t *count = verifier->events[number];
        for (unsigned event = 0; event < QUEUE_EVENTS; event++) {
            verdict.totals[event] += count[event];
        }
        verdict.lost +=
            count[QUEUE_CONFIRMED] > 0 && count[QUEUE_ACKNOWLEDGED] == 0 && count[QUEUE_DEAD_LETTER] == 0;
        verdict.first_twice += count[QUEUE_FIRST_DELIVERY] > 1;
        verdict.dead_twice += count[QUEUE_DEAD_LETTER] > 1;
        verdict.wrongly_dead += count[QUEUE_DEAD_LETTER] > 0 && count[QUEUE_REJECTED] == 0;
        if (verdict.first_violated == UINT64_MAX && violations_with_number(&verdict) > 0) {
            verdict.first_violated = number;
        }
    }
    return verdict;
}

bool queue_verdict_is_clean(const struct queue_verdict *verdict)
{
    return violations_with_number(verdict) + verdict->altered + verdict->left == 0;
}
