/**
 * Reads and edits the text of CHANGELOG.md. Its first section is `## [Unreleased]`, which may be
 * empty, and each version has a section such as `## [0.2.0] - 2027-01-09`.
 */

export const UNRELEASED = 'Unreleased';

/**
 * Returns the text below the heading of a version or of {@link UNRELEASED}, without surrounding
 * white space. Returns `undefined` if the changelog has no such heading.
 */
export function changesOf(changelog: string, version: string): string | undefined {
  const section = changelog.split(/^## /m).find((text) => text.startsWith(`[${version}]`));
  return section?.replace(/^.*/, '').trim();
}

/**
 * Returns the changelog with the unreleased changes under a new heading for the version, and with
 * an empty section for the next changes. A version that already has its heading keeps it.
 *
 * @param date is the day of the release, such as `2027-01-09`
 * @throws Error if the version would have no changes, or if it has a heading that leaves some out
 */
export function withRelease(changelog: string, version: string, date: string): string {
  const heading = `## [${UNRELEASED}]`;
  const unreleased = changesOf(changelog, UNRELEASED);

  if (changesOf(changelog, version) !== undefined) {
    if (!unreleased) return changelog;
    throw new Error(
      `CHANGELOG.md already has a section for ${version}: ` +
        `move the changes under "${heading}" there, or choose a higher version`,
    );
  }

  if (!unreleased)
    throw new Error(`CHANGELOG.md has no changes for ${version}: list them under "${heading}"`);
  return changelog.replace(/^## \[Unreleased\]$/m, `${heading}\n\n## [${version}] - ${date}`);
}
