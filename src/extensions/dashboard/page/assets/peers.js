/** Peers and leaders. */
import { byId, el, rebuild, setAddressText, setText, th } from './dom.js';
import { ago, count, lagText, plural } from './format.js';

/** @typedef {import('../../snapshot/snapshot-schema.ts').Snapshot} Snapshot */

const MAX_ROWS = 32;
/** A greater difference between the clocks of two instances is shown. */
const MAX_CLOCK_OFFSET_MS = 1_000;

/** The table of instances. It is hidden if no peers are configured. */
export class Peers {
  #panel = byId('peers-panel');
  #note = byId('peers-note');
  #table = byId('peers');

  /** @param {Snapshot} snapshot */
  show(snapshot) {
    const { peers, peersLeftOut, at } = snapshot;
    const { self } = peers;
    this.#panel.hidden = self === undefined;
    if (self === undefined) return;
    // Unreachable ones are first.
    const shown = peers.peers.slice(0, MAX_ROWS);
    const left = peers.peers.length - shown.length + peersLeftOut;
    const more = left === 0 ? '' : `${count(left)} more not shown; `;
    const discovery = peers.discovery === undefined ? '' : `discovery: ${peers.discovery}`;
    setText(this.#note, more + discovery);
    const rows = [
      [
        titleOf(snapshot, self.address),
        'this instance',
        ago(self.incarnation, at),
        lagOf(snapshot, self.address),
        leadsOf(snapshot, self.address),
      ],
      ...shown.map((peer) => [
        titleOf(snapshot, peer.address),
        stateOf(peer),
        ago(peer.since, at),
        lagOf(snapshot, peer.address),
        leadsOf(snapshot, peer.address),
      ]),
    ];
    rebuild(this.#table, rows, () => {
      const lines = rows.map(([name = '', ...cells]) =>
        el('tr', {}, addressCell(name), ...cells.map((cell) => el('td', {}, cell))),
      );
      return [
        el(
          'table',
          {},
          el('caption', { class: 'hidden' }, 'Instances as seen by this one'),
          el(
            'thead',
            {},
            el(
              'tr',
              {},
              th('Instance'),
              th('State'),
              th('Since'),
              th('Event loop lag p99'),
              th('Role', 'wide-only'),
            ),
          ),
          el('tbody', {}, ...lines),
        ),
      ];
    });
  }
}

/** @param {string} address */
function addressCell(address) {
  const cell = th('', 'name', 'row');
  setAddressText(cell, address);
  return cell;
}

/** @param {Snapshot['peers']['peers'][number]} peer */
function stateOf({ state, clockAheadMs = 0 }) {
  const offsetMs = Math.abs(clockAheadMs);
  if (offsetMs <= MAX_CLOCK_OFFSET_MS) return state;

  const direction = clockAheadMs > 0 ? 'ahead' : 'behind';
  return `${state}, clock ${direction} by ${(offsetMs / 1_000).toFixed(1)} s`;
}

/**
 * Returns the address of an instance, with the name that it has in all other tables.
 * @param {Snapshot} snapshot
 * @param {string} address
 */
function titleOf({ traffic }, address) {
  const name = traffic.byInstance.find(({ peerAddress }) => peerAddress === address)?.name;
  return name === undefined || traffic.instances === 1 ? address : `${address} (${name})`;
}

/**
 * @param {Snapshot} snapshot
 * @param {string} address
 */
function lagOf({ traffic }, address) {
  return lagText(traffic.byInstance.find(({ peerAddress }) => peerAddress === address)?.eventLoop);
}

/**
 * @param {Snapshot} snapshot
 * @param {string} address
 */
function leadsOf({ peers }, address) {
  const led = peers.leaders.filter((leader) => leader.address === address);
  const texts = led.map(
    ({ sharing, partitions }) => `leads ${plural(partitions, 'partition')} (${sharing})`,
  );
  return texts.join('\n');
}
