import { readFile } from "node:fs/promises";
import type { MigrationInterface, QueryRunner } from "typeorm";

export class Outbox1700000000001 implements MigrationInterface {
  async up(runner: QueryRunner) {
    // the output of `outbox migrate --print --schema messages`
    await runner.query(await readFile(new URL("outbox.sql", import.meta.url), "utf8"));
  }

  /** The outbox stays: it may have unsent messages. */
  async down() {}
}
