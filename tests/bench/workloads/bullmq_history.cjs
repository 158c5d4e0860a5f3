// A queue of BullMQ that keeps its latest completed jobs, for datasets.py. usage: bullmq_history.cjs URL ITEMS SENTENCES
// Reads a number from each line of the input, lets so many jobs run, and prints "done".
const { randomInt, randomUUID } = require('node:crypto');
const { createInterface } = require('node:readline');
const { Queue, Worker } = require('bullmq');

const [url, items, sentences] = [new URL(process.argv[2]), Number(process.argv[3]), require(process.argv[4])];
const connection = { host: url.hostname, port: Number(url.port) };
const sentence = () => sentences[randomInt(sentences.length)];
const job = () => ({ name: 'notify', data: { user: randomUUID(), subject: sentence(), body: `${sentence()}. ${sentence()}` } });

function fail(error) {
  console.error(error);
  process.exit(1);
}

async function main() {
  const queue = new Queue('mail', { connection }).on('error', fail);
  let left = 0, finish;
  new Worker('mail', async () => ({ message: randomUUID() }), { connection, concurrency: 16, removeOnComplete: { count: items } })
    .on('error', fail)
    .on('failed', (_, error) => fail(error))
    .on('completed', () => --left || finish());
  for await (const line of createInterface({ input: process.stdin })) {
    left = Number(line);
    await Promise.all([new Promise((resolve) => (finish = resolve)), queue.addBulk(Array.from({ length: left }, job))]);
    console.log('done');
  }
  process.exit(0);
}

main().catch(fail);
