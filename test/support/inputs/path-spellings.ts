/** Request targets that some servers or frameworks treat as `/login`. */
export const LOGIN_SPELLINGS = {
  /** These use the counter of `/login`. */
  limited: [
    '/login',
    '/%6Cogin',
    '/./login',
    '/x/../login',
    '/x/%2e%2E/login',
    '//login',
    '/login?x=/',
    // Express, and ASP.NET Core
    '/login/',
    '/login//',
    '/LOGIN',
    '/%4c%4f%47%49%4e',
    '/Login/?x=1',
    // Servlet containers
    '/login;a=1',
    '/login;a=1/;b',
    '/;/login',
    '/;a=1/LOGIN;b=2',
    '/login%3Ba=1',
  ],
  /** These use that counter, too, but have the route of their own path. */
  covered: [
    // Rails, and Symfony
    '/login.json',
    '/Login%2Ex/;a=1.2',
    // Symfony, and Laravel
    '/index.php/login',
    '/App_dev.PHP/login.json',
    '/index.php%2Flogin',
    '/index.php/%2Flogin',
    // Formats with special characters
    '/login.%2Fx',
    '/login.a.b',
    '/login..',
    '/login.json/%2F',
    '/login.php%2F',
    '/login.php1',
    // Symfony
    '/index.phplogin',
  ],
  /** These get a 400, because frameworks disagree about their meaning. */
  rejected: [
    // `new URL(target, base)`, and IIS
    '/\\x/login',
    '/\\login',
    '/login\\',
    '/x/..\\login',
    '/login%5C',
    // Servlet containers
    '/x/..;/login',
    '/x/..;a=1/login',
    '/x/%2e%2E;/login',
    '/x/..%3b/login',
    '/.;/login',
    '/login;%2Fx',
    '/x/..;%2F..%2Flogin',
    // Frameworks that decode slashes
    '/login%2F',
    '/%2Flogin',
    '/x%2F..%2Flogin.json',
  ],
  /**
   * These are forwarded as `/x/login`. With repeated slashes, `new URL(target, base)` and PHP's
   * `parse_url` would treat `x` as the host and `/login` as the path.
   */
  forwarded: ['//x/login', '///x/login', '/.//x/login', '/a/..//x/login'],
} as const;
