#include "schema/protobuf/screen.h"
#include <google/protobuf/descriptor.pb.h>

namespace flotilla::protobuf
{
namespace
{

constexpr size_t FULL_NAME_MAX = 512; /* The library copies a scope's name into each of its members. */
constexpr size_t TYPES_MAX = 5000;    /* For a custom option, the library recurses along a chain of types. */
constexpr size_t FILES_MAX = 1000;    /* The library recurses along a chain of public imports. */
constexpr size_t OPTIONS_MAX = 65536; /* Each byte of a packed option is printed with a name. */
constexpr size_t STEPS_PER_TOKEN = 8, STEPS_PER_ELEMENT = 40;

void check_limit(size_t value, size_t limit, const char *what, const Path &path = {})
{
    if (value > limit)
        path.fail("the schema has more than " + std::to_string(limit) + " " + what, ERR_TOO_LARGE);
}

} // namespace

void for_each_child(const pb::Message &parent, const std::function<void(const pb::Message &)> &visit)
{
    const pb::Reflection &reflection = *parent.GetReflection();
    std::vector<const Field *> present;
    reflection.ListFields(parent, &present);
    for (const Field *field : present) {
        if (field->message_type() == nullptr)
            continue;
        if (!field->is_repeated())
            visit(reflection.GetMessage(parent, field));
        else
            for (int i = 0; i < reflection.FieldSize(parent, field); i++)
                visit(reflection.GetRepeatedMessage(parent, field, i));
    }
}

void Screen::before_parsing(pb::io::Tokenizer &tokens)
{
    /* The optional fields of each open block. The parser needs cubic time for those of the same name. */
    std::vector<std::set<std::string>> blocks(1);
    bool in_optional = false, in_extensions = false;
    size_t name_size = 0;
    size_t angles = 0; /* The value of an option may also nest with < and >. */
    while (tokens.Next()) {
        spend(work, STEPS_PER_TOKEN + blocks.size() / 4);
        const std::string &token = tokens.current().text, &previous = tokens.previous().text;
        if (previous.empty() && token == "edition")
            Path().fail("editions are not supported; use proto2 or proto3", ERR_UNSUPPORTED);
        if (previous == ";" || previous == "{" || previous == "}") {
            in_optional = token == "optional";
            in_extensions = token == "extensions";
        }
        in_extensions &= token != ":" && token != "="; /* The word is the name of something else. */
        /* The parser would copy the options to each range of the statement. */
        if (in_extensions && token == "[")
            Path().fail("options of extension ranges are not supported", ERR_UNSUPPORTED);
        /* The parser copies the name after `extend` to each field of the block. */
        if (token == "." || tokens.current().type == pb::io::Tokenizer::TYPE_IDENTIFIER)
            name_size = token.size() + (token == "." || previous == "." ? name_size : 0);
        else
            name_size = 0;
        check_limit(name_size, FULL_NAME_MAX, "bytes in a name");
        if (token == "{")
            blocks.emplace_back();
        else if (token == "}" && blocks.size() > 1)
            blocks.pop_back();
        else if (token == "<")
            angles++;
        else if (token == ">" && angles > 0)
            angles--;
        else if (token == "=" && std::exchange(in_optional, false) && !blocks.back().insert(previous).second)
            Path().fail("line " + std::to_string(tokens.current().line + 1) + ": \"" + previous +
                        "\" is already defined");
        check_limit(blocks.size() - 1 + angles, SCHEMA_DEPTH_MAX, "levels of nesting");
    }
}

void Screen::before_linking(const pb::FileDescriptorProto &file)
{
    if (file.syntax() == "editions")
        Path().fail("editions are not supported; use proto2 or proto3", ERR_UNSUPPORTED);
    check_limit(++files, FILES_MAX, "files");
    check_limit(file.package().size(), FULL_NAME_MAX, "bytes in a name");
    spend(work, (STEPS_PER_ELEMENT + files) * static_cast<size_t>(1 + file.dependency_size()));
    custom_options = option_bytes = 0;
    for_each_child(file, [&](const pb::Message &child) { check_element(child, file.package()); });
    /* A message in an option may lay out every type anew, and each two bytes of it may instantiate one. */
    spend(work, custom_options * (10 * types + fields / 4) + option_bytes * (1 + widest_type / 32));
}

void Screen::check_element(const pb::Message &element, const std::string &scope)
{
    const Type &kind = *element.GetDescriptor();
    std::string name = scope;
    if (const Field *own_name = kind.FindFieldByName("name"))
        name += (scope.empty() ? "" : ".") + element.GetReflection()->GetString(element, own_name);
    const Path root, path = name.empty() ? root : root.child(name);
    check_limit(name.size(), FULL_NAME_MAX, "bytes in a name", path);
    spend(work, STEPS_PER_ELEMENT + name.size() / 2, path);

    if (kind.FindFieldByName("uninterpreted_option") != nullptr)
        return check_options(element, path);
    if (auto *type = dynamic_cast<const pb::DescriptorProto *>(&element)) {
        check_limit(++types, TYPES_MAX, "message types", path);
        widest_type = std::max(widest_type, static_cast<size_t>(type->field_size()));
        spend_on_ranges(type->reserved_range_size() + type->extension_range_size(), type->field_size(), path);
    } else if (auto *values = dynamic_cast<const pb::EnumDescriptorProto *>(&element)) {
        spend_on_ranges(values->reserved_range_size(), values->value_size(), path);
    } else if (auto *field = dynamic_cast<const pb::FieldDescriptorProto *>(&element)) {
        fields++;
        if (field->type() == pb::FieldDescriptorProto::TYPE_GROUP)
            path.fail("groups are not supported; use a nested message", ERR_UNSUPPORTED);
    }
    for_each_child(element, [&](const pb::Message &child) { check_element(child, name); });
}

void Screen::check_options(const pb::Message &options, const Path &path)
{
    size_t count = 0;
    option_bytes += options.ByteSizeLong();
    for_each_child(options, [&](const pb::Message &child) {
        const auto &option = dynamic_cast<const pb::UninterpretedOption &>(child);
        size_t depth = static_cast<size_t>(option.name_size());
        check_limit(depth, SCHEMA_DEPTH_MAX, "levels of nesting", path);
        /* The library parses all earlier options of the element to find a duplicate. */
        count += depth * (1 + option.ByteSizeLong() / BYTES_PER_STEP);
        spend(work, STEPS_PER_ELEMENT + count, path);
        custom_options += option.has_aggregate_value();
    });
    check_limit(options.ByteSizeLong(), OPTIONS_MAX, "bytes of options on one element", path);
}

/* The library compares each range with every other range and number, and formats an error per overlap. */
void Screen::spend_on_ranges(int ranges, int numbers, const Path &path)
{
    spend(work, 2 * static_cast<size_t>(ranges) * static_cast<size_t>(ranges + numbers), path);
}

} // namespace flotilla::protobuf
