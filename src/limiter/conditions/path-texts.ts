/** The texts that conditions compare for `path` and `param`. All rules share them. */
import { percentDecoded } from '../../base/text/percent-decoding.ts';
import { foldedPiece } from '../../request/folded.ts';
import { escapeValue } from '../../request/keys/key-text.ts';
import type { LimitedRequest } from '../../request/limited-request.ts';
import type { NormalPath } from '../../request/normalize-path.ts';
import { allReadingsOf, hasPlainSegments } from '../../request/path-readings.ts';

/** A value in the two forms that `match` compares with its patterns. */
export interface ComparedText {
  /** The value in the spelling of keys. */
  readonly text: string;
  /** The {@link foldedText} of `text`. */
  readonly plain: string;
}

const PIECE_LENGTH = 512;
/** A piece ends before a dot or slash, so that it divides no character and no escape. */
const PIECE = new RegExp(`.{1,${PIECE_LENGTH}}[^./]*`, 'gs');

/** Decodes the text of a key before it removes the case, because `É` and `é` have other escapes. */
export function foldedText(text: string): string {
  return caseless(percentDecoded(text)).trim();
}

function caseless(piece: string): string {
  return withOneSigma(foldedPiece(piece));
}

/**
 * In lower case, `Σ` is `ς` at the end of a word and `σ` elsewhere. With only one of these letters,
 * a folded text does not depend on where it was divided.
 */
export function withOneSigma(text: string): string {
  return text.replaceAll('ς', 'σ');
}

/** Computes each text of one path when the first rule needs it. */
export class PathTexts {
  /**
   * Only the texts of the latest path are kept. Those of a hostile path take megabytes, which must
   * not stay with each request in flight.
   */
  static #latest: PathTexts | undefined;

  readonly #path: NormalPath;
  readonly #key: string;
  #readings: readonly ComparedText[] | undefined;
  #readingsOfAsset: readonly ComparedText[] | undefined;
  #asSent: string | undefined;
  readonly #params = new Map<readonly string[], readonly ComparedText[]>();
  readonly #foldedReading = piecewise((piece) => caseless(percentDecoded(piece)));
  readonly #foldedValue = piecewise(caseless);
  readonly #escapedValue = piecewise(escapeValue);

  /** Returns the texts of the path of a request. */
  static of({ spellings, path: key }: LimitedRequest): PathTexts {
    const latest = PathTexts.#latest;
    if (latest !== undefined && latest.#path === spellings && latest.#key === key) return latest;

    PathTexts.#latest = new PathTexts(spellings, key);
    return PathTexts.#latest;
  }

  private constructor(path: NormalPath, key: string) {
    this.#path = path;
    this.#key = key;
  }

  /** The key of the path, and all its readings with and without a slash at the end. */
  get readings(): readonly ComparedText[] {
    this.#readings ??= [
      this.#textOf(this.#key),
      ...allReadingsOf(this.#path).flatMap((text) => {
        const plain = this.#foldedReading(text);
        return [
          { text, plain: plain.trim() },
          { text: `${text}/`, plain: `${plain}/` },
        ];
      }),
    ];
    return this.#readings;
  }

  /**
   * The {@link readings} of an asset, without the directories that they would name if its suffix
   * were removed: `/vendor.js` is read as `/vendor`, but not as `/vendor/`.
   */
  get readingsOfAsset(): readonly ComparedText[] {
    const withSlash = `${(this.#path.loose ?? this.#path).match}/`;
    this.#readingsOfAsset ??= this.readings.filter(
      ({ text }) => !text.endsWith('/') || text.toLowerCase() === withSlash,
    );
    return this.#readingsOfAsset;
  }

  /** The decoded path with its case, or `undefined` if upstreams find different segments in it. */
  get asSent(): string | undefined {
    if (hasPlainSegments(this.#path)) this.#asSent ??= percentDecoded(this.#path.match);
    return this.#asSent;
  }

  /** Returns the texts of a named segment, for the result of `LimitedRequest.paramValues`. */
  ofParam(values: readonly string[]): readonly ComparedText[] {
    const texts = this.#params.get(values) ?? values.map((value) => this.#textOf(value));
    this.#params.set(values, texts);
    return texts;
  }

  #textOf(value: string): ComparedText {
    return { text: this.#escapedValue(value), plain: this.#foldedValue(value).trim() };
  }
}

/**
 * Returns a function that converts a long text in pieces, and each distinct piece only once. The
 * readings of a long path differ in few characters, so they share most of their pieces.
 */
function piecewise(convert: (piece: string) => string): (text: string) => string {
  let converted: Map<string, string> | undefined;
  const convertOnce = (piece: string): string => {
    converted ??= new Map();
    const result = converted.get(piece) ?? convert(piece);
    converted.set(piece, result);
    return result;
  };
  return (text) => (text.length <= PIECE_LENGTH ? convert(text) : text.replace(PIECE, convertOnce));
}
