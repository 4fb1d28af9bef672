# What all folders of tests share. The CMakeLists.txt of each folder registers its tests.
set(TESTS ${CMAKE_CURRENT_SOURCE_DIR})
include(cross_section.cmake)

# The libraries that inject faults define functions that _FORTIFY_SOURCE would redefine, and tests ignore some results.
add_compile_options(-U_FORTIFY_SOURCE)

# The first python3 on the search path may not be Debian's, so the tests get Debian's PyYAML, which is plain Python, through a link.
set(PYTHON_PACKAGES ${CMAKE_CURRENT_BINARY_DIR}/python)
file(MAKE_DIRECTORY ${PYTHON_PACKAGES})
file(CREATE_LINK /usr/lib/python3/dist-packages/yaml ${PYTHON_PACKAGES}/yaml SYMBOLIC)

# test(NAME [LONG] [HEAVY] [ALONE] [NEEDS TARGET...] COMMAND PROGRAM ARGUMENT...) registers a test.
#
# PROGRAM is a target, or the path of a script relative to the caller. The target needs_NAME, with underscores for slashes, builds it
# and the targets of NEEDS. All tests run in parallel, each with its own ports. A test fails if it loses a node, and exits
# with 77 to be skipped.
#
#   LONG       The test runs only in `./run test --all`. Use it for a test that takes more than a few seconds.
#   HEAVY      The test keeps two cores busy, so fewer others run beside it.
#   ALONE      The test limits how long clients may pause, so no other runs beside it.
function(test name)
  cmake_parse_arguments(PARSE_ARGV 1 test "LONG;HEAVY;ALONE" "" "NEEDS;COMMAND")
  list(POP_FRONT test_COMMAND program)
  if(TARGET ${program})
    list(APPEND test_NEEDS ${program})
    set(program ${CMAKE_CROSSCOMPILING_EMULATOR} $<TARGET_FILE:${program}>)
  else()
    cmake_path(ABSOLUTE_PATH program)
  endif()
  set(runner ${TESTS}/runner)
  add_test(NAME ${name} COMMAND ${runner}/with_ports ${runner}/watch_nodes ${program} ${test_COMMAND}
           WORKING_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
  string(REPLACE / _ needs needs/${name})
  add_custom_target(${needs})
  if(test_NEEDS)
    add_dependencies(${needs} ${test_NEEDS})
  endif()

  # No test uses the developer's own context or credentials. The tool ignores a variable that is empty.
  set(environment FLOTILLA_CONTEXT=none FLOTILLA_LOCAL_DIR= FLOTILLA_CA_FILE= FLOTILLA_SERVER_NAME= FLOTILLA_CERT_FILE=
      FLOTILLA_KEY_FILE= FLOTILLA_USER= FLOTILLA_PASSWORD_FILE= FLOTILLA_TOKEN_FILE= FLOTILLA_MECHANISM=
      AWS_EC2_METADATA_DISABLED=true PYTHONPATH=${TESTS}:${PYTHON_PACKAGES} PYTHONDONTWRITEBYTECODE=1)
  # A timeout only ends a test that hangs. It must be far above what the test takes on a busy machine.
  set_tests_properties(${name} PROPERTIES ENVIRONMENT "${environment}" SKIP_RETURN_CODE 77 TIMEOUT 900)
  if(test_LONG)
    set_tests_properties(${name} PROPERTIES LABELS long TIMEOUT 2400)
  endif()
  if(name IN_LIST CROSS_SECTION)
    set_property(TEST ${name} APPEND PROPERTY LABELS cross_section)
    set_property(GLOBAL APPEND PROPERTY REGISTERED_CROSS_SECTION ${name})
  endif()
  if(test_HEAVY)
    set_tests_properties(${name} PROPERTIES PROCESSORS 2)
  endif()
  if(test_ALONE)
    set_tests_properties(${name} PROPERTIES RUN_SERIAL ON)
  endif()
  if(NOT name MATCHES "^(unit|style)/") # The slower tests start first, so that none runs alone at the end.
    set_tests_properties(${name} PROPERTIES COST 100)
  endif()
endfunction()

# wrap_functions(TARGET NAME...) makes the linker send the calls of each function to __wrap_NAME: see unit/support/wrap.h.
# For a library, this applies to the programs that link it.
function(wrap_functions target)
  list(TRANSFORM ARGN PREPEND -Wl,--wrap=)
  target_link_options(${target} PUBLIC ${ARGN})
endfunction()

set(BUILD ${CMAKE_BINARY_DIR}) # Most scripts take it as an argument.
set(PROGRAMS flotilla flotillad)

# A build that omits protocols has only the unit tests. It leaves out each file whose path has the name of such a protocol
# as a word. A test of several protocols uses HAS_NATS and so on, from tests/built_protocols.h.
if(OMITTED_PROTOCOLS MATCHES "(^|;)(kafka|amqp|management)(;|$)")
  message(STATUS "No tests are built, because they need the protocol ${CMAKE_MATCH_2}")
  return()
endif()
foreach(name ${ALL_PROTOCOLS})
  string(TOUPPER ${name} macro)
  string(APPEND protocol_macros "#define HAS_${macro} $<NOT:$<IN_LIST:${name},${OMITTED_PROTOCOLS}>>\n")
endforeach()
file(GENERATE OUTPUT ${GENERATED}/tests/built_protocols.h CONTENT "${protocol_macros}")

function(drop_omitted_protocols relative_paths)
  foreach(name ${OMITTED_PROTOCOLS})
    list(FILTER ${relative_paths} EXCLUDE REGEX "(^|[/_])(${name}|all_protocols)([/_.]|$)")
  endforeach()
  set(${relative_paths} ${${relative_paths}} PARENT_SCOPE)
endfunction()

# Real clients and other brokers, which the tests download on their first run. README.md describes each test.
function(client_test name script)
  test(${name} LONG NEEDS ${PROGRAMS} COMMAND ${script} --build ${BUILD} ${ARGN})
endfunction()

# Every C test links this library: see runner/c_test.h.
find_library(CMOCKA_LIBRARY cmocka REQUIRED)
add_library(c_test STATIC runner/c_test.c runner/c_test_main.c)
target_include_directories(c_test PUBLIC ${CMAKE_SOURCE_DIR})
target_link_libraries(c_test PUBLIC ${CMOCKA_LIBRARY})

add_subdirectory(next)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR})
set(folders sim cluster unit)
if(NOT OMITTED_PROTOCOLS)
  set(folders sim cluster torture unit rules golden scale hostile fuzz bench compat differential model style runner interfaces packaging)
endif()
foreach(folder ${folders})
  add_subdirectory(${folder})
endforeach()

get_property(registered GLOBAL PROPERTY REGISTERED_CROSS_SECTION)
list(REMOVE_ITEM CROSS_SECTION ${registered})
if(CROSS_SECTION AND NOT OMITTED_PROTOCOLS AND NOT FLOTILLA_LIBFUZZER) # Those builds omit tests.
  message(FATAL_ERROR "tests/cross_section.cmake names tests that do not exist: ${CROSS_SECTION}")
endif()
