/**
 * The hosts of the fault test, with their IP addresses, their names and their partitions.
 * Each host is a network namespace without a default route. The test itself reaches all of them.
 */
import assert from 'node:assert/strict';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { join } from 'node:path';
import type { Network, NetworkHost } from '../../support/machine/network.ts';
import { configureHost, startNetwork } from '../../support/machine/network.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';

/** A machine or a pod. */
export interface Host {
  readonly name: string;
  /** Its `ip` is only the initial address. */
  readonly namespace: NetworkHost;
  /** The current IP address, or undefined while the host is detached. */
  address: string | undefined;
  /** The hosts whose packets this host drops. */
  readonly blockedSenders: Set<Host>;
}

/** The last byte of the first address that `startNetwork` has not assigned, with a margin. */
const FIRST_SPARE_ADDRESS = 50;
const LAST_SPARE_ADDRESS = 254;

/** The hosts file is overwritten in place at a fixed size, so that it is never seen truncated. */
const HOSTS_FILE_BYTES = 4_000;

export class HostWorld implements Disposable {
  /** A temporary directory for the files of all hosts. */
  readonly directory: string;
  readonly #network: Network;
  readonly #hosts: Host[] = [];
  readonly #records = new Map<string, readonly string[]>();
  #isDnsDown = false;
  #nextSpareAddress = FIRST_SPARE_ADDRESS;

  constructor(hostCount: number) {
    this.#network = startNetwork(hostCount);
    this.directory = temporaryFolder('faults');

    const etc = join(this.directory, 'etc');
    mkdirSync(etc);
    writeFileSync(join(etc, 'hosts'), '');
    writeFileSync(join(etc, 'nsswitch.conf'), 'hosts: files\n');
    writeFileSync(join(etc, 'host.conf'), 'multi on\n');
  }

  /** Gives a name to the next unused namespace. */
  addHost(name: string): Host {
    const namespace = this.#network.hosts[this.#hosts.length];
    assert.ok(namespace, `no namespace is left for ${name}`);

    const host: Host = { name, namespace, address: undefined, blockedSenders: new Set() };
    this.#hosts.push(host);
    this.detach(host);
    this.attach(host, namespace.ip);
    return host;
  }

  /**
   * Wraps a command so that it resolves only the names of this world. Run the result with
   * `ip netns exec`, whose mount namespace keeps these mounts away from the rest of the machine.
   */
  withNames(command: readonly string[]): string[] {
    const script =
      'for file in $(ls "$0"); do mount --bind "$0/$file" "/etc/$file"; done; exec "$@"';
    return ['/bin/sh', '-ec', script, join(this.directory, 'etc'), ...command];
  }

  /** Takes the address of a host away, so that its open connections fall silent. */
  detach(host: Host): void {
    configureHost(host.namespace, 'address flush dev eth0');
    host.address = undefined;
  }

  /** Gives an address to a detached host. By default, no host has had that address before. */
  attach(host: Host, address = this.#spareAddress()): void {
    // The MAC address follows the IP address, so that the ARP caches of other hosts stay correct.
    const bytes = address.split('.').map((byte) => Number(byte).toString(16).padStart(2, '0'));
    configureHost(host.namespace, `link set eth0 address 02:00:${bytes.join(':')}`);
    configureHost(host.namespace, `address add ${address}/24 dev eth0`);
    host.address = address;

    for (const receiver of this.#hosts) {
      if (receiver.blockedSenders.has(host)) this.#applyBlocks(receiver);
    }
  }

  /** Lets a name resolve to the addresses that these hosts have now. */
  publish(name: string, hosts: readonly Host[]): void {
    this.#records.set(name, addressesOf(hosts));
    this.#writeHostsFile();
  }

  /** While DNS is down, no name resolves. */
  setDnsDown(isDown: boolean): void {
    this.#isDnsDown = isDown;
    this.#writeHostsFile();
  }

  /** Returns the IP addresses that a host gets for a name or an IP address. */
  resolve(name: string): readonly string[] {
    if (isIP(name) !== 0) return [name];
    return this.#isDnsDown ? [] : (this.#records.get(name) ?? []);
  }

  /** Returns the host at an address, unless a partition prevents a connection from `client`. */
  reach(client: Host, address: string): Host | undefined {
    const server = this.#hosts.find((host) => host.address === address);
    if (server === undefined) return undefined;

    const isBlocked = server.blockedSenders.has(client) || client.blockedSenders.has(server);
    return isBlocked ? undefined : server;
  }

  /** Silently drops the packets from `senders` to `receivers`, in addition to earlier blocks. */
  block(senders: readonly Host[], receivers: readonly Host[]): void {
    for (const receiver of receivers) {
      for (const sender of senders) {
        if (sender !== receiver) receiver.blockedSenders.add(sender);
      }
      this.#applyBlocks(receiver);
    }
  }

  /** Ends all partitions. */
  unblock(): void {
    for (const host of this.#hosts.filter(({ blockedSenders }) => blockedSenders.size > 0)) {
      host.blockedSenders.clear();
      this.#applyBlocks(host);
    }
  }

  [Symbol.dispose](): void {
    this.#network[Symbol.dispose]();
    rmSync(this.directory, { recursive: true, force: true });
  }

  #spareAddress(): string {
    assert.ok(this.#nextSpareAddress <= LAST_SPARE_ADDRESS, 'the schedule has too many moves');
    return this.#network.gatewayIp.replace(/\d+$/, String(this.#nextSpareAddress++));
  }

  #applyBlocks(host: Host): void {
    this.#network.dropFrom(host.namespace, addressesOf([...host.blockedSenders]));
  }

  #writeHostsFile(): void {
    const lines = [...this.#records.keys()].flatMap((name) =>
      this.resolve(name).map((address) => `${address} ${name}`),
    );
    const text = ['127.0.0.1 localhost', ...lines].join('\n').padEnd(HOSTS_FILE_BYTES, '\n');
    writeFileSync(join(this.directory, 'etc/hosts'), text, { flag: 'r+' });
  }
}

/** Returns the address of a host that must be attached. */
export function addressOfHost(host: Host): string {
  assert.ok(host.address !== undefined, `${host.name} has no address`);
  return host.address;
}

function addressesOf(hosts: readonly Host[]): string[] {
  return hosts.flatMap(({ address }) => address ?? []);
}
