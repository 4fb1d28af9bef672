"""Yields the facts that tables, schemas and headers declare.

A compatible addition must only add facts, and an incompatible one must change a fact. Each choice of a setting is therefore
a fact of its own, whereas the required arguments of an operation are one fact together."""
import ast
import json
import pathlib
import re
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILD = pathlib.Path(sys.argv[1]).resolve()
MEMBER = r"(?:^|,)\s*(\w+)"  # Of an enum.
# These members count or combine the others.
GROWING = r"(?!FLOTILLA_|ERR_)\w+_(ARGUMENTS|CAUSES|KINDS|LANES|MODES|OUTCOMES|REASONS|ROLES|RULES|STATES|TIMINGS|TYPES|VALUES|\w+ITIES|TYPE_END|OPERATION_END)|DEATH_REASON_MAX|RULES_OF_\w+"
# These enums have explicit values, but are neither stored nor sent, or another project defines them.
EXEMPT_ENUMS = set("""
    command_kind consensus_guard definition_kind disk_limit disk_space env_open_flag fetch_state field_flag heap_kind
    figure inspect_journal_type instruction_place lookup nats_wait pool_kind producer_verdict pulsar_wait space_demand stomp_wait
    confluent_error js_error_code outcome queue_creator default_obstacle route_origin""".split())
STORED_SCHEMAS = "archive classic group metadata remote restore storage transaction".split()
POSITIONAL_ENUMS = {"queue_rule"}  # The order of its table is stored.
# This code runs while a replica applies a metadata command or an entry, so its constants can change the result.
APPLYING_CODE = """
    node/cluster/metadata/**/*.c node/security/acl_table.c node/security/names.c node/security/scopes.c proto/security/acl.c
    node/selector/filter_policy.c node/selector/json_reader.c node/selector/selector_lexer.c node/selector/selector_parser.c
    node/selector/selector_tree.c proto/label.c proto/subject.c proto/queue/pattern.c proto/queue/policy.c proto/queue/settings.c
    proto/queue/dependencies.c proto/queue/subjects.c
    node/coordinator/*/*_table.c node/transaction/id_table.c node/queue/table/*.c node/queue/move/move_table.c
    node/queue/dedup/recent_ids.c node/partition/compaction.c node/partition/producers/producer_state.c
    node/partition/removal/removal_state.c node/partition/skips.c node/remote/remote_log.c""".split()
# These files among them only decide what a node proposes, routes or caches.
LOCAL_CODE = {"changes.c", "metadata_log.c", "metadata_space.c", "queue_routing.c", "routing_budget.c", "state_memory.c"}
GROWING_CONSTANTS = GROWING + r"|FEATURE_LEVEL_MAX|KEY_COUNT|RANGE_FIELD_COUNT|QUEUE_FLAGS_ALL|QUEUE_TOTALS"


def output(*command, **options):
    return subprocess.check_output(command, text=True, cwd=ROOT, **options)


def table(name):
    return output(BUILD / "tests/interface_tables", name).splitlines()


def source(*patterns):
    return "".join(path.read_text() for pattern in patterns for path in sorted(ROOT.glob(pattern)))


def described_facts(where, text, verb="accepts"):
    """Yields the choices that a help text lists, as in "a, b or c", and a default that is a single word or number."""
    for default in re.findall(r"(?<!a )default(?: is|:) (\S+?)(?:\)|\.?$|[,.] )|(\w+)(?:, which is| \()(?: ?the )?default\b(?!:)", text):
        yield f"{where} defaults to {''.join(default)}"
    lists = re.findall(r"\(([\w-]+(?:, [\w-]+)+)\)$", text)
    for clause in re.split(r"[.;:] ", re.sub(r" \(.*?\)|, which [^,]*|, each also[^;]*|default: .*|, UTC TIME", "", text).replace("; or", ", or")):
        lists += re.findall(r"^(?:[Oo]nly |Otherwise |hash |set )?((?:[\w-]+, )*[\w-]+(?:,? or [\w-]+)+)(?:[.,]| instead| if | to |$)", clause)
    yield from (f"{where} {verb} {word}" for word in re.findall(r"[\w-]+", " ".join(lists)) if word not in ("or", "-5m", "OFFSET"))


# ---- settings, codes, commands and files ----

def settings():
    return table("settings")


def codes():
    derived = re.findall(r'problem_(?:add|derive)\(\s*s,[^,]+,([^,]+)', source("proto/cluster_health.c"))
    return table("codes") + [f"problem {code}" for code in re.findall(r'"(\w+)"', "".join(derived))]


