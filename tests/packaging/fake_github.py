#!/usr/bin/env python3
"""fake_github.py ADDRESS CERTIFICATE KEY: serves the part of GitHub's API that gh uses for releases, on port 443.

Every tag exists, at the commit GITHUB_SHA. The test controls and observes the server through files in its directory:

  fail      requests fail whose method and path match the regular expression in this file
  truncate  an upload with the name in this file loses its last byte
  writes    has a line for each request that changed something"""
import itertools
import json
import os
import re
import ssl
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

REPOSITORY = "/repos/" + os.environ["GITHUB_REPOSITORY"]
API = "https://api.github.com" + REPOSITORY
PAGE_SIZE = 2  # GitHub's pages are larger, but a few releases must not fit on one.
NOT_FOUND = 404, {"message": "Not Found"}
releases, contents, latest = {}, {}, {}
ids, lock = itertools.count(1), threading.Lock()


def control(name):
    return Path(name).read_text().strip() if Path(name).exists() else None


def by_tag(tag):
    return next((release for release in releases.values() if release["tag_name"] == tag), None)


def graphql(request):
    if "ref(" in request["query"]:
        return 200, {"data": {"repository": {"ref": {"id": "tag"}}}}
    release = by_tag(request["variables"]["tagName"])
    return 200, {"data": {"repository": {"release": release and {"databaseId": release["id"], "isDraft": release["draft"]}}}}


def create(fields):
    """Adds a release. Like GitHub, it accepts several drafts for one tag."""
    number = next(ids)
    releases[number] = {"id": number, "url": f"{API}/releases/{number}", "draft": False, "prerelease": False, "assets": [],
                        "upload_url": f"https://uploads.github.com{REPOSITORY}/releases/{number}/assets{{?name,label}}"}
    return edit(releases[number], fields)


def edit(release, fields):
    if len(fields.get("body", "")) > 125000:
        return 422, {"message": "body is too long (maximum is 125000 characters)"}
    release.update(fields)
    if not release["draft"] and not release["prerelease"] and fields.get("make_latest", "true") == "true":
        latest.update(release)
    return 200, release


def upload(release, name, content):
    if any(asset["name"] == name for asset in release["assets"]):
        return 422, {"message": "Validation Failed", "errors": [{"resource": "ReleaseAsset", "code": "already_exists"}]}
    number = next(ids)
    contents[number] = content[:-1] if name == control("truncate") else content
    release["assets"].append({"id": number, "name": name, "url": f"{API}/releases/assets/{number}"})
    return 201, release["assets"][-1]


def delete_asset(number):
    for release in releases.values():
        release["assets"] = [asset for asset in release["assets"] if asset["id"] != number]
    del contents[number]
    return 204, b""


def list_page(page):
    newest_first = list(reversed(releases.values()))
    link = {"Link": f'<{API}/releases?page={page + 1}>; rel="next"'} if len(releases) > page * PAGE_SIZE else {}
    return 200, newest_first[(page - 1) * PAGE_SIZE:page * PAGE_SIZE], link


def route(method, path, query, body):
    """Returns the status, the body and optionally the headers of the response."""
    match method, *path.removeprefix(REPOSITORY).split("/")[1:]:
        case "POST", "graphql":
            return graphql(json.loads(body))
        case "GET", "commits", "tags", _:
            return 200, {"sha": os.environ["GITHUB_SHA"]}
        case "GET", "releases":
            return list_page(int(query.get("page", 1)))
        case "POST", "releases":
            return create(json.loads(body))
        case "GET", "releases", "latest":
            return (200, latest) if latest else NOT_FOUND
        case "GET", "releases", "tags", tag:
            return (200, by_tag(tag)) if by_tag(tag) and not by_tag(tag)["draft"] else NOT_FOUND
        case "GET", "releases", "assets", number:
            return 200, contents[int(number)]
        case "DELETE", "releases", "assets", number:
            return delete_asset(int(number))
        case "GET", "releases", number:
            return 200, releases[int(number)]
        case "PATCH", "releases", number:
            return edit(releases[int(number)], json.loads(body))
        case "DELETE", "releases", number:
            del releases[int(number)]
            return 204, b""
        case "POST", "releases", number, "assets":
            return upload(releases[int(number)], query["name"], body)
    return NOT_FOUND


class Handler(BaseHTTPRequestHandler):
    def respond(self):
        url, body = urlsplit(self.path), self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.headers.get("Authorization") != "token " + os.environ["GH_TOKEN"]:
            return 401, {"message": "Bad credentials"}
        if control("fail") and re.search(control("fail"), f"{self.command} {self.path}"):
            return 503, {"message": "injected failure"}
        with lock, open("writes", "a") as writes:
            if self.command != "GET" and url.path != "/graphql":
                print(self.command, self.path, file=writes)
            return route(self.command, url.path, dict(parse_qsl(url.query)), body)

    def do_GET(self):
        status, body, *headers = self.respond()
        kind, content = ("octet-stream", body) if isinstance(body, bytes) else ("json", json.dumps(body).encode())
        self.send_response(status)
        for name, value in dict(*headers, **{"Content-Type": "application/" + kind, "Content-Length": len(content)}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content)

    do_POST = do_PATCH = do_DELETE = do_GET


if __name__ == "__main__":
    server, context = ThreadingHTTPServer((sys.argv[1], 443), Handler), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*sys.argv[2:])
    server.socket = context.wrap_socket(server.socket, server_side=True)
    server.serve_forever()
