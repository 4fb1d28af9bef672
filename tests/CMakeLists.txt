# Tests with the label `long` run only in `./run test --all`. Give it to a test that takes more than a few seconds.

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
    add_test(NAME ${name} COMMAND ${target})
    set_tests_properties(${name} PROPERTIES TIMEOUT 300) # allows for a slow disk and parallel tests
    # A simulated process that is killed does not free its memory, so leak detection must be off.
    file(STRINGS ${directory}/${program} simulated
         REGEX "tests/sim/env/env_sim.h|helper_simulated.h|helper_nodes.h|_kill_node|sim_host_(kill|crash)")
    if(simulated)
      set_tests_properties(${name} PROPERTIES ENVIRONMENT "ASAN_OPTIONS=detect_leaks=0:abort_on_error=1")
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
add_test(NAME sim/cluster COMMAND sim --ci --jobs 2)
set_tests_properties(sim/cluster PROPERTIES LABELS long) # also runs new seeds, so its result can vary
add_test(NAME sim/cluster_sample COMMAND sim --seeds 1..24 --jobs 2)
set_tests_properties(sim/cluster sim/cluster_sample PROPERTIES TIMEOUT 900 PROCESSORS 2
                     ENVIRONMENT "ASAN_OPTIONS=detect_leaks=0:abort_on_error=1")
add_test(NAME sim/unknown_sabotage_is_rejected COMMAND sim --sabotage --only no_such_sabotage)
set_tests_properties(sim/unknown_sabotage_is_rejected PROPERTIES WILL_FAIL TRUE)
if(NOT FLOTILLA_SANITIZE) # Sabotage (a deliberately injected bug) tests the checkers, so sanitizers add nothing.
  add_test(NAME sim/cluster_sabotage COMMAND sim --sabotage --runs 200 --jobs 2)
  set_tests_properties(sim/cluster_sabotage PROPERTIES TIMEOUT 900 PROCESSORS 2 LABELS long)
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
foreach(name votes scenario pair planned_stop) # these run complete nodes in the simulator
  target_sources(unit_sim_${name} PRIVATE unit/sim/cluster_fixture.c)
  target_link_libraries(unit_sim_${name} PRIVATE simulator)
endforeach()
unit_tests(storage storage sim_env)
unit_tests(security security sim_env test_certificates)
unit_tests(rpc rpc sim_env test_certificates)
unit_tests(consensus consensus sim_env)
unit_tests(cluster cluster sim_env)
# These programs replace the consensus layer with an in-memory fake.
foreach(name leadership leave operations queue_changes queue_routing reassign replicas)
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
target_link_libraries(test_support PUBLIC app sim_env test_certificates ${CMOCKA_LIBRARY})
foreach(layer net config service frontend app)
  unit_tests(${layer} test_support)
endforeach()
target_sources(unit_service_login PRIVATE unit/security/helper_issuer.c)
target_sources(unit_frontend_amqp_security PRIVATE unit/security/helper_issuer.c)
target_sources(unit_frontend_nats_logins PRIVATE unit/security/helper_issuer.c)
unit_tests(client flotilla_client)
unit_tests(cli cli)

# tests/cluster runs real processes. The test_*.c files are cmocka programs that use harness.c; the scripts use
# the command-line tool.
set(WATCH_NODES ${CMAKE_CURRENT_SOURCE_DIR}/cluster/support/watch_nodes) # fails a test that loses a node
add_library(cluster_harness OBJECT cluster/support/harness.c cluster/support/raw.c cluster/support/corruption.c cluster/support/disk_faults.c cluster/support/scrape.c cluster/support/crowd.c cluster/support/users.c cluster/support/membership.c)
target_link_libraries(cluster_harness PUBLIC cli PkgConfig::CURL ${CMOCKA_LIBRARY})
file(GLOB programs CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/cluster/test_*.c)
foreach(program ${programs})
  get_filename_component(name ${program} NAME_WE)
  string(REGEX REPLACE "^test_" "" name ${name})
  set(target cluster_${name})
  add_executable(${target} ${program})
  target_link_libraries(${target} PRIVATE cluster_harness)
  # The programs look for flotillad in their own directory.
  set_target_properties(${target} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
  add_test(NAME cluster/${name} COMMAND ${WATCH_NODES} $<TARGET_FILE:${target}>)
  set_tests_properties(cluster/${name} PROPERTIES TIMEOUT 300 RUN_SERIAL ON)
endforeach()
# These tests mostly wait and measure nothing, so they run in parallel. COST starts them before the short tests.
foreach(name kill catchup disk disk_state disk_snapshot disk_errors replaced wal)
  set_tests_properties(cluster/${name} PROPERTIES RUN_SERIAL OFF COST 100)
endforeach()
target_link_libraries(cluster_peer_rotation PRIVATE test_certificates)
set_tests_properties(cluster/peer_rotation PROPERTIES LABELS long)
# Tests preload these libraries into a node. They use no sanitizers, whose runtime would have to be loaded first.
foreach(name clock_fault crash_fault disk_fault sync_meter)
  add_library(${name} MODULE cluster/support/${name}.c)
  set_target_properties(${name} PROPERTIES PREFIX "" LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}
                                           COMPILE_OPTIONS "-fno-sanitize=all" LINK_OPTIONS "-fno-sanitize=all")
  target_link_libraries(${name} PRIVATE ${CMAKE_DL_LIBS})
