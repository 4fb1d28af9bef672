# The data directories and archives of each feature level must keep opening: see golden/README.md.
add_executable(golden_driver data/clients.c data/driver.c data/observer.c)
target_link_libraries(golden_driver PRIVATE test_support)
link_wraps(golden_driver data/clients.c data/observer.c)
set(driver -- ${CMAKE_CROSSCOMPILING_EMULATOR} $<TARGET_FILE:golden_driver>)
test(golden/data SIMULATED NEEDS golden_driver COMMAND data/run check ${driver})
test(golden/writer LONG SIMULATED NEEDS golden_driver COMMAND data/run rehearse ${driver})
test(golden/sabotage LONG SIMULATED NEEDS golden_driver COMMAND data/run sabotage ${driver})
