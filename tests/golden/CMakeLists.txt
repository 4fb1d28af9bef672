# The data directories and archives of earlier releases must keep opening: see golden/README.md.
add_executable(golden_driver data/clients.c data/driver.c data/observer.c)
target_link_libraries(golden_driver PRIVATE test_support)
wrap_functions(golden_driver batch_control_decode batch_header_decode env_dir_remove env_file_close env_file_open env_file_read
               env_file_read_cached env_file_truncate env_file_write env_remove env_rename file_format_of format_marker_decode
               login_set_channel move_table_apply operation_decode protobuf_c_message_unpack text_file_read)
set(driver -- ${CMAKE_CROSSCOMPILING_EMULATOR} $<TARGET_FILE:golden_driver>)
test(golden/data NEEDS golden_driver COMMAND data/run check ${driver})
test(golden/writer LONG NEEDS golden_driver COMMAND data/run rehearse ${driver})
test(golden/writer_previous LONG NEEDS golden_driver COMMAND data/run restrain ${driver})
test(golden/sabotage LONG NEEDS golden_driver COMMAND data/run sabotage ${driver})