endforeach()
add_dependencies(disk_fault clock_fault)
add_dependencies(cluster_disk_errors disk_fault)
add_dependencies(cluster_wal_cost sync_meter)
file(GLOB scripts CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/cluster/test_*.sh
     ${CMAKE_CURRENT_SOURCE_DIR}/cluster/test_*.py)
foreach(script ${scripts})
  get_filename_component(name ${script} NAME_WE)
  string(REGEX REPLACE "^test_" "" name ${name})
  add_test(NAME cluster/${name} COMMAND ${WATCH_NODES} ${script} ${CMAKE_BINARY_DIR})
  set_tests_properties(cluster/${name} PROPERTIES TIMEOUT 300 RUN_SERIAL ON SKIP_RETURN_CODE 77)
endforeach()
set_tests_properties(cluster/instructions PROPERTIES TIMEOUT 600)
set_tests_properties(cluster/monitor cluster/sqs_listener PROPERTIES LABELS long)
set_tests_properties(cluster/testssl PROPERTIES TIMEOUT 1800 LABELS long)
set_tests_properties(cluster/queue_limits cluster/memory PROPERTIES TIMEOUT 900 LABELS long)
set_tests_properties(cluster/http_fuzz cluster/http_faults cluster/http_streams PROPERTIES TIMEOUT 600 LABELS long)
add_test(NAME cluster/http_streams_sample COMMAND ${WATCH_NODES} ${CMAKE_CURRENT_SOURCE_DIR}/cluster/test_http_streams.py
                                                  ${CMAKE_BINARY_DIR} test_open_cluster)
set_tests_properties(cluster/http_streams_sample PROPERTIES TIMEOUT 300 RUN_SERIAL ON)
set_tests_properties(cluster/apply cluster/demo_keep cluster/http_decoding cluster/join PROPERTIES LABELS long)
set_tests_properties(cluster/trace PROPERTIES LABELS long)
add_test(NAME cluster/trace_sample COMMAND ${WATCH_NODES} ${CMAKE_CURRENT_SOURCE_DIR}/cluster/test_trace.py ${CMAKE_BINARY_DIR}
                                           test_three_nodes test_only_readable_messages_are_shown)
set_tests_properties(cluster/trace_sample PROPERTIES TIMEOUT 300 RUN_SERIAL ON)
add_test(NAME cluster/pipe_all COMMAND ${WATCH_NODES} ${CMAKE_CURRENT_SOURCE_DIR}/cluster/test_pipe.sh ${CMAKE_BINARY_DIR} --all)
set_tests_properties(cluster/pipe_all cluster/pipe_faults cluster/webhook_faults PROPERTIES TIMEOUT 600 LABELS long)
set_tests_properties(cluster/encoded_messages PROPERTIES TIMEOUT 300 LABELS long)
set_tests_properties(cluster/many_partitions PROPERTIES TIMEOUT 900 LABELS long)
add_test(NAME cluster/many_partitions_sample COMMAND ${WATCH_NODES} ${CMAKE_CURRENT_SOURCE_DIR}/cluster/test_many_partitions.py
                                                     ${CMAKE_BINARY_DIR} --partitions 600 --file-limit 256)
