// Checks that the public headers compile as C++17 with all warnings as errors.
#include <flotilla.h>
#include <flotilla_queues.h>
#include <flotilla_schemas.h>
#include <flotilla_transactions.h>
#include <memory>
#include <string>

int main()
{
    std::unique_ptr<flotilla_options, decltype(&flotilla_options_destroy)> options(flotilla_options_create(),
                                                                                   &flotilla_options_destroy);
    char error[128];
    if (flotilla_options_set(options.get(), "group", "outside", error, sizeof(error)) != 0)
        return 1;
    flotilla_new_record record{};
    record.struct_size = sizeof(record);
    const std::string key = "order-7";
    record.key = key.data();
    record.key_size = key.size();
    return flotilla_partition_for_key(record.key, record.key_size, 12) < 0 || std::string(flotilla_version()).empty();
}
