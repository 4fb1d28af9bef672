/* Describes the known losses (cluster/recovery/known_losses.h) as the operation getLoss returns them. The
 * sentences about the cost are written here, so that the command and the console show the same ones. */
#ifndef SERVICE_ADMIN_LOSSES_H
#define SERVICE_ADMIN_LOSSES_H

#include <jansson.h>
#include <stdint.h>

struct session;

enum { LOSS_PRODUCERS_MAX = 64, LOSS_PRODUCERS_SIZE = LOSS_PRODUCERS_MAX * 21 };
/* Writes the first producer ids of the loss `id` or, given 0, of all open losses, separated by commas. The
 * text is empty if there are none, or if the session may not read them. */
void losses_name_producers(const struct session *session, uint64_t id, char text[LOSS_PRODUCERS_SIZE]);

/* A partition knows only producer ids. These two take the transactional ids from `transactions`, which is
 * NULL or has items of the operation listTransactions. */

/* Appends one page to the array `items`, with the open losses first. Returns 0, a denial, or
 * ERR_LEADER_NOT_AVAILABLE if no loss is open while this node's table cannot receive one. */
int losses_list(const struct session *session, const json_t *transactions, int64_t skip, int64_t limit,
                json_t *items, int64_t *total);
/* Stores a new object in `item`. Returns 0, a denial or ERR_NOT_FOUND. */
int losses_describe(const struct session *session, const json_t *transactions, uint64_t id, json_t **item);

#endif
