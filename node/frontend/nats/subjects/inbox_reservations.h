/* Remembers the recent subscribers of each inbox, so that no other user can take it while they reconnect.
 * Internal to node/frontend/nats/subjects/. */
#ifndef FRONTEND_NATS_SUBJECTS_INBOX_RESERVATIONS_H
#define FRONTEND_NATS_SUBJECTS_INBOX_RESERVATIONS_H

#include <stdbool.h>

struct sessions;
struct inbox_reservations;

struct inbox_reservations *inbox_reservations_create(const struct sessions *sessions);
void inbox_reservations_destroy(struct inbox_reservations *all);

/* In both functions, `pattern` must be valid, and stands for the inbox that contains it, if any. */

/* Adds or renews a reservation. A user with too many loses its own oldest ones. */
void inbox_reserve(struct inbox_reservations *all, const char *pattern, const char *user);
/* Returns true if the inbox has reservations, and none is the user's. */
bool inbox_is_reserved_for_others(struct inbox_reservations *all, const char *pattern, const char *user);

#endif
