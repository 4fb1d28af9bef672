"""Scenarios for AlterClientQuotas and DescribeClientQuotas."""
from differential.scenarios.common import scenario

PRODUCE, FETCH = "producer_byte_rate", "consumer_byte_rate"
RATE = 1e12  # High enough that a default quota throttles no other scenario.
EXACT, DEFAULT, ANY = range(3)


def entity(*parts):
    """Each part is a type and a name. The name None selects the default."""
    return [{"entity_type": kind, "entity_name": name} for kind, name in parts]


def entry(parts, *changes):
    """Each change is a key and a value. The value None removes the quota."""
    return {"entity": entity(*parts),
            "ops": [{"key": key, "value": value or 0, "remove": value is None} for key, value in changes]}


def sort_entries(response):
    """Keys the entries by their position in an order that does not depend on the broker."""
    def key(item):
        return sorted(repr((part["entity_type"], part["entity_name"])) for part in item["entity"])

    entries = response["entries"]
    return response | {"entries": entries and dict(enumerate(sorted(entries, key=key)))}


def all_quotas(s):
    return s.call("DescribeClientQuotas", {})


def remove_all(s):
    """Removes the quotas of every session, so that filters without a name have predictable results."""
    s.wait_for_metadata()
    entries = [{"entity": item["entity"], "ops": [{"key": value["key"], "remove": True} for value in item["values"]]}
               for item in all_quotas(s)["entries"]]
    s.call("AlterClientQuotas", {"entries": entries})


@scenario("AlterClientQuotas")
def alter_client_quotas(s):
    def check(label, *entries, **fields):
        s.check(label, {"entries": list(entries), **fields}, view=sort_entries)

    def check_with_result(label, *entries, **fields):
        check(label, *entries, **fields)
        s.observe(f"{label}, result", sort_entries(all_quotas(s)))

    user, client, limit = ("user", s.name("alice")), ("client-id", s.name("app")), (PRODUCE, RATE)
    remove_all(s)
    check_with_result("validate only", entry([user], limit), validate_only=True)
    check_with_result("both rates", entry([user], limit, (FETCH, 2 * RATE)))
    check_with_result("change one rate", entry([user], (FETCH, 1)))
    check_with_result("remove one rate", entry([user], (FETCH, None)))
    check_with_result("remove the last rate", entry([user], (PRODUCE, None)))
    check_with_result("remove a missing rate", entry([user], (PRODUCE, None)))
    check_with_result("no changes", entry([user]))
    check_with_result("user and client id", entry([client, user], limit))
    check_with_result("defaults", entry([("user", None)], limit), entry([("client-id", None)], limit))
    check_with_result("valid and invalid entries", entry([user], (PRODUCE, -1)), entry([client], limit))
    check_with_result("set one rate and remove all other quotas",
                      entry([user], limit, (FETCH, None), ("request_percentage", None),
                            ("controller_mutation_rate", None)))
    check("no entries")
    check("empty entity", entry([], limit))
    check("entity named twice", entry([user], limit), entry([user], (FETCH, RATE)))
    check("entity type named twice", entry([user, ("user", s.name("bob"))], limit))
    check("unknown entity type", entry([("group", "g")], limit))
    check("user and address", entry([user, ("ip", "10.0.0.1")], limit))
    check("key named twice", entry([user], limit, limit))
    check("unknown key", entry([user], ("unknown", 1)))
    check("remove an unknown key", entry([user], ("unknown", None)))
    check("request_percentage", entry([user], ("request_percentage", 50)))
    check("controller_mutation_rate", entry([user], ("controller_mutation_rate", 50)))
    check("connection_creation_rate", entry([("ip", "10.0.0.1")], ("connection_creation_rate", 50)))
    for rate in 0, -1, 0.5, 1.5, 2.0**63, 1e19, float("inf"), float("nan"):
        check(f"rate {rate}", entry([user], (PRODUCE, rate)))
    for kind in "user", "client-id":
        for label, name in {"empty": "", "asterisk": "*", "with a zero byte": "a\0b"}.items():
            check(f"{kind} {label}", entry([(kind, name)], limit))
    remove_all(s)


@scenario("DescribeClientQuotas")
def describe_client_quotas(s):
    def check(label, *components):
        components = [{"entity_type": kind, "match_type": match, "match": name} for kind, match, name in components]
        s.check(label, {"components": components}, view=sort_entries)
        s.check(f"{label}, strict", {"components": components, "strict": True}, view=sort_entries)

    alice, app = s.name("alice"), s.name("app")
    remove_all(s)
    check("no quotas")
    entities = [user + client for user in ([], [("user", None)], [("user", alice)])
                for client in ([], [("client-id", None)], [("client-id", app)]) if user or client]
    s.call("AlterClientQuotas", {"entries": [entry(parts, (PRODUCE, RATE + i), (FETCH, RATE))
                                             for i, parts in enumerate(entities)]})
    check("no filter")
    for kind, name in ("user", alice), ("client-id", app), ("ip", "10.0.0.1"):
        check(f"one {kind}", (kind, EXACT, name))
        check(f"default {kind}", (kind, DEFAULT, None))
        check(f"any {kind}", (kind, ANY, None))
    check("unknown user", ("user", EXACT, s.name("unknown")))
    check("user and client id", ("user", EXACT, alice), ("client-id", EXACT, app))
    check("default user and any client id", ("client-id", ANY, None), ("user", DEFAULT, None))
    check("user and address", ("user", ANY, None), ("ip", ANY, None))
    check("entity type named twice", ("user", ANY, None), ("user", ANY, None))
    check("unknown entity type", ("group", ANY, None))
    check("empty entity type", ("", ANY, None))
    check("unknown match type", ("user", 3, None))
    check("exact match without a name", ("user", EXACT, None))
    check("superfluous name, default match", ("user", DEFAULT, alice))
    check("superfluous name, any match", ("user", ANY, alice))
    remove_all(s)
