/* The values of the limits in limit_table.h on one event loop, and how much of each is used.
 *
 *     if (!limit_admits(env, LIMIT_X, table->count + 1))
 *         return reject(ERR_LIMIT_REACHED, limit_message(env, LIMIT_X));
 *     limit_report(env, LIMIT_X, table, ++table->count);
 *
 * A table whose entries stay calls limit_report after every change, or has a limit_watch. For work in flight,
 * limit_admits alone is enough: the usage of a limit without reports is its peak in the last 10 to 20
 * seconds.
 *
 * Call all functions on the loop, except limit_value. With a NULL `env`, as in an offline tool, limit_value
 * and limit_admits use the table's value, and nothing is recorded. */
#ifndef ENV_LIMIT_USAGE_H
#define ENV_LIMIT_USAGE_H

#include "node/env/limit_table.h"
#include "proto/error.h"
#include <stddef.h>

struct env;

enum { LIMIT_MESSAGE_SIZE = 256 };

/* Returns the value in force. That of a FIXED row is the same on all nodes, also in the simulator, so
 * replicated state may depend on it. That of a CONFIGURED row is UINT64_MAX before limit_configure. */
uint64_t limit_value(const struct env *env, enum limit_id id);
/* Supplies the value of a CONFIGURED row. Returns the value in force, which a test may have lowered. */
uint64_t limit_configure(struct env *env, enum limit_id id, uint64_t value);
/* Lowers a limit for a test or the simulator, best before the node starts. 0 restores it. */
void limit_override(struct env *env, enum limit_id id, uint64_t value);

/* Returns true if a table may grow to `wanted` in total. Otherwise it counts a hit. */
bool limit_admits(struct env *env, enum limit_id id, uint64_t wanted);
/* Combines limit_configure and limit_admits, for a module that gets its value as an option. 0 means
 * unlimited. */
bool limit_admits_up_to(struct env *env, enum limit_id id, uint64_t value, uint64_t wanted);
/* Counts a hit, for a caller that compares by itself. */
void limit_reached(struct env *env, enum limit_id id);
/* Records the usage of one table, in constant time. `owner` only identifies it. Report 0 before the owner is
 * freed. */
void limit_report(struct env *env, enum limit_id id, const void *owner, uint64_t used);
/* Makes `read` the source of the usage instead. It returns that of the fullest table,
 * and runs for each scrape and every few seconds. */
typedef uint64_t limit_reader(const void *data, enum limit_id id);
void limit_watch(struct env *env, enum limit_id id, limit_reader *read, const void *data);
/* Ends all watches that have this `data`. */
void limit_unwatch(struct env *env, const void *data);
/* Returns a text for clients and logs with the limit's name, value and remedy. It lives as long as `env`.
 * Without `env`, it is only the remedy. */
const char *limit_message(struct env *env, enum limit_id id);
/* Returns the text of the limit that was hit last, for the caller of a function that has just failed at one
 * of several. */
const char *limit_last_message(struct env *env);
/* Writes the same text. `env` may be NULL. */
void limit_format(const struct env *env, enum limit_id id, char *text, size_t size);
/* Sets `error` to `code` and that text, and returns `code`. */
int limit_error(const struct env *env, enum limit_id id, int code, struct error *error);

/* Returns the usage of the fullest table. It is linear in the number of owners, so requests do not call it.
 */
uint64_t limit_used(struct env *env, enum limit_id id);
/* Returns the counter of hits, which lives as long as `env`. */
const uint64_t *limit_hits(const struct env *env, enum limit_id id);

/* ---- the users' shares ---- */

/* Only a node with access control has shares. Without `env`, there are none. */
void limit_enable_shares(struct env *env, bool has_shares);
bool limit_has_shares(const struct env *env);
/* The users of a scope have one share. `account_of`, which may be NULL, gives metadata_account to the layers
 * that have no metadata. `user` may be NULL. */
void limit_set_accounts(struct env *env, const char *(*account_of)(const void *data, const char *user),
                        const void *data);
const char *limit_account_of(const struct env *env, const char *user);
/* Records for the status that a user's share has rejected something. Every kind of share reports here. */
void limit_share_reached(struct env *env, enum limit_id id, const char *user);
/* Records back-pressure, which is normal unless it lasts. */
void limit_share_delayed(struct env *env, enum limit_id id, const char *user);
enum { LIMIT_NAMED_USERS = 4 };
/* Stores the last users that were recorded within 50 s, and returns their number. The names are valid until
 * the next record. `only_serious` omits back-pressure of less than 30 s. */
unsigned limit_users_at_share(struct env *env, enum limit_id id, bool only_serious,
                              const char *users[LIMIT_NAMED_USERS]);
/* Returns the map in which security/fair_pool.c keeps the limit's pools. */
struct id_map *limit_pools(struct env *env, enum limit_id id);

/* env_init and env_close call these. */
void limit_usage_init(struct env *env);
void limit_usage_close(struct env *env);

#endif
