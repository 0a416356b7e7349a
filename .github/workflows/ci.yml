name: CI

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # .ci/run installs the browsers as root, from Debian's packages.
    container:
      image: node:20-bookworm
      options: --shm-size=1g
    services:
      couchdb:
        image: couchdb:3.5
        env:
          COUCHDB_USER: admin
          COUCHDB_PASSWORD: secret
        options: >-
          --health-cmd "curl --fail --silent http://127.0.0.1:5984/_up"
          --health-interval 2s
          --health-retries 30
    env:
      COUCH_URL: http://admin:secret@couchdb:5984
      HOME: /root # Firefox refuses to run in the home of somebody else
    steps:
      - uses: actions/checkout@v4
      # tests/compat installs its programs from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: curl -sSf https://sh.rustup.rs | sh -s -- -y --profile minimal
      - run: echo "$HOME/.cargo/bin" >> "$GITHUB_PATH"
      - run: .ci/run
