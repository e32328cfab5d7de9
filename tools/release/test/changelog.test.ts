/** A release gets its own section of the changelog, which becomes its notes. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { changesOf, UNRELEASED, withRelease } from '../changelog.ts';

const DATE = '2027-02-01';
const EARLIER = '## [0.2.0] - 2027-01-09\n\n### Added\n\n- Teams.\n\n## [0.1.0] - 2027-01-05\n';
const FIX = '### Fixed\n\n- A loss.';
const EMPTY = `# Changelog\n\n## [Unreleased]\n\n${EARLIER}`;
const FILLED = `# Changelog\n\n## [Unreleased]\n\n${FIX}\n\n${EARLIER}`;

describe('the changelog', () => {
  it('gives the changes of one version, whatever is unreleased', () => {
    for (const changelog of [EMPTY, FILLED])
      assert.equal(changesOf(changelog, '0.2.0'), '### Added\n\n- Teams.');
  });

  it('distinguishes an empty section from a missing section', () => {
    assert.equal(changesOf(EMPTY, UNRELEASED), '');
    assert.equal(changesOf(EMPTY, '0.3.0'), undefined);
  });

  it('moves the unreleased changes under a dated heading, and keeps an empty section', () => {
    assert.equal(
      withRelease(FILLED, '0.3.0', DATE),
      `# Changelog\n\n## [Unreleased]\n\n## [0.3.0] - ${DATE}\n\n${FIX}\n\n${EARLIER}`,
    );
  });

  it('keeps the heading that a version already has', () => {
    assert.equal(withRelease(EMPTY, '0.2.0', DATE), EMPTY);
  });

  it('refuses a release without changes', () => {
    for (const changelog of [EMPTY, EARLIER])
      assert.throws(() => withRelease(changelog, '0.3.0', DATE), /has no changes for 0\.3\.0/);
  });

  it('refuses a release whose section would lack the unreleased changes', () => {
    assert.throws(() => withRelease(FILLED, '0.2.0', DATE), /already has a section for 0\.2\.0/);
  });

  it('of the repository has headings that a release can read', () => {
    const changelog = readFileSync(new URL('../../../CHANGELOG.md', import.meta.url), 'utf8');
    const [first, ...versions] = changelog.match(/^## .*/gm) ?? [];
    assert.equal(first, '## [Unreleased]');
    for (const heading of versions) assert.match(heading, /^## \[[\d.]+\] - \d{4}-\d\d-\d\d$/);
  });
});
