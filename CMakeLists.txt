cmake_minimum_required(VERSION 3.25...4.4) # The container image is built with the tools of Debian 12 (decision 69).
# The test style/version lists the files that must repeat the version. The packaging scripts read it from the cache.
set(FLOTILLA_VERSION 1.0.0 CACHE INTERNAL "")
string(REPLACE - ~ FLOTILLA_PACKAGE_VERSION ${FLOTILLA_VERSION}) # dpkg and pkg-config sort 1.2.3~rc.1 before 1.2.3
string(REGEX REPLACE "-.*" "" numeric_version ${FLOTILLA_VERSION})
project(flotilla VERSION ${numeric_version} LANGUAGES C CXX)

set(CMAKE_C_STANDARD 23)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_CXX_STANDARD 23) # only for the formats in schema/ whose libraries are written in C++
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE Release)
endif()
set(FLOTILLA_SANITIZE "" CACHE STRING "Sanitizers to build with, e.g. address,undefined")
option(FLOTILLA_PRODUCTION "Build for packages and benchmarks: no sabotage, link-time optimization and full debug information" OFF)
set(FLOTILLA_PROFILE "" CACHE PATH "Directory of a profile from ./run profile, for profile-guided optimization with GCC")
option(FLOTILLA_TRAINING "Build programs that write FLOTILLA_PROFILE when they exit" OFF)
option(FLOTILLA_WERROR "Treat warnings as errors; for developers and CI, because new compilers add warnings" OFF)

find_program(CCACHE ccache)
if(CCACHE AND NOT FLOTILLA_PROFILE AND NOT FLOTILLA_PRODUCTION) # ccache can rewrite the paths that a program records
  set(CMAKE_C_COMPILER_LAUNCHER ${CCACHE})
  set(CMAKE_CXX_COMPILER_LAUNCHER ${CCACHE})
endif()

add_compile_definitions(_GNU_SOURCE)
set_source_files_properties(proto/version.c PROPERTIES COMPILE_DEFINITIONS FLOTILLA_VERSION="${FLOTILLA_VERSION}")
# The compiler reads this flag from a file. The command lines then do not depend on FLOTILLA_WERROR, so switching it
# rebuilds nothing and affects only the files that are compiled afterwards.
file(GENERATE OUTPUT werror.flag CONTENT "$<IF:$<BOOL:${FLOTILLA_WERROR}>,-Werror,-Wno-error>\n")
add_compile_options(-Wall -Wextra -Wconversion -Wshadow -Wformat-security
                    "$<$<COMPILE_LANGUAGE:C>:-Wstrict-prototypes;-Wmissing-prototypes>"
                    $<$<COMPILE_LANGUAGE:CXX>:-Wmissing-declarations>
                    @${CMAKE_BINARY_DIR}/werror.flag -fno-omit-frame-pointer)
