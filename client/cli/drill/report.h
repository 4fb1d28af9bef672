/* Shows a drill while it runs, and its result. Colours are those of stdout. */
#ifndef CLI_DRILL_REPORT_H
#define CLI_DRILL_REPORT_H

#include "client/cli/drill/drill.h"
#include <stdio.h>

/* A sample of a running drill. Start with a zeroed struct. */
struct drill_meter {
    uint64_t count[FLOWS];
    uint64_t rate[FLOWS]; /* Per second, over the latest second. */
    int64_t waiting_ms[FLOWS];
    int64_t base_ms;
    uint64_t base_count[FLOWS];
};

void drill_meter_update(struct drill_meter *m, struct drill *d);
/* Prints a row for each flow, with a bar if the load has a fixed size. */
void drill_print_flows(FILE *out, const struct drill *d, const struct drill_meter *m);
/* Prints up to `limit` notable pauses with their explanations, or at least the few longest. With
 * `is_brief`, each pause has only one line. Takes the drill's lock. */
void drill_print_pauses(FILE *out, struct drill *d, size_t limit, bool is_brief);

/* The functions below need a stopped drill. */

/* Returns CLI_OK, CLI_DATA_LOSS, or CLI_UNREACHABLE if the drill could not verify everything. */
int drill_verdict(const struct drill *d);
void drill_print_counts(const struct drill *d);
void drill_print_verdict(const struct drill *d);
json_t *drill_json(const struct drill *d);

#endif
