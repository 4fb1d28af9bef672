/* The compatibility rules, which have the names that Confluent Schema Registry uses. Types are matched by
 * name and fields by number. Each pair of types is compared once, from a queue, so neither cycles nor long
 * chains of types cause recursion. */
#include "schema/protobuf/protobuf.h"
#include <google/protobuf/descriptor.pb.h>

namespace flotilla::protobuf
{
namespace
{

constexpr size_t STEPS_PER_FIELD = 3, STEPS_PER_TYPE = 5, STEPS_PER_REPORT = 10;

/* Returns the name without the package. */
template <typename Element> std::string local_name(const Element &element)
{
    const std::string &package = element.file()->package();
    return element.full_name().substr(package.empty() ? 0 : package.size() + 1);
}

/* Returns the same type for all types that can read each other's values. */
Field::Type family(const Field &field)
{
    switch (field.type()) {
    case Field::TYPE_INT32:
    case Field::TYPE_UINT32:
    case Field::TYPE_UINT64:
    case Field::TYPE_BOOL:
    case Field::TYPE_ENUM:
        return Field::TYPE_INT64;
    case Field::TYPE_SINT32:
        return Field::TYPE_SINT64;
    case Field::TYPE_SFIXED32:
        return Field::TYPE_FIXED32;
    case Field::TYPE_SFIXED64:
        return Field::TYPE_FIXED64;
    case Field::TYPE_STRING:
        return Field::TYPE_BYTES;
    default:
        return field.type();
    }
}

/* Returns the label as the text spells it, with a space, or an empty string. */
std::string label(const Field &field)
{
    if (field.is_optional())
        return field.has_optional_keyword() ? "optional " : "";
    return field.is_repeated() ? "repeated " : "required ";
}

std::string describe(const Field &field)
{
    if (field.is_map())
        return "a map";
    return label(field) +
           (field.message_type() != nullptr ? field.message_type()->full_name() : field.type_name());
}

class Comparison
{
  public:
    Comparison(Report callback, void *callback_data, schema_work &limit)
        : report(callback), data(callback_data), work(limit)
    {
    }

    void compare_files(const pb::FileDescriptor &reader, const pb::FileDescriptor &writer)
    {
        if (reader.package() != writer.package())
            violate("PACKAGE_CHANGED", "",
                    "the reader's package is \"" + reader.package() + "\", but the writer's is \"" +
                        writer.package() + "\"");
        for (int i = 0; i < writer.message_type_count(); i++)
            enqueue(reader.FindMessageTypeByName(writer.message_type(i)->name()), *writer.message_type(i));
        for (size_t next = 0; next < queue.size(); next++)
            compare_types(*queue[next].first, *queue[next].second);
    }

  private:
    void violate(const char *rule, const std::string &name, const std::string &message)
    {
        spend(work, STEPS_PER_REPORT);
        schema_problem problem =
            make_problem(ERR_INCOMPATIBLE_SCHEMA, name.empty() ? "$" : "$." + name, rule, message);
        report(data, &problem);
    }

    void enqueue(const Type *reader, const Type &writer)
    {
        spend(work, STEPS_PER_TYPE);
        if (reader == nullptr)
            violate("MESSAGE_REMOVED", local_name(writer), "the reader lacks this message type");
        else if (seen.insert({reader, &writer}).second)
            queue.push_back({reader, &writer});
    }

