/* Prints the balancer's report, for `flotilla cluster balance` and `flotilla cluster moves`. */
#ifndef CLI_CLUSTER_BALANCE_REPORT_H
#define CLI_CLUSTER_BALANCE_REPORT_H

#include "client/cli/util/connect.h"

enum { BALANCE_SUMMARY_SIZE = 200 };

/* Writes one line about the moves in progress and the queued ones to `out`, and returns `out`. */
const char *balance_summary(const struct flotilla_balance *b, char out[BALANCE_SUMMARY_SIZE]);
/* Prints the parts of the report that belong to the view. */
void balance_print(const struct flotilla_balance *b, enum flotilla_balance_view view, bool json);

#endif
