# The next version of flotillad, which has one more feature level: see docs/internals/feature-levels.md.
#
# It is this tree with the insertions of changes.cmake. Only the affected files are compiled again. Their objects precede the
# ordinary libraries on the linker's command line, and so replace their originals.
set(tree ${CMAKE_CURRENT_BINARY_DIR}/tree)
set(changes ${CMAKE_CURRENT_SOURCE_DIR}/changes.cmake)
set(script ${CMAKE_CURRENT_SOURCE_DIR}/change_file.cmake)

function(insert file)
  set(changed ${changed} ${file} PARENT_SCOPE)
endfunction()
include(${changes})
list(REMOVE_DUPLICATES changed)
foreach(file ${changed})
  add_custom_command(OUTPUT ${tree}/${file} DEPENDS ${CMAKE_SOURCE_DIR}/${file} ${changes} ${script}
                     COMMAND ${CMAKE_COMMAND} -DFILE=${file} -DTREE=${tree} -P ${script}
                     WORKING_DIRECTORY ${CMAKE_SOURCE_DIR} VERBATIM)
endforeach()
set(schema ${tree}/proto/schema/metadata)
add_custom_command(OUTPUT ${schema}.pb-c.c ${schema}.pb-c.h DEPENDS ${schema}.proto
                   COMMAND ${PROTOC} --proto_path=${tree} --proto_path=${CMAKE_SOURCE_DIR} --c_out=${tree} ${schema}.proto VERBATIM)
set_source_files_properties(${schema}.pb-c.c PROPERTIES COMPILE_OPTIONS -w)

# These files depend on a constant or on the size of a struct that changes. The test style/layout checks the list.
set(dependents node/app/definitions_file.c node/cluster/metadata/log/metadata_apply.c node/cluster/metadata/metadata.c
    node/cluster/recovery/restored_metadata.c node/env/env.c node/rpc/rpc.c)
list(REMOVE_ITEM dependents ${changed})
list(TRANSFORM dependents PREPEND ${CMAKE_SOURCE_DIR}/)
list(TRANSFORM changed PREPEND ${tree}/)

# A program that links this target is the next version. Its own sources still see the headers of this one.
add_library(next_version OBJECT next.c ${changed} ${dependents} ${schema}.pb-c.c)
target_include_directories(next_version BEFORE PRIVATE ${tree})
target_link_libraries(next_version PUBLIC app)

add_executable(flotillad_next ${CMAKE_SOURCE_DIR}/node/app/main.c ${CMAKE_SOURCE_DIR}/proto/version.c)
target_compile_definitions(flotillad_next PRIVATE FLOTILLA_VERSION="${FLOTILLA_VERSION}+next")
target_link_libraries(flotillad_next PRIVATE next_version console_files)
target_link_options(flotillad_next PRIVATE ${PORTABLE_RUNTIME})
set_target_properties(flotillad_next PROPERTIES OUTPUT_NAME flotillad RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/next)
