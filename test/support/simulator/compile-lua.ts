/**
 * Compiles the part of Lua 5.1 that Sluice's scripts use to JavaScript, which runs them as fast as
 * Redis does. Anything else is an error. `lua/README.md` describes the subset.
 *
 * Strings have one character per byte, nil is undefined, and tables are arrays from index 1, whose
 * other keys have the prefix `$`. Each function returns an array of values.
 */
import type { LuaValue, RunCommand } from './lua-library.ts';
import { GLOBALS, OPERATIONS } from './lua-library.ts';

/** A Lua script as a function, which sends its Redis commands to `run`. */
export type CompiledScript = (KEYS: LuaValue, ARGV: LuaValue, run: RunCommand) => LuaValue;

interface Expression {
  /** The JavaScript of its value. Several values are an array. */
  readonly js: string;
  readonly type?: 'boolean' | 'number' | 'several' | undefined;
  /** JavaScript of its truth, if that is simpler than testing its value. */
  readonly test?: string;
}

const SKIPPED = /(?:\s+|--\[\[[\s\S]*?\]\]|--[^\n]*)*/y;
const TOKEN =
  /[A-Za-z_]\w*|\d+(?:\.\d+)?|'[^'\\\n]*'|"[^"\\\n]*"|\.{2,3}|[=~<>]=|[-+*/%#<>=(){}[\],.]|$/y;
const KEYWORDS = new Set([
  'and',
  'break',
  'do',
  'else',
  'elseif',
  'end',
  'false',
  'for',
  'function',
  'if',
  'in',
  'local',
  'nil',
  'not',
  'or',
  'repeat',
  'return',
  'then',
  'true',
  'until',
  'while',
]);
const BLOCK_ENDS = new Set(['end', 'else', 'elseif', 'until', '']);
const PRECEDENCE: Readonly<Record<string, number>> = {
  or: 1,
  and: 2,
  '<': 3,
  '>': 3,
  '<=': 3,
  '>=': 3,
  '~=': 3,
  '==': 3,
  '..': 4,
  '+': 5,
  '-': 5,
  '*': 6,
  '/': 6,
  '%': 6,
};
const UNARY = 7;

/**
 * Compiles a script to a function.
 *
 * @throws SyntaxError with the name and the line, if the script uses unsupported Lua.
 */
export function compileLua(source: string, name: string): CompiledScript {
  const body = new Compiler(source, name).compile();
  const library = { ...OPERATIONS, ...GLOBALS };
  const names = Object.keys(library);
  const create = new Function(...names, `"use strict"; return (KEYS, ARGV, run) => {\n${body}\n};`);
  return create(...Object.values(library)) as CompiledScript;
}

class Compiler {
  readonly #source: string;
  readonly #name: string;
  #at = 0;
  #token = '';
  /** Local variables and their names in JavaScript, which are unique. */
  #scopes: Map<string, string>[] = [new Map(['KEYS', 'ARGV', 'redis'].map((name) => [name, name]))];
  #variables = 0;

  constructor(source: string, name: string) {
    this.#source = source;
    this.#name = name;
    this.#next();
  }

  compile(): string {
    const body = this.#block();
    if (this.#token !== '') this.#fail();
    const main = `() => { let t; ${body} return NOTHING; }`;
    return `const redis = commands(run); const main = ${main}; return main()[0];`;
  }

  // Tokens

  #fail(): never {
    const line = this.#source.slice(0, this.#at).split('\n').length;
    throw new SyntaxError(`${this.#name}: line ${line}: unsupported Lua near "${this.#token}"`);
  }
  /** Returns the current token and reads the next one. */
  #next(): string {
    const token = this.#token;
    SKIPPED.lastIndex = this.#at;
    SKIPPED.exec(this.#source);
    TOKEN.lastIndex = SKIPPED.lastIndex;
    const match = TOKEN.exec(this.#source);
    if (match === null) this.#fail();
    this.#token = match[0];
    this.#at = TOKEN.lastIndex;
    return token;
  }
  #accept(token: string): boolean {
    if (this.#token !== token) return false;
    this.#next();
    return true;
  }
  #expect(token: string): void {
    if (!this.#accept(token)) this.#fail();
  }
  #identifier(): string {
    if (!/^[A-Za-z_]/.test(this.#token) || KEYWORDS.has(this.#token)) this.#fail();
    return this.#next();
  }
  #list<T>(item: () => T): T[] {
    const items = [item()];
    while (this.#accept(',')) items.push(item());
    return items;
  }

  // Variables

  #declare(name: string): string {
    const js = `${name}_${this.#variables++}`;
    this.#scopes.at(-1)?.set(name, js);
    return js;
  }
  #find(name: string): string {
    const js = this.#scopes.findLast((scope) => scope.has(name))?.get(name);
    if (js === undefined && !Object.hasOwn(GLOBALS, name)) this.#fail();
    return js ?? name;
  }

  // Statements

