/** Fuzzes the REST transport: a damaged reply is decoded, or rejected without being quoted. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { restTransport } from "leasehold-wasm";

import { scaled, seededRandom } from "./helpers.mjs";

const SEEDS = [
  '[{"result":"UE9ORw=="}]',
  '[{"result":[1,null,["YQ==","OK",-7]]}]',
  '[{"error":"ERR no"},{"result":0}]',
];
const FRAGMENTS = ["", "[", "]", "{}", "null", "true", "1e999", "0.5", '"é"', '"\\u001b"', ","];

test("damaged REST replies are never quoted", async () => {
  const random = seededRandom();
  const pick = (items: string[]) => items[Math.floor(random() * items.length)] ?? "";
  const mutate = (token: string) => (random() < 0.08 ? pick(FRAGMENTS) : token);
  for (let round = 0; round < scaled(500, 50_000); round++) {
    const body = pick(SEEDS).replace(/"[^"]*"|\w+|./g, mutate);
    const fetch = async () => new Response(body);
    const connection = restTransport({ url: "https://host", fetch }).open();
    await connection.send([["PING"]], new AbortController().signal).then(
      (replies) => assert.equal(replies.length, JSON.parse(body).length, body),
      (error: Error) => assert.match(error.message, /^the response of host is not in [\w ]+$/),
    );
  }
});
