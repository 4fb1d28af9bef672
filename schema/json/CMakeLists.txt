add_library(schema_json STATIC compare.c compile.c format.c pattern.c task.c uri.c validate.c value.c)
target_link_libraries(schema_json PUBLIC proto PkgConfig::JANSSON PkgConfig::PCRE2 m)