    void compare_types(const Type &reader, const Type &writer)
    {
        spend(work, STEPS_PER_FIELD * static_cast<size_t>(reader.field_count() + writer.field_count() +
                                                          writer.nested_type_count()));
        for (int i = 0; i < reader.field_count(); i++) {
            const Field &field = *reader.field(i);
            if (const Field *written = writer.FindFieldByNumber(field.number()))
                compare_fields(field, *written, local_name(field));
            else if (field.is_required())
                violate("REQUIRED_FIELD_ADDED", local_name(field), "the writer lacks this required field");
        }
        for (int i = 0; i < writer.field_count(); i++)
            if (const Field &written = *writer.field(i);
                written.is_required() && reader.FindFieldByNumber(written.number()) == nullptr)
                violate("REQUIRED_FIELD_REMOVED", local_name(written),
                        "the reader lacks this required field");
        for (int i = 0; i < writer.real_oneof_decl_count(); i++)
            check_removals(reader, *writer.oneof_decl(i));
        for (int i = 0; i < reader.real_oneof_decl_count(); i++)
            check_moves(*reader.oneof_decl(i), writer);
        for (int i = 0; i < writer.nested_type_count(); i++)
            if (const Type &nested = *writer.nested_type(i); !nested.options().map_entry())
                enqueue(reader.FindNestedTypeByName(nested.name()), nested);
    }

    void compare_fields(const Field &reader, const Field &writer, const std::string &name)
    {
        const Type *read = reader.message_type(), *written = writer.message_type();
        auto differ = [&](const char *rule) {
            violate(rule, name,
                    "the reader has " + describe(reader) + ", but the writer has " + describe(writer));
        };
        if (reader.is_map() != writer.is_map() || (read == nullptr) != (written == nullptr)) {
            differ("FIELD_KIND_CHANGED");
        } else if (reader.is_map()) {
            compare_fields(*read->map_key(), *written->map_key(), name + ".key");
            compare_fields(*read->map_value(), *written->map_value(), name + ".value");
        } else if (read != nullptr) {
            if (local_name(*read) == local_name(*written))
                enqueue(read, *written);
            else
                differ("FIELD_NAMED_TYPE_CHANGED");
        } else if (family(reader) != family(writer)) {
            differ("FIELD_SCALAR_KIND_CHANGED");
        } else if (family(reader) != Field::TYPE_BYTES && reader.label() != writer.label() &&
                   !label(reader).empty() && !label(writer).empty()) {
            differ("FIELD_NUMERIC_LABEL_CHANGED");
        }
    }

    /* The name of a oneof is not on the wire, so the reader also keeps it under another name. */
    void check_removals(const Type &reader, const pb::OneofDescriptor &written)
    {
        const pb::OneofDescriptor *oneof = reader.FindOneofByName(written.name());
        for (int i = 0; i < written.field_count() && oneof == nullptr; i++)
            if (const Field *field = reader.FindFieldByNumber(written.field(i)->number()))
                oneof = field->real_containing_oneof();
        for (int i = 0; i < written.field_count() && oneof != nullptr; i++)
            if (reader.FindFieldByNumber(written.field(i)->number()) == nullptr)
                violate("ONEOF_FIELD_REMOVED", local_name(*written.field(i)),
                        "the reader's oneof " + oneof->name() + " lacks this field");
    }

    void check_moves(const pb::OneofDescriptor &oneof, const Type &writer)
    {
        size_t independent = 0;
        std::set<const pb::OneofDescriptor *> sources;
        for (int i = 0; i < oneof.field_count(); i++) {
            const Field *written = writer.FindFieldByNumber(oneof.field(i)->number());
            if (written != nullptr && written->real_containing_oneof() != nullptr)
                sources.insert(written->containing_oneof());
            else if (written != nullptr)
                independent++;
        }
        bool extends_one =
            independent == 1 || (independent == 0 && sources.count(writer.FindOneofByName(oneof.name())) > 0);
        if (independent + sources.size() > 1)
            violate(extends_one ? "FIELD_MOVED_TO_EXISTING_ONEOF" : "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
                    local_name(oneof), "the writer can set several fields of the reader's oneof at once");
    }

    using Pair = std::pair<const Type *, const Type *>; /* The reader's type and the writer's. */
    Report report;
    void *data;
    schema_work &work;
    std::set<Pair> seen;
    std::vector<Pair> queue;
};

} // namespace

void compare(const Schema &reader, const Schema &writer, Report report, void *data, schema_work &work)
{
    Comparison(report, data, work).compare_files(*reader.file, *writer.file);
}

} // namespace flotilla::protobuf
