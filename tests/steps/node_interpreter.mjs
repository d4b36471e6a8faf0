// Runs the programs of cases.txt with the TypeScript library. README.md has the notation.
// node_worker.mjs and the tests of StepTester share this file, so it gets the library as an argument.

import { setTimeout } from "node:timers/promises";

const HOUR = 3_600_000;
const SIGN_MS = 200;
const PAUSE_MS = 1100;
/** The number of words that follow each word, where that is not 1. A group in parentheses counts as one word. */
const ARGUMENTS = { wait: 2, any: 2, race: 4, try: 3, rounds: 2, patched: 2, mark: 0, strict: 0, bug: 0, throw: 0 };

/**
 * @typedef {import("hillock").Steps} Steps
 * @typedef {(string | Words[])[]} Words A group is the list of its branches.
 * @typedef {object} World
 * @property {(task: string) => string[]} effects
 * @property {(task: string, effect: string) => void} record
 * @property {(task: string) => unknown} cancel
 */

/**
 * Takes words off the list, up to the end of the group.
 * @param {string[]} words
 * @returns {Words[]}
 */
function parseGroup(words) {
  const branches = [[]];
  for (let word; (word = words.shift()) !== undefined && word !== ")"; ) {
    if (word === "|") branches.push([]);
    else branches.at(-1).push(word === "(" ? parseGroup(words) : word);
  }
  return branches;
}

/** @type {(list: string) => string[]} */
const split = (list) => (list === "-" ? [] : list.split(","));

/** One delivery of a program. Each word of the notation is a method, which gets the scope and the word's arguments. */
class Delivery {
  /** @type {string[]} */
  observed = [];
  /** @type {Map<string, import("hillock").Child>} */
  #children = new Map();
  /** Resolves when the last branch that has asked for the lock has left it. */
  #unlocked = Promise.resolve();
  #hillock;
  #world;
  #task;

  /**
   * @param {typeof import("hillock")} hillock
   * @param {World} world
   * @param {string} task
   */
  constructor(hillock, world, task) {
    [this.#hillock, this.#world, this.#task] = [hillock, world, task];
  }

  /**
   * @param {{ step: Steps, caught?: unknown }} scope
   * @param {Words} words
   */
  async execute(scope, words) {
    for (let at = 0; at < words.length; ) {
      const word = words[at++];
      await this[word](scope, ...words.slice(at, (at += ARGUMENTS[word] ?? 1)));
    }
  }

  // Steps with a function

  /** `body` gets whether the function has run before, and the signal of its timeout. */
  #runStep(step, signed, body, options, suffix = "") {
    const name = signed.replace(/[!~]+$/, "");
    const effects = () => this.#world.effects(this.#task);

    return step.run(name, async (signal) => {
      const generation = /^[\da-f]+-\d+(\.\d+)?-/.exec(step.key(name))[1] ?? "";
      const effect = name + generation + suffix;
      const hasRun = effects().includes(effect);
      this.#world.record(this.#task, effect);

      for (const sign of signed.slice(name.length)) {
        if (sign === "~") {
          while (!effects().includes("!")) await setTimeout(10);
          await setTimeout(SIGN_MS);
        } else if (!hasRun) {
          await setTimeout(SIGN_MS);
          await this.#world.cancel(this.#task);
          this.#world.record(this.#task, "!");
        }
      }
      await body(hasRun, signal);
    }, options);
  }

