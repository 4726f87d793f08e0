// Turns the generated SQL into modules, which bundlers can follow.
import { readFileSync, writeFileSync } from "node:fs";

const read = (name) => readFileSync(new URL(`../../go/sql/${name}.sql`, import.meta.url), "utf8");
const write = (name, text) => writeFileSync(new URL(`../src/${name}.generated.ts`, import.meta.url), text);
const constant = (name) => `export const ${name.toUpperCase()}_SQL: string = ${JSON.stringify(read(name))};\n`;

// Apart from the scripts, so that a service does not load them.
const [, newest] = /last_version CONSTANT integer := (\d+)/.exec(read("outbox"));
write("version", `export const NEWEST_VERSION: number = ${newest};\n`);
write("sql", ["outbox", "inbox", "table_states"].map(constant).join(""));
