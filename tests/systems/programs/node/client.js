// What a program for Node.js does with ZooKeeper, by node-zookeeper-client. How it is called is told in clients.py.
'use strict';

const assert = require('node:assert/strict');
const fs = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const zookeeper = require('node-zookeeper-client');

const { ACL, CreateMode, Event, Exception, Id, Permission } = zookeeper;

/** The results of one of the library's functions; one that has several gives an array. */
function request(client, name, ...args) {
  return new Promise((resolve, reject) => {
    client[name](...args, (error, ...results) => {
      if (error) {
        reject(error);
      } else {
        resolve(results.length > 1 ? results : results[0]);
      }
    });
  });
}

/** A watch that is set by a read: its event, when the read has been answered. */
async function watch(client, name, path) {
  let event;
  const fired = new Promise((resolve) => {
    event = resolve;
  });
  const found = await request(client, name, path, event);
  return { found, fired };
}

async function refused(code, promise) {
  await assert.rejects(promise, (error) => error.getCode?.() === code);
}

async function connect(hosts, sessionTimeout) {
  const client = zookeeper.createClient(hosts, { sessionTimeout, spinDelay: 100 });
  const connected = new Promise((resolve) => {
    client.once('connected', resolve);
  });
  client.connect();
  await connected;
  return client;
}

/** The library has no `sync`: what another client has written is waited for, by its name, which can be read without permission. */
async function there(client, name) {
  // A server that lags may not have the parent either.
  while (!(await request(client, 'exists', '/node')) || !(await request(client, 'getChildren', '/node'))[0].includes(name)) {
    await sleep(10);
  }
}

async function operations(hosts) {
  const one = await connect(hosts, 30_000);
  const other = await connect(hosts, 30_000);

  await request(one, 'create', '/node');
  await refused(Exception.NODE_EXISTS, request(one, 'create', '/node'));
  await request(one, 'create', '/node/ephemeral', CreateMode.EPHEMERAL);
  await refused(Exception.NO_CHILDREN_FOR_EPHEMERALS, request(one, 'create', '/node/ephemeral/child'));
  const first = await request(one, 'create', '/node/n-', CreateMode.PERSISTENT_SEQUENTIAL);
  const second = await request(one, 'create', '/node/n-', CreateMode.EPHEMERAL_SEQUENTIAL);
  assert.deepEqual([first, second], ['/node/n-0000000001', '/node/n-0000000002']);
  await refused(Exception.NOT_EMPTY, request(one, 'remove', '/node', -1));
  await refused(Exception.NO_NODE, request(one, 'remove', '/node/none', -1));
  console.log('ok nodes');

  assert.equal((await request(one, 'setData', '/node', Buffer.from('a'), 0)).version, 1);
  await refused(Exception.BAD_VERSION, request(one, 'setData', '/node', Buffer.from('b'), 0));
  await refused(Exception.BAD_VERSION, request(one, 'remove', first, 7));
  assert.equal(String((await request(one, 'getData', '/node'))[0]), 'a');
  console.log('ok versions');

  await there(other, 'n-0000000002');
  const changed = await watch(other, 'getData', '/node');
  const children = await watch(other, 'getChildren', '/node');
  const created = await watch(other, 'exists', '/node/new');
  assert.ok(!created.found);
  await request(one, 'setData', '/node', Buffer.from('c'));
  await request(one, 'create', '/node/new');
  assert.equal((await changed.fired).getType(), Event.NODE_DATA_CHANGED);
  assert.equal((await children.fired).getType(), Event.NODE_CHILDREN_CHANGED);
  assert.equal((await created.fired).getType(), Event.NODE_CREATED);
  console.log('ok watches');

  const half = one.transaction().create('/node/multi').setData('/node', Buffer.from('d'), 7);
  await refused(Exception.BAD_VERSION, request(half, 'commit'));
  assert.ok(!(await request(one, 'exists', '/node/multi')));
  const whole = one.transaction().check('/node', 2).create('/node/multi').setData('/node', Buffer.from('d'), 2).remove('/node/new');
  const results = await request(whole, 'commit');
  assert.deepEqual([results.length, results[1].path, results[2].stat.version], [4, '/node/multi', 3]);
  console.log('ok multi');

  const secret = Buffer.from('me:secret');
  one.addAuthInfo('digest', secret);
  await request(one, 'create', '/node/mine', ACL.CREATOR_ALL_ACL);
  await there(other, 'mine');
  await refused(Exception.NO_AUTH, request(other, 'getData', '/node/mine'));
  other.addAuthInfo('digest', secret);
  await request(other, 'getData', '/node/mine');
  await request(other, 'setACL', '/node/mine', [new ACL(Permission.READ, Id.ANYONE_ID_UNSAFE)], 0);
  const [acl] = await request(other, 'getACL', '/node/mine');
  assert.deepEqual([acl.length, acl[0].permission], [1, Permission.READ]);
  await refused(Exception.NO_AUTH, request(one, 'setData', '/node/mine', Buffer.from('x')));
  console.log('ok acl');

  const gone = await watch(other, 'exists', '/node/ephemeral');
  assert.ok(gone.found);
  one.close();
  assert.equal((await gone.fired).getType(), Event.NODE_DELETED);
  other.close();
  console.log('ok sessions');
}

