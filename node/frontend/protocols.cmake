# Selects the protocols, and generates their list (node/app/frontends.h). Each is a folder beside this file, with a
# descriptor (common/frontend.h). The selection is in no compiler flag, so a change of it recompiles almost nothing.
#
# A folder may have a protocol.cmake, which can append to `libraries`.

# The order is that of the help and of a local cluster's ports.
set(ALL_PROTOCOLS native http kafka amqp amqp1 sqs nats management stomp pulsar)
set(FLOTILLA_PROTOCOLS all CACHE STRING "The protocols to build beside native and http, separated by commas, or all")

string(REPLACE , ";" selected "native,http,${FLOTILLA_PROTOCOLS}")
foreach(name ${selected})
  if(NOT name IN_LIST ALL_PROTOCOLS AND NOT name STREQUAL "all")
    list(JOIN ALL_PROTOCOLS , names)
    message(FATAL_ERROR "FLOTILLA_PROTOCOLS: there is no protocol \"${name}\"; use all, or some of ${names}")
  endif()
endforeach()
set(OMITTED_PROTOCOLS "")
if(NOT "all" IN_LIST selected)
  set(OMITTED_PROTOCOLS ${ALL_PROTOCOLS})
  list(REMOVE_ITEM OMITTED_PROTOCOLS ${selected})
endif()

function(add_protocols)
  set(count 0)
  foreach(name ${ALL_PROTOCOLS})
    if(name IN_LIST OMITTED_PROTOCOLS)
      string(APPEND omitted "\"${name}\", ")
      continue()
    endif()
    set(libraries "")
    include(node/frontend/${name}/protocol.cmake OPTIONAL)
    file(GLOB_RECURSE sources CONFIGURE_DEPENDS node/frontend/${name}/*.c)
    target_sources(frontend PRIVATE ${sources})
    target_link_libraries(frontend PUBLIC ${libraries})

    string(APPEND declarations "extern const struct frontend ${name}_descriptor;\n")
    string(APPEND descriptors "&${name}_descriptor, ")
    if(EXISTS ${CMAKE_SOURCE_DIR}/node/frontend/${name}/listening.c)
      string(APPEND declarations "extern const struct protocol ${name}_listening;\n")
      string(APPEND protocols "&${name}_listening, ")
      math(EXPR count "${count} + 1")
    endif()
  endforeach()
  file(CONFIGURE OUTPUT ${GENERATED}/frontends.c CONTENT [[
#include "node/app/frontends.h"
@declarations@
const struct frontend *const built_frontends[] = {@descriptors@NULL};
]])
  file(CONFIGURE OUTPUT ${GENERATED}/protocols.c CONTENT [[
#include "node/app/frontends.h"
@declarations@
const struct protocol_list built_protocols = {{@protocols@}, @count@, {@omitted@NULL}};
]])
endfunction()
add_protocols()
