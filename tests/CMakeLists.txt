# The libraries that inject faults define functions that _FORTIFY_SOURCE would redefine, and tests ignore some results.
add_compile_options(-Wp,-U_FORTIFY_SOURCE)

# test(NAME [LONG] [HEAVY] [ALONE] [SIMULATED] [NEEDS TARGET...] COMMAND PROGRAM ARGUMENT...) registers a test.
#
# PROGRAM is a target, or the path of a script in this directory. The target needs_NAME, with underscores for slashes, builds it
# and the targets of NEEDS. All tests run in parallel, each with its own ports. A test fails if it loses a node, and exits
# with 77 to be skipped.
#
#   LONG       The test runs only in `./run test --all`. Use it for a test that takes more than a few seconds.
#   HEAVY      The test keeps two cores busy, so fewer others run beside it.
#   ALONE      The test limits how long clients may pause, so no other runs beside it.
#   SIMULATED  The test kills simulated processes. They do not free their memory, so leak detection is off.
function(test name)
  cmake_parse_arguments(PARSE_ARGV 1 test "LONG;HEAVY;ALONE;SIMULATED" "" "NEEDS;COMMAND")
  list(POP_FRONT test_COMMAND program)
  if(TARGET ${program})
    list(APPEND test_NEEDS ${program})
    set(program $<TARGET_FILE:${program}>)
  else()
    set(program ${CMAKE_CURRENT_SOURCE_DIR}/${program})
  endif()
  set(runner ${CMAKE_CURRENT_SOURCE_DIR}/runner)
  add_test(NAME ${name} COMMAND ${runner}/with_ports ${runner}/watch_nodes ${program} ${test_COMMAND})
  string(REPLACE / _ needs needs/${name})
  add_custom_target(${needs})
  if(test_NEEDS)
    add_dependencies(${needs} ${test_NEEDS})
  endif()

  # No test uses the developer's own context or credentials. The tool ignores a variable that is empty.
  set(environment FLOTILLA_CONTEXT=none FLOTILLA_LOCAL_DIR= FLOTILLA_CA_FILE= FLOTILLA_SERVER_NAME= FLOTILLA_CERT_FILE=
      FLOTILLA_KEY_FILE= FLOTILLA_USER= FLOTILLA_PASSWORD_FILE= FLOTILLA_TOKEN_FILE= FLOTILLA_MECHANISM=
      AWS_EC2_METADATA_DISABLED=true)
  if(test_SIMULATED)
    list(APPEND environment ASAN_OPTIONS=detect_leaks=0:abort_on_error=1)
  endif()
  # A timeout only ends a test that hangs. It must be far above what the test takes on a busy machine.
  set_tests_properties(${name} PROPERTIES ENVIRONMENT "${environment}" SKIP_RETURN_CODE 77 TIMEOUT 900)
  if(test_LONG)
    set_tests_properties(${name} PROPERTIES LABELS long TIMEOUT 2400)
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

set(BUILD ${CMAKE_BINARY_DIR}) # Most scripts take it as an argument.
set(PROGRAMS flotilla flotillad)

# tests/unit mirrors node/. Each tests/unit/LAYER/**/test_*.c is one cmocka program that links that layer and the
# helper_*.c files at the top of its folder.
find_library(CMOCKA_LIBRARY cmocka REQUIRED)

function(unit_tests layer)
  set(directory ${CMAKE_CURRENT_SOURCE_DIR}/unit/${layer})
  file(GLOB_RECURSE programs CONFIGURE_DEPENDS RELATIVE ${directory} ${directory}/test_*.c)
  file(GLOB helpers CONFIGURE_DEPENDS ${directory}/helper_*.c)
  if(helpers) # compiled once for all programs of the layer
    add_library(unit_${layer}_helpers OBJECT ${helpers})
    target_include_directories(unit_${layer}_helpers PRIVATE ${CMAKE_SOURCE_DIR})
    target_compile_definitions(unit_${layer}_helpers PRIVATE GOLDEN_DIR="${CMAKE_SOURCE_DIR}/tests/golden")
    target_link_libraries(unit_${layer}_helpers PRIVATE ${ARGN})
    set(helpers $<TARGET_OBJECTS:unit_${layer}_helpers>)
  endif()
  foreach(program ${programs})
    # kafka/test_fetch.c becomes the test unit/frontend/kafka/fetch and the target unit_frontend_kafka_fetch.
    string(REGEX REPLACE "test_([^/]*)\\.c$" "\\1" name unit/${layer}/${program})
    string(REPLACE / _ target ${name})
    add_executable(${target} ${directory}/${program} ${helpers})
    target_include_directories(${target} PRIVATE ${CMAKE_SOURCE_DIR})
    target_compile_definitions(${target} PRIVATE GOLDEN_DIR="${CMAKE_SOURCE_DIR}/tests/golden")
    target_link_libraries(${target} PRIVATE ${ARGN} ${CMOCKA_LIBRARY})
    target_compile_options(${target} PRIVATE -O0) # optimizing a test takes longer than running it
    file(STRINGS ${directory}/${program} simulated
         REGEX "tests/sim/env/env_sim.h|helper_simulated.h|helper_nodes.h|_kill_node|sim_host_(kill|crash)")
    if(simulated)
      test(${name} SIMULATED COMMAND ${target})
    else()
      test(${name} COMMAND ${target})
    endif()
  endforeach()
