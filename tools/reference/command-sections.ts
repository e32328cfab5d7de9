/** Describes the commands and their flags, as commander knows them. */
import assert from 'node:assert/strict';
import type { Command, Option } from 'commander';
import manifest from '../../package.json' with { type: 'json' };
import { commandLine } from '../../src/cli/command-line.ts';
import { code, sentence, table } from './markdown.ts';

/** Ends the description of each command that calls the admin API with a token. */
const TOKEN_NOTE = ' (authenticates with SLUICE_ADMIN_TOKEN)';

/**
 * Returns one section for each command. The sections of the commands that call the admin API omit
 * the token and `--admin`, which the page explains once.
 */
export function commandSections(): string {
  const { commands } = commandLine(manifest.version, () => assert.fail('no command is run'));
  return commands.map((command) => commandSection(command, 'sluice')).join('\n\n');
}

function commandSection(command: Command, parent: string): string {
  const name = `${parent} ${command.name()}`;
  const usage = ['```text', `${name} ${command.usage()}`, '```'].join('\n');
  const description = command.description().replace(TOKEN_NOTE, '');
  const paragraphs = [`### ${code(name)}`, sentence(description), usage];

  const callsAdminApi = [command, command.parent].some((each) =>
    each?.description().endsWith(TOKEN_NOTE),
  );
  const options = command.options.filter(({ long }) => !callsAdminApi || long !== '--admin');

  const rows = [
    ...command.registeredArguments
      .filter(({ description }) => description !== '')
      .map((argument) => [code(argument.name()), sentence(argument.description)]),
    ...options.map((option) => [code(option.flags), describeOption(option)]),
  ];
  if (rows.length > 0) paragraphs.push(table(['option', 'description'], rows));
  for (const subcommand of command.commands) paragraphs.push(commandSection(subcommand, name));
  return paragraphs.join('\n\n');
}

function describeOption({ description, mandatory, argChoices, defaultValue }: Option): string {
  const sentences = [sentence(description)];
  if (mandatory) sentences.push('Required.');
  if (argChoices !== undefined) sentences.push(`Values: ${argChoices.map(code).join(', ')}.`);
  if (typeof defaultValue === 'string') sentences.push(`Default: ${code(defaultValue)}.`);
  return sentences.join(' ');
}
