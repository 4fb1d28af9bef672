# Defines the library console_files, which holds the console, its JavaScript libraries and the manual
# (node/frontend/http/console.h). The assembler includes the files, so the build needs no further tool.

set(FLOTILLA_JAVASCRIPT_DIR /usr/share/javascript CACHE PATH "The directory with chart.js/ and marked/")

function(add_console_files)
  set(libraries ${FLOTILLA_JAVASCRIPT_DIR}/chart.js/chart.min.js ${FLOTILLA_JAVASCRIPT_DIR}/marked/marked.min.js)
  foreach(library ${libraries})
    if(NOT EXISTS ${library})
      message(FATAL_ERROR "The console needs ${library}. Install libjs-chart.js and "
                          "libjs-marked, or set FLOTILLA_JAVASCRIPT_DIR to a directory with Chart.js 3 and Marked 4.")
    endif()
  endforeach()

  # A new file needs no dependency, because an existing one changes to import it or to link to it.
  set(script ${CMAKE_SOURCE_DIR}/client/console/list_files.cmake)
  add_custom_command(OUTPUT ${GENERATED}/console_files.c DEPENDS ${script} DEPFILE ${GENERATED}/console_files.d
                     COMMAND ${CMAKE_COMMAND} -DOUTPUT_DIR=${GENERATED} "-DLIBRARIES=${libraries}" -P ${script} VERBATIM)
  add_library(console_files STATIC ${GENERATED}/console_files.c)
  target_link_libraries(console_files PRIVATE frontend)
  set_target_properties(console_files PROPERTIES C_COMPILER_LAUNCHER "") # A compiler cache does not see the files.
endfunction()

add_console_files()
