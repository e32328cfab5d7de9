/**
 * Reads tokens, passwords and the secret of peers, from settings, variables and files. Errors never
 * contain a part of a secret.
 *
 * A placeholder that no program has replaced, such as `$(ADMIN_TOKEN)`, would work as a secret that
 * anybody can guess, and no failure would reveal that. It is therefore an error. So is a reference
 * to the secret, such as the path of its file.
 */

import type { RedisUrl } from '../addresses/redis-url.ts';
import { readRedisUrl } from '../addresses/redis-url.ts';
import type { ParseResult } from '../parse-result.ts';

/** An attacker could guess a shorter secret from a message. */
const MIN_SECRET_LENGTH = 16;
const GENERATE_HINT = 'generate one with openssl rand -hex 32';

/** Marks a secret that only looks like a placeholder. Before any other text, it has no meaning. */
const LITERAL_PREFIX = 'literal:';

/**
 * The notations of other programs. Each must match the whole value, and a name without brackets
 * must be in upper case, because random passwords contain these characters, too.
 */
const PLACEHOLDERS: readonly RegExp[] = [
  // Shells, Kubernetes and PowerShell: `$NAME`, `${NAME}`, `$(NAME)`, `$(cat file)`, `$env:NAME`
  /^\$(?:[A-Z_][A-Z\d_]*|\{\w[^{}]*\}|\(\w[^()]*\)|env:\w+)$/,
  // Caddy, and format strings: `{$NAME}`, `{env.NAME}`, `{NAME}`
  /^\{(?:\$\w+(?::[^{}]*)?|env\.\w+|[A-Z_][A-Z\d_]*)\}$/,
  // Helm, Ansible and GitHub Actions: `{{ .Values.token }}`, `${{ secrets.NAME }}`
  /^\$?\{\{.+\}\}$/,
  // Windows, and tools that replace tokens in files: `%NAME%`, `__NAME__`, `#{NAME}#`
  /^(?:%[A-Z_][A-Z\d_]*%|__[A-Z][A-Z\d_]*__|#\{[\w.]+\}#?)$/,
  // Manuals, and ERB: `<your token>`, `<%= ENV['NAME'] %>`
  /^<(?:[A-Za-z][\w .-]*|%.+%)>$/,
];

/** The ways in which other programs name the file or the variable that contains a secret. */
const REFERENCES: readonly RegExp[] = [
  // Base64 can start with a slash, too, so a path needs a well-known folder or lower-case names.
  /^\/(?:run|var|etc|mnt|opt|srv|tmp|home|vault|secrets?)\/[\w./-]+$/,
  /^(?:\/[a-z_.][a-z\d_.-]*){2,}$/,
  // `./token`, `~/token`, curl's `@/path`, and Caddy's `{file./path}`
  /^(?:(?:@?(?:\.\.?|~)|@)\/[\w./-]+|\{file\.[\w./-]+\})$/,
  // `file:/path`, `env:NAME`, `env://NAME`
  /^(?:file|env):[\w./~-]+$/i,
  // LiteLLM and Node.js: `os.environ/NAME`, `process.env.NAME`
  /^(?:os\.environ\/|process\.env\.)\w+$/,
];

/** Returns whether a whole text stands for a secret in the notation of some program. */
export function isPlaceholder(text: string): boolean {
  return PLACEHOLDERS.some((pattern) => pattern.test(text)) || isReference(text);
}

function isReference(text: string): boolean {
  return REFERENCES.some((pattern) => pattern.test(text));
}

/** Removes the line breaks that `echo` and editors add to a value. Spaces belong to the value. */
export function withoutFinalLineBreaks(text: string): string {
  return text.replace(/(?<![\r\n])[\r\n]+$/, '');
}

/** Applies the rules that all secrets share. It accepts any character, and any length. */
export function readSecretText(written: string): ParseResult<string> {
  const text = withoutFinalLineBreaks(written);
  if (isPlaceholder(text)) return placeholderError(text, `put ${LITERAL_PREFIX} in front of it`);

  const rest = text.slice(LITERAL_PREFIX.length);
  const isEscaped = text.startsWith(LITERAL_PREFIX) && isPlaceholder(rest);
  return { value: isEscaped ? rest : text };
}

/** Reads a password. Redis allows almost any character. */
export function readPassword(written: string): ParseResult<string> {
  return refine(readSecretText(written), (password) => {
    if (password === '') return invalid('the password is empty');
    return /\p{Cc}/u.test(password) ? invalid('the password has a control character') : undefined;
  });
}

/** Reads the secret that encrypts messages between instances. */
export function readPeerSecret(written: string): ParseResult<string> {
  return refine(readSecretText(written), (secret) => {
    if (secret.length < MIN_SECRET_LENGTH) {
      return invalid(`must have at least ${MIN_SECRET_LENGTH} characters`, GENERATE_HINT);
    }
    if (!/\p{Cc}/u.test(secret)) return undefined;
    return invalid('must not contain control characters', GENERATE_HINT);
  });
}

/** Reads a bearer token. */
export function readToken(written: string): ParseResult<string> {
  return refine(readSecretText(written), (token) => {
    if (/^[!-~]+$/.test(token)) return undefined;
    const message =
      token === ''
        ? 'the token is empty'
        : 'the token must not contain spaces or non-ASCII characters';
    return invalid(message, 'use visible ASCII characters');
  });
}

/** Reads a bearer token that is long enough not to be guessed. */
export function readAdminToken(written: string): ParseResult<string> {
  return refine(readToken(written), (token) => {
    if (token.length >= MIN_SECRET_LENGTH) return undefined;
    return invalid(`the token must have at least ${MIN_SECRET_LENGTH} characters`, GENERATE_HINT);
  });
}

/** Reads the URL of a Redis server, whose password often comes from a variable of its own. */
export function readRedisUrlWithPassword(written: string): ParseResult<RedisUrl> {
  const [, start, password = '', end] = /^(\w+:\/\/[^:@]*:)(.*)(@[^@]*)$/s.exec(written) ?? [];
  if (start === undefined) return readRedisUrl(written);

  const trimmed = withoutFinalLineBreaks(password);
  if (isPlaceholder(trimmed)) return placeholderError(trimmed, 'percent-encode it in the URL');
  return readRedisUrl(start + trimmed + end);
}

/** Returns the error that `check` finds in a valid reading, or else the reading. */
function refine(
  reading: ParseResult<string>,
  check: (text: string) => ParseResult<string> | undefined,
): ParseResult<string> {
  return 'error' in reading ? reading : (check(reading.value) ?? reading);
}

function placeholderError(text: string, howToKeep: string): ParseResult<never> {
  return {
    error: {
      code: 'unreplaced-placeholder',
      message: isReference(text)
        ? 'this value refers to a file or a variable, but would itself be used as the secret'
        : 'this value is a placeholder that has not been replaced',
      hint:
        `set the real value, or write \${NAME} in a configuration file; if this is the real ` +
        `value, ${howToKeep}`,
    },
  };
}

function invalid(message: string, hint?: string): ParseResult<never> {
  return { error: { code: 'bad-text', message, hint } };
}
