import assert from 'node:assert/strict';
import { createDecipheriv, createHmac } from 'node:crypto';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import { WireError } from '../../../../src/base/errors.ts';
import { seededRandom } from '../../../../src/base/random.ts';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import type { Opened, Rejected } from '../../../../src/extensions/peers/wire/envelope.ts';
import { Envelope, envelopeBytes } from '../../../../src/extensions/peers/wire/envelope.ts';
import { chosenSeed, randomRuns } from '../../../support/inputs/random-runs.ts';

const A = { address: '10.0.0.1:7946', incarnation: 1_700_000_000_000 };
const B = { address: 'gateway-2.example:7946', incarnation: 1_700_000_000_500 };
const C = { address: '[2001:db8::3]:7946', incarnation: 1 };
const SECRET = 'correct horse battery staple';
const PAYLOAD = Buffer.from('payload');

function pair() {
  const clock = new VirtualClock();
  return { clock, a: new Envelope(A, [SECRET], clock), b: new Envelope(B, [SECRET], clock) };
}
function opened(result: Opened | Rejected): Opened {
  if ('rejected' in result) assert.fail(`rejected: ${result.rejected}`);
  return result;
}
function reason(result: Opened | Rejected): string {
  return 'rejected' in result ? result.rejected : 'opened';
}

describe('the envelope', () => {
  it('contains any payload and the sender', () => {
    const { clock, a, b } = pair();
    fc.assert(
      fc.property(
        fc.uint8Array({ maxLength: 10_000 }),
        fc.nat({ max: 255 }),
        fc.constantFrom('message' as const, 'request' as const, 'hello' as const),
        fc.boolean(),
        (payload, subject, kind, isAddressed) => {
          const sealed = a.seal(kind, subject, payload, isAddressed ? B.address : undefined);
          assert.ok(sealed.bytes.length <= payload.length + envelopeBytes(A));
          const { from, payload: received, ...rest } = opened(b.open(sealed.bytes));
          assert.deepEqual(from, A);
          assert.deepEqual([...received], [...payload]);
          assert.deepEqual(rest, {
            kind,
            subject,
            isAddressed,
            time: clock.now(),
            tag: sealed.tag,
          });
        },
      ),
    );
  });

  it('encodes version 2 as the format describes it', () => {
    const { a } = pair();
    a.seal('hello', 0, PAYLOAD);
    const { bytes } = a.seal('message', 3, Buffer.from('abc'), B.address);
    assert.equal(bytes.toString('hex', 0, 3), 'e20403');
    assert.equal(bytes.toString('hex', 19, 22), '000001');

    const nonce = Buffer.from('000000000000000000000001', 'hex');
    const decipher = createDecipheriv('aes-256-gcm', derived(bytes.subarray(3, 19)), nonce);
    decipher.setAAD(Buffer.concat([bytes.subarray(0, 22), Buffer.from(B.address)]));
    decipher.setAuthTag(bytes.subarray(-16));
    const plaintext = Buffer.concat([decipher.update(bytes.subarray(22, -16)), decipher.final()]);

    const sender = `0d${Buffer.from(A.address).toString('hex')}80d095ffbc31`;
    assert.equal(plaintext.toString('hex'), `${sender}0180d095ffbc31616263`);
  });

  it('never repeats a salt and a counter, whatever the kind, the secrets or the process', () => {
    const { clock, a, b } = pair();
    const twin = new Envelope(A, [SECRET], clock);
    const nonces: string[] = [];
    for (const secrets of [[SECRET], [SECRET], ['another secret', SECRET], [SECRET]]) {
      for (const sender of [a, twin]) {
        sender.useSecrets(secrets);
        const request = opened(sender.open(b.seal('request', 1, PAYLOAD).bytes));
        const sealed = [
          ...(['message', 'request', 'hello'] as const).map((kind) =>
            sender.seal(kind, 1, PAYLOAD),
          ),
          sender.sealResponse(request, PAYLOAD),
          sender.sealResponse(request, PAYLOAD),
        ];
        nonces.push(...sealed.map(({ bytes }) => bytes.toString('hex', 3, 22)));
      }
    }
    assert.equal(new Set(nonces).size, nonces.length);
  });

  it('rejects an address that cannot be encoded', () => {
    for (const address of ['', 'a b:1', 'ä:1', 'x'.repeat(256)]) {
      assert.throws(
        () => new Envelope({ address, incarnation: 1 }, [SECRET], new VirtualClock()),
        WireError,
      );
    }
  });
});

