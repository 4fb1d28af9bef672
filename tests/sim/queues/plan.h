/* The queues of a run, with settings that are drawn from the seed. A slot holds one queue at a time. When
 * that queue is deleted, the slot gets another one with a new name. */
#ifndef SIM_QUEUES_PLAN_H
#define SIM_QUEUES_PLAN_H

#include "tests/sim/queues/catalog.h"

/* The topic of the attached queues that receive publishes. */
#define SHARED_TOPIC "topicq"
/* A topic without queues. It keeps all records, and all ids whatever the clocks do. */
#define DEDUP_TOPIC "topicd"

enum { SLOTS_MAX = 7, SLOT_SETTINGS_MAX = 32 };
enum slot_kind {
    SLOT_OWN,
    SLOT_TRANSIENT,
    SLOT_SHARED, /* Attached to SHARED_TOPIC. */
    SLOT_READER  /* Attached to a topic of the producers, which nothing else may write to. */
};

struct slot {
    enum slot_kind kind;
    bool is_sink; /* The queue receives the dead letters of others, and has none of its own. */
    unsigned generation;
    char name[SIM_QUEUE_NAME_SIZE];
    struct {
        const char *name;
        char value[SIM_QUEUE_NAME_SIZE];
    } settings[SLOT_SETTINGS_MAX];
    unsigned setting_count;
    uint32_t rules;
    bool is_created; /* True once the creation is confirmed. */
};

struct plan {
    struct sim *sim;
    struct slot slots[SLOTS_MAX];
    unsigned count;
    size_t body_bytes;      /* Limit on the size of most bodies. */
    unsigned pause_ms;      /* Average time between two bursts of a publisher. */
    unsigned delay_one_in;  /* One in so many messages is delayed. */
    uint32_t favored_rules; /* If it is not 0, most queues have exactly these rules. */
};

void plan_draw(struct plan *p, struct sim *sim, uint32_t favored_rules);
/* Gives the slot a new name and new settings. */
void plan_renew(struct plan *p, struct slot *s);
/* Returns a random slot that accepts publishes and moves. */
struct slot *plan_any_target(struct plan *p);
/* Returns true if a slot has this name now. */
bool plan_has(const struct plan *p, const char *name);
/* Returns true if the name is, or was, that of a sink. */
bool plan_is_sink(const struct plan *p, const char *name);

#endif
