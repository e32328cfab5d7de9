/** Reads the guides that grow one file step by step. Each step shows the whole file. */
import { parse } from 'yaml';
import { MID_MONTH } from '../time/endless-window.ts';
import { PATIENCE } from '../time/patience.ts';
import { readRecipe, readSections } from './markdown.ts';

export const GUIDES = {
  website: 'docs/guides/protect-a-website.md',
  apiKey: 'docs/guides/limit-by-api-key.md',
  login: 'docs/guides/protect-a-login.md',
  tenants: 'docs/guides/protect-an-application-from-its-tenants.md',
  selling: 'docs/guides/sell-an-api.md',
  budgets: 'docs/guides/give-a-team-llm-budgets.md',
  provider: 'docs/guides/call-a-provider.md',
} as const;

/** This guide has only one file, with which "Sell an API" continues. */
export const MANAGE_CUSTOMERS = 'docs/guides/manage-customers.md';

/** The file as a reader has it after one step. */
export interface GuideStep {
  /** The heading of the step, without its number. */
  readonly title: string;
  readonly text: string;
}

/**
 * Returns the steps of a guide that change its file. A step has a heading such as `## 2. Ban`. If
 * the guide continues with the file of another guide, that file is the first step.
 */
export function readSteps(guide: string): readonly GuideStep[] {
  const steps = readNumberedSteps(guide);
  if (guide !== GUIDES.selling) return steps;

  const title = 'Start three instances';
  return [{ title, text: readRecipe(title, MANAGE_CUSTOMERS) }, ...steps];
}

function readNumberedSteps(guide: string): readonly GuideStep[] {
  return readSections(guide).flatMap((section) => {
    const title = /^\d+\. (.+)$/.exec(section.title)?.[1];
    if (title === undefined) return [];
    return section.blocks
      .filter(({ info }) => info === 'yaml')
      .map(({ text }) => ({ title, text }));
  });
}

/** Returns the steps from the one with this title on, which must all keep its promises. */
export function readStepsFrom(title: string, guide: string): readonly GuideStep[] {
  const steps = readSteps(guide);
  const first = steps.findIndex((step) => step.title === title);
  if (first < 0) throw new Error(`${guide} has no step "${title}" with a file`);
  return steps.slice(first);
}

/** Returns the file after the last step. */
export function readFinalFile(guide: string): string {
  const last = readSteps(guide).at(-1);
  if (last === undefined) throw new Error(`${guide} has no step with a file`);
  return last.text;
}

/** Gives the monthly limits of a file the calendar {@link MID_MONTH}, so that no month ends. */
export function inMidMonth(file: string): string {
  const firstDay = `firstDay: ${MID_MONTH.firstDay}`;
  return file
    .replaceAll('firstDay: 1 }', `${firstDay} }`)
    .replaceAll('/1mo,', `/1mo, calendar: { ${firstDay} },`);
}

/**
 * Divides each rate per minute by ten, so that a test needs few requests. The longer window keeps
 * quota from returning on a slow machine. For example, `600/1m` becomes `60/1h`.
 */
export function withTenthOfRates(file: string, window = '1h'): string {
  return file.replaceAll(/0\/1m\b/g, `/${window}`);
}

/** Returns the replacements that give a file a test's Redis, with a timeout for a busy machine. */
export function redisAt(url: string): Readonly<Record<string, string>> {
  return {
    '"redis://127.0.0.1:6379"': `"${url}", timeout: ${PATIENCE}`,
    'redis://127.0.0.1:6380': url,
    'timeout: 500ms': `timeout: ${PATIENCE}`,
  };
}

/**
 * Returns the settings of a file for `startInProcess`, which then chooses the port.
 * @param replacements the texts that differ in a test, such as the URLs of servers
 */
export function configOf(file: string, replacements: Readonly<Record<string, string>>): object {
  let text = file;
  for (const [inGuide, inTest] of Object.entries(replacements)) {
    text = text.replaceAll(inGuide, inTest);
  }

  const { listen: _, ...config }: Record<string, unknown> = parse(text);
  return config;
}