describe('a list of secrets', () => {
  const NEW = 'the secret that replaces it';
  const STEPS = [[SECRET], [SECRET, NEW], [NEW, SECRET], [NEW]];

  it('lets instances talk if they are at most one step of a rotation apart', () => {
    const clock = new VirtualClock();
    const canTalk = (ofA: string[], ofB: string[]): boolean => {
      const a = new Envelope(A, ofA, clock);
      const b = new Envelope(B, ofB, clock);
      const request = a.seal('request', 1, PAYLOAD, B.address);
      const received = b.open(request.bytes);
      if ('rejected' in received) return false;
      return reason(a.openResponse(b.sealResponse(received, PAYLOAD).bytes, request)) === 'opened';
    };

    for (const [i, ofA] of STEPS.entries()) {
      for (const [j, ofB] of STEPS.entries())
        assert.equal(canTalk(ofA, ofB), Math.abs(i - j) <= 1, `steps ${i} and ${j}`);
    }
  });

  it('stops accepting a secret that is removed, and forgets no sequence number', () => {
    const { a, b } = pair();
    const { bytes } = a.seal('message', 1, PAYLOAD);
    assert.equal(reason(b.open(bytes)), 'opened');
    b.useSecrets([NEW]);
    assert.equal(reason(b.open(a.seal('message', 1, PAYLOAD).bytes)), 'unauthenticated');
    b.useSecrets([NEW, SECRET]);
    assert.equal(reason(b.open(bytes)), 'replayed');
    assert.equal(reason(b.open(a.seal('message', 1, PAYLOAD).bytes)), 'opened');
  });

  it('accepts a message with the second secret only once', () => {
    const { a, clock } = pair();
    const b = new Envelope(B, [NEW, SECRET], clock);
    const { bytes } = a.seal('message', 1, PAYLOAD);
    assert.deepEqual([reason(b.open(bytes)), reason(b.open(bytes))], ['opened', 'replayed']);
  });
});

