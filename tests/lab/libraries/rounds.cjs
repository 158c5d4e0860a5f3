// What rounds.py does, with the cluster client of ioredis. libraries.sh installs that.
// usage: node rounds.cjs HOST PORT [CA CERTIFICATE KEY]
const assert = require("node:assert");
const fs = require("node:fs");
const { Cluster } = require("ioredis");

const [host, port, ...files] = process.argv.slice(2);
const [ca, cert, key] = files.map((file) => fs.readFileSync(file));
const tls = ca && { ca, cert, key, rejectUnauthorized: true };
const client = new Cluster([{ host, port: Number(port) }], { redisOptions: { tls } });
const keys = [...Array(20).keys(), "{06S}"].map((name) => `ioredis:${name}`);

async function main() {
  let done = 0;
  do {
    done += 1;
    for (const key of keys) await client.set(key, done);
    for (const key of keys) assert.strictEqual(await client.get(key), String(done));
    await client.set("rounds:ioredis", done);
  } while (!(await client.exists("stop")));
  client.disconnect();
  console.log("ok");
}

main();
