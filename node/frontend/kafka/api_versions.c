/* Handles ApiVersions, which lists the supported APIs, their version ranges, and Kafka's features. */
#include "node/frontend/kafka/connection/kafka_connection.h"
#include "node/frontend/kafka/dispatch.h"
#include "node/frontend/kafka/metadata/release.h"
#include "node/service/metadata_view.h"

#include <ctype.h>
#include <string.h>

/* A feature of Kafka (KIP-584). Clients choose protocols by the finalized versions. */
struct feature {
    const char *name;
    int16_t min_version; /* 0 if the feature can be disabled. */
    int16_t version;     /* The highest supported version. */
};

static const struct feature features[] = {
    {"group.version", 0, 1},
    {"metadata.version", KAFKA_METADATA_VERSION, KAFKA_METADATA_VERSION},
    {"share.version", 0, 1},
    {"transaction.version", 0, 2},
};

enum {
    FEATURE_COUNT = sizeof(features) / sizeof(features[0]),
    /* Older clients fail on a supported range that begins at 0 (KAFKA-17011). */
    OLDEST_WITH_ZERO_MINIMUM = 4,
};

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

static bool contains(struct kafka_string text, const char *part)
{
    size_t size = strlen(part);
    for (size_t at = 0; at + size <= (size_t)text.size; at++)
        if (memcmp(text.data + at, part, size) == 0)
            return true;
    return false;
}

static int16_t identify_software(const struct request *r)
{
    const struct kafka_api_versions_request *m = r->message;
    if (r->version < 3)
        return KAFKA_ERR_NONE;
    if (!name_is_valid(m->client_software_name) || !name_is_valid(m->client_software_version))
        return KAFKA_ERR_INVALID_REQUEST;
    struct kafka_connection *c = kafka_connection_of(r->connection);
    struct kafka_string name = m->client_software_name;
    /* librdkafka always sends a name, but each of its bindings may choose its own. "kgo" is franz-go. */
    c->is_librdkafka = contains(name, "rdkafka") || contains(name, "confluent-kafka-") ||
                       contains(m->client_software_version, "rdkafka");
    c->may_be_librdkafka = !kafka_string_is(name, "apache-kafka-java") && !kafka_string_is(name, "kgo");
    if (c->is_librdkafka)
        refresh_add(c);
    return KAFKA_ERR_NONE;
}

/* The response's lists must have room for FEATURE_COUNT items. */
static void list_features(const struct request *r, struct kafka_api_versions_response *response)
{
    /* Clients keep the features of the highest epoch, so a node with stale metadata cannot mislead them. */
    response->finalized_features_epoch = view_feature_level(request_session(r)->service);
    for (const struct feature *f = features; f < features + FEATURE_COUNT; f++) {
        struct kafka_string name = kafka_string_of(f->name);
        if (f->min_version > 0 || r->version >= OLDEST_WITH_ZERO_MINIMUM)
            response->supported_features.items[response->supported_features.count++] =
                (struct kafka_api_versions_response_supported_feature){name, f->min_version, f->version};
        response->finalized_features.items[response->finalized_features.count++] =
            (struct kafka_api_versions_response_finalized_feature){name, f->version, f->version};
    }
}

void kafka_api_versions(struct request *r)
{
    struct kafka_api_versions_response_supported_feature supported[FEATURE_COUNT];
    struct kafka_api_versions_response_finalized_feature finalized[FEATURE_COUNT];
    struct kafka_api_versions_response response = kafka_api_versions_response_default;
    response.error_code = check_version(r);
    if (response.error_code == KAFKA_ERR_NONE)
        response.error_code = identify_software(r);
    response.api_keys.items = KAFKA_NEW(&r->arena, api_versions_response_api_key, kafka_api_count());
    if (response.api_keys.items == NULL) {
        kafka_reject_too_large(r);
        return;
    }
    for (size_t i = 0; i < kafka_api_count(); i++) {
        const struct kafka_api *api = kafka_api_at(i);
        /* As in Kafka, a client that is too new learns only how to retry. With the whole list, franz-go keeps
         * this response, which cannot contain the features. */
        if (!kafka_is_supported(api->key) ||
            (response.error_code == KAFKA_ERR_UNSUPPORTED_VERSION && api->key != KAFKA_API_API_VERSIONS))
            continue;
        response.api_keys.items[response.api_keys.count++] =
            (struct kafka_api_versions_response_api_key){api->key, api->oldest_version, api->newest_version};
    }
    response.supported_features.items = supported;
    response.finalized_features.items = finalized;
    list_features(r, &response);
    kafka_respond(r, &response);
}
