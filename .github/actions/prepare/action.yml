name: Prepare the machine
description: Adds to the Rust image what the tests need and cannot install themselves.

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v5
      with:
        go-version: stable
    - uses: actions/setup-node@v4
      with:
        node-version: 20
    - uses: mamba-org/setup-micromamba@v2
      with:
        environment-name: python2
        create-args: --channel conda-forge python=2.7 pip
        init-shell: none
    - shell: bash
      run: |
        git config --global --add safe.directory "$PWD"
        rustup component add clippy rustfmt
        apt-get update && apt-get install --yes --no-install-recommends python3-venv
        ln -s "$MAMBA_ROOT_PREFIX/envs/python2/bin/python2.7" /usr/local/bin/python2.7