def commands():
    for line in table("commands"):
        if "\t" in line:
            option, argument, text = line.split("\t")
            yield from described_facts(option, argument.replace("|", " or ") + ". " + text)
        else:
            yield line
    yield from (f"flotillad --{name}" for name in re.findall(r'(?:strcmp\(name,|\[REPAIR_\w+\] =) "([a-z-]+)"', source("node/config/config.c")))
    variables = re.findall(r'(?:"|export )(FLOTILLA_\w*[A-Z]|FLOTILLAD)["=]', source("client/cli/**/*.[ch]", "client/context/*.c", "node/config/*.c"))
    of_settings = {"FLOTILLA_" + name.upper().replace("-", "_") for name in re.findall(r"^node (\S+):", "\n".join(settings()), re.M)}
    yield from (f"variable {name}" for name in set(variables) - of_settings)
    yield from (f"variable of a job: {part}" for part in re.findall(r'"([A-Z_]+)"', source("client/cli/queues/job.c")))
    yield from enum_values(source("client/cli/base/cli.h", "node/app/main.c"), lambda name, _: name in ("cli_exit", "exit_status"))


def files():
    """Covers the keys and choices of the files for `apply`, `pipe` and contexts. A section is named after the function that reads it."""
    for kind, path in ("apply", "node/api/definitions/file_read.c"), ("pipe", "client/cli/pipe/plan.c"):
        for section, body in re.findall(r"^\w[^(\n]*?(\w+)\([^{;]*^\{(.*?)^\}", source(path), re.S | re.M):
            lists = re.findall(r'const \w+\[\w*\] = \{[^}]*|read_choice\(.*|strcmp\([^"\n]*"[^"]*"', body)
            yield from (f"{kind} {section.removeprefix('read_')}: {word}" for word in re.findall(r'(?<=")[\w-]+(?=")|HEADER_\w+', " ".join(lists)))
    steps = re.search(r"step_names\[\w+\] = \{[^}]*", source("client/cli/pipe/*.c"))[0]
    yield from (f"pipe step: {name}" for name in re.findall(r'"(.*?)"', steps))
    yield from (f"context: {key}" for key in re.findall(r'^ +\{"(\w+)",', source("client/context/profile.c"), re.M))


def events():
    """Covers the spans, the audit log, and what the records of `__events` add to the results of the HTTP API."""
    spans, audit, writer = map(source, ("node/queue/history/span_tracker.c", "node/security/audit.c", "node/monitor/event_writer.c"))
    for kind, code, pattern in (("span attribute", spans, r'\{("[\w.]+"), \.(?:text|number) ='),
                                ("span", spans, r'(?:p\.operation = |\(struct phase_span\)\{)(.*)'),
                                ("audit field", audit, r'(?:add_text|add_time|json_object_set_new)\(object, ([^,]*)'),
                                ("audit event", audit, r'(?:kind_names\[\] =|begin_report\(a,|record_life_cycle\(a,)(.*)'),
                                ("audit verdict", audit, r"verdict_names\[\]\[2\] =(.*)"),
                                ("__events header", writer, r"repeated\[\] =(.*)"),
                                ("__events field", writer, r"json_object_set_new\(event, ([^,]*)")):
        names = re.findall(r'"([\w.]+)"', " ".join(re.findall(pattern, code)))
        assert names, f"the code of each {kind} has moved"
        yield from (f"{kind} {name}" for name in names)
    yield from (f"audit field {name}" for name in re.findall(r"(?<!define )TEXT_FIELD\((\w+)\)", audit))


# ---- the worker libraries ----

def python_parameters(where, text):
    """Each optional parameter is a fact of its own, so that a later version can add one."""
    arguments = ast.parse(f"def f({text}): ...").body[0].args
    required = len(arguments.args) - len(arguments.defaults)
    keywords = dict(zip((a.arg for a in arguments.kwonlyargs), arguments.kw_defaults))
    yield f"{where} requires ({', '.join([a.arg for a in arguments.args[:required]] + [name for name in keywords if not keywords[name]])})"
    for position, default in enumerate(arguments.defaults, required):
        yield f"{where} parameter {position}: {arguments.args[position].arg} = {ast.unparse(default)}"
    yield from (f"{where} keyword {name} = {ast.unparse(default)}" for name, default in keywords.items() if default)
    if arguments.kwarg:
        yield f"{where} takes {ast.unparse(arguments.kwarg.annotation)}"


