/* The files that a schema may import without a reference, and the types that have their own JSON form. */
#include "schema/protobuf/protobuf.h"

namespace flotilla::protobuf
{
namespace
{

struct AssumedFile {
    const char *name;
    const char *declarations;
};

/* The names, numbers and types that interoperability requires. The package is the directory. */
constexpr AssumedFile ASSUMED_FILES[] = {
    {"confluent/meta.proto",
     "import 'google/protobuf/descriptor.proto';"
     "message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3;"
     "repeated Rule rules = 4; }"
     "message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }"
     "extend google.protobuf.FileOptions { Meta file_meta = 1088; }"
     "extend google.protobuf.MessageOptions { Meta message_meta = 1088; }"
     "extend google.protobuf.FieldOptions { Meta field_meta = 1088; }"
     "extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }"
     "extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }"},
    {"confluent/type/decimal.proto",
     "message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }"},
    {"confluent/type/variant.proto", "message Variant { bytes metadata = 1; bytes value = 2; }"},
    {"confluent/types/decimal.proto", "import public 'confluent/type/decimal.proto';"},
    {"google/type/calendar_period.proto",
     "enum CalendarPeriod { CALENDAR_PERIOD_UNSPECIFIED = 0; DAY = 1; WEEK = 2; FORTNIGHT = 3;"
     "MONTH = 4; QUARTER = 5; HALF = 6; YEAR = 7; }"},
    {"google/type/color.proto", "import 'google/protobuf/wrappers.proto';"
                                "message Color { float red = 1; float green = 2; float blue = 3;"
                                "google.protobuf.FloatValue alpha = 4; }"},
    {"google/type/date.proto", "message Date { int32 year = 1; int32 month = 2; int32 day = 3; }"},
    {"google/type/datetime.proto",
     "import 'google/protobuf/duration.proto';"
     "message DateTime { int32 year = 1; int32 month = 2; int32 day = 3; int32 hours = 4;"
     "int32 minutes = 5; int32 seconds = 6; int32 nanos = 7;"
     "oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; } }"
     "message TimeZone { string id = 1; string version = 2; }"},
    {"google/type/dayofweek.proto",
     "enum DayOfWeek { DAY_OF_WEEK_UNSPECIFIED = 0; MONDAY = 1; TUESDAY = 2; WEDNESDAY = 3;"
     "THURSDAY = 4; FRIDAY = 5; SATURDAY = 6; SUNDAY = 7; }"},
    {"google/type/decimal.proto", "message Decimal { string value = 1; }"},
    {"google/type/expr.proto",
     "message Expr { string expression = 1; string title = 2; string description = 3;"
     "string location = 4; }"},
    {"google/type/fraction.proto", "message Fraction { int64 numerator = 1; int64 denominator = 2; }"},
    {"google/type/interval.proto", "import 'google/protobuf/timestamp.proto';"
                                   "message Interval { google.protobuf.Timestamp start_time = 1;"
                                   "google.protobuf.Timestamp end_time = 2; }"},
    {"google/type/latlng.proto", "message LatLng { double latitude = 1; double longitude = 2; }"},
    {"google/type/localized_text.proto",
     "message LocalizedText { string text = 1; string language_code = 2; }"},
    {"google/type/money.proto",
     "message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }"},
    {"google/type/month.proto",
     "enum Month { MONTH_UNSPECIFIED = 0; JANUARY = 1; FEBRUARY = 2; MARCH = 3; APRIL = 4; MAY = 5;"
     "JUNE = 6; JULY = 7; AUGUST = 8; SEPTEMBER = 9; OCTOBER = 10; NOVEMBER = 11; DECEMBER = 12; }"},
    {"google/type/phone_number.proto",
     "message PhoneNumber { message ShortCode { string region_code = 1; string number = 2; }"
     "oneof kind { string e164_number = 1; ShortCode short_code = 2; } string extension = 3; }"},
    {"google/type/postal_address.proto",
     "message PostalAddress { int32 revision = 1; string region_code = 2; string language_code = 3;"
     "string postal_code = 4; string sorting_code = 5; string administrative_area = 6;"
     "string locality = 7; string sublocality = 8; repeated string address_lines = 9;"
     "repeated string recipients = 10; string organization = 11; }"},
    {"google/type/quaternion.proto",
     "message Quaternion { double x = 1; double y = 2; double z = 3; double w = 4; }"},
    {"google/type/timeofday.proto",
     "message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }"},
};

} // namespace

std::string assumed_file(const std::string &name)
{
    for (const AssumedFile &file : ASSUMED_FILES) {
        if (name != file.name)
            continue;
        std::string package = name.substr(0, name.rfind('/'));
        std::replace(package.begin(), package.end(), '/', '.');
        return "syntax = 'proto3'; package " + package + ";" + file.declarations;
    }
    return "";
}

const pb::FileDescriptor *standard_file(const std::string &name)
{
    /* The table avoids the lock of the generated pool. */
    static const auto files = [] {
        std::map<std::string, const pb::FileDescriptor *> result;
        for (const char *stem : {"any", "api", "descriptor", "duration", "empty", "field_mask",
                                 "source_context", "struct", "timestamp", "type", "wrappers"}) {
            std::string path = std::string("google/protobuf/") + stem + ".proto";
            result[path] = pb::DescriptorPool::generated_pool()->FindFileByName(path);
        }
        return result;
    }();
    auto found = files.find(name);
    return found != files.end() ? found->second : nullptr;
}

JsonForm json_form(const Type &type)
{
    if (type.well_known_type() == Type::WELLKNOWNTYPE_UNSPECIFIED ||
        standard_file(type.file()->name()) == nullptr)
        return JsonForm::OBJECT;
    switch (type.well_known_type()) {
    case Type::WELLKNOWNTYPE_VALUE:
        return JsonForm::VALUE;
    case Type::WELLKNOWNTYPE_ANY:
        return JsonForm::ANY;
    case Type::WELLKNOWNTYPE_TIMESTAMP:
        return JsonForm::TIMESTAMP;
    case Type::WELLKNOWNTYPE_DURATION:
        return JsonForm::DURATION;
    case Type::WELLKNOWNTYPE_FIELDMASK:
        return JsonForm::FIELD_MASK;
    default:
        return JsonForm::WRAPPER; /* This includes Struct and ListValue. */
    }
}

bool is_null_value(const Field &field)
{
    return field.enum_type() != nullptr && field.enum_type()->full_name() == "google.protobuf.NullValue";
}

bool is_valid_time(JsonForm form, int64_t seconds, int32_t nanos)
{
    constexpr int64_t YEAR_1 = -62'135'596'800, YEAR_10000 = 253'402'300'800;
    constexpr int64_t DURATION_MAX = 315'576'000'000, NANOS_MAX = 999'999'999;
    if (form == JsonForm::TIMESTAMP)
        return seconds >= YEAR_1 && seconds < YEAR_10000 && nanos >= 0 && nanos <= NANOS_MAX;
    if (seconds >= 0 && nanos >= 0)
        return seconds <= DURATION_MAX && nanos <= NANOS_MAX;
    return seconds <= 0 && seconds >= -DURATION_MAX && nanos <= 0 && nanos >= -NANOS_MAX;
}

const Type *find_packed_type(const Type &any, std::string_view url)
{
    return any.file()->pool()->FindMessageTypeByName(std::string(url.substr(url.rfind('/') + 1)));
}

} // namespace flotilla::protobuf
