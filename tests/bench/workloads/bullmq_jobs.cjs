// BullMQ with its own workers, for jobs.py. usage: bullmq_jobs.cjs URL
// Reads a number from each line of the input, lets so many jobs run, and prints "done".
const { createInterface } = require('node:readline');
const { Queue, Worker } = require('bullmq');

const WORKERS = 4, PRODUCERS = 4;
const url = new URL(process.argv[2]);
const connection = { host: url.hostname, port: Number(url.port), username: url.username, password: url.password };
const options = { connection, prefix: '{bull}' };
const job = { to: 'user@example.com', template: 'welcome', locale: 'en', variables: { plan: 'team', seats: 12 } };

function fail(error) {
  console.error(error);
  process.exit(1);
}

async function main() {
  const queue = new Queue('mail', options).on('error', fail);
  let left = 0, finish;
  for (let number = 0; number < WORKERS; number++) {
    new Worker('mail', async () => ({ sent: true }), { ...options, concurrency: 4, removeOnComplete: { count: 100 } })
      .on('error', fail)
      .on('failed', (_, error) => fail(error))
      .on('completed', () => --left || finish());
  }
  for await (const line of createInterface({ input: process.stdin })) {
    let unsent = (left = Number(line));
    const finished = new Promise((resolve) => (finish = resolve));
    const produce = async () => {
      while (unsent-- > 0) await queue.add('welcome', job);
    };
    await Promise.all([finished, ...Array.from({ length: PRODUCERS }, produce)]);
    console.log('done');
  }
  process.exit(0);
}

main().catch(fail);
