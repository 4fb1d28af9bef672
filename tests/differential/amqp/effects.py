"""Counts how often the sequences draw each feature, and how often a client observes its effect, in RabbitMQ."""
import collections

FEATURES = ("queue TTL", "message TTL", "single active consumer", "consumer priority", "global prefetch", "commit", "rollback",
            "headers exchange", "binding on a death header", "policy with message-ttl", "policy with max-length",
            "policy with dead-letter-exchange", "changed policy", "deleted policy")
drawn, effective = collections.Counter(), collections.Counter()


def has_ttl(arguments):
    return "message-ttl" in str(arguments) or bool(arguments.get("expiration"))


def add(counter, session, conditions):
    if session.is_original:
        counter.update(feature for feature, condition in conditions.items() if condition)


def count_step(session, client, method, arguments):
    table = arguments.get("arguments", {})
    add(drawn, session, {"queue TTL": "x-message-ttl" in table, "message TTL": arguments.get("expiration"),
                         "single active consumer": "x-single-active-consumer" in table,
                         "consumer priority": method == "consume" and arguments.get("priority"),
                         "global prefetch": method == "set_global_prefetch", "commit": method == "commit", "rollback": method == "rollback",
                         "headers exchange": arguments.get("exchange_type") == "headers",
                         "binding on a death header": method == "bind" and is_on_death_header(table)})
    add(effective, session, {method: method in ("commit", "rollback") and client.has_uncommitted()})
    if method == "publish" and not (arguments["exchange"] or client.is_transactional or arguments.get("expiration")):
        session.backlogs[arguments["key"]] = session.ready(arguments["key"])
    if method == "bind":
        session.bindings.setdefault((arguments["exchange"], arguments["destination"]), []).append(table)


def is_on_death_header(table):
    return table.get("x-match", "").endswith("-with-x") and any("death" in name for name in table)


def count_policy(session, name, definition):
    """A policy is changed or deleted with an effect if it selects a queue that has messages."""
    queues, previous = session.policies.get(name, ((), None))
    change = {"deleted policy": definition is None, "changed policy": None is not previous != definition is not None}
    add(drawn, session, change | {"policy with " + key: True for key in definition or ()})
    if any(map(session.ready, queues)):
        add(effective, session, change)


def count_message(session, queue, details):
    exchange = details["route"][0].removeprefix(session.prefix)
    if session.declared.get(exchange, {}).get("exchange_type") == "headers":
        add(effective, session, {"headers exchange": True, "binding on a death header": details["deaths"] and all(
            map(is_on_death_header, session.bindings.get((exchange, queue), [{}])))})
    for death in details["deaths"][:1]:
        declared = session.declared[death["queue"].removeprefix(session.prefix)]
        has_expired, has_own_ttl = death["reason"] == "expired", "original-expiration" in death
        add(effective, session, {"message TTL": has_expired and has_own_ttl,
                                 "queue TTL": has_expired and not has_own_ttl and "x-message-ttl" in declared,
                                 "policy with message-ttl": has_expired and not has_own_ttl and "x-message-ttl" not in declared,
                                 "policy with max-length": death["reason"] == "maxlen" and "x-max-length" not in declared,
                                 "policy with dead-letter-exchange": "x-dead-letter-exchange" not in declared})


def count_deliveries(session):
    """Follows a step. A choice among consumers has had an effect if one that had room did not get the message, and a
    length limit if a further message has left a backlog of that length unchanged."""
    while session.backlogs:
        queue, before = session.backlogs.popitem()
        is_at_limit = before and before == session.ready(queue) and before in session.settings(queue, "max-length")
        add(effective, session, {"policy with max-length": is_at_limit and session.argument(queue, "max-length") is None})
    for client in session.clients:
        for queue, waiting in session.had_room.items():
            for details in filter(None, (details for _, details in client.events.get(queue, ()))):
                count_message(session, queue, details)
                rule = "single active consumer" if session.is_single_active(queue) else "consumer priority"
                add(effective, session, {rule: any(other.has_room(queue) and not other.events.get(queue) for other in waiting)})
            add(effective, session, {"global prefetch": client.is_at_global_prefetch() and client.has_room(queue) and session.ready(queue)})


def report():
    """Prints the counts, and returns the features that have had no effect."""
    for feature in FEATURES:
        print("%-34s drawn %4d times, with %4d effects" % (feature, drawn[feature], effective[feature]))
    return [feature for feature in FEATURES if not (drawn[feature] and effective[feature])]
