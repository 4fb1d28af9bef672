add_library(fault_workload STATIC support/workload.c support/verifier.c)
target_link_libraries(fault_workload PUBLIC cli)
if(OMITTED_PROTOCOLS)
  return()
endif()

# tests/cluster runs real processes. The test_*.c files are cmocka programs that use harness.c; the scripts use
# the command-line tool.
add_library(cluster_harness OBJECT support/harness.c support/raw.c support/corruption.c support/disk_faults.c support/scrape.c support/crowd.c support/users.c support/membership.c)
add_library(consumer_workload STATIC support/consumer_workload.c support/consumer_workload_member.c)
target_link_libraries(consumer_workload PUBLIC cli)
target_link_libraries(cluster_harness PUBLIC consumer_workload fault_workload cli PkgConfig::CURL c_test)
# Tests preload these libraries into a node. They use no sanitizers, whose runtime would have to be loaded first.
set(PRELOADED clock_fault crash_fault disk_fault link_fault memory_fault sync_meter)
foreach(name ${PRELOADED})
  add_library(${name} MODULE support/${name}.c)
  set_target_properties(${name} PROPERTIES PREFIX "" LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}
                                           COMPILE_OPTIONS "-fno-sanitize=all" LINK_OPTIONS "-fno-sanitize=all")
  target_link_libraries(${name} PRIVATE ${CMAKE_DL_LIBS})
endforeach()
add_dependencies(disk_fault clock_fault)

set(LONG_CLUSTER_TESTS
    address_change alerts amplification apply audit_log backup_commands balance bench blocked_consumer bucket bundle catchup cli console console_failover console_health console_login console_map dashboard demo_keep dev disk disk_errors disk_snapshot disk_state
    drill drill_copy drill_hosts encoded_messages erasure forgery freeze groups holes host_commands http_decoding http_faults http_fuzz http_streams init inspection instructions join
    kill leave local_console many_partitions memory monitor namespaces one_answer operator_mistakes overload peer_attack peer_rotation pipe_faults protocol_defaults
    queue_limits reassign receivers remote_commands remote_storage replaced restore restored_clients revocation runbooks schema_cli secrets secure_running shared_ports shares site_loss sqs_listener steady_bench testssl token_roles trace users_and_acls wal
    text_search wal_cost webhook_faults)
set(HEAVY_CLUSTER_TESTS amplification demo demo_keep instructions many_partitions memory queue_limits remote_storage site_loss steady_bench wal_cost)
set(ALONE_CLUSTER_TESTS overload)
file(GLOB sources CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} test_*.c test_*.py test_*.sh)
foreach(source ${sources})
  string(REGEX REPLACE "^test_(.*)\\.[a-z]+$" "\\1" name ${source})
  set(options NEEDS ${PROGRAMS} ${PRELOADED} examples)
  if(name MATCHES "^(instructions|steady_bench)$")
    list(APPEND options bench_cluster)
  endif()
  if(name STREQUAL "runbooks_settings")
    list(APPEND options flotillad_next)
  endif()
  if(name MATCHES "^runbooks_")
    list(APPEND options LONG)
  endif()
  foreach(option LONG HEAVY ALONE)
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
test(cluster/pipe_all LONG NEEDS ${PROGRAMS} COMMAND test_pipe.sh ${BUILD} --all)

# A sample runs one part of the long test of the same name.
test(cluster/backup_commands_sample NEEDS ${PROGRAMS} COMMAND test_backup_commands.py ${BUILD} test_list_verify_and_restart)
test(cluster/bundle_sample NEEDS ${PROGRAMS} COMMAND test_bundle.py ${BUILD} test_no_secret_or_message_is_collected)
test(cluster/http_streams_sample NEEDS ${PROGRAMS} COMMAND test_http_streams.py ${BUILD} test_open_cluster)
test(cluster/many_partitions_sample NEEDS ${PROGRAMS}
     COMMAND test_many_partitions.py ${BUILD} --partitions 600 --file-limit 256)
test(cluster/trace_sample NEEDS ${PROGRAMS}
     COMMAND test_trace.py ${BUILD} test_three_nodes test_only_readable_messages_are_shown)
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
