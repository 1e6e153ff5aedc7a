# The gate that a change must pass. The workflows `nightly` and `release` call this one for all tests.
name: ci

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      all:
        description: Whether to run all tests, or only the gate
        type: boolean
        required: true

permissions:
  contents: read

jobs:
  # Deno can download its base here, so .ci/run compiles dist/ollie and runs the tests on it.
  linux:
    runs-on: ubuntu-24.04
    # Some tests mount disks and run containers.
    container: { image: "node:26-bookworm", options: --privileged }
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # The checkout belongs to the runner's user, so git would refuse it to the container's root.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # The image has no Go, and an older Python and GCC.
      - uses: mamba-org/setup-micromamba@v2
      - run: |
          micromamba create -y -q -p /opt/toolchains -c conda-forge python=3.15 pip go-nocgo=1.27 gcc=16
          echo /opt/toolchains/bin >>"$GITHUB_PATH"
      - if: ${{ !inputs.all }}
        run: .ci/run
      - if: inputs.all
        run: .ci/run all

  # The slower tests need Linux. This job tries the executable, and on macOS the README's install and test commands.
  elsewhere:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-15, windows-2025]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: denoland/setup-deno@v2
        with:
          deno-version: 2.9.10
      - run: deno task compile
      - run: deno run --allow-all tools/release/smoke.ts dist/ollie
      - if: runner.os == 'macOS'
        run: npx -y deno@2.9.10 task install && ~/.local/bin/ollie --version
      - if: runner.os == 'macOS'
        run: npx -y deno@2.9.10 task test
