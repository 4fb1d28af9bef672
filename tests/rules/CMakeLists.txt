# Each rule of managed objects has a test on simulated nodes that fails without it.
if(NOT FLOTILLA_SANITIZE AND NOT FLOTILLA_PRODUCTION) # Link-time optimization bypasses --wrap.
  add_library(rule_sabotage OBJECT sabotage.c)
  target_link_libraries(rule_sabotage PRIVATE test_support)
  target_link_options(rule_sabotage INTERFACE -Wl,--wrap=management_merge,--wrap=gaps_check,--wrap=receiver_acknowledge_any)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS table.txt)
  file(READ table.txt text)
  string(REGEX MATCHALL "unit_[a-z0-9_]+" targets "${text}")
  list(REMOVE_DUPLICATES targets)
  foreach(target ${targets})
    target_link_libraries(${target} PRIVATE rule_sabotage)
  endforeach()
  test(sim/rule_sabotage LONG NEEDS ${targets} COMMAND run ${BUILD})
endif()