def python():
    """Reads the text, because the library needs a newer Python than the tests do, and packages."""
    code = source("client/python/src/flotilla/*.py")
    classes = {name: (bases, body) for name, bases, body in re.findall(r"^class (\w+)(?:\((.*?)\))?:\n((?:(?: .*)?\n)*)", code, re.M)}
    exported = re.findall(r"\w+", re.search(r"__all__ = \[(.*?)\]", code, re.S)[1])

    def members(public_name, name):
        bases, body = classes[name]
        yield from (f"{public_name}.{field}: {kind}" for field, kind in re.findall(r"^    ([a-z]\w*): (.*)", body, re.M))
        for prefix, method, parameters in re.findall(r"^    (async |)def ([a-z]\w*|__(?:init|a?enter)__)(?:\[.*?\])?\(([^#]*?)\) -> ", body, re.M):
            if method != "__init__" or "core:" not in parameters and "record:" not in parameters:
                yield from python_parameters(f"{prefix}{public_name}.{method}", parameters)
        for base in re.findall(r"(?:^|, )(\w+)(?=,|$)", bases):
            is_private = base in classes and base not in exported
            yield from members(public_name, base) if is_private else [f"{public_name} is a {base}"]

    for name in *exported, "DevNode", "Envelope", "Options":
        yield from members(name, name)
    yield from (f"pytest fixture {name}" for name in re.findall(r"@pytest.fixture.*\ndef (\w+)", code))


def typescript():
    """Covers each member of the exported types. A line of the source has one."""
    code = re.sub(r"/\*\* @internal.*\n.*", "", source("client/typescript/src/*.ts"))
    exported = re.findall(r"\b(?!type\b)\w+", " ".join(re.findall(r"\{(.*?)\}", source("client/typescript/src/index.ts"))))
    for name in exported + re.findall(r"^export (?:async )?\w+ (\w+)", source("client/typescript/src/testing.ts"), re.M):
        head, body = re.search(rf"^export ((?:async )?\w+ {name}\b.*?)(?:;$| \{{\n(.*?)^\}})", code, re.M | re.S).groups("")
        yield head.removeprefix("async ")
        if "function" not in head:
            members = re.findall(r"^  (?:override |async )?(?!private |\w* ?#)([\w\[].*?)(?:;| \{)$", body, re.M)
            yield from (f"{name}: {member}" for member in members if "..." not in member or member.startswith("constructor"))


# ---- JSON schemas ----

def schema_facts(where, schema, is_input, is_required=False):
    types = schema.get("type", "choice")
    limits = [f"{key}={schema[key]}" for key in ("minimum", "maximum", "minLength", "maxLength", "pattern") if is_input and key in schema]
    yield " ".join([f"{where}:", *([types] if isinstance(types, str) else types), *limits, "always" if is_required and not is_input else ""])
    yield from (f"{where} accepts {value}" for value in schema.get("propertyNames", schema).get("enum", []))
    yield from described_facts(where, schema.get("description", ""), "accepts" if is_input else "may be")
    if "$ref" in schema and "title" in schema:  # Generated clients have a type of this name.
        yield f"{where} is named {schema['title']}"
    required = sorted(schema.get("required", []))
    if is_input and "properties" in schema:
        yield f"{where} requires {', '.join(required) or 'nothing'}"
    for name, member in schema.get("properties", {}).items():
        yield from schema_facts(f"{where}.{name}", member, is_input, name in required)
    for key, suffix in ("items", "[]"), ("additionalProperties", ".*"):
        if isinstance(schema.get(key), dict):
            yield from schema_facts(where + suffix, schema[key], is_input)


def content_facts(where, message, is_input):
    for media_type, content in message.get("content", {}).items():
        yield f"{where} is {media_type}"
        yield from schema_facts(where, content["schema"], is_input)


def openapi():
    """Returns the document with each schema in the place of its references, which keep its name as their title."""
    document = json.loads(table("openapi")[0])

    def expand(value):
        if isinstance(value, list):
            return [expand(item) for item in value]
        if not isinstance(value, dict):
            return value
        assert value.get("type") != "object" or "properties" not in value or any(value is s for s in schemas.values()), f"no name: {value}"
        name = value.get("$ref", "").partition("#/components/schemas/")[2]
        return expand(schemas[name]) | {"title": name} | value if name else {key: expand(member) for key, member in value.items()}

    schemas = document["components"]["schemas"]
    return expand(document)


def operations():
    """Returns the operations by name, each with its method, its path, and the status and the response of a success."""
    return {o["operationId"]: o | {"method": method.upper(), "path": path, "status": status, "response": o["responses"][status]}
            for path, methods in openapi()["paths"].items() for method, o in methods.items() for status in [min(o["responses"])]}


