# The package uses private APIs of Nest, the clients and the SQL libraries (PRIVATE-APIS.md). Users get
# their new versions at once, so those must meet our tests early.
version: 2
updates:
  # The root covers every npm workspace.
  - package-ecosystem: npm
    directory: /
    schedule:
      interval: weekly
    # Updates the pinned development versions, but does not narrow the ranges that users install.
    versioning-strategy: increase-if-necessary
    open-pull-requests-limit: 10
    commit-message:
      prefix: build
      include: scope
    # A package joins the first group that matches. A major version outside any group gets its own pull request.
    groups:
      # The packages of each of these three work only with matching versions, so their major versions are grouped too.
      nest:
        patterns: ['@nestjs/*']
      prisma:
        patterns: ['@prisma/*']
      mikro-orm:
        patterns: ['@mikro-orm/*']
      clients-and-sql-libraries:
        update-types: [minor, patch]
        patterns:
          - better-sqlite3
          - bson
          - drizzle-orm
          - etcd3
          - ioredis
          - iovalkey
          - knex
          - kysely
          - mariadb
          - mongodb
          - mongoose
          - mysql2
          - node-zookeeper-client
          - pg
          - postgres
          - redis
          - sequelize*
          - typeorm
      others:
        update-types: [minor, patch]
        patterns: ['*']
    ignore:
      # These types must stay those of the oldest supported Node.js.
      - dependency-name: '@types/node'
        update-types: ['version-update:semver-major']
      # The tests show that this version runs a task in the async context of another.
      - { dependency-name: p-limit, versions: ['>=4'] }

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    commit-message:
      prefix: ci
    groups:
      actions:
        patterns: ['*']
