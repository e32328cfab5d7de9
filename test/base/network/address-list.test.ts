import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AddressList } from '../../../src/base/network/address-list.ts';
import { runAtOnce } from '../../../src/base/steps.ts';

const parse = (text: string): AddressList => runAtOnce(AddressList.parse(text));

test('a list has addresses and networks, in any order, between comments', () => {
  const list = parse(
    '\uFEFF# Ranges\r\n9.9.9.9\r\n\r\n1.2.3.0/24 ; SBL1\n1.2.0.0/16\n 2A00:1450::/32#x\n::ffff:5.5.5.5',
  );

  for (const ip of ['9.9.9.9', '1.2.0.0', '1.2.255.255', '2a00:1450:ffff::1', '5.5.5.5']) {
    assert.ok(list.contains(ip), ip);
  }
  for (const ip of ['9.9.9.8', '9.9.9.10', '1.1.255.255', '1.3.0.0', '2a00:1451::', 'unix', '']) {
    assert.ok(!list.contains(ip), ip);
  }
});

test('an invalid line is reported with its number', () => {
  for (const entry of ['<html>', 'unix', '1.2.3', '1.2.3.4/33', '1.2.3.4 5.6.7.8']) {
    assert.throws(() => parse(`# Ranges\r\n\n${entry}\n`), /line 3 is not an IP address/, entry);
  }
});

test('only private and reserved networks can be wider than /5 or /16', () => {
  for (const entry of [
    '0.0.0.0/0',
    '16.0.0.0/4',
    '10.0.0.0/4',
    '::ffff:0:0/96',
    '::/0',
    '2a00::/15',
  ]) {
    assert.throws(() => parse(entry), /line 1 is a public network that is wider.*split it/, entry);
  }

  const list = parse('8.0.0.0/8\n2a00::/16\n224.0.0.0/3\nfc00::/7\n::/8');
  assert.ok(list.contains('8.1.1.1') && list.contains('fd00::1'));
  assert.ok(!list.contains('9.1.1.1'), 'an IPv6 network contains no IPv4 address');
});

test('a list may have the wide networks of a country', () => {
  const list = parse('6.0.0.0/7\n28.0.0.0/6\n16.0.0.0/5');
  for (const ip of ['7.255.255.255', '31.0.0.1', '23.255.255.255'])
    assert.ok(list.contains(ip), ip);
  assert.ok(!list.contains('24.0.0.0'));
});

test('a long list is parsed in many steps, and loses no entry', () => {
  // The factor shuffles the addresses.
  const networks = Array.from({ length: 20_000 }, (_, i) => (i * 7919) % 65_536).map(
    (n) => `11.${n >> 8}.${n & 255}`,
  );
  const steps = AddressList.parse(networks.map((each) => `${each}.1`).join('\n'));
  for (let i = 0; i < 20; i++) assert.ok(!steps.next().done);

  const list = runAtOnce(steps);
  assert.ok(networks.every((each) => list.contains(`${each}.1`) && !list.contains(`${each}.2`)));
});

test('a comment may have any bytes, but a list in UTF-16 is named as such', () => {
  const comment = Buffer.from('# M\xfcller \0\xff\n9.9.9.9 ; \xe9\n', 'latin1');
  assert.ok(parse(comment.toString()).contains('9.9.9.9'));

  for (const text of ['\ufeff9.9.9.9\r\n', '\ufeff# Ranges\r\n9.9.9.9', '# Ranges\n9.9.9.9']) {
    const bytes = Buffer.from(text, 'utf16le');
    assert.throws(() => parse(bytes.toString()), /save it as UTF-8/);
    assert.throws(() => parse(bytes.swap16().toString()), /save it as UTF-8/);
  }
});

test('an address after a semicolon is not dropped as a comment', () => {
  for (const line of ['1.2.3.4;5.6.7.8', '1.2.3.4; 5.6.7.0/24; 9.9.9.9']) {
    assert.throws(() => parse(`\n${line}`), /line 2 has several addresses/, line);
  }
  for (const line of [
    '1.2.3.4 ; 5.6.7.8',
    '1.2.3.4;1.2.3.4',
    '1.2.3.4;SBL1',
    ';5.6.7.8\n1.2.3.4',
  ]) {
    assert.ok(parse(line).contains('1.2.3.4'), line);
  }
});
