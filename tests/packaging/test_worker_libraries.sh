#!/usr/bin/env bash
# test_worker_libraries.sh BUILD_DIR: builds the Python and npm packages as a release does, and uses them in empty projects.
# compat/workers tests their behavior.
set -euo pipefail
. "$(dirname "$0")/common.sh"
command -v npm >/dev/null || skip "npm is not installed"
python3 -c 'import sys; sys.exit(sys.version_info < (3, 14))' || skip "Python 3.14 or later is needed"
node -e 'process.exit(+(parseInt(process.versions.node) < 26))' || skip "Node 26 or later is needed"
git -C "$source" rev-parse HEAD >/dev/null 2>&1 || skip "a release needs a Git checkout"
PATH=$(realpath "$1"):$PATH work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
version=$(flotilla --version | cut -d' ' -f2)
python_version=${version/-rc./rc}

export SOURCE_DATE_EPOCH=1700000000
"$source/packaging/worker_libraries.sh" first
(umask 077 && TZ=UTC-14 "$source/packaging/worker_libraries.sh" second)
diff --recursive first second || fail "two builds differ"

python3 -m venv venv
for package in "first/flotilla-$python_version"{.tar.gz,-py3-none-any.whl}; do
    [[ $(python3 -m "$([[ $package = *.whl ]] && echo zipfile || echo tarfile)" --list "$package") = *LICENSE* ]] || fail "$package has no license"
    quietly venv/bin/pip install "$package"
    quietly venv/bin/python -c 'import flotilla; flotilla.Client'
    quietly venv/bin/pip uninstall --yes flotilla
done

echo '{}' >package.json
quietly npm install --ignore-scripts "./first/flotilla-$version-npm.tgz" typescript@7 @types/node@26 jest@30 vitest@5
[ -s node_modules/flotilla/LICENSE ] || fail "the npm package has no license"
echo 'queues: {echo: {}}' >flotilla.yaml

# write_test FILE IMPORT: writes the same test for each runner. Jest runs it in another realm than Node's own modules.
write_test() {
    cat >"$1" <<TEST
$2
import { Reject } from "flotilla";
import { startFlotilla } from "flotilla/testing";
import { deepEqual, rejects } from "node:assert/strict";

test("a worker replies", async () => {
  await rejects(startFlotilla({ program: "./missing" }), /PATH/);
  await rejects(startFlotilla({ definitions: "missing.yaml" }), /missing.yaml/);
  const { client, url, stop } = await startFlotilla({ definitions: "flotilla.yaml" });
  try {
    client.worker("echo", (job) => {
      if (job.text === "bad") throw new Reject("not this one");
      return job.body;
    });
    void client.run();
    deepEqual((await client.request("echo", new Uint8Array([0, 255]))).body, Buffer.from([0, 255]));
    await rejects(client.request("echo", "bad"), /not this one/);
  } finally {
    await stop();
  }
  await rejects(fetch(url));
});
TEST
}
write_test node.mts 'import { test } from "node:test";'
write_test node.cts 'import { test } from "node:test";'
write_test jest.cts 'declare function test(name: string, body: () => Promise<void>): void;'
write_test vitest.test.ts 'import { test } from "vitest";'
quietly npx tsc --strict --module nodenext --types node --skipLibCheck node.mts node.cts jest.cts
quietly node --test node.mjs node.cjs
quietly npx jest --testTimeout 60000 --testRegex 'jest\.cjs$'
quietly npx vitest run --testTimeout 60000
