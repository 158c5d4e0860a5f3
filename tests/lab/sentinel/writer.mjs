// The writer of faults.py with ioredis or node-redis. usage: writer.mjs LIBRARY HOST...
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import Redis from "ioredis";
import { createSentinel } from "redis";

const [library, ...hosts] = process.argv.slice(2);
const sentinels = hosts.map((host) => ({ host, port: 26379 }));
const password = process.env.PASSWORD;
const tls = process.env.CERTIFICATE && { ca: readFileSync(process.env.CERTIFICATE) };
const report = (error) => console.log("error", String(error.message ?? error).slice(0, 80));

const libraries = {
  async ioredis() {
    const client = new Redis({
      name: "main",
      sentinels,
      password,
      socketTimeout: 5000,
      connectTimeout: 2000,
      sentinelCommandTimeout: 2000,
      ...(tls && { tls, sentinelTLS: tls, enableTLSForSentinelMode: true }),
    });
    client.on("error", report);
    return (number) => client.sadd(library, number);
  },
  async "node-redis"() {
    const options = { socket: { connectTimeout: 2000, socketTimeout: 5000, ...(tls && { tls: true, ...tls }) }, pingInterval: 1000 };
    const nodeClientOptions = { ...options, password };
    const client = createSentinel({ name: "main", sentinelRootNodes: sentinels, nodeClientOptions, sentinelClientOptions: options });
    client.on("error", report);
    await client.connect();
    return (number) => client.sAdd(library, number);
  },
};

const write = await libraries[library]();
for (let number = 0; ; number++) {
  await write(String(number)).then(() => console.log("ok", number), report);
  await sleep(10);
}
