/* Lets Comparison.java call the Avro format. A request is an operation's letter, a schema and an input. The
 * response is the output. All but the letter have a 32-bit length. The program exits if a call fails. */
#include "proto/bytes.h"
#include "schema/format.h"
#include <err.h>
#include <stdio.h>

static struct schema_work work = {.steps_left = INT64_MAX};

static void check(int status)
{
    if (status != 0)
        errx(1, "%s: %s", work.problem.path, work.problem.error.message);
}

static void receive(struct bytes *part)
{
    unsigned char head[4];
    if (fread(head, sizeof head, 1, stdin) != 1)
        errx(1, "the request lacks a part");
    size_t size = load_be32(head);
    if (size > 0 && fread(bytes_extend(part, size), size, 1, stdin) != 1)
        errx(1, "the request is truncated");
}

static void *compile(const struct bytes *text)
{
    void *schema;
    check(
        schema_avro.compile(&(struct schema_source){"", (char *)text->data, text->size}, 1, &schema, &work));
    return schema;
}

static void append_rule(void *out, const struct schema_problem *problem)
{
    bytes_append(out, problem->rule, strlen(problem->rule));
    bytes_put_u8(out, ' ');
}

static void perform(int operation, const void *schema, const struct bytes *in, struct bytes *out)
{
    if (operation == 'c') {
        void *writer = compile(in);
        check(schema_avro.compare(schema, writer, append_rule, out, &work));
        schema_avro.destroy(writer);
    } else if (operation == 'd') {
        check(schema_avro.validate(schema, in->data, in->size, &work));
        check(schema_avro.to_json(schema, in->data, in->size, out, &work));
    } else if (operation == 'e') {
        check(schema_avro.from_json(schema, NULL, (char *)in->data, in->size, out, &work));
    } else {
        schema_avro.print(schema, out);
    }
}

int main(void)
{
    for (int operation; (operation = getchar()) != EOF;) {
        struct bytes text = {0}, in = {0}, out = {0};
        receive(&text);
        receive(&in);
        void *schema = compile(&text);
        bytes_put_u32(&out, 0);
        perform(operation, schema, &in, &out);
        store_be32(out.data, (uint32_t)(out.size - sizeof(uint32_t)));
        fwrite(out.data, out.size, 1, stdout);
        fflush(stdout);
        schema_avro.destroy(schema);
        bytes_close(&text);
        bytes_close(&in);
        bytes_close(&out);
    }
    return 0;
}
