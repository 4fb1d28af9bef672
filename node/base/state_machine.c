#include "node/base/state_machine.h"
#include "node/base/assert.h"
#include "proto/util/log_output.h"
#include <stdio.h>
#include <string.h>

enum { RECENT_MAX = 64 };

struct transition {
    const struct state_machine *machine; /* Only identifies it, because it may have been freed. */
    const struct sm_type *type;
    uint8_t from, to;
};

/* A signal handler has no context through which to find these. Only a crash report reads them. */
static _Thread_local struct transition recent[RECENT_MAX];
static _Thread_local uint64_t recent_count;

void sm_init(struct state_machine *m, const struct sm_type *type)
{
    ASSERT(type->state_count > 0 && type->state_count <= 32);
    *m = (struct state_machine){.type = type};
}

void sm_move(struct state_machine *m, unsigned state)
{
    const struct sm_type *type = m->type;
    ASSERT(state < type->state_count);

    const struct sm_state *from = &type->states[m->state];
    if ((from->successors & SM_BIT(state)) == 0) {
        char text[160];
        snprintf(text, sizeof(text), "a %s may go from %s to %s", type->name, from->name,
                 type->states[state].name);
        assert_failed(text, __FILE__, __LINE__, __func__);
    }

    recent[recent_count++ % RECENT_MAX] = (struct transition){m, type, (uint8_t)m->state, (uint8_t)state};
    m->state = state;
    if (type->check != NULL)
        type->check(m);
}

static bool print(int fd, const char *text)
{
    return log_output_write(fd, text, strlen(text), LOG_FATAL_WAIT_MS);
}

/* snprintf is not safe in a signal handler. */
static bool print_transition(int fd, const struct transition *t)
{
    char address[] = "  0x000000000000 ";
    uintptr_t rest = (uintptr_t)t->machine;
    for (char *digit = address + sizeof address - 3; *digit != 'x'; digit--, rest >>= 4)
        *digit = "0123456789abcdef"[rest & 15];

    const char *parts[] = {
        address, t->type->name, ": ", t->type->states[t->from].name, " -> ", t->type->states[t->to].name,
        "\n"};
    char line[200] = "";
    for (size_t i = 0; i < sizeof parts / sizeof *parts; i++)
        strncat(line, parts[i], sizeof line - strlen(line) - 1);
    return print(fd, line);
}

void sm_dump_recent(int fd)
{
    uint64_t end = recent_count;
    recent_count = 0;
    if (end == 0 || !print(fd, "the last transitions of this thread:\n"))
        return;

    for (uint64_t i = end > RECENT_MAX ? end - RECENT_MAX : 0; i < end; i++)
        if (!print_transition(fd, &recent[i % RECENT_MAX]))
            return;
}
