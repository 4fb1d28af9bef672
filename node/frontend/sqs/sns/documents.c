#include "node/frontend/sqs/messages/attribute.h"
#include "node/frontend/sqs/sns/documents.h"
#include "node/selector/attributes.h"
#include "proto/security/base64.h"
#include "proto/util/memory.h"
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

const char *sns_format_arn(const char *region, const char *topic, const char *id, char out[SNS_ARN_SIZE])
{
    snprintf(out, SNS_ARN_SIZE, "arn:aws:sns:%.63s:000000000000:%.255s%s%.36s",
             region != NULL ? region : "us-east-1", topic, id != NULL ? ":" : "", id != NULL ? id : "");
    return out;
}

static int append_text(const char *text, size_t size, void *out)
{
    bytes_append(out, text, size);
    return 0;
}

/* Takes over `object`. */
static void write_object(json_t *object, struct bytes *out)
{
    json_dump_callback(object, append_text, out, JSON_COMPACT);
    json_decref(object);
}

static json_t *encode_time(int64_t ms)
{
    struct tm fields;
    char text[32];
    strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%S", gmtime_r(&(time_t){ms / 1000}, &fields));
    return json_sprintf("%s.%03dZ", text, (int)(ms % 1000));
}

/* Returns NULL unless the bytes are UTF-8. */
static json_t *encode_text(const unsigned char *data, size_t size)
{
    return json_stringn(size > 0 ? (const char *)data : "", size);
}

static json_t *encode_header(const struct record *message, const char *name)
{
    const struct record_header *h = message_header(message, name);
    return h != NULL ? encode_text(h->value, h->value_size) : NULL;
}

static json_t *encode_base64(const unsigned char *data, size_t size)
{
    char *text = memory_alloc(BASE64_TEXT_SIZE(size));
    base64_encode(data, size, text);
    json_t *string = json_string_nocheck(text);
    free(text);
    return string;
}

static void add_attribute(void *map, const struct typed_attribute *a)
{
    const struct record_header *h = a->header;
    /* Any sender can have written the stored type. */
    struct sqs_error ignored;
    bool is_typed = sqs_attribute_check(&(struct sqs_attribute){*h, a->type, a->type_size}, &ignored);
    json_t *text = is_typed && attribute_has_type(a, "Binary") ? NULL : encode_text(h->value, h->value_size);
    json_t *type =
        is_typed ? json_stringn(a->type, a->type_size) : json_string(text != NULL ? "String" : "Binary");
    json_object_setn_new(map, h->key, h->key_size,
                         json_pack("{so so}", "Type", type, "Value",
                                   text != NULL ? text : encode_base64(h->value, h->value_size)));
}

void sns_write_message_part(const struct record *message, const char *id, struct bytes *out)
{
    json_t *attributes = json_object(), *body = encode_text(message->value, message->value_size);
    record_each_attribute(message, add_attribute, attributes);
    if (body == NULL) { /* SQS delivers a binary body in the same way. */
        body = encode_base64(message->value, message->value_size);
        json_object_set_new(attributes, "flotilla-encoding",
                            json_pack("{ss ss}", "Type", "String", "Value", "base64"));
    }
    write_object(json_pack("{ss ss so* so* so so sO*}", "Type", SNS_NOTIFICATION, "MessageId", id,
                           "SequenceNumber", encode_header(message, HEADER_SNS_SEQUENCE), "Subject",
                           encode_header(message, HEADER_SNS_SUBJECT), "Message", body, "Timestamp",
                           encode_time(message->timestamp_ms), "MessageAttributes",
                           json_object_size(attributes) > 0 ? attributes : NULL),
                 out);
    out->size--; /* The closing brace. */
    json_decref(attributes);
}

static void put_text(struct bytes *out, const char *text)
{
    bytes_append(out, text, strlen(text));
}

/* A valid subscription has no text that JSON or a URL must escape. */
void sns_write_subscription_part(const struct subscription *s, struct bytes *out)
{
    char arn[SNS_ARN_SIZE];
    put_text(out, ",\"TopicArn\":\"");
    put_text(out, sns_format_arn(s->arguments[SUBSCRIPTION_REGION], s->topic, NULL, arn));
    if (s->arguments[SUBSCRIPTION_BASE_URL] != NULL) {
        put_text(out, "\",\"UnsubscribeURL\":\"");
        put_text(out, s->arguments[SUBSCRIPTION_BASE_URL]);
        put_text(out, "/?Action=Unsubscribe&SubscriptionArn=");
        put_text(out, arn);
        put_text(out, ":");
        put_text(out, s->id);
    }
    put_text(out, "\"}");
}

void sns_write_confirmation(const struct subscription *s, const char *id, const char *token, int64_t now_ms,
                            struct bytes *out)
{
    char arn[SNS_ARN_SIZE];
    const char *base = s->arguments[SUBSCRIPTION_BASE_URL];
    sns_format_arn(s->arguments[SUBSCRIPTION_REGION], s->topic, NULL, arn);
    write_object(
        json_pack(
            "{ss ss ss ss so so so}", "Type", SNS_CONFIRMATION, "MessageId", id, "Token", token, "TopicArn",
            arn, "Message",
            json_sprintf("You have chosen to subscribe to the topic %s.\nTo confirm the subscription, visit "
                         "the SubscribeURL included in this message.",
                         arn),
            "SubscribeURL",
            json_sprintf("%s/?Action=ConfirmSubscription&TopicArn=%s&Token=%s", base != NULL ? base : "", arn,
                         token),
            "Timestamp", encode_time(now_ms)),
        out);
}