endfunction()

# The simulated environment: hosts on one virtual clock, see sim/env/env_sim.h.
file(GLOB SIM_SOURCES CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/sim/env/*.c)
add_library(sim_env STATIC ${SIM_SOURCES})
target_include_directories(sim_env PUBLIC ${CMAKE_SOURCE_DIR})
target_link_libraries(sim_env PUBLIC env)

# The simulator, `sim`, runs clusters and their clients from one seed: see docs/internals/simulation.md.
file(GLOB_RECURSE SIMULATOR_SOURCES CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/sim/*.c)
list(FILTER SIMULATOR_SOURCES EXCLUDE REGEX "/sim/(env/.*|consensus/.*|main\\.c)$")
add_library(simulator STATIC ${SIMULATOR_SOURCES})
target_link_libraries(simulator PUBLIC sim_env app flotilla_client)
add_executable(sim sim/main.c)
target_link_libraries(sim PRIVATE simulator)
set_target_properties(sim PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
test(sim/cluster LONG HEAVY SIMULATED COMMAND sim --ci --jobs 2) # also runs new seeds
test(sim/cluster_sample HEAVY SIMULATED COMMAND sim --seeds 1..24 --jobs 2)
test(sim/cores_lost_majority LONG HEAVY SIMULATED
     COMMAND sim --cores 2 --scenario lost-majority --seeds 1..12 --nodes 3 --duration-ms 1500 --jobs 2 --no-reduce)
test(sim/pauses LONG HEAVY SIMULATED COMMAND sim --pauses --seeds 1..8 --nodes 3 --jobs 2 --no-reduce)
test(sim/pauses_more_nodes LONG HEAVY SIMULATED COMMAND sim --pauses --seeds 13..16 --jobs 2 --no-reduce)
test(sim/pauses_backup LONG HEAVY SIMULATED COMMAND sim --pauses --backup --seeds 1..4 --nodes 3 --jobs 2 --no-reduce)
test(sim/unknown_sabotage_is_rejected COMMAND sim --sabotage --only no_such_sabotage)
set_tests_properties(sim/unknown_sabotage_is_rejected PROPERTIES WILL_FAIL TRUE)
if(NOT FLOTILLA_SANITIZE) # Sabotage (a deliberately injected bug) tests the checkers, so sanitizers add nothing.
  test(sim/cluster_sabotage LONG HEAVY COMMAND sim --sabotage --runs 200 --jobs 2)
endif()

# Generates keys and certificates at run time, for the tests of any layer.
add_library(test_certificates STATIC unit/support/keys/certificates.c)
target_link_libraries(test_certificates PUBLIC env)

unit_tests(proto base)
unit_tests(schema schema_avro schema_json schema_protobuf)
unit_tests(base base)
unit_tests(selector selector)
unit_tests(env env test_certificates)
unit_tests(sim sim_env)
target_sources(unit_sim_history PRIVATE sim/checkers/history.c sim/counters.c)
target_sources(unit_sim_group_history PRIVATE sim/checkers/group_history.c sim/checkers/history.c sim/counters.c)
target_sources(unit_sim_key_value_history PRIVATE sim/protocols/key_value_history.c sim/checkers/history.c sim/counters.c)
foreach(name votes scenario pair planned_stop frozen_node slow_disk rollout histories) # these run complete nodes in the simulator
  target_sources(unit_sim_${name} PRIVATE unit/sim/cluster_fixture.c)
  target_link_libraries(unit_sim_${name} PRIVATE simulator)
endforeach()
unit_tests(storage storage sim_env)
unit_tests(security security sim_env test_certificates)
unit_tests(rpc rpc sim_env test_certificates)
unit_tests(consensus consensus sim_env)
unit_tests(cluster cluster sim_env)
# These programs replace the consensus layer with an in-memory fake.
foreach(name access_wait leadership leave operations queue_changes queue_routing reassign replicas)
  target_sources(unit_cluster_${name} PRIVATE unit/cluster/fixture.c unit/cluster/fake_consensus.c
    unit/cluster/fake_rpc.c unit/cluster/fake_storage.c)
endforeach()
unit_tests(partition partition sim_env)
target_link_libraries(unit_partition_queue_log PRIVATE queue)
unit_tests(queue queue sim_env)
foreach(name faults moves)
  target_sources(unit_queue_move_${name} PRIVATE unit/queue/move/world.c)
endforeach()
target_sources(unit_queue_link PRIVATE unit/rpc/helper_nodes.c)
unit_tests(coordinator coordinator sim_env)
target_sources(unit_coordinator_single_node PRIVATE unit/coordinator/single_node.c)
unit_tests(transaction transaction)
# Complete nodes in one process, and clients for both protocols.
file(GLOB_RECURSE SUPPORT_SOURCES CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/unit/support/*.c)
list(FILTER SUPPORT_SOURCES EXCLUDE REGEX "/certificates\\.c$")
add_library(test_support STATIC ${SUPPORT_SOURCES})
set_source_files_properties(unit/support/permissions/rights.c PROPERTIES
                            COMPILE_DEFINITIONS PERMISSIONS_PAGE="${CMAKE_SOURCE_DIR}/docs/reference/permissions.md")
target_link_libraries(test_support PUBLIC app sim_env test_certificates ${CMOCKA_LIBRARY})
foreach(layer net config archive service frontend app)
  unit_tests(${layer} test_support)
endforeach()
add_library(login_attempt OBJECT unit/service/login/attempt.c)
target_link_libraries(login_attempt PRIVATE test_support)
foreach(name imported passwords sessions signatures tokens)
  target_link_libraries(unit_service_login_${name} PRIVATE login_attempt)
endforeach()
add_library(removal_fixture OBJECT unit/app/removal/fixture.c)
add_library(definitions_fixture OBJECT unit/app/definitions/fixture.c)
target_link_libraries(removal_fixture PRIVATE test_support)
target_link_libraries(definitions_fixture PRIVATE test_support)
foreach(name many_runs queues readers)
  target_link_libraries(unit_app_removal_${name} PRIVATE removal_fixture)
endforeach()
foreach(name apply rabbitmq)
  target_link_libraries(unit_app_definitions_${name} PRIVATE definitions_fixture)
endforeach()
target_sources(unit_service_login_tokens PRIVATE unit/security/helper_issuer.c)
target_sources(unit_frontend_amqp_security PRIVATE unit/security/helper_issuer.c)
target_sources(unit_frontend_nats_logins PRIVATE unit/security/helper_issuer.c)
unit_tests(client flotilla_client)
unit_tests(cli cli)

# tests/cluster runs real processes. The test_*.c files are cmocka programs that use harness.c; the scripts use
# the command-line tool.
add_library(cluster_harness OBJECT cluster/support/harness.c cluster/support/raw.c cluster/support/corruption.c cluster/support/disk_faults.c cluster/support/scrape.c cluster/support/crowd.c cluster/support/users.c cluster/support/membership.c)
target_link_libraries(cluster_harness PUBLIC cli PkgConfig::CURL ${CMOCKA_LIBRARY})
# Tests preload these libraries into a node. They use no sanitizers, whose runtime would have to be loaded first.
set(PRELOADED clock_fault crash_fault disk_fault sync_meter)
foreach(name ${PRELOADED})
  add_library(${name} MODULE cluster/support/${name}.c)
  set_target_properties(${name} PROPERTIES PREFIX "" LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}
                                           COMPILE_OPTIONS "-fno-sanitize=all" LINK_OPTIONS "-fno-sanitize=all")
  target_link_libraries(${name} PRIVATE ${CMAKE_DL_LIBS})
endforeach()
add_dependencies(disk_fault clock_fault)

set(LONG_CLUSTER_TESTS
    address_change alerts amplification apply backup_commands balance bucket catchup cli console console_login dashboard demo_keep dev disk disk_errors disk_snapshot disk_state
    encoded_messages freeze groups host_commands http_decoding http_faults http_fuzz http_streams init inspection instructions join keyed_bench
    kill leave many_partitions memory monitor namespaces one_answer operator_mistakes overload peer_attack peer_rotation pipe_faults
    queue_limits reassign replaced restore revocation runbooks schema_cli secrets secure_running shared_ports shares site_loss sqs_listener testssl trace users_and_acls wal
    text_search wal_cost webhook_faults)
set(HEAVY_CLUSTER_TESTS amplification demo demo_keep instructions keyed_bench many_partitions memory overload queue_limits site_loss wal_cost)
file(GLOB sources CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} cluster/test_*.c cluster/test_*.py cluster/test_*.sh)
foreach(source ${sources})
  string(REGEX REPLACE "^cluster/test_(.*)\\.[a-z]+$" "\\1" name ${source})
  set(options NEEDS ${PROGRAMS} ${PRELOADED} examples)
  if(name MATCHES "^(instructions|keyed_bench)$")
    list(APPEND options bench_cluster)
  endif()
  foreach(option LONG HEAVY)
    if(name IN_LIST ${option}_CLUSTER_TESTS)
      list(APPEND options ${option})
    endif()
  endforeach()
  if(source MATCHES "\\.c$")
    add_executable(cluster_${name} ${source})
    target_link_libraries(cluster_${name} PRIVATE cluster_harness)
    # The programs look for flotillad in their own directory.
    set_target_properties(cluster_${name} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
    test(cluster/${name} ${options} COMMAND cluster_${name})
  else()
    test(cluster/${name} ${options} COMMAND ${source} ${BUILD})
  endif()
endforeach()
target_link_libraries(cluster_peer_rotation PRIVATE test_certificates)
test(cluster/pipe_all LONG NEEDS ${PROGRAMS} COMMAND cluster/test_pipe.sh ${BUILD} --all)

# A sample runs one part of the long test of the same name.
test(cluster/backup_commands_sample NEEDS ${PROGRAMS} COMMAND cluster/test_backup_commands.py ${BUILD} test_list_verify_and_restart)
test(cluster/http_streams_sample NEEDS ${PROGRAMS} COMMAND cluster/test_http_streams.py ${BUILD} test_open_cluster)
test(cluster/many_partitions_sample NEEDS ${PROGRAMS}
     COMMAND cluster/test_many_partitions.py ${BUILD} --partitions 600 --file-limit 256)
test(cluster/trace_sample NEEDS ${PROGRAMS}
     COMMAND cluster/test_trace.py ${BUILD} test_three_nodes test_only_readable_messages_are_shown)
function(sample name case)
  test(cluster/${name}_sample NEEDS ${PROGRAMS} ${PRELOADED} COMMAND cluster_${name})
  set_property(TEST cluster/${name}_sample APPEND PROPERTY ENVIRONMENT ONLY_TEST=${case})
  # cmocka succeeds if the filter matches nothing, for example after the case was renamed.
  set_tests_properties(cluster/${name}_sample PROPERTIES FAIL_REGULAR_EXPRESSION "\] 0 test\(s\) run")
endfunction()
sample(catchup test_follower_catches_up_after_long_absence)
sample(disk test_corruption_on_two_replicas_is_repaired)
sample(disk_errors test_journal_sync_error_stops_node)
sample(disk_state test_node_rejoins_after_losing_data_directory)
sample(groups test_killed_member_is_replaced)
sample(kill test_kill_of_all_nodes_loses_nothing)
sample(replaced test_wiped_node_recovers_despite_kills_during_catchup)
sample(wal test_flipped_bit_in_wal_costs_one_replica)
sample(wal_cost test_bulk_batches_are_written_once)

add_executable(upgrade_in_place torture/upgrade_in_place.c)
target_link_libraries(upgrade_in_place PRIVATE cluster_harness)
add_dependencies(upgrade_in_place flotillad flotilla)
set_target_properties(upgrade_in_place PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
test(cluster/upgrade_in_place LONG HEAVY NEEDS upgrade_in_place
     COMMAND torture/with_old_version.sh ${BUILD} d2574770 upgrade_in_place) # the oldest data that must keep opening

# The torture test (./run torture) is built only if librdkafka and rabbitmq-c are installed.
pkg_check_modules(RDKAFKA IMPORTED_TARGET rdkafka)
pkg_check_modules(RABBITMQ IMPORTED_TARGET librabbitmq)
if(RDKAFKA_FOUND AND RABBITMQ_FOUND)
  add_library(torture_checkers STATIC torture/commits.c torture/kafka_verifier.c torture/pause.c torture/queues/queue_verifier.c
                                      torture/bank/verifier.c)
  target_link_libraries(torture_checkers PUBLIC cli)
  unit_tests(torture torture_checkers)
  foreach(driver librdkafka bank)
    add_executable(torture_${driver} torture/drivers/${driver}.c torture/drivers/common.c)
    target_include_directories(torture_${driver} PRIVATE ${PROJECT_SOURCE_DIR})
    target_link_libraries(torture_${driver} PRIVATE PkgConfig::RDKAFKA Threads::Threads)
  endforeach()
  add_library(torture_clients STATIC torture/clients.c torture/driver.c torture/kafka_client.c torture/monitor.c
                                     torture/queues/amqp_client.c torture/queues/java_amqp.c torture/queues/queues.c
                                     torture/bank/bank.c torture/bank/bookkeeper.c torture/bank/teller.c)
  target_link_libraries(torture_clients PUBLIC cluster_harness torture_checkers PkgConfig::RABBITMQ)
  add_executable(torture torture/main.c torture/disks.c torture/guests.c torture/hosts.c torture/network.c torture/operator.c)
  add_executable(torture_pauses torture/single_faults.c torture/hosts.c torture/probes.c)
  configure_file(torture/drivers/probes.py ${CMAKE_BINARY_DIR}/torture_probes.py COPYONLY)
  add_executable(replace_nodes torture/replace_nodes.c)
  add_executable(change_cores torture/change_cores.c)
  add_executable(power_cut torture/power_cut.c)
  foreach(program torture torture_pauses replace_nodes change_cores power_cut)
    target_link_libraries(${program} PRIVATE torture_clients cluster_harness)
    add_dependencies(${program} flotillad flotilla disk_fault torture_librdkafka torture_bank)
  endforeach()
  set_target_properties(torture torture_pauses replace_nodes change_cores power_cut torture_librdkafka torture_bank
                        PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
  test(cluster/torture LONG ALONE COMMAND torture --open 1)
  test(cluster/torture_cores LONG ALONE COMMAND torture --open --cores 2 1)
  test(cluster/torture_java LONG ALONE NEEDS torture torture_pauses COMMAND torture/with_java.sh ${BUILD} 3)
  test(bench/pauses LONG ALONE NEEDS torture_pauses COMMAND bench/pauses.py ${BUILD} --load-seconds 2 --attack-seconds 1)
  test(cluster/replace_nodes LONG ALONE COMMAND replace_nodes)
  test(cluster/change_cores LONG ALONE COMMAND change_cores)
  test(cluster/power_cut LONG ALONE COMMAND power_cut)
endif()

# tests/fuzz/**/fuzz_*.c are libFuzzer targets. Ordinary builds replay a corpus and some thousand mutations of it; `./run fuzz`
# builds them with clang's libFuzzer for campaigns of any length.
option(FLOTILLA_LIBFUZZER "Link the fuzz targets with clang's libFuzzer" OFF)
# fuzz_target(NAME CORPUS MUTATIONS LIBRARY [SOURCE...] [HEAP_MIB N] [WORK N]). The last two are what any input may cost, beside a
# multiple of its size (fuzz/support/cost.c). Raise them only for a fixed cost, or for a limit that the documents state.
function(fuzz_cost target heap_mib work)
  target_sources(${target} PRIVATE fuzz/support/cost.c)
  target_compile_definitions(${target} PRIVATE FUZZ_HEAP_MIB=${heap_mib} FUZZ_WORK=${work})
  target_link_options(${target} PRIVATE -Wl,--wrap=LLVMFuzzerTestOneInput)
endfunction()
function(fuzz_target name corpus mutations library)
  cmake_parse_arguments(PARSE_ARGV 4 cost "" "HEAP_MIB;WORK" "")
  list(APPEND cost_HEAP_MIB 1)
  list(APPEND cost_WORK 1)
  list(GET cost_HEAP_MIB 0 heap_mib)
  list(GET cost_WORK 0 work)
  file(GLOB_RECURSE source fuzz/fuzz_${name}.c)
  if(FLOTILLA_LIBFUZZER)
    add_executable(fuzz_${name} ${source} ${cost_UNPARSED_ARGUMENTS})
    target_link_options(fuzz_${name} PRIVATE -fsanitize=fuzzer)
  else()
    add_executable(fuzz_${name} ${source} fuzz/support/fuzz_main.c ${cost_UNPARSED_ARGUMENTS})
    test(fuzz/${name} COMMAND fuzz_${name} ${CMAKE_CURRENT_SOURCE_DIR}/${corpus} ${mutations})
  endif()
  fuzz_cost(fuzz_${name} ${heap_mib} ${work})
  target_link_libraries(fuzz_${name} PRIVATE ${library} base)
endfunction()
add_executable(cost_control fuzz/support/cost_control.c fuzz/support/fuzz_main.c)
if(FLOTILLA_SANITIZE)
  target_compile_definitions(cost_control PRIVATE CONTROL_SLOWDOWN=8)
else()
  target_compile_definitions(cost_control PRIVATE CONTROL_SLOWDOWN=1)
endif()
target_link_libraries(cost_control PRIVATE base)
fuzz_cost(cost_control 1 1)
test(fuzz/cost NEEDS cost_control COMMAND fuzz/test_cost.sh $<TARGET_FILE:cost_control>)
fuzz_target(batch golden/batch 20000 partition HEAP_MIB 12 WORK 8)
if(NOT FLOTILLA_LIBFUZZER)
  test(fuzz/batch_seeds COMMAND fuzz_batch ${CMAKE_CURRENT_SOURCE_DIR}/fuzz/corpus/batch 20)
endif()
fuzz_target(frame fuzz/corpus/frame 20000 consensus)
fuzz_target(kafka fuzz/corpus/kafka 20000 proto)
fuzz_target(avro fuzz/corpus/avro 10000 schema_avro HEAP_MIB 4 WORK 4)
fuzz_target(segment fuzz/corpus/segment 2000 storage fuzz/support/scratch.c HEAP_MIB 4 WORK 4)
fuzz_target(journal fuzz/corpus/journal 20000 storage fuzz/support/scratch.c)
fuzz_target(wal fuzz/corpus/wal 1000 storage fuzz/support/scratch.c HEAP_MIB 4 WORK 4)
fuzz_target(config fuzz/corpus/config 10000 config fuzz/support/scratch.c)
fuzz_target(json_schema fuzz/corpus/json_schema 2000 schema_json HEAP_MIB 24 WORK 4)
fuzz_target(jwt fuzz/corpus/jwt 3000 security unit/security/helper_issuer.c HEAP_MIB 4 WORK 20)
fuzz_target(join fuzz/corpus/join 300 test_support HEAP_MIB 64 WORK 20)
fuzz_target(peer fuzz/corpus/peer 1000 test_support HEAP_MIB 4 WORK 20)
fuzz_target(subjects fuzz/corpus/subjects 2000 test_support HEAP_MIB 64 WORK 20)
fuzz_target(tls fuzz/corpus/tls 1500 test_certificates HEAP_MIB 4 WORK 20)
fuzz_target(client fuzz/corpus/client 4000 flotilla_client fuzz/support/queue_script.c HEAP_MIB 160 WORK 10)
fuzz_target(protobuf fuzz/corpus/protobuf 2000 schema_protobuf HEAP_MIB 4 WORK 4)
fuzz_target(sasl fuzz/corpus/sasl 20000 security)
fuzz_target(access_policy fuzz/corpus/access_policy 5000 security HEAP_MIB 2 WORK 2)
fuzz_target(sigv4 fuzz/corpus/sigv4 20000 security)
fuzz_target(selector fuzz/corpus/selector 20000 selector)
fuzz_target(receipt fuzz/corpus/receipt 3000 test_support)
fuzz_target(registry fuzz/corpus/registry 15 test_support HEAP_MIB 64 WORK 20)
fuzz_target(management fuzz/corpus/management 15 test_support HEAP_MIB 64 WORK 20)
fuzz_target(jetstream fuzz/corpus/jetstream 15 test_support HEAP_MIB 64 WORK 20)
fuzz_target(jetstream_message fuzz/corpus/jetstream_message 10000 test_support)
fuzz_target(sqs fuzz/corpus/sqs 20 test_support HEAP_MIB 64 WORK 20)
fuzz_target(sqs_query fuzz/corpus/sqs_query 5000 test_support HEAP_MIB 4 WORK 2)
fuzz_target(sqs_message fuzz/corpus/sqs_message 3000 test_support)
fuzz_target(amqp fuzz/corpus/amqp 20000 proto)
fuzz_target(amqp_connection fuzz/corpus/amqp_connection 500 test_support HEAP_MIB 64 WORK 20)
fuzz_target(nats fuzz/corpus/nats 20000 proto)
fuzz_target(nats_connection fuzz/corpus/nats 15 test_support HEAP_MIB 64 WORK 20)
fuzz_target(login fuzz/corpus/login 2000 test_support fuzz/support/request_generator.c HEAP_MIB 64 WORK 20)
fuzz_target(requests fuzz/corpus/requests 500 test_support fuzz/support/request_generator.c HEAP_MIB 64 WORK 20)

# Micro-benchmarks (tests/bench/bench_NAME.c). Their tests check only that they still run.
add_executable(bench_proto bench/bench_proto.c)
target_link_libraries(bench_proto PRIVATE proto base)
test(bench/proto COMMAND bench_proto 0.01)
add_executable(bench_storage bench/bench_storage.c)
target_link_libraries(bench_storage PRIVATE storage)
test(bench/storage COMMAND bench_storage 0.1)
add_executable(bench_consensus bench/bench_consensus.c unit/consensus/helper_cluster.c)
target_include_directories(bench_consensus PRIVATE unit/consensus)
target_link_libraries(bench_consensus PRIVATE consensus)
test(bench/consensus COMMAND bench_consensus 0.1)
add_executable(bench_groups bench/bench_groups.c)
target_link_libraries(bench_groups PRIVATE test_support)
test(bench/groups COMMAND bench_groups 0.2 10)

# The cluster benchmark (./run bench) finds flotillad in its own directory.
file(GLOB BENCH_CLUSTER_SOURCES CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/bench/cluster/*.c)
add_executable(bench_cluster ${BENCH_CLUSTER_SOURCES} bench/raw_producer.c cluster/support/raw.c cluster/support/scrape.c
                             cluster/support/users.c)
target_link_libraries(bench_cluster PRIVATE cli PkgConfig::CURL)
set_target_properties(bench_cluster PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
add_dependencies(bench_cluster sync_meter)
test(bench/background LONG HEAVY NEEDS ${PROGRAMS} COMMAND bench_cluster background --fill 16MiB)
test(bench/security LONG HEAVY NEEDS ${PROGRAMS} COMMAND bench_cluster security --fill 8MiB --rounds 1 --kills 1 --clients 50)
test(bench/growth LONG HEAVY NEEDS ${PROGRAMS} COMMAND bench_cluster growth --fill 16MiB)
test(bench/scaling LONG HEAVY NEEDS ${PROGRAMS} COMMAND bench_cluster scaling --cores 1,2 --duration 500ms --rate 1000)
test(bench/trace LONG HEAVY NEEDS ${PROGRAMS} COMMAND bench_cluster trace --fill 16MiB --rounds 0)

add_executable(bench_large_cluster bench/bench_large_cluster.c)
target_link_libraries(bench_large_cluster PRIVATE app sim_env)
set_target_properties(bench_large_cluster PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
test(bench/large_cluster SIMULATED COMMAND bench_large_cluster 20 300)

# The queue benchmark (./run bench queues) is built only if rabbitmq-c is installed.
if(RABBITMQ_FOUND)
  file(GLOB BENCH_QUEUES_SOURCES CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/bench/queues/*.c)
  add_executable(bench_queues ${BENCH_QUEUES_SOURCES} bench/host.c)
  target_link_libraries(bench_queues PRIVATE cli PkgConfig::RABBITMQ)
  set_target_properties(bench_queues PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
  test(bench/queues LONG HEAVY NEEDS bench_queues flotillad
       COMMAND bench/queues/with_perftest.sh ${BUILD} --duration 2s --queues 5 --kills 1 --delayed 100000)
endif()

test(bench/features LONG HEAVY NEEDS bench_cluster ${PROGRAMS} COMMAND bench/features/run --build ${BUILD} --smoke)
test(bench/backup LONG HEAVY NEEDS ${PROGRAMS}
     COMMAND bench/backup.py ${BUILD} --seconds 1 --rounds 1 --mebibytes 16 --partitions 50 --interval 500ms)
test(bench/nats LONG HEAVY NEEDS ${PROGRAMS} COMMAND bench/nats/run --build ${BUILD} --seconds 0.3)

# The Kafka benchmark (./run bench kafka) is built only if librdkafka is installed.
if(RDKAFKA_FOUND)
  add_executable(bench_kafka bench/bench_kafka.c bench/kafka_client.c bench/kafka_consume.c
                             bench/kafka_failover.c bench/host.c bench/kafka_stub.c bench/sample_batch.c)
  target_link_libraries(bench_kafka PRIVATE PkgConfig::RDKAFKA proto Threads::Threads)
  set_target_properties(bench_kafka PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
endif()
add_executable(bench_protocols bench/bench_protocols.c bench/raw_producer.c bench/host.c bench/sample_batch.c
                               cluster/support/raw.c)
target_link_libraries(bench_protocols PRIVATE flotilla_client proto)
set_target_properties(bench_protocols PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})

# Seeded fault injection for a single Raft group. The sabotage run proves that it detects a disabled safety
# check.
file(GLOB ONE_GROUP_SOURCES CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/sim/consensus/*.c)
add_executable(sim_consensus ${ONE_GROUP_SOURCES} sim/checkers/probe.c unit/consensus/helper_cluster.c)
target_include_directories(sim_consensus PRIVATE unit/consensus)
target_link_libraries(sim_consensus PRIVATE consensus sim_env)
test(sim/consensus SIMULATED COMMAND sim_consensus 46)
test(sim/consensus_sabotage SIMULATED COMMAND sim_consensus sabotage)

# Real clients and other brokers, which the tests download on their first run. docs/internals/testing.md describes each test.
function(client_test name script)
  test(${name} LONG NEEDS ${PROGRAMS} COMMAND ${script} --build ${BUILD} ${ARGN})
endfunction()
test(compat/fast NEEDS ${PROGRAMS} COMMAND compat/run --fast --build ${BUILD})
test(compat/amqp_fast NEEDS ${PROGRAMS} COMMAND compat/amqp/run --fast --build ${BUILD})
foreach(part 1 2 3 4)
  client_test(compat/kafka_${part} compat/run --part ${part}/4)
endforeach()
client_test(compat/amqp compat/amqp/run)
client_test(compat/amqp_rabbitmq compat/amqp/run --rabbitmq)
client_test(compat/migrate_rabbitmq compat/amqp/migrate.py)
foreach(scenario streams connect outbox mirror)
  client_test(compat/ecosystem_${scenario} compat/ecosystem/run --only ${scenario})
endforeach()
foreach(name definitions management matrix nats registry share sqs tools)
  client_test(compat/${name} compat/${name}/run)
endforeach()
client_test(compat/tutorial_python compat/tutorial.py python.md)
client_test(compat/tutorial_spring_boot compat/tutorial.py spring-boot.md)
client_test(compat/management_rabbitmq compat/management/run --rabbitmq)
client_test(compat/migrate_kafka compat/migrate/kafka.py)
client_test(compat/migrate_kafka_logins compat/migrate/kafka.py --logins)
client_test(compat/nats_command_line compat/nats/command_line.py)
client_test(compat/nats_python_suite compat/nats/python_suite/run)
client_test(compat/nats_python_suite_one_node compat/nats/python_suite/run --one-node)
client_test(compat/nats_server compat/nats/run --cluster nats-server)
client_test(compat/sqs_moto compat/sqs/moto_suite/run)
client_test(differential/kafka differential/run)
client_test(differential/nats differential/nats/run)
client_test(differential/rabbitmq differential/amqp/run)
test(compat/sqs_access_keys LONG NEEDS ${PROGRAMS} COMMAND compat/sqs/access_keys.py ${BUILD})
add_executable(avro_driver compat/avro/driver.c)
target_link_libraries(avro_driver PRIVATE schema_avro)
test(compat/avro LONG NEEDS avro_driver COMMAND compat/avro/run $<TARGET_FILE:avro_driver>)

# Rules that the compiler cannot check.
test(style/includes COMMAND style/test_includes.sh)
test(style/globals COMMAND style/test_globals.sh)
test(style/console COMMAND style/test_console.sh)
test(style/links COMMAND style/test_links.py)
test(style/log_lines COMMAND style/test_log_lines.py)
test(style/man NEEDS ${PROGRAMS} COMMAND style/test_man.sh ${BUILD})
test(runner/resume COMMAND runner/test_resume.sh)

set(INSTALLED ${PROGRAMS} flotilla_shared flotilla_static completions)
foreach(name chart debian image install libraft)
  test(packaging/${name} NEEDS ${INSTALLED} COMMAND packaging/test_${name}.sh ${BUILD})
endforeach()
foreach(name container debian_13 dist kubernetes pods three_hosts)
  test(packaging/${name} LONG HEAVY NEEDS ${INSTALLED} COMMAND packaging/test_${name}.sh ${BUILD})
endforeach()
test(packaging/dev_image LONG HEAVY NEEDS ${PROGRAMS} COMMAND packaging/test_dev_image.sh ${BUILD})
test(packaging/release LONG HEAVY NEEDS ${INSTALLED} COMMAND packaging/test_release.sh ${BUILD})
# These run ninja, cpack or `cmake --install`, which write to the build directory.
set_tests_properties(packaging/debian packaging/dist packaging/install packaging/release packaging/three_hosts
                     PROPERTIES RESOURCE_LOCK build_directory)
