// Usage: node run-released-tests.js RELEASE FILE...
// Runs a release's tests, and fails unless exactly those fail that upgrade-exclusions.txt lists for it.
// Node 20 cannot skip a test by name, so an excluded test runs too, which shows that it needs its line.
import { readFileSync } from "node:fs";
import { run } from "node:test";
import { inspect } from "node:util";

const [release, ...files] = process.argv.slice(2);
const problems = [];

const excluded = new Set();
for (const line of readFileSync(new URL("../upgrade-exclusions.txt", import.meta.url), "utf8").split("\n")) {
    if (line === "" || line.startsWith("#")) continue;
    const [itsRelease, name, reason = ""] = line.split(" | ");
    if (!/^(changed in [\d.]+|wording): ./.test(reason))
        problems.push(`start the reason with "changed in VERSION:" or "wording:": ${line}`);
    if (itsRelease === release) excluded.add(name);
}

const unmatched = new Set(excluded);
let passed = 0;
for await (const { type, data } of run({ files, timeout: 300_000 })) {
    if (type === "test:pass" && data.details.type !== "suite" && !data.skip) passed++;
    if (type !== "test:fail" || data.details.error.failureType === "subtestsFailed") continue;
    if (excluded.has(data.name)) unmatched.delete(data.name);
    else problems.push(`"${data.name}" fails: ${inspect(data.details.error.cause ?? data.details.error)}`);
}
for (const name of unmatched) {
    problems.push(`no test "${name}" fails: correct or delete its line in upgrade-exclusions.txt`);
}

for (const problem of problems) console.error(`check-upgrade: ${release}: ${problem}`);
console.log(`check-upgrade: ${release}: ${passed} tests passed, ${excluded.size} are excluded`);
process.exitCode = problems.length > 0 || passed === 0 ? 1 : 0;
