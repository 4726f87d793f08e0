import "reflect-metadata";
import { Column, DataSource, Entity, PrimaryColumn, PrimaryGeneratedColumn } from "typeorm";
import { Shop1700000000000 } from "./migrations/1700000000000-shop.js";
import { Outbox1700000000001 } from "./migrations/1700000000001-outbox.js";

@Entity("orders")
export class Order {
  @PrimaryGeneratedColumn() id!: number;
  @Column("text") customer!: string;
  @Column("int") cents!: number;
}

/** Of the consumer, which usually has a database of its own. */
@Entity("spent")
export class Spent {
  @PrimaryColumn("text") customer!: string;
  @Column("int") cents!: number;
}

// TypeORM only changes tables that have an entity, so it leaves the outbox in `messages` alone, even with `synchronize`.
export const database = new DataSource({
  type: "postgres",
  url: process.env.DATABASE_URL,
  entities: [Order, Spent],
  migrations: [Shop1700000000000, Outbox1700000000001],
});
