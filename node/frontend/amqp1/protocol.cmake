if("amqp" IN_LIST OMITTED_PROTOCOLS)
  message(FATAL_ERROR "FLOTILLA_PROTOCOLS: amqp1 uses the port of amqp; add that too")
endif()
# Debian 12 has no unversioned link to Proton's core library, which lacks the parts that do I/O.
find_library(PROTON_LIBRARY NAMES qpid-proton-core libqpid-proton-core.so.10 REQUIRED)
list(APPEND libraries ${PROTON_LIBRARY})
