/* The files of a host's audit log, to which all its cores append. The overflow log has the suffix
 * ".overflow". A file is opened for each batch, so an external tool may also rename or truncate it. */
#ifndef SECURITY_AUDIT_FILE_H
#define SECURITY_AUDIT_FILE_H

#include "node/config/config.h"
#include "node/env/env.h"

struct audit_batch;

/* `config` is that of core 0. */
struct audit_file *audit_file_create(const struct node_config *config);
void audit_file_destroy(struct audit_file *file);
/* Creates the main file if necessary. Returns 0, or an error and a message. It blocks. */
int audit_file_check(const struct audit_file *file, struct env *env, struct error *error);
/* Appends all lines or none, and syncs them if one is a change. Returns 0 or an error. [worker] */
int audit_file_append(struct audit_file *file, struct env *env, const struct audit_batch *batch);

#endif
