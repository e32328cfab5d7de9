/**
 * The entry point of the dashboard, in the browser. It polls `GET /v1/snapshot`, and passes each
 * snapshot to the parts of the page, which draw one section each.
 */
import { ApiError, callApi, UNAUTHORIZED } from './api.js';
import { startChanges } from './changes.js';
import { clientDialog } from './client.js';
import { Clients } from './clients.js';
import { Crowd } from './crowd.js';
import { Delays } from './delays.js';
import { byId, setText } from './dom.js';
import { explainBox } from './explain.js';
import { Fleet } from './fleet.js';
import { Instances } from './instances.js';
import { setKnownLimits } from './known-limits.js';
import { Latency } from './latency.js';
import { LatencyChart } from './latency-chart.js';
import { OpenLimit } from './limit.js';
import { BusiestClients } from './limit-clients.js';
import { Limits } from './limits.js';
import { currentPlace, startNavigation } from './navigation.js';
import { Peers } from './peers.js';
import { Queues } from './queues.js';
import { Reload } from './reload.js';
import { Requests } from './requests.js';
import { ResponseTimes } from './response-times.js';
import { searchBox } from './search.js';
import { setServerTime } from './server-clock.js';
import { ShadowClients } from './shadow.js';
import { Shares } from './shares.js';
import { connectionText, Status } from './status.js';
import { Statuses } from './statuses.js';
import { Store } from './store.js';
import { Throttled } from './throttled.js';
import { startTooltips } from './tooltips.js';
import { Upstreams } from './upstreams.js';

/** @typedef {import('../../snapshot/snapshot-schema.ts').Snapshot} Snapshot */

const INTERVAL_MS = 2_000;
/** The title also shows problems while another tab is open. */
const HIDDEN_MS = 20_000;

const status = new Status();
const fleet = new Fleet(() => void update());
const openLimit = new OpenLimit();
const parts = [
  fleet,
  new Requests(),
  new Delays(),
  new LatencyChart(),
  new Shares(),
  new ResponseTimes(),
  new Throttled(),
  new ShadowClients(),
  new Crowd(),
  new Limits(),
  new BusiestClients(),
  new Latency(),
  new Queues(),
  new Upstreams(),
  new Statuses(),
  new Instances(),
  new Peers(),
  new Store(),
  new Reload(),
  new Clients(),
];
/** @type {Snapshot | undefined} */
let last;
/**
 * The limit that was open when `last` was requested.
 * @type {string | undefined}
 */
let lastLimit;
/** The number of updates that have started, and the number of the latest one that has ended. */
const updates = { started: 0, ended: 0 };
/** Whether the instance has refused the token. Only a new login helps, so the polling pauses. */
let isLoggedOut = false;

async function update() {
  const isOfFleet = fleet.isChosen;
  // A hidden page only updates its status, so that a forgotten tab costs other instances nothing.
  const isHidden = document.hidden;
  const { limit } = currentPlace();
  const query = new URLSearchParams({ fleet: String(isOfFleet && !isHidden) });
  if (limit !== undefined) query.set('limit', limit);
  const number = ++updates.started;
  /** @type {unknown} */
  let failure;
  try {
    const snapshot = /** @type {Snapshot} */ (await callApi(`/v1/snapshot?${query}`));
    // The user has changed the choice in the meantime, which has started another update.
    if (isOfFleet !== fleet.isChosen) return;
    // A slow snapshot from before a change must not replace the snapshot from after it.
    if (number < updates.ended) return;
    // This page may not understand the data of another version.
    if (last !== undefined && last.version !== snapshot.version) location.reload();
    setServerTime(snapshot.at);
    setKnownLimits(snapshot.limits);
    last = snapshot;
    lastLimit = limit;
  } catch (reason) {
    failure = reason;
  }
  if (number < updates.ended) return;
  updates.ended = number;
  isLoggedOut = failure instanceof ApiError && failure.status === UNAUTHORIZED;

  const isLost = failure !== undefined;
  document.body.classList.toggle('stale', isLost);
  setText(byId('link'), connectionText(failure));
  status.show(last, failure);
  if (last === undefined || isLost || isHidden) return;
  setText(byId('version'), last.version);
  document.body.dataset['scopes'] = last.scopes.join(' ');
  draw();
}

function draw() {
  if (last === undefined) return;
  for (const part of parts) part.show(last);
  openLimit.show(last, lastLimit);
}

async function run() {
  try {
    if (!isLoggedOut) await update();
  } finally {
    setTimeout(run, document.hidden ? HIDDEN_MS : INTERVAL_MS);
  }
}

document.addEventListener('visibilitychange', () => {
  if (!document.hidden) void update();
});
startNavigation(draw);
startTooltips();
startChanges(update);
searchBox();
explainBox();
clientDialog();
void run();
