databaseChangeLog:
  - changeSet:
      id: outbox
      author: shop
      changes:
        - sqlFile:
            path: outbox.sql
            encoding: UTF-8
            splitStatements: false
            stripComments: false
