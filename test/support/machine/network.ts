/**
 * Connects network namespaces with a bridge, and injects network partitions and packet loss between
 * them. This machine is also connected to the bridge, and always reaches all namespaces. Needs
 * root.
 *
 * A system test that uses this file needs the tag `@ownNetwork`, which keeps the bridge away from
 * the tests that run beside it.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { requireServer } from '../servers/servers.ts';

export interface NetworkHost {
  /** Name of the namespace. */
  readonly netns: string;
  readonly ip: string;
}

export interface Network extends Disposable {
  readonly hosts: readonly NetworkHost[];
  /** This machine's address on the bridge. */
  readonly gatewayIp: string;
  /**
   * Drops packets between namespaces of different sides. A side is a list of indexes into `hosts`.
   */
  partition(...sides: readonly (readonly number[])[]): void;
  /** Makes one namespace drop the packets from these IP addresses. Replaces its earlier rules. */
  dropFrom(host: NetworkHost, senders: readonly string[]): void;
  /** Drops packets between namespaces at random, with a probability from 0 to 1. */
  lose(probability: number): void;
  /** Makes all namespaces reject TCP packets from each other, as `iptables -j REJECT` does. */
  reject(): void;
  /** Makes all namespaces drop UDP packets, as a firewall does that opens a port only for TCP. */
  dropUdp(): void;
  /** Ends all partitions, packet loss and rejections. */
  heal(): void;
}

/** The reason why namespaces cannot be created here; undefined if they can. */
export const noNetwork: string | undefined =
  // Root in a container may lack the capabilities.
  process.getuid?.() === 0 && spawnSync('unshare', ['--mount', '--net', 'true']).status === 0
    ? undefined
    : 'needs root and network namespaces';

/** Runs a command of `ip`, such as `link set eth0 down`, in the namespace of a host. */
export function configureHost({ netns }: NetworkHost, command: string): void {
  execFileSync(requireServer('ip'), ['-n', netns, ...command.split(' ')], { stdio: 'pipe' });
}

/**
 * Starts `count` hosts without a default route, whose IP addresses begin with the two bytes of
 * `prefix`. A process can have one network at a time.
 */
export function startNetwork(count: number, prefix = '10.203'): Network {
  const ip = requireServer('ip');
  const nft = requireServer('nft');
  const tag = `slc${process.pid.toString(36)}`;
  const net = `${prefix}.${process.pid % 256}`;
  const run = (...args: readonly string[]): void =>
    void execFileSync(ip, args, { stdio: ['ignore', 'ignore', 'pipe'] });
  const tryRun = (...args: readonly string[]): void => {
    try {
      run(...args);
    } catch {
      // It does not exist anymore.
    }
  };
  // Clean up after killed tests. Names contain the process ID of the test.
  for (const [netns, , pid = ''] of execFileSync(ip, ['netns', 'list'], {
    encoding: 'utf8',
  }).matchAll(/^(slc([0-9a-z]+)n\d+)/gm)) {
    if (!existsSync(`/proc/${Number.parseInt(pid, 36)}`)) tryRun('netns', 'del', netns);
  }
  for (const [, link = '', pid = ''] of execFileSync(ip, ['-o', 'link', 'show', 'type', 'bridge'], {
    encoding: 'utf8',
  }).matchAll(/^\d+: (slc([0-9a-z]+)):/gm)) {
    if (!existsSync(`/proc/${Number.parseInt(pid, 36)}`)) tryRun('link', 'del', link);
  }
  const hosts = Array.from({ length: count }, (_, i) => ({
    netns: `${tag}n${i}`,
    ip: `${net}.${10 + i}`,
  }));
  const end = (): void => {
    for (const [i, { netns }] of hosts.entries()) {
      // The kernel frees a namespace later, but the next network needs the name of its link now.
      tryRun('link', 'del', `${tag}v${i}`);
      tryRun('netns', 'del', netns);
    }
    tryRun('link', 'del', tag);
    process.off('exit', end);
  };
  process.on('exit', end);
  const filter = (host: NetworkHost, rules: readonly string[]): void => {
    const text = [
      'table inet failures {}',
      'delete table inet failures',
      'table inet failures {',
      'chain input {',
      'type filter hook input priority 0; policy accept;',
      ...rules,
      '}',
      '}',
    ].join('\n');
    execFileSync(ip, ['netns', 'exec', host.netns, nft, '-f', '-'], {
      input: text,
      stdio: ['pipe', 'ignore', 'pipe'],
    });
  };
  const dropFrom = (host: NetworkHost, senders: readonly string[]): void =>
    filter(host, senders.length === 0 ? [] : [`ip saddr { ${senders.join(', ')} } drop`]);
  const others = (host: NetworkHost): readonly string[] =>
    hosts.filter((other) => other !== host).map((other) => other.ip);
  try {
    run('link', 'add', tag, 'type', 'bridge');
    run('addr', 'add', `${net}.1/24`, 'dev', tag);
    run('link', 'set', tag, 'up');
    for (const [i, host] of hosts.entries()) {
      run('netns', 'add', host.netns);
      run(
        'link',
        'add',
        `${tag}v${i}`,
        'type',
        'veth',
        'peer',
        'name',
        'eth0',
        'netns',
        host.netns,
      );
      run('link', 'set', `${tag}v${i}`, 'master', tag, 'up');
      run('-n', host.netns, 'addr', 'add', `${host.ip}/24`, 'dev', 'eth0');
      run('-n', host.netns, 'link', 'set', 'eth0', 'up');
      run('-n', host.netns, 'link', 'set', 'lo', 'up');
    }
  } catch (error) {
    end();
    throw error;
  }
  return {
    hosts,
    gatewayIp: `${net}.1`,
    partition(...sides) {
      for (const [i, host] of hosts.entries()) {
        const side = sides.find((each) => each.includes(i)) ?? [i];
        const unreachable = hosts
          .filter((_, k) => k !== i && !side.includes(k))
          .map((other) => other.ip);
        dropFrom(host, unreachable);
      }
    },
    dropFrom,
    lose(probability) {
      for (const host of hosts) {
        filter(host, [
          `ip saddr { ${others(host).join(', ')} } ` +
            `numgen random mod 10000 < ${Math.round(probability * 10_000)} drop`,
        ]);
      }
    },
    reject() {
      for (const host of hosts) {
        filter(host, [`ip saddr { ${others(host).join(', ')} } meta l4proto tcp reject`]);
      }
    },
    dropUdp() {
      for (const host of hosts) filter(host, ['meta l4proto udp drop']);
    },
    heal() {
      for (const host of hosts) filter(host, []);
    },
    [Symbol.dispose]: end,
  };
}
