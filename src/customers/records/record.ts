/**
 * The types of records. A record is something that operators change at run time, through the admin
 * API: a customer, a team, a blocked client, an exempt client, the rotation of a key, or an
 * override of a limit for one key.
 */

/** What the values of all records have in common. Values are JSON. */
export interface RecordValue {
  /** When the record stops applying, as a date and time in ISO 8601. */
  readonly expires?: string;
}

/** When a temporary record stops applying. */
export interface RecordEnd {
  /** The date and time in ISO 8601, in UTC. */
  readonly expires: string;
  readonly remainingMs: number;
}

/** The value of a customer's record. */
export interface Customer extends RecordValue {
  readonly plan?: string;
  readonly label?: string;
  readonly team?: string;
  /** The day on which the months of calendar rates begin. */
  readonly firstDay?: number;
}

/** The value of a team's record. */
export interface Team extends RecordValue {
  /** The name of the team. The ID of a long name contains only its hash. */
  readonly name: string;
  readonly label?: string;
  /** The plan of the team's customers that name no plan of their own. */
  readonly plan?: string;
  /** The day on which months begin in the limits that count by team. */
  readonly firstDay?: number;
  /** The recent days before `firstDay`, oldest first. Only Sluice writes this field. */
  readonly earlierDays?: readonly EarlierDay[];
  /** Is set if the team was removed, and its record only keeps `earlierDays`. */
  readonly isRemoved?: true;
}

/** A first day that a team has had. `team-months.ts` calculates when the next day has begun. */
export interface EarlierDay {
  /** It is missing if the team had the first day of each limit. */
  readonly firstDay?: number;
  /** When an operator replaced this day, in Unix milliseconds. */
  readonly changedAt: number;
  /** Is set if the team had no usage in the month of the change. */
  readonly wasUnused?: true;
}

/** The value of the record that replaces a customer's key with another key. */
export interface Rotation extends RecordValue {
  /** When the old key stops working, as a date and time in ISO 8601. */
  readonly endsAt: string;
  /** The ID of the new key. */
  readonly successor: string;
}

/** The value of a block or an exemption. */
export interface Listing extends RecordValue {
  readonly reason?: string;
}

/** The value of an override. Its fields mean what they mean in the configuration file. */
export interface OverrideRecord extends RecordValue {
  readonly rate?: string | readonly string[];
  readonly burst?: number;
  readonly max?: number;
  readonly unlimited?: boolean;
  readonly deny?: boolean;
  /** Lets each override in the file take precedence, except a final `*`. */
  readonly unlessInFile?: boolean;
}

/** The type of the value for each kind of record that is about a client. */
export interface ClientRecordValues {
  readonly customer: Customer;
  readonly team: Team;
  readonly rotation: Rotation;
  readonly block: Listing;
  readonly exemption: Listing;
}

/** The kinds of records that are about a client. */
export type ClientRecordKind = keyof ClientRecordValues;

/** Identifies a record about a client. */
export interface ClientRecordId<Kind extends ClientRecordKind = ClientRecordKind> {
  readonly kind: Kind;
  /** The ID of the client, such as `ip=203.0.113.0/24`. It contains no spaces. */
  readonly client: string;
}

/** Identifies the override of a limit for one key. */
export interface OverrideId {
  readonly kind: 'override';
  readonly limit: string;
  /** The ID of the key, in which credentials are hashed. It contains no spaces. */
  readonly key: string;
}

/** Identifies a record of any kind. */
export type RecordId = ClientRecordId | OverrideId;

/** A record with its new value. The value `null` deletes the record. */
export type RecordChange =
  | (ClientRecordId<'customer'> & { readonly value: Customer | null })
  | (ClientRecordId<'team'> & { readonly value: Team | null })
  | (ClientRecordId<'rotation'> & { readonly value: Rotation | null })
  | (ClientRecordId<'block' | 'exemption'> & { readonly value: Listing | null })
  | (OverrideId & { readonly value: OverrideRecord | null });
