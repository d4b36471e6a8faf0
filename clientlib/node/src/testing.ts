// `hillock/testing`: runs a real hillockd on a temporary directory, or handlers with steps without one, for your tests.
/// <reference types="node" preserve="true" />
import { type ChildProcess, spawn } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import type { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { clearTimeout, setTimeout } from "./timing.js";

export { StepTester, type TestTask } from "./steps/kit.js";

/** Options of {@link startBroker}. */
export interface BrokerOptions {
  /** The path of the broker program. Default: the environment variable `HILLOCKD`, or else `hillockd` on the `PATH`. */
  hillockd?: string;
  /** The URL to listen on, such as `tcp://127.0.0.1:0` for a free port. Default: a unix socket in the temporary directory. */
  listen?: string;
  /** Broker settings by the names that `hillockd --print-config` shows, such as `{ queue_lease: "2s" }`. */
  settings?: Record<string, string | number | boolean>;
  /** How long the broker may take to start, in milliseconds. Default: 60,000. */
  startTimeout?: number;
}

/** A running broker. Its process and its directory are removed by `close()`, or else when your process ends. */
export interface TestBroker extends AsyncDisposable {
  /** The URL to connect to. It stays the same after a restart. */
  readonly url: string;
  /** The temporary directory. The broker's data is in its subdirectory `data`. */
  readonly directory: string;
  /** The id of the broker's process, or `undefined` while it is stopped. */
  readonly pid: number | undefined;
  /** The last 200 lines that the broker logged. */
  readonly log: string;
  /** Stops the broker and keeps its data. The default signal, `SIGKILL`, simulates a crash. `SIGTERM` stops it cleanly. */
  kill(signal?: NodeJS.Signals): Promise<void>;
  /** Starts the broker again with the same data and URL. If it is still running, it is killed first. */
  restart(): Promise<void>;
  /** Kills the broker and deletes its directory. You can call it more than once. */
  close(): Promise<void>;
}

const LOG_LINES = 200;
// Small log files keep the start quick. Without busy polling, brokers of parallel tests do not compete for the CPU.
const DEFAULT_SETTINGS = { segment_size: "8MiB", batch_size: "4MiB", spin: "0ms" };
// Reads the broker's current pid from each line, and cleans up when its input ends. That also happens if this process is killed.
const WATCHDOG = 'while read -r line; do pid=$line; done; if [ -n "$pid" ]; then kill -9 "$pid"; sleep 1; fi; rm -rf -- "$0"';

/** Sets whether a child process keeps this process alive. */
function keepAlive(child: ChildProcess, keep: boolean): void {
  for (const handle of [child, child.stdin as Socket | null, child.stderr as Socket | null]) handle?.[keep ? "ref" : "unref"]();
}

class Broker implements TestBroker {
  url: string;
  readonly #options: BrokerOptions;
  readonly #watchdog: ChildProcess;
  readonly #lines: string[] = [];
  #running: { child: ChildProcess; ended: Promise<void> } | undefined;
  #closing: Promise<void> | undefined;

  constructor(readonly directory: string, options: BrokerOptions) {
    this.#options = options;
    this.url = options.listen ?? `unix://${join(directory, "hillock.sock")}`;
    this.#watchdog = spawn("/bin/sh", ["-c", WATCHDOG, directory], { detached: true, stdio: ["pipe", "ignore", "ignore"] });
    // close() does not depend on the watchdog, so a system without a shell only loses the cleanup after a crash.
    this.#watchdog.on("error", () => {}).stdin?.on("error", () => {});
    keepAlive(this.#watchdog, false);
  }

  get pid(): number | undefined {
    return this.#running?.child.pid;
  }

  get log(): string {
    return this.#lines.join("\n");
  }

  async kill(signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
    if (!this.#running) return;
    const { child, ended } = this.#running;
    keepAlive(child, true);
    child.kill(signal);
    await ended;
  }

  async restart(): Promise<void> {
    await this.kill();
    if (this.#closing) throw new Error("cannot restart the test broker: it is closed");
    const { hillockd = process.env.HILLOCKD || "hillockd", settings, startTimeout = 60_000 } = this.#options;
    const flags = Object.entries({ ...DEFAULT_SETTINGS, ...settings, data: join(this.directory, "data"), listen: this.url })
      .flatMap(([name, value]) => [`--${name.replaceAll("_", "-")}`, String(value)]);
    // The settings of a broker that is installed on this machine must not apply. The I/O backend depends on the machine, so it does.
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^HILLOCKD_(?!IO_BACKEND$)/.test(name)));
    const child = spawn(hillockd, flags, { env, stdio: ["ignore", "ignore", "pipe"] });
    this.#watchdog.stdin?.write(`${child.pid ?? ""}\n`);
    const ended = new Promise<void>((resolve) => child.once("close", () => {
      this.#running = undefined;
      this.#watchdog.stdin?.write("\n");
      resolve();
    }));
    this.#running = { child, ended };

    let timer: NodeJS.Timeout | undefined;
    try {
      this.url = await new Promise<string>((resolve, reject) => {
        timer = setTimeout(() => reject(new Error(`hillockd was not ready after ${startTimeout} ms:\n${this.log}`)), startTimeout);
        child.on("error", (cause) => {
          reject(new Error(`cannot run "${hillockd}": ${cause.message}; install Hillock, or set HILLOCKD to its path`, { cause }));
        });
        child.once("close", (code, signal) => reject(new Error(`hillockd ended at startup (${signal ?? `status ${code}`}):\n${this.log}`)));
        createInterface({ input: child.stderr }).on("line", (line) => {
          if (this.#lines.push(line) > LOG_LINES) this.#lines.shift();
          const url = /^ready: listening on (.+)$/.exec(line)?.[1];
          if (url) resolve(url);
        });
      });
    } catch (error) {
      await this.kill();
      throw error;
    } finally {
      clearTimeout(timer);
    }
    keepAlive(child, false);
  }

  close(): Promise<void> {
    return (this.#closing ??= this.kill().then(async () => {
      await rm(this.directory, { recursive: true, force: true });
      this.#watchdog.stdin?.end();
    }));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/**
 * Starts a broker with an empty store and no authentication, and resolves when it accepts connections.
 *
 * ```ts
 * const broker = await startBroker();
 * after(() => broker.close());
 * ```
 */
export async function startBroker(options: BrokerOptions = {}): Promise<TestBroker> {
  const broker = new Broker(await mkdtemp(join(tmpdir(), "hillock-")), options);
  try {
    await broker.restart();
  } catch (error) {
    await broker.close();
    throw error;
  }
  return broker;
}
