name: Toolchains
description: Installs the languages besides Go, whose versions in Debian are too old.
runs:
  using: composite
  steps:
    - run: apt-get -qq update && apt-get -qq -y install bzip2 # for micromamba's archive
      shell: bash
    - uses: mamba-org/setup-micromamba@v2
      with:
        environment-name: toolchains
        create-args: -c conda-forge python=3.14 nodejs=26 openjdk=25
    - run: echo "$MAMBA_ROOT_PREFIX/envs/toolchains/bin" >>"$GITHUB_PATH"
      shell: bash
    - uses: stCarolas/setup-maven@v5
      with:
        maven-version: 3.10.3
