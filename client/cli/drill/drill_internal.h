/* What the life cycle of a drill shares with its clients. Any thread may call these functions. */
#ifndef CLI_DRILL_DRILL_INTERNAL_H
#define CLI_DRILL_DRILL_INTERNAL_H

#include "client/cli/drill/drill.h"

/* Moves to `phase`, unless the drill is already beyond it. */
void drill_advance(struct drill *d, enum drill_phase phase);
/* Records the error that has stopped a client, and ends the load. */
void drill_fail(struct drill *d, const struct error *error);
/* Starts a thread for each client. */
void drill_clients_start(struct drill *d);

#endif
