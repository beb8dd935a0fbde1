# A tag such as v0.9.0 publishes a release. A run by hand makes the same files, and publishes nothing.
name: release
on:
  push:
    tags: ["v*"]
  workflow_dispatch:
    inputs:
      tag:
        description: The tag that you will push, such as v0.9.0
        required: true
permissions:
  contents: read
env:
  RUSTUP_TOOLCHAIN: "1.95"
  TAG: ${{ inputs.tag || github.ref_name }}
jobs:
  build:
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, machine: x86_64 }
          - { runner: ubuntu-24.04-arm, machine: aarch64 }
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with: { persist-credentials: false }
      - run: contrib/release "$TAG"
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component rust-src
      - run: contrib/build
      - run: target/picored-${{ matrix.machine }} demo
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: picored-${{ matrix.machine }}
          path: target/picored-${{ matrix.machine }}

  pack:
    needs: build
    runs-on: ubuntu-24.04
    steps:
      # .ci/upgrade builds the last release from the history.
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with: { persist-credentials: false, fetch-depth: 0 }
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: { pattern: picored-*, path: target, merge-multiple: true }
      - run: chmod +x target/picored-*
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: sudo apt-get update && sudo apt-get install -y nftables rpm
      - run: .ci/upgrade target/picored-x86_64
      - run: |
          mkdir release
          contrib/release "$TAG" "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$TAG" release/files \
            target/picored-x86_64 target/picored-aarch64 > release/notes.md
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with: { name: release, path: release }

  # The jobs that may write run no code of the repository or its dependencies.
  publish:
    if: github.event_name == 'push'
    needs: pack
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: { name: release }
      - run: gh release create "$TAG" --verify-tag --prerelease="$IS_PRERELEASE" --notes-file notes.md files/*
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
          IS_PRERELEASE: ${{ contains(github.ref_name, '-') }}

  # This comes last, so that its failure withholds no download.
  attest:
    needs: publish
    runs-on: ubuntu-24.04
    permissions:
      attestations: write
      contents: read
      id-token: write
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: { name: release }
      - uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3.0.0
        with: { subject-path: files/* }
