"""Scenarios for AlterUserScramCredentials and DescribeUserScramCredentials."""
import hashlib
import secrets
from typing import NamedTuple

from differential.scenarios.common import scenario

ITERATIONS = 4096
PASSWORD, SALT = secrets.token_bytes(16), secrets.token_bytes(16)


class Mechanism(NamedTuple):
    name: str
    number: int
    hash: str

    def salted(self, password):
        return hashlib.pbkdf2_hmac(self.hash, password, SALT, ITERATIONS)


SHA_256, SHA_512 = Mechanism("SCRAM-SHA-256", 1, "sha256"), Mechanism("SCRAM-SHA-512", 2, "sha512")


def upsertion(name, scram=SHA_256, **fields):
    return {"name": name, "mechanism": scram.number, "iterations": ITERATIONS, "salt": SALT,
            "salted_password": scram.salted(PASSWORD), **fields}


def deletion(name, scram=SHA_256, **fields):
    return {"name": name, "mechanism": scram.number, **fields}


def create_user(s, suffix, *mechanisms):
    for mechanism in mechanisms:  # Kafka accepts one change per user and request.
        response = s.call("AlterUserScramCredentials", {"upsertions": [upsertion(s.name(suffix), mechanism)]})
        if response["results"][0]["error_code"] != 0:
            raise RuntimeError(f"cannot create a user: {response}")
    return s.name(suffix)


def users_request(*names):
    return {"users": [{"name": name} for name in names]}


@scenario("AlterUserScramCredentials")
def alter_users(s):
    def check(label, *upsertions, deletions=()):
        s.check(label, {"upsertions": list(upsertions), "deletions": list(deletions)})

    def check_with_result(label, *upsertions, deletions=()):
        check(label, *upsertions, deletions=deletions)
        s.observe(f"{label}, result", s.call("DescribeUserScramCredentials", users_request(alice)))

    alice, bob = s.name("alice"), s.name("bob")
    check_with_result("new user", upsertion(alice))
    check_with_result("second mechanism", upsertion(alice, SHA_512))
    check_with_result("replace a credential", upsertion(alice, iterations=8192))
    check_with_result("delete a credential", deletions=[deletion(alice)])
    check_with_result("delete a missing credential", deletions=[deletion(alice)])
    check_with_result("delete the last credential", deletions=[deletion(alice, SHA_512)])
    check_with_result("valid and invalid users", upsertion(bob, iterations=1), upsertion(alice))
    check_with_result("credential named twice", upsertion(alice, iterations=5000), upsertion(alice, iterations=6000))
    check_with_result("set and delete a credential", upsertion(alice), deletions=[deletion(alice)])
    check("set both mechanisms", upsertion(bob), upsertion(bob, SHA_512))
    check("set one mechanism and delete the other", upsertion(alice, SHA_512), deletions=[deletion(alice)])
    check("no changes")
    check("delete an unknown user", deletions=[deletion(s.name("unknown"))])
    check("delete the empty name", deletions=[deletion("")])
    for number in 0, 3:
        check(f"set mechanism {number}", upsertion(bob, mechanism=number))
        check(f"delete mechanism {number}", deletions=[deletion(bob, mechanism=number)])
    for iterations in -1, 0, 4095, 16384, 16385:
        check(f"{iterations} iterations", upsertion(bob, iterations=iterations))
    check("empty salt", upsertion(bob, salt=b""))
    check("salt of 1000 bytes", upsertion(bob, salt=bytes(1000)))
    check("empty salted password", upsertion(bob, salted_password=b""))
    check("short salted password", upsertion(bob, salted_password=b"x"))
    check("empty name", upsertion(""))
    for label, suffix in {"with punctuation": "a=b, c", "non-ASCII": "caf\u00e9", "with a zero byte": "a\0b",
                          "of 1000 bytes": "x" * (1000 - len(s.prefix))}.items():
        check(f"name {label}", upsertion(s.name(suffix)))


@scenario("DescribeUserScramCredentials")
def describe_users(s):
    def own_users(response):
        return response | {"results": [r for r in response["results"] if r["user"].startswith(s.prefix)]}

    alice, bob = create_user(s, "alice", SHA_256, SHA_512), create_user(s, "bob", SHA_512)
    s.check("two users", users_request(bob, alice))
    s.check("unknown user", users_request(s.name("unknown"), alice))
    s.check("user named twice", users_request(alice, bob, alice))
    s.check("unknown user named twice", users_request(*[s.name("unknown")] * 2))
    s.check("empty name", users_request(""))
    s.check("name with a zero byte", users_request(alice + "\0"))
    s.check("null user list", {"users": None}, view=own_users)
    s.check("empty user list", {"users": []}, view=own_users)
