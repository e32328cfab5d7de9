import { InvalidArgumentError } from 'commander';

/** Returns a parser for an option of commander that takes a whole number of at least `min`. */
export function wholeNumberFrom(min: number): (text: string) => number {
  return (text) => {
    if (/^\d+$/.test(text) && Number(text) >= min) return Number(text);
    throw new InvalidArgumentError(`Use a whole number of at least ${min}.`);
  };
}
