/* The protocols of this build. node/frontend/protocols.cmake generates the definitions. */
#ifndef APP_FRONTENDS_H
#define APP_FRONTENDS_H

#include "node/frontend/common/frontend.h"

extern const struct frontend *const built_frontends[]; /* Ends with NULL. */
extern const struct protocol_list built_protocols;

#endif
