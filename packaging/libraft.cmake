# Defines the target `libraft`, which is compiled from the unmodified source of libraft 0.15 (docs/decisions/0006-libraft.md).
# It gets the options of the whole build, so sanitizers, coverage and link-time optimization include it.
set(FLOTILLA_LIBRAFT_DOWNLOAD ${CMAKE_BINARY_DIR}/libraft CACHE PATH "Where packaging/libraft.sh unpacks the source of libraft")

function(add_libraft)
  execute_process(COMMAND ${CMAKE_SOURCE_DIR}/packaging/libraft.sh ${FLOTILLA_LIBRAFT_DOWNLOAD}
                  OUTPUT_VARIABLE directory OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
  set(FLOTILLA_LIBRAFT_SOURCE ${directory} CACHE INTERNAL "The verified source of libraft")

  # Flotilla supplies the storage and the network, so it needs only the algorithm.
  file(GLOB sources RELATIVE ${directory}/src ${directory}/src/*.c)
  list(FILTER sources EXCLUDE REGEX "^(uv.*|compress|fixture|syscall)\\.c$")
  list(TRANSFORM sources PREPEND ${directory}/src/)

  add_library(libraft STATIC ${sources})
  set_target_properties(libraft PROPERTIES OUTPUT_NAME raft)
  target_include_directories(libraft SYSTEM PUBLIC ${directory}/include)
  target_compile_options(libraft PRIVATE -fno-strict-aliasing -w) # Its own build has the first option. We cannot fix its warnings.
  compile_for_both(libraft)
  if(FLOTILLA_PRODUCTION) # The programs must not depend on the place of the source (decision 67).
    target_compile_options(libraft PUBLIC -ffile-prefix-map=${directory}=libraft)
    target_link_options(libraft PUBLIC -ffile-prefix-map=${directory}=libraft)
  endif()
endfunction()

add_libraft()
