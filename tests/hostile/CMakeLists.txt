# A hostile user attacks with every request type: see docs/internals/testing.md. The test replaces malloc, as sanitizers do.
if(NOT FLOTILLA_SANITIZE)
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS *.c)
  add_executable(hostile ${sources} ${TESTS}/fuzz/support/request_generator.c)
  target_link_libraries(hostile PRIVATE test_support)
  set_target_properties(hostile PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
  wrap_functions(hostile MHD_get_daemon_info MHD_resume_connection amqp1_handle_frame amqp_method_decode connection_login_start
                 dispatch_frame env_run_once http_daemon_start native_call nats_operation_parse pulsar__command__unpack
                 sim_hash_add_bytes sim_run_for sim_run_until sim_syncs_end stomp_frame_parse)
  add_executable(estimates ${TESTS}/unit/api/definitions/estimates.c heap.c)
  target_link_libraries(estimates PRIVATE unit_api_definitions_fixture test_support)
  test(hostile/estimates LONG COMMAND estimates)
  set(attacked ${ALL_PROTOCOLS}) # The test of a frontend without attacks fails.
  foreach(source ${sources})
    if(source MATCHES "/protocols/([a-z0-9_]+)\\.c$")
      list(APPEND attacked ${CMAKE_MATCH_1})
      string(APPEND hostile_protocols " X(${CMAKE_MATCH_1})")
    endif()
  endforeach()
  file(GENERATE OUTPUT ${GENERATED}/tests/hostile_protocols.h CONTENT "#define HOSTILE_PROTOCOLS${hostile_protocols}\n")
  list(REMOVE_DUPLICATES attacked)
  list(REMOVE_ITEM attacked kafka) # As one test, its attacks would come close to the timeout.
  foreach(initials A-C D-H I-O P-Z)
    test(hostile/kafka_${initials} LONG COMMAND hostile --only "kafka/[${initials}]*")
  endforeach()
  foreach(name ${attacked})
    test(hostile/${name} LONG COMMAND hostile --only ${name}/*)
  endforeach()
  # These fill different pools and tables.
  set(mixed "native/@(subscribe|queue_send|queue_receive|join_group)/distinct|native/produce/long"
            "amqp1/flow/closed-window|nats/CONSUMER.MSG.NEXT/waiting"
            "kafka/@(CreateTopics|JoinGroup|ShareGroupHeartbeat)/distinct|kafka/OffsetCommit/long|kafka/@(Fetch|OffsetFetch)/small")
  list(JOIN mixed | mixed)
  test(hostile/mixed LONG COMMAND hostile --together --connections 128 --only "@(${mixed})/rights")
  test(hostile/crowd LONG COMMAND hostile --connections 7000 --only "@(native/metadata|kafka/Fetch)/@(small|many)/rights")
  test(hostile/sabotage LONG COMMAND hostile --sabotage --only native/fetch/large-batches/rights)
  test(hostile/stored LONG COMMAND hostile --stored 1..8)
  test(hostile/stored_sabotage LONG COMMAND hostile --stored 3..8 --sabotage)
  test(hostile/sample COMMAND hostile --connections 64 --only "@(native/fetch/small/rights|kafka/JoinGroup/long/none)")
endif()
