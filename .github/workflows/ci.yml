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

jobs:
  all:
    name: All checks
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 20
          cache: npm
      # Provides MySQL 8.4 and MongoDB from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
      - name: Remove the runner's MySQL, which conflicts with MariaDB
        run: sudo apt-get purge -y 'mysql-server*' 'mysql-client*'
      - run: .ci/run

  node:
    name: Node.js ${{ matrix.node }}
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        node: [22, 24]
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: ${{ matrix.node }}
          cache: npm
      # Provides MongoDB from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
      - name: Remove the runner's MySQL, which conflicts with MariaDB
        run: sudo apt-get purge -y 'mysql-server*' 'mysql-client*'
      # Without root, `npm test` would leave out the stores whose server is missing.
      - run: npm run setup:servers
      - run: npm test
