name: Prepare
description: Provides what the scripts in .ci expect of a machine, and restores the build of the last release.

runs:
  using: composite
  steps:
    # The checkout belongs to the runner's user, not to the container's root.
    - run: git config --global --add safe.directory "$PWD" && rustup component add clippy rustfmt
      shell: bash
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    # Debian's versions of these languages are too old, and setup-python's builds need a newer glibc.
    - run: |
        micromamba create --quiet --yes --prefix /opt/python --override-channels --channel conda-forge "python=$(cat .python-version)"
        ln -s /opt/python/bin/python3 /usr/local/bin
      shell: bash
    - uses: actions/setup-go@v5
      with:
        go-version-file: tests/linearizability-checker/go.mod
        cache: false
    - uses: actions/setup-java@v4
      with:
        distribution: temurin
        java-version: 25
    - uses: actions/setup-node@v4
      with:
        node-version: 26
    - uses: actions/cache@v4
      with:
        path: ~/.cache/ringkeeper-releases
        key: last-release-${{ hashFiles('.ci/last-release') }}
