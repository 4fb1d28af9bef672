/* Ends the cluster's dependence on inherited archives and on old keys (docs/internals/remote-storage.md).
 *
 * The controller makes a *pass* over the remote logs of a restore point, which leaves each of their objects
 * in the cluster's own archive with the current key. It then removes from the Location what is no longer
 * needed. A new controller repeats the pass, which skips what is done. All functions run on the event loop.
 */
#ifndef ARCHIVE_BACKUP_ADOPTER_H
#define ARCHIVE_BACKUP_ADOPTER_H

#include "node/archive/backup/backup.h"
#include "node/archive/catalog/catalog.h"

struct adopter;

/* How the first keys of the nodes compare with the controller's, in one round. */
enum key_agreement { KEYS_AGREE, KEYS_UNKNOWN, KEYS_DIFFER };

struct adopter *adopter_create(const struct backup_options *options);
void adopter_destroy(struct adopter *a);

/* Starts or continues the work that the Location asks for. `restore_point` must be the result of the round
 * that has just ended. Returns true after appending to `out` a packed Location that the caller should store.
 */
bool adopter_review(struct adopter *a, const struct catalog *restore_point, enum key_agreement keys,
                    struct bytes *out);
/* Abandons the pass, except for an object that is being replaced. */
void adopter_stop(struct adopter *a);
bool adopter_is_copying(const struct adopter *a);
/* Sets the progress in `status`, which then points into the adopter until the next loop iteration. */
void adopter_describe(const struct adopter *a, Flotilla__Archive__Status *status);

#endif
