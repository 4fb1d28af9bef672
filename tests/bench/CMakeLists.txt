# Micro-benchmarks (tests/bench/bench_NAME.c). Their tests check only that they still run.
add_executable(bench_proto bench_proto.c)
target_link_libraries(bench_proto PRIVATE proto base)
test(bench/proto COMMAND bench_proto 0.01)
add_executable(bench_storage bench_storage.c)
target_link_libraries(bench_storage PRIVATE storage)
test(bench/storage COMMAND bench_storage 0.1)
add_executable(bench_consensus bench_consensus.c ${TESTS}/unit/consensus/helper_cluster.c)
target_include_directories(bench_consensus PRIVATE ${TESTS}/unit/consensus)
target_link_libraries(bench_consensus PRIVATE consensus)
test(bench/consensus COMMAND bench_consensus 0.1)
add_executable(bench_groups bench_groups.c)
target_link_libraries(bench_groups PRIVATE test_support c_test)
test(bench/groups COMMAND bench_groups 0.2 10)

file(GLOB BENCH_SUPPORT_SOURCES CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/support/*.c)
add_library(bench_support STATIC ${BENCH_SUPPORT_SOURCES} host.c ${TESTS}/cluster/support/scrape.c ${TESTS}/cluster/support/users.c)
target_link_libraries(bench_support PUBLIC cli PkgConfig::CURL)

# The cluster benchmark finds flotillad in its own directory.
file(GLOB_RECURSE BENCH_CLUSTER_SOURCES CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/cluster/*.c)
add_executable(bench_cluster ${BENCH_CLUSTER_SOURCES} raw_producer.c ${TESTS}/cluster/support/raw.c)
target_link_libraries(bench_cluster PRIVATE bench_support consumer_workload)
set_target_properties(bench_cluster PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
add_dependencies(bench_cluster sync_meter)
test(bench/produce LONG HEAVY NEEDS ${PROGRAMS} COMMAND bench_cluster produce --one-in-flight --duration 200ms)
test(bench/failover LONG HEAVY NEEDS ${PROGRAMS} COMMAND bench_cluster failover --kills 1)
test(bench/background LONG HEAVY NEEDS ${PROGRAMS} COMMAND bench_cluster background --fill 16MiB)
test(bench/security LONG HEAVY NEEDS ${PROGRAMS} COMMAND bench_cluster security --fill 8MiB --rounds 1 --kills 1 --clients 50)
test(bench/growth LONG HEAVY NEEDS ${PROGRAMS} COMMAND bench_cluster growth --fill 16MiB)
test(bench/scaling LONG HEAVY NEEDS ${PROGRAMS} COMMAND bench_cluster scaling --cores 1,2 --duration 500ms --rate 1000)
test(bench/trace LONG HEAVY NEEDS ${PROGRAMS} COMMAND bench_cluster trace --fill 16MiB --rounds 0)

add_executable(bench_large_cluster bench_large_cluster.c)
target_link_libraries(bench_large_cluster PRIVATE test_support)
set_target_properties(bench_large_cluster PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
test(bench/large_cluster COMMAND bench_large_cluster 20 300)
test(bench/most_hosts LONG COMMAND bench_large_cluster 128 128)
test(bench/many_cores LONG COMMAND bench_large_cluster 17 136 8)

# The queue benchmark (./run bench queues) is built only if rabbitmq-c is installed.
if(RABBITMQ_FOUND)
  file(GLOB BENCH_QUEUES_SOURCES CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/queues/*.c)
  add_executable(bench_queues ${BENCH_QUEUES_SOURCES} cluster/steady/nodes.c)
  target_link_libraries(bench_queues PRIVATE bench_support PkgConfig::RABBITMQ)
  set_target_properties(bench_queues PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
  test(bench/queues LONG HEAVY NEEDS bench_queues flotillad
       COMMAND queues/with_perftest.sh ${BUILD} --duration 2s --jvm-warm-up 1s --no-warm-up --queues 5 --kills 1 --delayed 100000)
endif()

test(bench/features LONG HEAVY NEEDS ${PROGRAMS} COMMAND features/run --build ${BUILD} --smoke)
test(bench/backup LONG HEAVY NEEDS ${PROGRAMS}
     COMMAND backup.py ${BUILD} --seconds 1 --rounds 1 --mebibytes 16 --partitions 50 --interval 500ms)
test(bench/size LONG HEAVY NEEDS flotillad COMMAND size/run ${BUILD} --scale 0.01)

# The comparison (./run bench compare). Such short runs leave the published results alone.
add_executable(bench_limit_load compare/loads/limit.c)
target_link_libraries(bench_limit_load PRIVATE bench_support)
set_target_properties(bench_limit_load PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
set(SHORT_COMPARISON compare/run --build ${BUILD} --seconds 1 --warm-up 1 --runs 1 --only)
test(bench/figures COMMAND compare/test_figures.py)
test(bench/limit LONG HEAVY NEEDS ${PROGRAMS} bench_limit_load COMMAND ${SHORT_COMPARISON} limit)
test(bench/nats LONG HEAVY NEEDS ${PROGRAMS} COMMAND ${SHORT_COMPARISON} nats)
test(bench/rabbitmq LONG ALONE NEEDS ${PROGRAMS} COMMAND ${SHORT_COMPARISON} rabbitmq)
foreach(name artemis pulsar)
  test(bench/${name} LONG HEAVY NEEDS ${PROGRAMS} sync_meter COMMAND ${SHORT_COMPARISON} ${name})
endforeach()

# The benchmarks of librdkafka are built only if it is installed.
if(RDKAFKA_FOUND)
  add_executable(bench_kafka bench_kafka.c kafka_client.c kafka_consume.c
                             kafka_failover.c host.c kafka_stub.c sample_batch.c)
  target_link_libraries(bench_kafka PRIVATE PkgConfig::RDKAFKA proto Threads::Threads)
  add_executable(bench_kafka_load compare/loads/kafka.c kafka_client.c)
  target_link_libraries(bench_kafka_load PRIVATE PkgConfig::RDKAFKA proto)
  set_target_properties(bench_kafka bench_kafka_load PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
  test(bench/kafka LONG ALONE NEEDS ${PROGRAMS} bench_kafka_load COMMAND ${SHORT_COMPARISON} kafka)
endif()
add_executable(bench_protocols bench_protocols.c raw_producer.c host.c sample_batch.c
                               ${TESTS}/cluster/support/raw.c)
target_link_libraries(bench_protocols PRIVATE flotilla_client proto)
set_target_properties(bench_protocols PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
