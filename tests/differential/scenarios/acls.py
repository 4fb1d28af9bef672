"""Scenarios for CreateAcls, DescribeAcls and DeleteAcls."""
from differential.scenarios.common import by_position, scenario

UNKNOWN, ANY = 0, 1  # In each of the four enums.
TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID, DELEGATION_TOKEN, USER = range(2, 8)
MATCH, LITERAL, PREFIXED = 2, 3, 4
ALL, READ, WRITE, CREATE_TOKENS, TWO_PHASE_COMMIT = 2, 3, 4, 13, 15
DENY, ALLOW = 2, 3


def principal(s, suffix="alice"):
    return f"User:{s.name(suffix)}"


def rule(s, **fields):
    return {"resource_type": TOPIC, "resource_name": s.name("orders"), "resource_pattern_type": LITERAL,
            "principal": principal(s), "host": "*", "operation": READ, "permission_type": ALLOW, **fields}


def acl_filter(s, **fields):
    """By default, selects the rules of the session's principal."""
    return {"resource_type_filter": ANY, "resource_name_filter": None, "pattern_type_filter": ANY,
            "principal_filter": principal(s), "host_filter": None, "operation": ANY, "permission_type": ANY, **fields}


def delete_all(s):
    """Deletes the rules of every session, so that filters without a principal have predictable results."""
    s.wait_for_metadata()
    s.call("DeleteAcls", {"filters": [acl_filter(s, principal_filter=None)]})


def all_rules(s):
    return s.call("DescribeAcls", acl_filter(s, principal_filter=None))


def create_examples(s):
    rules = [rule(s), rule(s, operation=WRITE), rule(s, operation=ALL, permission_type=DENY, host="10.0.0.1"),
             rule(s, principal=principal(s, "bob")), rule(s, principal="User:*"), rule(s, resource_name="*"),
             rule(s, resource_name=s.name("ord"), resource_pattern_type=PREFIXED), rule(s, resource_type=GROUP),
             rule(s, resource_type=CLUSTER, resource_name="kafka-cluster")]
    response = s.call("CreateAcls", {"creations": rules})
    if any(result["error_code"] for result in response["results"]):
        raise RuntimeError(f"cannot create ACLs: {response}")
    s.wait_for_metadata()


def filters(s):
    """Returns filters for the example rules, by label."""
    orders = s.name("orders")
    fields = {
        "all rules": {"principal_filter": None},
        "one principal": {},
        "wildcard principal": {"principal_filter": "User:*"},
        "principal without a type": {"principal_filter": "alice"},
        "empty principal": {"principal_filter": ""},
        "groups": {"resource_type_filter": GROUP},
        "delegation tokens": {"resource_type_filter": DELEGATION_TOKEN},
        "name": {"resource_name_filter": orders},
        "empty name": {"resource_name_filter": ""},
        "name with a zero byte": {"resource_name_filter": orders + "\0"},
        "wildcard name": {"resource_name_filter": "*"},
        "literal name": {"resource_name_filter": orders, "pattern_type_filter": LITERAL},
        "prefixes": {"pattern_type_filter": PREFIXED},
        "rules that apply to a name": {"resource_name_filter": orders, "pattern_type_filter": MATCH},
        "rules that apply to any name": {"pattern_type_filter": MATCH},
        "host": {"host_filter": "10.0.0.1"},
        "wildcard host": {"host_filter": "*"},
        "operation read": {"operation": READ},
        "operation all": {"operation": ALL},
        "operation two-phase commit": {"operation": TWO_PHASE_COMMIT},
        "denials": {"permission_type": DENY},
    }
    for field in "resource_type_filter", "pattern_type_filter", "operation", "permission_type":
        fields |= {f"invalid enum, {field}={value}": {field: value} for value in (UNKNOWN, 99)}
    return {label: acl_filter(s, **changes) for label, changes in fields.items()}


@scenario("CreateAcls")
def create_acls(s):
    def check(label, *rules):
        s.check(label, {"creations": list(rules)}, view=by_position("results"))

    delete_all(s)
    check("one rule", rule(s))
    check("existing rule", rule(s))
    check("rule named twice", *[rule(s, operation=WRITE)] * 2)
    check("no rules")
    check("valid and invalid rules", rule(s, resource_name=""), rule(s, resource_type=GROUP))
    check("prefix", rule(s, resource_pattern_type=PREFIXED))
    check("wildcards", rule(s, resource_name="*", principal="User:*"))
    check("denial for one host", rule(s, permission_type=DENY, host="10.0.0.1"))
    check("transactional id", rule(s, resource_type=TRANSACTIONAL_ID))
    check("cluster", rule(s, resource_type=CLUSTER, resource_name="kafka-cluster"))
    check("every operation", *(rule(s, operation=operation) for operation in range(ALL, CREATE_TOKENS)))
    s.observe("result", all_rules(s))

    check("cluster with another name", rule(s, resource_type=CLUSTER))
    check("resource type delegation token", rule(s, resource_type=DELEGATION_TOKEN))
    check("resource type user", rule(s, resource_type=USER))
    check("operation create tokens", rule(s, operation=CREATE_TOKENS))
    check("operation two-phase commit", rule(s, operation=TWO_PHASE_COMMIT))
    check("pattern type match", rule(s, resource_pattern_type=MATCH))
    check("wildcard as a prefix", rule(s, resource_name="*", resource_pattern_type=PREFIXED))
    check("invalid topic name", rule(s, resource_name="orders*"))
    check("name with a zero byte", rule(s, resource_type=GROUP, resource_name="a\0b"))
    for text in "", "alice", "User:", "Group:staff":
        check(f"principal '{text}'", rule(s, principal=text))
    for text in "", "example.com", "::1", "10.0.0.0/8":
        check(f"host '{text}'", rule(s, host=text))
    for field in "resource_type", "resource_pattern_type", "operation", "permission_type":
        check(f"{field} any", rule(s, **{field: ANY}))
        for value in UNKNOWN, 99:
            check(f"invalid enum, {field}={value}", rule(s, **{field: value}))


@scenario("DescribeAcls")
def describe_acls(s):
    delete_all(s)
    s.observe("no rules", all_rules(s))
    create_examples(s)
    for label, request in filters(s).items():
        s.check(label, request)


@scenario("DeleteAcls")
def delete_acls(s):
    def check(label, *selected):
        create_examples(s)
        s.check(label, {"filters": list(selected)}, view=by_position("filter_results"))
        s.observe(f"{label}, result", all_rules(s))

    delete_all(s)
    for label, selected in filters(s).items():
        check(label, selected)
    check("no filters")
    check("two filters", acl_filter(s, operation=WRITE), acl_filter(s, resource_type_filter=GROUP))
    check("overlapping filters", acl_filter(s, operation=WRITE), acl_filter(s))
