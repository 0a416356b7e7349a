# Runs .ci/run, the commands on macOS and Windows, and the Electron example for every pull request
# and every push to main.
name: CI

on:
  pull_request:
  push:
    branches: [main]
  # publish.yml runs it before a release.
  workflow_call:

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # The job runs as root in a Debian container, so that .ci/run can install the browsers.
    container:
      image: node:26-bookworm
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
      - uses: actions/checkout@v6
      # The tests in tests/compat use micromamba to install programs from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: curl -sSf https://sh.rustup.rs | sh -s -- -y --profile minimal
      - run: echo "$HOME/.cargo/bin" >> "$GITHUB_PATH"
      - run: .ci/run

  # What a contributor runs in a fresh clone. The runners have rustup, a linker and Chrome.
  desktop:
    strategy:
      fail-fast: false
      matrix:
        # macos-latest is Apple Silicon.
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      # The runner's own Rust can be older than Cargo.toml requires.
      - run: rustup update stable
      - run: npm start
      # These runners have no service containers, so only Linux tests against a real CouchDB.
      - name: npm test, without the couchdb suite
        run: npm test -- rust js chromium tarball

  # .ci/run tests the example's renderer in Chromium. This job runs the same steps in Electron.
  electron:
    # There is no container, because Electron's sandbox does not run as root.
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        # The oldest and the newest supported version; see the example's README.
        electron: [29, 46]
    services:
      couchdb:
        image: couchdb:3.5
        ports: ['5984:5984']
        env:
          COUCHDB_USER: admin
          COUCHDB_PASSWORD: secret
        options: >-
          --health-cmd "curl --fail --silent http://127.0.0.1:5984/_up"
          --health-interval 2s
          --health-retries 30
    env:
      COUCH_URL: http://admin:secret@127.0.0.1:5984
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: rustup update stable
      - run: npm run build
      - name: Install Electron
        working-directory: examples/electron-notes
        run: |
          npm install --save-dev --ignore-scripts electron@${{ matrix.electron }}
          node node_modules/electron/install.js
      - name: Allow the user namespaces that the sandbox needs
        run: sudo sysctl --write kernel.apparmor_restrict_unprivileged_userns=0
      - run: xvfb-run --auto-servernum node --test tests/packaging/electron-notes*.test.mjs
        env:
          ELECTRON: ${{ github.workspace }}/examples/electron-notes/node_modules/electron/dist/electron
