/* Runs scans for the commands that list, redrive or discard messages without receiving them. */
#ifndef CLI_QUEUES_SCAN_H
#define CLI_QUEUES_SCAN_H

#include "client/cli/queues/session.h"
#include "client/cli/schemas/decoding.h"

/* The messages that a command selects. All conditions must hold, and NULL matches all. */
struct selection {
    const char *queue;
    const char *id;         /* PARTITION:OFFSET, or else the value of the message-id header. */
    const char *filter;     /* A selector. */
    const char *reason;     /* The reason of a dead letter. */
    const char *dead_queue; /* The origin of a dead letter. */
};

/* clang-format off */
#define SELECTION_OPTIONS(selection)                                                                         \
    {"id", 0, CLI_TEXT, &(selection).id, "ID", "select one message: PARTITION:OFFSET, or its message id",    \
     0, 0},                                                                                                  \
    {"filter", 0, CLI_TEXT, &(selection).filter, "SELECTOR", "select by key, header or JSON field", 0, 0}
/* clang-format on */

struct scan_run {
    enum flotilla_scan_action action;
    const char *target; /* For FLOTILLA_SCAN_REDRIVE. */
    int64_t limit;      /* Stop after this many messages; 0 for no limit. */
    int64_t rate;       /* Messages per second; 0 for no limit. */
    /* For FLOTILLA_SCAN_LIST: called for each message. */
    void (*each)(void *data, const struct flotilla_message *message);
    void *data;

    uint64_t count; /* Result: the messages selected, also after an error. */
    bool has_more;  /* Result: true if the scan stopped early, at the limit or at a signal. */
};

/* Returns 0, or a library error that is explained in s->error. */
int scan_messages(struct cli_session *s, const struct selection *selection, struct scan_run *run);

/* How to show the messages of a scan. */
struct listing {
    int64_t limit;
    bool is_full; /* Show each message in full, instead of a table. */
    struct decoding_options decoding;
    const char *const *headings;
    const bool *right;
    size_t columns;
    void (*add_row)(struct cli_table *table, const struct flotilla_message *message);
};

/* Prints the selected messages, with --json as one line each, and stores their number in `count`. Returns the
 * results of scan_messages. */
int scan_print(struct cli_session *s, const struct selection *selection, const struct listing *listing,
               uint64_t *count);

#endif
