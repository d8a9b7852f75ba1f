name: Prepare the machine
description: Adds to the Rust image what the tests need and cannot install themselves.

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v5
      with:
        go-version: '1.27'
    - uses: actions/setup-node@v4
      with:
        node-version: 26
    - uses: mamba-org/setup-micromamba@v2
      with:
        environment-name: python2
        create-args: --channel conda-forge python=2.7 pip
        init-shell: none
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 25
    - uses: stCarolas/setup-maven@v5
      with:
        maven-version: 3.10.3
    # Debian's Python is too old.
    - uses: mamba-org/setup-micromamba@v2
      with:
        environment-name: python3
        create-args: --channel conda-forge python=3.15 pip
        init-shell: none
    - shell: bash
      run: |
        git config --global --add safe.directory "$PWD"
        rustup component add clippy rustfmt
        echo "$MAMBA_ROOT_PREFIX/envs/python3/bin" >> "$GITHUB_PATH"
        ln -s "$MAMBA_ROOT_PREFIX/envs/python2/bin/python2.7" /usr/local/bin/python2.7
