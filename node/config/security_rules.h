/* The defaults of the security settings that depend on other settings. */
#ifndef CONFIG_SECURITY_RULES_H
#define CONFIG_SECURITY_RULES_H

#include "node/config/config.h"

/* Derives peer-security and access-control if they are not set. */
void security_config_complete(struct security_config *security);

#endif
