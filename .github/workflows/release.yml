name: Release

on:
  push:
    tags: ['v[0-9]+.[0-9]+.[0-9]+*']

permissions:
  contents: read

jobs:
  pack:
    name: Build the tarball
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          package-manager-cache: false
      - name: Check the version, the changelog and the repository field
        run: |
          fail() { echo "::error::$1"; exit 1; }
          version=$(jq -r .version package.json)
          repository=$(jq -r '.repository.url? // ""' package.json)
          expected="git+$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git"
          [ "$GITHUB_REF_NAME" = "v$version" ] || fail "The tag is $GITHUB_REF_NAME, but package.json has version $version."
          # A release candidate such as 0.1.0-rc.1 has the section of its release.
          grep -qF "## [${version%%-*}]" CHANGELOG.md || fail "CHANGELOG.md has no section for ${version%%-*}."
          [ "$repository" = "$expected" ] || fail "Provenance requires repository.url in package.json to be $expected."
      # The prepack script installs the dependencies and builds dist.
      - run: npm pack
      - uses: actions/upload-artifact@v7
        with:
          name: tarball
          path: '*.tgz'
          if-no-files-found: error

  test:
    name: Test
    needs: pack
    uses: ./.github/workflows/ci.yml

  test-all:
    name: Test every combination
    needs: pack
    uses: ./.github/workflows/nightly.yml

  # A separate job, so that no dependency or build script runs with the credentials.
  publish:
    name: Publish to npm
    needs: [pack, test, test-all]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: npm
    permissions:
      # Identifies this workflow to npm as the trusted publisher, and signs the provenance statement.
      id-token: write
    steps:
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          package-manager-cache: false
      - uses: actions/download-artifact@v8
        with:
          name: tarball
      - name: Publish with provenance
        run: npm publish ./*.tgz --provenance --access public --tag "$DIST_TAG"
        env:
          DIST_TAG: ${{ contains(github.ref_name, '-') && 'next' || 'latest' }}
