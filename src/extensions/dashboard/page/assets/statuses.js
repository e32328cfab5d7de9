/** The table with the version, the fingerprint and the worst problem of each instance. */
import { answeredLines } from './coverage.js';
import { byId, el, rebuild, setText, th } from './dom.js';
import { statusCells } from './problem-text.js';

/** @typedef {import('../../snapshot/snapshot-schema.ts').Snapshot} Snapshot */

/** The table is hidden unless the page shows all instances. */
export class Statuses {
  #panel = byId('statuses-panel');

  /** @param {Snapshot} snapshot */
  show(snapshot) {
    const { statuses, fleet } = snapshot;
    this.#panel.hidden = statuses === undefined || fleet === undefined;
    if (statuses === undefined) return;

    setText(byId('statuses-note'), answeredLines(snapshot).join(' '));
    const rows = statuses.instances.map(({ details: _, ...shown }) => shown);
    rebuild(byId('status-rows'), rows, () => statuses.instances.map(row));
  }
}

/** @param {NonNullable<Snapshot['statuses']>['instances'][number]} status */
function row(status) {
  const [name, version, fingerprint, problem] = statusCells(status);
  return el(
    'tr',
    {},
    th(name, 'name', 'row'),
    el('td', { class: 'wide-only' }, version),
    el('td', { class: status.differs ? 'warn' : undefined }, fingerprint),
    el('td', { class: status.level }, problem),
  );
}