def http():
    yield from content_facts("problem", openapi()["components"]["responses"]["Problem"], False)
    for name, o in operations().items():
        required = sorted(p["name"] for p in o["parameters"] if p["required"]) + ["a body"] * ("requestBody" in o)
        yield f"{name} = {o['method']} {o['path']}, returns {o['status']}, requires {', '.join(required) or 'nothing'}"
        for p in o["parameters"]:
            yield from schema_facts(f"{name} {p['in']}.{p['name']}", p["schema"], True)
        yield from content_facts(f"{name} body", o.get("requestBody", {}), True)
        yield from content_facts(f"{name} result", o["response"], False)


def default_facts(where, value):
    if isinstance(value, dict) and value:
        for name, member in value.items():
            yield from default_facts(f"{where}.{name}", member)
    else:
        yield f"{where} defaults to {json.dumps(value)}"


def chart():
    import yaml  # Only this interface needs the package.
    yield from schema_facts("values", json.loads(source("docker/chart/values.schema.json")), True)
    yield from default_facts("values", yaml.safe_load(source("docker/chart/values.yaml")))


# ---- protobuf ----

def parse_text_format(lines):
    """Returns a dict of strings, and of lists of such dicts."""
    message = {}
    while (line := next(lines, "}").strip()) != "}":
        if line.endswith(" {"):
            message.setdefault(line[:-2], []).append(parse_text_format(lines))
        else:
            name, value = line.split(": ", 1)
            message[name] = value.strip('"')
    return message


def descriptor_facts(prefix, scope):
    for field in scope.get("field", []):
        label = field["label"].removeprefix("LABEL_").lower().replace("optional", "")
        if "oneof_index" in field:
            label = f"oneof {scope['oneof_decl'][int(field['oneof_index'])]['name']}"
        kind = field.get("type_name", "").removeprefix(".flotilla.") or field["type"].removeprefix("TYPE_").lower()
        yield f"{prefix}{field['name']} = {field['number']}: {label} {kind} {field.get('default_value', '')}"
    for enum in scope.get("enum_type", []):
        yield from (f"{prefix}{enum['name']}.{value['name']} = {value['number']}" for value in enum["value"])
    for message in scope.get("message_type", []) + scope.get("nested_type", []):
        yield prefix + message["name"]
        yield from descriptor_facts(f"{prefix}{message['name']}.", message)


def schema_files():
    """Returns the facts of each file in proto/schema, by its name."""
    with tempfile.NamedTemporaryFile() as descriptors:
        output("protoc", "-o", descriptors.name, *(path.relative_to(ROOT) for path in ROOT.glob("proto/schema/*.proto")))
        text = output("protoc", "--decode=google.protobuf.FileDescriptorSet", "google/protobuf/descriptor.proto", stdin=descriptors)
    return {pathlib.Path(file["name"]).stem: set(descriptor_facts("", file)) for file in parse_text_format(iter(text.splitlines()))["file"]}


def protobuf():
    """Covers the files that have stored messages, and the types that those use from other files."""
    files = schema_files()
    facts, added = set(), set().union(*(files[name] for name in STORED_SCHEMAS))
    while added:
        facts |= added
        types = {fact.split()[-1] for fact in added if ":" in fact}
        added = {fact for file in files.values() for fact in file if re.match(r"\w+", fact)[0] in types} - facts
    return facts


def wire():
    """Covers the messages that are only sent."""
    return set().union(*schema_files().values()) - protobuf()


# ---- C ----

def preprocess(code):
    """Removes the comments and expands the tables, without reading other files."""
    return output("gcc", "-E", "-P", "-w", "-", input=re.sub(r"^# *include.*", "", code, flags=re.M))


def print_value(label, expression):
    return f'printf("{label} %lld\\n", (long long)({expression}));\n'


def run_c(statements, includes=""):
    with tempfile.TemporaryDirectory() as directory:
        output("gcc", "-xc", "-", "-o", f"{directory}/a",
               input=f"#include <stdint.h>\n#include <stdio.h>\n{includes}int main(void) {{{''.join(statements)}}}")
        return output(f"{directory}/a").splitlines()


def enum_values(code, selects=lambda name, body: True):
    """Returns a fact for each member of the selected enums. The compiler computes the values."""
    enums, blocks = re.findall(r"\benum (\w*) ?\{(.*?)\}", preprocess(code), re.S), []
    definitions = {member: body for _, body in enums for member in re.findall(MEMBER, body)}
    for name, body in (enum for enum in enums if selects(*enum)):
        members = re.findall(MEMBER, body)
        needed = {definitions[word] for word in re.findall(r"\w+", body) if word in definitions and word not in members}
        blocks += ["{", *(f"enum {{{text}}};" for text in [*needed, body])]
        blocks += [*(print_value(f"enum {name} {member} =", member) for member in members if not re.fullmatch(GROWING, member)), "}"]
    return run_c(blocks)


