/* Validates a message in one pass, without building it. */
#include "schema/protobuf/wire.h"

namespace flotilla::protobuf
{
namespace
{

bool is_proto2(const pb::FileDescriptor &file)
{
    return file.syntax() == pb::FileDescriptor::SYNTAX_PROTO2;
}

class Validator
{
  public:
    explicit Validator(schema_work &limit) : work(limit) {}

    void check_message(const Type &type, std::string_view in, const Path &path)
    {
        size_t base = counts.size(), field_count = static_cast<size_t>(type.field_count());
        spend(work, 1 + field_count / 32, path);
        counts.resize(base + field_count);
        while (!in.empty()) {
            spend(work, 1, path);
            Tag tag = take_tag(in, path);
            const Field *field = type.FindFieldByNumber(tag.number);
            if (field == nullptr) {
                take_value(in, tag.wire, path);
                continue;
            }
            const Path here = path.child(field->name());
            take_values(in, *field, tag.wire, here, [&](Value value) {
                size_t position = counts[base + static_cast<size_t>(field->index())]++;
                spend(work, position % 8 == 7, here); /* The values of a packed list share one tag. */
                check_value(*field, value, field->is_repeated() ? here.element(position) : here);
            });
        }
        if (is_proto2(*type.file()))
            for (int i = 0; i < type.field_count(); i++)
                if (type.field(i)->is_required() && counts[base + static_cast<size_t>(i)] == 0)
                    path.child(type.field(i)->name()).fail("the required field is missing");
        counts.resize(base);
    }

  private:
    void check_value(const Field &field, Value value, const Path &path)
    {
        if (field.type() == Field::TYPE_MESSAGE) {
            check_message(*field.message_type(), value.data, path);
        } else if (field.type() == Field::TYPE_STRING) {
            spend(work, value.data.size() / BYTES_PER_STEP, path);
            if (utf8_prefix(value.data) != value.data.size())
                path.fail("the string is not valid UTF-8");
        } else if (field.type() == Field::TYPE_ENUM && is_proto2(*field.enum_type()->file())) {
            int number = static_cast<int>(value.bits);
            if (field.enum_type()->FindValueByNumber(number) == nullptr)
                path.fail(std::to_string(number) + " is not a value of " + field.enum_type()->full_name());
        }
    }

    schema_work &work;
    std::vector<uint32_t> counts; /* A stack with the number of values of each field of each open message. */
};

} // namespace

void validate(const Type &type, std::string_view message, schema_work &work, const Path &path)
{
    Validator(work).check_message(type, message, path);
}

} // namespace flotilla::protobuf
