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

# cluster_tests(SUBJECT [LONG] [HEAVY] [ALONE] [NEEDS TARGET...] FILES FILE...) registers each SUBJECT/test_NAME.* as the test
# cluster/SUBJECT/NAME. A C file becomes the program cluster_NAME, and a script gets the build directory as its argument.
file(GLOB unregistered CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} test_* */test_*.c */test_*.py */test_*.sh)
function(cluster_tests subject)
  cmake_parse_arguments(PARSE_ARGV 1 given "" "" "NEEDS;FILES")
  set(options ${given_UNPARSED_ARGUMENTS} NEEDS ${PROGRAMS} ${PRELOADED} examples ${given_NEEDS})
  foreach(file ${given_FILES})
    cmake_path(GET file STEM name)
    cmake_path(GET file EXTENSION extension)
    string(REGEX REPLACE "^test_" "" name ${name})
    if(extension STREQUAL .c)
      add_executable(cluster_${name} ${subject}/${file})
      target_link_libraries(cluster_${name} PRIVATE cluster_harness)
      # The programs look for flotillad in their own directory.
      set_target_properties(cluster_${name} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
      test(cluster/${subject}/${name} ${options} COMMAND cluster_${name})
    else()
      test(cluster/${subject}/${name} ${options} COMMAND ${subject}/${file} ${BUILD})
    endif()
    list(REMOVE_ITEM unregistered ${subject}/${file})
  endforeach()
  set(unregistered ${unregistered} PARENT_SCOPE)
endfunction()

cluster_tests(backup FILES test_backup.sh)
cluster_tests(backup LONG FILES test_bucket.py test_commands.py test_drill_copy.py test_remote_commands.py test_restore.sh
              test_restored_clients.py)
cluster_tests(backup LONG HEAVY FILES test_remote_storage.py test_site_loss.py)

cluster_tests(cli FILES test_advice.py test_compaction.sh test_completion.sh test_contexts.sh test_pipe.sh test_transaction_cli.sh
              test_usage.sh)
cluster_tests(cli LONG FILES test_apply.sh test_bench.sh test_blocked_consumer.py test_cli.sh test_dev.py test_encoded_messages.py
              test_inspection.sh test_lost_output.py test_pipe_faults.py test_retention.py test_schema_cli.sh)

cluster_tests(console LONG FILES test_console.py test_failover.py test_health.py test_local_console.py test_login.py test_map.py)

cluster_tests(faults FILES test_api_calls.c test_coordinator.c test_crash_report.sh test_exactly_once.sh)
cluster_tests(faults LONG FILES test_catchup.c test_disk.c test_disk_errors.c test_disk_snapshot.c test_disk_state.c test_drill.py
              test_drill_hosts.sh test_freeze.c test_groups.c test_holes.py test_kill.c test_namespaces.sh test_replaced.c
              test_wal.c)

cluster_tests(guides FILES test_examples.sh test_guides.sh test_pika_examples.py test_readme.sh)
cluster_tests(guides HEAVY FILES test_demo.sh)
cluster_tests(guides LONG HEAVY FILES test_demo_keep.py)

cluster_tests(http FILES test_api.py test_browse.py)
cluster_tests(http LONG FILES test_decoding.py test_faults.py test_fuzz.py test_streams.py test_text_search.py)

cluster_tests(load FILES test_descriptors.py test_garbage.c test_storage_quota.py)
cluster_tests(load LONG FILES test_shares.py)
cluster_tests(load LONG ALONE FILES test_overload.c)
cluster_tests(load LONG HEAVY FILES test_amplification.py test_many_partitions.py test_memory.sh test_wal_cost.c)
cluster_tests(load LONG HEAVY NEEDS bench_cluster FILES test_instructions.sh test_steady_bench.py)

cluster_tests(monitoring FILES test_doctor.sh)
cluster_tests(monitoring LONG FILES test_alerts.py test_bundle.py test_dashboard.py test_monitor.py test_one_answer.py
              test_trace.py)

cluster_tests(nodes FILES test_addresses.sh test_recover.sh)
cluster_tests(nodes LONG FILES test_address_change.sh test_balance.py test_host_commands.sh test_join.sh test_leave.c
              test_operator_mistakes.sh test_reassign.sh)
cluster_tests(nodes LONG HEAVY FILES test_upgrade_from_rc1.py)

cluster_tests(protocols FILES test_listeners.py test_protocol.sh)
cluster_tests(protocols LONG FILES test_protocol_defaults.py test_shared_ports.py test_sqs_listener.py)

cluster_tests(queues FILES test_queue_cli.sh test_queues.c test_redrive.py test_webhooks.py)
cluster_tests(queues LONG FILES test_filters.py test_webhook_faults.py)
cluster_tests(queues LONG HEAVY FILES test_queue_limits.py)

cluster_tests(runbooks LONG FILES test_backup.py test_certificates.py test_clients.py test_clock.py test_identity.py
              test_losses.py test_nodes.py test_runbooks.sh test_space.py test_trends.py)
cluster_tests(runbooks LONG NEEDS flotillad_next FILES test_settings.py)

cluster_tests(security FILES test_authentication.py test_client_security.py test_core_dumps.py test_tls.py)
cluster_tests(security LONG FILES test_audit_log.py test_erasure.py test_forgery.py test_init.sh test_peer_attack.py
              test_peer_rotation.c test_receivers.py test_revocation.py test_secrets.py test_secure_running.sh test_testssl.py
              test_token_roles.py test_users_and_acls.sh)

if(unregistered)
  message(FATAL_ERROR "Add these tests to ${CMAKE_CURRENT_LIST_FILE}: ${unregistered}")
endif()

target_link_libraries(cluster_peer_rotation PRIVATE test_certificates)
test(cluster/cli/pipe_all LONG NEEDS ${PROGRAMS} COMMAND cli/test_pipe.sh ${BUILD} --all)

# A sample runs one part of the long test of the same name.
test(cluster/backup/commands_sample NEEDS ${PROGRAMS} COMMAND backup/test_commands.py ${BUILD} test_list_verify_and_restart)
test(cluster/monitoring/bundle_sample NEEDS ${PROGRAMS} COMMAND monitoring/test_bundle.py ${BUILD} test_no_secret_or_message_is_collected)
test(cluster/http/streams_sample NEEDS ${PROGRAMS} COMMAND http/test_streams.py ${BUILD} test_open_cluster)
test(cluster/load/many_partitions_sample NEEDS ${PROGRAMS}
     COMMAND load/test_many_partitions.py ${BUILD} --partitions 600 --file-limit 256)
test(cluster/monitoring/trace_sample NEEDS ${PROGRAMS}
     COMMAND monitoring/test_trace.py ${BUILD} test_three_nodes test_only_readable_messages_are_shown)
function(sample subject name case)
  test(cluster/${subject}/${name}_sample NEEDS ${PROGRAMS} ${PRELOADED} COMMAND cluster_${name})
  set_property(TEST cluster/${subject}/${name}_sample APPEND PROPERTY ENVIRONMENT ONLY_TEST=${case})
  # cmocka succeeds if the filter matches nothing, for example after the case was renamed.
  set_tests_properties(cluster/${subject}/${name}_sample PROPERTIES FAIL_REGULAR_EXPRESSION "\] 0 test\(s\) run")
endfunction()
sample(faults catchup test_follower_catches_up_after_long_absence)
sample(faults disk test_corruption_on_two_replicas_is_repaired)
sample(faults disk_errors test_journal_sync_error_stops_node)
sample(faults disk_state test_node_rejoins_after_losing_data_directory)
sample(faults groups test_killed_member_is_replaced)
sample(faults kill test_kill_of_all_nodes_loses_nothing)
sample(faults replaced test_wiped_node_recovers_despite_kills_during_catchup)
sample(faults wal test_flipped_bit_in_wal_costs_one_replica)
sample(load wal_cost test_bulk_batches_are_written_once)
