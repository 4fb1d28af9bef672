# The test packaging/workflow checks this file. The containers are Debian 12 with Git, and ./run installs its own packages.
#
# The tests and Podman create namespaces, mounts and containers, which needs --privileged. Podman cannot keep its layers on the
# container's own overlay file system, so it gets a volume. --init reaps the nodes that tests kill.
name: CI

on:
  push:
    branches: [main, 'release-*']
    tags: ['v*']
  pull_request:
  schedule:
    - cron: '17 1 * * *'
  workflow_dispatch: # runs the nightly jobs

permissions:
  contents: read

concurrency:
  group: ${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

defaults:
  run:
    shell: bash

jobs:
  change:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: buildpack-deps:bookworm-scm
      options: --privileged --init --volume /tmp --shm-size 2g
    steps:
      - &checkout
        uses: actions/checkout@v5
        with:
          persist-credentials: false
      - &trust
        name: Let root use the checkout of the runner's user
        run: git config --system --add safe.directory '*'
      - &micromamba
        uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - &python
        name: Install the Python of .python-version # The builds of actions/setup-python do not run on Debian 12.
        run: |
          micromamba create --yes --quiet --prefix /opt/python --channel conda-forge "python=$(cat .python-version)"
          ln --symbolic --force /opt/python/bin/python3 /usr/local/bin/python3
      - run: .ci/run
      - &results
        if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: results-${{ github.job }}-${{ strategy.job-index }}
          path: build/results

  ubuntu:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - *checkout
      - run: ./run demo

  nightly:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      stages: ${{ steps.list.outputs.stages }}
    steps:
      - *checkout
      - id: list
        run: ./run test --list-stages | jq --null-input --raw-input --raw-output '"stages=\([inputs])"' >>"$GITHUB_OUTPUT"

  # GitHub ends a job after six hours, so each stage of `./run test --all` has its own.
  stage:
    needs: nightly
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.nightly.outputs.stages) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: rust:1.100-bookworm # Debian 12 has older releases of all the languages that the clients use.
      options: --privileged --init --volume /tmp --shm-size 2g
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          fetch-depth: 0 # The upgrade test builds the previous release from the history.
      - *trust
      - *micromamba
      - *python
      - uses: actions/setup-go@v6
        with:
          go-version: '1.27'
          cache: false
      - &node
        uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - run: ./run test --stage "$STAGE"
        env:
          STAGE: ${{ matrix.stage }}
      - id: skips
        name: Fail if a test was skipped # Only packaging/kubernetes may be, because GitHub's machines have no cgroup v1.
        run: |
          find build/results -name results -type f -exec cat {} + |
            awk '$2 == "Skipped" && $1 != "packaging/kubernetes" { print $1, "was skipped"; failed = 1 } END { exit failed }'
      - *results

  seeds:
    needs: nightly
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container: buildpack-deps:bookworm-scm
    steps:
      - *checkout
      - run: ./run sim --minutes 240 --jobs "$(nproc)" # The first seed comes from the clock.

  # Only this job sees the key, so it uses no action of a third party, and its token can only read.
  release:
    if: github.ref_type == 'tag'
    needs: change
    environment: release
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: buildpack-deps:bookworm-scm
      options: --privileged --init --volume /var/lib/containers
    steps:
      - *checkout
      - *trust
      - *node
      - id: tag
        name: Compare the tag with the version
        run: |
          grep -qF "set(FLOTILLA_VERSION ${GITHUB_REF_NAME#v} " CMakeLists.txt ||
            { echo "The tag $GITHUB_REF_NAME is not the version in CMakeLists.txt; correct one of them." >&2; exit 1; }
      - name: Update the packages # The release bundles some of them, and the mirrors have the source of only the current versions.
        run: apt-get update -q && DEBIAN_FRONTEND=noninteractive apt-get upgrade -y -q
      - id: build
        name: Build and sign
        env:
          RELEASE_KEY: ${{ secrets.RELEASE_KEY }}
        run: |
          key=$(mktemp)
          trap 'rm "$key"' EXIT
          printf '%s\n' "$RELEASE_KEY" >"$key"
          unset RELEASE_KEY
          ./run release --key "$key" --sources --image "ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
      - uses: actions/upload-artifact@v6
        with:
          name: flotilla-${{ github.ref_name }}
          path: build/artifacts
          if-no-files-found: error
          overwrite: true

  # Only this job can write. It does not see the key, and runs nothing that was built. The runner has gh, skopeo and helm.
  publish:
    needs: release
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    concurrency: publish-${{ github.ref_name }}
    steps:
      - *checkout
      - uses: actions/download-artifact@v7
        with:
          name: flotilla-${{ github.ref_name }}
          path: build/artifacts
      - run: packaging/publish.sh build/artifacts release-key.pub
        env:
          GH_TOKEN: ${{ github.token }}
