name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # .ci/run installs Debian's packages as root. The fault tests create network namespaces and mount file systems.
    container:
      image: node:24-trixie
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      # Go builds the etcd that the tests compare with.
      - uses: actions/setup-go@v6
        with:
          go-version-file: tests/go/go.mod
          cache-dependency-path: tests/go/go.sum
      - name: Trust the checkout, which belongs to the runner's user
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run

  macos:
    runs-on: macos-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 24
      - name: Start a member as the README does, and write and read a key
        timeout-minutes: 10
        run: |
          npm start &
          member=$!
          trap 'kill "$member"; wait "$member" || true' EXIT
          until curl -fs localhost:2379/health; do
            kill -0 "$member"
            sleep 1
          done
          curl -fsS -X PUT -d hello localhost:2379/kv/greeting
          test "$(curl -fsS localhost:2379/kv/greeting)" = hello
          ./dist/quorate.js ctl get greeting | grep -x hello
      - run: npm test
