/** Reads parsed parts of a response or a request. They can have any shape, so nothing throws. */
import { remembered } from '../../../request/remembered.ts';
import { MAX_COST } from '../../demands/request-cost.ts';

/** No usage is nested this deeply. The bound keeps the search from overflowing the stack. */
const MAX_DEPTH = 8;

/** Parses a part of a body. Returns `undefined` if it is missing or invalid. */
export function parsed(json: string | undefined): unknown {
  try {
    return json === undefined ? undefined : JSON.parse(json);
  } catch {
    return undefined;
  }
}

const namesIn = remembered((path) => path.split('.'));

/** Returns the value at a path such as `cost_details.upstream_inference_cost`. */
export function valueAt(root: unknown, path: string): unknown {
  if (!isObject(root)) return undefined;

  let value: unknown = root;
  for (const name of namesIn(path)) {
    if (!isObject(value)) return undefined;
    value = value[name];
  }
  return value;
}

/** Returns the count at a path, or 0 if the value is not a number from 0 to {@link MAX_COST}. */
export function countAt(root: unknown, path: string): number {
  const value = valueAt(root, path);
  return isCount(value) ? value : 0;
}

/** Returns the string at a path, or `undefined` if the value is empty or has another type. */
export function stringAt(root: unknown, path: string): string | undefined {
  const value = valueAt(root, path);
  return typeof value === 'string' && value !== '' ? value : undefined;
}

/** Returns the array at a path, or an empty array. */
export function arrayAt(root: unknown, path: string): readonly unknown[] {
  const value = valueAt(root, path);
  return Array.isArray(value) ? value : [];
}

/**
 * Returns all counts above 0 in a value, with their paths.
 *
 * @param members if it is given, only the members of `root` with a matching name are searched
 */
export function countsIn(root: unknown, members?: RegExp): [path: string, count: number][] {
  const counts: [path: string, count: number][] = [];
  const search = (value: unknown, path: string, depth: number): void => {
    if (isCount(value)) counts.push([path, value]);
    if (!isObject(value) || depth === MAX_DEPTH) return;

    const prefix = depth === 0 ? '' : `${path}.`;
    for (const name of Object.keys(value)) {
      const isWanted = depth > 0 || members === undefined || members.test(name);
      if (isWanted) search(value[name], prefix + name, depth + 1);
    }
  };
  search(root, '', 0);
  return counts;
}

/** Whether a value is an object or an array. */
export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null;
}

function isCount(value: unknown): value is number {
  return typeof value === 'number' && value > 0 && value <= MAX_COST;
}
