# Makes the release of a tag. It pushes nothing to npm or to an image registry: see "Make a release" in CONTRIBUTING.md.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}

jobs:
  # This job runs the code of dependencies, so it can neither sign nor write.
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    container:
      image: node:26-trixie
      options: --init
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with:
          go-version-file: tests/go/go.mod
          cache: false
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
          post-cleanup: none
      - name: Trust the checkout, which belongs to the runner's user
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: npm ci --no-audit --no-fund
      - run: npm run programs -- release
      - run: npm run release -- --tag "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: release
          path: release/
          if-no-files-found: error
          compression-level: 0

  publish:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 30
    permissions:
      contents: write
      id-token: write
      attestations: write
      artifact-metadata: write
    steps:
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          name: release
          path: release
      - name: Check that the files arrived whole
        working-directory: release
        run: sha256sum --check --strict SHA256SUMS
      - name: Attest the provenance of every file
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-path: release/*
      - name: Upload to a draft, and publish it once it holds exactly these files
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          tag=$GITHUB_REF_NAME
          # A rerun continues the draft of a failed run, and never changes a published release.
          if ! is_draft=$(gh release view "$tag" --json isDraft --jq .isDraft 2>error); then
            # After any other error, the release may be published.
            grep "release not found" error || { cat error >&2; exit 1; }
            gh release create "$tag" --draft --verify-tag --title "Quorate ${tag#v}"
          elif [ "$is_draft" != true ]; then
            echo "$tag is published already" >&2
            exit 1
          fi
          gh release upload "$tag" release/* --clobber
          gh release download "$tag" --dir uploaded
          diff --recursive --brief release uploaded
          gh release edit "$tag" --notes-file release/RELEASE-NOTES.md --draft=false
