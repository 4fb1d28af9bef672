find_path(VALIJSON_INCLUDE_DIR valijson/validator.hpp REQUIRED)

add_library(schema_json STATIC compare.c compile.c format.c pattern.c task.c uri.c validate.cc value.c)
target_include_directories(schema_json SYSTEM PRIVATE ${VALIJSON_INCLUDE_DIR})
target_compile_definitions(schema_json PRIVATE VALIJSON_USE_EXCEPTIONS=1) # otherwise its errors abort
target_link_libraries(schema_json PUBLIC proto PkgConfig::JANSSON PkgConfig::PCRE2 m)
