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
    name: ${{ matrix.command }}
    strategy:
      fail-fast: false
      matrix:
        command:
          - .ci/run
          - npm run test:all -- --shard 1/4
          - npm run test:all -- --shard 2/4
          - npm run test:all -- --shard 3/4
          - npm run test:all -- --shard 4/4
    runs-on: ubuntu-latest
    timeout-minutes: 45
    env:
      QUORATE_REQUIRE_GO: "1"
    # Debian's packages are installed as root. The fault tests create network namespaces, and mount file systems on loop devices.
    container:
      image: node:26-bookworm
      volumes: ["/dev:/dev"]
      options: --init --privileged
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          # The upgrade tests build the last release from the history.
          fetch-depth: 0
          persist-credentials: false
      # Go builds the etcd that the tests compare with.
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with:
          go-version-file: tests/go/go.mod
          cache-dependency-path: tests/go/go.sum
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
          post-cleanup: none
      - name: Trust the checkout, which belongs to the runner's user
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: npm run programs
      - run: ${{ matrix.command }}

  macos:
    runs-on: macos-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: actions/setup-node@249970729cb0ef3589644e2896645e5dc5ba9c38 # v6.5.0
        with:
          node-version: 26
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
