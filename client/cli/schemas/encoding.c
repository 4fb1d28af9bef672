#include "client/cli/schemas/encoding.h"

bool encoding_check(const struct encoding *e, const struct cli_command *command)
{
    if (e->value.type != NULL && e->value.schema == NULL)
        cli_error(command, "--message-type needs --schema");
    else if (e->key.type != NULL && e->key.schema == NULL)
        cli_error(command, "--key-message-type needs --key-schema");
    else
        return true;
    return false;
}

int encoding_open(struct encoding *e, struct flotilla_client *client, int timeout_ms, struct error *error)
{
    struct codec *codec = codec_create(client, timeout_ms, 0);
    int status = 0;
    if (e->value.schema != NULL)
        status = encoder_create(&e->value.encoder, codec, e->value.schema, e->value.type, error);
    if (status == 0 && e->key.schema != NULL)
        status = encoder_create(&e->key.encoder, codec, e->key.schema, e->key.type, error);
    codec_destroy(codec);
    return status;
}

void encoding_close(struct encoding *e)
{
    encoder_destroy(e->key.encoder);
    encoder_destroy(e->value.encoder);
}