  #decline() {
    throw new this.#hillock.PermanentError("it has failed");
  }

  run({ step }, name) {
    return this.#runStep(step, name, () => undefined);
  }

  fail({ step }, name) {
    return this.#runStep(step, name, () => this.#decline());
  }

  once({ step }, name) {
    return this.#runStep(step, name, (hasRun) => hasRun || this.#decline());
  }

  flaky({ step }, name) {
    return this.#runStep(step, name, (hasRun) => hasRun || Promise.reject(new Error("try again")), { backoff: () => PAUSE_MS });
  }

  hang({ step }, name) {
    return this.#runStep(step, name, (_, signal) => setTimeout(HOUR, undefined, { signal }), { maxAttempts: 1, timeout: 100 });
  }

  note({ step }, name) {
    return this.#runStep(step, name, () => undefined, {}, `=${this.observed.at(-1) ?? ""}`);
  }

  // Waits

  sleep({ step }, name) {
    return step.sleep(name, HOUR);
  }

  async until({ step }, name) {
    const deadline = await step.run(`${name}-time`, () => Date.now() + PAUSE_MS);
    await step.sleep(name, deadline - Date.now());
  }

  async receive({ step }, name, timeout) {
    this.observed.push((await step.receive(name, { topic: name.split("#")[0], timeout })) ?? "none");
  }

  poll(scope, name) {
    return this.receive(scope, name, 0);
  }

  async close({ step }, name) {
    this.observed.push((await step.closeInbox(name)) ? "closed" : "open");
  }

  // Children

  async submit({ step }, name) {
    // The library's own codec would wrap a string as a positional argument.
    const { defineTask, json: { encode, decode } } = this.#hillock;
    this.#children.set(name, await step.submit(name, defineTask("spec.Child", { codec: { name: "json", encode, decode } }), name));
  }

  #named(list) {
    return split(list).map((name) => this.#children.get(name));
  }

  #nameOf(child) {
    return [...this.#children].find(([, one]) => one === child)[0];
  }

  async wait({ step }, name, list) {
    this.observed.push((await step.wait(name, this.#named(list))).join(","));
  }

  async any({ step }, name, list) {
    this.observed.push(this.#nameOf(await step.waitAny(name, this.#named(list))));
  }

  async race({ step }, name, topics, children, time) {
    const timeout = time === "forever" ? undefined : Number(time);
    const winner = await step.race(name, { topics: split(topics), children: this.#named(children), timeout });

    if (!winner) this.observed.push("timeout");
    else this.observed.push(winner.child ? `child:${this.#nameOf(winner.child)}` : `${winner.topic}:${winner.value}`);
  }

  // Control flow

  async try(scope, [body], _catch, [handler]) {
    try {
      await this.execute(scope, body);
    } catch (caught) {
      if (!(caught instanceof this.#hillock.HillockError)) throw caught;

      this.observed.push("caught");
      await this.execute({ ...scope, caught }, handler);
    }
  }

  throw({ caught }) {
    throw caught;
  }

  async all(scope, branches, places = Infinity) {
    const queue = [];
    const admit = async (branch, at) => {
      if (at >= places) await new Promise((resolve) => queue.push(resolve));
      await this.execute(scope, branch).finally(() => queue.shift()?.());
    };

    const failed = (await Promise.allSettled(branches.map(admit))).find(({ status }) => status === "rejected");
    if (failed) throw failed.reason;
  }

  pair(scope, branches) {
    return this.all(scope, branches, 2);
  }

  lock(scope, [body]) {
    const done = this.#unlocked.then(() => this.execute(scope, body));
    this.#unlocked = done.catch(() => undefined);
    return done;
  }

  mark({ step }) {
    step.compensation();
  }

  undo(scope, [body]) {
    return this.execute({ ...scope, step: scope.step.compensation() }, body);
  }

  finish(scope, [body]) {
    return this.execute({ ...scope, step: this.#hillock.uncancellable(scope.step) }, body);
  }

  // Changed code

  strict({ step }) {
    step.strict();
  }

  bug() {
    this.#decline();
  }

  get #isDeployed() {
    return this.#world.effects(this.#task).filter((effect) => effect === "deployed").length % 2 === 1;
  }

  async old(scope, [body]) {
    if (!this.#isDeployed) await this.execute(scope, body);
  }

  async new(scope, [body]) {
    if (this.#isDeployed) await this.execute(scope, body);
  }

  async patched(scope, name, [ifNew, ifOld]) {
    await this.execute(scope, (await scope.step.patched(name)) ? ifNew : ifOld);
  }

  // Rounds

  async rounds(scope, count, [body]) {
    const round = await scope.step.carried(1);
    await this.execute(scope, body);
    if (round < Number(count)) await scope.step.continueAsNew(round + 1);
  }
}

/**
 * Returns the handler of spec.Run.
 * @param {typeof import("hillock")} hillock
 * @param {World} world
 * @returns {(program: string, context: import("hillock").Context) => Promise<string>}
 */
export function interpreter(hillock, world) {
  return async (program, { id, step }) => {
    const delivery = new Delivery(hillock, world, id);
    await delivery.execute({ step }, parseGroup(program.split(" ").filter(Boolean))[0]);
    return delivery.observed.join(" ");
  };
}
