/* The rule for transactional ids, and the names of the states (see transaction_view.h). */
#include "node/transaction/transaction_view.h"

#include <string.h>

bool transactional_id_is_valid(const char *id)
{
    return id != NULL && id[0] != '\0' && strlen(id) <= TRANSACTIONAL_ID_MAX;
}

bool transactional_id_is_own(const char *id)
{
    return id != NULL && strncmp(id, OWN_TRANSACTIONAL_ID_PREFIX, strlen(OWN_TRANSACTIONAL_ID_PREFIX)) == 0;
}

const char *transaction_state_name(enum transaction_state state)
{
    static const char *const names[TRANSACTION_STATES] = {
        [TRANSACTION_EMPTY] = "Empty",
        [TRANSACTION_ONGOING] = "Ongoing",
        [TRANSACTION_PREPARE_COMMIT] = "PrepareCommit",
        [TRANSACTION_PREPARE_ABORT] = "PrepareAbort",
        [TRANSACTION_COMPLETE_COMMIT] = "CompleteCommit",
        [TRANSACTION_COMPLETE_ABORT] = "CompleteAbort",
    };
    return (unsigned)state < TRANSACTION_STATES ? names[state] : "Unknown";
}
