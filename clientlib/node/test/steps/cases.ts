// The cases that all libraries share, in the test kit. tests/steps/README.md of the repository has their notation.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { pathToFileURL } from "node:url";
import * as hillock from "../../src/index.js";
import { StepTester, type TestTask } from "../../src/testing.js";

const FOLDER = join(__dirname, "../../../../../tests/steps");
/** The kit cannot start from the journal of an older worker. */
const IMPOSSIBLE = ["journal"];
/** Longer than the pauses of a case, and shorter than its sleeps. */
const REST_MS = 60_000;

interface World {
  effects(): string[];
  record(task: string, effect: string): void;
  cancel(): void;
}
type Interpreter = (library: typeof hillock, world: World) => hillock.Handler<string, string, never>;
type Line = [word: string, text: string];

function readCases(): Line[][] {
  const cases: Line[][] = [];
  for (const [, word, text] of readFileSync(join(FOLDER, "cases.txt"), "utf8").matchAll(/^(\w+) ?(.*)$/gm)) {
    if (word === "case") cases.push([]);
    cases.at(-1)!.push([word!, text!]);
  }
  return cases;
}

/** One case as one task. */
class Play {
  readonly tester = new StepTester();
  readonly task: TestTask;
  readonly effects: string[] = [];
  /** The id of each child, by its input. */
  readonly #ids = new Map<string, string>();
  #reruns = 0;

  constructor(interpreter: Interpreter, program: string) {
    const world: World = { effects: () => this.effects, record: (_, one) => this.effects.push(one), cancel: () => this.task.cancel() };
    this.tester.work("spec.Run", interpreter(hillock, world));
    this.tester.work("spec.Child", async (name: string, { id, step }) => {
      this.#ids.set(name, id);
      const succeeds = name === "ok" || (name !== "bad" && (await step.receive("verdict")));
      if (!succeeds) throw new hillock.PermanentError("broken");
      return name;
    });
    this.task = this.tester.submit("spec.Run", program);
  }

  act(line: string): void {
    const { task } = this;
    const [action, name = "", text] = line.split(" ");
    const child = (): TestTask => task.children.find(({ id }) => id === this.#ids.get(name))!;
    const actions: Record<string, () => unknown> = {
      "send": () => task.send(name, text),
      "refused-send": () => assert.throws(() => task.send(name, text), { code: "WRONG_STATE" }),
      "cancel": () => task.cancel(),
      "cancel-tree": () => task.cancel({ tree: true }),
      "retry": () => task.retry(),
      "force": () => task.retry({ force: true }),
      "deploy": () => this.effects.push("deployed"),
      "rollback": () => this.effects.push("deployed"),
      "pass": () => task.retry({ pass: name }),
      "reset": () => task.retry({ fromStep: name }),
      "finish": () => child().send("verdict", true),
      "break": () => child().send("verdict", false),
      "revive": () => child().retry({ fromStep: "verdict" }),
      "correct": () => (this.#reruns++, child().rerun(text)),
    };
    actions[action!]!();
  }

  /** What the lines of a case can expect. */
  async outcome(): Promise<Record<string, unknown>> {
    const { task, tester } = this;
    const { elapsed } = tester;
    const [end, result, reason] = await task.result().then((value) => ["done", value], (error: hillock.HillockError) => {
      assert.doesNotMatch(error.message, /^no task can go on/);
      assert.ok(error instanceof hillock.HillockError, error);
      return [error.code === "CANCELLED" ? "cancelled" : "dead", undefined, `${error.reason} ${error.subject}`];
    });
    assert.equal(tester.elapsed, elapsed, "the task was still waiting");

    const ran = this.effects.filter((effect) => effect !== "!" && effect !== "deployed").sort().join(" ");
    const warned = [...new Set(task.warnings!.map((text) => /the stored step "(.*?)"/.exec(text)![1]))].sort().join(" ");
    return { ran, end, result, reason, warned, unread: String(task.unread), children: String(task.children.length - this.#reruns) };
  }
}

describe("the shared cases in the test kit", { concurrency: true }, () => {
  const loaded = import(pathToFileURL(join(FOLDER, "node_interpreter.mjs")).href) as Promise<{ interpreter: Interpreter }>;

  for (const lines of readCases().filter((one) => !one.some(([word]) => IMPOSSIBLE.includes(word)))) {
    const texts = (wanted: string): string[] => lines.filter(([word]) => word === wanted).map(([, text]) => text);

    test(texts("case")[0], async () => {
      const play = new Play((await loaded).interpreter, texts("program")[0]!);
      for (const line of texts("before")) play.act(line);
      await play.tester.advance(REST_MS);
      for (const line of texts("then")) {
        play.act(line);
        await play.tester.advance(REST_MS);
      }

      const got = await play.outcome();
      const given = Object.fromEntries(lines.filter(([word]) => word in got));
      const ran = (given.ran ?? "").split(" ").sort().join(" ");
      assert.deepEqual(got, { ...got, end: "done", warned: "", ...given, ran });
    });
  }
});
