# Runs .ci/run for every pull request and every push to main.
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
    # The job runs as root in a Debian container, so that .ci/run can install the browsers.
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
      # Firefox does not start if the home directory belongs to another user.
      HOME: /root
    steps:
      - uses: actions/checkout@v4
      # The tests in tests/compat use micromamba to install programs from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: curl -sSf https://sh.rustup.rs | sh -s -- -y --profile minimal
      - run: echo "$HOME/.cargo/bin" >> "$GITHUB_PATH"
      - run: .ci/run
