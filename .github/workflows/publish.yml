# Publishes pouchdb-fast-sync and pouchdb-doctor to npm, with provenance, when a tag is pushed.
# See "Releasing" in CONTRIBUTING.md.
name: Publish

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  pack:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          package-manager-cache: false
      - run: node scripts/install.mjs
      - run: node scripts/check-release.mjs "$GITHUB_REF_NAME" "$GITHUB_REPOSITORY"
      # The tests also use the newest stable Rust. The runner's own can be older.
      - run: rustup update stable
      - run: npm run build -- --check
      - run: npm pack --workspaces --include-workspace-root
      - uses: actions/upload-artifact@v7
        with:
          name: tarballs
          path: '*.tgz'
          if-no-files-found: error

  test:
    needs: pack
    uses: ./.github/workflows/ci.yml

  audit:
    needs: pack
    uses: ./.github/workflows/audit.yml

  # Only this job may publish. It runs no code from the repository or its dependencies.
  publish:
    needs: [test, audit]
    runs-on: ubuntu-latest
    timeout-minutes: 10
    environment: npm
    permissions:
      id-token: write
    steps:
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          package-manager-cache: false
      - uses: actions/download-artifact@v8
        with:
          name: tarballs
      - name: Publish the plugin, and then the doctor that depends on it
        env:
          # Only the first release needs this secret. Later ones use trusted publishing.
          NPM_TOKEN: ${{ secrets.NPM_TOKEN }}
        run: |
          if [ -n "$NPM_TOKEN" ]; then
            registry="$(npm config get registry)"
            npm config set "${registry#https:}:_authToken" "$NPM_TOKEN"
          fi
          version="${GITHUB_REF_NAME#v}"
          for name in pouchdb-fast-sync pouchdb-doctor; do
            # This lets the job run again if only the second package has failed.
            if [ "$(npm view "$name@$version" version 2>/dev/null)" = "$version" ]; then
              echo "$name@$version is already published."
            else
              npm publish "./$name-$version.tgz" --provenance --access public
            fi
          done
