#!/usr/bin/env python3
"""test_login.py BUILD_DIR [CASE...]: tests the console's session cookie and its login through OpenID Connect, in
headless Chromium. The provider is oidc-provider-mock."""
import base64
import contextlib
import datetime
import glob
import hashlib
import http.client
import http.server
import json
import logging
import os
import ssl
import sys
import tempfile
import threading
import time
import urllib.parse
import urllib.request

from support.browser import Console, console, expect
from support.cluster import cluster
from support.http_api import Client
from support.install import CACHE, NotInstalled, pip, use_venv
from support.wait import wait_until

UNVERIFIED = ssl._create_unverified_context()


@contextlib.contextmanager
def serving(server):
    threading.Thread(target=server.serve_forever, daemon=True).start()
    try:
        yield server.server_port
    finally:
        server.shutdown()


def proxy(addresses):
    """A load balancer that serves the nodes in turn under /ops/. It has an empty page at every other path."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            status, headers, body = 200, {"Content-Type": "text/html"}, b""
            if self.path.startswith("/ops/"):
                addresses.append(addresses.pop(0))
                with contextlib.closing(http.client.HTTPSConnection(addresses[0], context=UNVERIFIED)) as node:
                    node.request(self.command, self.path[4:], self.rfile.read(int(self.headers.get("Content-Length", 0))), self.headers)
                    response = node.getresponse()
                    status, headers, body = response.status, response.headers, response.read()
            self.send_response_only(status)
            for name, value in headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

        do_POST = do_DELETE = do_GET

    # A browser accepts a Secure cookie from a loopback address without TLS.
    return serving(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))


def another_tab(tab, url):
    other = Console(tab.page.context.new_page(), url)
    other.open("topics")
    return other


def log_in(tab, c, user="admin"):
    with open(c.environment["FLOTILLA_PASSWORD_FILE"]) as file:
        tab.fill({"User": user, "Password": file.read().strip()}, tab.main)
    tab.click("Log in")
    expect_user(tab, user)


def expect_user(tab, user):
    expect(tab.page.get_by_role("button", name="Log out " + user)).to_be_visible()


def statuses(c, cookie):
    headers = {"Cookie": f"{cookie['name']}={cookie['value']}", "X-Requested-With": "test"}
    return [Client(address, UNVERIFIED).send("GET", "/v1/whoami", headers=headers)[0] for address in c.addresses]


def node_file(c, name):
    return "".join(open(path).read() for path in glob.glob(f"{c.directory}/**/{name}", recursive=True))


def forge_requests(c, tab, url):
    """Sends what a page on another port of the same host can. The browser adds the cookie, because that is the same site."""
    page = tab.page.context.new_page()
    page.goto(url + "/livez")
    with page.expect_response(lambda response: response.request.is_navigation_request()) as read:
        page.evaluate("""async url => {
            const send = (path, options) => fetch(url + path, { credentials: 'include', ...options }).catch(() => {});
            await send('/v1/topics', { mode: 'no-cors', method: 'POST', body: '{"name": "forged"}' });
            await send('/auth/session', { method: 'DELETE', headers: { 'X-Requested-With': 'console' } });
            setTimeout(() => location.assign(url + '/auth/session'));
        }""", tab.url)
    headers = read.value.request.all_headers()
    assert "flotilla-session" in headers["cookie"] and read.value.status == 403
    # At the API, the browser would open its dialog for a password, so the test repeats the request there.
    assert Client(c.addresses[0], UNVERIFIED).send("GET", "/v1/whoami", headers=headers)[0] == 401
    assert "forged" not in c.tool("topic", "list")
    page.close()


def test_cookie():
    with cluster("--nodes", "2", "--secure") as c, cluster("--nodes", "1", "--secure") as other, \
            proxy(list(c.addresses)) as port, console("https://" + c.addresses[0]) as tab:
        tab.open("topics")
        waiting = another_tab(tab, tab.url)
        waiting.fill({"User": "admin", "Password": "mistyped"}, waiting.main)
        waiting.click("Log in")
        waiting.shows("not valid")
        log_in(tab, c)
        expect_user(waiting, "admin")
        expect(waiting.main).not_to_contain_text("not valid")
        [cookie] = tab.page.context.cookies()
        assert (cookie["httpOnly"], cookie["secure"], cookie["sameSite"]) == (True, True, "Strict"), cookie
        assert tab.page.evaluate("[document.cookie, localStorage.length, sessionStorage.length]") == ["", 0, 0]
        for url in "https://" + c.addresses[1], f"http://127.0.0.1:{port}/ops":
            expect_user(elsewhere := another_tab(tab, url), "admin")
            elsewhere.page.close()

        assert statuses(other, cookie) == [401]
        log_in(foreign := another_tab(tab, "https://" + other.addresses[0]), other)
        assert cookie in tab.page.context.cookies()
        forge_requests(c, tab, foreign.url)
        assert statuses(c, cookie) == [200, 200]

        waiting.click("Create topic")
        expect(waiting.dialog).to_be_visible()
        tab.click("Log out admin")
        waiting.shows("Your login is no longer valid")
        assert statuses(c, cookie) == [401, 401]
        foreign.page.reload()
        expect_user(foreign, "admin")
        wait_until(lambda: all(f'"operation":"{name}"' in node_file(c, "audit.log") for name in ("start-session", "log-out")))

        c.tool("user", "create", "bob", "--new-password-file", c.environment["FLOTILLA_PASSWORD_FILE"])
        log_in(tab, c, "bob")
        expect_user(waiting, "bob")
        expect(waiting.dialog).to_be_hidden()

        # A node that is behind the cookie, as after a restore from a copy, must let the user log in again.
        [cookie] = [each for each in tab.page.context.cookies() if each["name"] == cookie["name"]]
        token = b"\x01" * 24 + base64.b64decode(cookie["value"])[24:]  # The key, the id and the version.
        waiting.page.close()
        tab.page.context.add_cookies([{**cookie, "value": base64.b64encode(token).decode()}])
        tab.click("Log in again")
        log_in(tab, c, "bob")


def provider(lifetime_s):
    venv = os.path.join(CACHE, "venv-oidc")
    try:
        pip("oidc-provider-mock", "oidc_provider_mock", "authlib==1.9.12", version="0.4.8", venv=venv)()  # It fails with a later Authlib.
    except NotInstalled as reason:
        print("skipped:", reason)
        sys.exit(77)
    use_venv(venv)
    os.environ["AUTHLIB_INSECURE_TRANSPORT"] = "1"
    import flask
    import oidc_provider_mock
    import werkzeug.serving
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    app = oidc_provider_mock.app(require_client_registration=True, require_nonce=True,
                                 access_token_max_age=datetime.timedelta(seconds=lifetime_s))
    challenges = set()

    @app.before_request
    def require_pkce():  # The provider itself ignores PKCE.
        if flask.request.args.get("code_challenge_method") == "S256":
            challenges.add(flask.request.args["code_challenge"] + "=")
        if flask.request.path == "/oauth2/token":
            digest = hashlib.sha256(flask.request.form["code_verifier"].encode()).digest()
            if base64.urlsafe_b64encode(digest).decode() not in challenges:
                return {"error": "invalid_grant"}, 400

    return serving(werkzeug.serving.make_server("127.0.0.1", 0, app, threaded=True))


def sign_on(tab, user, action="Authorize"):
    tab.click("Log in with single sign-on")
    tab.page.get_by_placeholder("sub").fill(user)
    tab.click(action)


def test_oidc():
    nodes = []
    with provider(600) as issuer_port, proxy(nodes) as port, tempfile.NamedTemporaryFile("w") as secret:
        # The provider has another host name, so that the return from it is a cross-site navigation.
        issuer, url = f"http://localhost:{issuer_port}", f"http://127.0.0.1:{port}/ops"
        client = json.load(urllib.request.urlopen(urllib.request.Request(
            issuer + "/oauth2/clients", json.dumps({"redirect_uris": [url + "/"]}).encode(), {"Content-Type": "application/json"})))
        print(client["client_secret"], file=secret, flush=True)
        settings = {"issuer": issuer, "audience": "flotilla", "client-id": client["client_id"], "client-secret-file": secret.name,
                    "user-prefix": "sso:", "roles-claim": "groups"}
        with cluster("--nodes", "2", "--secure", *(f"--node-option=--oauth-{k}={v}" for k, v in settings.items())) as c, console(url) as first:
            nodes += c.addresses
            c.tool("topic", "create", "orders")
            c.tool("acl", "grant", f"Role:group-{999:040}", "--topic", "orders", "--operation", "describe")
            first.page.context.route(lambda address: "127.0.0.1" not in address and "localhost" not in address, lambda route: route.abort())
            tab = another_tab(first, url)  # Unlike the first one, it may leave the console.
            sign_on(tab, "ada", "Deny access")
            tab.shows("access_denied")

            # An attacker's code must not log the victim in, with either's state, while the victim's own login is open.
            tab.click("Log in with single sign-on")
            tab.page.wait_for_url(issuer + "/**")
            attackers_login = tab.page.url
            tab.page.context.clear_cookies()
            for keeps_state, reason in (False, "the state belongs to a login"), (True, "the ID token belongs to another login"):
                tab.open("topics")
                tab.click("Log in with single sign-on")
                tab.page.wait_for_url(issuer + "/**")
                state = urllib.parse.parse_qs(tab.page.url)["state"][0]
                stolen = tab.page.request.post(attackers_login, form={"sub": "mallory"}, max_redirects=0).headers["location"]
                code = urllib.parse.parse_qs(stolen.split("?")[1])["code"][0]
                tab.page.goto(f"{url}/?code={code}&state={state}" if keeps_state else stolen)
                expect(tab.main.get_by_role("alert")).to_be_visible()
                wait_until(lambda: reason in node_file(c, "audit.log"))
            assert not any("session" in cookie["name"] for cookie in tab.page.context.cookies())
            tab.page.context.clear_cookies()

            # Two tabs log in concurrently, with an ID token that exceeds the limits of cookies and of access tokens.
            tab.page.request.put(issuer + "/users/ada", data={"groups": [f"group-{n:040}" for n in range(1000)]})
            tabs = [tab, another_tab(first, url)]
            for each in tabs:
                each.click("Log in with single sign-on")
                each.page.get_by_placeholder("sub").fill("ada")
            for each in tabs:
                with each.page.expect_response("**/auth/oidc/finish") as finish:
                    each.click("Authorize")
                assert finish.value.status == 200
                expect_user(each, "sso:ada")
            tab.shows("orders")
            assert tab.page.url == url + "/#/topics"
            assert tab.page.evaluate("[document.cookie, localStorage.length, sessionStorage.length]") == ["", 0, 0]
            [cookie] = tab.page.context.cookies()
            assert 11 < (cookie["expires"] - time.time()) / 3600 < 12.1, "the session must outlive its ID token"
            assert statuses(c, cookie) == [200, 200]
            status, _, _ = Client(c.addresses[0], UNVERIFIED).send("POST", "/auth/oidc/begin", '{"redirect_uri": "https://a.test.evil/"}',
                                                                   {"Origin": "https://a.test", "Sec-Fetch-Site": "same-origin"})
            assert status == 400
            tab.click("Log out sso:ada")
            tab.shows("Log in to Flotilla")
            assert statuses(c, cookie) == [401, 401]


def test_roles():
    with cluster("--nodes", "1", "--secure") as c, console("https://" + c.addresses[0]) as tab:
        c.tool("user", "create", "bob", "--new-password-file", c.environment["FLOTILLA_PASSWORD_FILE"])
        c.tool("role", "assign", "viewer", "bob")
        tab.open("access?tab=roles")
        log_in(tab, c)
        tab.click("Create role")
        tab.fill({"Role": "support", "Name": "orders"}, tab.dialog)
        tab.dialog.get_by_role("button", name="Add").click()
        tab.main.get_by_role("link", name="support").click()
        tab.shows("No users")
        tab.click("Assign")
        tab.fill({"User": "bob"}, tab.dialog)
        tab.dialog.get_by_role("button", name="Assign").click()
        tab.shows("Unassign")
        assert "Role:support" in c.tool("acl", "explain", "bob", "--topic", "orders", "--operation", "read")
        tab.click("Delete")
        tab.dialog.get_by_role("button", name="Delete").click()
        tab.shows("No rules")
        tab.click("Log out admin")
        log_in(tab, c, "bob")
        tab.open("")
        tab.shows("The node is up")


for case in sys.argv[2:] or ["cookie", "oidc", "roles"]:
    globals()["test_" + case]()
    print("passed:", case, flush=True)
