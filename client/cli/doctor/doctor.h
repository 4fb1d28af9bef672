/* The checks of `flotilla doctor`. Each check appends findings to a struct doctor_report. A finding consists
 * of an observation, a severity and advice. */
#ifndef CLI_DOCTOR_DOCTOR_H
#define CLI_DOCTOR_DOCTOR_H

#include "client/cli/base/cli.h"
#include "node/config/config.h"
#include "proto/error.h"

enum doctor_state { DOCTOR_FINE, DOCTOR_CONSIDER, DOCTOR_CHANGE }; /* Ordered by increasing severity. */

struct doctor_finding {
    enum doctor_state state;
    char check[24];
    char found[256];
    char advice[ERROR_MESSAGE_SIZE]; /* The recommended change and its reason, or "" if none is needed. */
};

struct doctor_report {
    struct doctor_finding *findings;
    size_t count;
};

/* Appends a finding and returns it for doctor_advise. The pointer is valid until the next doctor_add. */
struct doctor_finding *doctor_add(struct doctor_report *r, enum doctor_state state, const char *check,
                                  const char *format, ...) __attribute__((format(printf, 4, 5)));
void doctor_advise(struct doctor_finding *f, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Returns the highest severity in the report, or DOCTOR_FINE if it is empty. */
enum doctor_state doctor_worst(const struct doctor_report *r);
/* Prints the findings as aligned text, or as one line of JSON each. */
void doctor_print(const struct doctor_report *r, bool json);
void doctor_close(struct doctor_report *r);

/* Host checks (host.c). */
void doctor_files(struct doctor_report *r, const struct node_config *config);
void doctor_memory(struct doctor_report *r, const struct node_config *config);
void doctor_clock(struct doctor_report *r);
/* Data directory checks (disk.c). */
void doctor_disk(struct doctor_report *r, const struct node_config *config);
/* Writes the path, or its nearest parent that exists. */
void doctor_nearest_existing(const char *path, char *out, size_t size);
/* Reports the files that recovery has set aside (replicas.c). */
void doctor_replicas(struct doctor_report *r, const struct node_config *config);
/* Network checks (network.c). */
void doctor_ports(struct doctor_report *r, const struct node_config *config);
void doctor_addresses(struct doctor_report *r, const struct node_config *config);
/* Checks of credentials (security.c). */
void doctor_security(struct doctor_report *r, const struct node_config *config);
/* Checks the key and the store of the archive (backup.c). */
void doctor_backup(struct doctor_report *r, const struct node_config *config);

#endif
