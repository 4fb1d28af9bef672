#include "node/base/state_machine.h"
#include "node/base/assert.h"
#include <stdio.h>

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

    m->state = state;
    if (type->check != NULL)
        type->check(m);
}
