/** Most programs use many names and few sets of options, so the core parses each set once. */

import { ROOT, open } from "./messages.js";
import type { Handle } from "./native.js";
import * as protocol from "./protocol.js";

/** The cache is emptied when it has this many sets. */
const MAX_SETS = 256;

/** A node of a trie over the names and values of the options that are present. */
interface TrieNode {
  handle: Handle | undefined;
  readonly children: Map<unknown, TrieNode>;
}

const root: TrieNode = { handle: ROOT, children: new Map() };
let size = 0;

/** Returns the handle of `options`. `lock` is the name to put in errors. */
export function parseOptions(options: protocol.OptionsSpec, lock: string): Handle {
  if (size === MAX_SETS) {
    root.children.clear();
    size = 0;
  }
  let node = root;
  for (const name in options) {
    const value = options[name as keyof protocol.OptionsSpec];
    if (value !== undefined) {
      node = child(child(node, name), value);
    }
  }
  if (node.handle === undefined) {
    // Counted first, because invalid options have added nodes too.
    size += 1;
    node.handle = open(ROOT, protocol.parseOptions({ options }), lock);
  }
  return node.handle;
}

function child(parent: TrieNode, key: unknown): TrieNode {
  let node = parent.children.get(key);
  if (node === undefined) {
    node = { handle: undefined, children: new Map() };
    parent.children.set(key, node);
  }
  return node;
}
