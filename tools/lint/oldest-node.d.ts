/**
 * Additions to the types of Node.js 22.13, against which tsconfig.src.json checks src/. Declare an
 * API of a later release as optional, so that the compiler demands a check before each use.
 */

declare namespace NodeJS {
  interface Process {
    /** Since Node.js 22.15. */
    execve?(file: string, args?: readonly string[], env?: ProcessEnv): never;
  }

  /** Node.js 22.13 has this function, but its types have no name for it. */
  type GCFunction = (options?: boolean | object) => void;
}

declare module 'zlib' {
  /** Since Node.js 22.15. */
  const createZstdDecompress: ((options?: ZstdOptions) => Gunzip) | undefined;
  interface ZstdOptions {
    params?: Record<number, number | boolean> | undefined;
  }
  namespace constants {
    const ZSTD_d_windowLogMax: number | undefined;
  }
}

declare module 'http' {
  /** Node.js 22.13 has these options, but its types omit them. */
  interface ServerOptions {
    headersTimeout?: number | undefined;
    requireHostHeader?: boolean | undefined;
  }
}

declare module 'tls' {
  /** Node.js 22.13 accepts a DataView, but its types do not. */
  function connect(
    options: Omit<ConnectionOptions, 'ALPNProtocols'> & { ALPNProtocols: DataView },
  ): TLSSocket;
}