set_tests_properties(cluster/many_partitions_sample PROPERTIES TIMEOUT 300 RUN_SERIAL ON)
set_tests_properties(cluster/console cluster/dashboard cluster/operator_mistakes cluster/revocation PROPERTIES LABELS long)
set_tests_properties(cluster/cli cluster/disk_snapshot cluster/instructions cluster/keyed_bench cluster/namespaces cluster/overload
                     cluster/init cluster/schema_cli cluster/secure_running cluster/users_and_acls PROPERTIES LABELS long)
set_tests_properties(cluster/address_change cluster/alerts cluster/balance cluster/inspection cluster/leave cluster/reassign
                     cluster/runbooks cluster/peer_attack cluster/freeze PROPERTIES LABELS long)

# Labels cluster/NAME as long, and adds cluster/NAME_sample, which runs only one of its test cases.
function(long_with_sample name case)
  set_tests_properties(cluster/${name} PROPERTIES LABELS long)
  add_test(NAME cluster/${name}_sample COMMAND ${WATCH_NODES} $<TARGET_FILE:cluster_${name}>)
  # cmocka succeeds if the filter matches nothing, for example after the case was renamed.
  set_tests_properties(cluster/${name}_sample PROPERTIES TIMEOUT 300 COST 50 ENVIRONMENT ONLY_TEST=${case}
                                                         FAIL_REGULAR_EXPRESSION "\] 0 test\(s\) run")
endfunction()
long_with_sample(catchup test_follower_catches_up_after_long_absence)
long_with_sample(disk test_corruption_on_two_replicas_is_repaired)
long_with_sample(disk_errors test_journal_sync_error_stops_node)
long_with_sample(disk_state test_node_rejoins_after_losing_data_directory)
long_with_sample(groups test_killed_member_is_replaced)
long_with_sample(kill test_kill_of_all_nodes_loses_nothing)
long_with_sample(replaced test_wiped_node_catches_up)
long_with_sample(wal test_flipped_bit_in_wal_costs_one_replica)
long_with_sample(wal_cost test_bulk_batches_are_written_once)

