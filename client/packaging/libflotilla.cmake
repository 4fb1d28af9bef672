# Defines the installed client library: libflotilla.so, libflotilla.a, the header, and the pkg-config and CMake files. Both
# libraries contain all of the client's code and export only the functions of the public headers.
include(GNUInstallDirs)
set(FLOTILLA_PUBLIC_SYMBOLS "flotilla_[a-z]*") # excludes flotilla__*, the generated protobuf code
set(libflotilla_objects $<TARGET_OBJECTS:flotilla_client> $<TARGET_OBJECTS:proto> $<TARGET_OBJECTS:messages>)
set_target_properties(flotilla_client proto messages PROPERTIES POSITION_INDEPENDENT_CODE ON)

file(WRITE ${CMAKE_BINARY_DIR}/libflotilla.map "FLOTILLA_${PROJECT_VERSION_MAJOR} { global: ${FLOTILLA_PUBLIC_SYMBOLS}; local: *; };\n")
add_library(flotilla_shared SHARED ${libflotilla_objects})
set_target_properties(flotilla_shared PROPERTIES OUTPUT_NAME flotilla LINKER_LANGUAGE C VERSION ${PROJECT_VERSION} SOVERSION
                                                 ${PROJECT_VERSION_MAJOR})
target_link_options(flotilla_shared PRIVATE -Wl,--version-script=${CMAKE_BINARY_DIR}/libflotilla.map)
# The thread of an abandoned name lookup can outlive its client, so dlclose must not unload the code.
target_link_options(flotilla_shared PRIVATE -Wl,-z,nodelete)
if(NOT FLOTILLA_SANITIZE) # only programs link the sanitizers' runtime
  target_link_options(flotilla_shared PRIVATE -Wl,--no-undefined)
endif()
target_link_libraries(
  flotilla_shared PRIVATE PkgConfig::UV PkgConfig::PROTOBUF_C PkgConfig::LZ4 PkgConfig::ZSTD PkgConfig::ZLIB
                          PkgConfig::JANSSON PkgConfig::SSL PkgConfig::CRYPTO ${SNAPPY_LIBRARY} ${ISAL_LIBRARY} Threads::Threads)

# An archive cannot hide symbols, so the objects are linked into one, in which all private symbols are made local.
set(joined ${CMAKE_BINARY_DIR}/libflotilla.o)
add_custom_command(
  OUTPUT ${CMAKE_BINARY_DIR}/libflotilla.a
  COMMAND ${CMAKE_LINKER} -r -o ${joined} ${libflotilla_objects}
  COMMAND ${CMAKE_OBJCOPY} --wildcard --keep-global-symbol=${FLOTILLA_PUBLIC_SYMBOLS} --remove-section=.gnu.lto_*
          --remove-section=.gnu.debuglto_* ${joined}
  COMMAND ${CMAKE_COMMAND} -E rm -f ${CMAKE_BINARY_DIR}/libflotilla.a
  COMMAND ${CMAKE_AR} qcs ${CMAKE_BINARY_DIR}/libflotilla.a ${joined}
  DEPENDS flotilla_client proto messages ${libflotilla_objects}
  COMMAND_EXPAND_LISTS VERBATIM)
add_custom_target(flotilla_static ALL DEPENDS ${CMAKE_BINARY_DIR}/libflotilla.a)

configure_file(client/packaging/flotilla.pc.in flotilla.pc @ONLY)
configure_file(client/packaging/flotilla-uninstalled.pc.in flotilla-uninstalled.pc @ONLY)
include(CMakePackageConfigHelpers)
configure_package_config_file(client/packaging/flotilla-config.cmake.in flotilla-config.cmake
                              INSTALL_DESTINATION ${CMAKE_INSTALL_LIBDIR}/cmake/flotilla
                              PATH_VARS CMAKE_INSTALL_INCLUDEDIR CMAKE_INSTALL_LIBDIR)
write_basic_package_version_file(flotilla-config-version.cmake COMPATIBILITY SameMajorVersion)

install(TARGETS flotilla_shared LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT library
                                        NAMELINK_COMPONENT development)
install(FILES ${CMAKE_BINARY_DIR}/libflotilla.a DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT development)
install(FILES client/include/flotilla.h client/include/flotilla_admin.h client/include/flotilla_queues.h
              client/include/flotilla_schemas.h client/include/flotilla_transactions.h
        DESTINATION ${CMAKE_INSTALL_INCLUDEDIR} COMPONENT development)
install(FILES ${CMAKE_BINARY_DIR}/flotilla.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig COMPONENT development)
install(FILES ${CMAKE_BINARY_DIR}/flotilla-config.cmake ${CMAKE_BINARY_DIR}/flotilla-config-version.cmake
        DESTINATION ${CMAKE_INSTALL_LIBDIR}/cmake/flotilla COMPONENT development)
