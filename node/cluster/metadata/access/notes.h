/* Notes are named texts in the metadata, which it does not interpret. A user's note holds a permission in the
 * form in which it was given, and owns the ACLs that stand for it: one command replaces both, so an old right
 * never outlasts its note, and deleting the user deletes them too. The notes of the user "" belong to the
 * cluster, and its note "vhost NAME" exists only with that virtual host. The functions implement parts of
 * access_apply.c and access_snapshot.c.
 *
 * A note only borrows a rule that was also created by hand, before or after it, and leaves that behind. The
 * stored record lists a borrowed rule twice in a row. */
#ifndef CLUSTER_METADATA_ACCESS_NOTES_H
#define CLUSTER_METADATA_ACCESS_NOTES_H

#include "node/cluster/metadata/access/metadata_access.h"

/* Applying a command checks these limits, so a different value changes the format. */
enum { NOTES_BYTES_MAX = 16 << 20, USER_NOTES_MAX = 1024 };

struct access_tables;

/* Calls `each` for the notes of a user, or of all users and the cluster if it is NULL, in name order. */
void metadata_each_note(const struct metadata *m, const char *user,
                        void (*each)(void *data, const Flotilla__NoteRecord *note), void *data);
const Flotilla__NoteRecord *metadata_note(const struct metadata *m, const char *user, const char *name);
/* Returns NAME for the cluster's note "vhost NAME", and otherwise NULL. */
const char *note_owning_vhost(const Flotilla__NoteRecord *note);
void note_add_owned_rules(const Flotilla__NoteRecord *note, struct acl_table *rules);

/* Returns NULL if the note can be stored, and otherwise a constant text that states the fault. */
const char *notes_check(const struct access_tables *t, const Flotilla__NoteRecord *note);
/* Replaces or deletes a note, and its rules. A rule stays if another note of the user has it too. */
void notes_set(struct access_tables *t, const Flotilla__NoteRecord *note);
/* Like notes_set, but the caller adds the new rules afterwards. The note may be one of another cluster. */
void notes_set_without_rules(struct access_tables *t, const Flotilla__NoteRecord *note);
/* Makes the notes borrow those of their rules that a client has now created by hand. */
void notes_disown_rules(struct access_tables *t, const Flotilla__AclList *created);
void notes_remove_user(struct access_tables *t, const char *user);
/* Removes the notes "vhost NAME", and "exchange SCOPED-NAME" for the exchanges of a virtual host, which must
 * not be the default one. */
void notes_remove_vhost(struct access_tables *t, const char *vhost);
/* Adds the notes of a snapshot, but not their rules. Returns false if one is invalid. */
bool notes_restore(struct access_tables *t, const Flotilla__AccessSnapshot *snapshot);
void notes_close(struct access_tables *t);

#endif
