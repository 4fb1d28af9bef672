#!/usr/bin/env python3
"""test_secrets.py BUILD_DIR [CASE...]: tests that secrets are encrypted on disk, and what happens without their key."""
import os
import subprocess
import tempfile
from unittest import mock

from support.cases import run_cases
from support.cluster import cluster
from support.secure_cluster import call_sqs, connect, is_on_disk, new_access_key
from support.wait import wait_until
from support.webhooks import Endpoint, create, messages, new_secret, take_request


def problems(api):
    return [problem["code"] for problem in api("GET", "/cluster")["problems"] if problem["code"].startswith("secrets")]


def test_existing_secrets_are_encrypted_when_cluster_gets_key():
    endpoint, secret, token = Endpoint(), new_secret(), os.urandom(8).hex()
    with mock.patch.dict(os.environ, FLOTILLA_WEBHOOK_HOSTS="127.0.0.1:*", FLOTILLA_SECRETS_KEY_FILE=""), cluster("--secure") as c:
        api, key, url = connect(c), new_access_key(c), f"{endpoint.url}?token={token}"
        create(api, "q", webhook_url=url, webhook_secret=secret)
        wait_until(lambda: "secrets_unencrypted" in problems(api))
        assert all(is_on_disk(c, text) for text in (secret, token, key[1], "secrets-key-file is not set"))
        del os.environ["FLOTILLA_SECRETS_KEY_FILE"]
        for node in "123":
            c.local("restart", node)
            api("POST", "/queues/q/messages", {"value": node})
            wait_until(lambda: endpoint.attempts(node))
            assert call_sqs(c, key)[0] == 200
        wait_until(lambda: not any(is_on_disk(c, text) for text in (secret, token, key[1])) and not problems(api))
        endpoint.check_signatures(secret)
        assert api("GET", "/queues/q")["settings"]["webhook-url"] == url
        create(api, "q", webhook_url=url, webhook_secret=secret)  # The declaration is still equivalent.
        c.local("add")
        wait_until(lambda: not is_on_disk(c, secret) and not problems(api))


def test_status_lists_the_missing_key_as_a_warning_apart_from_errors():
    with mock.patch.dict(os.environ, FLOTILLA_SECRETS_KEY_FILE=""), cluster("--secure") as c:
        new_access_key(c)
        wait_until(lambda: "secrets_unencrypted" in problems(connect(c)))
        c.local("kill", "3")
        status = subprocess.run(["flotilla", "cluster", "status"], env=c.environment, text=True, stdout=subprocess.PIPE).stdout
        errors, _, warnings = status.partition("\nWarnings:\n")
        assert "The cluster is unhealthy:" in errors and "- node 3: " in errors, status
        assert "secrets-key-file" in warnings and "secrets-key-file" not in errors, status


def test_token_in_path_is_neither_stored_nor_logged():
    endpoint, token = Endpoint(), os.urandom(12).hex()
    with mock.patch.dict(os.environ, FLOTILLA_WEBHOOK_HOSTS="127.0.0.1:*"), cluster("--nodes", "1", "--secure") as c:
        api, url = connect(c), f"{endpoint.url}/services/T1/{token}/".ljust(1024, "/")
        create(api, "q", "x", webhook_url=url)
        wait_until(lambda: endpoint.requests)
        assert api("GET", "/queues/q")["settings"]["webhook-url"] == url
        assert is_on_disk(c, "webhook-url=" + endpoint.url.split("/")[0]) and not is_on_disk(c, token)


def test_lost_key_disables_only_what_needs_it():
    signed, plain, secret = Endpoint(), Endpoint(), new_secret()
    with mock.patch.dict(os.environ, FLOTILLA_WEBHOOK_HOSTS="127.0.0.1:*"), cluster("--nodes", "1", "--secure") as c:
        api, key, path = connect(c), new_access_key(c), c.directory + "/security/node-1/secrets.key"
        create(api, "signed", webhook_url=signed.url, webhook_secret=secret, max_attempts="1")
        create(api, "plain", webhook_url=plain.url)
        create(api, "calls", callback_secret=secret)
        api("POST", "/queues/calls/requests", {"callback_url": signed.url})
        assert not is_on_disk(c, secret) and not is_on_disk(c, key[1])
        api("PATCH", "/queues/plain", {"settings": {"webhook-secret": "aes-siv:00000001:AAAA"}}, 400)

        os.unlink(path)
        with mock.patch.dict(os.environ, FLOTILLA_SECRETS_KEY_FILE=path):
            c.local("restart", "1")
        api("POST", take_request(api, "calls"), {"value": "reply"})
        for queue in ("signed", "plain"):
            api("POST", f"/queues/{queue}/messages", {"value": "x"})
        wait_until(lambda: plain.requests and problems(api) == ["secrets_unreadable"])
        assert "cannot decrypt the access key" in call_sqs(c, key)[1]
        assert "cannot decrypt" in api("POST", "/queues/calls/requests", {"callback_url": signed.url}, 400)["detail"]
        assert "lacks the key" in api("PATCH", "/queues/signed", {"settings": {"webhook-secret": secret}}, 400)["detail"]

        with open(path, "w") as file:
            file.write(os.urandom(32).hex())
        c.local("restart", "1")
        assert not signed.requests and len(messages(api, "signed")) == 1
        api("PATCH", "/queues/signed", {"settings": {"webhook-secret": secret}})
        api("PATCH", "/queues/calls", {"settings": {"callback-secret": secret}})
        c.tool("user", "key", "delete", "admin", key[0])
        assert call_sqs(c, new_access_key(c))[0] == 200
        wait_until(lambda: signed.attempts("x") and signed.attempts("reply") and not problems(api))
        assert signed.attempts("x")[0]["flotilla-attempt"] == "1" and not is_on_disk(c, secret)
        signed.check_signatures(secret)


def test_key_inside_data_directory_is_rejected():
    with tempfile.TemporaryDirectory() as directory:
        os.mkdir(directory + "/data")
        open(directory + "/data/key", "w").close()
        os.symlink("data/key", directory + "/link")
        node = subprocess.run(["flotillad", "--data-dir=data", "--secrets-key-file=link"], cwd=directory, capture_output=True, text=True, timeout=30)
        assert node.returncode == 2 and "inside the data directory" in node.stderr, node


if __name__ == "__main__":
    run_cases(globals())
