# A script for embed.cmake. It writes console_files.c, its dependencies console_files.d, and manual.txt to OUTPUT_DIR.
# LIBRARIES lists the paths of the JavaScript libraries.
cmake_minimum_required(VERSION 3.25...4.4)
set(console ${CMAKE_CURRENT_LIST_DIR})
get_filename_component(root ${console}/../.. ABSOLUTE)

# The manual consists of the pages under docs/ and every file that their links lead to, such as the examples.
file(GLOB_RECURSE manual RELATIVE ${root} ${root}/docs/*.md)
set(unread ${manual})
while(unread)
  list(POP_FRONT unread page)
  file(READ ${root}/${page} text)
  string(REGEX REPLACE "\\](\\(|: )" "LINK=" text "${text}") # The items of a list cannot contain an unmatched bracket.
  string(REGEX MATCHALL "LINK=[A-Za-z0-9_./-]+" links "${text}")
  list(TRANSFORM links REPLACE "^LINK=" "${page}/../")
  foreach(target ${links})
    cmake_path(NORMAL_PATH target)
    if(NOT target IN_LIST manual AND NOT target MATCHES "^\\.\\." AND EXISTS ${root}/${target} AND NOT IS_DIRECTORY ${root}/${target})
      list(APPEND manual ${target})
      if(target MATCHES "\\.md$")
        list(APPEND unread ${target})
      endif()
    endif()
  endforeach()
endwhile()
list(JOIN manual "\n" index)
file(WRITE ${OUTPUT_DIR}/manual.txt "${index}")

macro(embed name path)
  string(MAKE_C_IDENTIFIER console_${name} symbol)
  string(APPEND contents "EMBED(${symbol}, \"${path}\")\n")
  string(APPEND rows "    {\"${name}\", ${symbol}, ${symbol}_end},\n")
  list(APPEND paths ${path})
endmacro()

file(GLOB_RECURSE sources RELATIVE ${console} ${console}/*.html ${console}/*.css ${console}/*.js ${console}/*.svg)
foreach(source ${sources})
  embed(${source} ${console}/${source})
endforeach()
foreach(library ${LIBRARIES})
  get_filename_component(file ${library} NAME)
  embed(lib/${file} ${library})
endforeach()
foreach(file ${manual})
  embed(manual/${file} ${root}/${file})
endforeach()

string(REPLACE " " "\\ " rule "${OUTPUT_DIR}/console_files.c:;${paths}")
string(REPLACE ";" " " rule "${rule}")
file(WRITE ${OUTPUT_DIR}/console_files.d "${rule}\n")

embed(manual.txt ${OUTPUT_DIR}/manual.txt)
string(CONFIGURE [[
#include "node/frontend/http/console.h"
#define EMBED(symbol, path) \
    __asm__(".pushsection .rodata\n" #symbol ": .incbin \"" path "\"\n" #symbol "_end:\n.popsection"); \
    extern const char symbol[], symbol##_end[];
@contents@
const struct console_file console_files[] = {
@rows@    {0},
};
]] source @ONLY)
file(WRITE ${OUTPUT_DIR}/console_files.c "${source}")