def numbers():
    """Covers each named enum with explicit values. The numbers of other brokers' protocols are not ours to change."""
    paths = [path for folder in ("proto", "node") for path in sorted((ROOT / folder).rglob("*.[ch]"))
             if not re.match(r"proto/(amqp1?|kafka)/|node/frontend/kafka/|node/app/main.c", str(path.relative_to(ROOT)))]
    code = "".join(text for path in paths if re.search(r"enum \w+ \{", text := path.read_text()))
    yield from enum_values(code, lambda name, body: name in POSITIONAL_ENUMS or name and "=" in body and name not in EXEMPT_ENUMS)


def code_of(path):
    return re.sub(r"""/\*.*?\*/|"(?:\\.|[^"\\])*"|('(?:\\.|[^'\\])')""", lambda m: m[1] or '""' * (m[0][0] == '"'), path.read_text(), flags=re.S)


def constants_of(code):
    """Returns the expressions of the anonymous enums' members and of the numeric macros, by name."""
    members = re.findall(r"(\w+) =([^,]+)", ",".join(re.findall(r"\benum \{(.*?)\}", code, re.S)))
    return dict(members + re.findall(r"^#define (\w+) +(?=.*\b\d)([\w ()<*/+-]+)$", code, re.M))


def used_constants(code, known):
    for name in set(re.findall(r"\w+", code)) & known.keys():
        if not re.fullmatch(GROWING_CONSTANTS, name):
            yield f"constant {name} = {known[name]}"
            yield from used_constants(known[name], known)


def applying():
    """Covers the limits and costs on which all replicas must agree (docs/internals/feature-levels.md#change-a-format)."""
    shared = constants_of("".join(code_of(path) for folder in ("proto", "node") for path in sorted((ROOT / folder).rglob("*.h"))))
    for pattern in APPLYING_CODE:
        paths = [path for path in ROOT.glob(pattern) if path.name not in LOCAL_CODE]
        assert paths, f"APPLYING_CODE names {pattern}, which has moved"
        for code in map(code_of, paths):
            yield from used_constants(code, shared | constants_of(code))
    yield from table("limits")


def struct_layouts(code):
    for struct, body in re.findall(r"^struct (\w+) \{(.*?)^\};", code, re.S | re.M):
        declarations = re.findall(r"\s*([^;]*?)(\w+(?:, \w+)*)(\[\w+\])?;", " ".join(body.split()))
        assert len(declarations) == body.count(";"), f"cannot parse struct {struct}"
        fields = [(kind + length, name) for kind, names, length in declarations for name in names.split(", ")]
        for number, (kind, name) in enumerate(fields):
            yield print_value(f"struct {struct} field {number:02}: {kind} {name} at", f"offsetof(struct {struct}, {name})")
    yield print_value("struct flotilla_header has size", "sizeof(struct flotilla_header)")  # It forms arrays.


def signatures(includes, callbacks):
    """Returns the declarations as the compiler prints them, without the names of parameters."""
    with tempfile.NamedTemporaryFile("r") as listing:
        output("gcc", "-xc", "-", "-fsyntax-only", "-aux-info", listing.name,
               input=includes + "".join(f"{result} callback_{name}{parameters};" for result, name, parameters in callbacks))
        found = re.findall(r"\*/ extern (.*?)(\w*flotilla_\w+) (\(.*);", listing.read())
    return [f"function {name}{parameters}: {result}".replace("function callback_", "callback ") for result, name, parameters in found]


def library():
    shared, headers = BUILD / "libflotilla.so", source("client/include/*.h")
    includes = "".join(f'#include "{path}"\n' for path in ROOT.glob("client/include/*.h"))
    code = preprocess(headers)
    yield "soname " + re.search(r"SONAME +(\S+)", output("objdump", "-p", shared))[1]
    yield from (f"symbol {name}" for name in re.findall(r" [^A] (\S+)", output("nm", "-D", "--defined-only", shared)))
    yield from (f"header {path.name}" for path in ROOT.glob("client/include/*.h"))
    yield from (f"macro {text}" for text in re.findall(r"#define (FLOTILLA_\S+ \S.*)", output("gcc", "-E", "-dM", "-", input=includes)))
    yield from signatures(includes, re.findall(r"typedef ([^;(]*)\(\*(\w+)\)([^;]*);", code))
    yield from enum_values(headers)
    yield from run_c(struct_layouts(code), includes)
