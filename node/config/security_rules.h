/* The rules for the security settings: the defaults that depend on other settings, the combinations that are
 * rejected, and the ports that need `insecure: true` (docs/decisions/0053-secure-by-default.md).
 *
 * Invariant: unless `insecure` is set, a configuration that passes binds every port to loopback or secures it
 * fully. These functions check only the settings; the modules that read the files check their content. */
#ifndef CONFIG_SECURITY_RULES_H
#define CONFIG_SECURITY_RULES_H

#include "node/config/config.h"

enum { SECURITY_EXPOSURE_SIZE = LISTENER_LABEL_SIZE + ADDRESS_HOST_SIZE + 64 };

/* Derives peer-security and access-control if they are not set. */
void security_config_complete(struct security_config *security);
/* Checks a configuration whose defaults are derived. Returns 0, or ERR_INVALID_CONFIG and a message. */
int security_config_check(const struct node_config *config, struct error *error);
/* Returns true if a port can be reached from other machines and is not fully secured, and describes the first
 * such port in `exposure`. */
bool security_find_exposure(const struct node_config *config, char exposure[SECURITY_EXPOSURE_SIZE]);

/* The node rejects a file that decides whom it trusts, if anyone could have changed that file. */
#define WORLD_WRITABLE_REASON "every user of this host can write to the file; run chmod o-w on it"
bool security_is_world_writable(const char *path);

#endif