add_executable(upgrade_in_place torture/upgrade_in_place.c)
target_link_libraries(upgrade_in_place PRIVATE cluster_harness)
add_dependencies(upgrade_in_place flotillad flotilla)
set_target_properties(upgrade_in_place PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
add_test(NAME cluster/upgrade_in_place COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/torture/with_old_version.sh ${CMAKE_BINARY_DIR}
         879765d upgrade_in_place) # the last commit of feature level 5
set_tests_properties(cluster/upgrade_in_place PROPERTIES TIMEOUT 900 RUN_SERIAL ON SKIP_RETURN_CODE 77 LABELS long)

# The torture test (./run torture) is built only if librdkafka and rabbitmq-c are installed.
pkg_check_modules(RDKAFKA IMPORTED_TARGET rdkafka)
pkg_check_modules(RABBITMQ IMPORTED_TARGET librabbitmq)
if(RDKAFKA_FOUND AND RABBITMQ_FOUND)
  add_library(torture_checkers STATIC torture/commits.c torture/kafka_verifier.c torture/pause.c torture/queue_verifier.c
                                      torture/bank/verifier.c)
  target_link_libraries(torture_checkers PUBLIC cli)
  unit_tests(torture torture_checkers)
  foreach(driver librdkafka bank)
    add_executable(torture_${driver} torture/drivers/${driver}.c torture/drivers/common.c)
    target_include_directories(torture_${driver} PRIVATE ${PROJECT_SOURCE_DIR})
    target_link_libraries(torture_${driver} PRIVATE PkgConfig::RDKAFKA Threads::Threads)
  endforeach()
  add_executable(torture torture/main.c torture/clients.c torture/disks.c torture/guests.c torture/hosts.c torture/kafka_client.c
                         torture/monitor.c torture/network.c torture/operator.c torture/amqp_client.c torture/queues.c
                         torture/driver.c torture/bank/bank.c torture/bank/bookkeeper.c torture/bank/teller.c)
  target_link_libraries(torture PRIVATE cluster_harness torture_checkers PkgConfig::RABBITMQ)
  add_dependencies(torture flotillad flotilla disk_fault torture_librdkafka torture_bank)
  set_target_properties(torture torture_librdkafka torture_bank PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
  add_test(NAME cluster/torture COMMAND torture --open 1)
  set_tests_properties(cluster/torture PROPERTIES TIMEOUT 300 RUN_SERIAL ON LABELS long)
  add_executable(replace_nodes torture/replace_nodes.c torture/clients.c torture/kafka_client.c torture/monitor.c
                               torture/driver.c torture/amqp_client.c torture/queues.c)
  target_link_libraries(replace_nodes PRIVATE cluster_harness torture_checkers PkgConfig::RABBITMQ)
  add_dependencies(replace_nodes flotillad flotilla torture_librdkafka)
  set_target_properties(replace_nodes PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
  add_test(NAME cluster/replace_nodes COMMAND replace_nodes)
  set_tests_properties(cluster/replace_nodes PROPERTIES TIMEOUT 600 RUN_SERIAL ON LABELS long)
  add_executable(rolling_upgrade torture/rolling_upgrade.c torture/clients.c torture/kafka_client.c torture/monitor.c
                                 torture/driver.c)
  target_link_libraries(rolling_upgrade PRIVATE cluster_harness torture_checkers)
  add_dependencies(rolling_upgrade flotillad flotilla torture_librdkafka)
  set_target_properties(rolling_upgrade PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
  add_test(NAME cluster/rolling_upgrade COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/torture/with_old_version.sh ${CMAKE_BINARY_DIR}
           0c35afb rolling_upgrade) # the last commit of feature level 1
  set_tests_properties(cluster/rolling_upgrade PROPERTIES TIMEOUT 900 RUN_SERIAL ON SKIP_RETURN_CODE 77 LABELS long)
  add_test(NAME cluster/torture_java COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/torture/with_java.sh ${CMAKE_BINARY_DIR} 3)
  set_tests_properties(cluster/torture_java PROPERTIES TIMEOUT 900 RUN_SERIAL ON SKIP_RETURN_CODE 77 LABELS long)
endif()

# tests/fuzz/**/fuzz_*.c are libFuzzer targets. Ordinary builds replay a corpus and some thousand mutations of it; `./run fuzz`
# builds them with clang's libFuzzer for campaigns of any length.
option(FLOTILLA_LIBFUZZER "Link the fuzz targets with clang's libFuzzer" OFF)
function(fuzz_target name corpus mutations library)
  file(GLOB_RECURSE source fuzz/fuzz_${name}.c)
  if(FLOTILLA_LIBFUZZER)
    add_executable(fuzz_${name} ${source} ${ARGN})
    target_link_options(fuzz_${name} PRIVATE -fsanitize=fuzzer)
  else()
    add_executable(fuzz_${name} ${source} fuzz/support/fuzz_main.c ${ARGN})
    add_test(NAME fuzz/${name} COMMAND fuzz_${name} ${CMAKE_CURRENT_SOURCE_DIR}/${corpus} ${mutations})
    set_tests_properties(fuzz/${name} PROPERTIES TIMEOUT 300) # the slowest needs 45 s of CPU time with ASan
  endif()
  target_link_libraries(fuzz_${name} PRIVATE ${library} base)
endfunction()
fuzz_target(batch golden/batch 20000 partition)
fuzz_target(frame fuzz/corpus/frame 20000 proto)
fuzz_target(kafka fuzz/corpus/kafka 20000 proto)
fuzz_target(avro fuzz/corpus/avro 10000 schema_avro)
fuzz_target(segment fuzz/corpus/segment 2000 storage fuzz/support/scratch.c)
fuzz_target(journal fuzz/corpus/journal 20000 storage fuzz/support/scratch.c)
fuzz_target(wal fuzz/corpus/wal 1000 storage fuzz/support/scratch.c)
fuzz_target(config fuzz/corpus/config 10000 config fuzz/support/scratch.c)
fuzz_target(json_schema fuzz/corpus/json_schema 2000 schema_json)
fuzz_target(jwt fuzz/corpus/jwt 3000 security unit/security/helper_issuer.c)
fuzz_target(join fuzz/corpus/join 300 test_support)
fuzz_target(peer fuzz/corpus/peer 1000 test_support)
fuzz_target(subjects fuzz/corpus/subjects 2000 test_support)
fuzz_target(tls fuzz/corpus/tls 1500 test_certificates)
fuzz_target(client fuzz/corpus/client 4000 flotilla_client fuzz/support/queue_script.c)
fuzz_target(protobuf fuzz/corpus/protobuf 2000 schema_protobuf)
fuzz_target(sasl fuzz/corpus/sasl 20000 security)
fuzz_target(sigv4 fuzz/corpus/sigv4 20000 security)
fuzz_target(selector fuzz/corpus/selector 20000 selector)
fuzz_target(receipt fuzz/corpus/receipt 3000 test_support)
fuzz_target(registry fuzz/corpus/registry 15 test_support)
fuzz_target(jetstream fuzz/corpus/jetstream 15 test_support)
fuzz_target(jetstream_message fuzz/corpus/jetstream_message 10000 test_support)
fuzz_target(sqs fuzz/corpus/sqs 20 test_support)
fuzz_target(sqs_message fuzz/corpus/sqs_message 3000 test_support)
fuzz_target(amqp fuzz/corpus/amqp 20000 proto)
fuzz_target(amqp_connection fuzz/corpus/amqp_connection 500 test_support)
fuzz_target(nats fuzz/corpus/nats 20000 proto)
fuzz_target(nats_connection fuzz/corpus/nats 15 test_support)
fuzz_target(login fuzz/corpus/login 2000 test_support fuzz/support/request_generator.c)
fuzz_target(requests fuzz/corpus/requests 500 test_support fuzz/support/request_generator.c)

# Micro-benchmarks (tests/bench/bench_NAME.c). Their tests check only that they still run.
add_executable(bench_proto bench/bench_proto.c)
target_link_libraries(bench_proto PRIVATE proto base)
add_test(NAME bench/proto COMMAND bench_proto 0.01)
add_executable(bench_storage bench/bench_storage.c)
target_link_libraries(bench_storage PRIVATE storage)
add_test(NAME bench/storage COMMAND bench_storage 0.1)
add_executable(bench_consensus bench/bench_consensus.c unit/consensus/helper_cluster.c)
target_include_directories(bench_consensus PRIVATE unit/consensus)
target_link_libraries(bench_consensus PRIVATE consensus)
add_test(NAME bench/consensus COMMAND bench_consensus 0.1)
add_executable(bench_groups bench/bench_groups.c)
target_link_libraries(bench_groups PRIVATE test_support)
add_test(NAME bench/groups COMMAND bench_groups 0.2 10)

# The cluster benchmark (./run bench) finds flotillad in its own directory.
file(GLOB BENCH_CLUSTER_SOURCES CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/bench/cluster/*.c)
add_executable(bench_cluster ${BENCH_CLUSTER_SOURCES} cluster/support/scrape.c cluster/support/users.c)
target_link_libraries(bench_cluster PRIVATE cli PkgConfig::CURL)
set_target_properties(bench_cluster PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
add_dependencies(bench_cluster sync_meter)
add_test(NAME bench/background COMMAND bench_cluster background --fill 16MiB)
add_test(NAME bench/security COMMAND bench_cluster security --fill 8MiB --rounds 1 --kills 1 --clients 50)
add_test(NAME bench/growth COMMAND bench_cluster growth --fill 16MiB)
add_test(NAME bench/trace COMMAND bench_cluster trace --fill 16MiB --rounds 0)
set_tests_properties(bench/background bench/security bench/growth bench/trace PROPERTIES TIMEOUT 300 RUN_SERIAL ON LABELS long)

add_executable(bench_large_cluster bench/bench_large_cluster.c)
target_link_libraries(bench_large_cluster PRIVATE app sim_env)
set_target_properties(bench_large_cluster PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
add_test(NAME bench/large_cluster COMMAND bench_large_cluster 20 300)
set_tests_properties(bench/large_cluster PROPERTIES TIMEOUT 300 ENVIRONMENT "ASAN_OPTIONS=detect_leaks=0")

# The queue benchmark (./run bench queues) is built only if rabbitmq-c is installed.
if(RABBITMQ_FOUND)
  file(GLOB BENCH_QUEUES_SOURCES CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/bench/queues/*.c)
  add_executable(bench_queues ${BENCH_QUEUES_SOURCES} bench/host.c)
  target_link_libraries(bench_queues PRIVATE cli PkgConfig::RABBITMQ)
  set_target_properties(bench_queues PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
  add_test(NAME bench/queues COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/bench/queues/with_perftest.sh ${CMAKE_BINARY_DIR}
                                     --duration 2s --queues 5 --kills 1 --delayed 100000)
  set_tests_properties(bench/queues PROPERTIES TIMEOUT 300 RUN_SERIAL ON SKIP_RETURN_CODE 77 LABELS long)
endif()

add_test(NAME bench/features COMMAND ${WATCH_NODES} ${CMAKE_CURRENT_SOURCE_DIR}/bench/features/run --build ${CMAKE_BINARY_DIR} --smoke)
set_tests_properties(bench/features PROPERTIES TIMEOUT 900 RUN_SERIAL ON SKIP_RETURN_CODE 77 LABELS long)

# A short run of the NATS benchmark, which tests the benchmark itself.
add_test(NAME bench/nats COMMAND ${WATCH_NODES} ${CMAKE_CURRENT_SOURCE_DIR}/bench/nats/run --build ${CMAKE_BINARY_DIR} --seconds 0.3)
set_tests_properties(bench/nats PROPERTIES TIMEOUT 900 RUN_SERIAL ON SKIP_RETURN_CODE 77 LABELS long)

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
add_test(NAME sim/consensus COMMAND sim_consensus 46)
add_test(NAME sim/consensus_sabotage COMMAND sim_consensus sabotage)
set_tests_properties(sim/consensus sim/consensus_sabotage PROPERTIES TIMEOUT 300
                     ENVIRONMENT "ASAN_OPTIONS=detect_leaks=0:abort_on_error=1")

# A few real Kafka and AMQP clients, which the tests download. `./run test --all` runs all of them.
add_test(NAME compat/fast COMMAND ${WATCH_NODES} ${CMAKE_CURRENT_SOURCE_DIR}/compat/run --fast --build ${CMAKE_BINARY_DIR})
add_test(NAME compat/amqp_fast COMMAND ${WATCH_NODES} ${CMAKE_CURRENT_SOURCE_DIR}/compat/amqp/run --fast --build ${CMAKE_BINARY_DIR})
set_tests_properties(compat/fast compat/amqp_fast PROPERTIES TIMEOUT 240 RUN_SERIAL ON SKIP_RETURN_CODE 77)

# Share groups with the Java client, franz-go and Kafka's tools.
add_test(NAME compat/share COMMAND ${WATCH_NODES} ${CMAKE_CURRENT_SOURCE_DIR}/compat/share/run --build ${CMAKE_BINARY_DIR})
set_tests_properties(compat/share PROPERTIES LABELS long TIMEOUT 900 RUN_SERIAL ON SKIP_RETURN_CODE 77)

# Avro's compatibility rules and encodings against its Java library.
add_executable(avro_driver compat/avro/driver.c)
target_link_libraries(avro_driver PRIVATE schema_avro)
add_test(NAME compat/avro COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/compat/avro/run $<TARGET_FILE:avro_driver>)
set_tests_properties(compat/avro PROPERTIES LABELS long TIMEOUT 600 SKIP_RETURN_CODE 77)

# The schema registry with Confluent's serializers for Python and Node.js.
add_test(NAME compat/registry COMMAND ${WATCH_NODES} ${CMAKE_CURRENT_SOURCE_DIR}/compat/registry/run --build ${CMAKE_BINARY_DIR})
set_tests_properties(compat/registry PROPERTIES LABELS long TIMEOUT 900 RUN_SERIAL ON SKIP_RETURN_CODE 77)

# Access keys and signatures with boto3.
add_test(NAME compat/sqs_access_keys COMMAND ${WATCH_NODES} ${CMAKE_CURRENT_SOURCE_DIR}/compat/sqs/access_keys.py ${CMAKE_BINARY_DIR})
set_tests_properties(compat/sqs_access_keys PROPERTIES LABELS long TIMEOUT 300 SKIP_RETURN_CODE 77)

# Kafka Streams, Kafka Connect, Debezium and MirrorMaker 2, which Maven downloads on the first run.
foreach(scenario streams connect outbox mirror)
    add_test(NAME compat/ecosystem_${scenario}
             COMMAND ${WATCH_NODES} ${CMAKE_CURRENT_SOURCE_DIR}/compat/ecosystem/run --only ${scenario} --build ${CMAKE_BINARY_DIR})
    set_tests_properties(compat/ecosystem_${scenario} PROPERTIES LABELS long TIMEOUT 1200 RUN_SERIAL ON SKIP_RETURN_CODE 77)
endforeach()

# SQS with Amazon's SDKs and command line.
add_test(NAME compat/sqs COMMAND ${WATCH_NODES} ${CMAKE_CURRENT_SOURCE_DIR}/compat/sqs/run --build ${CMAKE_BINARY_DIR})
set_tests_properties(compat/sqs PROPERTIES LABELS long TIMEOUT 900 RUN_SERIAL ON SKIP_RETURN_CODE 77)

# NATS with nats.go, nats-py and jnats. The second test checks the same scenarios against a real NATS cluster.
add_test(NAME compat/nats COMMAND ${WATCH_NODES} ${CMAKE_CURRENT_SOURCE_DIR}/compat/nats/run --build ${CMAKE_BINARY_DIR})
add_test(NAME compat/nats_server COMMAND ${WATCH_NODES} ${CMAKE_CURRENT_SOURCE_DIR}/compat/nats/run --cluster nats-server)
set_tests_properties(compat/nats compat/nats_server PROPERTIES LABELS long TIMEOUT 900 RUN_SERIAL ON SKIP_RETURN_CODE 77)

# The SQS tests of moto, which pip downloads on the first run.
add_test(NAME compat/sqs_moto COMMAND ${WATCH_NODES} ${CMAKE_CURRENT_SOURCE_DIR}/compat/sqs/moto_suite/run --build ${CMAKE_BINARY_DIR})
set_tests_properties(compat/sqs_moto PROPERTIES LABELS long TIMEOUT 900 RUN_SERIAL ON SKIP_RETURN_CODE 77)

add_test(NAME compat/jms COMMAND ${WATCH_NODES} ${CMAKE_CURRENT_SOURCE_DIR}/compat/amqp/run --only JMS --build ${CMAKE_BINARY_DIR})
# Sends with each protocol and receives with each.
add_test(NAME compat/matrix COMMAND ${WATCH_NODES} ${CMAKE_CURRENT_SOURCE_DIR}/compat/matrix/run --build ${CMAKE_BINARY_DIR})
set_tests_properties(compat/jms compat/matrix PROPERTIES LABELS long TIMEOUT 600 SKIP_RETURN_CODE 77)

# Sends the same requests to Flotilla and to a real Kafka, which Maven downloads on the first run.
add_test(NAME differential/kafka COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/differential/run --build ${CMAKE_BINARY_DIR})
set_tests_properties(differential/kafka PROPERTIES LABELS long TIMEOUT 900 RUN_SERIAL ON SKIP_RETURN_CODE 77)

# Rules that the compiler cannot check.
add_test(NAME style/includes COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/style/test_includes.sh)
add_test(NAME style/feature_levels COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/style/test_feature_levels.py)
add_test(NAME style/console COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/style/test_console.sh)
add_test(NAME style/links COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/style/test_links.py)
add_test(NAME style/log_lines COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/style/test_log_lines.py)
add_test(NAME style/man COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/style/test_man.sh ${CMAKE_BINARY_DIR})

# Each tests/packaging/test_NAME.sh receives the build directory.
foreach(name chart container debian debian_13 dist image install libraft pods three_hosts)
  add_test(NAME packaging/${name} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/packaging/test_${name}.sh ${CMAKE_BINARY_DIR})
  set_tests_properties(packaging/${name} PROPERTIES RUN_SERIAL ON SKIP_RETURN_CODE 77)
endforeach()
set_tests_properties(packaging/dist packaging/three_hosts PROPERTIES LABELS long)
set_tests_properties(packaging/pods PROPERTIES LABELS long TIMEOUT 900)
# These two install a system and build Flotilla in it.
set_tests_properties(packaging/container packaging/debian_13 PROPERTIES LABELS long TIMEOUT 1800)

# No test uses the developer's own context or credentials. The tool ignores a variable that is empty.
get_directory_property(all_tests TESTS)
set_property(TEST ${all_tests} APPEND PROPERTY ENVIRONMENT FLOTILLA_CONTEXT=none FLOTILLA_LOCAL_DIR= FLOTILLA_CA_FILE= FLOTILLA_SERVER_NAME=
             FLOTILLA_CERT_FILE= FLOTILLA_KEY_FILE= FLOTILLA_USER= FLOTILLA_PASSWORD_FILE= FLOTILLA_TOKEN_FILE= FLOTILLA_MECHANISM=)
