# Defines the target `libraft`: the static library of libraft 0.15 (docs/decisions/0035-libraft.md).
set(FLOTILLA_LIBRAFT_PREFIX "" CACHE PATH "Installation prefix of libraft 0.15; empty: use the system's libraft")

function(find_libraft)
  if(FLOTILLA_LIBRAFT_PREFIX)
    set(only_prefix PATHS ${FLOTILLA_LIBRAFT_PREFIX} NO_DEFAULT_PATH)
  endif()
  find_library(archive libraft.a NO_CACHE ${only_prefix} PATH_SUFFIXES lib/${CMAKE_LIBRARY_ARCHITECTURE} lib64 lib)
  find_path(headers raft.h NO_CACHE ${only_prefix} PATH_SUFFIXES include)

  # Only the pkg-config file states the version. Its paths are wrong in an unpacked package, so they are not used.
  get_filename_component(directory "${archive}" DIRECTORY)
  if(archive AND headers AND EXISTS ${directory}/pkgconfig/raft.pc)
    file(STRINGS ${directory}/pkgconfig/raft.pc version REGEX "^Version:")
    string(REGEX REPLACE "^Version: *" "" version "${version}")
    set(problem "${archive} is version ${version}")
  else()
    set(problem "libraft.a, raft.h or pkgconfig/raft.pc was not found")
  endif()
  if(NOT version MATCHES "^0\\.15\\.")
    message(FATAL_ERROR "Flotilla needs the static library of libraft 0.15, but ${problem}. "
                        "Other versions have a different API. Build with `./run build`, which provides the right one, "
                        "or install https://github.com/canonical/raft at tag v0.15.0 into a directory and pass "
                        "-DFLOTILLA_LIBRAFT_PREFIX=DIRECTORY to cmake.")
  endif()

  add_library(libraft STATIC IMPORTED)
  set_target_properties(libraft PROPERTIES IMPORTED_LOCATION ${archive} INTERFACE_INCLUDE_DIRECTORIES ${headers}
                                           INTERFACE_LINK_LIBRARIES PkgConfig::LZ4)
endfunction()

find_libraft()
