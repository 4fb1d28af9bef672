/* Handles ApiVersions, which lists the supported APIs and their version ranges. */
#include "node/frontend/kafka/dispatch.h"

#include <ctype.h>

/* Returns UNSUPPORTED_VERSION if the client uses a newer version of this API than the node. The response then
 * uses version 0, which every client can parse, and the client retries with a version from the response's
 * list. */
static int16_t check_version(struct request *r)
{
    const struct kafka_api *api = kafka_api_find(KAFKA_API_API_VERSIONS);
    if (kafka_api_has_version(api, r->version))
        return KAFKA_ERR_NONE;
    r->version = 0;
    return KAFKA_ERR_UNSUPPORTED_VERSION;
}

/* Returns true if the name consists of letters, digits, '-' and '.', and begins and ends with a letter or
 * digit. */
static bool name_is_valid(struct kafka_string name)
{
    if (name.size <= 0)
        return false;
    for (int32_t i = 0; i < name.size; i++) {
        bool edge = i == 0 || i == name.size - 1;
        if (!isalnum((unsigned char)name.data[i]) && (edge || (name.data[i] != '-' && name.data[i] != '.')))
            return false;
    }
    return true;
}

static int16_t check_software(const struct request *r)
{
    const struct kafka_api_versions_request *m = r->message;
    if (r->version < 3 ||
        (name_is_valid(m->client_software_name) && name_is_valid(m->client_software_version)))
        return KAFKA_ERR_NONE;
    return KAFKA_ERR_INVALID_REQUEST;
}

void kafka_api_versions(struct request *r)
{
    struct kafka_api_versions_response response = kafka_api_versions_response_default;
    response.error_code = check_version(r);
    if (response.error_code == KAFKA_ERR_NONE)
        response.error_code = check_software(r);
    response.api_keys.items = KAFKA_NEW(&r->arena, api_versions_response_api_key, kafka_api_count());
    if (response.api_keys.items == NULL) {
        kafka_reject_too_large(r);
        return;
    }
    for (size_t i = 0; i < kafka_api_count(); i++) {
        const struct kafka_api *api = kafka_api_at(i);
        if (!kafka_is_supported(api->key))
            continue;
        response.api_keys.items[response.api_keys.count++] =
            (struct kafka_api_versions_response_api_key){api->key, api->oldest_version, api->newest_version};
    }
    kafka_respond(r, &response);
}
