name: Nightly

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
  # From release.yml.
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    name: npm run test:all
    runs-on: ubuntu-24.04
    timeout-minutes: 120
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
      - run: npm run test:all -- --ci

  latest:
    name: npm run test:latest
    # Its result changes without a commit, so a release does not wait for it. A called workflow has its caller's event.
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          check-latest: true
          package-manager-cache: false
      # Provides MySQL 8.4 and MongoDB from conda-forge.
      - uses: mamba-org/setup-micromamba@v3
      - name: Remove the runner's MySQL, which conflicts with MariaDB
        run: sudo apt-get purge -y 'mysql-server*' 'mysql-client*'
      - run: npm run test:latest