  #block(): string {
    this.#scopes.push(new Map());
    let out = '';
    while (!BLOCK_ENDS.has(this.#token)) {
      const mustBeLast = this.#token === 'return' || this.#token === 'break';
      out += `${this.#statement()}\n`;
      if (mustBeLast && !BLOCK_ENDS.has(this.#token)) this.#fail();
    }
    this.#scopes.pop();
    return out;
  }
  #blockUntilEnd(): string {
    const body = this.#block();
    this.#expect('end');
    return body;
  }

  #statement(): string {
    if (this.#accept('local')) return this.#local();
    if (this.#accept('if')) return this.#if();
    if (this.#accept('for')) return this.#for();
    if (this.#accept('break')) return 'break;';
    if (this.#accept('do')) return `{ ${this.#blockUntilEnd()} }`;
    if (this.#accept('return')) {
      if (BLOCK_ENDS.has(this.#token)) return 'return NOTHING;';
      return `return ${several(this.#list(() => this.#expression()))};`;
    }
    if (this.#accept('while')) {
      const condition = truth(this.#expression());
      this.#expect('do');
      return `while (${condition}) { ${this.#blockUntilEnd()} }`;
    }
    const targets = this.#list(() => this.#operand());
    if (targets[0]?.type === 'several') return `${targets[0].js};`;
    for (const [i, { js }] of targets.entries()) {
      // In `i, list[i] = ...`, Lua would index with the old value, and JavaScript with the new one.
      const isUsedLater = targets.slice(i + 1).some((later) => later.js.split(/\W/).includes(js));
      if (isUsedLater || Object.hasOwn(GLOBALS, js)) this.#fail();
    }
    this.#expect('=');
    const { before, values } = this.#values(targets.length);
    return `{ ${before} ${targets.map(({ js }, i) => `${js} = ${values[i]};`).join(' ')} }`;
  }

  #local(): string {
    if (this.#accept('function')) {
      const name = this.#declare(this.#identifier());
      return `const ${name} = ${this.#function()};`;
    }
    const names = this.#list(() => this.#identifier());
    if (!this.#accept('=')) return `let ${names.map((name) => this.#declare(name)).join(', ')};`;
    const { before, values } = this.#values(names.length);
    const declarations = names.map((name, i) => `${this.#declare(name)} = ${values[i]}`);
    return `${before} let ${declarations.join(', ')};`;
  }

  /** Reads a list of expressions that are assigned to `count` variables, all at once. */
  #values(count: number): { readonly before: string; readonly values: readonly string[] } {
    const list = this.#list(() => this.#expression());
    if (count === 1 && list.length === 1) return { before: '', values: list.map(one) };
    const js = `v_${this.#variables++}`;
    if (list.at(-1)?.type === 'several' || list.length !== count) {
      return {
        before: `const ${js} = ${several(list)};`,
        values: Array.from({ length: count }, (_, i) => `${js}[${i}]`),
      };
    }
    const values = list.map((_, i) => `${js}_${i}`);
    return {
      before: `const ${list.map((value, i) => `${values[i]} = ${one(value)}`).join(', ')};`,
      values,
    };
  }

  #if(): string {
    const condition = truth(this.#expression());
    this.#expect('then');
    const then = `if (${condition}) { ${this.#block()} }`;
    if (this.#accept('elseif')) return `${then} else ${this.#if()}`;
    if (this.#accept('else')) return `${then} else { ${this.#blockUntilEnd()} }`;
    this.#expect('end');
    return then;
  }

  #for(): string {
    const names = this.#list(() => this.#identifier());
    this.#scopes.push(new Map());
    let head: string;
    let copy = '';
    if (this.#accept('=')) {
      const [from, to, step] = this.#list(() => this.#expression());
      if (from === undefined || to === undefined) this.#fail();
      const bounds = `let at = ${number(from)}, end = ${number(to)}`;
      const start = `${bounds}, step = ${step === undefined ? 1 : number(step)}`;
      head = `${start}; step > 0 ? at <= end : at >= end; at += step`;
      // An assignment to the variable does not affect the loop.
      copy = `let ${this.#declare(names[0] ?? '')} = at;`;
    } else {
      this.#expect('in');
      if (this.#token !== 'pairs' && this.#token !== 'ipairs') this.#fail();
      const iterator = one(this.#expression());
      head = `const [${names.map((name) => this.#declare(name)).join(', ')}] of ${iterator}`;
    }
    this.#expect('do');
    const body = this.#blockUntilEnd();
    this.#scopes.pop();
    return `for (${head}) { ${copy} ${body} }`;
  }

  // Expressions

  #function(): string {
    this.#scopes.push(new Map());
    this.#expect('(');
    const parameters =
      this.#token === ')'
        ? []
        : this.#list(() => (this.#accept('...') ? '...rest' : this.#declare(this.#identifier())));
    this.#expect(')');
    const body = this.#blockUntilEnd();
    this.#scopes.pop();
    return `((${parameters.join(', ')}) => { let t; ${body} return NOTHING; })`;
  }

  #expression(above = 0): Expression {
    let left = this.#unary();
    for (;;) {
      const operator = this.#token;
      const precedence = PRECEDENCE[operator] ?? 0;
      if (precedence <= above) return left;
      this.#next();
      // `..` is right-associative.
      left = binary(
        operator,
        left,
        this.#expression(operator === '..' ? precedence - 1 : precedence),
      );
    }
  }

  #unary(): Expression {
    if (this.#accept('not')) {
      const js = `!${truth(this.#expression(UNARY))}`;
      return { js, type: 'boolean', test: js };
    }
    if (this.#accept('#')) return { js: `length(${one(this.#expression(UNARY))})`, type: 'number' };
    if (this.#accept('-')) return { js: `(-${number(this.#expression(UNARY))})`, type: 'number' };
    return this.#operand();
  }

  #operand(): Expression {
    const token = this.#token;
    if (/^\d/.test(token)) return { js: this.#next(), type: 'number' };
    if (/^['"]/.test(token)) return { js: JSON.stringify(this.#next().slice(1, -1)) };
    if (this.#accept('nil')) return { js: 'undefined' };
    if (token === 'true' || token === 'false')
      return { js: this.#next(), type: 'boolean', test: token };
    if (this.#accept('...')) return { js: 'rest', type: 'several' };
    if (token === '{') return { js: this.#table() };
    if (this.#accept('function')) return { js: this.#function() };
    if (this.#accept('(')) return this.#suffixes(this.#parenthesized());
    return this.#suffixes({ js: this.#find(this.#identifier()) });
  }

  /** Reads what follows an opening parenthesis. Parentheses keep the first of several values. */
  #parenthesized(): Expression {
    const inner = this.#expression();
    this.#expect(')');
    return inner.type === 'several' ? { js: one(inner) } : { ...inner, js: `(${inner.js})` };
  }

  /** Reads the fields, indexes and calls that follow an operand. */
  #suffixes(operand: Expression): Expression {
    let value = operand;
    for (;;) {
      if (this.#accept('.')) value = { js: `toTable(${one(value)}).$${this.#identifier()}` };
      else if (this.#accept('[')) {
        const index = this.#expression();
        const key = index.type === 'number' ? index.js : `keyOf(${one(index)})`;
        value = { js: `toTable(${one(value)})[${key}]` };
        this.#expect(']');
      } else if (this.#accept('(')) {
        const args = this.#token === ')' ? [] : this.#list(() => this.#expression());
        value = { js: `${one(value)}(${args.map(spread).join(', ')})`, type: 'several' };
        this.#expect(')');
      } else return value;
    }
  }

  #table(): string {
    this.#expect('{');
    const fields: string[] = [];
    const items: Expression[] = [];
    while (!this.#accept('}')) {
      if (/^\s*=(?!=)/.test(this.#source.slice(this.#at, this.#at + 9))) {
        const name = this.#identifier();
        this.#expect('=');
        fields.push(`$${name}: ${one(this.#expression())}`);
      } else {
        items.push(this.#expression());
      }
      if (this.#token !== '}') this.#expect(',');
    }
    if (fields.length === 0) return `[${['undefined', ...items.map(spread)].join(', ')}]`;
    if (items.length > 0) this.#fail();
    return `{ ${fields.join(', ')} }`;
  }
}

function one({ js, type }: Expression): string {
  return type === 'several' ? `${js}[0]` : js;
}

function spread(value: Expression, i: number, all: readonly Expression[]): string {
  return value.type === 'several' && i === all.length - 1 ? `...${value.js}` : one(value);
}

function several(list: readonly Expression[]): string {
  return list.length === 1 && list[0]?.type === 'several'
    ? list[0].js
    : `[${list.map(spread).join(', ')}]`;
}

function truth(value: Expression): string {
  return value.test ?? `isTrue(${one(value)})`;
}

function number(value: Expression): string {
  return value.type === 'number' ? value.js : `toNumber(${one(value)})`;
}

function comparable(value: Expression): string {
  return value.type === 'number' ? value.js : `toComparable(${one(value)})`;
}

function binary(operator: string, left: Expression, right: Expression): Expression {
  switch (operator) {
    case 'and':
    case 'or': {
      const isAnd = operator === 'and';
      const test = `(${truth(left)} ${isAnd ? '&&' : '||'} ${truth(right)})`;
      if (left.type === 'boolean' && right.type === 'boolean')
        return { js: test, type: 'boolean', test };
      const choice = isAnd ? `${one(right)} : t` : `t : ${one(right)}`;
      return { js: `(isTrue(t = ${one(left)}) ? ${choice})`, test };
    }
    case '..':
      return { js: `(toText(${one(left)}) + toText(${one(right)}))` };
    case '%':
      return { js: `modulo(${number(left)}, ${number(right)})`, type: 'number' };
    case '+':
    case '-':
    case '*':
    case '/':
      return { js: `(${number(left)} ${operator} ${number(right)})`, type: 'number' };
    case '==':
    case '~=': {
      const js = `(${one(left)} ${operator === '==' ? '===' : '!=='} ${one(right)})`;
      return { js, type: 'boolean', test: js };
    }
    default: {
      const js = `(${comparable(left)} ${operator} ${comparable(right)})`;
      return { js, type: 'boolean', test: js };
    }
  }
}
