# Releases a tag such as v0.1.0: the files that people download, and the module. The tag has to be the version in deno.json.
# Only the last job makes anything public. After a failure, run the failed jobs or all jobs again.
name: release

on:
  push:
    tags: ["v*"]

# Each job says for itself what it may do.
permissions: {}

concurrency: release-${{ github.ref }}

env:
  REPOSITORY: ${{ github.server_url }}/${{ github.repository }}

jobs:
  check:
    permissions:
      contents: read
    uses: ./.github/workflows/ci.yml
    with:
      all: true

  build:
    permissions:
      contents: read
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: denoland/setup-deno@v2
        with:
          deno-version: 2.9.10
      - run: deno publish --dry-run
      - run: deno task release --tag "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: dist/release/
          if-no-files-found: error
          overwrite: true

  # Run each executable on a machine of its kind before it is released.
  smoke:
    needs: build
    permissions:
      contents: read
    strategy:
      fail-fast: false
      matrix:
        include:
          - { os: ubuntu-24.04, target: x86_64-unknown-linux-gnu }
          - { os: ubuntu-24.04-arm, target: aarch64-unknown-linux-gnu }
          - { os: macos-15-intel, target: x86_64-apple-darwin }
          - { os: macos-15, target: aarch64-apple-darwin }
          - { os: windows-2025, target: x86_64-pc-windows-msvc }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 15
    env:
      TARGET: ${{ matrix.target }}
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: denoland/setup-deno@v2
        with:
          deno-version: 2.9.10
      - uses: actions/download-artifact@v7
        with:
          name: release
          path: dist/release
      - if: runner.os != 'Windows'
        run: tar -xzf "dist/release/ollie-$TARGET.tar.gz"
      - if: runner.os == 'Windows'
        run: unzip -q "dist/release/ollie-$TARGET.zip"
      - run: deno run --allow-all tools/release/smoke.ts "ollie-$TARGET/ollie"
      # The job `check` runs all tests on its own build. These run on the file that is released, also for ARM.
      - if: runner.os == 'Linux'
        run: >
          OLLIE="$PWD/ollie-$TARGET/ollie" deno task test
          tests/cli tests/slow/cli/{commands,options,output,sandbox}

  # Packages have the executables that were tried.
  packages:
    needs: smoke
    permissions:
      contents: read
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: denoland/setup-deno@v2
        with:
          deno-version: 2.9.10
      - uses: actions/download-artifact@v7
        with:
          name: release
          path: dist/release
      - run: deno run --allow-all tools/release/linux_packages.ts "$REPOSITORY"
      - uses: actions/upload-artifact@v7
        with:
          name: download-packages
          path: |
            dist/release/*.deb
            dist/release/*.rpm
          if-no-files-found: error
          overwrite: true

  image:
    needs: smoke
    permissions:
      contents: read
    strategy:
      matrix:
        os: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: denoland/setup-deno@v2
        with:
          deno-version: 2.9.10
      - uses: actions/download-artifact@v7
        with:
          name: release
          path: dist/release
      # Podman creates files that belong to other users, so it has to run as root.
      - run: |
          sudo apt-get update
          sudo apt-get install -y podman
          sudo "$(command -v deno)" run --allow-all tools/release/image.ts
      - uses: actions/upload-artifact@v7
        with:
          name: download-image-${{ matrix.os }}
          path: dist/release/*-image.tar.gz
          if-no-files-found: error
          overwrite: true

  # This job signs the files. RELEASING.md says how to make the key for that.
  draft:
    needs: [check, packages, image]
    permissions:
      contents: write
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: denoland/setup-deno@v2
        with:
          deno-version: 2.9.10
      - uses: actions/download-artifact@v7
        with:
          name: release
          path: dist/release
      - run: sha256sum -c SHA256SUMS
        working-directory: dist/release
      - uses: actions/download-artifact@v7
        with:
          pattern: download-*
          merge-multiple: true
          path: dist/release
      - run: |
          sudo apt-get update
          sudo apt-get install -y minisign
          printf '%s\n' "$MINISIGN_KEY" > "$RUNNER_TEMP/minisign.key"
          deno run --allow-all tools/release/installers.ts "$REPOSITORY" "$RUNNER_TEMP/minisign.key"
        env:
          MINISIGN_KEY: ${{ secrets.MINISIGN_KEY }}
      - run: tools/release/draft.sh
        env:
          GH_TOKEN: ${{ github.token }}

  publish:
    needs: draft
    permissions:
      contents: write
      # Shows JSR and npm which workflow this is, so that no secret is needed.
      id-token: write
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: denoland/setup-deno@v2
        with:
          deno-version: 2.9.10
      # Trusted publishing needs npm 11.5.1, which the runner's own Node lacks.
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: tools/release/publish.sh
        env:
          GH_TOKEN: ${{ github.token }}
