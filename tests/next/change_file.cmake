# cmake -DFILE=path -DTREE=directory -P change_file.cmake copies a source file into TREE, with the insertions of changes.cmake.
cmake_minimum_required(VERSION 3.25...4.4)

function(insert file pattern addition)
  if(NOT file STREQUAL FILE)
    return()
  endif()
  if(NOT text MATCHES "${pattern}")
    message(FATAL_ERROR "${FILE} no longer contains '${pattern}'. Adapt that pattern in tests/next/changes.cmake.")
  endif()
  string(REPLACE "${CMAKE_MATCH_0}" "${CMAKE_MATCH_0}${addition}" text "${text}")
  set(text "${text}" PARENT_SCOPE)
endfunction()

file(READ ${FILE} text)
include(${CMAKE_CURRENT_LIST_DIR}/changes.cmake)
file(WRITE ${TREE}/${FILE} "${text}")
