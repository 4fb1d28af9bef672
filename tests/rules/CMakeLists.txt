# Each rule of managed objects has a test on simulated nodes that fails without it.
if(NOT FLOTILLA_SANITIZE AND NOT FLOTILLA_PRODUCTION) # Link-time optimization bypasses --wrap.
  add_library(rule_sabotage OBJECT sabotage.c)
  target_link_libraries(rule_sabotage PRIVATE test_support)
  wrap_functions(rule_sabotage management_merge gaps_check receiver_acknowledge_any)
  # The programs of table.txt. The test fails if one is missing, because its sabotages then have no effect.
  set(targets unit_frontend_amqp_security unit_frontend_nats_jetstream_consumers_advisories
      unit_frontend_nats_jetstream_consumers_consumers unit_frontend_pulsar_consumers_batches
      unit_frontend_pulsar_consumers_order unit_frontend_pulsar_consumers_subscriptions unit_frontend_sqs_messages_messages
      unit_frontend_stomp_instructions unit_service_queues_stream_interactions)
  foreach(target ${targets})
    target_link_libraries(${target} PRIVATE rule_sabotage)
  endforeach()
  test(sim/rule_sabotage LONG NEEDS ${targets} COMMAND run ${BUILD})
endif()
