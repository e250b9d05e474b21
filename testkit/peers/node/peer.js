// `peer.js LIBRARY URL`: runs a third-party lock library, and executes commands from standard input.
// The protocol is described in ../README.md.

import { createRequire } from 'node:module'
import { createInterface } from 'node:readline'

// Use CommonJS, because the ES module of redlock 5 cannot be imported by name.
const require = createRequire(import.meta.url)
const { Redis } = require('ioredis')
const { Mutex } = require('redis-semaphore')

// Redlock's default delay between attempts, in milliseconds.
const RETRY = { delay: 200, jitter: 100 }

function rejectUnsupported(ttl, renewed) {
  if (!ttl) throw new Error('the library requires a ttl')
  if (renewed) throw new Error('the library renews automatically only while it runs a callback')
}

// Converts a wait to a retry count, because redlock has no timeout.
const retries = wait => Math.ceil(wait / RETRY.delay)

class Redlock5 {
  static package = 'redlock'
  #redlock
  #lock

  constructor(client) {
    const { default: Redlock } = require('redlock')
    this.#redlock = new Redlock([client])
  }

  async acquire(name, ttl, wait, renewed) {
    rejectUnsupported(ttl, renewed)
    const settings = { retryCount: retries(wait), retryDelay: RETRY.delay, retryJitter: RETRY.jitter }
    try {
      this.#lock = await this.#redlock.acquire([name], ttl, settings)
    } catch (error) {
      await rethrowUnlessConflict(error)
      return false
    }
    return true
  }

  async release() {
    return await wasStillHeld(this.#redlock.release(this.#lock, { retryCount: 0 }))
  }

  async extend(ttl) {
    try {
      this.#lock = await this.#redlock.extend(this.#lock, ttl, { retryCount: 0 })
    } catch (error) {
      await rethrowUnlessConflict(error)
      return false
    }
    return true
  }
}

class Redlock4 {
  static package = 'redlock-4'
  #client
  #lock

  constructor(client) {
    this.#client = client
  }

  async acquire(name, ttl, wait, renewed) {
    rejectUnsupported(ttl, renewed)
    const Redlock = require('redlock-4')
    const settings = { retryCount: retries(wait), retryDelay: RETRY.delay, retryJitter: RETRY.jitter }
    const redlock = new Redlock([this.#client], settings)
    let failure
    redlock.on('clientError', error => (failure = error))
    try {
      this.#lock = await redlock.lock(name, ttl)
    } catch (error) {
      if (error.name !== 'LockError' || failure) throw failure ?? error
      return false
    }
    return true
  }

  async release() {
    return await wasStillHeld(this.#lock.unlock())
  }

  async extend(ttl) {
    return await wasStillHeld(this.#lock.extend(ttl))
  }
}

class RedisSemaphore {
  static package = 'redis-semaphore'
  #client
  #mutex

  constructor(client) {
    this.#client = client
  }

  async acquire(name, ttl, wait, renewed) {
    if (!ttl) throw new Error('the library requires a ttl')
    this.#mutex = new Mutex(this.#client, name, {
      lockTimeout: ttl,
      // For a wait of 0, limit the attempts instead, because `acquireTimeout: 0` makes no attempt.
      acquireTimeout: wait || 60_000,
      acquireAttemptsLimit: wait ? Number.POSITIVE_INFINITY : 1,
      ...(renewed ? {} : { refreshInterval: 0 }),
      // By default a lost lock causes an unhandled rejection, but the tests expect losses.
      onLockLost: () => {},
    })
    return await this.#mutex.tryAcquire()
  }

  // Returns undefined unless a renewal has detected a loss, because `release` reports no result.
  async release() {
    const wasAcquired = this.#mutex.isAcquired
    await this.#mutex.release()
    return wasAcquired ? undefined : false
  }

  async extend() {
    throw new Error('the library does not support manual extension')
  }
}

// Returns true if the promise resolves, and false if it rejects because the lock is not held.
async function wasStillHeld(promise) {
  try {
    await promise
  } catch (error) {
    await rethrowUnlessConflict(error)
    return false
  }
  return true
}

// Rethrows the error unless it means that the lock is busy or not held. Redlock 5 wraps connection
// errors in the same error type, and keeps the causes in the votes of each attempt.
async function rethrowUnlessConflict(error) {
  if (!['ExecutionError', 'LockError'].includes(error.name)) throw error
  if (!Array.isArray(error.attempts)) return
  for (const attempt of error.attempts) {
    for (const reason of (await attempt).votesAgainst.values()) {
      if (reason.name !== 'ResourceLockedError') throw reason
    }
  }
}

async function execute(peer, [command, ...rest]) {
  if (command === 'acquire') {
    const [name, ttl, wait, renewed] = rest
    return (await peer.acquire(name, +ttl, +wait, renewed === 'renewed')) ? 'held' : 'busy'
  }
  if (command === 'release') {
    const wasHeld = await peer.release()
    return wasHeld === undefined ? 'unknown' : wasHeld ? 'released' : 'not-held'
  }
  if (command === 'extend') {
    return (await peer.extend(+rest[0])) ? 'extended' : 'not-held'
  }
  throw new Error(`unknown command: ${command}`)
}

const libraries = {
  'node-redlock': Redlock5,
  'node-redlock-4': Redlock4,
  'redis-semaphore': RedisSemaphore,
}
const [library, url] = process.argv.slice(2)
const Library = libraries[library]
const client = new Redis(url)
await client.ping()
const peer = new Library(client)
const { dependencies } = require('./package.json')
console.log(`ready ${dependencies[Library.package].replace(/.*@/, '')}`)
for await (const line of createInterface({ input: process.stdin })) {
  let response
  try {
    response = await execute(peer, line.split(' '))
  } catch (error) {
    response = `error ${error.name}: ${error.message}`.replaceAll('\n', ' ')
  }
  console.log(response)
}
process.exit(0)
