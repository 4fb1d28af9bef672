/* Shows what a pipe makes of sample input. */
#ifndef CLI_PIPE_DRY_RUN_H
#define CLI_PIPE_DRY_RUN_H

#include "client/cli/pipe/plan.h"
#include <stdio.h>

/* Reads one value per line or, with `reads_records`, the format of `consume --json`. Prints the outputs and
 * the dead letters to stdout. Open aggregates time out at the end of the input. Returns the exit status. */
int pipe_dry_run(struct pipe_plan *plan, FILE *in, bool reads_records, bool prints_json);

#endif
