# The protocols. Each is a folder beside this file, with a descriptor (common/frontend.h).
set(ALL_PROTOCOLS native kafka http amqp sqs nats management stomp pulsar amqp1)

foreach(name ${ALL_PROTOCOLS})
  string(APPEND declarations "extern const struct frontend ${name}_descriptor;\n")
  string(APPEND descriptors "&${name}_descriptor, ")
endforeach()
file(CONFIGURE OUTPUT ${GENERATED}/frontends.c CONTENT [[
#include "node/app/frontends.h"
@declarations@
const struct frontend *const built_frontends[] = {@descriptors@NULL};
]])