/** Asks again if the connection was lost before the answer. */
async function again(client, name, ...args) {
  for (;;) {
    try {
      return await request(client, name, ...args);
    } catch (error) {
      if (error.getCode?.() !== Exception.CONNECTION_LOSS) {
        throw error;
      }
      await sleep(50);
    }
  }
}

/** Waits for it, too, if it is refused like this. */
async function unless(code, promise) {
  try {
    await promise;
    return true;
  } catch (error) {
    if (error.getCode?.() !== code) {
      throw error;
    }
    return false;
  }
}

/** The entries of the lock in the order of their numbers, and which of them are ours. */
async function entries(client, name) {
  const [all] = await again(client, 'getChildren', '/work/lock');
  const number = (entry) => Number(entry.split('-')[1]);
  all.sort((a, b) => number(a) - number(b));
  return [all, all.filter((entry) => entry.startsWith(`${name}-`))];
}

async function lock(client, name) {
  for (;;) {
    const [all, mine] = await entries(client, name);
    if (mine.length === 0) {
      // If the connection is lost, the next look tells whether it is there.
      await unless(Exception.CONNECTION_LOSS, request(client, 'create', `/work/lock/${name}-`, CreateMode.EPHEMERAL_SEQUENTIAL));
      continue;
    }
    const at = all.indexOf(mine[0]);
    if (at === 0) {
      return;
    }
    let event;
    const gone = new Promise((resolve) => {
      event = resolve;
    });
    if (await unless(Exception.NO_NODE, again(client, 'getData', `/work/lock/${all[at - 1]}`, event))) {
      await gone;
    }
  }
}

async function unlock(client, name) {
  const [, mine] = await entries(client, name);
  for (const entry of mine) {
    await unless(Exception.NO_NODE, again(client, 'remove', `/work/lock/${entry}`));
  }
}

/** Adds one. Under the lock, a version that has changed means that our own write came through, and its answer did not. */
async function count(client) {
  const [data, stat] = await again(client, 'getData', '/work/count');
  const next = Number(data) + 1;
  if (!(await unless(Exception.BAD_VERSION, again(client, 'setData', '/work/count', Buffer.from(String(next)), stat.version)))) {
    const [now] = await again(client, 'getData', '/work/count');
    assert.equal(Number(now), next, 'somebody else has counted under the lock');
  }
  return next;
}

async function work(hosts, name, timeout, log) {
  const client = await connect(hosts, Number(timeout));
  const session = () => console.log(`session ${client.getSessionId().toString('hex').replace(/^0+/, '')}`);
  session();
  client.on('connected', session);
  client.on('expired', () => {
    console.log('expired');
    process.exit(0);
  });
  let finish = false;
  process.stdin.on('end', () => {
    finish = true;
  });
  process.stdin.resume();
  for (const path of ['/work', '/work/lock', '/work/count']) {
    await unless(Exception.NODE_EXISTS, again(client, 'create', path, Buffer.from('0')));
  }
  while (!finish) {
    await lock(client, name);
    fs.appendFileSync(log, `enter ${name}\n`);
    console.log(`counted ${await count(client)}`);
    fs.appendFileSync(log, `leave ${name}\n`);
    await unlock(client, name);
  }
  const [last] = await again(client, 'getData', '/work/count');
  console.log(`stored ${last}`);
  client.close();
}

const [mode, ...args] = process.argv.slice(2);
({ operations, work })[mode](...args).then(
  () => process.exit(0),
  (error) => {
    console.error(error);
    process.exit(1);
  },
);
