/* Selects and lists the messages of a queue without receiving them. */
#ifndef CLI_QUEUES_SCAN_H
#define CLI_QUEUES_SCAN_H

#include "client/cli/queues/session.h"
#include "client/cli/schemas/decoding.h"
#include "client/cli/util/operation.h"

/* The messages that a command selects. All conditions must hold, and NULL matches all. */
struct selection {
    const char *queue;
    const char *id;         /* A position, or else the value of the message-id header. */
    const char *filter;     /* A selector. */
    const char *search;     /* Plain text. Only listings accept it. */
    const char *reason;     /* The reason of a dead letter. */
    const char *dead_queue; /* The origin of a dead letter. */
    const char *target;     /* No condition: the queue to which a redrive moves the messages. */
};

/* clang-format off */
#define SELECTION_OPTIONS(selection)                                                                         \
    {"id", 0, CLI_CONDITION, &(selection).id, "ID", "select one message: its ID in a list, or its message id",    \
     0, 0},                                                                                                  \
    {"filter", 0, CLI_CONDITION, &(selection).filter, "SELECTOR", "select by key, header or JSON field", 0, 0}
/* clang-format on */

enum { SCAN_PAGE_MAX = 1000 }; /* The largest `limit` of an operation. */

/* Returns the arguments for an operation that has the selection in its body, or NULL as json_pack does. */
json_t *selection_arguments(const struct cli_session *s, const struct selection *selection);

/* Prints the warning of a response, unless an earlier one had one. */
void scan_warn_once(const json_t *page, bool *has_warned);
/* Calls browseQueue until it has `limit` messages, or with 0 all. `result` receives a new object like that of
 * one call. Returns 0, or a library error that is explained in s->error; `result` is then NULL. */
int scan_browse(struct cli_session *s, const struct selection *selection, int64_t limit, json_t **result);
/* Passes each message of such a result to `each`, and changes the result. */
void scan_each(json_t *result, const char *queue,
               void (*each)(void *data, const struct flotilla_message *message), void *data);

/* How to show the messages of a scan. */
struct listing {
    int64_t limit; /* 0 is no limit. -1 selects `default_limit`, or no limit for a tail or an export. */
    int64_t default_limit;
    bool follows, exports;
    bool awaits_queue; /* For a tail: the queue may not exist yet. */
    bool is_full;      /* Show each message in full, instead of a table. */
    struct decoding_options decoding;
    const char *const *headings;
    const bool *right;
    size_t columns;
    void (*add_row)(struct cli_table *table, const struct flotilla_message *message);
};

/* clang-format off */
#define LISTING_OPTIONS(listing, selection)                                                                  \
    {"search", 0, CLI_CONDITION, &(selection).search, "TEXT",                                                \
     "select by text in the key, body or headers, in any case", 0, 0},                                       \
    {"follow", 'f', CLI_FLAG, &(listing).follows, NULL,                                                        \
     "wait for new messages and show them, unless a consumer has settled them already", 0, 0},               \
    {"export", 0, CLI_FLAG, &(listing).exports, NULL,                                                        \
     "print all selected messages as lines that `produce --from-json` reads", 0, 0}
/* clang-format on */

/* Prints the selected messages, and stores their number in `count`. Returns the
 * results of scan_browse. */
int scan_print(struct cli_session *s, const struct selection *selection, const struct listing *listing,
               uint64_t *count);

#endif
