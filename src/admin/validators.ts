/** Compiles the schemas of the admin API's requests, with Fastify's own compiler. */
import type { BuildCompilerFromPool } from '@fastify/ajv-compiler';
import { AjvCompiler } from '@fastify/ajv-compiler';

/**
 * Compiling all schemas takes a quarter of an instance's start. An instance that serves clients
 * does it at the start, because compiling one schema blocks the event loop.
 */
export type Compilation = 'at-start' | 'on-first-use';

type Validator = ReturnType<ReturnType<BuildCompilerFromPool>>;

/** Returns the value for Fastify's option `buildValidator`. */
export function validatorBuilder(compilation: Compilation): BuildCompilerFromPool {
  const build = AjvCompiler();
  if (compilation === 'at-start') return build;

  return (sharedSchemas, options) => (route) => {
    let validate: Validator | undefined;
    const compiled = (): Validator => {
      validate ??= build(sharedSchemas, options)(route);
      return validate;
    };
    const validateLazily = (data: unknown) => compiled()(data);
    const errors = { get: () => compiled().errors };
    return Object.defineProperty(validateLazily, 'errors', errors) as Validator;
  };
}
