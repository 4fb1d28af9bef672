#include "tests/sim/checkers/pauses.h"
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdarg.h>
#include <string.h>

enum { CLIENTS_MAX = 64 /* Of one kind. */, TRACED_MS = 1000 };

static const struct {
    const char *name;
    uint64_t gap_ms;
} table[CLIENT_KINDS] = {
#define X(name, text, gap_ms) {text, gap_ms},
    CLIENT_KIND_TABLE(X)
#undef X
};

struct judged_client {
    char name[48];
    uint64_t success_ms;
};

struct judged_kind {
    struct judged_client clients[CLIENTS_MAX];
    unsigned count;
    uint64_t longest_ms;
};

struct pauses {
    struct sim *sim;
    struct history *history;
    bool verbose;
    char situation[80];
    uint64_t recovered_ms; /* The end of the recovery time. */
    struct judged_kind kinds[CLIENT_KINDS];
};

static uint64_t now_ms(const struct pauses *p)
{
    return sim_now_ns(p->sim) / NS_PER_MS;
}

struct pauses *pauses_create(struct sim *sim, struct history *history, bool verbose)
{
    struct pauses *p = memory_alloc(sizeof(*p));
    *p = (struct pauses){.sim = sim, .history = history, .verbose = verbose};
    return p;
}

void pauses_progress(struct pauses *p, enum client_kind kind, const char *format, ...)
{
    if (p == NULL)
        return;
    struct judged_kind *k = &p->kinds[kind];
    struct judged_client now = {.success_ms = now_ms(p)}, *c = k->clients;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(now.name, sizeof(now.name), format, arguments);
    va_end(arguments);
    while (c < k->clients + k->count && strcmp(c->name, now.name) != 0)
        c++;
    ASSERT(c < k->clients + CLIENTS_MAX);
    if (c == k->clients + k->count)
        k->count++;
    else if (p->verbose && now.success_ms - c->success_ms >= TRACED_MS)
        fprintf(stderr, "[%7" PRIu64 " ms] %s (%s) continues after %" PRIu64 " ms\n", now.success_ms,
                table[kind].name, c->name, now.success_ms - c->success_ms);
    *c = now;
}

void pauses_allow_recovery(struct pauses *p, uint64_t recovery_ms, const char *situation)
{
    p->recovered_ms = now_ms(p) + recovery_ms;
    snprintf(p->situation, sizeof(p->situation), "%s", situation);
    for (unsigned kind = 0; kind < CLIENT_KINDS; kind++)
        if (p->kinds[kind].count == 0)
            history_fail(p->history, "no progress: %s without any success before the fault",
                         table[kind].name);
    if (p->verbose)
        fprintf(stderr, "[%7" PRIu64 " ms] pauses are judged %s\n", now_ms(p), situation);
}

void pauses_check(struct pauses *p)
{
    for (unsigned kind = 0; kind < CLIENT_KINDS; kind++) {
        struct judged_kind *k = &p->kinds[kind];
        for (const struct judged_client *c = k->clients; c < k->clients + k->count; c++) {
            uint64_t pause_ms = now_ms(p) - c->success_ms;
            uint64_t due_ms =
                (c->success_ms > p->recovered_ms ? c->success_ms : p->recovered_ms) + table[kind].gap_ms;
            if (pause_ms > k->longest_ms)
                k->longest_ms = pause_ms;
            if (now_ms(p) > due_ms)
                history_fail(p->history, "%s (%s) has paused for %" PRIu64 " ms %s", table[kind].name,
                             c->name, pause_ms, p->situation);
        }
    }
}

void pauses_count(const struct pauses *p)
{
    for (unsigned kind = 0; kind < CLIENT_KINDS; kind++) {
        char name[COUNTER_NAME_SIZE];
        snprintf(name, sizeof(name), "longest_pause_ms %s", table[kind].name);
        counters_add(p->history->counters, name, p->kinds[kind].longest_ms);
    }
}
