# Debian has the header of libprotobuf's parser in libprotoc-dev.
pkg_check_modules(PROTOBUF REQUIRED IMPORTED_TARGET protobuf)
file(GLOB sources CONFIGURE_DEPENDS *.cc)
add_library(schema_protobuf STATIC ${sources})
target_link_libraries(schema_protobuf PUBLIC proto PRIVATE PkgConfig::PROTOBUF PkgConfig::JANSSON)
