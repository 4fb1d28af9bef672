/* libprotobuf trusts its schemas and cannot be interrupted. A Screen examines each file before the library
 * does. It rejects what would exhaust the stack or is not supported, and spends the steps in advance. */
#ifndef SCHEMA_PROTOBUF_SCREEN_H
#define SCHEMA_PROTOBUF_SCREEN_H

#include "schema/protobuf/protobuf.h"
#include <functional>
#include <google/protobuf/io/tokenizer.h>

namespace flotilla::protobuf
{

/* One Screen serves all files of a pool. */
class Screen
{
  public:
    explicit Screen(schema_work &limit) : work(limit) {}
    void before_parsing(pb::io::Tokenizer &tokens);
    void before_linking(const pb::FileDescriptorProto &file);

  private:
    void check_element(const pb::Message &element, const std::string &scope);
    void check_options(const pb::Message &options, const Path &path);
    void spend_on_ranges(int ranges, int numbers, const Path &path);

    schema_work &work;
    size_t files = 0, types = 0, fields = 0, widest_type = 0;
    size_t custom_options = 0, option_bytes = 0; /* In the current file. */
};

/* Calls `visit` with each message that is directly inside `parent`. */
void for_each_child(const pb::Message &parent, const std::function<void(const pb::Message &)> &visit);

} // namespace flotilla::protobuf

#endif
