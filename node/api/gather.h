/* Runs a part of an operation on each node that leads some of its partitions, and combines the results. */
#ifndef API_GATHER_H
#define API_GATHER_H

#include "node/api/call.h"
#include "node/service/partition_call.h"
#include "node/session/authorize.h"

/* ---- rows. A row is a JSON object that names a partition. ---- */

#define ROW_FIELDS                                                                                           \
    STRING("topic", REQUIRED, "The topic's name."),                                                          \
        INTEGER_IN("partition", REQUIRED, 0, INT32_MAX, "The partition's number.")

json_t *row_create(const char *topic, uint32_t partition);
const char *row_topic(const json_t *row);
uint32_t row_partition(const json_t *row);
struct partition_id row_partition_id(const struct api_call *call, const json_t *row,
                                     enum acl_operation right);
/* Returns -1 if the row lacks the member. */
int64_t row_integer(const json_t *row, const char *name);
void row_set_integer(json_t *row, const char *name, int64_t value);
/* Sets the member "error" to problem details. `detail` may be NULL. */
void row_set_error(json_t *row, int error, const char *detail);
/* Sorts by topic and partition. */
void rows_sort(json_t *rows);
/* If a row has an error, fails the call with the first one and returns false. */
bool rows_check(struct api_call *call, json_t *rows);

typedef void (*rows_cb)(struct api_call *call, json_t *rows);

/* Runs `operation` once on each leader, or once per SCHEMA_ITEMS_MAX of its rows. The operation gets the
 * argument "rows", with those members of each row that its body declares, and likewise the call's other
 * arguments. It returns "rows" in the same order, and their members are added to the original rows. A row
 * gets an error if its leader is missing or fails. `rows` must stay valid until `done`, which may run before
 * this function returns. */
void gather_rows(struct api_call *call, const struct api_operation *operation, json_t *rows, rows_cb done);

/* Runs `operation` on each live node, and takes over `arguments`. `done` gets an array of the results, in
 * which null stands for a failure. It may run before this function returns. */
void gather_from_live_nodes(struct api_call *call, const struct api_operation *operation, json_t *arguments,
                            rows_cb done);

/* Returns false if the argument "node" names this host. Otherwise forwards the call to that host, or fails
 * it. Forwarding needs `right` on the cluster. */
bool forward_to_named_host(struct api_call *call, enum acl_operation right);

/* ---- lists of the objects that coordinators hold ---- */

struct coordinated_list {
    const char *topic; /* The internal topic whose leaders are the coordinators. */
    const char *key;   /* The string member by which the items are sorted. */
    /* Appends the items of this node. Returns 0 or an error. */
    int (*list_local)(struct api_call *call, json_t *items);
    /* If set, a missing coordinator does not fail the call, and this function takes over the result and
     * responds. The result then has the member "incomplete". */
    void (*respond)(struct api_call *call, json_t *result);
};

/* Implements an operation with PAGE_PARAMETERS. Fails if a coordinator is missing, because the list would be
 * incomplete. `list` must be static. */
void gather_list(struct api_call *call, const struct coordinated_list *list);

#endif
