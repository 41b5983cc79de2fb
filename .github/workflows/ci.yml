name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

# Together, the jobs run the commands of .ci/run.
jobs:
  check:
    name: npm run ${{ matrix.script }}
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    strategy:
      fail-fast: false
      matrix:
        script: [lint, demo]
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          cache: npm
      - run: npm run ${{ matrix.script }}

  test:
    name: ${{ matrix.project || 'npm test' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        # `npm test`, and the Jest projects of level 2. nightly.yml also runs those of level 3.
        project: ['', variants, integration, faults, browser, package]
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade test builds earlier commits.
          fetch-depth: 0
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          cache: npm
      # Provides MySQL 8.4 and MongoDB from conda-forge.
      - uses: mamba-org/setup-micromamba@v3
      - name: Remove the runner's MySQL, which conflicts with MariaDB
        run: sudo apt-get purge -y 'mysql-server*' 'mysql-client*'
      # Without root, `npm test` alone would leave out the stores whose server is missing.
      - if: ${{ !matrix.project }}
        run: node tools/servers/install.mjs && npm test -- --ci
      - if: ${{ matrix.project }}
        run: npm run test:all -- --selectProjects ${{ matrix.project }} --ci