describe('an envelope is rejected', () => {
  it('if it was sealed with another secret', () => {
    const { clock, b } = pair();
    const stranger = new Envelope(A, [`${SECRET}!`], clock);
    assert.equal(reason(b.open(stranger.seal('message', 1, PAYLOAD).bytes)), 'unauthenticated');
  });

  it('if any bit or part is changed, and the original is still accepted afterwards', () => {
    const { a, b } = pair();
    const { bytes } = a.seal('message', 1, PAYLOAD);
    for (let bit = 0; bit < bytes.length * 8; bit++) {
      const changed = Buffer.from(bytes);
      changed[bit >> 3] = (changed[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      assert.match(reason(b.open(changed)), /^(unauthenticated|malformed|version)$/, `bit ${bit}`);
    }
    for (let length = 0; length < bytes.length; length++) {
      assert.match(reason(b.open(bytes.subarray(0, length))), /^(unauthenticated|malformed)$/);
    }
    assert.equal(reason(b.open(Buffer.concat([bytes, Buffer.of(0)]))), 'unauthenticated');
    assert.equal(reason(b.open(bytes)), 'opened');
  });

  it('without exceptions or side effects for random inputs', () => {
    const { a, b } = pair();
    const random = seededRandom(chosenSeed);
    const counts = new Map<string, number>();
    const template = a.seal('message', 1, PAYLOAD).bytes;
    for (let i = 0; i < randomRuns(100_000); i++) {
      const bytes = Buffer.from(template.subarray(0, random.below(template.length + 1)));
      for (let j = random.below(4) + 1; j > 0 && bytes.length > 0; j--) {
        bytes[random.below(bytes.length)] = random.below(256);
      }
      if (i % 3 === 0) for (let j = 0; j < bytes.length; j++) bytes[j] = random.below(256);
      if (bytes.equals(template)) continue;
      const why = reason(b.open(bytes));
      counts.set(why, (counts.get(why) ?? 0) + 1);
    }
    assert.deepEqual([...counts.keys()].sort(), ['malformed', 'unauthenticated', 'version']);
    assert.equal(reason(b.open(template)), 'opened');
  });

  it('if it has a later version', () => {
    const { a, b } = pair();
    const { bytes } = a.seal('message', 1, PAYLOAD);
    bytes[0] = 0xe3;
    assert.equal(reason(b.open(bytes)), 'version');
  });

  it('if it has version 1, even if it is shorter than any message of this version', () => {
    const greeting = Buffer.alloc(36).fill(0xe1, 0, 1);
    assert.equal(reason(pair().b.open(greeting)), 'version');
  });

  it('if it is replayed, also out of order', () => {
    const { a, b } = pair();
    const sealed = Array.from({ length: 500 }, () => a.seal('message', 1, PAYLOAD).bytes).reverse();
    for (const bytes of sealed) assert.equal(reason(b.open(bytes)), 'opened');
    for (const bytes of sealed) assert.equal(reason(b.open(bytes)), 'replayed');
  });

  it('if at least 8,192 later messages have arrived', () => {
    const { a, b } = pair();
    const late = a.seal('message', 1, PAYLOAD).bytes;
    const request = a.seal('request', 1, PAYLOAD).bytes;
    for (let i = 0; i < 8_192; i++) b.open(a.seal('message', 1, PAYLOAD).bytes);
    assert.equal(reason(b.open(late)), 'replayed');
    assert.equal(
      reason(b.open(request)),
      'opened',
      'requests are slower, and have their own window',
    );
    assert.equal(reason(b.open(request)), 'replayed');
  });

  it('if it is from before a restart of its sender', () => {
    const { clock, a, b } = pair();
    const old = a.seal('message', 1, PAYLOAD).bytes;
    const restarted = new Envelope({ ...A, incarnation: A.incarnation + 1 }, [SECRET], clock);
    assert.equal(reason(b.open(restarted.seal('message', 1, PAYLOAD).bytes)), 'opened');
    assert.equal(reason(b.open(old)), 'replayed');
    assert.equal(reason(b.open(a.seal('message', 1, PAYLOAD).bytes)), 'replayed');
    assert.equal(reason(b.open(restarted.seal('message', 1, PAYLOAD).bytes)), 'opened');
  });

  it('until 20 s after the last message of a later incarnation, if a clock went back', () => {
    const { clock, a, b } = pair();
    const future = new Envelope({ ...A, incarnation: A.incarnation + 1e9 }, [SECRET], clock);
    const recorded = future.seal('message', 1, PAYLOAD).bytes;
    assert.equal(reason(b.open(recorded)), 'opened');
    for (let s = 0; s < 20; s++) {
      clock.advance(1_000);
      assert.equal(reason(b.open(a.seal('message', 1, PAYLOAD).bytes)), 'replayed');
    }
    clock.advance(1_100);
    assert.equal(reason(b.open(a.seal('message', 1, PAYLOAD).bytes)), 'opened');
    assert.equal(
      reason(b.open(recorded)),
      'clock',
      'the forgotten incarnation is too old to be replayed',
    );
  });

  it('if the clock of its sender is off by more than 10 s, and the sender is reported', () => {
    for (const [off, expected] of [
      [10_000, 'opened'],
      [-10_000, 'opened'],
      [10_001, 'clock'],
      [-10_001, 'clock'],
    ] as const) {
      const { clock, b } = pair();
      const theirs = new VirtualClock(clock.now() + off);
      const result = b.open(new Envelope(A, [SECRET], theirs).seal('message', 1, PAYLOAD).bytes);
      assert.equal(reason(result), expected, `${off} ms`);
      assert.deepEqual(result.from, A);
    }
  });

  it('if it is a message of the recipient itself', () => {
    const { a } = pair();
    assert.equal(reason(a.open(a.seal('message', 1, PAYLOAD).bytes)), 'replayed');
    assert.equal(
      reason(a.open(a.seal('request', 1, PAYLOAD).bytes)),
      'opened',
      'the instance uses another of its own names',
    );
  });

  it('if it is addressed to another instance', () => {
    const { clock, a, b } = pair();
    const c = new Envelope(C, [SECRET], clock);
    const toB = a.seal('message', 1, PAYLOAD, B.address).bytes;
    assert.equal(reason(c.open(toB)), 'unauthenticated');
    toB[1] = 0;
    assert.equal(reason(c.open(toB)), 'unauthenticated');
    toB[1] = 4;
    assert.equal(reason(b.open(toB)), 'opened');
    const toAll = a.seal('message', 1, PAYLOAD).bytes;
    assert.equal(reason(b.open(toAll)), 'opened');
    assert.equal(reason(c.open(toAll)), 'opened');
  });

  it('if it is a response to another request or to none', () => {
    const { a, b } = pair();
    const first = a.seal('request', 2, PAYLOAD);
    const second = a.seal('request', 2, PAYLOAD);
    const response = b.sealResponse(opened(b.open(first.bytes)), Buffer.from('so')).bytes;
    assert.equal(reason(a.openResponse(response, second)), 'unauthenticated');
    assert.equal(reason(a.open(response)), 'malformed');
    assert.equal(reason(a.openResponse(first.bytes, first)), 'malformed');
    const received = opened(a.openResponse(response, first));
    assert.deepEqual(
      [received.from, received.kind, received.subject, String(received.payload)],
      [B, 'response', 2, 'so'],
    );
  });
});

function derived(salt: Buffer): Buffer {
  // RFC 5869: extract, then the first block of expand.
  const extracted = createHmac('sha256', salt).update(SECRET).digest();
  return createHmac('sha256', extracted)
    .update('sluice peers, wire 2: AES-256-GCM')
    .update(Buffer.of(1))
    .digest();
}
