# The simulated environment: hosts on one virtual clock, see sim/env/env_sim.h.
file(GLOB SIM_SOURCES CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/env/*.c)
add_library(sim_env STATIC ${SIM_SOURCES})
target_include_directories(sim_env PUBLIC ${CMAKE_SOURCE_DIR})
target_link_libraries(sim_env PUBLIC env)

# The simulator, `sim`, runs clusters and their clients from one seed: see docs/internals/simulation.md.
file(GLOB_RECURSE SIMULATOR_SOURCES CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *.c)
list(FILTER SIMULATOR_SOURCES EXCLUDE REGEX "^(env/.*|consensus/.*|main\\.c)$")
if(OMITTED_PROTOCOLS) # The unit tests use the simulated cluster without these workloads, and without their users.
  list(FILTER SIMULATOR_SOURCES EXCLUDE REGEX ^protocols/)
  list(REMOVE_ITEM SIMULATOR_SOURCES backup/phases.c backup/stream_survivors.c backup/survivors.c run.c run/create.c run/settle.c
       run/start.c suite.c)
endif()
add_library(simulator STATIC ${SIMULATOR_SOURCES})
target_link_libraries(simulator PUBLIC sim_env app flotilla_client)

if(OMITTED_PROTOCOLS)
  return()
endif()

add_executable(sim main.c)
target_link_libraries(sim PRIVATE next_version simulator)
set_target_properties(sim PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
if(FLOTILLA_SANITIZE) # --ci would take more than an hour.
  test(sim/cluster LONG HEAVY COMMAND sim --seeds 25..56 --jobs 2 --no-reduce)
  test(sim/cluster_backup LONG HEAVY COMMAND sim --backup --seeds 1..16 --jobs 2 --no-reduce)
else()
  test(sim/cluster LONG HEAVY COMMAND sim --ci --jobs 2) # also runs new seeds
endif()
test(sim/first_seeds HEAVY COMMAND sim --seeds 1..4 --jobs 2)
test(sim/cluster_sample HEAVY COMMAND sim --seeds 5..24 --jobs 2)
test(sim/corruption LONG HEAVY COMMAND sim --corruption --seeds 730100..730111 --jobs 2 --no-reduce)
test(sim/cores_lost_majority LONG HEAVY
     COMMAND sim --cores 2 --scenario lost-majority --seeds 1..12 --nodes 3 --duration-ms 1500 --jobs 2 --no-reduce)
test(sim/upgrade_backup LONG HEAVY COMMAND sim --scenario upgrade --backup --seeds 1..24 --jobs 2 --no-reduce)
test(sim/pauses LONG HEAVY COMMAND sim --pauses --seeds 1..8 --nodes 3 --jobs 2 --no-reduce)
test(sim/pauses_more_nodes LONG HEAVY COMMAND sim --pauses --seeds 13..16 --jobs 2 --no-reduce)
test(sim/pauses_backup LONG HEAVY COMMAND sim --pauses --backup --seeds 1..4 --nodes 3 --jobs 2 --no-reduce)
test(sim/unknown_sabotage_is_rejected COMMAND sim --sabotage --only no_such_sabotage)
set_tests_properties(sim/unknown_sabotage_is_rejected PROPERTIES WILL_FAIL TRUE)
if(NOT FLOTILLA_SANITIZE) # Sabotage (a deliberately injected bug) tests the checkers, so sanitizers add nothing.
  test(sim/cluster_sabotage LONG HEAVY COMMAND sim --sabotage --runs 200 --jobs 2)
endif()

# Seeded fault injection for a single Raft group. The sabotage run proves that it detects a disabled safety
# check.
file(GLOB ONE_GROUP_SOURCES CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/consensus/*.c)
add_executable(sim_consensus ${ONE_GROUP_SOURCES} checkers/probe.c ${TESTS}/unit/consensus/helper_cluster.c)
target_include_directories(sim_consensus PRIVATE ${TESTS}/unit/consensus)
target_link_libraries(sim_consensus PRIVATE consensus sim_env)
test(sim/consensus COMMAND sim_consensus 46)
test(sim/consensus_sabotage COMMAND sim_consensus sabotage)
