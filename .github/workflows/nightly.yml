name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    strategy:
      fail-fast: false
      matrix:
        check: [long, simulator, soak, executors, clients, ageing, migration, caches, locks, secured, pressure, fuzz, advisories, slow, upgrade, volumes, release, debian-stable, debian-sid, arm64]
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: ./.github/actions/prepare
      - if: matrix.check == 'fuzz'
        run: rustup toolchain install nightly --profile minimal && cargo install --locked cargo-fuzz
      - run: .ci/nightly ${{ matrix.check }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.check }}
          path: |
            fuzz/artifacts
            target/systems/curator_caches-*
            target/systems/locks-*
            target/systems/*/*.txt
            target/systems/*/ensemble/*/output
            target/tmp/migration
            target/tmp/soak
            target/volumes
          if-no-files-found: ignore
