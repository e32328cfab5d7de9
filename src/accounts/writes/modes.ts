/**
 * The intended differences between the ways to change a record. Everything else is the same at all
 * entrances. `test/e2e/entrances/record-states.test.ts` tries each entrance with each state.
 */
import type { Need } from './latest-records.ts';

/** What the records say about a client. A key can be `rotated` in addition to another state. */
export type RecordState = 'new' | 'existing' | 'expired' | 'removed' | 'rotated';

/** One way to change records. */
export interface ModeRules {
  /** When the latest records are fetched. See `latest-records.ts`. */
  readonly latest: Need;
  /** Whether the response is a 503 until the instance has loaded its records. */
  readonly waitsForLoad?: true;
  /** The bound on the size of the records that applies, if any. See `record-room.ts`. */
  readonly room?: 'single' | 'import';
  /** Whether the request changes several records, so that it has no `ETag`. */
  readonly isBatch?: true;
  /** The states of a customer in which the change is refused. */
  readonly refuses?: readonly RecordState[];
  /** Whether a customer keeps the fields that the request does not name. */
  readonly keepsFields?: true;
  /** Whether an `expires` in the past ends a customer. Otherwise, it is refused as a mistake. */
  readonly mayEndCustomer?: true;
  /** Whether the values come from a spreadsheet, whose typical damage is refused. */
  readonly isFromSheet?: true;
}

const SINGLE = { latest: 'ifRefused', waitsForLoad: true, room: 'single' } as const;

const TABLE = {
  /** `POST /v1/customers`. */
  signup: { ...SINGLE, refuses: ['rotated', 'existing'] },
  /** `PATCH` of a customer, without `expires`. */
  edit: { ...SINGLE, keepsFields: true, refuses: ['new', 'removed', 'expired'] },
  /** `PATCH` of a customer, with `expires`. */
  renewal: { ...SINGLE, keepsFields: true, refuses: ['new', 'removed'] },
  /** `PUT` of a customer or an exemption. */
  replacement: { latest: 'ifRefused', room: 'single', mayEndCustomer: true },
  /** `PUT /v1/customers`, which is a replacement for each entry. */
  bulkReplacement: {
    latest: 'ifPossible',
    room: 'import',
    isBatch: true,
    mayEndCustomer: true,
  },
  /** `POST /v1/customers/import`. An old file must not revive a key, or change a rotated one. */
  import: {
    latest: 'always',
    waitsForLoad: true,
    room: 'import',
    isBatch: true,
    isFromSheet: true,
    keepsFields: true,
    refuses: ['rotated', 'removed', 'expired'],
  },
  /** `PUT` of an override. Its rules read the customer, which a script may just have added. */
  override: { latest: 'ifPossible', room: 'single' },
  /** `PUT` or `DELETE` of a block. */
  block: { latest: 'ifRefused' },
  /** `DELETE` of a customer, an exemption or an override. */
  removal: { latest: 'ifRefused' },
  /** A rotation must not lift a block that this instance has not received yet. */
  rotation: { latest: 'always', waitsForLoad: true, isBatch: true },
  /** `DELETE` of a rotation. */
  unrotation: { latest: 'ifRefused', waitsForLoad: true },
  /** `PATCH` of a team, without `firstDay`. The response lists the keys of the team. */
  teamEdit: { ...SINGLE, latest: 'ifPossible' },
  /** Any other change of a team. A billing day depends on the earlier days, and on the keys. */
  billingDay: { ...SINGLE, latest: 'always' },
  /** `DELETE` of a team. Another instance may just have added a key that inherits its plan. */
  teamRemoval: { latest: 'always', waitsForLoad: true },
} as const satisfies Record<string, ModeRules>;

/** The name of a way to change records. */
export type Mode = keyof typeof TABLE;

/** The rules of each mode. */
export const MODES: Readonly<Record<Mode, ModeRules>> = TABLE;
