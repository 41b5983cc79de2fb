name: Bug report
description: The package does not behave as documented.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        `docs/troubleshooting.md` lists the usual causes of a 423, a lost lock, a job that ran twice and other symptoms.

        Do not report a vulnerability here. Open the **Security** tab, and choose **Report a vulnerability**.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
    validations:
      required: true
  - type: textarea
    id: reproduction
    attributes:
      label: Steps to reproduce
      description: Include the options of the module and the decorated method, or link to a small project. Remove passwords.
    validations:
      required: true
  - type: dropdown
    id: store
    attributes:
      label: Store
      multiple: true
      options:
        - Redis or Valkey, one server or a managed primary
        - Redis Sentinel
        - Redis Cluster
        - Redlock
        - PostgreSQL
        - MySQL or MariaDB
        - MongoDB
        - SQLite
        - etcd
        - ZooKeeper
        - Memory or test helpers
        - A custom store
        - No store, only lockInTransaction() or onceInTransaction()
    validations:
      required: true
  - type: input
    id: server
    attributes:
      label: Server
      description: Its version, its hosting service, and any pooler or proxy in front of it.
      placeholder: PostgreSQL 16 on Amazon RDS, behind PgBouncer in transaction mode
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: >-
        The output of `node --version` and of `npm ls nestjs-distributed-lock @nestjs/core`. Add your client library and
        ORM to that command, such as `ioredis`, `pg` or `typeorm`.
      render: text
    validations:
      required: true
  - type: textarea
    id: log
    attributes:
      label: Log
      description: >-
        The error with its stack, and the package's log lines from each instance, including those of `LockModule` at
        start-up. They contain keys and host names, so remove what is private.
      render: text
    validations:
      required: true