# Replicas on different architectures must compute the same results. Unlike x86-64, arm64 has by default an unsigned char, and
# rounds a multiplication and an addition only once.
if(NOT CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64")
  add_compile_options(-fsigned-char -ffp-contract=off)
endif()
# From GCC 15 on, {0} clears only the first member of a union. protobuf-c initializes a oneof in that way, and its parser
# follows the pointer of any other member.
if(CMAKE_C_COMPILER_ID STREQUAL "GNU" AND CMAKE_C_COMPILER_VERSION VERSION_GREATER_EQUAL 15)
  add_compile_options($<$<COMPILE_LANGUAGE:C>:-fzero-init-padding-bits=unions>)
endif()
# Line tables (-g1) are enough for stack traces and profiles. Full debug information makes the build 20 % slower.
set(CMAKE_C_FLAGS_RELEASE "-O2 -g1")
set(CMAKE_CXX_FLAGS_RELEASE "${CMAKE_C_FLAGS_RELEASE}")
# The build type Dev has no optimization, which halves the time to compile (decision 69).
set(CMAKE_C_FLAGS_DEV "-O0 -g1")
set(CMAKE_CXX_FLAGS_DEV "${CMAKE_C_FLAGS_DEV}")
# The build type Fuzz is for clang's libFuzzer. The simulated environment is not under test, so it gives no coverage.
file(CONFIGURE OUTPUT uncovered.txt CONTENT "src:*tests/sim/*\nsrc:*tests/unit/*\nsrc:*tests/fuzz/support/cost.c\n")
set(CMAKE_C_FLAGS_FUZZ "-O1 -g1 -fsanitize-coverage-ignorelist=${CMAKE_BINARY_DIR}/uncovered.txt")
set(CMAKE_CXX_FLAGS_FUZZ "${CMAKE_C_FLAGS_FUZZ}")
if(FLOTILLA_SANITIZE)
  add_compile_options(-fsanitize=${FLOTILLA_SANITIZE} -fno-sanitize-recover=all)
  add_link_options(-fsanitize=${FLOTILLA_SANITIZE})
endif()

# Optimized builds are hardened. The recorded options let tests/packaging/hardening.sh check what has no symbol. Only one
# file that every program links records them, because ccache cannot share such an object between checkouts.
if(CMAKE_BUILD_TYPE MATCHES "^(Release|RelWithDebInfo|MinSizeRel)$" AND NOT FLOTILLA_SANITIZE)
  set(stack_protection -fstack-protector-strong -fstack-clash-protection)
  set_source_files_properties(proto/version.c PROPERTIES COMPILE_OPTIONS -frecord-gcc-switches)
  add_compile_options(${stack_protection} "SHELL:-U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2")
  add_link_options(${stack_protection} -frecord-gcc-switches -Wl,-z,relro,-z,now,-z,noexecstack)
  string(APPEND CMAKE_C_FLAGS " -fPIE") # precedes the -fPIC of a library, which overrides it
  string(APPEND CMAKE_CXX_FLAGS " -fPIE")
  string(APPEND CMAKE_EXE_LINKER_FLAGS " -pie")
endif()

# Link-time optimization (LTO) makes the node about 10 % faster, but every link takes a minute. The libraries contain
# both LTO and ordinary code, and all programs other than the node link the ordinary code.
set(FLOTILLA_LTO OFF)
if(FLOTILLA_PRODUCTION)
  add_compile_definitions(FLOTILLA_PRODUCTION)
  add_compile_options(-g) # a core dump from a user's node must be readable
  # The programs must not depend on the directory of the build (decision 67). With DWARF 5, the assembler of Debian 12
  # records it in objects that also have LTO code, in spite of the maps. LTO compiles while it links, so both steps need them.
  set(reproducible -gdwarf-4 -ffile-prefix-map=${CMAKE_SOURCE_DIR}=. -ffile-prefix-map=${CMAKE_BINARY_DIR}=.)
  add_compile_options(${reproducible} -Werror=date-time)
  add_link_options(${reproducible})
  if(CMAKE_C_COMPILER_ID STREQUAL "GNU")
    set(FLOTILLA_LTO ON)
    add_link_options(-fno-lto)
  endif()
else()
  # With the default linker, the hundreds of test programs take longer to link than the node takes to compile.
  include(CheckLinkerFlag)
  check_linker_flag(C -fuse-ld=mold HAS_MOLD)
  if(HAS_MOLD)
    add_link_options(-fuse-ld=mold)
  endif()
endif()

# Code that the training did not run is optimized as usual. GCC rejects the profile of a function that has changed.
if(FLOTILLA_TRAINING)
  add_compile_options(-fprofile-generate=${FLOTILLA_PROFILE} -fprofile-prefix-path=${CMAKE_BINARY_DIR})
  add_link_options(-fprofile-generate)
elseif(FLOTILLA_PROFILE)
  add_compile_options(-fprofile-use=${FLOTILLA_PROFILE} -fprofile-prefix-path=${CMAKE_BINARY_DIR}
                      -fprofile-partial-training -fprofile-correction -Wno-missing-profile)
endif()

function(compile_for_both target)
  if(FLOTILLA_LTO)
    target_compile_options(${target} PRIVATE -flto -ffat-lto-objects)
  endif()
endfunction()

function(optimise_across_files program)
  if(FLOTILLA_LTO)
    get_target_property(options ${program} LINK_OPTIONS)
    list(REMOVE_ITEM options -fno-lto) # in any position, this option disables gcc's linker plugin
    set_target_properties(${program} PROPERTIES LINK_OPTIONS "${options};-flto=auto")
  endif()
endfunction()

# A compiler that is not the distribution's has a newer runtime library than the hosts on which the packages are installed.
execute_process(COMMAND ${CMAKE_CXX_COMPILER} -print-file-name=libstdc++.a OUTPUT_VARIABLE cxx_runtime)
if(NOT cxx_runtime MATCHES "^/usr/(lib|bin)" AND NOT FLOTILLA_SANITIZE)
  set(PORTABLE_RUNTIME -static-libstdc++ -static-libgcc)
endif()

find_package(PkgConfig REQUIRED)
pkg_check_modules(UV REQUIRED IMPORTED_TARGET libuv)
pkg_check_modules(PROTOBUF_C REQUIRED IMPORTED_TARGET libprotobuf-c)
pkg_check_modules(MICROHTTPD REQUIRED IMPORTED_TARGET libmicrohttpd)
pkg_check_modules(GNUTLS REQUIRED IMPORTED_TARGET gnutls) # the TLS library of libmicrohttpd
pkg_check_modules(JANSSON REQUIRED IMPORTED_TARGET jansson)
pkg_check_modules(LZ4 REQUIRED IMPORTED_TARGET liblz4)
pkg_check_modules(ZSTD REQUIRED IMPORTED_TARGET libzstd)
pkg_check_modules(ZLIB REQUIRED IMPORTED_TARGET zlib)
pkg_check_modules(CRYPTO REQUIRED IMPORTED_TARGET libcrypto)
pkg_check_modules(SSL REQUIRED IMPORTED_TARGET libssl)
pkg_check_modules(CJOSE REQUIRED IMPORTED_TARGET cjose)
pkg_check_modules(CURL REQUIRED IMPORTED_TARGET libcurl)
pkg_check_modules(PCRE2 REQUIRED IMPORTED_TARGET libpcre2-8)
pkg_check_modules(SODIUM REQUIRED IMPORTED_TARGET libsodium)
pkg_check_modules(RDKAFKA REQUIRED IMPORTED_TARGET rdkafka) # these two are only for `flotilla migrate`
pkg_check_modules(RABBITMQ REQUIRED IMPORTED_TARGET librabbitmq)
find_library(SNAPPY_LIBRARY snappy REQUIRED)
find_library(ISAL_LIBRARY isal REQUIRED)
find_library(JQ_LIBRARY jq REQUIRED)
pkg_check_modules(YAML REQUIRED IMPORTED_TARGET yaml-0.1)
find_package(Threads REQUIRED)
include(packaging/libraft.cmake)

# The protobuf code is generated from a directory's *.proto at build time.
find_program(PROTOC NAMES protoc protoc-c REQUIRED) # protoc-c is deprecated; protoc needs the plugin protoc-gen-c
set(GENERATED ${CMAKE_BINARY_DIR}/generated)
function(protobuf_library target directory)
  file(GLOB files CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/${directory}/*.proto)
  add_library(${target} STATIC)
  foreach(file ${files})
    get_filename_component(name ${file} NAME_WE)
    add_custom_command(
      OUTPUT ${GENERATED}/${directory}/${name}.pb-c.c ${GENERATED}/${directory}/${name}.pb-c.h
      COMMAND ${CMAKE_COMMAND} -E make_directory ${GENERATED}/${directory}
      COMMAND ${PROTOC} --proto_path=${CMAKE_SOURCE_DIR} --c_out=${GENERATED} ${directory}/${name}.proto
      DEPENDS ${files}
      WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
    target_sources(${target} PRIVATE ${GENERATED}/${directory}/${name}.pb-c.c)
  endforeach()
  target_compile_options(${target} PRIVATE -w)
  target_include_directories(${target} PUBLIC ${GENERATED})
  target_link_libraries(${target} PUBLIC PkgConfig::PROTOBUF_C)
  compile_for_both(${target})
endfunction()
protobuf_library(messages proto/schema)

# One static library per layer. A layer links only the layers listed before it, as in docs/architecture.md.
function(layer name directory)
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/${directory}/*.c)
  list(FILTER sources EXCLUDE REGEX "/main\\.c$")
  add_library(${name} STATIC ${sources})
  target_include_directories(${name} PUBLIC ${CMAKE_SOURCE_DIR})
  target_link_libraries(${name} PUBLIC ${ARGN})
  compile_for_both(${name})
endfunction()

layer(proto proto messages PkgConfig::LZ4 PkgConfig::ZSTD PkgConfig::ZLIB ${SNAPPY_LIBRARY} ${ISAL_LIBRARY}
      PkgConfig::CRYPTO PkgConfig::JANSSON)
add_subdirectory(schema/json)
add_subdirectory(schema/protobuf)
add_subdirectory(schema/avro)
layer(base node/base proto m PkgConfig::SODIUM)
layer(selector node/selector base PkgConfig::JANSSON)
layer(env node/env base PkgConfig::UV PkgConfig::SSL PkgConfig::CURL Threads::Threads)
layer(net node/net env)
layer(storage node/storage env)
layer(config node/config storage PkgConfig::YAML)
layer(security node/security config PkgConfig::JANSSON PkgConfig::CJOSE PkgConfig::CURL)
layer(bucket node/bucket security)
layer(remote node/remote bucket)
layer(rpc node/rpc net security)
layer(consensus node/consensus rpc storage libraft)
layer(cluster node/cluster consensus selector schema_avro schema_json schema_protobuf)
layer(partition node/partition cluster remote)
layer(coordinator node/coordinator partition PkgConfig::PCRE2)
layer(transaction node/transaction coordinator)
layer(queue node/queue partition)
layer(archive node/archive transaction queue)
layer(session node/session cluster)
layer(service node/service session archive)
layer(monitor node/monitor service)
layer(api node/api monitor PkgConfig::JANSSON)
layer(frontend node/frontend/common api PkgConfig::MICROHTTPD PkgConfig::GNUTLS)
include(node/frontend/protocols.cmake)
layer(app node/app frontend)
target_sources(app PRIVATE ${GENERATED}/frontends.c ${GENERATED}/protocols.c)

include(client/console/embed.cmake)
add_executable(flotillad node/app/main.c)
target_link_libraries(flotillad PRIVATE app console_files)
target_link_options(flotillad PRIVATE ${PORTABLE_RUNTIME})
optimise_across_files(flotillad)

file(GLOB_RECURSE CLIENT_SOURCES CONFIGURE_DEPENDS client/core/*.c client/driver/*.c client/api/*.c client/context/*.c)
add_library(flotilla_client STATIC ${CLIENT_SOURCES})
target_include_directories(flotilla_client PUBLIC client/include PRIVATE ${CMAKE_SOURCE_DIR})
target_link_libraries(flotilla_client PUBLIC proto PkgConfig::JANSSON PkgConfig::UV PkgConfig::SSL Threads::Threads)
include(client/packaging/libflotilla.cmake)

# Small complete programs that use only the public header.
file(GLOB EXAMPLES CONFIGURE_DEPENDS client/examples/*.c)
pkg_check_modules(SQLITE IMPORTED_TARGET sqlite3) # optional: only the accounts example needs it
add_custom_target(examples)
foreach(example ${EXAMPLES})
  get_filename_component(name ${example} NAME_WE)
  if(name STREQUAL "accounts" AND NOT SQLITE_FOUND)
    continue()
  endif()
  add_executable(example_${name} ${example})
  target_link_libraries(example_${name} PRIVATE flotilla_client)
  add_dependencies(examples example_${name})
  if(name STREQUAL "accounts")
    target_link_libraries(example_${name} PRIVATE PkgConfig::SQLITE)
  endif()
endforeach()

file(GLOB_RECURSE CLI_SOURCES CONFIGURE_DEPENDS client/cli/*.c)
list(FILTER CLI_SOURCES EXCLUDE REGEX "/main\\.c$")
# The command-line tool without main(). Cluster tests use the same code to start and verify clusters.
add_library(cli STATIC ${CLI_SOURCES})
# The tool links the node's code: `flotilla log` reads its files, and `doctor`, `init` and `apply` parse its settings.
target_link_libraries(cli PUBLIC flotilla_client app PkgConfig::JANSSON PkgConfig::YAML ${JQ_LIBRARY}
                                 PkgConfig::RDKAFKA PkgConfig::RABBITMQ)
add_executable(flotilla client/cli/main.c)
target_link_libraries(flotilla PRIVATE cli)
target_link_options(flotilla PRIVATE -Wl,--as-needed ${PORTABLE_RUNTIME})

# The entry point of the self-contained archive (packaging/dist.sh).
add_executable(launcher EXCLUDE_FROM_ALL packaging/launcher.c)
target_link_options(launcher PRIVATE -static-pie -s)

# cmake --install build/production --prefix /usr/local (the library: client/packaging/libflotilla.cmake)
include(GNUInstallDirs)
function(install_program program directory component)
  install(CODE "execute_process(COMMAND [[${CMAKE_SOURCE_DIR}/packaging/no_sabotage.sh]] [[$<TARGET_FILE:${program}>]]
                                COMMAND_ERROR_IS_FATAL ANY)" COMPONENT ${component})
  install(TARGETS ${program} RUNTIME DESTINATION ${directory} COMPONENT ${component})
endfunction()
install_program(flotilla ${CMAKE_INSTALL_BINDIR} tool)
install_program(flotillad ${CMAKE_INSTALL_SBINDIR} node)
install(FILES docs/man/flotilla.1 DESTINATION ${CMAKE_INSTALL_MANDIR}/man1 COMPONENT tool)
# Shell completions are installed where each shell loads them automatically.
foreach(shell bash zsh fish)
  add_custom_command(OUTPUT completion/${shell} DEPENDS flotilla VERBATIM
    COMMAND ${CMAKE_COMMAND} -E make_directory completion
    COMMAND flotilla completion ${shell} > completion/${shell})
  list(APPEND COMPLETIONS completion/${shell})
endforeach()
add_custom_target(completions ALL DEPENDS ${COMPLETIONS})
install(FILES ${CMAKE_BINARY_DIR}/completion/bash RENAME flotilla
  DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions COMPONENT tool OPTIONAL)
install(FILES ${CMAKE_BINARY_DIR}/completion/zsh RENAME _flotilla
  DESTINATION ${CMAKE_INSTALL_DATADIR}/zsh/vendor-completions COMPONENT tool OPTIONAL)
install(FILES ${CMAKE_BINARY_DIR}/completion/fish RENAME flotilla.fish
  DESTINATION ${CMAKE_INSTALL_DATADIR}/fish/vendor_completions.d COMPONENT tool OPTIONAL)
install(FILES docs/man/libflotilla.3 DESTINATION ${CMAKE_INSTALL_MANDIR}/man3 COMPONENT development)
install(FILES docs/man/flotillad.8 DESTINATION ${CMAKE_INSTALL_MANDIR}/man8 COMPONENT node)
install(FILES docs/alerts.yml docs/dashboard.json DESTINATION ${CMAKE_INSTALL_DATADIR}/flotilla COMPONENT node)
foreach(component node tool)
  install(FILES LICENSE NOTICE DESTINATION ${CMAKE_INSTALL_DATADIR}/doc/flotilla-${component} COMPONENT ${component})
endforeach()
include(docker/debian/packages.cmake)

enable_testing()
add_subdirectory(tests)
