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
    - uses: actions/cache@v4
      with:
        path: ~/.cache/ringkeeper-releases
        key: last-release-${{ hashFiles('.ci/last-release') }}
