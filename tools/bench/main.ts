/** `npm run bench`: starts one of the benchmarks. Each of them reads its own flags. */
import { program } from 'commander';

program
  .name('npm run bench --')
  .description('Runs a benchmark. To list its flags, add --help after its name.')
  .command('proxies', 'CPU time and latency of Sluice and other proxies (default)', {
    executableFile: 'run.ts',
    isDefault: true,
  })
  .command('shipped', "the bundle, with the chart's memory limit", {
    executableFile: 'shipped.ts',
  })
  .command('features', 'CPU time of each feature, beside a baseline', {
    executableFile: 'features/main.ts',
  })
  .command('distance', 'the latency that a distant Redis adds', {
    executableFile: 'distance.ts',
  })
  .command('limits', 'the limits of Sluice and other proxies, also while Redis fails', {
    executableFile: 'limits/main.ts',
  })
  .command('library', 'Sluice and other libraries for Node.js', {
    executableFile: 'library.ts',
  })
  .command('fleet', 'what large fleets cost a Redis Cluster', {
    executableFile: 'fleet/main.ts',
  })
  .command('transfers', 'small requests beside large transfers', {
    executableFile: 'transfers/main.ts',
  })
  .command('failures', 'how exact limits are during failures', {
    executableFile: 'failures.ts',
  })
  .command('leases', 'checks in Redis with and without leases', {
    executableFile: 'leases.ts',
  })
  .command('recovery', 'a recovery of Redis under load, or with many counters', {
    executableFile: 'recovery/main.ts',
  })
  .command('redis-sizing', 'CPU time and memory of Redis', {
    executableFile: 'redis-sizing.ts',
  })
  .command('transports', 'UDP and TCP between peers, with packet loss', {
    executableFile: 'transports.ts',
  })
  .command('usage', 'the memory and the time that usage takes in Redis', {
    executableFile: 'usage.ts',
  })
  .command('publish', 'put the results of runs into the documentation', {
    executableFile: 'publish.ts',
  })
  .parse();
